"""Users who release one service at the same time, abandon uploads, revert and purge, and what they were promised."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from random import Random
from typing import Final

from orch.core.run_data import protocol, rules
from orch.core.state.run_data import stored
from orch.model.command import JobDeregister, JobRegister, VarApplyState
from orch.model.command_base import Command
from orch.model.errors import SystemFailure, UserError
from orch.model.jobs.job import SERVICE, Job, JobOptions, Task, TaskGroup
from orch.model.jobs.run import EndpointRun, Run
from orch.model.run_data.names import release_of, variable_path
from orch.model.run_data.stored import DataRecord, release_in, upload_name
from orch.model.tenants.security import StoredVariable
from orch.sim.checkers import Violation
from orch.sim.run_data.checkers import NAMESPACE
from orch.sim.run_data.client import Client
from orch.sim.run_data.segments import new_record

SERVICE_ID: Final = "served"
USERS: Final = 2


class Releases:
    """`offer` gives a command to the leader, which may lose or reject the command."""

    job_id = SERVICE_ID

    def __init__(self, client: Client, offer: Callable[[Command], None]) -> None:
        self._client = client
        self._key = NAMESPACE, self.job_id
        self._servers = client.servers
        self._snapshot = client.checkers.state
        self._offer = offer
        self._rng = Random(f"releases/{client.servers.options.seed}")
        self._serials = count(1)
        self._loops: list[asyncio.Task[None]] = []
        self._committed: list[str] = []
        self._uploads: dict[str, DataRecord] = {}
        self._with_variable: set[str] = set()

    def begin(self) -> None:
        """Start the workload."""
        self._loops = [self._servers.spawn(self._use()) for _ in range(USERS)]

    def halt(self) -> None:
        """Stop all users."""
        for task in self._loops:
            task.cancel()

    async def _use(self) -> None:
        while True:
            await asyncio.sleep(self._rng.uniform(0, 0.8))
            choice = self._rng.random()
            if choice < 0.03:
                self._offer(JobDeregister(namespace=NAMESPACE, job_id=self.job_id, purge=True))
            elif choice < 0.3 and self._committed:
                self._register(self._rng.choice(self._committed))
            else:
                with suppress(SystemFailure, UserError):
                    await self._release()

    async def _release(self) -> None:
        serial = next(self._serials)
        release = f"{serial:016x}"
        contents = self._client.draw_contents()
        await self._client.send(contents)
        record = new_record(serial, contents, name=upload_name(release), kind="input", is_upload=True)
        await self._client.ask(protocol.COMMIT, protocol.Commit(job=self._key, records=(record,)))
        self._committed.append(release)
        variable = StoredVariable(namespace=NAMESPACE, path=variable_path(self.job_id, release))
        self._offer(VarApplyState(op="set", var=variable))
        await asyncio.sleep(self._rng.choice((0.1, 0.1, 1.0)))
        if self._rng.random() < 0.8:
            self._register(release)

    def _register(self, release: str) -> None:
        self._offer(JobRegister(job=self._job(release)))

    def _job(self, release: str) -> Job:
        group = TaskGroup(name="g", count=self._rng.randrange(3), tasks=(Task(name="t"),))
        options = JobOptions(run=Run(endpoint=EndpointRun(release=release)))
        return Job(id=SERVICE_ID, namespace=NAMESPACE, type=SERVICE, task_groups=(group,), orch=options)

    def _named(self) -> set[str]:
        return {release_of(version) for version in self._snapshot().job_versions(*self._key)}

    def _may_outlast_versions(self) -> set[str]:
        """The releases that the job may have although no version names them."""
        return set()

    def check(self, *, is_restore: bool) -> None:
        """Check the state after a log entry. Raises: Violation."""
        state = self._snapshot()
        records = (*state.data_records((*self._key, 0)), *state.data_records(stored.owner_of(state, self._key)))
        uploads = {release_in(record.name): record for record in records}
        named = self._named()
        owned = {release for release, record in uploads.items() if record.job_index}
        if not named <= owned <= named | self._may_outlast_versions():
            raise Violation("releases", f"the versions name {sorted(named)}, but the job has {sorted(owned)}")
        with_variable = {variable.path.rpartition("/")[2] for variable in state.variables(NAMESPACE)}
        if not is_restore:
            if lost := (self._with_variable & uploads.keys()) - with_variable:
                raise Violation("releases", f"release {min(lost)} has lost its secrets")
            for release in sorted(self._uploads.keys() - uploads.keys()):
                record = self._uploads[release]
                if not record.job_index and stored.clock(state) < record.clock + rules.UPLOAD_SECONDS:
                    raise Violation("releases", f"release {release} was deleted during its submission")
                if release in with_variable:
                    raise Violation("leak", f"the secrets of release {release} remain")
                self._servers.probes["release deleted" if record.job_index else "release expired"] += 1
        self._uploads, self._with_variable = uploads, with_variable
