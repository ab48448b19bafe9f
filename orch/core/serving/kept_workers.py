"""Chooses the waiting jobs for which the leader searches room among the idle kept workers (`yielding.py`).

An idle worker has no work and no replacement, so it yields to a job of any priority.
"""

from __future__ import annotations

import heapq
from collections.abc import Sequence
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from orch.core.broker.order import with_stored_terms
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.bundles import eval_bundle
from orch.model.allocs.alloc import Allocation
from orch.model.run_data.stored import JobKey
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import PENDING

SEARCHES_AT_ONCE: Final = 10
"""A long queue is searched in turns, since each search runs the scheduler several times."""


class Search(NamedTuple):
    """A waiting job, and the workers that might yield to it, for `yielding.choose_victims`."""

    bundle: EvalBundle
    spare: list[Allocation]


class _Searched(NamedTuple):
    """What a search has seen."""

    state_index: int
    spare: frozenset[str]


@final
class Searches:
    """Repeats a job's search only after the cluster or the spare workers have changed (stateful)."""

    def __init__(self) -> None:
        self._searched: dict[JobKey, _Searched] = {}
        self._turns: dict[JobKey, int] = {}
        self._turn = 0

    def take(self, state: Snapshot, spare: Sequence[Allocation]) -> list[Search]:
        """The next searches: first for the jobs that have had none, then for those with the oldest search."""
        index = state.table_index("allocs", "evals", "nodes", "quota_specs")
        present = _Searched(index, frozenset(worker.id for worker in spare))
        blocked = list(state.blocked_jobs())
        self._searched = {key: self._searched[key] for key in blocked if key in self._searched}
        self._turns = {key: self._turns.get(key, 0) for key in blocked}
        self._turn += 1
        due = (key for key in blocked if self._searched.get(key) != present)
        searches = []
        for key in heapq.nsmallest(SEARCHES_AT_ONCE, due, key=self._turns.__getitem__):
            self._searched[key], self._turns[key] = present, self._turn
            job = state.job(*key)
            others = [worker for worker in spare if (worker.namespace, worker.job_id) != key]
            if job is not None and not job.stop and others:
                bundle = eval_bundle(state, replace(state.blocked_evals_by_job(*key)[-1], status=PENDING))
                searches.append(Search(with_stored_terms(state, bundle), others))
        return searches

    def repeat(self, search: Search) -> None:
        """Search for this job again in any case, because a chosen worker may get a call before it leaves."""
        self._searched.pop((search.bundle.eval.namespace, search.bundle.eval.job_id), None)
