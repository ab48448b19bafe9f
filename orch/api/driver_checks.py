"""Warnings about the `config` blocks of a submitted job. Only a node can reject a configuration."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any, Final

from orch.drivers.configs import CONFIGS, task_problems
from orch.spec.prepare import add_warnings

MAX_WARNINGS: Final = 50


def knows_every_driver(document: object) -> bool:
    """Whether every task's configuration can be checked here. A plugin's schema is known only on its nodes."""
    return all(_field(task, "driver") in CONFIGS for _, task in _tasks(document))


def with_driver_warnings(warnings: str, document: object) -> str:
    """A response's `Warnings`, with what the built-in drivers will reject or ignore in a job's JSON."""
    messages = list(islice(_messages(document), MAX_WARNINGS + 1))
    if len(messages) > MAX_WARNINGS:
        messages[-1] = "The config blocks have more problems than are listed here"
    return add_warnings(warnings, messages)


def _messages(document: object) -> Iterator[str]:
    for group, task in _tasks(document):
        for wrong, _ in task_problems(_field(task, "driver") or "", _field(task, "config") or {}):
            yield f'Task "{_field(task, "name")}" of group "{_field(group, "name")}": {wrong.text}'


def _tasks(document: object) -> Iterator[tuple[object, object]]:
    for group in _field(document, "taskgroups") or ():
        for task in _field(group, "tasks") or ():
            yield group, task


def _field(block: object, name: str) -> Any:
    """The API reads keys in any case, and the last spelling counts."""
    if not isinstance(block, Mapping):
        return None
    return {key.lower(): value for key, value in block.items()}.get(name)
