"""Finds the program of a run's command, and makes an uploaded program executable."""

from __future__ import annotations

import os
import shutil
import sys
from codecs import BOM_UTF8
from pathlib import Path

from ..exception_report import NOT_FOUND, write_as_launcher
from ..left_out import CONVERTED

FIRST_LINE_BYTES = 4096


def _repaired(program: Path) -> Path:
    """Windows has no execute bit, and git there may end lines with CRLF, which Linux reads as part of a name.

    Returns the program, or a converted copy beside it. A change of the program itself would be among the run's outputs.
    """
    if not (
        program.is_file() and program.resolve().is_relative_to(Path.cwd()) and os.access(program, os.R_OK | os.W_OK)
    ):
        return program
    with program.open("rb") as file:
        line = file.readline(FIRST_LINE_BYTES)
    is_script = line.removeprefix(BOM_UTF8).startswith(b"#!") or program.suffix in (".sh", ".bash")
    if not is_script and not line.startswith(b"\x7fELF"):
        return program
    if line.startswith(BOM_UTF8) or (is_script and line.endswith(b"\r\n")):
        print(f"warning: {program} has CRLF line endings or a BOM; the run uses a converted copy", file=sys.stderr)
        converted = program.read_bytes().removeprefix(BOM_UTF8).replace(b"\r\n", b"\n")
        program = program.absolute().with_name(CONVERTED + program.name)
        program.write_bytes(converted)
    if not os.access(program, os.X_OK):
        program.chmod(program.stat().st_mode | 0o111)
    return program


def find_program(name: str, *, is_entered: bool = False) -> str:
    """Exits if there is no such program. `is_entered`: the command has entered a run, whose end it does not explain."""
    given = Path(shutil.which(name) or name)
    if (program := _repaired(given)) != given:
        return str(program)
    if (found := shutil.which(name)) is None and not Path(name).exists():
        advice = "add its package with -pip, -requirements or -project"
        if "/" in name and not name.startswith("/"):
            advice = "the upload has no such file. Build the program first, or name its file with -include"
        message = f"{name}: command not found; {advice}"
        print(message, file=sys.stderr)
        if not is_entered:
            write_as_launcher(NOT_FOUND, message)
        sys.exit(NOT_FOUND)
    return found or name


def find_shell(name: str) -> str:
    """As `find_program`, but an image may have only `sh`."""
    return find_program("sh" if name == "bash" and not shutil.which(name) else name)


def interpreter_for(program: str) -> list[str]:
    """A shell for a shell script without a `#!` line, which the system would refuse to execute; otherwise nothing."""
    try:
        with open(program, "rb") as file:
            start = file.read(FIRST_LINE_BYTES)
    except OSError:
        return []
    is_script = program.endswith((".sh", ".bash")) or ("." not in Path(program).name and os.access(program, os.X_OK))
    if sys.platform == "win32" or not is_script or start.startswith(b"#!") or b"\0" in start:
        return []
    return [shutil.which("bash") or "/bin/sh"]
