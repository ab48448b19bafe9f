"""Keeps the quota that workers give up for the job that waits for those workers.

Only jobs with items are held back. Under each quota, the jobs take turns in queue order to wait for workers.
"""

from __future__ import annotations

from typing import NamedTuple, final

from msgspec.structs import replace

from orch.core.broker.blocked_evals import JobKey
from orch.core.broker.order import Standing, standing_of
from orch.core.state.snapshot import Snapshot
from orch.model.runs.kinds import has_items
from orch.model.scheduling.evaluation import Evaluation
from orch.model.scheduling.waiting import QueueTerms
from orch.model.tenants.quota import dimension_of


class _Kept(NamedTuple):
    quota: str
    dimensions: frozenset[str]
    standing: Standing


@final
class KeptQuota:
    """The queued jobs that wait for workers, with the dimensions of their quotas that they lack."""

    def __init__(self) -> None:
        self._kept: dict[JobKey, _Kept] = {}
        self._removed: dict[JobKey, _Kept] = {}

    def add(self, key: JobKey, evaluation: Evaluation, standing: Standing) -> None:
        """A job waits for workers."""
        limits = (limit for metric in evaluation.failed_tg_allocs.values() for limit in metric.quota_exhausted)
        self._kept[key] = _Kept(evaluation.quota_limit_reached, frozenset(map(dimension_of, limits)), standing)

    def remove(self, key: JobKey) -> None:
        """A job leaves the queue, or is about to be queued again."""
        if key in self._kept:
            self._removed.setdefault(key, self._kept.pop(key))

    def take_released(self) -> list[str]:
        """The quotas of which less may be kept than at the last call."""
        removed, self._removed = self._removed, {}
        return [kept.quota for key, kept in removed.items() if self._kept.get(key) != kept]

    def restrict(self, terms: QueueTerms | None, snapshot: Snapshot, key: JobKey) -> QueueTerms | None:
        """The job's terms, with what is kept for other jobs under the job's quota."""
        job = snapshot.job(*key) if self._kept else None
        if job is None or (namespace := snapshot.namespace(job.namespace)) is None:
            return terms
        others = [kept for other, kept in self._kept.items() if other != key and kept.quota == namespace.quota]
        if not others:
            return terms
        standing = standing_of(snapshot, job)
        dimensions = {name for kept in others if kept.standing.priority > job.priority for name in kept.dimensions}
        return replace(
            terms or QueueTerms(),
            kept_quota=tuple(sorted(dimensions)) if has_items(job) else (),
            may_await_workers=all(standing.outranks(kept.standing) for kept in others),
        )
