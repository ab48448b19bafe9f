"""A run installs from the indexes that the submitter's shell names, and not their packages' public namesakes."""

import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.settings.run_variables import RunVariables, variables_of, with_indexes_of_script
from tests.support.cases import cases
from tests.support.projects import write

PIP = {"PIP_INDEX_URL": "https://user:word@private.example/simple"}
UV = {"UV_INDEX": "https://private.example/simple"}


@cases(
    "settings, shell, sent",
    requirements_get_pips_index=({"requirements": "req.txt"}, PIP | UV, PIP),
    requirements_get_uvs_index_without_one_of_pip=({"pip": ["featlib"]}, UV, UV),
    a_project_gets_uvs_index=({"project": "."}, PIP | UV, UV),
    a_project_that_pip_installs=({"project": "old"}, PIP | UV, PIP),
    a_run_without_packages_gets_none=({}, PIP | UV, {}),
    an_empty_variable_is_no_index=({"pip": ["featlib"]}, {"PIP_INDEX_URL": ""}, {}),
    the_runs_own_index_wins=({"pip": ["featlib"], "env": {"UV_DEFAULT_INDEX": "https://own.example"}}, PIP, {}),
)
def test_indexes_of_the_shell(tmp_path, settings, shell, sent):
    write(tmp_path, {"pyproject.toml": "[project]", "old/setup.py": ""})
    assert variables_of(settings, tmp_path, shell).secrets == sent


def test_a_script_with_dependencies_gets_uvs_index(tmp_path):
    write(tmp_path, {"inline.py": "# /// script\n# dependencies = ['a']\n# ///", "plain.py": ""})
    assert with_indexes_of_script(RunVariables(), tmp_path / "inline.py", tmp_path, PIP | UV).secrets == UV
    assert with_indexes_of_script(RunVariables(), tmp_path / "plain.py", tmp_path, PIP | UV).secrets == {}


OF_PIP = {"PIP_EXTRA_INDEX_URL": "http://a.example http://b.example"}
OF_UV = {"UV_DEFAULT_INDEX": "https://mirror.example", "UV_INDEX": "lab=https://a.example"}


@cases(
    "settings, shell, sent",
    for_pip=({"pip": ["a"]}, {}, OF_PIP),
    beside_a_variable=({"pip": ["a"]}, PIP, PIP | OF_PIP),
    for_uv=({"project": "."}, {}, OF_UV),
    beside_a_variable_of_uv=({"pip": ["a"]}, UV, OF_PIP),
    not_for_a_run_with_an_index=({"pip": ["a"], "env": {"PIP_INDEX_URL": "https://own.example"}}, {}, {}),
    not_for_a_run_without_configuration=({"project": ".", "env": {"UV_NO_CONFIG": "1"}}, {}, {}),
)
def test_indexes_of_the_users_files(tmp_path, settings, shell, sent):
    pip = "[global]\nextra-index-url =\n  http://a.example\n  http://b.example\ntrusted-host = a.example"
    uv = """index = [
        {name = "lab", url = "https://a.example"},
        {name = "cuda", url = "https://b.example", explicit = true},
        {url = "https://mirror.example", default = true},
    ]"""
    write(tmp_path, {"pip/pip.conf": pip, "pip/pip.ini": pip, "uv/uv.toml": uv, "pyproject.toml": "[project]"})
    directories = dict.fromkeys(("XDG_CONFIG_HOME", "APPDATA"), str(tmp_path))
    assert variables_of(settings, tmp_path, shell | directories).secrets == sent


@cases(
    "settings",
    beside_an_index_in_the_requirements={"requirements": "req.txt"},
    beside_the_runs_own_index={"pip": ["a"], "env": {"PIP_EXTRA_INDEX_URL": "http://a.example"}},
)
def test_a_trusted_host_goes_with_the_run_and_is_no_secret(tmp_path, settings):
    variables = variables_of(settings, tmp_path, {"PIP_TRUSTED_HOST": "a.example"})
    assert (variables.public["PIP_TRUSTED_HOST"], variables.secrets) == ("a.example", {})


def test_an_empty_or_missing_directory_of_wheels_stays_behind(tmp_path):
    write(tmp_path, {"full/a-1-py3-none-any.whl": ""})
    (tmp_path / "empty").mkdir()
    shell = {"PIP_FIND_LINKS": "empty full absent"}
    assert variables_of({"pip": ["a"]}, tmp_path, shell).secrets == {"PIP_FIND_LINKS": "full"}


