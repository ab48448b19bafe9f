"""Takes each request about calls to the leader, and there to the job's pool (`pool.py`), which is loaded on demand."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, final

from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.common.protocols.messages import CallRequest
from orch.common.rpc.transport import NoActor
from orch.core.operations.context import Context
from orch.core.state.run_data import stored
from orch.core.state.workloads.job_history import collected_job
from orch.core.watchers import kept_replacement
from orch.core.watchers.calls import CallQueue
from orch.model.allocs.alloc import Allocation
from orch.model.command import AllocUpdateDesiredTransition
from orch.model.errors import BadRequest, NoLeader, NotFound, OrchError
from orch.model.jobs.job import Job
from orch.model.jobs.run import KeptWorkerRun
from orch.model.method import Method, R
from orch.model.run_data.stored import DataSweep, JobKey, Owner
from orch.model.runs.arrays import REPLACE
from orch.model.runs.calls import MAX_ITEMS, Exchange, Grant, OutcomePage
from orch.model.runs.kinds import call_count, is_array, kind_of, round_of
from orch.model.values import SECOND
from orch.server.consensus.replica import Replica
from orch.server.rpc.router import Router
from orch.server.run_data import call_pages, stored_outcomes
from orch.server.run_data.call_log import CallLog, Leader
from orch.server.run_data.fixed_pool import FixedPool
from orch.server.run_data.idle_workers import IdleWorkers
from orch.server.run_data.open_pool import OpenPool
from orch.server.run_data.pool import Pool
from orch.server.run_data.store import RunDataStore
from orch.server.run_data.yielding_workers import YieldingWorkers

_logger: Final = logging.getLogger("orch.rundata")

CALL_SECONDS: Final = 45.0
MAX_WAIT_SECONDS: Final = 10.0
"""The longest time for which the leader holds a request, well below `CALL_SECONDS`."""
SETTLE_SECONDS: Final = 3.0
"""How long a node's report waits for the call log of a worker that has ended."""
IDLE_SECONDS: Final = 600.0
"""How long the leader keeps an unused pool in memory."""


