"""Users who replace a scheduled run while its launches wait, end and are collected, and what the launches need."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final, override

from orch.core.state.run_data import stored
from orch.core.watchers.periodic import PeriodicLauncher
from orch.model.command import JobBatchDeregister, JobDeregister, JobRef, JobRegister
from orch.model.command_base import Command
from orch.model.errors import UserError
from orch.model.jobs.job import BATCH, DEAD, Job, JobOptions, PeriodicConfig, Task, TaskGroup
from orch.model.jobs.run import Run, ScriptRun
from orch.model.run_data.names import secrets_path
from orch.model.run_data.stored import Content, Owner, upload_name
from orch.sim.checkers import Violation
from orch.sim.cluster.world import BEGIN
from orch.sim.run_data.checkers import NAMESPACE
from orch.sim.run_data.client import Client
from orch.sim.run_data.releases import Releases

SCHEDULE_ID: Final = "nightly"
OPEN_LAUNCHES: Final = 2


@final
class Schedules(Releases):
    """A schedule has releases as a service has, and each launch must keep what its own release had."""

    job_id = SCHEDULE_ID

    def __init__(self, client: Client, offer: Callable[[Command], None]) -> None:
        super().__init__(client, offer)
        self._launcher = PeriodicLauncher(ids=lambda: "unused")
        self._launched: set[str] = set()
        """The releases that have had a launch."""
        self._contents: dict[Owner, Content | None] = {}
        """The upload that each launch has got. A launch that has raced with a purge has none."""
        self._with_secrets: set[Owner] = set()

    @override
    def begin(self) -> None:
        super().begin()
        self._loops.append(self._servers.spawn(self._launch_and_end()))

    @override
    def _job(self, release: str) -> Job:
        return Job(
            id=SCHEDULE_ID,
            namespace=NAMESPACE,
            type=BATCH,
            task_groups=(TaskGroup(name="g", tasks=(Task(name="t"),)),),
            periodic=PeriodicConfig(enabled=True, specs=("@yearly",)),
            orch=JobOptions(run=Run(script=ScriptRun(), release=release, owns_secrets=True)),
        )

    @override
    def _may_outlast_versions(self) -> set[str]:
        return self._launched

    def _launches(self) -> list[Job]:
        return sorted(self._snapshot().jobs_by_parent(NAMESPACE, SCHEDULE_ID), key=lambda job: job.id)

    async def _launch_and_end(self) -> None:
        while True:
            await asyncio.sleep(self._rng.uniform(0, 2))
            launches = self._launches()
            if len(launches) < OPEN_LAUNCHES:
                with suppress(UserError):  # there is no schedule at present
                    launch = self._launcher.force(self._snapshot(), NAMESPACE, SCHEDULE_ID, now=BEGIN)
                    self._offer(JobRegister(job=launch.job))
            elif (job := self._rng.choice(launches)).status == DEAD:
                self._offer(JobBatchDeregister(jobs=(JobRef(namespace=NAMESPACE, id=job.id, purge=True),)))
            elif self._rng.random() < 0.3:
                self._offer(JobDeregister(namespace=NAMESPACE, job_id=job.id))

    @override
    def check(self, *, is_restore: bool) -> None:
        state = self._snapshot()
        schedule = stored.owner_of(state, (NAMESPACE, SCHEDULE_ID))
        named = self._named()
        contents, with_secrets = {}, set()
        for job in self._launches():
            assert job.run is not None, "a launch is a copy of its schedule"
            owner, release = (NAMESPACE, job.id, job.create_index), job.run.release
            self._launched.add(release)
            own = stored.records(state).get((*owner, upload_name()))
            contents[owner] = own.content if own else None
            if state.variable(NAMESPACE, secrets_path(job)) is not None:
                with_secrets.add(owner)
            if is_restore:
                continue
            if owner not in self._contents and release in named:
                self._servers.probes["schedule launched"] += 1
                if contents[owner] != stored.records(state)[*schedule, upload_name(release)].content:
                    raise Violation("schedules", f"{job.id} has not got the upload of release {release}")
            if contents[owner] != self._contents.get(owner, contents[owner]):
                raise Violation("schedules", f"{job.id} has lost its upload")
            if job.status != DEAD and 0 < schedule[2] < job.create_index and owner in self._with_secrets:
                if owner not in with_secrets:
                    raise Violation("schedules", f"{job.id} has lost its secrets before its end")
                self._servers.probes["launch outlasts its version"] += release not in named
        self._contents, self._with_secrets = contents, with_secrets
        super().check(is_restore=is_restore)
