"""Starts the command of an exec session in the environment that `entering.py` has recorded.

The node passes every command here. A command's first word may also be one of the requests in `layout.py`.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import time
from contextlib import suppress

from . import entering, exception_report
from .launch import PREPARING
from .layout import ATTACH_TERMINAL, RECEIVE_FILES, START_COMMAND

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import TypedDict

    class Start(TypedDict, total=False):
        """What follows `START_COMMAND`, as JSON. With neither `command` nor `script`, a shell starts."""

        command: list[str]
        script: list[str]
        directory: str
        """From the top of the upload."""
        term: str


POLL_SECONDS = 0.05
QUIET_SECONDS = 1.0
PROGRESS_SECONDS = 10.0
CANNOT_EXECUTE = 126
OF_THE_PROGRAM = (exception_report.VARIABLE, "ORCH_TERMINAL")
"""A command has its own terminal, and its exception is not the cause of the run's end."""


def run(words: Sequence[str], local: str) -> int:
    """Replace this process by the command. Returns the exit code of a command that does not start."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C ends the wait without a traceback
    if words[-1] == ATTACH_TERMINAL:
        return _execute(words)
    record = _awaited_record(local)
    if words[0] == RECEIVE_FILES:
        from .receiving import receive

        return receive(local, sys.stdin.buffer, sys.stdout.buffer)
    variables = entering.variables_of(record, os.environ)
    for name in OF_THE_PROGRAM:
        variables.pop(name, None)
    os.environ.clear()
    os.environ.update(variables)
    _keep_path_at_login(local)
    if words[0] == START_COMMAND:
        return _start(json.loads(words[1]), record, local)
    try:
        os.chdir(record["directory"])
    except OSError as error:  # the user may have come to repair this
        print(f"warning: cannot enter the run's directory {record['directory']}: {error.strerror}", file=sys.stderr)
    return _execute(words)


def _awaited_record(local: str) -> entering.Record:
    began = time.monotonic()
    next_line = QUIET_SECONDS
    while (record := entering.read()) is None:
        seconds = time.monotonic() - began
        if seconds >= next_line:
            activity = "installs its packages" if os.path.exists(f"{local}/{PREPARING}") else "starts"
            print(f"Waiting while the run {activity} ({seconds:.0f} s)", file=sys.stderr, flush=True)
            next_line += PROGRESS_SECONDS
        time.sleep(POLL_SECONDS)
    return record


def _keep_path_at_login(local: str) -> None:
    """tmux and editors start login shells, whose `/etc/profile` replaces the PATH that has the run's Python."""
    if os.environ.get("HOME") != f"{local}/home":  # a home that outlasts the run is not orch's to change
        return
    quoted = os.environ.get("PATH", os.defpath).replace("'", "'\\''")
    with suppress(OSError), open(f"{local}/home/.profile", "xb") as file:  # a profile that exists stays
        file.write(os.fsencode(f"export PATH='{quoted}'\n"))


def _start(start: Start, record: entering.Record, local: str) -> int:
    """As the launcher starts a run's program."""
    import shutil

    from .processes.commands import find_program, interpreter_for
    from .processes.stopping import join_stops

    directory = f"{local}/code/{start['directory']}" if "directory" in start else record["directory"]
    try:
        os.chdir(directory)
    except OSError as error:
        print(f"cannot start in {directory}: {error.strerror}", file=sys.stderr)
        return CANNOT_EXECUTE
    if "term" in start:
        os.environ["TERM"] = start["term"]
    if "script" in start:
        command = [record["python"], "--", *start["script"]]
    elif "command" in start:
        program = find_program(start["command"][0], is_entered=True)
        command = [*interpreter_for(program), program, *start["command"][1:]]
    else:
        command = [shutil.which("bash") or "sh"]
    join_stops()
    return _execute(command)


def _execute(command: Sequence[str]) -> int:
    if sys.platform != "win32":
        for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores both, and the command would inherit that
            signal.signal(number, signal.SIG_DFL)
    try:
        os.execvp(command[0], list(command))
    except (FileNotFoundError, ValueError):
        print(f"{command[0]}: command not found", file=sys.stderr)
        return exception_report.NOT_FOUND
    except OSError as error:
        print(f"cannot start {command[0]}: {error.strerror}", file=sys.stderr)
        return CANNOT_EXECUTE
