"""Finds the commands in the manual's examples, and completes fragments of job files."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from itertools import pairwise

TASK = 'task "wrapper" {\ndriver = "raw_exec"\nconfig { command = "/bin/true" }\n%s\n}'
FRAGMENT_WRAPPERS = {
    "a task": f'job "j" {{\ngroup "g" {{\n{TASK}\n}}\n}}',
    "a task with its own driver": 'job "j" {\ngroup "g" {\ntask "t" {\n%s\n}\n}\n}',
    "a group": f'job "j" {{\ngroup "g" {{\n%s\n{TASK % ""}\n}}\n}}',
    "a job": f'job "j" {{\n%s\ngroup "wrapper" {{\n{TASK % ""}\n}}\n}}',
    "a batch job": f'job "j" {{\ntype = "batch"\n%s\ngroup "wrapper" {{\n{TASK % ""}\n}}\n}}',
}


def orch_commands(script: str) -> Iterator[tuple[str, ...]]:
    """The `orch` command lines of a script, also those in pipelines, without redirections."""
    script = re.sub(r"<<-?'?(\w+)'?\n.*?^\1$", "", script.replace("\\\n", " "), flags=re.MULTILINE | re.DOTALL)
    for line in script.splitlines():
        if found := re.search(r"(?:^|\| |&& )(orch .*)", line):
            words = shlex.split(found[1], comments=True)
            end = next((at for at, word in enumerate(words) if word in ("|", "&&", ">", "<", "&")), len(words))
            yield tuple(words[:end])


def flag_values(words: tuple[str, ...], flag: str) -> dict[str, str]:
    """The `key=value` arguments of a repeatable flag."""
    return dict(value.split("=", 1) for name, value in pairwise(words) if name == flag)
