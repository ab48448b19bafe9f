"""A model cluster that applies the reconciler's placements, stops and updates while nodes disconnect and reconnect.

It simulates the scheduler (every node has capacity), the node agents, the drainer and the deployment watcher, each in
its simplest correct form, so that whole histories can be driven through `reconcile_cluster`.
"""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import Final

from msgspec.structs import replace

from orch.model.allocs.alloc import (
    COMPLETE,
    FAILED,
    PENDING,
    RUN,
    RUNNING,
    STOP,
    UNKNOWN,
    Allocation,
    AllocDeploymentStatus,
    AllocState,
    DesiredTransition,
    TaskState,
)
from orch.model.jobs.job import Job
from orch.model.nodes.node import DISCONNECTED, DOWN, READY, DrainStrategy, Node
from orch.model.scheduling import deployment as deployments
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import MINUTE, SECOND
from orch.reconcile import reconcile_cluster
from orch.reconcile.changes import Placement, ReconcileResult
from orch.reconcile.reschedule import tracker_of_replacement
from orch.reconcile.view import (
    ClusterReconcileInput,
    NeededUpdates,
    VersionKey,
    is_outdated,
    tainted_nodes,
)

MAX_PASSES: Final = 400
"""A cluster that has not converged after this many evaluations never will."""


EVENTS: Final = ("job", "fail", "fail", "silent", "down", "back", "back", "drain", "pass", "pass", "pass", "wait")


