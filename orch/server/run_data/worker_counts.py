"""Stores what a call log means for its job: how many workers to place, and that all items have succeeded."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, final

from msgspec.structs import replace

from orch.core.operations.context import Context
from orch.core.operations.replies import evaluation_of
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.workers import current_workers, have_all_items_succeeded, worker_limit
from orch.core.watchers.calls import CallQueue, standing
from orch.core.watchers.worker_ramp import Load, WorkerRamp
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.command import AllocUpdateDesiredTransition, EvalUpdate
from orch.model.errors import OrchError
from orch.model.jobs.job import Job
from orch.model.run_data.stored import Owner
from orch.model.scheduling.evaluation import JOB_SCALING, Evaluation
from orch.model.values import SECOND
from orch.server.consensus.replica import Replica

STEP_SECONDS: Final = 1.0
"""A worker reports its outcomes within this time, so a step sees the pace of all workers."""
LEVEL: Final = 7
"""The feature level that stores `wanted_workers`, `completes_job` and `job_failure`."""


@final
class WorkerCount:
    """Steers the workers of one map or array. `is_current` says whether the queue is still that of the leader's log."""

    def __init__(
        self,
        replica: Replica,
        context: Callable[[], Context],
        owner: Owner,
        queue: CallQueue,
        is_current: Callable[[], bool],
    ) -> None:
        self._replica = replica
        self._context = context
        self._owner = owner
        self._queue = queue
        self._is_current = is_current

    async def follow(self, worker: Allocation) -> None:
        """Adjust the number of workers, from this worker's exchange until the job has no live worker."""
        now = self._context().now
        is_first_claim = not self._finished  # a new leader has not seen the start
        start = now - worker.create_time if is_first_claim else 0
        ramp = WorkerRamp(start / SECOND, self._finished, now / SECOND)
        while self._replica.store.snapshot().live_alloc_count(*self._owner[:2]):
            await asyncio.sleep(STEP_SECONDS)
            if not self._is_current():
                return
            with self._replica.telemetry.containing("blobs"), suppress(OrchError):  # the next step asks again
                await self._step(ramp)

    async def _step(self, ramp: WorkerRamp) -> None:
        state = self._replica.store.snapshot()
        job = state.job(*self._owner[:2])
        if job is None or job.stop or job.create_index != self._owner[2] or state.level < LEVEL:
            return
        load = self._load(state, job)
        slots = None if load is None else ramp.slots(load, self._context().now / SECOND)
        if slots is not None:
            await self._replica.propose(EvalUpdate(evals=(replace(self._evaluation(job), wanted_workers=slots),)))

    def _load(self, state: Snapshot, job: Job) -> Load | None:
        """None while there is nothing to decide."""
        count, queue = sum(group.count for group in job.task_groups), self._queue
        if state.live_alloc_count(job.namespace, job.id) >= count:
            return None
        workers, limit = current_workers(state, job), worker_limit(state, job)
        if not workers or (limit is not None and limit.is_finished):
            return None
        live = {worker.id for worker in workers if standing(worker) == "live"}
        return Load(
            finished=self._finished,
            open=queue.open_calls,
            unclaimed=queue.open_calls - queue.claimed(lambda worker: standing(state.alloc(worker))),
            busy=len(live.intersection(queue.claimants)),
            live=len(live),
            filled=len({worker.name for worker in workers}),
            limit=count if limit is None else limit.slots,
            max_workers=count,
            is_blocked=bool(state.blocked_evals_by_job(job.namespace, job.id)),
            has_results=bool(queue.succeeded),
        )

    @property
    def _finished(self) -> int:
        return self._queue.succeeded + self._queue.failed

    async def record_end(self, job: Job, worker: Allocation, find_failure: Callable[[], Awaitable[str]]) -> None:
        """Store that all items have succeeded. Then the job's outcome no longer depends on how its workers end.

        `find_failure` says why the job fails nevertheless, or gives an empty text.
        """
        state = self._replica.store.snapshot()
        if state.level < LEVEL or worker.desired_transition.completes_job:
            return
        if have_all_items_succeeded(current_workers(state, job)):
            return
        marks = {worker.id: DesiredTransition(completes_job=True, job_failure=await find_failure() or None)}
        state = self._replica.store.snapshot()
        is_blocked = bool(state.blocked_evals_by_job(job.namespace, job.id))
        evals = (self._evaluation(job),) if is_blocked else ()  # which takes the job out of the queue
        await self._replica.propose(AllocUpdateDesiredTransition(allocs=marks, evals=evals))

    def _evaluation(self, job: Job) -> Evaluation:
        return replace(evaluation_of(job, JOB_SCALING, self._context()), job_modify_index=job.job_modify_index)
