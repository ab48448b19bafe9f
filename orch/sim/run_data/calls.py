"""Callers and kept workers, which share call logs, and what the callers were promised.

- An acknowledged call has a position of its own, and a repeated submission gets that position again.
- Each acknowledged call gets exactly one outcome, which is its own result or its cancellation, and never changes.
- A worker is dismissed in the end, and only after all calls of its job. No further worker starts for that job.
- A worker gets the arguments of its call, and the arguments of each finished call are deleted in the end.
- All of this holds through the compactions of a log.
- Each entry is a part of the Raft log, although some arguments and results are chunks.

The promises end for a job that a restore drops.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field
from itertools import count
from random import Random
from types import SimpleNamespace
from typing import Any, Final, final
from unittest.mock import patch

from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.common.protocols.messages import CallRequest
from orch.core.run_data.call_blobs import arguments_name, newest_entry
from orch.core.run_data.chunks import INLINE_BYTES
from orch.core.watchers import kept_calls
from orch.model.allocs.alloc import COMPLETE, LOST, Allocation
from orch.model.command import AllocClientUpdate, ApplyPlanResults, JobRegister
from orch.model.command_base import Command
from orch.model.encoding.codec import unpack
from orch.model.errors import DataLost, OrchError, SystemFailure
from orch.model.jobs.job import BATCH, Job, JobOptions, TaskGroup
from orch.model.jobs.run import KeptWorkerRun, Run
from orch.model.method import Method, R
from orch.model.run_data.stored import DataRecord
from orch.model.runs.calls import Exchange, LogEntry, Outcome, Submission
from orch.model.values import MILLISECOND
from orch.server.run_data import calls, idle_workers, open_pool
from orch.sim.checkers import Violation
from orch.sim.loop import VirtualLoop
from orch.sim.run_data.allocs import running_alloc
from orch.sim.run_data.checkers import NAMESPACE
from orch.sim.run_data.client import Client

KEPT_PREFIX: Final = "kept-"
CALLERS: Final = 2
STEP_SECONDS: Final = 0.2
WAIT_SECONDS: Final = 2.0
"""How long the leader may hold a request, which is less than the simulated clients' timeout."""
LARGE: Final = b" " * 2 * INLINE_BYTES
"""Ends the arguments and the results that must be chunks."""
CANCELLED: Final = b"cancelled"
SUMMARY_ENTRIES: Final = 6


@contextmanager
def virtual_idle_times(loop: VirtualLoop) -> Iterator[None]:
    """Give the call logs the loop's time. Each reading adds a nanosecond, so that no rounded wait stays above 0."""
    readings = count()
    clock = SimpleNamespace(monotonic=lambda: loop.time() + next(readings) * 1e-9)
    with (
        patch.object(calls, "time", clock),
        patch.object(idle_workers, "time", clock),
        patch.object(open_pool, "time", clock),
    ):
        yield


def short_logs() -> AbstractContextManager[object]:
    """Have the leader compact a call log after a few calls."""
    return patch.object(kept_calls, "SUMMARY_ENTRIES", SUMMARY_ENTRIES)


class _Dropped(Exception):
    """A restore has dropped the job."""


@dataclass
class _KeptJob:
    """What the callers and the workers of one job have been told."""

    id: str
    create_index: int
    keys: dict[int, str] = field(default_factory=dict)
    """Of the acknowledged calls, by position."""
    outcomes: dict[int, Outcome] = field(default_factory=dict)
    """The first outcome that a reader has got for each position."""
    workers: set[str] = field(default_factory=set)
    is_dismissed: bool = False
    is_dropped: bool = False


