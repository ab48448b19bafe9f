"""Jobs for `SmallWorld`, whose every write is checked against the simulator's invariants."""

from typing import Any

from orch.core.watchers import clients
from orch.model.allocs.alloc import FAILED, Allocation, TaskState
from orch.model.command import Event
from orch.model.jobs.job import Job
from orch.model.values import SECOND
from orch.sim.gangs import check_batch
from tests.support.small_world import LeaderDied, SmallWorld

HOUR = 3600 * SECOND
NEVER_AGAIN = {
    "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
    "ReschedulePolicy": {"Attempts": 0, "Unlimited": False},
}


def group(count: int, name: str = "g", *, cpu: int = 100, more: dict[str, Any] | None = None, **config: Any) -> dict:
    """A group of fake tasks, which run for 10 s on nodes of 4000 MHz."""
    task = {"Name": "t", "Driver": "mock_driver", "Config": config, "Resources": {"CPU": cpu, "MemoryMB": 64}}
    return {"Name": name, "Count": count, "Tasks": [task], **NEVER_AGAIN, **(more or {})}


class BatchWorld(SmallWorld):
    def __init__(self, size: int, **settings: Any) -> None:
        super().__init__(size, **settings)
        self._known: set[str] = set()
        self.seen = lambda _: self._check()

    def _check(self) -> None:
        state = self.store.snapshot()
        events = [
            Event(index=0, topic="", type="", key="", payload=one, previous=one if one.id in self._known else None)
            for one in state.allocs()
        ]
        self._known = {one.id for one in state.allocs()}
        check_batch(events, state)
        self.store.validate()

    def report(self) -> None:
        queues = self.queues
        super().report()
        if self.queues is not queues:  # the caller must not keep using the old leader's broker
            raise LeaderDied

    def submit(self, job_id: str, *groups: dict, more: dict[str, Any] | None = None, **options: Any) -> None:
        job = {"ID": job_id, "Type": "batch", "TaskGroups": list(groups or [group(1)]), "Orch": options, **(more or {})}
        self.ask("job.register", Job=job)

    def wait(self, seconds: int) -> None:
        self.run(seconds * SECOND)

    def job(self, job_id: str) -> Job:
        return self.store.snapshot().job("default", job_id)

    def allocs(self, job_id: str) -> list[Allocation]:
        found = self.store.snapshot().allocs_by_job("default", job_id)
        return sorted(found, key=lambda one: (one.create_index, one.name))

    def live(self, job_id: str) -> list[Allocation]:
        return [one for one in self.allocs(job_id) if not one.is_terminal]

    def fail(self, alloc: Allocation) -> None:
        """Report an allocation as failed."""
        state = TaskState(state="dead", failed=True, started_at=self.now, finished_at=self.now)
        report = Allocation(id=alloc.id, node_id=alloc.node_id, client_status=FAILED, task_states={"t": state})
        self.write(clients.update_allocs(self.store.snapshot(), alloc.node_id, (report,), now=self.now, ids=self.ids))

    def allow_preemption(self) -> None:
        self.ask("scheduler.configure", Config={"PreemptionConfig": {"BatchSchedulerEnabled": True}}, CAS=None)