@final
class CallLogs:
    """One server's part; only the leader's has pools."""

    def __init__(self, replica: Replica, rpc: Router, store: RunDataStore, context: Callable[[], Context]) -> None:
        self._leader = Leader(replica, store, context)
        self._replica = replica
        self._rpc = rpc
        self._store = store
        self._pools: dict[tuple[Owner, int, int], Pool] = {}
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
        pool, job = await self._open_after_barrier(request.job)
        response = await self._respond(pool, job, request)
        pool.log.check_term()
        return response

    async def _respond(self, pool: Pool, job: Job, request: CallRequest) -> Grant | OutcomePage:
        if request.submission is not None:
            return await _as_open(pool).submit(job, request.submission)
        if request.closes:
            return await _as_open(pool).close()
        if request.cancels:
            if not (isinstance(pool, FixedPool) and is_array(job)):
                raise BadRequest(f"job {job.id!r} is no array, so its calls are cancelled one by one")
            return await pool.cancel(request.cancels)
        if request.withdraws:
            return await _as_open(pool).withdraw(request.withdraws)
        if request.exchange is not None:
            return await self._exchange(pool, job, request, request.exchange)
        return await pool.page(request)

    async def _exchange(self, pool: Pool, job: Job, request: CallRequest, exchange: Exchange) -> Grant | OutcomePage:
        grant = await pool.exchange(job, exchange)
        if isinstance(pool, OpenPool):
            if grant.calls:  # these claims are in the log, so a deposed leader may tell them
                return grant
            if exchange.wait > 0 and exchange.want and grant.should_wait:
                await pool.idle.wait(exchange.worker, min(exchange.wait, MAX_WAIT_SECONDS))
                repeated = replace(exchange, outcomes=(), output=None, wait=0.0)
                return await self._serve_after_barrier(replace(request, exchange=repeated))
        await self._replica.read_barrier()
        return grant

    async def replace_workers(self, node_id: str, updates: Sequence[Allocation]) -> None:
        """Before a node's report is stored: mark the workers that it ends, if their open calls need another."""
        for ended in tuple(kept_replacement.ending_workers(self._leader.state(), node_id, updates)):
            if await self._needs_replacement(ended):
                await self._replica.propose(AllocUpdateDesiredTransition(allocs={ended.id: REPLACE}))

    async def _needs_replacement(self, ended: Allocation) -> bool:
        """A log that cannot be read or written must not hold up the node's reports, and may have open calls."""
        key = ended.namespace, ended.job_id
        workers = self._leader.state().allocs_by_job(*key, any_create_index=False)
        pool = None
        try:
            async with asyncio.timeout(SETTLE_SECONDS):
                pool, job = await self._open(key)
                return await pool.has_work_for_replacement(job, ended, workers)
        except NoLeader:
            raise
        except (OrchError, TimeoutError) as error:
            _logger.warning("the call log of job %r misses the end of a worker: %r", ended.job_id, error)
        has_finished_call = (lambda _: False) if pool is None else pool.log.queue.has_finished_call
        return kept_replacement.may_replace(ended, workers, has_finished_call)

    def _search_for_room(self) -> None:
        """Have the idle kept workers yield for as long as jobs wait."""
        is_searching = self._yielding is not None and not self._yielding.done()
        if not is_searching and any(self._leader.state().blocked_jobs()):
            search = YieldingWorkers(self._replica, self._leader.now, self._kept_workers)
            self._yielding = self._store.spawn(search.run())

    def _kept_workers(self) -> list[IdleWorkers]:
        return [pool.idle for pool in self._pools.values() if isinstance(pool, OpenPool) and self._is_current(pool.log)]

    async def _collected(self, request: CallRequest) -> OutcomePage | None:
        """Respond for a garbage-collected run, from a function's stored outcomes or from an array's log."""
        if (row := collected_job(self._leader.state(), *request.job)) is None:
            return None
        if self._store.recall is not None:
            await self._store.recall(row)
        if records := stored.outcome_records(self._leader.state(), row.key):
            return await stored_outcomes.read_page(self._store, records, request)
        if not stored.item_records(self._leader.state(), row.key):
            return None
        pool = await self._loaded(row.key, MAX_ITEMS)
        return await pool.page(request)

    async def store_outcomes(self, request: CallRequest) -> None:
        """On the leader: store the outcomes of a finished run for history, in place of those of an earlier round."""
        pool, _ = await self._open(request.job)
        log = pool.log
        prefix = stored_outcomes.prefix_of(log.head, log.queue.round)
        async with log.lock:
            await stored_outcomes.write_pages(self._store, log.owner, prefix, call_pages.stored_pages(log))
        state = self._leader.state()
        records = stored.outcome_records(state, log.owner)
        if earlier := tuple(record.key for record in records if not record.name.startswith(prefix)):
            await self._replica.propose(DataSweep(decided_index=state.index, records=earlier))

    # --- the pools in memory -----------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Trim until cancelled."""
        while True:
            await asyncio.sleep(IDLE_SECONDS / 10)
            self.trim()

    def trim(self) -> None:
        """Drop the pools of earlier terms, and those that are unused."""
        term, oldest = self._replica.core.status().term, time.monotonic() - IDLE_SECONDS
        self._pools = {
            key: pool
            for key, pool in self._pools.items()
            if pool.log.term == term and (pool.used > oldest or pool.log.lock.locked())
        }

    def _key(self, owner: Owner) -> tuple[Owner, int, int]:
        return owner, self._leader.term(), self._replica.store.restored  # a restore replaces the log within a term

    def _is_current(self, log: CallLog) -> bool:
        """Whether this server leads, and would serve the job from the pool of this log."""
        pool = self._pools.get(self._key(log.owner))
        return self._replica.is_leader and pool is not None and pool.log is log

    async def _open(self, key: JobKey) -> tuple[Pool, Job]:
        await self._replica.read_barrier()
        return await self._open_after_barrier(key)

    async def _open_after_barrier(self, key: JobKey) -> tuple[Pool, Job]:
        owner = await self._store.known_owner(key)
        if (job := self._leader.state().job(*key)) is None:
            raise NotFound("job not found")
        if (total := call_count(job)) is None or total > MAX_ITEMS:
            raise BadRequest(f"job {job.id!r} does not run an @orch.function, so it has no calls")
        kind = kind_of(job)
        pool = await self._loaded(owner, total, kind.keep_warm / SECOND if isinstance(kind, KeptWorkerRun) else None)
        if isinstance(pool, FixedPool):  # the failed calls of an open pool have no arguments left for another round
            pool.log.queue.begin(round_of(job))
        return pool, job

    async def _loaded(self, owner: Owner, total: int, keep_seconds: float | None = None) -> Pool:
        while True:
            key = self._key(owner)
            if (pool := self._pools.get(key)) is None:
                pool = self._pools[key] = self._new_pool(owner, total, keep_seconds)
            pool.used = time.monotonic()
            if not pool.is_loaded:
                await self._load(key, pool)
            if pool.is_loaded:
                return pool

    def _new_pool(self, owner: Owner, total: int, keep_seconds: float | None) -> Pool:
        if keep_seconds is None:
            return FixedPool(self._leader, CallLog(self._leader, owner, CallQueue(total)), self._is_current)
        log = CallLog(self._leader, owner, CallQueue(0, is_pool=True))
        return OpenPool(self._leader, log, self._is_current, keep_seconds, self._search_for_room)

    async def _load(self, key: tuple[Owner, int, int], pool: Pool) -> None:
        """An interrupted load leaves a part of the log replayed, so the next request starts with a new pool."""
        async with pool.log.lock:
            if pool.is_loaded or self._pools.get(key) is not pool:
                return
            try:
                await pool.load()
                pool.is_loaded = True
            finally:
                if not pool.is_loaded:
                    self._pools.pop(key, None)


def _as_open(pool: Pool) -> OpenPool:
    """Raises: BadRequest."""
    if not isinstance(pool, OpenPool):
        raise BadRequest(
            f"job {pool.log.owner[1]!r} does not run a function with keep_warm, so it takes no further calls"
        )
    return pool
