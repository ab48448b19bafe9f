"""Launches periodic jobs, exactly once for each scheduled time.

A launch is a child job whose ID contains the scheduled time: `report/periodic-1767225600`. The command that registers
the child also records that time. A new leader therefore knows the last launch: it launches once for all missed times,
and does not repeat what the old leader committed. A command is lost only with the leadership, so none is retried here.
A new leader must have applied all entries of earlier terms before it calls `restore`.

A clock jump or a long pause of the leader also results in one launch for all missed times.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import final

from msgspec.structs import replace

from orch.core.state.snapshot import Snapshot
from orch.core.watchers.dispatch import FRESH
from orch.model.command import EvalUpdate, Event, JobRegister
from orch.model.errors import Conflict, NotFound, UserError
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.schedule import next_launch
from orch.model.lang.cron import BadCron
from orch.model.run_data.names import LAUNCH_SUFFIX
from orch.model.scheduling import evaluation as evals
from orch.model.scheduling.evaluation import Evaluation
from orch.model.spec.intake.policy import admitted
from orch.model.util.timer_heap import TimerHeap
from orch.model.values import SECOND

JobKey = tuple[str, str]


def is_scheduled(job: Job) -> bool:
    """Whether the job is periodic and enabled, and neither stopped nor parameterized."""
    return job.periodic is not None and job.periodic.enabled and not job.stop and not job.is_parameterized


@final
class PeriodicLauncher:
    """Tracks the next launch time of every periodic job."""

    def __init__(self, *, ids: Callable[[], str]) -> None:
        self._ids = ids
        self._next: TimerHeap[JobKey] = TimerHeap()

    def restore(self, snapshot: Snapshot, *, now: int) -> None:
        """Resume from each job's last recorded launch, or from its submission."""
        self._next = TimerHeap()
        for job in snapshot.jobs():
            if is_scheduled(job):
                record = snapshot.periodic_launch(job.namespace, job.id)
                # A launch in the future came from a wrong clock, and must not block the job until that time.
                self._plan(job, after=now if record is None else min(record.launch, now))

    def observe(self, events: Iterable[Event], *, now: int) -> None:
        """Follow the registration, update and deregistration of jobs."""
        for event in events:
            if event.topic != "Job":
                continue
            job, before = event.payload, event.previous
            if event.deleted or not is_scheduled(job):
                self._next.drop((job.namespace, job.id))
            elif before is None or not is_scheduled(before) or before.periodic != job.periodic:
                self._plan(job, after=now)

    def _plan(self, job: Job, *, after: int) -> None:
        key = (job.namespace, job.id)
        self._next.drop(key)
        assert job.periodic is not None, "only periodic jobs are planned"
        try:
            due = next_launch(job.periodic, after)
        except BadCron:  # rejected at submission; an invalid job from an older version must not block the others
            return
        if due is not None:
            self._next.put(key, due)

    def next_wake(self) -> int | None:
        """When the next job is due."""
        return self._next.next_time()

    def tick(self, snapshot: Snapshot, *, now: int) -> tuple[JobRegister | EvalUpdate, ...]:
        """Launch the periodic jobs that are due. A launch that the namespace rejects leaves a failed evaluation."""
        launches: list[JobRegister | EvalUpdate] = []
        while (due := self._next.next_time()) is not None and (key := self._next.take(now)) is not None:
            job = snapshot.job(*key)
            if job is None or not is_scheduled(job):
                continue
            self._plan(job, after=due)
            if (following := self._next.time_of(key)) is not None and following <= now:
                self._plan(job, after=now)  # several times were missed, and this launch covers them all
            if snapshot.job(job.namespace, _child_id(job, due)) is None and not self._must_wait(job, snapshot):
                try:
                    launches.append(self._launch(admitted(job, snapshot.namespace(job.namespace)), due, now))
                except UserError as error:
                    skipped = self._evaluation(job, job.id, now)
                    why = f"the launch was skipped: {error}"
                    launches.append(EvalUpdate(evals=(replace(skipped, status=evals.FAILED, status_description=why),)))
        return tuple(launches)

    def _must_wait(self, job: Job, snapshot: Snapshot) -> bool:
        """Whether an earlier launch still runs, and the job prohibits overlap (R-776)."""
        return job.periodic is not None and job.periodic.prohibit_overlap and has_running_child(snapshot, job)

    def force(self, snapshot: Snapshot, namespace: str, job_id: str, *, now: int) -> JobRegister:
        """Launch a periodic job now, whatever its schedule says and whether or not another launch runs.

        Raises: NotFound, Conflict for a job that is not periodic, stopped or disabled; UserError if the namespace
        rejects the job.
        """
        job = snapshot.job(namespace, job_id)
        if job is None:
            raise NotFound(f'job "{job_id}" not found in namespace "{namespace}"')
        if not is_scheduled(job):
            raise Conflict(
                f'job "{job_id}" in namespace "{namespace}" has no active schedule: start the job, and enable its '
                "periodic block"
            )
        launch = now
        while snapshot.job(namespace, _child_id(job, launch)) is not None:
            launch += SECOND  # a child's ID contains its launch time in seconds
        return self._launch(admitted(job, snapshot.namespace(namespace)), launch, now)

    def _launch(self, job: Job, launch: int, now: int) -> JobRegister:
        child_id = _child_id(job, launch)
        child = job.changed(
            id=child_id,
            name=child_id,
            parent_id=job.id,
            periodic=None,
            **FRESH,
            submit_time=now,
        )
        return JobRegister(job=child, namespace=job.namespace, eval=self._evaluation(job, child_id, now))

    def _evaluation(self, job: Job, job_id: str, now: int) -> Evaluation:
        return Evaluation(
            id=self._ids(),
            namespace=job.namespace,
            priority=job.priority,
            type=job.type,
            triggered_by=evals.PERIODIC_JOB,
            job_id=job_id,
            status=evals.PENDING,
            create_time=now,
            modify_time=now,
        )


def _child_id(job: Job, launch: int) -> str:
    return f"{job.id}{LAUNCH_SUFFIX}{launch // SECOND}"


def has_running_child(snapshot: Snapshot, job: Job) -> bool:
    """Whether an earlier launch has an open evaluation or a non-terminal allocation, or is held by its `orch` block."""
    if job.orch is not None:
        return any(child.status != DEAD for child in snapshot.jobs_by_parent(job.namespace, job.id))
    return any(
        not evaluation.is_terminal or any(not alloc.is_terminal for alloc in snapshot.allocs_by_eval(evaluation.id))
        for child in snapshot.jobs_by_parent(job.namespace, job.id)
        for evaluation in snapshot.evals_by_job(child.namespace, child.id)
    )
