"""Rejects a command line in which one of orch's flags follows the program.

All words after the program are the program's. Most programs spell their long flags with two dashes, so `-gpus 1` is
almost surely meant for orch, and a run that went ahead would lack its GPU.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from orch.cli.command import Call
from orch.cli.failure import Failure
from orch.cli.flags import Flag
from orch.common import platform
from orch.task.pasting import shell_word

HIDDEN_TOKEN: Final = "TOKEN"
"""Stands for a token's value, since errors end up in logs."""


class _Sorted(NamedTuple):
    """The words from the program on, by their likely owner."""

    names: list[str]
    """orch's flags, without their values."""
    late: list[str]
    """orch's flags, with their values."""
    program: list[str]


def reject_late_flags(call: Call, flags: Iterable[Flag]) -> None:
    """Raises: Failure with the corrected command, if one of the flags follows the program with a single dash."""
    line = call.parsed.line
    if line.has_separator:
        return
    names, late, program = _sort(line.rest, {f"-{flag.name}": flag for flag in flags})
    if not names:
        return
    start = [call.program, *call.name.split(), *line.own]
    listed = ", ".join(dict.fromkeys(names))
    raise Failure(
        f"Error: orch's flags go before the program, but this command has {listed} after the program. Write:\n"
        f"  {_shown([*start, *late, *program])}\n"
        f"To pass {listed} to the program instead, put -- before the program:\n"
        f"  {_shown([*start, '--', *line.rest])}"
    )


def _sort(words: Sequence[str], known: Mapping[str, Flag]) -> _Sorted:
    found = _Sorted([], [], [])
    rest = iter(words)
    for word in rest:
        name, equals, _ = word.partition("=")
        if word == "--":  # by convention, no flag follows
            found.program.extend([word, *rest])
        elif name not in known:
            found.program.append(word)
        else:
            found.names.append(name)
            found.late.append(word)
            if not equals and not isinstance(known[name].default, bool):
                found.late.append(next(rest, known[name].value.upper()))
    return found


def _shown(words: Sequence[str]) -> str:
    """The words as a line for the user's shell, without the values of `-token`, `--hf-token` or `HF_TOKEN=`."""
    safe = []
    for previous, word in zip(["", *words], words, strict=False):
        if re.fullmatch(r"(?i)-[\w-]*token", previous):
            safe.append(HIDDEN_TOKEN)
        else:
            safe.append(re.sub(r"(?is)(token=).+", rf"\1{HIDDEN_TOKEN}", word))
    if platform.WINDOWS:
        from subprocess import list2cmdline

        return list2cmdline(safe)
    return " ".join(map(shell_word, safe))
