"""The effect of one flag: a script runs without the flag and then with it, and the output must change as stated.

A table maps a script to its `Effect`. The flag and its value are in brackets: `n job allocs [-verbose] $J`. Patterns
are extended regular expressions with shell variables, for standard output and standard error on one line. Both runs
must succeed. The scripts of one table share a setup, and run in order. `documented_commands.py` has the functions.

Nomad runs the scripts whose flag is in the help of its command, except those that are marked as orch's `own`.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from functools import partial
from typing import Final, NamedTuple

from tests.scenarios.command_lines import Pair, in_script
from tests.scenarios.documented import add, check_command
from tests.support.configured_cluster import NOMAD
from tests.support.scenarios import Run, Scenarios

_FLAG: Final = re.compile(r"\[(-[a-zA-Z][^]]*)\]")
_FUNCTIONS: Final = r"""
try() { out=$(eval "$1" 2>&1) || echo "$label: exit code $?: ${out: -300}"; out=$(echo $out); }
has() { grep -qE -- "$2" <<<"$out" || echo "$label: $1 lacks $2: ${out:0:300}"; }
lacks() { ! grep -qE -- "$2" <<<"$out" || echo "$label: $1 has $2: ${out:0:300}"; }
documents() { n $1 -h 2>&1 | grep -qE -- "^ +(-[^ ]+, )?-$2([ =,:]|$)"; }
set -f
"""

OBSERVED: Final[set[Pair]] = set()
"""The pairs of the tables that were added."""


class Effect(NamedTuple):
    """What the output gains, loses and keeps with the flag."""

    shows: str = ""
    hides: str = ""
    keeps: str = ""
    is_own: bool = False


Table = Mapping[str, Effect | str]
"""A plain pattern stands for `Effect(shows=pattern)`."""


def hides(pattern: str, keeps: str = ".") -> Effect:
    return Effect(hides=pattern, keeps=keeps)


def own(effect: Effect | str) -> Effect:
    """An effect for which Nomad's command lacks the data, or has other words."""
    return (Effect(effect) if isinstance(effect, str) else effect)._replace(is_own=True)


def pair_of(script: str) -> Pair:
    """The command and flag in the brackets."""
    (pair,) = in_script(_FLAG.sub(r"\1", script)) - in_script(_FLAG.sub("", script))
    return pair


def _lines(script: str, effect: Effect) -> str:
    command, flag = pair_of(script)
    lines = [f"label='{command} -{flag}'"]
    runs = (("without", "", effect.hides, effect.shows), ("with", r"\1", effect.shows, effect.hides))
    for run, words, present, absent in runs:
        lines.append(f"try {shlex.quote(_FLAG.sub(words, script))}")
        lines += [f'has {run} "{pattern}"' for pattern in (present, effect.keeps) if pattern]
        lines += [f'lacks {run} "{absent}"'] if absent else []
    condition = "true" if not NOMAD else "false" if effect.is_own else f"documents '{command}' {flag}"
    return f"if {condition}; then {'; '.join(lines)}; fi\n"


def _check(setup: str, table: Table, run: Run) -> None:
    lines = (_lines(script, Effect(one) if isinstance(one, str) else one) for script, one in table.items())
    check_command(f"{_FUNCTIONS}{{ :; {setup}\n}} >&2\n{''.join(lines)}echo end", "end", run)


def add_effects(
    scenarios: Scenarios, tables: Mapping[str, tuple[str, Table]], *, alone: bool = False, is_own: bool = False
) -> None:
    """Add a row for each setup and its table."""
    for name, (setup, table) in tables.items():
        OBSERVED.update(map(pair_of, table))
        missing = "orch" if is_own and NOMAD else ""
        add(scenarios, f"flags-{name}", (), partial(_check, setup, table), missing=missing, alone=alone)