def test_a_flat_index_of_the_user_is_rejected_unless_the_project_has_it(tmp_path):
    index = "url = 'https://a.example'\nformat = 'flat'"
    write(tmp_path, {"uv/uv.toml": f"[[index]]\n{index}", "pyproject.toml": "[project]"})
    shell = {"XDG_CONFIG_HOME": str(tmp_path)}
    with pytest.raises(BadRequest, match=r"flat index .* \[\[tool.uv.index\]\]"):
        variables_of({"project": "."}, tmp_path, shell)
    write(tmp_path, {"pyproject.toml": f"[project]\n[[tool.uv.index]]\n{index}"})
    assert variables_of({"project": "."}, tmp_path, shell).secrets == {}


@cases(
    "settings, shell, public",
    a_variable_of_pip=({"pip": ["a"]}, {"PIP_PRE": "1", "PIP_CACHE_DIR": "/c"}, {"PIP_PRE": "1"}),
    beside_the_runs_own_index=({"pip": ["a"], "env": PIP}, {"PIP_NO_DEPS": "1"}, {"PIP_NO_DEPS": "1"}),
    the_runs_own_value_wins=({"pip": ["a"], "env": {"PIP_PRE": "0"}}, {"PIP_PRE": "1"}, {"PIP_PRE": "0"}),
    the_users_pip_conf=({"pip": ["a"]}, {"PIP_CONFIG_FILE": "pip.conf"}, {"PIP_ONLY_BINARY": "numpy scipy"}),
    a_variable_of_uv=({"project": "."}, {"UV_RESOLUTION": "lowest", "PIP_PRE": "1"}, {"UV_RESOLUTION": "lowest"}),
    the_users_uv_toml_below_the_project=(
        {"project": "."},
        {"UV_CONFIG_FILE": "user.toml"},
        {"UV_EXCLUDE_NEWER": "7 days", "UV_NO_BUILD": "1", "UV_NO_BINARY_PACKAGE": "a b"},
    ),
    a_run_without_packages=({}, {"PIP_PRE": "1", "UV_RESOLUTION": "lowest"}, {}),
)
def test_settings_that_choose_versions_go_with_the_run(tmp_path, monkeypatch, settings, shell, public):
    files = {
        "pyproject.toml": "[project]\n[tool.uv]\nresolution = 'highest'",
        "pip.conf": "[install]\nonly-binary =\n  numpy\n  scipy\ntimeout = 5",
        "user.toml": "exclude-newer = '7 days'\nresolution = 'lowest'\nno-build = true\nno-binary-package = ['a', 'b']",
    }
    write(tmp_path, files)
    monkeypatch.chdir(tmp_path)
    sent = variables_of(settings, tmp_path, shell).public
    assert {name: value for name, value in sent.items() if name not in PIP} == public


def test_a_constraints_file_is_named_from_the_upload_and_an_address_is_a_secret(tmp_path, monkeypatch):
    write(tmp_path, {"sub/limits.txt": ""})
    monkeypatch.chdir(tmp_path / "sub")
    shell = {"PIP_CONSTRAINT": "limits.txt", "PIP_BUILD_CONSTRAINT": "https://token@private.example/limits.txt"}
    variables = variables_of({"pip": ["a"]}, tmp_path, shell)
    assert variables.public == {"PIP_CONSTRAINT": "sub/limits.txt"}
    assert variables.secrets == {"PIP_BUILD_CONSTRAINT": "https://token@private.example/limits.txt"}


def test_a_constraints_file_outside_the_upload_is_rejected_unless_the_run_drops_it(tmp_path):
    shell = {"PIP_CONSTRAINT": str(tmp_path / "limits.txt")}
    with pytest.raises(BadRequest, match=r"outside the upload .* `-env PIP_CONSTRAINT=` to install without it"):
        variables_of({"pip": ["a"]}, tmp_path / "upload", shell)
    dropped = variables_of({"pip": ["a"], "env": {"PIP_CONSTRAINT": ""}}, tmp_path / "upload", shell)
    assert dropped.public == {"PIP_CONSTRAINT": ""}
