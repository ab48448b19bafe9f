"""Validates the commands and the job files of the manual."""

from __future__ import annotations

from typing import Final

from orch.cli import tree
from orch.cli.command import load
from orch.cli.failure import Failure
from orch.cli.flags import parse
from orch.drivers.configs import CONFIGS
from orch.drivers.schema import check_config
from orch.model.errors import JobFileError
from orch.model.spec.load import load as load_job
from tests.support.paths import ROOT

EXAMPLE_PLUGIN: Final = "nice"
"""The driver of docs/reference/plugins.md, whose job tests/plugin runs."""


def problem_of(words: tuple[str, ...], *, is_complete: bool = True) -> str:
    """The error in one of this project's command lines; empty for other programs."""
    if words[0].startswith("scripts/"):
        return "" if (ROOT / words[0]).exists() else "there is no such script"
    if words[0] not in ("orch", "nomad"):
        return ""
    name, rest = tree.find(words[1:])
    if not name or tree.is_group(name):
        return "there is no such command"
    command = load(name)
    try:
        given = parse(command.flags, rest, forwards=command.forwards)
    except Failure as error:
        return str(error)
    least, most = command.takes
    fits = least <= len(given.arguments) <= most
    return f"its usage is {command.usage}" if is_complete and not fits else ""


def problems_of_job(source: str) -> list[str]:
    """The problems that `orch job validate` and the drivers would report for a job file."""
    try:
        job = load_job(source)
    except JobFileError as error:
        return [f"line {one.line}: {one}" for one in error.problems]
    tasks = [task for group in job.task_groups for task in group.tasks]
    built_in = [task for task in tasks if task.driver != EXAMPLE_PLUGIN]
    return [problem for task in built_in for problem in check_config(task.config, CONFIGS[task.driver])]
