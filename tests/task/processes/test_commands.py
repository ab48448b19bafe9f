"""How the program of a command is found, repaired and started."""

import os
from codecs import BOM_UTF8
from pathlib import Path

import pytest

from orch.task.processes.commands import find_program, interpreter_for
from tests.support.cases import cases


@cases(
    "name, content, repaired, is_executable",
    script=("run", b"#!/bin/sh\na\r\n", b"#!/bin/sh\na\r\n", True),
    script_with_crlf=("run", b"#!/bin/sh\r\na\r\n", b"#!/bin/sh\na\n", True),
    script_with_a_bom=("run", BOM_UTF8 + b"#!/bin/sh\n", b"#!/bin/sh\n", True),
    shell_script_without_a_first_line=("run.sh", b"a\r\n", b"a\n", True),
    bash_script_without_a_first_line=("run.bash", b"a\r\n", b"a\n", True),
    binary=("run", b"\x7fELF\r\n", b"\x7fELF\r\n", True),
    data=("run.txt", b"a\r\n", b"a\r\n", False),
)
def test_repair_of_an_uploaded(local, name, content, repaired, is_executable):
    Path(name).write_bytes(content)
    program = Path(find_program(f"./{name}"))
    assert (program.read_bytes(), os.access(program, os.X_OK)) == (repaired, is_executable)
    assert (program.absolute().parent, Path(name).read_bytes()) == (Path.cwd(), content)


@pytest.mark.parametrize(("name", "advice"), [("tool", "-pip"), ("/bin/no/tool", "-pip"), ("build/tool", "-include")])
def test_advice_for_a_missing_program(local, capsys, name, advice):
    with pytest.raises(SystemExit, match="127"):
        find_program(name)
    assert advice in capsys.readouterr().err


@cases(
    "name, content, mode, needs_shell",
    shell_script=("run.sh", b"true", 0o644, True),
    bash_script=("run.bash", b"true", 0o644, True),
    executable_text=("run", b"true", 0o755, True),
    other_text=("run", b"true", 0o644, False),
    python_file=("run.py", b"pass", 0o755, False),
    script_with_an_interpreter=("run.sh", b"#!/bin/zsh", 0o755, False),
    binary=("run", b"\x7fELF\0", 0o755, False),
)
def test_shell_for_a(local, name, content, mode, needs_shell):
    Path(name).write_bytes(content)
    Path(name).chmod(mode)
    assert [Path(word).name for word in interpreter_for(f"./{name}")] == ["bash"] * needs_shell


def test_an_image_without_bash_uses_sh_and_an_unreadable_program_no_shell(local):
    os.environ["PATH"] = str(local)
    Path("run.sh").touch()
    assert (interpreter_for("run.sh"), interpreter_for("missing.sh")) == (["/bin/sh"], [])
