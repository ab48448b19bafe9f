"""The programs in `bin` of an environment that lies in front of the node's packages."""

from __future__ import annotations

import os
import re
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

_HEAD_BYTES = 2048
_SHEBANG_BYTES = 127
"""Linux before 5.1 cuts a longer `#!` line."""
_SCRIPT = """\
import sys
sys.argv[0] = __file__ = {script!a}
sys.path.insert(0, {directory!a})
with open(__file__, "rb") as __orch_file:
    __orch_code = compile(__orch_file.read(), __file__, "exec")
exec(__orch_code)
"""
"""A launcher is a Python program, as the script is: `torchrun $(which train)` passes the launcher to Python."""
_RUN_PIP = 'import runpy\nrunpy.run_module("pip", run_name="__main__", alter_sys=True)\n'
_PIP = """\
import os, subprocess, sys

if __name__ != "__main__":
    raise ModuleNotFoundError("No module named 'pip'", name="pip")
python = {python!r}
if python:
    os.execv(python, [python, "-m", "pip", "--python", sys.executable, *sys.argv[1:]])
if subprocess.call([sys.executable, "-m", "ensurepip"], stdout=sys.stderr):
    sys.exit("this environment has no pip: add pip to the run's packages")
os.execv(sys.executable, [sys.executable, "-m", "pip", *sys.argv[1:]])
"""
"""The module `pip` of an environment that lacks the package: it runs the node's pip, or else installs Python's own."""


def inherit(python: str, directories: Iterable[str], target: str, *, may_move: bool) -> None:
    """A console script such as `torchrun` names the base interpreter `python`, which lacks the packages of `target`.

    `may_move`: the path of `target` in the launchers may be replaced with a longer path.
    """
    names_base = re.compile(re.escape(os.fsencode(os.path.dirname(python))) + rb"/python[\d.]*['\"\s]")
    for directory in filter(os.path.isdir, dict.fromkeys(directories)):
        for name in sorted(set(os.listdir(directory)).difference(os.listdir(f"{target}/bin"))):
            script = f"{directory}/{name}"
            if not (os.path.isfile(script) and os.access(script, os.R_OK | os.X_OK)):
                continue
            with open(script, "rb", buffering=0) as file:
                first, _, second = file.read(_HEAD_BYTES).partition(b"\n")
            # An installer starts an interpreter with a long path through the shell, on the second line.
            line = second.partition(b"\n")[0] if second.startswith(b"'''exec'") else first
            if first.startswith(b"#!") and names_base.search(line + b"\n"):
                flags = os.fsdecode(first[2:]).split()[1:] if line is first else []
                home = os.path.dirname(os.path.realpath(script)) if os.path.islink(script) else directory
                program = _SCRIPT.format(script=script, directory=home)
                _write(target, name, program, flags, may_move=may_move)


def provide_pip(target: str, site: str, parents: Sequence[str]) -> None:
    """Make `pip` and `python -m pip` act on this environment. The next `pip` on `PATH` would change another."""
    import importlib.util

    if not any(os.path.isdir(f"{directory}/pip") for directory in (site, *parents)):
        with open(f"{site}/pip.py", "w") as file:
            file.write(_PIP.format(python=sys.executable if importlib.util.find_spec("pip") else ""))
    for name in ("pip", "pip3", os.path.basename(os.path.dirname(site)).replace("python", "pip")):
        if not os.path.lexists(f"{target}/bin/{name}"):
            _write(target, name, _RUN_PIP, [], may_move=True)


def quoted(word: str) -> str:
    """For the shell. Importing `shlex` would delay every run."""
    return "'" + word.replace("'", "'\\''") + "'"


def _write(target: str, name: str, program: str, flags: Sequence[str], *, may_move: bool) -> None:
    """The shell starts Python only where a `#!` line cannot, because dash drops variables with names such as `a.b`."""
    command = [f"{target}/bin/python", *flags]
    head = os.fsencode("#!" + " ".join(command))
    if may_move or len(head) > _SHEBANG_BYTES or len(head.split()) != len(command) or len(flags) > 1:
        head = os.fsencode(f'#!/bin/sh\n""":"\nexec {" ".join(map(quoted, command))} "$0" "$@"\n"""')
    with open(f"{target}/bin/{name}", "wb") as file:
        file.write(head + b"\n" + program.encode())
    os.chmod(file.name, 0o755)
