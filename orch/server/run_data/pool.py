"""The one pool behind maps, arrays, kept workers and executors: workers that claim calls from a log.

A pool hands out calls, stores their outcomes, adds workers while calls wait, lets a worker give way to another job, and
replaces a worker that ends too early. Its two uses differ in where the calls come from:

- `fixed_pool.py`: the job's upload has all calls, so the pool is closed from its start. This is a function, a map or an
  array.
- `open_pool.py`: the caller adds calls until it closes the pool. This is an executor, or a function with `keep_warm`.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from orch.common.protocols.messages import CallRequest
from orch.core.broker.giving_way import should_give_way
from orch.core.operations.replies import evaluation_of
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.allocs.termination import Reason
from orch.model.command import AllocUpdateDesiredTransition
from orch.model.errors import BadRequest, DataLost
from orch.model.jobs.job import Job
from orch.model.levels import EXCEPTIONS_LEVEL
from orch.model.runs.calls import Exchange, Grant, LogEntry, Outcome, OutcomePage
from orch.model.scheduling.evaluation import ALLOC_STOP
from orch.server.run_data import call_pages
from orch.server.run_data.call_log import CallLog, Leader
from orch.server.run_data.worker_counts import WorkerCount


class Pool(ABC):
    """The workers of one job in one term. `is_current` says whether the leader still serves the job from a log.

    No part of a pool refers back to the pool, so that a dropped pool is freed without a full garbage collection.
    """

    def __init__(self, leader: Leader, log: CallLog, is_current: Callable[[CallLog], bool]) -> None:
        self.log = log
        self.is_loaded = False
        self.used = 0.0
        self._leader = leader
        self._is_current = partial(is_current, log)
        self._counting: asyncio.Task[None] | None = None

    async def load(self) -> None:
        await self.log.load()

    async def append(self, entry: LogEntry) -> None:
        await self.log.append(entry)

    # --- workers -----------------------------------------------------------------------------------------------------

    async def exchange(self, job: Job, exchange: Exchange) -> Grant:
        """Store a worker's outcomes, and give the worker further calls. Without a worker, the caller cancels calls."""
        queue = self.log.queue
        if self._leader.state().level < EXCEPTIONS_LEVEL:
            exchange = replace(exchange, outcomes=tuple(map(_without_details, exchange.outcomes)))
        async with self.log.lock:
            finished = tuple(call for call in exchange.holding if not queue.is_open(call))
            grant = await self._hand_out(job, exchange)
        await self._follow_calls(job, exchange.worker)
        return replace(grant, finished=finished)

    async def _store_exchange(self, job: Job, exchange: Exchange) -> None:
        """Append the outcomes and the new claims."""
        await self._give_way(job, exchange)
        workers = self._leader.state().live_alloc_count(job.namespace, job.id)  # others may never fit
        if (entry := self.log.queue.decide(exchange, workers, self._leader.standing)) is not None:
            await self.append(entry)

    async def _give_way(self, job: Job, exchange: Exchange) -> None:
        """Stop a worker that has just finished calls, if a job that is ahead in the queue needs its capacity."""
        leader, queue = self._leader, self.log.queue
        if not (exchange.want and exchange.outcomes and leader.standing(exchange.worker) == "live"):
            return
        worker = self._own_worker(exchange.worker)
        if worker is None or worker.desired_transition.migrate:
            return
        context = leader.context()
        if not should_give_way(leader.state(), job, worker, now=context.now):
            return
        entry = queue.decide(exchange, 1, leader.standing)
        if entry is None or not entry.holding:  # a worker without further calls exits by itself
            return
        report = queue.decide(replace(exchange, want=0), 1, leader.standing)
        if report is not None:  # first, because a stopped worker could not repeat its report
            await self.append(report)
        evaluation = replace(evaluation_of(job, ALLOC_STOP, context), job_modify_index=job.job_modify_index)
        transition = DesiredTransition(migrate=True, reason=Reason.PREEMPTED.value, reschedule=False)
        await leader.replica.propose(AllocUpdateDesiredTransition(allocs={worker.id: transition}, evals=(evaluation,)))

    def _own_worker(self, worker_id: str) -> Allocation | None:
        worker = self._leader.state().alloc(worker_id)
        return worker if worker is not None and (worker.namespace, worker.job_id) == self.log.owner[:2] else None

    def _worker_count(self) -> WorkerCount:
        leader, log = self._leader, self.log
        return WorkerCount(leader.replica, leader.context, log.owner, log.queue, self._is_current)

    def _adjust_workers(self, first: Allocation | None, leaving: Collection[str] = ()) -> None:
        """Have the number of workers follow the open calls."""
        if self._counting is None or self._counting.done():
            self._counting = self._leader.store.spawn(self._worker_count().follow(first, leaving))

    @abstractmethod
    async def _hand_out(self, job: Job, exchange: Exchange) -> Grant:
        """The response to an exchange, under the log's lock."""

    @abstractmethod
    async def _follow_calls(self, job: Job, worker_id: str) -> None:
        """After a change of the log: adjust the workers, and record the end of all calls on this worker."""

    @abstractmethod
    async def has_work_for_replacement(self, job: Job, ended: Allocation, workers: Sequence[Allocation]) -> bool:
        """Whether another worker should take the place of one whose end a node is reporting."""

    # --- readers -----------------------------------------------------------------------------------------------------

    async def page(self, request: CallRequest) -> OutcomePage:
        """Waits for news, if the request does."""
        log = self.log
        with suppress(TimeoutError):
            async with asyncio.timeout(request.wait):
                while request.wait and not self._has_news(request):
                    await log.grown.wait()
        while True:
            reports = log.reports
            try:
                return await self._read(request)
            except DataLost:
                if log.reports is reports:  # or else a compaction has moved the outcomes during the read
                    raise

    def _has_news(self, request: CallRequest) -> bool:
        return request.call is not None or call_pages.has_reports_after(self.log, request.cursor)

    async def _read(self, request: CallRequest) -> OutcomePage:
        if request.call is not None:
            raise BadRequest(f"job {self.log.owner[1]!r} has no call {request.call} of a function with keep_warm")
        return await call_pages.next_page(self.log, request, self._leader.standing)


def _without_details(outcome: Outcome) -> Outcome:
    """As the previous level stores an outcome."""
    return replace(outcome, exception="", raised=b"", output=None)
