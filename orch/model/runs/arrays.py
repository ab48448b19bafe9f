"""What the servers read from the workers and the blobs of an array or a map."""

from __future__ import annotations

from typing import Final

from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.allocs.termination import Reason
from orch.model.runs.calls import LOG_PREFIX, VALUES_PREFIX

REPLACE: Final = DesiredTransition(reschedule=True, force_reschedule=True)
"""Has the reconciler replace a worker once it is terminal, even if it has not failed."""
DO_NOT_REPLACE: Final = DesiredTransition(reschedule=False, force_reschedule=False)
"""Takes that mark back."""


def is_to_be_replaced(worker: Allocation) -> bool:
    """Whether the worker has the mark `REPLACE`, because it has left open calls."""
    return bool(worker.desired_transition.reschedule and worker.desired_transition.force_reschedule)


def gives_way(alloc: Allocation) -> bool:
    """Whether the leader has asked this worker to leave its capacity to a job that is ahead in the queue."""
    return alloc.desired_transition.reason == Reason.PREEMPTED


def holds_items(blob: str) -> bool:
    """Whether an array's blob has exit codes, logs or outputs of items. History keeps these blobs as outputs."""
    return blob.startswith((LOG_PREFIX, VALUES_PREFIX))
