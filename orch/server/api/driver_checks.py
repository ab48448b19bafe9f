"""Checks the `config` blocks of a submitted job against the built-in drivers. Only its node can check a plugin's."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final, NamedTuple

from orch.drivers.configs import CONFIGS, task_problems
from orch.model.spec.faults import Fault
from orch.model.spec.intake.prepare import PreparedJob

MAX_MESSAGES: Final = 50


class ConfigFindings(NamedTuple):
    """What the built-in drivers would reject in a job, and the keys that they ignore without harm."""

    errors: tuple[str, ...]
    warnings: tuple[str, ...]

    def added_to(self, prepared: PreparedJob) -> PreparedJob:
        """The job's other errors and warnings, followed by these."""
        return replace(
            prepared,
            faults=(*prepared.faults, *(Fault(text, "") for text in self.errors)),
            warned=(*prepared.warned, *(Fault(text, "") for text in self.warnings)),
        )


def knows_every_driver(document: object) -> bool:
    """Whether every task's configuration can be checked here. A plugin's schema is known only on its nodes."""
    return all(field_of(task, "driver") in CONFIGS for _, task in tasks_of(document))


def check_configs(document: object) -> ConfigFindings:
    """The findings for a job's JSON."""
    errors: list[str] = []
    warnings: list[str] = []
    for text, is_error in _messages(document):
        (errors if is_error else warnings).append(text)
        if len(errors) > MAX_MESSAGES:
            break
    return ConfigFindings(_bounded(errors), _bounded(warnings))


def _bounded(messages: list[str]) -> tuple[str, ...]:
    if len(messages) <= MAX_MESSAGES:
        return tuple(messages)
    return (*messages[:MAX_MESSAGES], "The config blocks have more problems than are listed here")


def _messages(document: object) -> Iterator[tuple[str, bool]]:
    for group, task in tasks_of(document):
        modes = [field_of(network, "mode") for network in field_of(group, "networks") or ()]
        for wrong, is_error in task_problems(field_of(task, "driver") or "", field_of(task, "config") or {}, modes):
            yield f'Task "{field_of(task, "name")}" of group "{field_of(group, "name")}": {wrong.text}', is_error


def tasks_of(document: object) -> Iterator[tuple[object, object]]:
    """Each task of a job's JSON, after its group."""
    for group in field_of(document, "taskgroups") or ():
        for task in field_of(group, "tasks") or ():
            yield group, task


def field_of(block: object, name: str) -> Any:
    """The API reads keys in any case, and the last spelling counts."""
    if not isinstance(block, Mapping):
        return None
    found = None
    for key in block:
        if len(key) == len(name) and key.lower() == name:  # few keys have that length
            found = block[key]
    return found