class ModelCluster:
    """One service or batch job on a few nodes, with a simulated clock."""

    def __init__(self, job: Job, nodes: int = 5) -> None:
        self.now = 1_767_225_600 * SECOND
        self.job = job
        self.versions: dict[VersionKey, Job] = {(job.version, job.create_index): job}
        self.nodes = {f"n{number}": Node(id=f"n{number}", status=READY) for number in range(nodes)}
        self.allocs: dict[str, Allocation] = {}
        self.deployment: Deployment | None = None
        self.due: dict[str, int] = {}
        self.passes = 0

    # --- external events ------------------------------------------------------------------------------------

    def register(self, job: Job) -> None:
        """Submit a new version."""
        self.job = job.changed(
            version=self.job.version + 1,
            create_index=self.job.create_index,
            job_modify_index=self.job.job_modify_index + 1,
        )
        self.versions[self.job.version, self.job.create_index] = self.job

    def fail(self, alloc: Allocation) -> None:
        """Fail a task permanently. In a running deployment this marks the allocation unhealthy."""
        self._report(alloc, FAILED)
        if self._is_watched(alloc) and self.deployment is not None:
            self.deployment = replace(self.deployment, status=deployments.FAILED)

    def finish(self, allocs: Iterable[Allocation]) -> None:
        """Complete the allocations successfully."""
        for alloc in allocs:
            self._report(alloc, COMPLETE)

    def set_node(self, node_id: str, status: str, *, drains: bool = False) -> None:
        """Make a node disconnect, go down, reconnect or start to drain."""
        drain = DrainStrategy() if drains else None
        self.nodes[node_id] = replace(self.nodes[node_id], status=status, drain_strategy=drain)
        if drains:
            for alloc in self._on(node_id):
                self._store(replace(alloc, desired_transition=DesiredTransition(migrate=True)))

    # --- one evaluation ------------------------------------------------------------------------------------

    def evaluate(self, eval_id: str = "") -> ReconcileResult:
        """Run the reconciler and apply its result."""
        self.passes += 1
        view = ClusterReconcileInput(
            eval=Evaluation(id=eval_id or f"eval-{self.passes}", priority=50),
            job=self.job,
            job_id=self.job.id,
            namespace=self.job.namespace,
            now=self.now,
            seed=f"pass-{self.passes}",
            updates=self._needed_updates(),
            is_batch=self.job.type == "batch",
            deployment=self.deployment,
            allocs=tuple(self.allocs.values()),
            versions=dict(self.versions),
            tainted=tainted_nodes(self.allocs.values(), self.nodes.get),
        )
        result = reconcile_cluster(view)
        self._apply(result)
        return result

    def _needed_updates(self) -> NeededUpdates:
        outdated = (alloc.id for alloc in self.allocs.values() if is_outdated(alloc, self.job, self.versions))
        return NeededUpdates(destructive=frozenset(outdated))

    def _apply(self, result: ReconcileResult) -> None:
        self.deployment = result.deployment or self.deployment
        for update in result.deployment_updates:
            if self.deployment is not None and self.deployment.id == update.deployment_id:
                self.deployment = replace(self.deployment, status=update.status)
        for alloc in (*result.disconnect_updates, *result.reconnect_updates, *result.attribute_updates):
            self._store(alloc)
        for stop in result.stops:
            self._stop(self.allocs[stop.alloc.id], stop.client_status)
        names = dict(result.name_indexes)
        for replacement in result.destructive_updates:
            self._stop(replacement.stop, "")
        replacements = [
            Placement(name=update.name, group=update.group, previous=update.stop)
            for update in result.destructive_updates
        ]
        for placement in (*replacements, *result.places):
            group, previous = placement.group.name, placement.previous
            if previous is not None:
                name, names[group] = names[group].instead_of(placement.name, previous.index)
                placement = replace(placement, name=name)
            self._place(placement, result)
        for evals in result.followup_evals.values():
            self.due |= {evaluation.id: evaluation.wait_until for evaluation in evals}

    def _stop(self, alloc: Allocation, client_status: str) -> None:
        states = (*alloc.alloc_states, AllocState(value=client_status, time=self.now)) if client_status else ()
        self._store(
            replace(alloc, desired_status=STOP, client_status=client_status or alloc.client_status, alloc_states=states)
        )

    def _place(self, placement: Placement, result: ReconcileResult) -> None:
        """Place on any eligible node; disconnected and draining nodes are not eligible."""
        number = len(self.allocs)
        ready = [node.id for node in self.nodes.values() if node.status == READY and node.drain_strategy is None]
        if not ready:
            return
        stable = result.admissions[placement.group.name].stable
        job = stable if placement.is_downgrade and stable else self.job
        current = result.current_deployment if job is self.job else None
        previous = placement.previous
        tracker = None
        if previous is not None and placement.is_reschedule:
            tracker = tracker_of_replacement(previous, placement.group.reschedule_policy, self.now)
        alloc = Allocation(
            id=f"a{number:04}",
            namespace=job.namespace,
            name=placement.name,
            node_id=ready[number % len(ready)],
            job_id=job.id,
            job_version=job.version,
            job_create_index=job.create_index,
            task_group=placement.group.name,
            desired_status=RUN,
            client_status=PENDING,
            previous_allocation=previous.id if previous else "",
            deployment_id=current.id if current else "",
            deployment_status=AllocDeploymentStatus(canary=placement.is_canary) if current else None,
            reschedule_tracker=tracker,
            create_index=self.passes,
        )
        self._store(alloc)
        if previous is not None:
            self._store(replace(self.allocs[previous.id], next_allocation=alloc.id))
        if placement.is_canary and self.deployment is not None:
            self._count(placement.group.name, canary=alloc.id)

    # --- nodes and the deployment watcher ------------------------------------------------------------------

    def tick(self) -> None:
        """Agents of ready nodes start and stop allocations and report; the watcher updates the deployment."""
        self.now += SECOND
        for alloc in list(self.allocs.values()):
            node = self.nodes[alloc.node_id]
            if node.status != READY or alloc.is_client_terminal:
                continue
            if alloc.is_server_terminal:
                self._report(alloc, COMPLETE)
            elif alloc.client_status in (PENDING, UNKNOWN):
                self._report(alloc, RUNNING)
        self._watch()

    def _watch(self) -> None:
        deployment = self.deployment
        if deployment is None or deployment.status != deployments.RUNNING:
            return
        for alloc in list(self.allocs.values()):
            status = alloc.deployment_status
            if self._is_watched(alloc) and alloc.client_status == RUNNING and status and status.healthy is None:
                self._store(replace(alloc, deployment_status=replace(status, healthy=True)))
                self._count(alloc.task_group, healthy=1)
        for name, state in (self.deployment or deployment).task_groups.items():
            healthy = [self.allocs[alloc_id].client_status == RUNNING for alloc_id in state.placed_canaries]
            if state.desired_canaries and not state.promoted and sum(healthy) >= state.desired_canaries:
                self._count(name, promoted=True)

    def _count(self, group: str, *, healthy: int = 0, canary: str = "", promoted: bool = False) -> None:
        assert self.deployment is not None
        state = self.deployment.task_groups.get(group)
        if state is None:
            return
        state = replace(
            state,
            healthy_allocs=state.healthy_allocs + healthy,
            placed_canaries=(*state.placed_canaries, canary) if canary else state.placed_canaries,
            promoted=state.promoted or promoted,
        )
        self.deployment = replace(self.deployment, task_groups={**self.deployment.task_groups, group: state})

    def _is_watched(self, alloc: Allocation) -> bool:
        return self.deployment is not None and self.deployment.is_active and alloc.deployment_id == self.deployment.id

    def _report(self, alloc: Allocation, status: str) -> None:
        ended = status in (COMPLETE, FAILED)
        task = TaskState(
            state="dead" if ended else "running",
            failed=status == FAILED,
            started_at=self.now,
            finished_at=self.now if ended else 0,
        )
        self._store(replace(alloc, client_status=status, task_states={"main": task}, followup_eval_id=""))

    def _store(self, alloc: Allocation) -> None:
        self.allocs[alloc.id] = alloc

    def _on(self, node_id: str) -> list[Allocation]:
        return [alloc for alloc in self.allocs.values() if alloc.node_id == node_id and not alloc.is_terminal]

    # --- convergence ---------------------------------------------------------------------------------------

    def settle(self) -> None:
        """Evaluate and advance the clock to the next follow-up evaluation until nothing is left to do."""
        for _ in range(MAX_PASSES):
            result = self.evaluate()
            self.tick()
            if not _does_something(result):
                if not self.due:
                    return
                eval_id, at = min(self.due.items(), key=lambda item: (item[1], item[0]))
                del self.due[eval_id]
                self.now = max(self.now, at)
                self.evaluate(eval_id)
                self.tick()
        raise AssertionError(f"still not calm after {MAX_PASSES} evaluations")

    def running(self, group: str) -> list[Allocation]:
        """The running allocations whose desired status is `run`."""
        return [
            alloc
            for alloc in self.allocs.values()
            if alloc.task_group == group and alloc.desired_status == RUN and alloc.client_status == RUNNING
        ]


