"""The variables with which an installer runs."""

import os
import shutil

import pytest

from orch.task.packages import certificates
from orch.task.packages.installer import InstallFailed, compile_bytecode, concurrency, install
from tests.support.cases import cases


@pytest.fixture
def variables_of(local, capfd):
    os.environ["ORCH_PYTHON_CACHE"] = str(local / "cache")

    def variables_of(target="cache/key", logins=None):
        install("kit", ["env"], local / target, logins)
        output, errors = capfd.readouterr()
        assert output == "", "stdout belongs to the run's program"
        return dict(line.split("=", 1) for line in errors.splitlines()[1:])

    return variables_of


def test_an_installer_uses_the_nodes_cache_and_only_the_target(local, variables_of):
    os.environ |= {"VIRTUAL_ENV": "/other", "UV_PROJECT_ENVIRONMENT": "/other"}
    variables = variables_of()
    assert "VIRTUAL_ENV" not in variables
    assert variables["UV_PROJECT_ENVIRONMENT"] == str(local / "cache/key")
    assert os.path.realpath(f"{variables['UV_CACHE_DIR']}/archive-v0") == str(local / "cache/uv-2/archive-v0")
    assert variables["UV_PYTHON_DOWNLOADS"] == "never"
    assert not [name for name in variables if name.startswith(("NOMAD_", "ORCH_"))]
    assert variables["UV_CONCURRENT_INSTALLS"] == "1"


def test_the_runs_own_variables_win(variables_of):
    own = {"UV_CONCURRENT_INSTALLS": "9", "UV_PYTHON_DOWNLOADS": "auto", "UV_INDEX_A_USERNAME": "own"}
    os.environ |= own
    variables = variables_of(logins={"UV_INDEX_A_PASSWORD": "word"})
    assert variables.items() >= {**own, "UV_INDEX_A_PASSWORD": "word"}.items()


@cases(
    "target, variables, mode",
    cached_environment=("cache/key", {}, None),
    hard_links_on_request=("cache/key", {"UV_LINK_MODE": "hardlink"}, "hardlink"),
    environment_that_a_run_can_edit=("cache/key.copies/0", {"UV_LINK_MODE": "hardlink"}, "copy"),
    cache_that_a_run_can_edit=("cache/key", {"UV_CACHE_DIR": "own"}, "copy"),
    symbolic_links=("cache/key", {"UV_LINK_MODE": "symlink"}, "copy"),
)
def test_link_mode_for(variables_of, target, variables, mode):
    os.environ |= variables
    assert variables_of(target).get("UV_LINK_MODE") == mode


def test_an_installer_that_fails_is_an_error(local):
    with pytest.raises(InstallFailed, match="could not install kit"):
        install("kit", ["false"], local / "packages/key")


@cases(
    "memory, cores, installs, builds",
    little_memory=(100, "0-7", 1, 1),
    few_cores=(1024, "0-1", 4, 2),
    small_host=(65536, "0-31", 16, 16),
)
def test_concurrency_with(local, monkeypatch, memory, cores, installs, builds):
    monkeypatch.setattr(os, "cpu_count", lambda: 16)
    os.environ |= {"NOMAD_MEMORY_LIMIT": str(memory), "NOMAD_CPU_CORES": cores}
    assert concurrency() == {"UV_CONCURRENT_INSTALLS": str(installs), "UV_CONCURRENT_BUILDS": str(builds)}


def test_an_installer_trusts_the_systems_authorities(variables_of, monkeypatch):
    monkeypatch.setattr(certificates, "PATTERNS", ["*"])
    assert variables_of()["UV_SYSTEM_CERTS"] == "1"


@cases(
    "variables, workers", memory=({"NOMAD_MEMORY_LIMIT": "768"}, "3"), setting=({"UV_CONCURRENT_INSTALLS": "5"}, "5")
)
def test_the_number_of_compilers_follows_the_runs(local, monkeypatch, capfd, variables, workers):
    monkeypatch.setattr(os, "cpu_count", lambda: 16)
    os.environ |= variables
    (local / "bin").mkdir()
    (local / "bin/python").symlink_to(shutil.which("echo"))
    compile_bytecode(local)
    assert capfd.readouterr().err.endswith(f"/lib {workers}\n")
