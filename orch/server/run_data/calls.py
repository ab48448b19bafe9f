"""The leader hands out the calls of function runs, and keeps each run's claims and outcomes as a log of blobs.

An entry's name (`entry_name`) is higher than every stored name, and is never written twice. Each entry names its
predecessor, because an entry whose write timed out may still be committed. A new leader follows the chain from the
highest name.

A pool, the job of an executor or of a function with `keep_warm`, has the same log, to which its caller adds calls
(`core/watchers/kept_calls.py`). Such a log may never end, so it is compacted (`log_compaction.py`).
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, final

from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.common.protocols.messages import CallRequest
from orch.common.rpc.transport import NoActor
from orch.core.broker.giving_way import should_give_way
from orch.core.operations.context import Context
from orch.core.operations.replies import evaluation_of
from orch.core.run_data import call_blobs
from orch.core.run_data.call_reports import Reports, report_of
from orch.core.state.run_data import stored
from orch.core.state.workloads.job_history import collected_job
from orch.core.watchers import kept_replacement
from orch.core.watchers.calls import CallQueue, Standing, standing
from orch.core.watchers.item_replacement import has_waiting_items
from orch.core.watchers.kept_calls import KeptCalls, failure, seconds_to_half_limit, seconds_to_retirement
from orch.formats.run_data.whole_entries import needs_whole_entries
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.allocs.termination import Reason
from orch.model.command import AllocUpdateDesiredTransition
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import BadRequest, DataLost, DiskFull, NoLeader, NotFound, OrchError, Unavailable
from orch.model.jobs.job import Job
from orch.model.jobs.run import KeptWorkerRun
from orch.model.levels import EXCEPTIONS_LEVEL, POOL_LEVEL
from orch.model.method import Method, R
from orch.model.run_data.stored import DataSweep, JobKey, Owner
from orch.model.runs.arrays import REPLACE
from orch.model.runs.calls import (
    MAX_BATCH,
    MAX_ITEMS,
    CancelledItems,
    Exchange,
    Grant,
    LogEntry,
    Outcome,
    OutcomePage,
    PrintedOutput,
    Submission,
    entry_name,
    item_slot,
)
from orch.model.runs.item_records import highest_exit_code
from orch.model.runs.kinds import call_count, has_items, is_array, kind_of, round_of
from orch.model.scheduling.evaluation import ALLOC_STOP
from orch.model.util.sizes import plural
from orch.model.values import SECOND
from orch.server.consensus.replica import Replica
from orch.server.rpc.router import Router
from orch.server.run_data import item_outputs, item_publishing, log_compaction, stored_outcomes
from orch.server.run_data.call_arguments import CallArguments
from orch.server.run_data.idle_workers import IdleWorkers
from orch.server.run_data.store import RunDataStore
from orch.server.run_data.stored_outcomes import StoredPage
from orch.server.run_data.worker_counts import WorkerCount
from orch.server.run_data.yielding_workers import YieldingWorkers

_logger: Final = logging.getLogger("orch.rundata")

CALL_SECONDS: Final = 45.0
MAX_WAIT_SECONDS: Final = 10.0
"""The longest time for which the leader holds a request, well below `CALL_SECONDS`."""
PAGE_BYTES: Final = 4 << 20
GRANT_BYTES: Final = 1 << 20
"""A pool's worker gets the arguments of further calls only below this size."""
_WITHIN: Final = "~"
"""In a cursor, this precedes the number of an entry's cancelled items that the reader has."""
SETTLE_SECONDS: Final = 3.0
"""How long a node's report waits for the call log of a worker that has ended."""
LOAD_AT_ONCE: Final = 50
COMPACTION_PAUSE: Final = 10.0
"""The seconds between a compaction that has failed and the next."""
IDLE_SECONDS: Final = 600.0
"""How long the leader keeps an unused log in memory."""


