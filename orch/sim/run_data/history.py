"""Runs that end, under the real history keeper and garbage collector, and what their users were promised.

- A run's outputs, final record and whole log stay until its date, and for as long as the run is kept.
- That holds although history always exceeds `history.max_jobs`, and at times the namespace's limit or the disk.
- A stored log has exactly what its task has printed.
- Each finished run is garbage-collected in the end, and evicted after its date.

A restore ends the promises, and the runs that it brings back are purged.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from math import inf
from random import Random
from types import SimpleNamespace
from typing import Final, final
from unittest.mock import patch

from msgspec.structs import replace

from orch.common.protocols import to_node
from orch.common.rpc.dispatch import Dispatcher
from orch.core.run_data import chunks, log_segments, protocol
from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import histories, is_in_state
from orch.model.allocs.alloc import COMPLETE, RUNNING, Allocation, TaskState
from orch.model.command import (
    AllocClientUpdate,
    ApplyPlanResults,
    EvalUpdate,
    JobDeregister,
    JobRegister,
    NamespaceUpsert,
    NodeRegister,
    ResultKeep,
)
from orch.model.command_base import Command
from orch.model.errors import NotFound, OrchError
from orch.model.jobs.job import BATCH, DEAD, Job, JobOptions, Task, TaskGroup
from orch.model.jobs.job_history import HistoryKey, JobHistory, LogTail
from orch.model.jobs.options import TaskOptions
from orch.model.jobs.run import Run, ScriptRun
from orch.model.nodes.node import AGENT_ATTRIBUTE, READY, Node
from orch.model.run_data.owners import HISTORY_OWNER, key_of
from orch.model.run_data.stored import Content, Part
from orch.model.scheduling.evaluation import PENDING, Evaluation
from orch.server.history import keeper
from orch.server.history.long_logs import open_long_log
from orch.server.server import Server
from orch.sim.checkers import Violation
from orch.sim.cluster.world import BEGIN
from orch.sim.loop import Process, VirtualLoop
from orch.sim.run_data.allocs import NODE_ID, running_alloc
from orch.sim.run_data.checkers import NAMESPACE
from orch.sim.run_data.client import Client
from orch.sim.run_data.options import CLOCK_SKEW, RETENTION
from orch.sim.run_data.segments import new_record

RUN_PREFIX: Final = "run-"
AGENT: Final = "agent"
MOST_RUNS: Final = 3
STEP_SECONDS: Final = 0.4
TAIL_BYTES: Final = 40
"""So that some logs are longer than their tails."""


@contextmanager
def virtual_rounds(loop: VirtualLoop) -> Iterator[None]:
    """Give the keeper the loop's time, and rounds that fit into a run."""
    clock = SimpleNamespace(monotonic=loop.time)
    with patch.dict(vars(keeper), time=clock, RUNNING_SECONDS=4.0, TAIL_BYTES=TAIL_BYTES):
        yield


@dataclass(slots=True)
class _Result:
    """What one run has left. `until` is the loop's time before which no server's clock shows the run's date."""

    alloc_id: str
    log: bytes = b""
    output: str = ""
    """The name of the acknowledged generation's record."""
    until: float = inf
    is_kept: bool = False


