"""Why a job's work has returned to the queue without using a retry."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from orch.model.allocs.alloc import Allocation
from orch.model.allocs.exit_rules import HOST_FAULT, OUT_OF_TIME, REBOOTED, REQUEUE, rule_of
from orch.model.record import Record

_CAUSES: Final = {
    REBOOTED: "the run's host has rebooted, and the run starts again from its stored files",
    HOST_FAULT: "the disk of the run's host has failed or is full, and the run is queued again",
    OUT_OF_TIME: "the run has reached its time limit, and is queued again",
}
"""By the type of a task event."""
_EXIT_CODE: Final = "the run has exited with a code that queues it again"


class Requeue(Record):
    """A return to the queue. The first has the `number` 1, and the members of a gang share a number."""

    number: int
    cause: str


def requeues_of(allocs: Sequence[Allocation]) -> tuple[Requeue, ...]:
    """Oldest first. A gang is not requeued if the exit code of a member has failed the job."""
    ended: dict[int, list[Allocation]] = {}
    for alloc in allocs:
        if rule_of((alloc,)):
            ended.setdefault(alloc.requeues + 1, []).append(alloc)
    numbers = sorted(number for number, members in ended.items() if rule_of(members) == REQUEUE)
    return tuple(Requeue(number=number, cause=_cause(ended[number])) for number in numbers)


def _cause(members: Sequence[Allocation]) -> str:
    types = {event.type for alloc in members for state in alloc.task_states.values() for event in state.events}
    return next((text for kind, text in _CAUSES.items() if kind in types), _EXIT_CODE)
