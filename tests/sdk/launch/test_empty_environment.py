"""The environment of a run without packages keeps what programs found in the node's Python."""

import json
import os
import subprocess
import sys
import sysconfig
import venv
from pathlib import Path

import pytest

from orch.task import entry
from orch.task.packages import empty_environment
from tests.support.packages import make_wheel

SHOW = '"""Usage"""\nimport os, sys\nprint(os.getenv("a.b"), __debug__, __doc__, sys.argv[1:], __file__, sys.prefix)\n'
DATA = ("lib/libmkl.so", "include/mkl.h", "conda-meta/history", "models/small/weights", "share/kit/x", "NOTICE")


class Node:
    def __init__(self, root, **settings):
        self.root = root
        self.prefix = root / "node"
        venv.create(self.prefix, symlinks=True, **settings)
        self.site = Path(sysconfig.get_path("purelib", "venv", {"base": str(self.prefix)}))

    def write(self, name, text=""):
        path = self.prefix / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def run(self, *command, local="task", **env):
        local = self.root / local
        self.own = local / ".orch/packages/own"
        (local / "code").mkdir(parents=True, exist_ok=True)
        (local / entry.PLAN).write_text(json.dumps({"command": command}))
        env |= {"PATH": os.defpath, "NOMAD_TASK_DIR": local, "ORCH_PYTHON_CACHE": self.root / "cache"}
        env["NOMAD_SECRETS_DIR"] = self.root / "secrets"
        start = [self.prefix / "bin/python", entry.__file__, "run"]
        done = subprocess.run(start, env=env, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()


@pytest.fixture
def node(tmp_path_factory):
    return Node(tmp_path_factory.mktemp("n"))


@pytest.mark.parametrize("local", ["task", "it's a task", "long" * 40])
def test_a_console_script_is_a_python_program(node, local):
    node.write("bin/show", f"#!{node.prefix}/bin/python -O\n{SHOW}")
    printed = node.run("sh", "-ec", 'show "a b"; python "$(command -v show)" "a b"', local=local)
    rest = f"Usage ['a b'] {node.prefix}/bin/show {node.own}"
    assert printed.splitlines() == [f"None False {rest}", f"None True {rest}"]


def test_a_console_script_gets_a_variable_that_a_shell_would_drop(node):
    node.write("bin/show", f"#!{node.prefix}/bin/python\n{SHOW}")
    assert node.run("show", **{"a.b": "1"}).startswith("1 ")


def test_the_nodes_files_are_below_the_prefix(node):
    for name in DATA:
        node.write(name, f"{name}\n")
    node.write("bin/tool", f'#!/bin/sh\ncd "$(dirname "$0")/.." && cat {" ".join(DATA)}')
    assert tuple(node.run("tool").split()) == DATA


def test_new_files_below_the_prefix_stay_in_the_run(node):
    for name in (*DATA, "include/site/python/old.h"):
        node.write(name)
    node.run("sh", "-ec", "cd $VIRTUAL_ENV; mkdir -p include/site/python/new lib/new models/new")
    assert not list(node.prefix.rglob("new"))


def test_a_package_extends_the_data_of_the_nodes_packages_only_in_the_run(node):
    """As a Jupyter extension does. Installers remove a file before they write that file."""
    data = ("share/kit/lab/static/main.js", "share/kit/theme", "etc/kit/config.d/base.json")
    for name in data:
        node.write(name, "node\n")
    before = {path: path.is_file() and path.read_bytes() for path in node.prefix.rglob("*")}
    install = f"mkdir share/kit/lab/new; touch etc/kit/config.d/new.json; rm {data[0]}; echo run > {data[0]}"
    printed = node.run("sh", "-ec", f"cd $VIRTUAL_ENV; {install}; cat {' '.join(data)}")
    assert printed.split() == ["run", "node", "node"]
    assert {path: path.is_file() and path.read_bytes() for path in node.prefix.rglob("*")} == before


def test_outside_a_virtual_environment_the_packages_records_name_their_data(node, monkeypatch):
    """A conda environment also has thousands of files of other programs, which keep their single links."""
    for name in ("share/kit/lab/main.js", "etc/kit/base.json", "share/terminfo/x/xterm"):
        node.write(name)
    rows = ["../../../share/kit/lab/main.js,,", "kit.py,,", "../../../bin/kit,,", "../../../etc/kit/base.json,,"]
    node.write(node.site / "kit-1.0.dist-info/RECORD", "\r\n".join(rows))
    node.write(node.site / "system-1.0.dist-info/METADATA")
    monkeypatch.setattr("sys.base_prefix", sys.prefix)
    assert empty_environment._data_directories([str(node.site)], str(node.prefix)) == {"share/kit", "etc/kit"}


def test_a_large_directory_below_the_prefix_costs_one_link(node):
    for number in range(100):
        node.write(f"images/{number}")
    assert node.run("sh", "-c", "readlink $VIRTUAL_ENV/images") == f"{node.prefix}/images"


def test_site_lists_the_nodes_packages_first(node):
    listed = node.run("python", "-c", "import site; print(*site.getsitepackages())").split()
    assert listed[0] == str(node.site)
    assert str(node.own / node.site.relative_to(node.prefix)) in listed


def test_condas_activate_is_not_hidden(node):
    node.write("conda-meta/history")
    node.write("bin/activate", "echo conda")
    assert node.run("sh", "-c", ". activate") == "conda"


@pytest.mark.slow
def test_pip_installs_for_the_user_where_the_nodes_python_does(tmp_path):
    node = Node(tmp_path, system_site_packages=True)
    (node.site / "tests.pth").write_text(sysconfig.get_path("purelib"))
    wheel = make_wheel(tmp_path / "wheels", "kit", "1.0")
    script = f"pip install -q --user --no-index {wheel}; python -c 'import kit; print(kit.__file__)'"
    assert node.run("sh", "-ec", script, PYTHONUSERBASE=tmp_path / "user").startswith(f"{tmp_path}/user/")
