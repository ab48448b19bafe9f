"""The pool of an executor or of a function with `keep_warm`, to which its caller adds calls.

`core/watchers/kept_calls.py` has the rules. A failed call does not fail this job, whose other calls have nothing to do
with that call. The log may never end, so it is compacted (`log_compaction.py`).
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final, final

from msgspec.structs import replace

from orch.common.protocols.messages import CallRequest
from orch.core.watchers import kept_replacement
from orch.core.watchers.kept_calls import KeptCalls, failure, seconds_to_half_limit, seconds_to_retirement
from orch.model.allocs.alloc import Allocation
from orch.model.errors import DataLost, OrchError
from orch.model.jobs.job import Job
from orch.model.levels import POOL_LEVEL
from orch.model.runs.calls import Exchange, Grant, LogEntry, OutcomePage, Submission
from orch.server.run_data import log_compaction
from orch.server.run_data.call_arguments import CallArguments
from orch.server.run_data.call_log import ENTRIES_AT_ONCE, CallLog, Leader
from orch.server.run_data.idle_workers import IdleWorkers
from orch.server.run_data.pool import Pool

_logger: Final = logging.getLogger("orch.rundata")

GRANT_BYTES: Final = 1 << 20
"""A worker gets the arguments of further calls only below this size."""
COMPACTION_PAUSE: Final = 10.0
"""The seconds between a compaction that has failed and the next."""


def _apply(calls: KeptCalls, idle: IdleWorkers, name: str, entry: LogEntry) -> None:
    calls.apply(name, entry, time.monotonic())
    idle.wake()


@final
class OpenPool(Pool):
    """A pool whose idle workers wait `keep_seconds` for a further call. `on_idle` is as for `IdleWorkers`."""

    def __init__(
        self,
        leader: Leader,
        log: CallLog,
        is_current: Callable[[CallLog], bool],
        keep_seconds: float,
        on_idle: Callable[[], None],
    ) -> None:
        super().__init__(leader, log, is_current)
        self.calls = KeptCalls(log.queue, keep_seconds, time.monotonic())
        self.idle = IdleWorkers(leader.replica, self.calls, leader.standing, leader.now, on_idle)
        self.arguments = CallArguments(leader.replica, leader.store, log.owner, self._is_current)
        self._compacting: asyncio.Task[None] | None = None
        log.on_entry = partial(_apply, self.calls, self.idle)

    # --- the log -----------------------------------------------------------------------------------------------------

    async def load(self) -> None:
        await super().load()
        for number, submission in enumerate(self.calls.submissions, 1):
            self._free_arguments(submission.calls[:1])  # what the previous leader has left
            if number % ENTRIES_AT_ONCE == 0:
                await asyncio.sleep(0)

    async def append(self, entry: LogEntry) -> None:
        await super().append(self.idle.with_live_output(entry))
        self._free_arguments(outcome.call for outcome in entry.outcomes)
        is_compacting = self._compacting is not None and not self._compacting.done()
        if self.log.splits_entries and self.calls.is_summary_due and not is_compacting:
            self._compacting = self._leader.store.spawn(self._compact())

    def _free_arguments(self, calls: Iterable[int]) -> None:
        self.arguments.free(self.calls.finished(calls))

    async def _append_close(self) -> None:
        await self.append(LogEntry(round=self.log.queue.round, closes=True))

    async def _compact(self) -> None:
        leader, log = self._leader, self.log
        unmerged = log.reports.all[log.reports.merged :]
        try:
            merged = await log_compaction.merge(leader.store, log.owner, unmerged, log.entry)
            async with log.lock:
                if not self._is_current():
                    return
                entry = self.calls.summary(log.reports.with_merged(merged, len(unmerged)), self.arguments.are_stored)
                await self.append(entry)
                name = log.head
            assert entry.summary is not None
            await log_compaction.delete_replaced(leader.replica, log.owner, name, entry.summary, self._is_current)
        except OrchError as error:
            _logger.info("the call log of job %r is compacted later: %s", log.owner[1], error)
            await asyncio.sleep(COMPACTION_PAUSE)

    # --- the caller --------------------------------------------------------------------------------------------------

    async def submit(self, job: Job, submission: Submission) -> Grant:
        """Add calls. The response has the calls, unless the job takes no more calls."""
        async with self.log.lock:
            if submission.key not in self.calls.by_key:
                state = self._leader.state()
                if state.level < POOL_LEVEL:
                    submission = replace(submission, more_arguments=(), count=1)
                is_retired = False
                if _is_pool_of_one(job):
                    workers = state.allocs_by_job(job.namespace, job.id, any_create_index=False)
                    is_retired = not seconds_to_retirement(state, workers, now=self._leader.now())
                entry = self.calls.decide_submission(submission, job, self.idle.next_worker(), is_retired=is_retired)
                if entry is None:
                    return Grant()
                await self.append(entry)
        if not _is_pool_of_one(job):
            self._adjust_workers(None, self.idle.leaving)
        return Grant(calls=tuple(self.calls.by_key[submission.key].calls))

    async def withdraw(self, calls: Sequence[int]) -> Grant:
        """Cancel those calls that no worker has claimed. The response has these calls."""
        async with self.log.lock:
            entry = self.calls.decide_withdrawal(calls)
            if entry is None:
                return Grant()
            await self.append(entry)
        await self._end_if_unneeded()
        return Grant(calls=tuple(outcome.call for outcome in entry.outcomes))

    async def close(self) -> Grant:
        """Take no further call, so that the workers leave once the accepted calls have outcomes."""
        async with self.log.lock:
            if not self.calls.is_closed:
                await self._append_close()
        await self._end_if_unneeded()
        return Grant()

    @property
    def _is_finished(self) -> bool:
        return self.calls.is_closed and not self.log.queue.open_calls

    async def _end_if_unneeded(self) -> None:
        if self._is_finished:
            await self._worker_count().leave_queue()

    # --- workers -----------------------------------------------------------------------------------------------------

    async def _follow_calls(self, job: Job, worker_id: str) -> None:
        if not _is_pool_of_one(job):
            worker = self._own_worker(worker_id)
            self._adjust_workers(worker, self.idle.leaving)
            if worker is not None and self._is_finished:
                await self._worker_count().record_end(job, worker, lambda: asyncio.sleep(0, ""))
        if not worker_id:  # the caller has cancelled calls
            await self._end_if_unneeded()

    async def _hand_out(self, job: Job, exchange: Exchange) -> Grant:
        retires = self._leaves_open_calls(job, exchange)
        if retires:
            exchange = replace(exchange, want=0)
        if not exchange.only_asks:
            await self._store_exchange(job, exchange)
        if retires:
            self.idle.leaving.add(exchange.worker)
            return Grant()
        if exchange.only_asks:
            self.idle.note_output(exchange.worker, exchange.holding, exchange.output)
            return Grant()
        return await self._grant(job, exchange)

    def _leaves_open_calls(self, job: Job, exchange: Exchange) -> bool:
        """Whether a worker that wants a call should exit instead, because the worker retires."""
        if not exchange.want:
            return False
        queue = self.log.queue
        reported = sum(queue.is_open(outcome.call) for outcome in exchange.outcomes)
        if queue.open_calls <= reported or not (reported or queue.has_finished_call(exchange.worker)):
            return False
        state, now = self._leader.state(), self._leader.now()
        worker = state.alloc(exchange.worker)
        if worker is None:
            return False
        if _is_pool_of_one(job):  # which takes no further call on a draining node
            return not seconds_to_half_limit(state, worker, now=now)
        return not seconds_to_retirement(state, [worker], now=now)

    async def _grant(self, job: Job, exchange: Exchange) -> Grant:
        """The response to a worker, after closing the log if the last worker's time is over."""
        worker, idle = exchange.worker, self.idle
        grant = self.log.queue.grant(worker, self._leader.standing)
        if exchange.want and grant.calls:
            idle.leaving.discard(worker)
            return await self._with_arguments(grant.calls)
        if exchange.want and idle.is_idle(worker) and not idle.seconds_left(worker):
            is_last = self._is_last(job, worker)
            if not is_last and self._leader.standing(worker) == "live":
                idle.leaving.add(worker)
                return Grant()
            if is_last and self.calls.is_idle:
                await self._append_close()
        should_wait = grant.should_wait or not self.calls.is_closed
        if exchange.want and not should_wait:
            idle.leaving.add(worker)
        return Grant(should_wait=should_wait)

    async def _with_arguments(self, claims: Sequence[int]) -> Grant:
        """The first of these claims. The worker's next exchange gives up the rest."""
        found: list[bytes] = []
        size = 0
        for call in claims:
            arguments = await self.arguments.read(self.calls.submission_of(call), call)
            if not arguments or size > GRANT_BYTES:
                break
            found.append(arguments)
            size += len(arguments)
        if found:
            calls, level = tuple(claims[: len(found)]), self._leader.state().level
            return Grant(calls=calls, arguments=found[0], more_arguments=tuple(found[1:]), level=level)
        lost = failure(claims[0], "the arguments of the call are no longer stored: submit the call again")
        await self.append(LogEntry(round=self.log.queue.round, outcomes=(lost,)))
        return Grant(should_wait=True)

    def _is_last(self, job: Job, worker_id: str) -> bool:
        """Whether no other worker of the pool stays."""
        workers = self._leader.state().allocs_by_job(job.namespace, job.id, any_create_index=False)
        return all(worker.is_terminal or worker.id in (worker_id, *self.idle.leaving) for worker in workers)

    async def has_work_for_replacement(self, job: Job, ended: Allocation, workers: Sequence[Allocation]) -> bool:
        calls, queue = self.calls, self.log.queue
        async with self.log.lock:
            if (entry := kept_replacement.last_entry(calls, job, ended)) is not None:
                await self.append(entry)
            self.idle.leaving.add(ended.id)
            is_last = self._is_last(job, ended.id)
            has_work = calls.expects_calls if is_last else calls.waiting_calls(self._leader.standing) > 0
            is_needed = has_work and kept_replacement.may_replace(ended, workers, queue.has_finished_call)
            if is_last and queue.total and not (is_needed or calls.is_closed):
                await self._append_close()
        return is_needed

    # --- readers -----------------------------------------------------------------------------------------------------

    def _has_news(self, request: CallRequest) -> bool:
        return super()._has_news(request) if request.call is None else not self.log.queue.is_open(request.call)

    async def _read(self, request: CallRequest) -> OutcomePage:
        queue = self.log.queue
        if request.call is not None and 0 <= request.call < queue.total:
            return await self._call_page(request.call, takes_later=request.takes_later)
        return replace(
            await super()._read(request),
            total=queue.total,
            is_idle=self.calls.is_idle and queue.total > 0,
            running=tuple(queue.claims_of_worker(worker)[0] for worker in queue.claimants),
        )

    async def _call_page(self, call: int, *, takes_later: bool) -> OutcomePage:
        """The state of one call."""
        log = self.log
        if log.queue.is_open(call):
            claims = (log.queue.grant(worker, self._leader.standing).calls for worker in log.queue.claimants)
            is_claimed = any(call in calls for calls in claims)
            output = self.idle.live_output(call)
            return OutcomePage(is_logged=True, claimed=int(is_claimed), output=output, trouble=log.trouble)
        for name in log.reports.may_have(call):
            entry = await log.entry(name)
            if outcomes := tuple(outcome for outcome in entry.outcomes if outcome.call == call):
                output = outcomes[0].output or (entry.output if entry.outcomes[0].call == call else None)
                if takes_later and entry.output is None:  # or else an outcome lacks its output
                    outcomes += tuple(other for other in entry.outcomes if other.call > call and not other.is_error)
                return OutcomePage(is_logged=True, outcomes=outcomes, output=output or self.idle.live_output(call))
        raise DataLost(f"stored run data is lost: no server has the outcome of call {call} of job {log.owner[1]!r}")


def _is_pool_of_one(job: Job) -> bool:
    return sum(group.count for group in job.task_groups) <= 1
