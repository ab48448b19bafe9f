"""Users of named data, whose puts, publications, submissions and deletions race, and what they were promised."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count
from random import Random
from typing import Final, final

from msgspec.structs import replace

from orch.core.run_data import protocol
from orch.core.state.invariants import check_names
from orch.core.state.run_data import named_data
from orch.core.state.run_data.input_pins import pin_inputs
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.holds import failure_of
from orch.model.allocs.alloc import COMPLETE, FAILED, TaskState
from orch.model.command import AllocClientUpdate, ApplyPlanResults, EvalUpdate, JobDeregister, JobRegister
from orch.model.command_base import Command
from orch.model.errors import SystemFailure, UserError
from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import BATCH, DEAD, Job, Task, TaskGroup
from orch.model.jobs.options import JobOptions, TaskOptions
from orch.model.run_data.data_refs import DataRef, published_by, sources_of, tasks_of
from orch.model.run_data.named_data import DataVersionCreate, DataVersionsDelete, candidate_name
from orch.model.run_data.owners import UploadOwner, key_of
from orch.model.run_data.stored import INPUT_NAME, Content
from orch.model.scheduling.evaluation import PENDING, Evaluation
from orch.sim.checkers import Violation
from orch.sim.run_data.allocs import running_alloc
from orch.sim.run_data.checkers import NAMESPACE
from orch.sim.run_data.client import Client
from orch.sim.run_data.segments import new_record

NAMES: Final = ("corpus", "model")
JOB_PREFIX: Final = "named-"
MOST_JOBS: Final = 4
STEP_SECONDS: Final = 0.4


@final
class Names:
    """`offer` gives a command to the leader, which may lose or reject the command."""

    def __init__(self, client: Client, offer: Callable[[Command], None]) -> None:
        self._client = client
        self._servers = client.servers
        self._state = client.checkers.state
        self._offer = offer
        self._rng = Random(f"names/{client.servers.options.seed}")
        self._serials = count(1)
        self._tasks: list[asyncio.Task[None]] = []
        self._contents: dict[tuple[str, int], list[Content]] = {}
        """Of every version that has ever existed."""
        self._present: set[tuple[str, int]] = set()
        self._deleting: set[tuple[str, int]] = set()

    def begin(self) -> None:
        """Start the workload."""
        steps = (self._put, self._submit, self._advance, self._delete)
        self._tasks = [self._servers.spawn(self._repeat(step)) for step in steps]

    def halt(self) -> None:
        """Stop all users."""
        for task in self._tasks:
            task.cancel()

    async def purge(self) -> None:
        """Delete all versions, which succeeds once the jobs are purged."""
        while True:
            for name in named_data.names(self._state()).values():
                if name.numbers:
                    self._ask_to_delete(name.name, name.numbers)
            await asyncio.sleep(STEP_SECONDS)

    # --- users -----------------------------------------------------------------------------------------------------

    async def _repeat(self, step: Callable[[], Awaitable[None]]) -> None:
        while True:
            await asyncio.sleep(self._rng.uniform(0, 2 * STEP_SECONDS))
            with suppress(SystemFailure, UserError):
                await step()

    async def _commit(self, job_id: str, name: str, alloc_id: str = "") -> None:
        """So few chunks exist that a deletion often drops the last reference between the reservation and the commit."""
        contents = self._client.draw_contents()
        probes = self._client.servers.probes
        deletions = probes["version deleted"]
        await self._client.send(contents)
        await asyncio.sleep(self._rng.choice((0, 0, 0.5, 1.5)))
        record = new_record(next(self._serials), contents, name=name, kind="input", file_bytes=1)
        request = protocol.Commit(job=(NAMESPACE, job_id), records=(record,), alloc_id=alloc_id)
        await self._client.ask(protocol.COMMIT, request)
        probes["deletion during an upload"] += probes["version deleted"] != deletions

    async def _put(self) -> None:
        if self._rng.random() < 0.4:
            upload = key_of(UploadOwner(upload_id=str(next(self._serials))))
            await self._commit(upload, INPUT_NAME)
            self._offer(DataVersionCreate(namespace=NAMESPACE, name=self._rng.choice(NAMES), upload=upload))

    async def _delete(self) -> None:
        if versions := sorted(named_data.versions(self._state())):
            _, name, number = self._rng.choice(versions)
            self._ask_to_delete(name, (number,))

    def _ask_to_delete(self, name: str, numbers: tuple[int, ...]) -> None:
        self._deleting.update((name, number) for number in numbers)
        self._offer(DataVersionsDelete(namespace=NAMESPACE, name=name, numbers=numbers))

    def _jobs(self) -> list[Job]:
        return [job for job in self._state().jobs() if job.id.startswith(JOB_PREFIX)]

    async def _submit(self) -> None:
        """As in a request, the inputs are pinned some time before the job is in the log."""
        rng, others = self._rng, self._jobs()
        if len(others) >= MOST_JOBS:
            return
        job_id = f"{JOB_PREFIX}{next(self._serials)}"
        options = TaskOptions(
            inputs=tuple(f"{name}:local/{name}" for name in rng.sample(NAMES, rng.randint(0, 1))),
            publish=tuple(f"{name}:local/out/{name}" for name in rng.sample(NAMES, rng.randint(0, 2))),
        )
        after = tuple(other.id for other in rng.sample(others, min(len(others), rng.randint(0, 1))))
        group = TaskGroup(name="g", count=1, tasks=(Task(name="t", orch=options),))
        job = Job(id=job_id, namespace=NAMESPACE, type=BATCH, task_groups=(group,), orch=JobOptions(after=after))
        job = pin_inputs(self._state(), job).job
        await asyncio.sleep(rng.uniform(0, STEP_SECONDS))
        evaluation = Evaluation(id=f"eval-{job_id}", namespace=NAMESPACE, job_id=job_id, type=BATCH, status=PENDING)
        self._offer(JobRegister(job=job, eval=evaluation))

    async def _advance(self) -> None:
        for job_id in [job.id for job in self._jobs()]:
            if (job := self._state().job(NAMESPACE, job_id)) is not None and (command := await self._next_step(job)):
                self._offer(command)

    async def _next_step(self, job: Job) -> Command | None:
        state = self._state()
        if job.status == DEAD:
            return JobDeregister(namespace=NAMESPACE, job_id=job.id, purge=True) if self._rng.random() < 0.5 else None
        if state.job_hold(NAMESPACE, job.id) is not None:
            return None
        allocs = state.allocs_by_job(NAMESPACE, job.id, False)
        if not allocs:
            return ApplyPlanResults(allocs_updated=(running_alloc(job, f"alloc-{job.id}-{next(self._serials)}"),))
        if evaluations := [one for one in state.evals_by_job(NAMESPACE, job.id) if not one.is_terminal]:
            return EvalUpdate(evals=tuple(replace(one, status=COMPLETE) for one in evaluations))
        for publish in (publish for task in tasks_of(job) for publish in published_by(task)):
            await self._commit(job.id, candidate_name(publish.name, allocs[0].id, next(self._serials)), allocs[0].id)
        has_failed = self._rng.random() < 0.2
        ended = {"t": TaskState(state=DEAD, failed=has_failed)}
        status = FAILED if has_failed else COMPLETE
        return AllocClientUpdate(alloc=(replace(allocs[0], client_status=status, task_states=ended),))

    # --- promises --------------------------------------------------------------------------------------------------

    def check(self, *, is_restore: bool) -> None:
        """Check the state after a log entry. Raises: Violation."""
        state = self._state()
        try:
            check_names(state)
        except AssertionError as error:
            raise Violation("names", str(error)) from None
        self._check_versions(state, is_restore=is_restore)
        for job in self._jobs():
            self._check_job(state, job)

    def _check_versions(self, state: Snapshot, *, is_restore: bool) -> None:
        versions = {key[1:]: version for key, version in named_data.versions(state).items()}
        for key, version in versions.items():
            contents = [record.content for record in named_data.records_of(state, version)]
            if self._contents.setdefault(key, contents) != contents:
                raise Violation("immutable version", f"{version.label} has had other files before")
            if version.create_index == state.index:
                self._servers.trace(f"#{state.index} creates {version.label}")
                self._servers.probes["version published" if version.job_id else "version put"] += 1
                job = state.job(NAMESPACE, version.job_id)
                if version.job_id and (job is None or failure_of(state, job)):
                    raise Violation("publication", f"{version.job_id} has published {version.label} without success")
        for name, number in () if is_restore else sorted(self._present - versions.keys()):
            if (name, number) not in self._deleting:
                raise Violation("lost version", f"{name}@{number} is gone, although nobody has deleted it")
            self._servers.probes["version deleted"] += 1
        self._present = set(versions)

    def _check_job(self, state: Snapshot, job: Job) -> None:
        if job.status == DEAD:
            wanted = {publish.name for task in tasks_of(job) for publish in published_by(task)}
            row = named_data.publication(state, NAMESPACE, job.id)
            if not failure_of(state, job) and wanted != dict(row.versions if row else ()).keys():
                raise Violation("publication", f"{job.id} has succeeded, but has not published {sorted(wanted)}")
            return
        for ref in (source for source in sources_of(job) if isinstance(source, DataRef)):
            if not ref.is_pinned and state.job_hold(NAMESPACE, job.id) is None:
                raise Violation("pinned input", f"{job.id} was released after {dependencies_of(job)} without {ref}")
            if ref.is_pinned and (ref.name, ref.number) not in self._present:
                raise Violation("deleted input", f"{job.id} reads {ref}, which is deleted")