@dataclass
class _Log:
    """One run, as the leader of one term knows it."""

    owner: Owner
    term: int
    queue: CallQueue
    is_loaded: bool = False
    head: str = ""
    reports: Reports = field(default_factory=Reports)
    """A summary replaces this object."""
    exit_codes: dict[int, int] = field(default_factory=dict)
    """The highest exit code of an array's items, by round."""
    trouble: str = ""
    failing_worker: str = ""
    """The worker that was told to fail, because calls have failed."""
    publishing: asyncio.Task[None] | None = None
    checking_outputs: asyncio.Task[str] | None = None
    """Both outlast the request that started them, which may time out first."""
    kept: IdleWorkers | None = None
    arguments: CallArguments | None = None
    compacting: asyncio.Task[None] | None = None
    """These three only for a pool."""
    counting: asyncio.Task[None] | None = None
    """Adjusts the number of the job's workers."""
    used: float = 0.0
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    grown: asyncio.Event = field(default_factory=asyncio.Event)

    def reset(self, queue: CallQueue) -> None:
        """Discard what an interrupted load has replayed."""
        self.queue, self.head, self.reports = queue, "", Reports()

    def add(self, name: str, entry: LogEntry) -> None:
        self.queue.apply(entry)
        self.head = name
        if self.kept is not None:
            self.kept.calls.apply(name, entry, time.monotonic())
            self.kept.wake()
        if entry.summary is not None:
            self.reports = Reports(entry.summary.reports)
        if entry.outcomes or entry.cancelled:
            self.reports.add(report_of(name, entry.outcomes))
            self.grown.set()
            self.grown = asyncio.Event()

    def note_exit_codes(self, entry: LogEntry) -> None:
        """Unlike `add`, this needs the entry's contents, and takes entries in any order."""
        self.exit_codes[entry.round] = max(self.exit_codes.get(entry.round, 0), highest_exit_code(entry))

    def free_arguments(self, calls: Iterable[int]) -> None:
        if self.kept is not None and self.arguments is not None:
            self.arguments.free(self.kept.calls.finished(calls))


def _pool_of(log: _Log, job: Job) -> IdleWorkers:
    """Raises: BadRequest."""
    if log.kept is None:
        raise BadRequest(f"job {job.id!r} does not run a function with keep_warm, so it takes no further calls")
    return log.kept


def _is_pool_of_one(job: Job) -> bool:
    return sum(group.count for group in job.task_groups) <= 1


def _without_details(outcome: Outcome) -> Outcome:
    """As the previous level stores an outcome."""
    return replace(outcome, exception="", raised=b"", output=None)


