"""Stands in for users, schedulers and the garbage collector, by giving their commands to the leader."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from typing import Final, final

from msgspec.structs import replace

from orch.core.run_data import protocol
from orch.core.state.workloads.job_history import histories
from orch.model.allocs.alloc import COMPLETE, LOST, RUNNING, Allocation, TaskState
from orch.model.command import (
    AllocClientUpdate,
    ApplyPlanResults,
    HistoryUpdate,
    JobBatchDeregister,
    JobDeregister,
    JobRef,
    JobRegister,
    StateRestore,
)
from orch.model.command_base import Command
from orch.model.errors import ChunksMissing, OrchError, SystemFailure
from orch.model.jobs.job import BATCH, Job, TaskGroup
from orch.model.jobs.job_history import HistoryPiece, JobHistory
from orch.model.run_data.stored import INPUT_NAME
from orch.sim.cluster.world import BEGIN
from orch.sim.run_data.allocs import running_alloc
from orch.sim.run_data.calls import KEPT_PREFIX
from orch.sim.run_data.checkers import NAMESPACE
from orch.sim.run_data.client import Client
from orch.sim.run_data.history import RUN_PREFIX
from orch.sim.run_data.names import JOB_PREFIX
from orch.sim.run_data.ranks import Attempt
from orch.sim.run_data.releases import SERVICE_ID
from orch.sim.run_data.schedules import SCHEDULE_ID
from orch.sim.run_data.segments import new_record

STEP_SECONDS: Final = 0.5


@final
class Jobs:
    """Acts on the newest state, so a command that is lost or undone needs no handling."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._servers = client.servers
        self._state = client.checkers.state
        self._rng = client.rng
        self._serials = count(1)
        self._attempts: list[Attempt] = []
        self._tasks: list[asyncio.Task[None]] = []
        self._stored_before: dict[Attempt, int] = {}
        self._is_calm = False

    def begin(self) -> None:
        """Start the workload."""
        self._tasks = [self._servers.spawn(work()) for work in (self._submit, self._manage, self._read, self._read)]

    def calm(self) -> None:
        """Let the present attempts keep running."""
        self._is_calm = True
        self._stored_before = {attempt: attempt.generations for attempt in self._attempts}

    def stalled(self) -> Iterator[str]:
        """The running attempts that have stored nothing since `calm`."""
        for attempt in filter(self._is_wanted, self._attempts):
            if attempt.generations == self._stored_before.get(attempt, 0):
                yield f"{attempt.allocs[0].job_id} stores no generation"

    def halt(self) -> None:
        """Stop all writing and reading."""
        for task in self._tasks:
            task.cancel()
        for attempt in self._attempts:
            attempt.abandon()

    async def purge(self) -> None:
        """Read every job once more, and then purge all jobs and their history."""
        while unread := list(self._client.checkers.acknowledged) or [job.id for job in self._state().jobs()]:
            with suppress(SystemFailure):
                await self._client.read(unread[0])
                self.offer(JobDeregister(namespace=NAMESPACE, job_id=unread[0], purge=True))
                self.offer(HistoryUpdate(purged=tuple(key for key in histories(self._state()) if key[1] == unread[0])))
            await asyncio.sleep(STEP_SECONDS)
        self.offer(HistoryUpdate(purged=tuple(histories(self._state()))))

    def follow_state(self, *, is_restore: bool) -> None:
        """As on a node, a restore ends the allocations that it drops, and starts stopped allocations again."""
        for attempt in self._attempts:
            alloc = self._state().alloc(attempt.allocs[0].id)
            if alloc is None or (is_restore and (attempt.is_stopping or alloc.is_terminal or attempt.is_lost)):
                attempt.abandon()
            elif alloc.client_status == LOST:
                attempt.is_lost = True
            elif alloc.is_server_terminal:
                attempt.is_stopping = True
        self._attempts = [attempt for attempt in self._attempts if not attempt.is_abandoned and not attempt.has_ended]

    def _gangs(self) -> list[Job]:
        others = JOB_PREFIX, KEPT_PREFIX, RUN_PREFIX, SERVICE_ID, SCHEDULE_ID
        return [job for job in self._state().jobs() if not job.id.startswith(others)]

    def _is_wanted(self, attempt: Attempt) -> bool:
        return not attempt.is_stopping and not attempt.is_lost

    def offer(self, command: Command) -> None:
        """The command is dropped unless the leader has applied all that could have made the command stale."""
        leader = self._servers.leader()
        if leader is None or leader.state().index != self._state().index:
            return
        is_racing = any(
            isinstance(other, ApplyPlanResults | StateRestore) for other in leader.replica.unapplied.values()
        )
        if is_racing or not leader.replica.is_established:
            return

        async def propose() -> None:
            with suppress(OrchError):
                await leader.replica.propose(command)

        if (process := self._servers.processes[leader.id]).held is None:
            self._servers.loop.create_task(propose(), context=process.context)

    async def _submit(self) -> None:
        while True:
            if len(self._gangs()) < self._servers.options.gangs:
                job_id = f"job-{next(self._serials)}"
                contents = self._client.draw_contents()
                upload = new_record(0, contents, name=INPUT_NAME, kind="input", is_upload=True)
                group = TaskGroup(name="g", count=self._rng.randint(2, 3))
                with suppress(SystemFailure, ChunksMissing):
                    await self._client.send(contents)
                    await self._client.ask(protocol.COMMIT, protocol.Commit(job=(NAMESPACE, job_id), records=(upload,)))
                    if self._rng.random() < 0.8:  # or else the submitter has gone
                        self.offer(
                            JobRegister(job=Job(id=job_id, namespace=NAMESPACE, type=BATCH, task_groups=(group,)))
                        )
            await asyncio.sleep(STEP_SECONDS)

    async def _read(self) -> None:
        while True:
            await asyncio.sleep(self._rng.uniform(0, 2))
            if job_ids := list(self._client.checkers.acknowledged):
                with suppress(SystemFailure):
                    await self._client.read(self._rng.choice(job_ids))

    async def _manage(self) -> None:
        while True:
            await asyncio.sleep(STEP_SECONDS)
            for job in self._gangs():
                if (command := self._next_step(job)) is not None:
                    self.offer(command)

    def _next_step(self, job: Job) -> Command | None:
        allocs = sorted(self._state().allocs_by_job(NAMESPACE, job.id, False), key=lambda alloc: alloc.name)
        live = [alloc for alloc in allocs if not alloc.is_client_terminal]
        if not live:
            return self._retire(job) if allocs and self._rng.random() < 0.35 else self._place(job)
        is_running = any(attempt.allocs[0].id == live[0].id and not attempt.has_ended for attempt in self._attempts)
        if live[0].is_server_terminal:
            ended = tuple(replace(alloc, client_status=COMPLETE) for alloc in live)
            return None if is_running else AllocClientUpdate(alloc=ended)
        if not is_running:
            serial = next(self._serials)
            self._servers.trace(f"attempt {live[0].create_index} of {job.id} starts, as start {serial}")
            self._attempts.append(Attempt(self._client, live, serial))
        if self._is_calm or self._rng.random() > 0.07:
            return None
        return _stop(live, self._rng.choice((RUNNING, LOST)))  # a lost attempt does not know, and keeps storing

    def _place(self, job: Job) -> Command:
        ranks = range(job.task_groups[0].count)
        allocs = (running_alloc(job, f"alloc-{next(self._serials)}", rank) for rank in ranks)
        started = {"t": TaskState(state=RUNNING, started_at=BEGIN)}
        return ApplyPlanResults(allocs_updated=tuple(replace(alloc, task_states=started) for alloc in allocs))

    def _retire(self, job: Job) -> Command:
        if self._rng.random() < 0.5:
            self._servers.trace(f"{job.id} is purged")
            return JobDeregister(namespace=NAMESPACE, job_id=job.id, purge=True)
        self._servers.trace(f"{job.id} is garbage-collected")
        row = JobHistory(namespace=NAMESPACE, job_id=job.id, job_index=job.create_index, record=HistoryPiece())
        self.offer(HistoryUpdate(added=(replace(row, output_bytes=1),)))
        return JobBatchDeregister(jobs=(JobRef(namespace=NAMESPACE, id=job.id, purge=True),))


def _stop(allocs: list[Allocation], status: str) -> Command:
    return ApplyPlanResults(allocs_stopped=tuple(Allocation(id=alloc.id, client_status=status) for alloc in allocs))
