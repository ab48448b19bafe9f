"""The leader's rounds that store the logs and the final records of batch jobs and endpoints.

What remains to be stored follows from the state, so a new leader continues where the last leader stopped.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Final, final

from msgspec.structs import replace

from orch.common.protocols import to_node, to_server
from orch.common.protocols.messages import CallRequest
from orch.core.run_data.rules import MAX_DELETIONS
from orch.core.state.run_data import stored
from orch.core.state.workloads import job_history as index
from orch.core.state.workloads.outcome import shown_outcome
from orch.core.watchers.history import expired_uploads, is_full, making_room, trim
from orch.model.allocs.alloc import RUNNING, Allocation
from orch.model.command import Event, HistoryUpdate
from orch.model.encoding.codec import pack
from orch.model.errors import DataLost, DiskFull, OrchError, UserError
from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import DEAD, SERVICE, Job
from orch.model.jobs.job_history import (
    HISTORY,
    MAX_LOG_BYTES,
    NOTHING_STORED,
    OUTPUT_PREFIX,
    SHORT_ID,
    WHOLE_RESULTS_LEVEL,
    HistoryKey,
    HistoryLoss,
    HistoryPiece,
    JobHistory,
    LogTail,
)
from orch.model.jobs.webhook import subscriptions
from orch.model.method import Binding
from orch.model.run_data.owners import HISTORY_OWNER, key_of
from orch.model.run_data.stored import DataSweep
from orch.model.runs.calls import CancelledItems, Outcome, OutcomePage
from orch.model.runs.kinds import has_calls, has_result
from orch.model.tenants.shares import service_order
from orch.server.history.batches import Addition, Batches
from orch.server.history.checkpoints import checkpoint_bytes, drop_checkpoints
from orch.server.history.long_logs import Stored, store_long_log
from orch.server.history.losses import record_losses
from orch.server.history.pieces import NODE_SECONDS, Pieces
from orch.server.history.replicas import endpoint_record

log: Final = logging.getLogger("orch.server")

ROUND_SECONDS = 2.0
"""Allocations that stop within this time share their pieces."""
RUNNING_SECONDS = 60.0
"""How often the logs of running allocations are stored, and history is trimmed."""
FLUSH_SECONDS: Final = 30.0
NODE_FLUSH_SECONDS: Final = 2.0
TAIL_BYTES = 128 << 10
"""The end of each log that a piece has. A batch job's longer log is also stored in segments."""
BATCH_BYTES: Final = 8 << 20
"""The most output that one call fetches from a node, unless one allocation has more."""
MAX_NODES: Final = 8
"""Concurrent fetches of final logs, and as many of running logs."""
RUNNING_NODES: Final = 100
"""The nodes whose running logs one round fetches. A larger fleet takes more rounds, not more work in each."""
MAX_RECORDS: Final = 200
"""Pieces in one command."""
FAILURE_BYTES: Final = 4 << 20
"""The tracebacks of failed calls in one record."""
SLICE_SECONDS: Final = 0.005
LOGS_GONE: Final = "a node no longer had the logs of an allocation"
LOG_GAP: Final = f"a log exceeded {MAX_LOG_BYTES >> 30} GiB, or its rotation removed output before that was stored"


async def _paced(jobs: Iterable[tuple[str, str]]) -> AsyncIterator[tuple[str, str]]:
    """Let other tasks run between jobs, by time: the work for a job grows with its allocations."""
    since = time.monotonic()
    for key in jobs:
        yield key
        if time.monotonic() - since >= SLICE_SECONDS:
            await asyncio.sleep(0)
            since = time.monotonic()


def _joined(rows: Iterable[JobHistory]) -> tuple[JobHistory, ...]:
    """One row for the log pieces of each job: applying a row reads all the pieces that its job has."""
    logs: dict[HistoryKey, JobHistory] = {}
    others = []
    for row in rows:
        if not row.logs:
            others.append(row)
        elif (earlier := logs.get(row.key)) is None:
            logs[row.key] = row
        else:
            logs[row.key] = replace(row, logs=earlier.logs + row.logs)
    return (*logs.values(), *others)


