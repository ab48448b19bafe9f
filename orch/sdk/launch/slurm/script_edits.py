"""Decides what happens if a command of a Slurm script does not find its site. No I/O.

Left to the shell, that would depend on `set -e`: an ignored `source venv/bin/activate` would end the script, and one
that an image was expected to satisfy would let the script go on with other software. So the task runs a copy of the
script in which such commands are wrapped. Each line keeps its number.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final

from orch.sdk.launch.settings.shell_commands import simple_commands
from orch.sdk.launch.slurm.directives import lines_of
from orch.sdk.launch.slurm.script_body import (
    SOURCING,
    WrittenCommand,
    is_below_foreign_variable,
    is_profile,
    need_of,
    written_commands,
)
from orch.task.slurm.commands import REJECT

_OTHER_SYNTAX: Final = re.compile(r"#!.*\b(t?csh|fish)\b")
_ENDS_THERE: Final = re.compile(r"\s*($|[;&#<>]|\d+[<>])(?!.*\|\|)")
"""What may follow a command that is wrapped. With `||`, the script has its own plan for a failure."""


def edited_lines(text: str, ignored: Collection[str]) -> list[tuple[int, str]]:
    """The number and the new text of each line that changes."""
    if _OTHER_SYNTAX.match(text):
        return []
    lines = lines_of(text)
    edits = []
    for number in sorted({number for number, _ in simple_commands(text)}):
        line = lines[number - 1]
        for command in reversed(list(written_commands(line))):
            if _ENDS_THERE.match(line, command.end) and (wrapped := _wrapped(command, number, text, ignored)):
                line = line[: command.start] + wrapped + line[command.end :]
        if line != lines[number - 1]:
            edits.append((number, line))
    return edits


def _wrapped(found: WrittenCommand, number: int, text: str, ignored: Collection[str]) -> str:
    """Empty for a command that needs nothing of the site."""
    command, program, first = " ".join(found.written), found.words[0], "".join(found.words[1:2])
    need = need_of(found.words, text)
    if program == "cd" and is_below_foreign_variable(first, text):
        need = "cd"
    is_deactivation = "deactivate" in (program, first) and program in ("deactivate", "mamba", "micromamba", *SOURCING)
    is_optional = need in ignored or (is_deactivation and "activate" in ignored)
    if program in SOURCING and is_profile(first):
        is_optional = True
    if not (need or is_optional):
        return ""
    fallback = "true" if is_optional else f"{REJECT} {need} {number}"
    if program not in SOURCING:
        return f"{{ {command} || {fallback}; }}"
    # A `||` after `source` would suspend `set -e` in that file, and sh exits at a missing file in any case.
    exists = f"test -e {found.written[1]}" if "/" in first else f"command -v {found.written[1]} >/dev/null"
    if first == "activate" and found.words[2:]:  # conda's program, and not that of the run's virtual environment
        exists = "test -f $(found=$(command -v activate); echo ${found%/activate})/conda"
    if is_optional:
        return f"{{ ! {exists} || {command}; }}"
    return f"{{ {exists} || {fallback}; {command}; }}"
