"""Stores what a call log means for its job: how many workers to place, and that all items have ended."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import Final, final

from msgspec.structs import replace

from orch.core.operations.context import Context
from orch.core.operations.replies import evaluation_of
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.workers import current_workers, have_all_items_ended, worker_limit
from orch.core.watchers.calls import CallQueue, standing
from orch.core.watchers.pool_size import resize
from orch.core.watchers.worker_ramp import Load, WorkerRamp
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.command import AllocUpdateDesiredTransition, EvalUpdate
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

    async def follow_pool(self, leaving: Collection[str]) -> None:
        """Adjust the number of a pool's workers, until no call is open. The workers in `leaving` take no calls."""
        while self._is_current() and (job := self._steered_job()) is not None:
            had_calls = bool(self._queue.open_calls)
            with self._replica.telemetry.containing("blobs"), suppress(OrchError):  # the next step asks again
                await self._resize_pool(job, leaving)
            await asyncio.sleep(POOL_STEP_SECONDS)
            if job.status == DEAD or not (had_calls or self._queue.open_calls):
                return

    async def _resize_pool(self, job: Job, leaving: Collection[str]) -> None:
        state = self._replica.store.snapshot()
        limit = worker_limit(state, job)
        if limit is None or limit.is_finished or job.status == DEAD:
            return
        change = resize(
            self._queue,
            current_workers(state, job),
            leaving,
            limit=limit.slots,
            max_workers=sum(group.count for group in job.task_groups),
            is_blocked=bool(state.blocked_evals_by_job(job.namespace, job.id)),
        )
        if not (change.refilled or change.unwanted or change.slots):
            return
        evals = (replace(self._evaluation(job), wanted_workers=change.slots),)
        marks = dict.fromkeys(change.refilled, REPLACE) | dict.fromkeys(change.unwanted, DO_NOT_REPLACE)
        await self._replica.propose(AllocUpdateDesiredTransition(allocs=marks, evals=evals))

    def _steered_job(self) -> Job | None:
        state = self._replica.store.snapshot()
        job = state.job(*self._owner[:2])
        is_steered = job is not None and not job.stop and job.create_index == self._owner[2] and state.level >= LEVEL
        return job if is_steered else None

    async def _step(self, ramp: WorkerRamp) -> None:
        state = self._replica.store.snapshot()
        job = self._steered_job()
        if job is None:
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

    def _evaluation(self, job: Job) -> Evaluation:
        return replace(evaluation_of(job, JOB_SCALING, self._context()), job_modify_index=job.job_modify_index)