@final
class History:
    """`offer` gives a command to the leader, which may lose or reject the command."""

    def __init__(self, client: Client, offer: Callable[[Command], None]) -> None:
        self._client = client
        self._servers = client.servers
        self._state = client.checkers.state
        self._offer = offer
        self._rng = Random(f"history/{client.servers.options.seed}")
        self._serials = count(1)
        self._tasks: list[asyncio.Task[None]] = []
        self._promised: dict[HistoryKey, _Result] = {}
        self._restored_index = 0
        self._is_calm = False

    def begin(self) -> None:
        """Start the node and the workload."""
        bindings = (to_node.LOG_TAILS.bind(self._tails), to_node.SEND_LOG_SEGMENT.bind(self._send_segment))
        self._servers.network.add(AGENT, Dispatcher("node", bindings), Process(AGENT), AGENT)
        self._tasks = [self._servers.spawn(work()) for work in (self._run_jobs, self._operate)]

    def calm(self) -> None:
        """Submit no further run, keep none, and lift the namespace's limit."""
        self._is_calm = True

    def halt(self) -> None:
        """Stop the workload."""
        for task in self._tasks:
            task.cancel()

    def unfinished(self) -> Iterator[str]:
        """What is still to happen after `calm`."""
        yield from (f"{job.id} is not garbage-collected" for job in self._runs())
        if len(rows := [row for row in histories(self._state()).values() if not row.is_purged]) > 1:
            yield f"history has {len(rows)} jobs"

    def _runs(self) -> list[Job]:
        return [job for job in self._state().jobs() if job.id.startswith(RUN_PREFIX)]

    # --- users and operators ---------------------------------------------------------------------------------------

    async def _run_jobs(self) -> None:
        while True:
            await asyncio.sleep(STEP_SECONDS)
            if self._state().node(NODE_ID) is None:
                self._offer(NodeRegister(node=Node(id=NODE_ID, status=READY, attributes={AGENT_ATTRIBUTE: AGENT})))
                continue
            if not self._is_calm and sum(job.status != DEAD for job in self._runs()) < MOST_RUNS:
                self._submit()
            for job in self._runs():
                with suppress(OrchError):
                    await self._advance(job)

    def _submit(self) -> None:
        job_id = f"{RUN_PREFIX}{next(self._serials)}"
        group = TaskGroup(name="g", count=1, tasks=(Task(name="t", orch=TaskOptions(outputs=("local/out",))),))
        options = JobOptions(run=Run(script=ScriptRun()))
        job = Job(id=job_id, namespace=NAMESPACE, type=BATCH, task_groups=(group,), orch=options)
        evaluation = Evaluation(id=f"eval-{job_id}", namespace=NAMESPACE, job_id=job_id, type=BATCH, status=PENDING)
        self._offer(JobRegister(job=job, eval=evaluation))

    async def _advance(self, job: Job) -> None:
        state = self._state()
        key = NAMESPACE, job.id, job.create_index
        if not is_in_state(state, key):
            return
        allocs = state.allocs_by_job(NAMESPACE, job.id, False)
        pending = [evaluation for evaluation in state.evals_by_job(NAMESPACE, job.id) if not evaluation.is_terminal]
        if job.create_index <= self._restored_index:
            self._offer(JobDeregister(namespace=NAMESPACE, job_id=job.id, purge=True))
        elif not allocs and job.status != DEAD:
            started = {"t": TaskState(state=RUNNING, started_at=BEGIN)}
            alloc = replace(running_alloc(job, f"alloc-{next(self._serials)}".ljust(36, "-")), task_states=started)
            self._offer(ApplyPlanResults(allocs_updated=(replace(alloc, eval_id=f"eval-{job.id}"),)))
        elif pending:
            self._offer(EvalUpdate(evals=tuple(replace(evaluation, status=COMPLETE) for evaluation in pending)))
        elif allocs and not allocs[0].is_client_terminal:
            await self._work(key, allocs[0])

    async def _work(self, key: HistoryKey, alloc: Allocation) -> None:
        """Print a line, or store the outputs, or end."""
        result = self._promised.setdefault(key, _Result(alloc.id))
        if result.output:
            ended = {"t": replace(alloc.task_states["t"], state=DEAD)}
            self._offer(AllocClientUpdate(alloc=(replace(alloc, client_status=COMPLETE, task_states=ended),)))
        elif not result.log or self._rng.random() < 0.7:
            result.log += b"%s says %d\n" % (key[1].encode(), next(self._serials))
        else:
            serial = next(self._serials)
            part = Part(slot="t", attempt=alloc.create_index, number=serial, is_final=True, origin="exit")
            contents = self._client.draw_contents()
            await self._client.send(contents)
            record = new_record(serial, contents, name=part.name, kind="generation", part=part)
            await self._client.ask(protocol.COMMIT, protocol.Commit(job=key[:2], records=(record,), alloc_id=alloc.id))
            result.output = record.name

    async def _operate(self) -> None:
        """Keep results, read logs, and move the namespace's limit."""
        while True:
            await asyncio.sleep(self._rng.uniform(0, 2 * STEP_SECONDS))
            rows = [row for row in histories(self._state()).values() if not row.is_purged]
            choice = self._rng.random()
            if self._is_calm:
                self._set_limit(0)
                for row in (row for row in rows if row.is_kept):
                    self._offer(ResultKeep(key=row.key, is_kept=False, time=row.updated_at))
            elif choice < 0.15:
                self._set_limit(self._rng.choice((0, 0, 0, 1)))
            elif choice < 0.3 and rows:
                row = self._rng.choice(rows)
                self._offer(ResultKeep(key=row.key, is_kept=not row.is_kept, time=row.updated_at))
            if rows and self._servers.running:
                server = self._rng.choice(list(self._servers.running.values()))
                reading = self._read_log(server, self._rng.choice(rows).key)
                self._servers.spawn(reading, self._servers.processes[server.id])

    def _set_limit(self, size: int) -> None:
        namespace = self._state().namespace(NAMESPACE)
        if namespace is not None and namespace.policy.max_stored_bytes != size:
            limited = replace(namespace, policy=replace(namespace.policy, max_stored_bytes=size))
            self._offer(NamespaceUpsert(namespaces=(limited,)))

    # --- the node --------------------------------------------------------------------------------------------------

    def _log_of(self, alloc_id: str) -> bytes | None:
        """The node removes a log once the servers have garbage-collected its allocation."""
        if self._state().alloc(alloc_id) is None:
            return None
        return next((result.log for result in self._promised.values() if result.alloc_id == alloc_id), b"")

    def _tails(self, request: to_node.LogTails) -> dict[str, list[LogTail]]:
        tails = {}
        for alloc_id in request["alloc_ids"]:
            if (log := self._log_of(alloc_id)) is not None:
                tail = LogTail(alloc_id=alloc_id, task="t", kind="stdout", data=log[-request["limit"] :])
                tails[alloc_id] = [tail if tail.data == log else replace(tail, is_cut=True, files=((0, len(log)),))]
        return tails

    async def _send_segment(self, request: to_node.SendLogSegment) -> Content:
        data = (self._log_of(request["alloc_id"]) or b"")[request["start"] : request["end"]]
        if len(data) < request["end"] - request["start"]:
            raise NotFound("the node has removed the log")
        digest = chunks.digest_of(data)
        await self._client.send({digest: data}, protocol.Scope(space=request["space"]))
        return Content(size=len(data), chunks=digest)

    # --- promises --------------------------------------------------------------------------------------------------

    def check(self, *, is_restore: bool) -> None:
        """Check the state after a log entry. Raises: Violation."""
        state = self._state()
        if is_restore:
            self._promised.clear()
            self._restored_index = state.index
        now = self._servers.loop.time()
        for key, result in list(self._promised.items()):
            row = histories(state).get(key)
            if result.until == inf and (alloc := state.alloc(result.alloc_id)) and alloc.is_client_terminal:
                result.until = now + RETENTION - 2 * CLOCK_SKEW
            if not (missing := next(_missing_parts(state, key, result), "")):
                result.is_kept = row is not None and row.is_kept
                self._servers.probes["kept past its date"] += result.is_kept and now > result.until
            elif result.is_kept:
                raise Violation("lost result", f"{key[1]} has lost {missing}, although it is kept")
            elif now < result.until:
                raise Violation("lost result", f"{key[1]} has lost {missing} before its date")
            else:
                self._servers.trace(f"#{state.index} evicts {missing} of {key[1]}")
                self._servers.probes["result evicted"] += 1
                del self._promised[key]

    async def _read_log(self, server: Server, key: HistoryKey) -> None:
        """Read a collected run's log as the API does. An error may pass, and `check` finds what is gone for good."""
        result = self._promised.get(key)
        row = histories(server.state()).get(key)
        if result is None or row is None or not row.logs or is_in_state(server.state(), key):
            return
        with suppress(OrchError):
            for tail in await server.history.read(row, row.logs[-1], list[LogTail]) or ():
                log = await _whole_log(server, row, tail)
                if log != result.log and self._promised.get(key) is result:
                    raise Violation("wrong log", f"{key[1]} has printed {result.log!r}, and history has {log!r}")
                self._servers.probes["long log read" if tail.files else "short log read"] += 1


