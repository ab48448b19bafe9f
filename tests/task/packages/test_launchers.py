"""The programs that an environment gets in place of the node's console scripts and of pip."""

import subprocess
import sys

import pytest

from orch.task.packages import layers
from orch.task.packages.launchers import inherit, provide_pip
from tests.support.cases import cases
from tests.support.projects import write
from tests.task.this_process import entries

BASE = "/node/bin/python"


@pytest.fixture
def target(tmp_path_factory):
    """An environment whose `python` prints its arguments."""
    path = tmp_path_factory.mktemp("e")
    write_program(path / "bin/python", '#!/bin/sh\necho "$@"')
    return path


def write_program(path, text, mode=0o755):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)


@cases(
    "head, mode, flags",
    base_interpreter=(f"#!{BASE}", 0o755, []),
    versioned_interpreter=(f"#!{BASE}3.12 -O", 0o755, ["-O"]),
    two_flags=(f"#!{BASE} -O -u", 0o755, ["-O", "-u"]),
    long_path=(f"#!/bin/sh -e\n'''exec' '{BASE}' \"$0\" \"$@\"\n' '''", 0o755, []),
    other_interpreter=("#!/usr/bin/python3", 0o755, None),
    similar_name=(f"#!{BASE}-config", 0o755, None),
    shell_that_mentions_python=(f"#!/bin/sh\n{BASE} -V", 0o755, None),
    no_script=(f"{BASE} -V", 0o755, None),
    no_execute_bit=(f"#!{BASE}", 0o644, None),
)
def test_launcher_for_a_script_with(tmp_path, target, head, mode, flags):
    write_program(tmp_path / "tool", f"{head}\nprint(1)\n", mode)
    (tmp_path / "directory").mkdir()
    inherit(BASE, [str(tmp_path / "missing"), str(tmp_path)], str(target), may_move=False)
    launcher = target / "bin/tool"
    assert launcher.exists() == (flags is not None)
    if flags is not None:
        words = subprocess.check_output([launcher, "a"], text=True).split()
        assert words == [*flags, str(launcher), "a"]
        assert launcher.read_text().startswith("#!/bin/sh") == (len(flags) > 1), "a `#!` line has one argument"


def test_the_environments_own_program_stays(tmp_path, target):
    write_program(tmp_path / "tool", f"#!{BASE}\n")
    write_program(target / "bin/tool", "own")
    inherit(BASE, [str(tmp_path)], str(target), may_move=False)
    assert (target / "bin/tool").read_text() == "own"


def test_a_launcher_still_starts_after_a_move_to_a_long_path(tmp_path, target):
    write_program(tmp_path / "tool", f"#!{BASE}\n")
    inherit(BASE, [str(tmp_path)], str(target), may_move=True)
    provide_pip(str(target), str(tmp_path), [])
    moved = target.rename(tmp_path / ("long" * 63))
    for launcher in (moved / "bin/tool", moved / "bin/pip"):
        launcher.write_text(launcher.read_text().replace(str(target), str(moved)))
        assert subprocess.check_output([launcher], text=True).strip() == str(launcher)


def test_a_linked_script_imports_from_beside_its_file(tmp_path, target):
    write_program(tmp_path / "real/tool", f"#!{BASE}\nimport helper, sys; print(helper.V, sys.argv[0])")
    write(tmp_path, {"real/helper.py": "V = 7", "bin/other": ""})
    (tmp_path / "bin/tool").symlink_to("../real/tool")
    inherit(BASE, [str(tmp_path / "bin")], str(target), may_move=False)
    assert subprocess.check_output([sys.executable, target / "bin/tool"], text=True) == f"7 {tmp_path}/bin/tool\n"


@pytest.mark.parametrize("place", ["", "lib/python3.12/site-packages", "node"])
def test_pip_is_added_where_it_is_missing(target, place):
    site = target / "lib/python3.12/site-packages"
    site.mkdir(parents=True)
    (target / (place or "elsewhere") / "pip").mkdir(parents=True)
    write_program(target / "bin/pip3", "own")
    provide_pip(str(target), str(site), [str(target / "node")])
    assert entries(target / "bin") == ["pip", "pip3", "pip3.12", "python"]
    assert ((target / "bin/pip3").read_text(), (site / "pip.py").exists()) == ("own", not place)


def test_the_nodes_pip_acts_on_the_environment_that_lacks_pip(target, monkeypatch):
    (target / "site").mkdir()
    with monkeypatch.context() as patch:
        patch.setattr(sys, "executable", str(target / "bin/python"))
        patch.setattr("importlib.util.find_spec", lambda name: name == "pip")
        provide_pip(str(target), str(target / "site"), [])
    command = [sys.executable, target / "bin/pip", "list"]
    words = subprocess.check_output(command, env={"PYTHONPATH": target / "site"}, text=True).split()
    assert words == ["-m", "pip", "--python", sys.executable, "list"]


def test_the_launchers_of_a_cached_environment_may_move(tmp_path, target):
    write_program(tmp_path / "tool", f"#!{BASE}\n")
    layers.inherit_launchers(layers.Base(BASE, "3", [], str(tmp_path)), target)
    assert (target / "bin/tool").read_text().startswith("#!/bin/sh\n")


def test_a_program_cannot_import_the_substitute_of_pip(target, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(sys, "executable", str(target / "bin/python"))
        patch.setattr("importlib.util.find_spec", lambda name: name == "pip")
        provide_pip(str(target), str(target), [])
    command = [sys.executable, "-S", "-c", "import pip"]
    assert "No module named 'pip'" in subprocess.run(command, cwd=target, capture_output=True, text=True).stderr
