"""The reconciler for a run that has failed into a hold. Nothing is placed, and any loss ends the whole hold."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job
from orch.model.runs.holding import held_attempt
from orch.reconcile.allocs import AllocSet
from orch.reconcile.changes import Changes, ReconcileResult, merged
from orch.reconcile.facts import is_asked_to_move
from orch.reconcile.gang import is_lost, stop_members
from orch.reconcile.stopped import lose_stopped
from orch.reconcile.view import ClusterReconcileInput

HOLD_ENDED: Final = "the hold of the failed run has ended"


def reconcile_held(view: ClusterReconcileInput, job: Job) -> ReconcileResult | None:
    """Decide what a job that is not stopped needs; None unless the job's present version has failed into a hold."""
    attempt = held_attempt(job, view.allocs)
    if not attempt or attempt[0].job_version != job.version:
        return None
    changes = Changes()
    lose_stopped(view.allocs, view, into=changes)
    keep_or_end(attempt, view, into=changes)
    return merged({attempt[0].task_group: changes.freeze()})


def keep_or_end(attempt: Sequence[Allocation], view: ClusterReconcileInput, *, into: Changes) -> None:
    """Leave the held allocations running, or stop them all."""
    live = AllocSet([alloc for alloc in attempt if not alloc.is_terminal])
    if _must_end(attempt, view):
        lost = live.where(lambda alloc: is_lost(alloc, view))
        stop_members(live - lost, lost, HOLD_ENDED, into=into)
    else:
        into.ignore(live, because="its failed run is held")


def _must_end(attempt: Sequence[Allocation], view: ClusterReconcileInput) -> bool:
    held = (alloc for alloc in attempt if alloc.held_since)
    return any(alloc.is_terminal or is_asked_to_move(alloc) or is_lost(alloc, view) for alloc in held)
