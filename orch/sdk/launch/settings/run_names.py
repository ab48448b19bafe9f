"""What a run is called: its job's ID, and the command line that its pages show."""

from __future__ import annotations

import re
import shlex
from secrets import token_hex
from typing import Final

from orch.model.runs.summary import shortened_command
from orch.task.plan import Plan

MAX_NAME_LENGTH: Final = 64


def check_name(name: object) -> None:
    """Raises: TypeError."""
    if name is None:
        return
    if not isinstance(name, str) or not name.strip() or not name.isprintable() or len(name) > MAX_NAME_LENGTH:
        raise TypeError(f'name is a line of 1 to {MAX_NAME_LENGTH} characters, such as "baseline", not {name!r:.80}')


def new_job_id(name: str | None, program: str) -> str:
    """An ID is a part of a variable's path, which allows few characters. The suffix lets runs share a name."""
    if name is None:
        stem = re.sub(r"[^A-Za-z0-9_-]", "", program)[:40]
    else:
        stem = re.sub(r"[^A-Za-z0-9_]+", "-", name).strip("-")
    return f"{stem or 'run'}-{token_hex(6)}"


def command_line(plan: Plan, program: str) -> str:
    """The words of a script or a command, quoted for a shell; for a function, its name without the arguments."""
    if "calls" in plan:
        line = f"{program}()"
    else:
        line = shlex.join(map(str, plan.get("command") or plan["script"][1:]))
    return shortened_command(line.encode("utf-8", "backslashreplace").decode())
