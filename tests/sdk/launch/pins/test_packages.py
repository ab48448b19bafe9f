"""Which tool reads a project, and which of the project's pins a run cannot install."""

from contextlib import nullcontext

import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.pins import conda, poetry
from orch.sdk.launch.pins.packages import packages_of
from tests.support.cases import cases
from tests.support.projects import write

STANDARD = "[project]\nname = 'mine'\n"
UV = "[tool.uv]\npackage = false\n"
POETRY = "[tool.poetry.dependencies]\nsix = '*'\n"
SOURCE = "[[tool.poetry.source]]\nname = 'mine'\n"
PDM = "[[tool.pdm.source]]\nname = 'mine'\n[tool.pdm.resolution]\nallow-prereleases = true\n"
GROUP = "[tool.poetry.group.Train.dependencies]\nsix = '*'\n"


@cases(
    "text, other_files, groups, is_poetry, unread",
    only_standard_tables=(STANDARD + "[tool.poetry]\npackages = []\n", [], [], False, ""),
    only_poetrys_table=("[tool.poetry]\nname = 'mine'\n", [], [], True, ""),
    poetrys_details=(STANDARD + POETRY, [], [], True, ""),
    poetrys_details_beside_uvs=(STANDARD + POETRY + UV, [], [], False, "[tool.poetry.dependencies]"),
    a_selected_group_of_poetry=(STANDARD + GROUP + UV, [], ["train"], True, ""),
    poetrys_source=(STANDARD + SOURCE, [], [], True, ""),
    poetrys_source_beside_uvs_table=(STANDARD + SOURCE + UV, [], [], False, "[tool.poetry.source]"),
    poetrys_group=(STANDARD + GROUP, [], [], True, ""),
    another_group_beside_uvs_table=(STANDARD + GROUP + UV, [], [], False, ""),
    tables_of_pdm=(STANDARD + PDM, [], [], False, "[tool.pdm.source], [tool.pdm.resolution]"),
    locks_of_conda=(STANDARD, ["pixi.lock", "conda-lock.yml"], [], False, "pixi.lock, conda-lock.yml"),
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
    a_build_after_a_space=("numpy 1.26 mkl_0", ["numpy==1.26.*"], [], ["numpy 1.26 mkl_0"]),
    any_build=("numpy=1.26=*", ["numpy==1.26.*"], [], []),
    an_exact_version=("numpy==1.26", ["numpy==1.26"], [], []),
    an_exact_series=("numpy==1.26.*", ["numpy==1.26.*"], [], []),
    a_variant_for_gpus=("pytorch-gpu", ["torch"], [], ["pytorch-gpu"]),
    only_on_macos=("sel(osx): [numpy]", ["numpy ; sys_platform == 'darwin'"], [], []),
    an_empty_entry=("", [], [], []),
    an_entry_without_a_name=("=1.2", [], ["=1.2"], []),
    a_table_in_the_pip_section=("pip: [{a: b}]", [], ["pip: {'a': 'b'}"], []),
    a_build_that_pip_replaces=("pytorch=2=cuda\n- pip: [Torch==2.1]", ["Torch==2.1"], [], []),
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


def test_the_build_of_python_is_named_and_its_version_holds(tmp_path):
    write(tmp_path, {"environment.yml": "dependencies:\n- sel(unix): [python=3.12=cpython]\n"})
    assert conda.read(tmp_path / "environment.yml", tmp_path) == ("==3.12.*", [], [], ["python=3.12=cpython"])


@cases(
    "role, path, marker, error",
    a_package=("packages", "lib", "", "which does not exist"),
    a_package_for_another_system=("packages", "lib", "os_name == 'nt'", ""),
    a_constraint=("constraints", "lib", "", ""),
    a_package_outside_the_upload=("packages", "../lib", "os_name == 'nt'", "the package"),
)
def test_a_missing_path_of_a_poetry_project_in(tmp_path, monkeypatch, role, path, marker, error):
    project = {"packages": [], "constraints": [], role: [{"path": str(tmp_path / path), "marker": marker}]}
    monkeypatch.setattr(poetry, "read", lambda *_: (project, []))
    write(tmp_path, {"pyproject.toml": POETRY})
    with pytest.raises(BadRequest, match=error) if error else nullcontext():
        packages = packages_of(tmp_path, {"project": "."}, None, {})
        assert (packages.pins["poetry"][role][0]["path"], packages.paths) == ("lib", [tmp_path / "pyproject.toml"])


@pytest.mark.parametrize("has_lock", [False, True])
def test_the_selection_reaches_poetry_and_uvs_settings_are_named_only_beside_a_lock(tmp_path, monkeypatch, has_lock):
    monkeypatch.setattr(poetry, "read", lambda *asked: ({"packages": [], "constraints": []}, [asked]))
    write(tmp_path, {"pyproject.toml": UV, "app/pyproject.toml": f"{GROUP}[tool.poetry.extras]\ngpu = []"})
    write(tmp_path, {"app/poetry.lock": ""} if has_lock else {})
    warnings = packages_of(tmp_path, {"project": "app", "extras": ["gpu"], "groups": ["train"]}, None, {}).warnings
    of_uv = "uv installs poetry.lock, and also reads the project's uv settings: package"
    assert warnings == [(tmp_path / "app", ["gpu"], ["train"]), *[of_uv] * has_lock]