@final
class CallLogs:
    """One server's part; only the leader's has logs."""

    def __init__(self, replica: Replica, rpc: Router, store: RunDataStore, context: Callable[[], Context]) -> None:
        self._context = context
        self._replica = replica
        self._rpc = rpc
        self._store = store
        self._logs: dict[tuple[Owner, int, int], _Log] = {}
        self._counter = itertools.count()
        self._yielding: asyncio.Task[None] | None = None

    async def ask(self, method: Method[CallRequest, R], request: CallRequest) -> R:
        """Have the leader serve a request. Raises: OrchError."""
        replica = self._replica
        if not replica.leader:
            await replica.read_barrier()  # waits for the election
        if not (leader := replica.leader):
            raise NoLeader
        call: asyncio.Future[Any]
        if leader == self._rpc.id and method.name == to_server.CALLS.name:
            call = asyncio.ensure_future(self.serve(request))
        else:
            call = asyncio.ensure_future(self._rpc.call_server(leader, method, request, timeout=CALL_SECONDS))
        loss = asyncio.ensure_future(replica.loss_of(leader))
        try:
            await asyncio.wait((call, loss), return_when=asyncio.FIRST_COMPLETED)
            if not call.done():
                raise NoLeader
            response: R = call.result()
            return response
        except NoActor as error:
            raise NoLeader from error
        finally:
            call.cancel()
            loss.cancel()

    async def serve(self, request: CallRequest) -> Grant | OutcomePage:
        """On the leader."""
        await self._replica.read_barrier()
        return await self._serve_after_barrier(request)

    async def _serve_after_barrier(self, request: CallRequest) -> Grant | OutcomePage:
        is_write = request.exchange or request.submission or request.closes or request.cancels or request.withdraws
        if not is_write and (page := await self._collected(request)) is not None:
            return page
        log, job = await self._open_after_barrier(request.job)
        if request.submission is not None:
            return self._if_leading(log, await self._submit(log, job, request.submission))
        if request.closes:
            return self._if_leading(log, await self._close(log, job))
        if request.cancels:
            return self._if_leading(log, await self._cancel(log, job, request.cancels))
        if request.withdraws:
            return self._if_leading(log, await self._withdraw(log, job, request.withdraws))
        exchange = request.exchange
        if exchange is None:
            return self._if_leading(log, await self._page(log, request))
        grant = await self._exchange(log, job, exchange)
        if log.queue.succeeded == log.queue.total and item_publishing.lacks_candidates(self._store, job):
            await self._publish(log, job)
        await self._count_workers(log, job, exchange.worker)
        if not exchange.worker:  # the caller has cancelled calls
            await self._end_unneeded_pool(log)
        if log.kept is not None and exchange.wait > 0 and exchange.want and grant.should_wait and not grant.calls:
            await log.kept.wait(exchange.worker, min(exchange.wait, MAX_WAIT_SECONDS))
            repeated = replace(exchange, outcomes=(), output=None, wait=0.0)
            return await self._serve_after_barrier(replace(request, exchange=repeated))
        if log.kept is None or not grant.calls:  # a pool's claims are in the log, so a deposed leader may tell them
            await self._replica.read_barrier()
        return self._if_leading(log, grant)

    async def _cancel(self, log: _Log, job: Job, wanted: Sequence[CancelledItems]) -> Grant:
        if not is_array(job):
            raise BadRequest(f"job {job.id!r} is no array, so its calls are cancelled one by one")
        async with log.lock:
            if (entry := log.queue.decide_cancellation(wanted)) is not None:
                await self._append(log, replace(entry, previous=log.head))
        await self._replica.read_barrier()
        return Grant(cancelled=entry.cancelled if entry else ())

    async def _count_workers(self, log: _Log, job: Job, worker_id: str = "") -> None:
        """Have the job's workers follow its calls, and record the end of its calls on this worker."""
        queue, kept = log.queue, log.kept
        worker = self._replica.store.snapshot().alloc(worker_id)
        if worker is not None and (worker.namespace, worker.job_id) != log.owner[:2]:
            worker = None
        if kept is None and (worker is None or not has_items(job)):
            return
        if kept is not None and _is_pool_of_one(job):
            return
        count = self._worker_count(log)
        if log.counting is None or log.counting.done():
            log.counting = self._store.spawn(count.follow(worker, () if kept is None else kept.leaving))
        if worker is None or queue.open_calls or (kept is not None and not kept.calls.is_closed):
            return
        if kept is not None:  # a failed call does not fail a pool
            await count.record_end(job, worker, lambda: asyncio.sleep(0, ""))
        elif queue.failed:
            exit_code = log.exit_codes.get(queue.round, 0)
            await count.record_end(job, worker, lambda: _describe_failed(queue, job), exit_code)
        elif not item_publishing.lacks_candidates(self._store, job):
            await count.record_end(job, worker, lambda: self._check_outputs(log, job))

    def _worker_count(self, log: _Log) -> WorkerCount:
        return WorkerCount(self._replica, self._context, log.owner, log.queue, lambda: self._is_current(log))

    async def _end_unneeded_pool(self, log: _Log) -> None:
        if log.kept is not None and log.kept.calls.is_closed and not log.queue.open_calls:
            await self._worker_count(log).leave_queue()

    def _search_for_room(self) -> None:
        """Have the idle kept workers yield for as long as jobs wait."""
        is_searching = self._yielding is not None and not self._yielding.done()
        if not is_searching and any(self._replica.store.snapshot().blocked_jobs()):
            self._yielding = self._store.spawn(YieldingWorkers(self._replica, self._now, self._kept_workers).run())

    def _kept_workers(self) -> list[IdleWorkers]:
        return [log.kept for log in self._logs.values() if log.kept is not None and self._is_current(log)]

    def _is_current(self, log: _Log) -> bool:
        """Whether this server leads, and would serve the job from this log."""
        if not self._replica.is_leader:
            return False
        return self._logs.get((log.owner, self._term(), self._replica.store.restored)) is log

    def _if_leading(self, log: _Log, response: R) -> R:
        """The response, unless the log's term is over. Raises: NoLeader.

        An entry that this server writes after its term is committed by the new leader, whose log may lack that entry.
        """
        if self._term() != log.term:
            raise NoLeader
        return response

    async def _exchange(self, log: _Log, job: Job, exchange: Exchange) -> Grant:
        if self._replica.store.snapshot().level < EXCEPTIONS_LEVEL:
            exchange = replace(exchange, outcomes=tuple(map(_without_details, exchange.outcomes)))
        async with log.lock:
            finished = tuple(call for call in exchange.holding if not log.queue.is_open(call))
            is_leaving = self._leaves_open_calls(log, job, exchange)
            if is_leaving:
                exchange = replace(exchange, want=0)
            if not exchange.only_asks:
                await self._give_way(log, job, exchange)
                workers = self._replica.store.snapshot().live_alloc_count(job.namespace, job.id)  # others may never fit
                if (entry := log.queue.decide(exchange, workers, self._standing)) is not None:
                    entry = entry if log.kept is None else log.kept.with_live_output(entry)
                    await self._append(log, replace(entry, previous=log.head))
                if log.kept is None:
                    await self._record_dismissal(log, job, exchange)
            if log.kept is None:
                return replace(self._grant(log, job, exchange), finished=finished)
            if is_leaving:
                log.kept.leaving.add(exchange.worker)
                return Grant(finished=finished)
            return replace(await self._kept_grant(log, log.kept, job, exchange), finished=finished)

    def _leaves_open_calls(self, log: _Log, job: Job, exchange: Exchange) -> bool:
        """Whether a pool's worker that wants a call should exit instead, because the worker retires."""
        if log.kept is None or not exchange.want:
            return False
        reported = sum(log.queue.is_open(outcome.call) for outcome in exchange.outcomes)
        if log.queue.open_calls <= reported or not (reported or log.queue.has_finished_call(exchange.worker)):
            return False
        state = self._replica.store.snapshot()
        worker = state.alloc(exchange.worker)
        if worker is None:
            return False
        if _is_pool_of_one(job):  # which takes no further call on a draining node
            return not seconds_to_half_limit(state, worker, now=self._now())
        return not seconds_to_retirement(state, [worker], now=self._now())

    async def replace_workers(self, node_id: str, updates: Sequence[Allocation]) -> None:
        """Before a node's report is stored: mark the workers that it ends, if their open calls need another."""
        for ended in tuple(kept_replacement.ending_workers(self._replica.store.snapshot(), node_id, updates)):
            if await self._needs_replacement(ended):
                await self._replica.propose(AllocUpdateDesiredTransition(allocs={ended.id: REPLACE}))

    async def _needs_replacement(self, ended: Allocation) -> bool:
        """A log that cannot be read or written must not hold up the node's reports, and may have open calls."""
        key = ended.namespace, ended.job_id
        workers = self._replica.store.snapshot().allocs_by_job(*key, any_create_index=False)
        is_needed = kept_replacement.may_replace(ended, workers, has_finished_call=lambda _: False)
        try:
            async with asyncio.timeout(SETTLE_SECONDS):
                log, job = await self._open(key)
                is_needed = kept_replacement.may_replace(ended, workers, log.queue.has_finished_call)
                if log.kept is None:
                    return is_needed and has_waiting_items(log.queue, ended, workers)
                calls = log.kept.calls
                async with log.lock:
                    if (entry := kept_replacement.last_entry(calls, job, ended)) is not None:
                        await self._append(log, replace(log.kept.with_live_output(entry), previous=log.head))
                    may_replace = kept_replacement.may_replace(ended, workers, log.queue.has_finished_call)
                    log.kept.leaving.add(ended.id)
                    is_last = self._is_last(log.kept, job, ended.id)
                    has_work = calls.expects_calls if is_last else calls.waiting_calls(self._standing) > 0
                    is_needed = may_replace and has_work
                    if is_last and log.queue.total and not (is_needed or calls.is_closed):
                        await self._append(log, LogEntry(previous=log.head, round=log.queue.round, closes=True))
        except NoLeader:
            raise
        except (OrchError, TimeoutError) as error:
            _logger.warning("the call log of job %r misses the end of a worker: %r", ended.job_id, error)
        return is_needed

    def _is_last(self, kept: IdleWorkers, job: Job, worker_id: str) -> bool:
        """Whether no other worker of the pool stays."""
        workers = self._replica.store.snapshot().allocs_by_job(job.namespace, job.id, any_create_index=False)
        return all(worker.is_terminal or worker.id in (worker_id, *kept.leaving) for worker in workers)

    async def _kept_grant(self, log: _Log, kept: IdleWorkers, job: Job, exchange: Exchange) -> Grant:
        """The response to a pool's worker, after closing the log if the last worker's time is over.

        A failed call does not fail this job, whose other calls have nothing to do with that call.
        """
        worker = exchange.worker
        if exchange.only_asks:
            kept.note_output(worker, exchange.holding, exchange.output)
            return Grant()
        grant = log.queue.grant(worker, self._standing)
        if exchange.want and grant.calls:
            kept.leaving.discard(worker)
            return await self._with_arguments(log, kept, grant.calls)
        if exchange.want and kept.is_idle(worker) and not kept.seconds_left(worker):
            if not self._is_last(kept, job, worker) and self._standing(worker) == "live":
                kept.leaving.add(worker)
                return Grant()
            if kept.calls.is_idle and self._is_last(kept, job, worker):
                await self._append(log, LogEntry(previous=log.head, round=log.queue.round, closes=True))
        should_wait = grant.should_wait or not kept.calls.is_closed
        if exchange.want and not should_wait:
            kept.leaving.add(worker)
        return Grant(should_wait=should_wait)

    async def _with_arguments(self, log: _Log, kept: IdleWorkers, claims: Sequence[int]) -> Grant:
        """The first of these claims. The worker's next exchange gives up the rest."""
        assert log.arguments is not None
        found: list[bytes] = []
        size = 0
        for call in claims:
            arguments = await log.arguments.read(kept.calls.submission_of(call), call)
            if not arguments or size > GRANT_BYTES:
                break
            found.append(arguments)
            size += len(arguments)
        if found:
            calls, level = tuple(claims[: len(found)]), self._replica.store.snapshot().level
            return Grant(calls=calls, arguments=found[0], more_arguments=tuple(found[1:]), level=level)
        lost = failure(claims[0], "the arguments of the call are no longer stored: submit the call again")
        await self._append(log, LogEntry(previous=log.head, round=log.queue.round, outcomes=(lost,)))
        return Grant(should_wait=True)

    async def _submit(self, log: _Log, job: Job, submission: Submission) -> Grant:
        """Add calls to a pool. The response has the calls, unless the job takes no more calls."""
        kept = _pool_of(log, job)
        async with log.lock:
            if submission.key not in kept.calls.by_key:
                state = self._replica.store.snapshot()
                if state.level < POOL_LEVEL:
                    submission = replace(submission, more_arguments=(), count=1)
                is_retired = False
                if _is_pool_of_one(job):
                    workers = state.allocs_by_job(job.namespace, job.id, any_create_index=False)
                    is_retired = not seconds_to_retirement(state, workers, now=self._now())
                entry = kept.calls.decide_submission(submission, job, kept.next_worker(), is_retired=is_retired)
                if entry is None:
                    return Grant()
                await self._append(log, replace(entry, previous=log.head))
        await self._count_workers(log, job)
        return Grant(calls=tuple(kept.calls.by_key[submission.key].calls))

    async def _withdraw(self, log: _Log, job: Job, calls: Sequence[int]) -> Grant:
        """Cancel those calls of a pool that no worker has claimed. The response has these calls."""
        kept = _pool_of(log, job)
        async with log.lock:
            entry = kept.calls.decide_withdrawal(calls)
            if entry is None:
                return Grant()
            await self._append(log, replace(entry, previous=log.head))
        await self._end_unneeded_pool(log)
        return Grant(calls=tuple(outcome.call for outcome in entry.outcomes))

    async def _close(self, log: _Log, job: Job) -> Grant:
        """Take no further call, so that the pool's workers leave once the accepted calls have outcomes."""
        kept = _pool_of(log, job)
        async with log.lock:
            if not kept.calls.is_closed:
                await self._append(log, LogEntry(previous=log.head, round=log.queue.round, closes=True))
        await self._end_unneeded_pool(log)
        return Grant()

    async def _publish(self, log: _Log, job: Job) -> None:
        """No worker gets a response, and so none succeeds, until the array's manifests are committed."""
        if log.publishing is None or log.publishing.done():
            log.publishing = self._store.spawn(item_publishing.commit_candidates(self._store, job, self._results(log)))
        await asyncio.shield(log.publishing)

    async def _check_outputs(self, log: _Log, job: Job) -> str:
        """Why the job fails although its items have succeeded; empty if it does not."""
        if log.checking_outputs is None or log.checking_outputs.done():
            log.checking_outputs = self._store.spawn(item_outputs.failure_of(self._store, job, self._results(log)))
        return await asyncio.shield(log.checking_outputs)

    async def _results(self, log: _Log) -> AsyncIterator[Outcome]:
        for report in tuple(log.reports.all):
            for outcome in (await self._entry(log, report.name)).outcomes:
                if not outcome.is_error:
                    yield outcome

    async def _give_way(self, log: _Log, job: Job, exchange: Exchange) -> None:
        """Stop a worker that has just finished calls, if a job that is ahead in the queue needs its capacity."""
        if not (exchange.want and exchange.outcomes and self._standing(exchange.worker) == "live"):
            return
        state = self._replica.store.snapshot()
        worker = state.alloc(exchange.worker)
        if worker is None or (worker.namespace, worker.job_id) != log.owner[:2] or worker.desired_transition.migrate:
            return
        context = self._context()
        if not should_give_way(state, job, worker, now=context.now):
            return
        entry = log.queue.decide(exchange, 1, self._standing)
        if entry is not None and entry.holding:  # a worker without further calls exits by itself
            evaluation = replace(evaluation_of(job, ALLOC_STOP, context), job_modify_index=job.job_modify_index)
            transition = DesiredTransition(migrate=True, reason=Reason.PREEMPTED.value, reschedule=False)
            report = log.queue.decide(replace(exchange, want=0), 1, self._standing)
            if report is not None:  # first, because a stopped worker could not repeat its report
                await self._append(log, replace(report, previous=log.head))
            await self._replica.propose(
                AllocUpdateDesiredTransition(allocs={worker.id: transition}, evals=(evaluation,))
            )

    async def _record_dismissal(self, log: _Log, job: Job, exchange: Exchange) -> None:
        """Tell the scheduler that a worker will exit, so that a scaling leaves no other worker's call to that worker.

        `_grant` decides afterwards, and so sees each scaling whose scheduler may have missed the mark.
        """
        state, claimants = self._replica.store.snapshot(), log.queue.claimants
        if not (exchange.want and claimants and has_items(job)) or exchange.worker in claimants:
            return
        worker = state.alloc(exchange.worker)
        if worker is None or (worker.namespace, worker.job_id) != log.owner[:2] or worker.desired_transition.dismissed:
            return
        if not (log.queue.grant(worker.id, self._standing).should_wait or self._awaits_plan(log)):
            marks = {worker.id: DesiredTransition(dismissed=True)}
            await self._replica.propose(AllocUpdateDesiredTransition(allocs=marks))

    def _awaits_plan(self, log: _Log) -> bool:
        """Whether a worker with claims runs an older job version, so that the scheduler may yet stop that worker."""
        state = self._replica.store.snapshot()
        job, workers = state.job(*log.owner[:2]), filter(None, map(state.alloc, log.queue.claimants))
        return job is not None and any(worker.job_version < job.version for worker in workers)

    def _grant(self, log: _Log, job: Job, exchange: Exchange) -> Grant:
        state = self._replica.store.snapshot()
        grant = log.queue.grant(exchange.worker, self._standing)
        if not has_items(job):
            return grant
        if exchange.want and not (grant.calls or grant.should_wait):
            grant = replace(grant, should_wait=self._awaits_plan(log))
        is_dismissed = bool(exchange.want) and not (grant.calls or grant.should_wait)
        resumable = () if exchange.skips_checkpoints else grant.calls
        return replace(
            grant,
            has_errors=grant.has_errors and is_dismissed and self._fails_job(log, job, exchange.worker),
            checkpointed=tuple(call for call in resumable if state.has_generation(log.owner, item_slot(call))),
            level=state.level,
        )

    def _fails_job(self, log: _Log, job: Job, worker: str) -> bool:
        """One failed worker fails the job, and more would pass for more failures. The last worker with calls fails."""
        if log.queue.claimed(self._standing):
            return False
        chosen = self._replica.store.snapshot().alloc(log.failing_worker)
        is_current = chosen is not None and chosen.job_version == job.version and not chosen.next_allocation
        if not is_current or standing(chosen) not in ("live", "failed"):
            log.failing_worker = worker
        return log.failing_worker == worker

    async def run(self) -> None:
        """Trim until cancelled."""
        while True:
            await asyncio.sleep(IDLE_SECONDS / 10)
            self.trim()

    def trim(self) -> None:
        """Drop the logs of earlier terms, and those that are unused."""
        term, oldest = self._replica.core.status().term, time.monotonic() - IDLE_SECONDS
        self._logs = {
            key: log for key, log in self._logs.items() if log.term == term and (log.used > oldest or log.lock.locked())
        }

    def _term(self) -> int:
        if not self._replica.is_leader:
            raise NoLeader
        return self._replica.core.status().term

    def _now(self) -> int:
        return self._context().now

    def _standing(self, worker: str) -> Standing:
        return standing(self._replica.store.snapshot().alloc(worker))

    async def _open(self, key: JobKey) -> tuple[_Log, Job]:
        await self._replica.read_barrier()
        return await self._open_after_barrier(key)

    async def _open_after_barrier(self, key: JobKey) -> tuple[_Log, Job]:
        owner = await self._store.known_owner(key)
        if (job := self._replica.store.snapshot().job(*key)) is None:
            raise NotFound("job not found")
        if (total := call_count(job)) is None or total > MAX_ITEMS:
            raise BadRequest(f"job {job.id!r} does not run an @orch.function, so it has no calls")
        kind = kind_of(job)
        log = await self._loaded(owner, total, kind.keep_warm / SECOND if isinstance(kind, KeptWorkerRun) else None)
        if log.kept is None:  # a kept worker's failed calls have no arguments left for another round
            log.queue.begin(round_of(job))
        return log, job

    async def _collected(self, request: CallRequest) -> OutcomePage | None:
        """Respond for a garbage-collected run, from a function's stored outcomes or from an array's log."""
        if (row := collected_job(self._replica.store.snapshot(), *request.job)) is None:
            return None
        if self._store.recall is not None:
            await self._store.recall(row)
        if records := stored.outcome_records(self._replica.store.snapshot(), row.key):
            return await stored_outcomes.read_page(self._store, records, request)
        if not stored.item_records(self._replica.store.snapshot(), row.key):
            return None
        return await self._page(await self._loaded(row.key, MAX_ITEMS), request)

    async def store_outcomes(self, request: CallRequest) -> None:
        """On the leader: store the outcomes of a finished run for history, in place of those of an earlier round."""
        log, _ = await self._open(request.job)
        prefix = stored_outcomes.prefix_of(log.head, log.queue.round)
        async with log.lock:
            await stored_outcomes.write_pages(self._store, log.owner, prefix, self._stored_pages(log))
        state = self._replica.store.snapshot()
        records = stored.outcome_records(state, log.owner)
        if earlier := tuple(record.key for record in records if not record.name.startswith(prefix)):
            await self._replica.propose(DataSweep(decided_index=state.index, records=earlier))

    async def _stored_pages(self, log: _Log) -> AsyncIterator[StoredPage]:
        queue = log.queue
        counts = OutcomePage(
            is_logged=True, succeeded=queue.succeeded, failed=queue.failed, total=queue.total if log.kept else 0
        )
        outcomes: list[Outcome] = []
        outputs: dict[int, PrintedOutput] = {}
        size = 0
        for number, report in enumerate(log.reports.all, 1):
            if size >= PAGE_BYTES:
                yield StoredPage(page=replace(counts, outcomes=tuple(outcomes)), outputs=outputs)
                outcomes, outputs, size = [], {}, 0
            entry = await self._entry(log, report.name)
            outcomes += (outcome for outcome in entry.outcomes if entry.round == queue.round or not outcome.is_error)
            size += sum(outcome.size for outcome in entry.outcomes)
            if entry.output is not None:
                outputs[entry.outcomes[0].call] = entry.output
                size += len(pack(entry.output))
            if number % LOAD_AT_ONCE == 0:
                await asyncio.sleep(0)
        yield StoredPage(page=replace(counts, outcomes=tuple(outcomes)), outputs=outputs)

    async def _loaded(self, owner: Owner, total: int, keep_seconds: float | None = None) -> _Log:
        term = self._term()
        key = owner, term, self._replica.store.restored  # a restore replaces the stored log within a term
        if (log := self._logs.get(key)) is None:
            log = self._logs[key] = _Log(owner, term, CallQueue(total))
        log.used = time.monotonic()
        if not log.is_loaded:
            async with log.lock:
                if not log.is_loaded:
                    log.reset(CallQueue(total) if keep_seconds is None else CallQueue(0, is_pool=True))
                    if keep_seconds is not None:
                        calls = KeptCalls(log.queue, keep_seconds, time.monotonic())
                        log.kept = IdleWorkers(self._replica, calls, self._standing, self._now, self._search_for_room)
                        log.arguments = CallArguments(self._replica, self._store, owner, lambda: self._is_current(log))
                    await self._load(log)
        return log

    async def _load(self, log: _Log) -> None:
        names = (record.name for record in self._replica.store.snapshot().data_records(log.owner))
        name = call_blobs.newest_entry(names)
        chain = []
        while name:
            entry = await self._read(log, name)
            log.note_exit_codes(entry)
            chain.append((name, call_blobs.without_contents(entry)))
            name = entry.previous
            if len(chain) % LOAD_AT_ONCE == 0:
                await asyncio.sleep(0)
        for number, (name, entry) in enumerate(reversed(chain), 1):
            log.add(name, entry)
            if number % LOAD_AT_ONCE == 0:
                await asyncio.sleep(0)  # a new leader replays up to 200,000 entries
        for number, submission in enumerate(log.kept.calls.submissions if log.kept else (), 1):
            log.free_arguments(submission.calls[:1])  # what the previous leader has left
            if number % LOAD_AT_ONCE == 0:
                await asyncio.sleep(0)
        log.is_loaded = True

    async def _entry(self, log: _Log, name: str) -> LogEntry:
        """An entry with its outcomes and its output."""
        report = call_blobs.report_name(name)
        return await self._read(log, report if self._store.record(log.owner, report) else name)

    async def _read(self, log: _Log, name: str) -> LogEntry:
        if (data := await self._store.read(log.owner, name)) is None:
            # A server that has stopped leading may not have applied its own last write yet.
            raise self._if_leading(
                log, DataLost(f"stored run data is lost: no server has blob {name} of job {log.owner[1]!r}")
            )
        return unpack(data, LogEntry)

    async def _append(self, log: _Log, entry: LogEntry) -> None:
        name = entry_name(log.head, log.term, next(self._counter))
        is_whole = log.kept is None or needs_whole_entries(self._replica.store.snapshot().level)
        blobs = {name: pack(entry)} if is_whole else call_blobs.split(name, entry)
        inline_bytes = call_blobs.inline_bytes(entry) if is_whole else call_blobs.inline_pool_bytes(entry)
        has_arguments = entry.submission is not None  # which only the readers of an upload may see
        is_exempt = entry.summary is not None  # from the namespace's limit, since a summary frees more than it takes
        try:
            await self._store.contents.write(
                log.owner, blobs, inline_bytes=inline_bytes, is_upload=has_arguments, is_import=is_exempt
            )
        except OrchError as error:
            log.trouble = str(error) if isinstance(error, DiskFull | Unavailable) else ""
            raise
        log.trouble = ""
        log.note_exit_codes(entry)
        log.add(name, entry)
        log.free_arguments(outcome.call for outcome in entry.outcomes)
        is_compacting = log.compacting is not None and not log.compacting.done()
        if log.kept is not None and not (is_whole or is_compacting) and log.kept.calls.is_summary_due:
            log.compacting = self._store.spawn(self._compact(log, log.kept.calls))

    async def _compact(self, log: _Log, calls: KeptCalls) -> None:
        assert log.arguments is not None
        unmerged = log.reports.all[log.reports.merged :]
        try:
            merged = await log_compaction.merge(self._store, log.owner, unmerged, partial(self._entry, log))
            async with log.lock:
                if not self._is_current(log):
                    return
                entry = calls.summary(log.reports.with_merged(merged, len(unmerged)), log.arguments.are_stored)
                await self._append(log, entry)
                name = log.head
            assert entry.summary is not None
            is_current = partial(self._is_current, log)
            await log_compaction.delete_replaced(self._replica, log.owner, name, entry.summary, is_current)
        except OrchError as error:
            _logger.info("the call log of job %r is compacted later: %s", log.owner[1], error)
            await asyncio.sleep(COMPACTION_PAUSE)

    async def _page(self, log: _Log, request: CallRequest) -> OutcomePage:
        """Waits for news, if the request does."""
        with suppress(TimeoutError):
            async with asyncio.timeout(request.wait):
                while request.wait and not _has_news(log, request):
                    await log.grown.wait()
        while True:
            reports = log.reports
            try:
                if request.call is not None:
                    return await self._call_page(log, request.call)
                return await self._next_page(log, request)
            except DataLost:
                if log.reports is reports:  # or else a compaction has moved the outcomes during the read
                    raise

    async def _next_page(self, log: _Log, request: CallRequest) -> OutcomePage:
        """A cursor that is not in this leader's chain starts over; the reader skips what it has."""
        reports, size, queue = log.reports, 0, log.queue
        position, skipped = _place_of(reports, request.cursor)
        outcomes: list[Outcome] = []
        ranges: list[CancelledItems] = []
        while position < len(reports.all) and size < PAGE_BYTES and not request.counts_only:
            entry = await self._entry(log, reports.all[position].name)
            cancelled = entry.cancelled if entry.round == queue.round else ()
            if request.takes_ranges:
                ranges += cancelled
                size += 1024 * len(cancelled)
            else:
                some = call_blobs.cancelled_outcomes(cancelled, skipped, skipped + MAX_BATCH)
                outcomes += some
                size += 1024 * len(some)
                if len(some) == MAX_BATCH:
                    skipped += MAX_BATCH
                    break
            skipped = 0
            outcomes += (one for one in entry.outcomes if entry.round == queue.round or not one.is_error)
            position, size = position + 1, size + sum(outcome.size for outcome in entry.outcomes)
        cursor = reports.all[position - 1].name if position else ""
        return OutcomePage(
            outcomes=tuple(outcomes),
            cancelled=tuple(ranges),
            cursor=f"{reports.all[position].name}{_WITHIN}{skipped}" if skipped else cursor,
            has_more=position < len(reports.all) or log.reports is not reports,
            is_logged=bool(log.head),
            succeeded=queue.succeeded,
            failed=queue.failed,
            claimed=queue.claimed(self._standing),
            trouble=log.trouble,
            total=queue.total if log.kept else 0,
            is_idle=log.kept is not None and log.kept.calls.is_idle and queue.total > 0,
            running=tuple(queue.claims_of_worker(worker)[0] for worker in queue.claimants) if log.kept else (),
        )

    async def _call_page(self, log: _Log, call: int) -> OutcomePage:
        """The state of one call of a kept worker."""
        kept = log.kept
        if kept is None or not 0 <= call < log.queue.total:
            raise BadRequest(f"job {log.owner[1]!r} has no call {call} of a function with keep_warm")
        if log.queue.is_open(call):
            claims = (log.queue.grant(worker, self._standing).calls for worker in log.queue.claimants)
            is_claimed = any(call in calls for calls in claims)
            output = kept.live_output(call)
            return OutcomePage(is_logged=True, claimed=int(is_claimed), output=output, trouble=log.trouble)
        for name in log.reports.may_have(call):
            entry = await self._entry(log, name)
            if outcomes := tuple(outcome for outcome in entry.outcomes if outcome.call == call):
                output = outcomes[0].output or (entry.output if entry.outcomes[0].call == call else None)
                return OutcomePage(is_logged=True, outcomes=outcomes, output=output or kept.live_output(call))
        raise DataLost(f"stored run data is lost: no server has the outcome of call {call} of job {log.owner[1]!r}")


def _place_of(reports: Reports, cursor: str) -> tuple[int, int]:
    """The position of the next report for a reader, and how many of that report's cancelled items the reader has."""
    name, _, within = cursor.partition(_WITHIN)
    position = reports.position_after(name)
    skipped = int(within) if position and within.isdecimal() and len(within) < 10 else 0
    return position - 1 if skipped else position, skipped


def _has_news(log: _Log, request: CallRequest) -> bool:
    if request.call is not None:
        return log.kept is None or not log.queue.is_open(request.call)
    return _place_of(log.reports, request.cursor)[0] < len(log.reports.all)


async def _describe_failed(queue: CallQueue, job: Job) -> str:
    """The cause of a map or an array for those who may not see its exceptions."""
    verb = "has" if queue.failed == 1 else "have"
    return (
        f"{queue.failed:,} of {queue.total:,} {plural(queue.total, 'item' if is_array(job) else 'call')} {verb} failed"
    )
