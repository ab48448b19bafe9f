"""The pool of a function, a map or an array, whose calls are all in the job's upload.

Such a job exists with all its calls or not at all, so it can wait, move to another region or be repeated without its
caller. It fails if a call fails, and its workers leave as soon as no call is left.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from typing import final

from msgspec.structs import replace

from orch.core.watchers import kept_replacement
from orch.core.watchers.calls import CallQueue, standing
from orch.core.watchers.item_replacement import has_waiting_items
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.command import AllocUpdateDesiredTransition
from orch.model.jobs.job import Job
from orch.model.runs.calls import CancelledItems, Exchange, Grant, Outcome, item_slot
from orch.model.runs.kinds import has_items, is_array
from orch.model.util.sizes import plural
from orch.server.run_data import item_outputs, item_publishing
from orch.server.run_data.pool import Pool


@final
class FixedPool(Pool):
    """A pool that takes no further calls."""

    _failing_worker = ""
    """The worker that was told to fail, because calls have failed."""
    _publishing: asyncio.Task[None] | None = None
    _checking_outputs: asyncio.Task[str] | None = None
    """Both outlast the request that started them, which may time out first."""

    async def cancel(self, wanted: Sequence[CancelledItems]) -> Grant:
        """Cancel ranges of an array's items. The response has those that were open."""
        async with self.log.lock:
            if (entry := self.log.queue.decide_cancellation(wanted)) is not None:
                await self.append(entry)
        await self._leader.replica.read_barrier()
        return Grant(cancelled=entry.cancelled if entry else ())

    async def has_work_for_replacement(self, job: Job, ended: Allocation, workers: Sequence[Allocation]) -> bool:
        queue = self.log.queue
        may_replace = kept_replacement.may_replace(ended, workers, queue.has_finished_call)
        return may_replace and has_waiting_items(queue, ended, workers)

    async def _hand_out(self, job: Job, exchange: Exchange) -> Grant:
        if not exchange.only_asks:
            await self._store_exchange(job, exchange)
            await self._record_dismissal(job, exchange)
        return self._grant(job, exchange)

    async def _record_dismissal(self, job: Job, exchange: Exchange) -> None:
        """Tell the scheduler that a worker will exit, so that a scaling leaves no other worker's call to that worker.

        `_grant` decides afterwards, and so sees each scaling whose scheduler may have missed the mark.
        """
        queue = self.log.queue
        if not (exchange.want and queue.claimants and has_items(job)) or exchange.worker in queue.claimants:
            return
        worker = self._own_worker(exchange.worker)
        if worker is None or worker.desired_transition.dismissed:
            return
        if not (queue.grant(worker.id, self._leader.standing).should_wait or self._awaits_plan()):
            marks = {worker.id: DesiredTransition(dismissed=True)}
            await self._leader.replica.propose(AllocUpdateDesiredTransition(allocs=marks))

    def _awaits_plan(self) -> bool:
        """Whether a worker with claims runs an older job version, so that the scheduler may yet stop that worker."""
        state = self._leader.state()
        job = state.job(*self.log.owner[:2])
        workers = filter(None, map(state.alloc, self.log.queue.claimants))
        return job is not None and any(worker.job_version < job.version for worker in workers)

    def _grant(self, job: Job, exchange: Exchange) -> Grant:
        state = self._leader.state()
        grant = self.log.queue.grant(exchange.worker, self._leader.standing)
        if not has_items(job):
            return grant
        if exchange.want and not (grant.calls or grant.should_wait):
            grant = replace(grant, should_wait=self._awaits_plan())
        is_dismissed = bool(exchange.want) and not (grant.calls or grant.should_wait)
        resumable = () if exchange.skips_checkpoints else grant.calls
        return replace(
            grant,
            has_errors=grant.has_errors and is_dismissed and self._fails_job(job, exchange.worker),
            checkpointed=tuple(call for call in resumable if state.has_generation(self.log.owner, item_slot(call))),
            level=state.level,
        )

    def _fails_job(self, job: Job, worker: str) -> bool:
        """One failed worker fails the job, and more would pass for more failures. The last worker with calls fails."""
        if self.log.queue.claimed(self._leader.standing):
            return False
        chosen = self._leader.state().alloc(self._failing_worker)
        is_current = chosen is not None and chosen.job_version == job.version and not chosen.next_allocation
        if not is_current or standing(chosen) not in ("live", "failed"):
            self._failing_worker = worker
        return self._failing_worker == worker

    async def _follow_calls(self, job: Job, worker_id: str) -> None:
        queue, store = self.log.queue, self._leader.store
        if queue.succeeded == queue.total and item_publishing.lacks_candidates(store, job):
            await self._publish(job)
        worker = self._own_worker(worker_id)
        if worker is None or not has_items(job):
            return
        self._adjust_workers(worker)
        if queue.open_calls:
            return
        if queue.failed:
            exit_code = self.log.exit_codes.get(queue.round, 0)
            await self._worker_count().record_end(job, worker, lambda: _describe_failed(queue, job), exit_code)
        elif not item_publishing.lacks_candidates(store, job):
            await self._worker_count().record_end(job, worker, lambda: self._check_outputs(job))

    async def _publish(self, job: Job) -> None:
        """No worker gets a response, and so none succeeds, until the array's manifests are committed."""
        store = self._leader.store
        if self._publishing is None or self._publishing.done():
            self._publishing = store.spawn(item_publishing.commit_candidates(store, job, self._results()))
        await asyncio.shield(self._publishing)

    async def _check_outputs(self, job: Job) -> str:
        """Why the job fails although its items have succeeded; empty if it does not."""
        store = self._leader.store
        if self._checking_outputs is None or self._checking_outputs.done():
            self._checking_outputs = store.spawn(item_outputs.failure_of(store, job, self._results()))
        return await asyncio.shield(self._checking_outputs)

    async def _results(self) -> AsyncIterator[Outcome]:
        for report in tuple(self.log.reports.all):
            for outcome in (await self.log.entry(report.name)).outcomes:
                if not outcome.is_error:
                    yield outcome


async def _describe_failed(queue: CallQueue, job: Job) -> str:
    """The cause of a map or an array for those who may not see its exceptions."""
    noun = plural(queue.total, "item" if is_array(job) else "call")
    verb = "has" if queue.failed == 1 else "have"
    return f"{queue.failed:,} of {queue.total:,} {noun} {verb} failed"
