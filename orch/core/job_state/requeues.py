"""Why a job's work has returned to the queue without using a retry."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter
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
    """A job's last requeue. The first has the `number` 1, and the members of a gang share a number."""

    number: int
    cause: str


def last_requeue(allocs: Sequence[Allocation]) -> Requeue | None:
    """None without a requeue, and once an exit code has failed the job."""
    if rule_of(allocs) != REQUEUE:
        return None
    last = max((alloc for alloc in allocs if rule_of((alloc,)) == REQUEUE), key=attrgetter("requeues"))
    types = {event.type for state in last.task_states.values() for event in state.events}
    cause = next((text for kind, text in _CAUSES.items() if kind in types), _EXIT_CODE)
    return Requeue(number=last.requeues + 1, cause=cause)
