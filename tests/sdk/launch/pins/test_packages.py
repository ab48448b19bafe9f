"""Which tool reads a project, and which of the project's pins a run cannot install."""

import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.pins import conda, poetry
from orch.sdk.launch.pins.packages import packages_of
from tests.support.cases import cases
from tests.support.projects import write

STANDARD = "[project]\nname = 'mine'\n"
UV = "[tool.uv]\npackage = false\n"
POETRY = "[tool.poetry.dependencies]\nsix = '*'\n"
GROUP = "[tool.poetry.group.Train.dependencies]\nsix = '*'\n"


@cases(
    "text, other_files, groups, is_poetry, unread",
    only_standard_tables=(STANDARD + "[tool.poetry]\npackages = []\n", [], [], False, ""),
    only_poetrys_table=("[tool.poetry]\nname = 'mine'\n", [], [], True, ""),
    poetrys_details=(STANDARD + POETRY, [], [], True, ""),
    poetrys_details_beside_uvs=(STANDARD + POETRY + UV, [], [], False, "[tool.poetry.dependencies]"),
    a_selected_group_of_poetry=(STANDARD + GROUP + UV, [], ["train"], True, ""),
    poetrys_lock=(STANDARD, ["poetry.lock", "pdm.lock"], [], True, "pdm.lock"),
    other_tools=(STANDARD + "[tool.pixi]\na = 1\n", ["pylock.cpu.toml"], [], False, "pylock.cpu.toml, [tool.pixi]"),
)
def test_the_tool_of_a_project(tmp_path, monkeypatch, text, other_files, groups, is_poetry, unread):
    monkeypatch.setattr(poetry, "read", lambda *_: ({"packages": [], "constraints": []}, []))
    write(tmp_path, {"pyproject.toml": text, **dict.fromkeys(other_files, "")})
    packages = packages_of(tmp_path, {"project": ".", "groups": groups}, None, {})
    assert ("poetry" in packages.pins) == is_poetry
    assert packages.warnings == [f"the project is installed without the pins in {unread}"] * bool(unread)


def test_a_lock_of_another_tool_is_rejected_with_the_way_to_export_it(tmp_path):
    write(tmp_path, {"pdm.lock": ""})
    with pytest.raises(BadRequest, match="run `pdm export"):
        packages_of(tmp_path, {"requirements": "pdm.lock"}, None, {})


@cases(
    "entry, requirements, skipped, builds",
    a_build=("numpy=1.26=mkl_0", ["numpy==1.26.*"], [], ["numpy=1.26=mkl_0"]),
    a_channel=("nightly::numpy", ["numpy"], [], ["nightly::numpy"]),
    a_variant=("pytorch-cpu", ["torch"], [], ["pytorch-cpu"]),
    only_on_linux=("sel(linux): [numpy]", ["numpy ; sys_platform == 'linux'"], [], []),
    on_every_node=("sel(unix): [numpy]", ["numpy"], [], []),
    only_on_windows=("sel(win): [numpy]", [], [], []),
    an_unknown_selector=("sel(arm): [numpy]", [], ["sel(arm): numpy"], []),
    a_python_for_one_system=("sel(osx): [python=3.9]", [], ["sel(osx): python=3.9"], []),
    a_version_without_a_specifier=("numpy 1.2|1.4", [], ["numpy 1.2|1.4"], []),
)
def test_an_entry_of_a_conda_environment(tmp_path, entry, requirements, skipped, builds):
    write(tmp_path, {"environment.yml": f"dependencies:\n- {entry}\n"})
    assert conda.read(tmp_path / "environment.yml", tmp_path) == ("", requirements, skipped, builds)
    warnings = packages_of(tmp_path, {"requirements": "environment.yml"}, None, {}).warnings
    assert any("ignores the build or channel" in warning for warning in warnings) == bool(builds)
