"""An empty environment's files, and the interpreter's move there. `../test_empty_environment.py` runs programs."""

import os
import site
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from orch.task.packages import empty_environment
from orch.task.packages.package_reset import PackageReset
from tests.support.cases import cases
from tests.support.projects import write

SITE = "lib/python{}.{}/site-packages".format(*sys.version_info)


@pytest.fixture
def enter(local, monkeypatch):
    """Moves this interpreter from the virtual environment `node`, until the test's end."""
    node = local / "node"
    write(node, {f"{SITE}/kit.py": ""})
    path = [sysconfig.get_path("stdlib"), sysconfig.get_config_var("DESTSHARED") or "", f"{node}/{SITE}", "last"]

    def enter(*, has_items=False, has_user_site=False, packages=path[2:]):
        with monkeypatch.context() as patch:
            for name in ("prefix", "exec_prefix"):
                patch.setattr(sys, name, str(node))
            patch.setattr(sys, "executable", f"{node}/bin/python")
            patch.setattr(sys, "path", [*path[:2], *packages])
            patch.setattr(site, "PREFIXES", [str(node)])
            patch.setattr(site, "ENABLE_USER_SITE", has_user_site)
            empty_environment.enter(str(local), has_items=has_items)
            return {
                "path": sys.path[2:],
                "executable": sys.executable,
                "prefixes": [sys.prefix, sys.exec_prefix, *site.PREFIXES],
            }

    return enter


def test_the_interpreter_moves_in_front_of_the_nodes_packages(local, enter):
    own, node = f"{local}/.orch/packages/own", f"{local}/node"
    assert enter() == {
        "path": [f"{own}/{SITE}", f"{node}/{SITE}", "last"],
        "executable": f"{own}/bin/python",
        "prefixes": [own, own, node, own],
    }
    script = f". {own}/bin/activate; command -v pip; python3 -c 'import kit, sys; print(kit.__file__, sys.prefix)'"
    printed = subprocess.check_output(["sh", "-ec", script], text=True)
    assert printed.split() == [f"{own}/bin/pip", f"{node}/{SITE}/kit.py", own]


@pytest.mark.parametrize("has_user_site", [False, True])
def test_pip_may_install_for_the_user_where_the_nodes_python_allows_that(local, enter, monkeypatch, has_user_site):
    """Python then adds the system's packages itself, behind those of the user."""
    monkeypatch.setattr(site, "getsitepackages", lambda prefixes: [f"{local}/node/{SITE}"])
    monkeypatch.setattr(site, "getusersitepackages", lambda: f"{local}/user")
    enter(has_user_site=has_user_site)
    assert bool((local / ".orch/packages/own" / SITE / "zz_orch_parents.pth").read_text()) != has_user_site
    settings = (local / ".orch/packages/own/pyvenv.cfg").read_text().splitlines()
    assert f"include-system-site-packages = {str(has_user_site).lower()}" in settings


def test_neither_a_restart_nor_the_next_item_finds_an_installation(local, enter):
    installed = {f".orch/packages/own/{SITE}/new.py": ""}
    for _ in range(2):
        enter(has_items=True)
        assert not list(local.rglob("new.py"))
        reset = PackageReset(str(local))
        write(local, installed)
        (local / ".orch/packages/own/bin/pip").unlink()
        assert reset.restore() and not list(local.rglob("new.py"))
        assert f"{local}/.orch/packages/own/bin/python" in (local / ".orch/packages/own/bin/pip").read_text()
        write(local, installed)


def test_which_directories_of_the_prefix_are_the_runs_own(local, enter):
    node, own = local / "node", local / ".orch/packages/own"
    for directory, count in (("small", 64), ("large", 65), ("include", 65)):
        write(node / directory, dict.fromkeys(map(str, range(count)), ""))
    write(node, {"share/man/page": "", "share/kit/lab/main.js": "", "share/notice": ""})
    (node / "share/kit/current").symlink_to("lab")
    (node / "lib64").symlink_to("lib")
    (node / "alias").symlink_to("small")
    enter()
    directories = ("small", "include", "alias", "share/kit", "share/kit/lab")
    links = ("large", "share/kit/lab/main.js", "share/kit/current", "share/notice")
    assert [name for name in directories if (own / name).is_symlink() or not (own / name).is_dir()] == []
    assert [(own / name).readlink() for name in links] == [node / name for name in links]
    assert (own / "lib64").readlink() == Path("lib") and not os.path.lexists(own / "share/man")


@pytest.mark.parametrize("name", ["conda-meta/history", "bin/activate"])
def test_only_condas_own_activate_replaces_that_of_the_environment(local, enter, name):
    write(local / "node", {name: ""})
    enter()
    assert f"VIRTUAL_ENV='{local}/.orch/packages/own'" in (local / ".orch/packages/own/bin/activate").read_text()


def test_a_systems_python_has_its_programs_in_local_and_may_use_lib64(local, enter, monkeypatch):
    write(local / "node", {"local/bin/tool": f"#!{local}/node/bin/python\n", "bin/ls": ""})
    (local / "node/local/bin/tool").chmod(0o755)
    monkeypatch.setattr(empty_environment, "_SYSTEM", f"{local}/node")
    monkeypatch.setattr(sys, "platlibdir", "lib64")
    enter()
    own = local / ".orch/packages/own"
    assert (own / "bin/tool").read_text().startswith("#!") and not (own / "bin/tool").is_symlink()
    assert ((own / "bin/ls").exists(), (own / "lib64").readlink()) == (False, Path("lib"))


@cases("packages", debians_packages=["/node/dist-packages"], no_packages=[])
def test_the_place_in_the_path_of_a_python_with(local, enter, packages):
    assert enter(packages=["first", *packages])["path"] == ["first", f"{local}/.orch/packages/own/{SITE}", *packages]


def test_a_run_keeps_its_own_link_mode(enter):
    os.environ["UV_LINK_MODE"] = "hardlink"
    enter()
    assert os.environ["UV_LINK_MODE"] == "hardlink"


def test_the_nodes_own_configuration_and_closed_directories_do_not_disturb(local, enter, monkeypatch):
    write(local / "node", {"pyvenv.cfg": "of the node", "closed/a": ""})
    access = os.access  # root could read a directory of any mode
    monkeypatch.setattr(os, "access", lambda path, mode: access(path, mode) and not path.endswith("node/closed"))
    enter()
    own = local / ".orch/packages/own"
    assert ((own / "pyvenv.cfg").is_symlink(), (own / "closed").readlink()) == (False, local / "node/closed")
