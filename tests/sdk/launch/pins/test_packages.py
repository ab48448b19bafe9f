"""Which tool reads a project, and which of the project's pins a run cannot install."""

from contextlib import nullcontext

import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.pins import poetry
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
    "text, other_files, groups, outcome",
    only_standard_tables=(STANDARD + "[tool.poetry]\npackages = []\n", [], [], "uv"),
    only_poetrys_table=("[tool.poetry]\nname = 'mine'\n", [], [], "poetry"),
    poetrys_details=(STANDARD + POETRY, [], [], "poetry"),
    poetrys_details_beside_uvs=(STANDARD + POETRY + UV, [], [], "not read .tool.poetry.dependencies"),
    a_selected_group_of_poetry=(STANDARD + GROUP + UV, [], ["train"], "poetry"),
    poetrys_source=(STANDARD + SOURCE, [], [], "poetry"),
    poetrys_source_beside_uvs_table=(STANDARD + SOURCE + UV, [], [], "not read .tool.poetry.source"),
    poetrys_group=(STANDARD + GROUP, [], [], "poetry"),
    another_group_beside_uvs_table=(STANDARD + GROUP + UV, [], [], "uv"),
    tables_of_pdm=(STANDARD + PDM, [], [], "tool.pdm.source., .tool.pdm.resolution"),
    a_lock_of_conda=(STANDARD, ["pixi.lock"], [], "versions in .*pixi.lock"),
    poetrys_lock=(STANDARD, ["poetry.lock", "pdm.lock"], [], "poetry"),
    a_pylock=(STANDARD, ["pylock.cpu.toml"], [], "use `-requirements pylock.cpu.toml`"),
    only_settings_of_tools=("[tool.black]\n" + UV, [], [], "declares no packages"),
    settings_of_tools_beside_requirements=("[tool.black]\n", ["requirements.txt"], [], "pip"),
    no_dependencies_beside_requirements=(STANDARD, ["requirements.txt"], [], "use `-requirements requirements.txt`"),
    only_groups=("[dependency-groups]\ndev = ['six']", [], [], "uv"),
)
def test_the_tool_of_a_project(tmp_path, monkeypatch, text, other_files, groups, outcome):
    """The outcome is an installer, or the reason for a rejection."""
    monkeypatch.setattr(poetry, "read", lambda *_: {"packages": [], "constraints": []})
    write(tmp_path, {"pyproject.toml": text, **dict.fromkeys(other_files, "")})
    with pytest.raises(BadRequest, match=outcome) if outcome not in ("uv", "poetry", "pip") else nullcontext():
        packages = packages_of(tmp_path, {"project": ".", "groups": groups}, None, {})
        tools = {"uv": packages.project, "poetry": "poetry" in packages.pins, "pip": packages.requirements}
        assert [name for name in tools if tools[name]] == [outcome]


@cases(
    "metadata, settings, env, message",
    other_packages=("dependencies = ['a']", {"pip": ["b"]}, {}, "names its own packages"),
    an_index_of_pip=("dependencies = ['a']", {}, {"PIP_INDEX_URL": "b"}, "does not read PIP_INDEX_URL"),
    a_damaged_block=("dependencies = [", {}, {}, "cannot read the inline metadata"),
    a_mistake=("dependencies = ['a=1']", {}, {}, "cannot read 'a=1' in the inline metadata of s.py"),
    a_missing_source=("dependencies = ['a']\n# tool.uv.sources.a.path = 'b'", {}, {}, "names b, which does not"),
    no_list=("dependencies = 'a'", {}, {}, "must be a list of strings"),
    a_source_outside=("dependencies = ['a']\n# tool.uv.sources.a.path = '..'", {}, {}, "outside the working"),
)
def test_a_script_with_inline_metadata_is_rejected_with(tmp_path, metadata, settings, env, message):
    write(tmp_path, {"s.py": f"# /// script\n# {metadata}\n# ///"})
    with pytest.raises(BadRequest, match=message):
        packages_of(tmp_path, settings, tmp_path / "s.py", env)