def _missing_parts(state: Snapshot, key: HistoryKey, result: _Result) -> Iterator[str]:
    """Until a run's garbage collection, the state has its record, and its node has its log."""
    records = stored.records(state)
    if result.output and (*key, result.output) not in records:
        yield "its outputs"
    row = histories(state).get(key) or JobHistory(namespace=key[0], job_id=key[1], job_index=key[2])
    pieces = [
        piece for piece in row.pieces if piece.size and (NAMESPACE, key_of(HISTORY_OWNER), 0, piece.name) in records
    ]
    if not is_in_state(state, key) and row.record not in pieces:
        yield "its record"
    if state.alloc(result.alloc_id) is not None:
        return
    if not any(piece in pieces and not piece.is_partial for piece in row.logs):
        yield "its log"
    tail = LogTail(
        alloc_id=result.alloc_id, task="t", kind="stdout", data=result.log[-TAIL_BYTES:], files=((0, len(result.log)),)
    )
    if not log_segments.is_whole(log_segments.segments_in(state.data_records(key), tail), tail):
        yield "the start of its log"


async def _whole_log(server: Server, row: JobHistory, tail: LogTail) -> bytes:
    if not tail.files:
        return tail.data
    _, read_from = await open_long_log(server.history, row, tail)
    return b"".join([bytes(block) async for block in read_from(0)])
