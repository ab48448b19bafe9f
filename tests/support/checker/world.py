"""The production control plane in one thread, with nodes that do as they are told. A world can be copied."""

from __future__ import annotations

import pickle
from collections.abc import Sequence

from orch.core.scheduling.views.view import ClusterView
from orch.core.state.store import StateStore
from orch.core.watchers import clients, nodes
from orch.core.watchers.successors import awaited
from orch.model.allocs.alloc import COMPLETE, FAILED, RUNNING, Allocation, AllocDeploymentStatus, TaskEvent, TaskState
from orch.model.command import ClusterMetadata, Event
from orch.model.errors import UserError
from orch.model.jobs.job import Job
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import READY
from orch.model.scheduling.bundle import EvalBundle, ViewDelta
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import MILLISECOND
from orch.sim.checkers import Violation
from orch.sim.guarantees import Guarantees, allows_no_second_copy, content
from orch.sim.lone_leader import LoneLeader
from tests.support.checker.scopes import JOB, TICK, Scope
from tests.support.small_world import START


class CheckedCluster(LoneLeader):
    """One leader, its nodes and one job. Every write is checked against the safety guarantees."""

    def __init__(self, scope: Scope) -> None:
        self.scope = scope
        self.guarantees = Guarantees(is_concurrent=False)
        self.node_ids: list[str] = []
        self.unreachable: set[str] = set()
        self.stop_times: dict[str, int] = {}
        """When each unreachable node stops the job's tasks, if the job has `stop_on_client_after`."""
        self.processes: set[str] = set()
        """The allocations whose tasks run, whatever the servers believe."""
        self.is_scaled = False
        """The first group's count was set after the current content was submitted."""
        self.is_lagging = False
        """The next evaluation goes to a second scheduler, whose plan arrives one action late."""
        self.late: tuple[EvalBundle, ViewDelta] | None = None
        super().__init__(StateStore(), now=START)
        self.write((ClusterMetadata(cluster_id="checker", level=FORMAT_VERSION),))
        if scope.quota_cpu:
            self.ask("quota.upsert", Quota={"Name": "team", "Limits": [{"RegionLimit": {"CPU": scope.quota_cpu}}]})
            self.ask("namespace.upsert", Namespace={"Name": "default", "Quota": "team"})
        self.ask("scheduler.configure", Config={"PreemptionConfig": {"BatchSchedulerEnabled": True}})
        for _ in range(scope.nodes):
            self.join()
        self.ask("job.register", Job=scope.job("good", scope.count))
        self.settle()

    def copy(self) -> CheckedCluster:
        """An independent world, with the leader's queues and timers as they are."""
        twin = CheckedCluster.__new__(CheckedCluster)
        memory = {name: value for name, value in vars(self).items() if name not in ("store", "view")}
        vars(twin).update(pickle.loads(pickle.dumps(memory)), store=self.store.copy(), view=ClusterView())
        return twin

    # --- reading --------------------------------------------------------------------------------------------------

    @property
    def job(self) -> Job | None:
        return self.state.job("default", JOB)

    @property
    def deployment(self) -> Deployment | None:
        return self.state.latest_deployment("default", JOB)

    def allocs(self) -> list[Allocation]:
        allocs = self.state.allocs_by_job("default", JOB)
        return sorted(allocs, key=lambda alloc: (alloc.name, alloc.create_index, alloc.node_name))

    def running(self) -> list[Allocation]:
        """The job's allocations that run on reachable nodes."""
        return [
            alloc for alloc in self.allocs() if alloc.id in self.processes and alloc.node_id not in self.unreachable
        ]

    def release_of(self, alloc: Allocation) -> str:
        return release_in(self.state.job_of(alloc), alloc.task_group)

    # --- the leader -----------------------------------------------------------------------------------------------

    def _check_write(self, events: Sequence[Event]) -> None:
        self.guarantees.check(events, self.state)
        for event in events:
            job, before = event.payload, event.previous
            if isinstance(job, Job) and job.id == JOB and before is not None and job.version != before.version:
                group = "a" if "a" in job.rejected_groups else ""
                is_count = content(job) == content(before)
                self.is_scaled = is_count or (self.is_scaled and content(job, group) == content(before, group))

    def elect(self) -> None:
        self.late = None  # the new leader rejects the plan's token
        super().elect()

    def _schedule(self, evaluation: Evaluation, token: str) -> None:
        if self.is_lagging:
            self.is_lagging = False
            self.late = (self.queues.bundle(self.state, evaluation, token), self.store.view_delta(0))
        else:
            super()._schedule(evaluation, token)

    def catch_up(self) -> None:
        """The second scheduler submits the plan that it has made on an earlier state."""
        self.is_lagging = False
        if self.late is None:
            return
        bundle, delta = self.late
        self.late = None
        view = ClusterView()
        view.apply(delta)
        self.guarantees.is_concurrent = True
        try:
            self._process(bundle, view)
        except UserError:  # the store rejects the whole plan, and the evaluation is delivered again
            self._schedule(bundle.eval, bundle.token)
        self.guarantees.is_concurrent = False
        self.settle()

    def tick(self) -> None:
        """Let time pass: missed heartbeats are noticed, running tasks prove good or bad, and timers fire."""
        self.is_busy = False
        self.catch_up()
        self.miss_heartbeats()
        for alloc in self.running():
            release = self.release_of(alloc)
            if alloc.is_server_terminal:
                self.end(alloc, COMPLETE, event="Killed")
            elif release.startswith("bad"):
                self.end(alloc, FAILED)
            elif health_of(alloc) is None and "batch" not in self.scope.kind:
                self.report(alloc, RUNNING, healthy=not release.startswith("sick"))
        end = self.now + TICK
        self.settle()
        while self.now < end:
            timers = [part.next_wake() for part in (self.queues, *self.watchers)]
            self.now = min([end, *(max(time, self.now + 50 * MILLISECOND) for time in timers if time is not None)])
            self.settle()

    # --- the nodes ------------------------------------------------------------------------------------------------

    def join(self) -> None:
        self.node_ids.append(self.scope.node(len(self.node_ids) + 1).id)
        self.connect(self.node_ids[-1])

    def connect(self, node_id: str) -> None:
        """The node registers if necessary, heartbeats, reports its allocations and heartbeats again."""
        self.unreachable.discard(node_id)
        self.stop_times.pop(node_id, None)
        if self.state.node(node_id) is None:
            node = self.scope.node(self.node_ids.index(node_id) + 1)
            self.write(nodes.register(self.state, node, now=self.now, ids=self.ids))
        self.write(nodes.update_status(self.state, node_id, READY, now=self.now, ids=self.ids))
        for alloc in self.state.allocs_by_node(node_id):
            if alloc.id in self.processes:
                self.report(alloc, RUNNING)
        self._run_nodes()
        self.write(nodes.update_status(self.state, node_id, READY, now=self.now, ids=self.ids))

    def miss_heartbeats(self) -> None:
        late = [node.id for node in self.state.nodes() if node.id in self.unreachable and node.status == READY]
        self.write(nodes.miss_heartbeats(self.state, late, now=self.now, ids=self.ids))

    def _run_nodes(self) -> None:
        """Reachable nodes stop and start what the leader sends them, and report tasks that have died with the host."""
        self.processes = {alloc_id for alloc_id in self.processes if self.state.alloc(alloc_id)}
        self._stop_on_silent_nodes()
        for alloc in sorted(self.state.allocs(), key=lambda alloc: not alloc.is_server_terminal):
            if alloc.node_id in self.unreachable or alloc.is_client_terminal:
                continue
            if alloc.is_server_terminal:
                if not (self.scope.stops_slowly and alloc.job_id == JOB and alloc.id in self.processes):
                    self.end(alloc, COMPLETE, event="Killed")
            elif alloc.id in self.processes:
                continue
            elif alloc.task_states:
                self.end(alloc, FAILED)
            elif awaited(self.state, alloc) is None and not self._is_delayed_by_node(alloc):
                self._start(alloc)

    def _stop_on_silent_nodes(self) -> None:
        limit = dict(self.scope.disconnect).get("StopOnClientAfter")
        for node_id in self.unreachable if limit else ():
            if self.stop_times.setdefault(node_id, self.now + limit) <= self.now:
                self.processes -= {alloc.id for alloc in self.allocs() if alloc.node_id == node_id}

    def _is_delayed_by_node(self, alloc: Allocation) -> bool:
        """A node waits for the quota, and for a predecessor that the node itself is stopping."""
        if alloc.previous_allocation in self.processes:
            previous = self.state.alloc(alloc.previous_allocation)
            if previous.node_id == alloc.node_id and previous.is_server_terminal:
                return True
        return alloc.awaits_quota

    def _start(self, alloc: Allocation) -> None:
        for other in map(self.state.alloc, self.processes):
            if other.name == alloc.name and not alloc.is_canary and allows_no_second_copy(other, self.state):
                raise Violation("guarantee 4", f"{alloc.name} runs on {other.node_name} and on {alloc.node_name}")
        self.processes.add(alloc.id)
        self.report(alloc, RUNNING)

    def end(self, alloc: Allocation, status: str, *, event: str = "Terminated") -> None:
        """The allocation's task exits. As on a real node, only the first health result counts."""
        self.processes.discard(alloc.id)
        is_unhealthy = status == FAILED and health_of(alloc) is None and "batch" not in self.scope.kind
        self.report(alloc, status, healthy=False if is_unhealthy else None, event=event)

    def report(self, alloc: Allocation, status: str, *, healthy: bool | None = None, event: str = "Started") -> None:
        task = TaskState(
            state="running" if status == RUNNING else "dead",
            failed=status == FAILED,
            started_at=alloc.create_time if alloc.task_states or status == RUNNING else 0,
            finished_at=0 if status == RUNNING else self.now,
            events=(TaskEvent(type=event),),
        )
        update = Allocation(
            id=alloc.id,
            node_id=alloc.node_id,
            deployment_id=alloc.deployment_id,
            client_status=status,
            task_states={"t": task},
            deployment_status=None if healthy is None else AllocDeploymentStatus(healthy=healthy, timestamp=self.now),
        )
        self.write(clients.update_allocs(self.state, alloc.node_id, (update,), now=self.now, ids=self.ids))


def release_in(job: Job, group: str = "a") -> str:
    return job.group(group).tasks[0].env.get("RELEASE", "")


def health_of(alloc: Allocation) -> bool | None:
    return alloc.deployment_status.healthy if alloc.deployment_status else None