def test_a_lock_of_another_tool_is_rejected_with_the_way_to_export_it(tmp_path):
    write(tmp_path, {"pdm.lock": ""})
    with pytest.raises(BadRequest, match="run `pdm export"):
        packages_of(tmp_path, {"requirements": "pdm.lock"}, None, {})


@cases(
    "text, message",
    no_name=("dependencies: ['=1.2']", "the dependency '=1.2'"),
    a_table_in_the_pip_section=("dependencies: [pip: [{a: b}]]", "`pip` in .* must be a list"),
    an_unknown_selector=("dependencies: [sel(arm): a]", "among its dependencies"),
    a_list_without_pip=("dependencies: [[a]]", "indent it below"),
    a_misspelt_key=("dependencies: []\nchannel: [a]", "the key `channel`"),
    variables_as_a_list=("dependencies: []\nvariables: [A=1]", "`NAME: value`"),
    a_missing_file=("dependencies: [pip: [-r more.txt]]", "which does not exist"),
)
def test_a_conda_environment_is_rejected_with(tmp_path, text, message):
    write(tmp_path, {"environment.yml": text})
    with pytest.raises(BadRequest, match=message):
        packages_of(tmp_path, {"requirements": "environment.yml"}, None, {})


@cases(
    "role, path, marker, error",
    a_package=("packages", "lib", "", "which does not exist"),
    a_package_for_another_system=("packages", "lib", "os_name == 'nt'", ""),
    a_constraint=("constraints", "lib", "", ""),
    a_package_outside_the_upload=("packages", "../lib", "os_name == 'nt'", "the package"),
)
def test_a_missing_path_of_a_poetry_project_in(tmp_path, monkeypatch, role, path, marker, error):
    project = {"packages": [], "constraints": [], role: [{"path": str(tmp_path / path), "marker": marker}]}
    monkeypatch.setattr(poetry, "read", lambda *_: project)
    write(tmp_path, {"pyproject.toml": POETRY})
    with pytest.raises(BadRequest, match=error) if error else nullcontext():
        packages = packages_of(tmp_path, {"project": "."}, None, {})
        assert (packages.pins["poetry"][role][0]["path"], packages.paths) == ("lib", [tmp_path / "pyproject.toml"])


def test_the_selection_reaches_poetry(tmp_path, monkeypatch):
    monkeypatch.setattr(poetry, "read", lambda *asked: {"packages": [], "constraints": [], "asked": asked})
    write(tmp_path, {"app/pyproject.toml": f"{GROUP}[tool.poetry.extras]\ngpu = []"})
    packages = packages_of(tmp_path, {"project": "app", "extras": ["gpu"], "groups": ["train"]}, None, {})
    assert packages.pins["poetry"]["asked"] == (tmp_path / "app", ["gpu"], ["train"])


INDEX = "[[tool.uv.index]]\nname = 'own'\nurl = 'https://own.example/simple'\n"
EXPLICIT = INDEX + "explicit = true\n"