@final
class HistoryKeeper:
    """Runs on every server, and works on the leader."""

    def __init__(self, pieces: Pieces) -> None:
        self._backend = pieces.backend
        self._pieces = pieces
        self._term = 0
        self._level = 0
        self._changed: set[tuple[str, str]] = set()
        """The jobs that may have something to store."""
        self._postponed: set[tuple[str, str]] = set()
        self._is_busy = False
        self._next_running = 0.0
        self._fetches: dict[str, asyncio.Task[None]] = {}
        """By node, so that a node that does not respond delays no other node."""
        self._running_fetches: set[str] = set()
        """The nodes of those fetches that read only running logs."""
        self._backlog: dict[str, list[str]] = {}
        """The running allocations whose logs are due, by node. The node that has waited longest is first."""
        self._final_slots = asyncio.Semaphore(MAX_NODES)
        self._running_slots = asyncio.Semaphore(MAX_NODES)
        self._batches = Batches(self._add)
        self._unindexed: set[str] = set()
        """The names of the pieces that are being written, and that the index does not have yet."""
        self._digests: dict[tuple[HistoryKey, str], int] = {}
        """Of the newest partial piece of each job and node."""
        self._wake = asyncio.Event()
        self._error = ""
        self._was_low = False

    def bindings(self) -> Iterator[Binding]:
        """The messages that a running keeper serves."""
        yield to_server.FLUSH_HISTORY.bind(self.flush)

    def observe(self, _: int, events: Iterable[Event]) -> None:
        """Note the jobs for which an applied command leaves something to store."""
        if not self._backend.replica.is_leader:
            return
        for event in events:
            if event.topic == "Allocation" and event.payload.is_client_terminal and not event.deleted:
                self._changed.add((event.namespace, event.payload.job_id))
            elif event.topic == "Job" and event.payload.status == DEAD:
                self._changed.add((event.namespace, event.key))

    async def run(self) -> None:
        """Work until cancelled."""
        try:
            while True:
                self._wake.clear()
                try:
                    if self._backend.replica.is_leader:
                        self._is_busy = True
                        await self._round()
                except (OrchError, OSError) as error:
                    self._term = 0
                    self._report(error)
                    await asyncio.sleep(ROUND_SECONDS)
                except Exception:
                    self._term = 0
                    self._backend.replica.telemetry.fault("history")
                    await asyncio.sleep(RUNNING_SECONDS)
                self._is_busy = False
                with suppress(TimeoutError):
                    async with asyncio.timeout(ROUND_SECONDS):
                        await self._wake.wait()
        finally:
            for task in self._fetches.values():
                task.cancel()
            self._batches.close()

    def _report(self, error: Exception) -> None:
        if str(error) != self._error:
            log.warning("cannot store job history, and will try again: %s", error)
        self._error = str(error)

    async def flush(self, node_id: str) -> bool:
        """Wait a limited time until a node's logs are stored, or without a node, all that belongs to finished jobs.

        Returns whether some of that is still to be stored.
        """
        backend, deadline = self._backend, time.monotonic() + (NODE_FLUSH_SECONDS if node_id else FLUSH_SECONDS)
        if not backend.replica.is_leader:
            leader = backend.replica.leader
            return await backend.rpc.call_server(leader, to_server.FLUSH_HISTORY, node_id, timeout=FLUSH_SECONDS + 5)

        def is_unfinished() -> bool:
            if node_id:
                return index.awaits_history(backend.state(), node_id, backend.clock.now())
            is_fetching = len(self._fetches) > len(self._running_fetches)
            return bool(self._changed or self._is_busy or is_fetching or not self._term) and not self._error

        while is_unfinished() and backend.replica.is_leader and time.monotonic() < deadline:
            self._wake.set()
            await asyncio.sleep(0.1)
        return is_unfinished()

    async def _round(self) -> None:
        backend = self._backend
        term = backend.replica.core.status().term
        if (self._term, self._level) != (term, backend.state().level):  # a new level may keep more
            await backend.run_data.catch_up()
            if not backend.state().table_index(HISTORY):
                await backend.replica.propose(HistoryUpdate())
            self._changed |= {(job.namespace, job.id) for job in backend.state().jobs() if index.has_history(job)}
            self._term, self._level, self._digests = term, backend.state().level, {}
        changed, self._changed = self._changed, set()
        is_due = time.monotonic() >= self._next_running
        if is_due:
            self._next_running = time.monotonic() + RUNNING_SECONDS
            changed |= self._postponed
            self._postponed = set()
            changed |= {(job.namespace, job.id) for job in backend.state().jobs() if job.status == RUNNING}
        ordered = service_order(sorted(changed), lambda key: key[0])
        await self._start_fetches(ordered, with_running=is_due)
        self._start_running_fetches()
        for start in range(0, len(ordered), MAX_RECORDS):
            keys = _paced(ordered[start : start + MAX_RECORDS])
            await self._add([row async for key in keys if (row := await self._try_record(key))])
            await asyncio.sleep(0)
        if is_due:
            await self.trim(backend.clock.now())
            self._digests = {
                key: one for key, one in self._digests.items() if index.is_in_state(backend.state(), key[0])
            }

    async def trim(self, now: int) -> None:
        """Evict what exceeds the limits, with as many commands as that takes."""
        cached = await self._backend.rpc.call(to_server.CACHED_BYTES, "kept")
        statuses = await self._backend.run_data.upkeep.statuses()
        is_low = 2 * sum(status.is_low for status in statuses) > len(statuses)
        stays_low = is_low and self._was_low  # the store first deletes what nothing needs
        self._was_low = is_low
        doubt = max(self._backend.clock.now() - self._backend.clock.deletion_time(), 0)

        state = self._backend.state()
        if keys := tuple(islice(expired_uploads(state, self._pieces.policy, now - doubt), MAX_DELETIONS)):
            await self._backend.replica.propose(DataSweep(decided_index=state.index, records=keys))

        def decide(*, is_low: bool) -> HistoryUpdate:
            return trim(self._backend.state(), self._pieces.policy, now=now, cached=cached, is_low=is_low, doubt=doubt)

        update = decide(is_low=stays_low)
        await self._evict(update)
        while is_full(update):
            previous = update
            update = decide(is_low=False)
            if update == previous:
                return
            await self._evict(update)

    async def make_room(self, namespace: str, size: int) -> bool:
        """Evict history that is past its date, for a write at the namespace's limit. Returns whether there was any."""
        backend = self._backend
        if await self._delete_unlisted({namespace}):
            return True
        now = min(backend.clock.now(), backend.clock.deletion_time())
        update = making_room(backend.state(), self._pieces.policy, namespace, size, now=now)
        if update == HistoryUpdate():
            return False
        before = backend.state().table_index(HISTORY)
        await self._evict(update)
        return backend.state().table_index(HISTORY) != before

    async def _evict(self, update: HistoryUpdate) -> None:
        if update != HistoryUpdate():
            await record_losses(self._backend, (), update)
            await self._delete_unlisted({key[0] for key in (*update.evicted, *update.purged)})
        for key in update.evicted_checkpoints:
            if (row := index.histories(self._backend.state()).get(key)) is None or not row.is_checkpoint_evicted:
                continue  # purged or kept meanwhile
            try:
                await drop_checkpoints(self._backend, key)
                result = HistoryUpdate(dropped_checkpoints=(key,))
            except (DataLost, DiskFull, UserError) as error:  # the outputs cannot be kept alone
                if isinstance(error, DataLost) and self._backend.run_data.copies.suspects.is_in_doubt:
                    continue
                reason = f"its outputs were evicted with its checkpoint, because they could not be kept alone: {error}"
                loss = HistoryLoss(time=self._backend.clock.now(), reason=reason)
                result = HistoryUpdate(evicted_outputs=(key,), reasons=((key, loss),))
            await self._backend.replica.propose(result)

    async def _delete_unlisted(self, namespaces: Collection[str]) -> bool:
        """Delete evicted, replaced and purged pieces, which count against a limit. Returns whether there were any."""
        if not namespaces or not self._backend.replica.is_leader:
            return False
        await self._backend.run_data.catch_up()
        state = self._backend.state()
        rows = (row for row in index.histories(state).values() if row.namespace in namespaces)
        needed = {piece.name for row in rows for piece in row.pieces if piece.size} | self._unindexed
        records = (record for name in namespaces for record in state.data_records((name, key_of(HISTORY_OWNER), 0)))
        if keys := tuple(islice((record.key for record in records if record.name not in needed), MAX_DELETIONS)):
            await self._backend.replica.propose(DataSweep(decided_index=state.index, records=keys))
        return bool(keys)

    async def _add(self, additions: Sequence[Addition]) -> bool:
        """Store the pieces of each namespace together, and then index them. Returns whether all were stored."""
        names = {row.pieces[0].name for row, data in additions if data}
        self._unindexed |= names
        try:
            return await self._write_and_index(additions)
        finally:
            self._unindexed -= names

    async def _write_and_index(self, additions: Sequence[Addition]) -> bool:
        blobs: dict[str, dict[str, bytes]] = {}
        for row, data in additions:
            if data:
                blobs.setdefault(row.namespace, {})[row.pieces[0].name] = data
        failed = set()
        for namespace, named in blobs.items():
            try:
                await self._backend.run_data.contents.write((namespace, key_of(HISTORY_OWNER), 0), named)
            except OrchError as error:
                failed.add(namespace)
                self._report(error)
        rows = []
        for row, _ in additions:
            if row.namespace not in failed:
                rows.append(row)
                continue
            self._changed.add(row.key[:2])
            known = index.histories(self._backend.state()).get(row.key)
            if row.output_bytes and not (known and known.output_bytes):  # garbage collection must keep the outputs
                rows.append(replace(self._row(row.key), output_bytes=row.output_bytes))
        if rows:
            await self._backend.replica.propose(HistoryUpdate(added=_joined(rows)))
        if rows and not failed:
            self._error = ""
        return not failed

    def _row(self, key: HistoryKey) -> JobHistory:
        return JobHistory(namespace=key[0], job_id=key[1], job_index=key[2], updated_at=self._backend.clock.now())

    async def _try_record(self, job_key: tuple[str, str]) -> Addition | None:
        """After a fault, only this job waits for the next minute."""
        with self._backend.replica.telemetry.containing("history"):
            return await self._record(job_key)
        self._postponed.add(job_key)
        return None

    async def _record(self, job_key: tuple[str, str]) -> Addition | None:
        """The record of a job that has finished, unless the stored record is current."""
        state = self._backend.state()
        if (job := state.job(*job_key)) is not None and job.type == SERVICE:
            return await self._endpoint_record(job)
        if job is None or job.status != DEAD or not index.has_history(job):
            return None
        key, changed = (*job_key, job.create_index), index.last_change(state, job)
        if (known := index.histories(state).get(key)) is not None and index.is_recorded(state, job, known):
            return None
        row = replace(self._row(key), record_index=changed, outcome=shown_outcome(state, job).status)
        record = index.final_record(state, job)
        try:
            if index.stores_outcomes(state, job):
                await self._store_outcomes(key)
            piece, data = await self._pieces.encode(replace(record, calls=await self._calls(job)))
            if index.has_checkpoint(job):
                with suppress(DataLost, UserError):
                    row = replace(row, checkpoint_bytes=await checkpoint_bytes(self._backend, key))
        except OrchError as error:
            self._changed.add(job_key)
            self._report(error)
            return None
        size = max(self._output_bytes(key), NOTHING_STORED if has_result(job) or index.has_generations(job) else 0)
        if size > NOTHING_STORED:
            row = replace(row, webhooks=tuple(sorted({name for name, _ in subscriptions(job)})))
        row = replace(row, after=dependencies_of(job), parent_runs=tuple(job.parent_runs))
        return replace(row, record=piece, output_bytes=size), data

    async def _endpoint_record(self, job: Job) -> Addition | None:
        """Also of a service that is no longer an endpoint, whose record would otherwise never show its end."""
        key = job.namespace, job.id, job.create_index
        if job.endpoint is None and key not in index.histories(self._backend.state()):
            return None
        try:
            return await endpoint_record(self._pieces, job, self._row(key))
        except OrchError as error:
            self._changed.add(key[:2])
            self._report(error)
            return None

    async def _store_outcomes(self, key: HistoryKey) -> None:
        """Raises: OrchError."""
        try:
            await self._backend.rpc.call(to_server.STORE_OUTCOMES, CallRequest(job=key[:2]))
        except (UserError, DataLost) as error:
            if isinstance(error, DataLost) and self._backend.run_data.copies.suspects.is_in_doubt:
                raise
            await self._record_loss(key, f"the results of its calls could not be stored: {error}")

    async def _record_loss(self, key: HistoryKey, reason: str) -> None:
        state = self._backend.state()
        if index.is_in_state(state, key) and ((row := index.histories(state).get(key)) is None or row.loss is None):
            await record_losses(self._backend, [(key, reason)], HistoryUpdate())

    async def _calls(self, job: Job) -> OutcomePage | None:
        """The counts and the first failed calls of a function run. Raises: OrchError."""
        if not has_calls(job):
            return None

        async def read(cursor: str = "", *, counts_only: bool = False) -> OutcomePage:
            request = CallRequest(
                job=(job.namespace, job.id), cursor=cursor, counts_only=counts_only, takes_ranges=True
            )
            return await self._backend.rpc.call(to_server.READ_OUTCOMES, request)

        failures: dict[int, Outcome] = {}
        cancelled: dict[CancelledItems, None] = {}
        try:
            page, size = await read(counts_only=True), 0
            while page.has_more and len(failures) < page.failed and size < FAILURE_BYTES:
                page = await read(page.cursor)
                failures |= {one.call: one for one in page.outcomes if one.is_error}
                cancelled |= dict.fromkeys(page.cancelled)
                size = sum(len(one.head) for one in failures.values()) + len(pack(tuple(cancelled)))
        except UserError, DataLost:  # the job is no function run, or its call log is gone
            return None
        return replace(
            page,
            outcomes=tuple(replace(failure, raised=b"", output=None) for failure in failures.values()),
            cancelled=tuple(cancelled),
            cursor="",
            has_more=False,
            claimed=0,
            running=(),
            trouble="",
            is_idle=False,
        )

    def _output_bytes(self, key: HistoryKey) -> int:
        """The size of what history keeps of the job's run data."""
        state = self._backend.state()
        kept = stored.lasting_records(state, key) + stored.item_records(state, key) + stored.lasting_blobs(state, key)
        kept += [record for record in state.data_records(key) if record.name.startswith(OUTPUT_PREFIX)]
        return stored.size_of(state, kept)

    # --- logs --------------------------------------------------------------------------------------------------------

    async def _start_fetches(self, jobs: Iterable[tuple[str, str]], *, with_running: bool) -> None:
        wanted: dict[str, list[Allocation]] = {}
        running: dict[str, list[str]] = {}
        is_fetching = set(self._fetches)
        async for key in _paced(jobs):
            for alloc in self._unsaved(key, with_running=with_running):
                if not alloc.is_client_terminal:
                    running.setdefault(alloc.node_id, []).append(alloc.id)
                elif alloc.node_id in is_fetching:
                    self._changed.add(key)
                else:
                    wanted.setdefault(alloc.node_id, []).append(alloc)
        for node_id, allocs in wanted.items():
            self._fetches[node_id] = asyncio.create_task(self._fetch(node_id, allocs))
        self._backlog |= running

    def _start_running_fetches(self) -> None:
        """An allocation that has stopped since it entered the backlog gets a final fetch instead."""
        state = self._backend.state()
        idle = (node_id for node_id in self._backlog if node_id not in self._fetches)
        for node_id in list(islice(idle, RUNNING_NODES - len(self._running_fetches))):
            allocs = filter(None, map(state.alloc, self._backlog.pop(node_id)))
            if running := [one for one in allocs if one.client_status == RUNNING and index.has_logs(state, one)]:
                self._running_fetches.add(node_id)
                self._fetches[node_id] = asyncio.create_task(self._fetch(node_id, running))

    def _unsaved(self, key: tuple[str, str], *, with_running: bool) -> list[Allocation]:
        state = self._backend.state()
        if (job := state.job(*key)) is None or not index.has_history(job):
            return []
        saved = index.saved_allocs(index.histories(state).get((*key, job.create_index)))
        return [
            alloc
            for alloc in state.allocs_by_job(*key, False)
            if alloc.id[:SHORT_ID] not in saved
            and (alloc.is_client_terminal or (with_running and alloc.client_status == RUNNING))
            and index.has_logs(state, alloc)
        ]

    async def _fetch(self, node_id: str, allocs: list[Allocation]) -> None:
        """No call holds two namespaces, so logs that cannot be read in time cost no other team its logs."""
        by_namespace: dict[str, list[Allocation]] = {}
        for alloc in allocs:
            by_namespace.setdefault(alloc.namespace, []).append(alloc)
        try:
            for own in sorted(by_namespace.values(), key=len):
                await self._fetch_namespace(node_id, own)
        finally:
            del self._fetches[node_id]
            self._running_fetches.discard(node_id)

    async def _fetch_namespace(self, node_id: str, allocs: list[Allocation]) -> None:
        limit = TAIL_BYTES
        count = max(BATCH_BYTES // (2 * limit * max(len(one.task_states) for one in allocs)), 1)
        count = min(count, MAX_RECORDS)
        try:
            for start in range(0, len(allocs), count):
                await self._store_logs(node_id, allocs[start : start + count], limit)
        except OrchError as error:
            self._changed |= {(one.namespace, one.job_id) for one in allocs}
            self._report(error)
        except Exception:
            log.exception("cannot store the logs of node %s", node_id)
            self._backend.replica.telemetry.fault("history", is_logged=True)

    async def _store_logs(self, node_id: str, allocs: list[Allocation], limit: int) -> None:
        slots = self._running_slots if node_id in self._running_fetches else self._final_slots
        with self._batches.expecting():
            async with slots:  # held until a batch has room, which bounds the logs in memory
                rows, digests = await self._read_logs(node_id, allocs, limit)
                write = await self._batches.join(rows) if rows else None
        if write is not None and await asyncio.shield(write):
            self._digests |= digests

    async def _read_logs(
        self, node_id: str, allocs: list[Allocation], limit: int
    ) -> tuple[list[Addition], dict[tuple[HistoryKey, str], int]]:
        """The new pieces of a node, and the digests of its partial pieces."""
        request = to_node.LogTails(alloc_ids=[alloc.id for alloc in allocs], limit=limit, namespace=allocs[0].namespace)
        if self._backend.state().level >= WHOLE_RESULTS_LEVEL:
            request["with_files"] = True
        tails = await self._backend.rpc.call_node(node_id, to_node.LOG_TAILS, request, timeout=NODE_SECONDS)
        groups: dict[tuple[HistoryKey, bool], list[str]] = {}
        for alloc in allocs:
            job = self._backend.state().job_of(alloc)
            if alloc.id not in tails:  # the node has removed the allocation
                if alloc.is_client_terminal and job is not None and index.awaits_logs(self._backend.state(), job):
                    await self._record_loss(index.key_of(alloc), LOGS_GONE)
                continue
            if job is None or job.type == SERVICE:  # a replica prints for years, so history has only its tails
                tails[alloc.id] = [replace(tail, files=()) for tail in tails[alloc.id]]
            is_final = await self._store_long_logs(alloc, tails[alloc.id])
            groups.setdefault((index.key_of(alloc), not is_final), []).append(alloc.id)
        rows, digests = [], {}
        for (key, is_partial), ids in groups.items():
            content = [tail for one in ids for tail in tails[one]]
            if is_partial:
                digests[key, node_id] = hash(pack(content))
                if not content or digests[key, node_id] == self._digests.get((key, node_id)):
                    continue
            else:
                self._digests.pop((key, node_id), None)
            piece, data = await self._pieces.encode(content) if content else (HistoryPiece(), b"")
            shorts = " ".join(one[:SHORT_ID] for one in ids)
            is_cut = any(tail.is_cut and not tail.files for tail in content)
            piece = replace(piece, node_id=node_id, allocs=shorts, is_partial=is_partial, is_cut=is_cut)
            if piece.awaits_archive and (job := self._backend.state().job(*key[:2])) and job.type == SERVICE:
                piece = replace(piece, awaits_archive=False)  # the archive's retention starts only at a job's end
            rows.append((replace(self._row(key), logs=(piece,)), data))
        return rows, digests

    async def _store_long_logs(self, alloc: Allocation, tails: Sequence[LogTail]) -> bool:
        """Returns whether the allocation has ended, and history has all that it will get of its logs."""
        key, is_final = index.key_of(alloc), alloc.is_client_terminal
        results = [
            await store_long_log(self._backend, key, alloc.node_id, tail, is_final=is_final)
            for tail in tails
            if tail.files
        ]
        job = self._backend.state().job_of(alloc)
        if Stored.POSTPONED in results and job is not None and index.awaits_logs(self._backend.state(), job):
            self._postponed.add(key[:2])
            return False
        if results and is_final:
            self._changed.add(key[:2])  # the record has the size of the logs
            if Stored.WITH_GAP in results:
                await self._record_loss(key, LOG_GAP)
        return is_final
