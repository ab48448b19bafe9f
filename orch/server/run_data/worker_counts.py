"""Stores what a call log means for its job: how many workers to place, and that all items have ended."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import Final, final

from msgspec.structs import replace

from orch.core.operations.context import Context
from orch.core.operations.jobs import DeregisterJob
from orch.core.operations.replies import evaluation_of
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.workers import current_workers, have_all_items_ended, worker_limit
from orch.core.watchers.calls import CallQueue, standing
from orch.core.watchers.worker_ramp import Load, WorkerRamp, load_of, resize
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.command import AllocUpdateDesiredTransition
from orch.model.errors import OrchError
from orch.model.jobs.job import DEAD, Job
from orch.model.run_data.stored import Owner
from orch.model.runs.arrays import DO_NOT_REPLACE, REPLACE
from orch.model.scheduling.evaluation import JOB_SCALING, Evaluation
from orch.model.values import SECOND
from orch.server.consensus.replica import Replica

STEP_SECONDS: Final = 1.0
"""A worker reports its outcomes within this time, so a step sees the pace of all workers."""
POOL_STEP_SECONDS: Final = 0.1
"""A caller waits for the calls of a pool, so its workers follow them closely."""
LEVEL: Final = 7
"""The feature level that stores `wanted_workers`, `completes_job`, `job_failure` and `job_exit_code`."""


@final
class WorkerCount:
    """Steers the workers of a map, an array or a pool. `is_current`: the queue is still that of the leader's log."""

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

    async def follow(self, first: Allocation | None, leaving: Collection[str]) -> None:
        """Adjust the number of workers until no call is open.

        `first` is the worker whose exchange begins this. The workers in `leaving` take no calls.
        """
        queue = self._queue
        ramp = None if queue.is_pool else self._ramp(first)
        while True:
            await asyncio.sleep(POOL_STEP_SECONDS if queue.is_pool else STEP_SECONDS)
            job = self._steered_job()
            if job is None:
                return
            had_calls = bool(queue.open_calls)
            with self._replica.telemetry.containing("blobs"), suppress(OrchError):  # the next step asks again
                await self._step(job, leaving, ramp)
            if not (had_calls or queue.open_calls):
                return
            if ramp is not None and not self._replica.store.snapshot().live_alloc_count(job.namespace, job.id):
                return  # the next worker's exchange restarts the measurement

    def _ramp(self, first: Allocation | None) -> WorkerRamp:
        now = self._context().now
        start = 0 if first is None or self._finished else now - first.create_time  # a new leader has not seen the start
        return WorkerRamp(start / SECOND, self._finished, now / SECOND)

    def _steered_job(self) -> Job | None:
        state = self._replica.store.snapshot()
        job = state.job(*self._owner[:2])
        if job is None or job.stop or job.status == DEAD or job.create_index != self._owner[2]:
            return None
        return job if state.level >= LEVEL and self._is_current() else None

    async def _step(self, job: Job, leaving: Collection[str], ramp: WorkerRamp | None) -> None:
        load = self._load(self._replica.store.snapshot(), job, leaving)
        if load is None:
            return
        change = resize(load, load.max_workers if ramp is None else ramp.worthwhile(load, self._context().now / SECOND))
        if not any(change):
            return
        evals = (replace(self._evaluation(job), wanted_workers=change.slots),)
        marks = dict.fromkeys(change.refilled, REPLACE) | dict.fromkeys(change.unwanted, DO_NOT_REPLACE)
        await self._replica.propose(AllocUpdateDesiredTransition(allocs=marks, evals=evals))

    def _load(self, state: Snapshot, job: Job, leaving: Collection[str]) -> Load | None:
        """None while there is nothing to decide."""
        count = sum(group.count for group in job.task_groups)
        if state.live_alloc_count(job.namespace, job.id) >= count:
            return None
        workers, limit = current_workers(state, job), worker_limit(state, job)
        if not (workers or self._queue.is_pool) or (limit is not None and limit.is_finished):
            return None
        is_blocked = bool(state.blocked_evals_by_job(job.namespace, job.id))
        return load_of(
            self._queue,
            workers,
            leaving,
            lambda worker: standing(state.alloc(worker)),
            limit=count if limit is None or (limit.is_provisional and is_blocked) else limit.slots,
            max_workers=count,
            is_blocked=is_blocked,
        )

    @property
    def _finished(self) -> int:
        return self._queue.succeeded + self._queue.failed

    async def record_end(
        self, job: Job, worker: Allocation, find_failure: Callable[[], Awaitable[str]], exit_code: int = 0
    ) -> None:
        """Store that all items have ended. Then the job's outcome no longer depends on how its workers end.

        `find_failure` says why the job fails, or gives an empty text. `exit_code` is that of an array's items.
        """
        state = self._replica.store.snapshot()
        if state.level < LEVEL or worker.desired_transition.completes_job:
            return
        if have_all_items_ended(current_workers(state, job)):
            return
        failure = await find_failure() or None
        marks = {worker.id: DesiredTransition(completes_job=True, job_failure=failure, job_exit_code=exit_code or None)}
        state = self._replica.store.snapshot()
        is_blocked = bool(state.blocked_evals_by_job(job.namespace, job.id))
        evals = (self._evaluation(job),) if is_blocked else ()  # which takes the job out of the queue
        await self._replica.propose(AllocUpdateDesiredTransition(allocs=marks, evals=evals))

    async def leave_queue(self) -> None:
        """End a closed pool without open calls, if it waits for a worker. No exchange would record that end."""
        job, state = self._steered_job(), self._replica.store.snapshot()
        if job is None or state.live_alloc_count(job.namespace, job.id):
            return
        if workers := current_workers(state, job):
            await self.record_end(job, workers[-1], lambda: asyncio.sleep(0, ""))
            return
        stop = DeregisterJob(namespace=job.namespace, job_id=job.id, keeps_children=True)
        for command in stop.decide(state, self._context()).commands:
            await self._replica.propose(command)

    def _evaluation(self, job: Job) -> Evaluation:
        return replace(evaluation_of(job, JOB_SCALING, self._context()), job_modify_index=job.job_modify_index)