@cases(
    "files, env, is_rejected",
    beside_an_explicit_index=({"pyproject.toml": STANDARD + EXPLICIT}, {"PIP_INDEX_URL": "a"}, True),
    beside_a_mirror=({"pyproject.toml": STANDARD}, {"PIP_EXTRA_INDEX_URL": "a", "UV_DEFAULT_INDEX": "b"}, True),
    for_poetry=({"pyproject.toml": POETRY}, {"PIP_INDEX_URL": "a"}, True),
    with_its_counterpart=({"pyproject.toml": STANDARD}, {"PIP_EXTRA_INDEX_URL": "a", "UV_INDEX": "a"}, False),
    named_by_the_project=({"pyproject.toml": STANDARD + INDEX}, {"PIP_EXTRA_INDEX_URL": "a"}, False),
    named_by_uv_toml=({"pyproject.toml": STANDARD, "uv.toml": "[[index]]\nurl = 'a'"}, {"PIP_INDEX_URL": "a"}, False),
    a_source_of_poetry=({"pyproject.toml": POETRY + SOURCE}, {"PIP_INDEX_URL": "a"}, False),
)
def test_an_index_of_pip_is_rejected_if_the_project_would_not_use_it(tmp_path, monkeypatch, files, env, is_rejected):
    monkeypatch.setattr(poetry, "read", lambda *_: {"packages": [], "constraints": []})
    write(tmp_path, files)
    with pytest.raises(BadRequest, match="does not read PIP_") if is_rejected else nullcontext():
        assert packages_of(tmp_path, {"project": "."}, None, env).pins


def test_a_script_gets_the_configuration_of_uv_even_if_git_ignores_that_file(tmp_path):
    write(tmp_path, {"tools/s.py": "# /// script\n# dependencies = ['a']\n# ///", "uv.toml": ""})
    assert tmp_path / "uv.toml" in packages_of(tmp_path, {}, tmp_path / "tools/s.py", {}).paths


@cases(
    "line, env, message",
    a_line_of_conda=("numpy=1.26=py312", {}, "cannot read 'numpy=1.26=py312' in the requirements: pip writes"),
    a_command=("pip install numpy", {}, "cannot read 'pip install numpy'"),
    a_damaged_marker=("numpy; python_version", {}, "cannot read"),
    a_list_outside_the_upload=("-r ../base.txt", {}, "put `-root ..`"),
    a_package_outside_the_upload=("-e ../lib", {}, "put `-root ..`"),
    a_directory_that_is_no_package=("./lib", {}, "no pyproject.toml or setup.py"),
    another_target=("numpy", {"PIP_TARGET": "lib"}, "setting target"),
    a_rare_marker=("a (>=1) ; platform_python_implementation == 'CPython' --hash=sha256:1", {}, ""),
    a_variable_and_a_url=("a==${V}\ngit+ssh://localhost/a\nb @ https://localhost/b", {}, ""),
    a_path_of_the_node=("/opt/wheels/a.whl\n../lib; os_name == 'nt'", {}, ""),
)
def test_requirements_that_no_node_could_install_are_rejected(tmp_path, line, env, message):
    write(tmp_path, {"requirements.txt": line, "lib/a.py": ""})
    with pytest.raises(BadRequest, match=message) if message else nullcontext():
        assert packages_of(tmp_path, {"requirements": "requirements.txt"}, None, env).requirements


def test_dynamic_dependencies_are_cached_only_by_the_files_that_they_name(tmp_path):
    dynamic = STANDARD + "dynamic = ['dependencies']\n"
    write(tmp_path, {"pyproject.toml": dynamic})
    assert packages_of(tmp_path, {"project": "."}, None, {}).pins["can_change"]
    write(tmp_path, {"pyproject.toml": dynamic + "[tool.setuptools.dynamic]\ndependencies.file = 'deps/base.in'"})
    pins = packages_of(tmp_path, {"project": "."}, None, {}).pins
    assert (pins["lists"], "can_change" in pins) == (["deps/base.in"], False)


def test_a_conda_environment_without_channels_is_rejected_if_the_user_has_others(tmp_path, monkeypatch):
    monkeypatch.setenv("CONDARC", str(tmp_path / "rc"))
    write(
        tmp_path, {"a.yml": "dependencies: [a]", "b.yml": "channels: [b]\ndependencies: [a]", "rc": "channels: [lab]"}
    )
    with pytest.raises(BadRequest, match="add `channels`"):
        packages_of(tmp_path, {"requirements": "a.yml"}, None, {})
    assert packages_of(tmp_path, {"requirements": "b.yml"}, None, {}).pins["conda"]["channels"] == ["b"]