def _does_something(result: ReconcileResult) -> bool:
    return any(
        (
            result.places, result.stops, result.destructive_updates, result.in_place_updates, result.deployment,
            result.deployment_updates, result.disconnect_updates, result.reconnect_updates,
        )
    )  # fmt: skip


def disturb(cluster: ModelCluster, draw: Random, jobs: Iterable[Job]) -> str:
    """Apply one random event and return its description."""
    node_id = draw.choice(sorted(cluster.nodes))
    match draw.choice(
        ["job", "fail", "fail", "silent", "down", "back", "back", "drain", "pass", "pass", "pass", "wait"]
    ):
        case "job":
            cluster.register(draw.choice(list(jobs)))
            return f"version {cluster.job.version}"
        case "fail":
            running = [alloc for alloc in cluster.allocs.values() if alloc.client_status == RUNNING]
            if running:
                victim = draw.choice(running)
                cluster.fail(victim)
                return f"{victim.id} fails"
            return "nothing to fail"
        case "silent":
            cluster.set_node(node_id, DISCONNECTED)
            return f"{node_id} falls silent"
        case "down":
            cluster.set_node(node_id, DOWN)
            return f"{node_id} goes down"
        case "back":
            cluster.set_node(node_id, READY)
            return f"{node_id} is back"
        case "drain":
            cluster.set_node(node_id, READY, drains=True)
            return f"{node_id} drains"
        case "wait":
            cluster.now += draw.choice([MINUTE, 10 * MINUTE])
            return "time passes"
    cluster.evaluate()
    cluster.tick()
    return "evaluation"
