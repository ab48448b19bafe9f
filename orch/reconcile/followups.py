"""Delayed follow-up evaluations, batched so that a few cover many allocations (R-154, R-228, R-230)."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from orch.model.record import Record
from orch.model.scheduling.evaluation import ALLOC_FAILURE, MAX_DISCONNECT_TIMEOUT, PENDING, Evaluation
from orch.model.values import SECOND
from orch.reconcile import descriptions
from orch.reconcile.group import GroupView
from orch.reconcile.reschedule import Due
from orch.reconcile.view import new_id

BATCH_WINDOW: Final = 5 * SECOND
"""Allocations due within this time of the earliest allocation share its follow-up evaluation."""


class FollowUps(Record):
    """The evaluations, earliest first, and each allocation's evaluation."""

    evals: tuple[Evaluation, ...] = ()
    eval_of: Mapping[str, str] = {}


def plan_reschedules(dues: Iterable[Due], view: GroupView, *, trigger: str) -> FollowUps:
    """Evaluations for delayed replacements (R-230).

    Only the first has the trigger and a description; later evaluations have `alloc-failure`, as tools expect.
    """
    return _plan(dues, view, trigger, (trigger, descriptions.RESCHEDULE_LATER), (ALLOC_FAILURE, ""))


def plan_timeouts(dues: Iterable[Due], view: GroupView) -> FollowUps:
    """Evaluations for the time when disconnected allocations become lost (R-228)."""
    strings = (MAX_DISCONNECT_TIMEOUT, descriptions.DISCONNECT_TIMEOUT)
    return _plan(dues, view, "timeout", strings, strings)


def _plan(
    dues: Iterable[Due], view: GroupView, purpose: str, first: tuple[str, str], later: tuple[str, str]
) -> FollowUps:
    """Create one evaluation per batch window. `first` and `later` are (trigger, description) pairs."""
    evals: list[Evaluation] = []
    eval_of: dict[str, str] = {}
    for due in sorted(dues, key=lambda due: (due.at, due.alloc.id)):
        if not evals or due.at - evals[-1].wait_until >= BATCH_WINDOW:
            trigger, description = later if evals else first
            evals.append(_evaluation(view, f"{view.name}/{purpose}/{len(evals)}", due.at, trigger, description))
        eval_of[due.alloc.id] = evals[-1].id
    return FollowUps(evals=tuple(evals), eval_of=eval_of)


def _evaluation(view: GroupView, purpose: str, at: int, trigger: str, description: str) -> Evaluation:
    assert view.job is not None, "a job that is gone needs no follow-up"
    return Evaluation(
        id=new_id(view.seed, purpose),
        namespace=view.job.namespace,
        priority=view.eval_priority,
        type=view.job.type,
        triggered_by=trigger,
        job_id=view.job.id,
        job_modify_index=view.job.modify_index,
        status=PENDING,
        status_description=description,
        wait_until=at,
    )