@final
class Calls:
    """`offer` gives a command to the leader, which may lose or reject the command."""

    def __init__(self, client: Client, offer: Callable[[Command], None]) -> None:
        self._servers = client.servers
        self._state = client.checkers.state
        self._offer = offer
        self._rng = Random(f"calls/{client.servers.options.seed}")
        self._serials = count(1)
        self._jobs: list[_KeptJob] = []
        self._tasks: list[asyncio.Task[None]] = []
        self._audits: dict[str, asyncio.Task[None]] = {}
        self._callers: list[asyncio.Task[None]] = []
        self._is_calm = False

    def begin(self) -> None:
        """Start the workload."""
        self._callers = [self._spawn(self._call_in_a_loop) for _ in range(CALLERS)]
        self._spawn(self._manage)

    def calm(self) -> None:
        """Submit no further call, and lose no further worker."""
        self._is_calm = True

    def halt(self) -> None:
        """Stop the workers that are still waiting."""
        for task in self._tasks:
            task.cancel()

    def follow_state(self) -> None:
        """Note the jobs that a restore has dropped. Undoing that restore may bring back any part of their logs."""
        for job in self._jobs:
            present = self._state().job(NAMESPACE, job.id)
            job.is_dropped = job.is_dropped or present is None or present.create_index != job.create_index

    def unfinished(self) -> Iterator[str]:
        """What is still to happen after `calm`."""
        if not all(caller.done() for caller in self._callers):
            yield "a caller still waits"
        for job in self._jobs:
            if not job.is_dropped and not (job.id in self._audits and self._audits[job.id].done()):
                yield f"{job.id} has calls without an outcome" if job.is_dismissed else f"{job.id} keeps its worker"
            elif not job.is_dropped and self._has_arguments(job):
                yield f"{job.id} keeps the arguments of finished calls"

    def _records(self, job: _KeptJob) -> tuple[DataRecord, ...]:
        return self._state().data_records((NAMESPACE, job.id, job.create_index))

    def _has_arguments(self, job: _KeptJob) -> bool:
        """Whether a call of the log's chain still has arguments. An entry outside the chain has added no call."""
        records = {record.name: record for record in self._records(job)}
        name = newest_entry(records)
        while name and arguments_name(name) not in records:
            name = unpack(records[name].content.inline, LogEntry).previous
        return bool(name)

    def _spawn(self, work: Callable[..., Awaitable[None]], *arguments: Any) -> asyncio.Task[None]:
        async def until_dropped() -> None:
            try:
                await work(*arguments)
            except _Dropped:
                self._servers.probes["kept job dropped"] += 1

        self._tasks.append(self._servers.spawn(until_dropped()))
        return self._tasks[-1]

    async def _ask(self, method: Method[CallRequest, R], job: _KeptJob, **fields: Any) -> R:
        """Repeat a request until a leader responds. Raises: _Dropped, Violation."""
        while True:
            try:
                response = await self._servers.call(method, CallRequest(job=(NAMESPACE, job.id), **fields))
            except OrchError as error:
                if job.is_dropped:
                    raise _Dropped from None
                if not isinstance(error, SystemFailure | DataLost):  # bad reads pass, and a real loss never ends
                    raise Violation("lost call", f"{job.id} rejects {fields}: {error}") from None
                await asyncio.sleep(STEP_SECONDS / 4)
            else:
                if job.is_dropped:
                    raise _Dropped
                return response

    # --- callers ---------------------------------------------------------------------------------------------------

    async def _call_in_a_loop(self) -> None:
        """Pauses are about as long as the idle time, so submissions race with the end of the job."""
        while not self._is_calm:
            keep_seconds = self._rng.choice((0.05, 0.5, 2.0))
            job = await self._register(keep_seconds)
            await self._spawn(self._submit_until_rejected, job, keep_seconds)

    async def _register(self, keep_seconds: float) -> _KeptJob:
        job_id = f"{KEPT_PREFIX}{next(self._serials)}"
        options = JobOptions(run=Run(kept_worker=KeptWorkerRun(keep_warm=round(keep_seconds * 1000) * MILLISECOND)))
        groups = (TaskGroup(name="g", count=1),)
        while (registered := self._state().job(NAMESPACE, job_id)) is None:
            job = Job(id=job_id, namespace=NAMESPACE, type=BATCH, task_groups=groups, orch=options)
            self._offer(JobRegister(job=job))
            await asyncio.sleep(STEP_SECONDS)
        self._jobs.append(_KeptJob(job_id, registered.create_index))
        return self._jobs[-1]

    async def _submit_until_rejected(self, job: _KeptJob, keep_seconds: float) -> None:
        rng = self._rng
        while not self._is_calm:
            key = f"key-{next(self._serials)}"
            position = await self._submit(job, key)
            if position is None:
                self._servers.probes["call rejected"] += 1
                return
            if job.keys.setdefault(position, key) != key:
                raise Violation("lost call", f"{job.keys[position]} and {key} are both call {position} of {job.id}")
            self._servers.trace(f"{key} is call {position} of {job.id}")
            if rng.random() < 0.2 and (again := await self._submit(job, key)) != position:
                raise Violation("repeated call", f"{key} was call {position} of {job.id}, and then call {again}")
            if rng.random() < 0.2:
                cancellation = Exchange(outcomes=(Outcome(call=position, is_error=True, head=CANCELLED),))
                await self._ask(to_server.EXCHANGE_CALLS, job, exchange=cancellation)
            reading = self._spawn(self._await_outcome, job, position)
            if rng.random() < 0.7:
                await reading
                await asyncio.sleep(rng.uniform(0, 1.2 * keep_seconds))

    async def _submit(self, job: _KeptJob, key: str) -> int | None:
        submission = Submission(key=key, arguments=key.encode() + self._rng.choice((b"", b"", LARGE)))
        if key.endswith(("1", "2")):  # a batch, also when the key is repeated
            submission = replace(submission, more_arguments=(submission.arguments,) * 2, count=3)
        grant = await self._ask(to_server.EXCHANGE_CALLS, job, submission=submission)
        for position in grant.calls[1:]:
            if job.keys.setdefault(position, key) != key:
                raise Violation("lost call", f"{job.keys[position]} and {key} are both call {position} of {job.id}")
        return grant.calls[0] if grant.calls else None

    async def _await_outcome(self, job: _KeptJob, position: int) -> None:
        while True:
            page = await self._ask(to_server.READ_OUTCOMES, job, call=position, wait=WAIT_SECONDS)
            if page.outcomes:
                return self._check_outcome(job, page.outcomes[0])

    def _check_outcome(self, job: _KeptJob, outcome: Outcome) -> None:
        name = f"call {outcome.call} of {job.id}"
        if (first := job.outcomes.setdefault(outcome.call, outcome)) != outcome:
            raise Violation("two outcomes", f"{name} had the outcome {first.head!r}, and then {outcome.head!r}")
        key = job.keys.get(outcome.call)
        if key is not None and outcome.head != CANCELLED and not outcome.head.startswith(f"{key} ".encode()):
            raise Violation("wrong outcome", f"{name} is {key}, but has the outcome {outcome.head!r}")

    async def _audit(self, job: _KeptJob) -> None:
        """Read all outcomes of a job after the faults, as a process that comes later does."""
        page = await self._ask(to_server.READ_OUTCOMES, job)
        for outcome in page.outcomes:
            self._check_outcome(job, outcome)
        positions = sorted(outcome.call for outcome in page.outcomes)
        if positions != list(range(page.total)) or not job.keys.keys() <= set(positions):
            raise Violation("lost call", f"{job.id} has acknowledged {sorted(job.keys)}, and has outcomes {positions}")
        if large := [record.name for record in self._records(job) if record.has_chunks and "." not in record.name]:
            raise Violation("large entry", f"a new leader would read {large[0]} of {job.id} from the store")
        self._servers.probes["call log compacted"] += any(".from-" in record.name for record in self._records(job))
        self._servers.probes["call finished"] += len(job.keys)

    # --- workers ---------------------------------------------------------------------------------------------------

    async def _manage(self) -> None:
        while True:
            await asyncio.sleep(STEP_SECONDS)
            for job in self._jobs:
                if not job.is_dropped and (command := self._next_step(job)) is not None:
                    self._offer(command)
                if job.is_dismissed and self._is_calm and job.id not in self._audits:
                    self._audits[job.id] = self._spawn(self._audit, job)

    def _next_step(self, job: _KeptJob) -> Command | None:
        live = [alloc for alloc in self._state().allocs_by_job(NAMESPACE, job.id, False) if not alloc.is_terminal]
        if job.is_dismissed:
            ended = tuple(replace(alloc, client_status=COMPLETE) for alloc in live)
            return AllocClientUpdate(alloc=ended) if ended else None
        if not live:
            return ApplyPlanResults(allocs_updated=(self._new_alloc(job),))
        if live[0].id not in job.workers:
            job.workers.add(live[0].id)
            self._spawn(self._work, job, live[0].id)
        if self._is_calm or self._rng.random() > 0.04:
            return None
        lost = Allocation(id=live[0].id, client_status=LOST)  # its worker does not know, and still reports its call
        return ApplyPlanResults(allocs_stopped=(lost,), allocs_updated=(self._new_alloc(job),))

    def _new_alloc(self, job: _KeptJob) -> Allocation:
        registered = self._state().job(NAMESPACE, job.id)
        assert registered is not None
        return replace(running_alloc(registered, f"worker-{next(self._serials)}"), job_version=registered.version)

    async def _work(self, job: _KeptJob, worker: str) -> None:
        """Each attempt has a result of its own, so that a reader can tell a second outcome from the first."""
        outcomes: tuple[Outcome, ...] = ()
        while outcomes or ((alloc := self._state().alloc(worker)) is not None and not alloc.is_terminal):
            exchange = Exchange(worker=worker, outcomes=outcomes, want=2, wait=WAIT_SECONDS)
            grant = await self._ask(to_server.EXCHANGE_CALLS, job, exchange=exchange)
            outcomes = ()
            if grant.calls:
                await asyncio.sleep(self._rng.choice((0.0, 0.1, 1.0)))
                claims = zip(grant.calls, (grant.arguments, *grant.more_arguments), strict=True)
                outcomes = tuple(
                    Outcome(call=call, head=b"%s %d" % (data, next(self._serials))) for call, data in claims
                )
            elif not grant.should_wait:
                self._servers.trace(f"{worker} of {job.id} is dismissed")
                self._servers.probes["idle worker dismissed"] += 1
                job.is_dismissed = True
                break
        else:
            self._servers.probes["kept worker lost"] += 1
        job.workers.discard(worker)  # a restore may start the allocation again
