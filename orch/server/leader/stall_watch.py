"""The leader restarts the attempts that have been quiet for their job's `stall_timeout`.

The stacks of all members are read before any member is stopped, because a stop changes the stacks of the others. The
watch keeps nothing: a new leader finds the same quiet tasks in the state.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final, final

from orch.common.clock import Clock
from orch.common.protocols import to_node
from orch.common.tasks import end_tasks
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.gang import rank_of
from orch.model.allocs.termination import Reason
from orch.model.command import DegradedJobsUpdate, Event
from orch.model.errors import Forbidden, OrchError
from orch.model.jobs.job import RUNNING, Job
from orch.model.jobs.webhook import DegradedJob, webhooks_for
from orch.model.runs import stacks, stalls
from orch.model.runs.stacks import AllocStacks
from orch.model.spec.files.durations import format_duration
from orch.server.consensus.replica import Replica
from orch.server.rpc.router import Router

log: Final = logging.getLogger("orch.leader")

POLL_SECONDS: Final = 1.0
CALL_SECONDS: Final = 30.0
RETRY_SECONDS: Final = 5.0
MAX_REPORT: Final = 1 << 20


@final
class StallWatch:
    """Runs on every server, and works on the leader."""

    def __init__(self, replica: Replica, rpc: Router, clock: Clock) -> None:
        self._replica, self._rpc, self._clock = replica, rpc, clock
        self._ending: dict[str, asyncio.Task[None]] = {}  # by the ID of the first allocation
        self._scanned: tuple[int, int] | None = None
        """The term and the last restore at the scan of all jobs. Later jobs are known from their events."""
        self._jobs: set[tuple[str, str]] = set()

    def observe(self, _: int, events: Iterable[Event]) -> None:
        """Note the jobs that have a `stall_timeout`."""
        if self._replica.is_established:
            for event in events:
                if event.topic == "Job" and stalls.stall_timeout(event.payload):
                    self._jobs.add((event.namespace, event.key))

    async def run(self) -> None:
        """Work until cancelled."""
        try:
            while True:
                await asyncio.sleep(POLL_SECONDS)
                if self._replica.is_established:
                    self._check()
        finally:
            await end_tasks(self._ending.values())

    def _check(self) -> None:
        self._ending = {first: task for first, task in self._ending.items() if not task.done()}
        for job in self._running_jobs():
            for members in self._stalled(job):
                if members[0].id not in self._ending:
                    self._ending[members[0].id] = asyncio.create_task(self._end_or_wait(job, members))

    def _running_jobs(self) -> list[Job]:
        state = self._replica.store.snapshot()
        if self._scanned != (now := (self._replica.core.status().term, self._replica.store.restored)):
            self._scanned = now
            self._jobs = {(job.namespace, job.id) for job in state.jobs() if stalls.stall_timeout(job)}
        jobs = [job for key in self._jobs if (job := state.job(*key)) and stalls.stall_timeout(job)]
        self._jobs = {(job.namespace, job.id) for job in jobs}
        return [job for job in jobs if job.status == RUNNING]

    def _stalled(self, job: Job) -> list[list[Allocation]]:
        allocs = self._replica.store.snapshot().allocs_by_job(job.namespace, job.id, any_create_index=False)
        return stalls.stalled(job, allocs, stalls.stall_timeout(job))

    async def _end_or_wait(self, job: Job, members: Sequence[Allocation]) -> None:
        """A node that does not respond may be lost, which restarts the attempt at no cost."""
        with self._replica.telemetry.containing("stalls"):
            try:
                await self._end(job, members)
            except OrchError as error:
                log.warning('cannot yet restart the stalled job "%s" of "%s": %s', job.id, job.namespace, error)
                await asyncio.sleep(RETRY_SECONDS)

    async def _end(self, job: Job, members: Sequence[Allocation]) -> None:
        found = await asyncio.gather(*map(self._stacks, members))
        if not any(again[0].id == members[0].id for again in self._stalled(job)):
            return
        numbers = (rank_of(job, one.task_group, one.index) if job.is_gang else one.index for one in members)
        by_number, noun = dict(zip(numbers, found, strict=True)), "rank" if job.is_gang else "allocation"
        quiet = stalls.describe_quiet(len(members), format_duration(stalls.stall_timeout(job)))
        finding = "; ".join(filter(None, (f"Stalled: {quiet}", stacks.odd_ones(by_number, noun))))
        message = f"{finding}. The stacks are in the stderr of allocation {members[0].id[:8]}"
        report = "\n".join((f"{finding}. The stacks:", *stacks.report(by_number, noun))).rstrip()
        # All at once, or else a member would fail by a broken connection and hide the reason.
        stops = (self._stop(one, message, "" if at else report[:MAX_REPORT]) for at, one in enumerate(members))
        if not any(await asyncio.gather(*stops)):
            await asyncio.sleep(RETRY_SECONDS)
        elif webhooks_for(job, "degraded"):
            degraded = DegradedJob(namespace=job.namespace, job_id=job.id, reason=Reason.STALLED.value, message=message)
            with suppress(OrchError):  # no longer the leader
                update = DegradedJobsUpdate(time=self._clock.now(), degraded=(degraded,), recovered=())
                await self._replica.propose(update)

    async def _stacks(self, alloc: Allocation) -> AllocStacks:
        request = to_node.OfTask(alloc_id=alloc.id, task="")
        try:
            return await self._rpc.call_node(alloc.node_id, to_node.STACKS, request, timeout=CALL_SECONDS)
        except Forbidden as error:
            return AllocStacks(problems=(str(error),))

    async def _stop(self, alloc: Allocation, message: str, report: str) -> bool:
        request = to_node.EndStalled(alloc_id=alloc.id, message=message, stacks=report)
        return await self._rpc.call_node(alloc.node_id, to_node.END_STALLED, request, timeout=CALL_SECONDS)
