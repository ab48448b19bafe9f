"""Builds the records of the allocations that `placing.py` has found nodes for."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, final

from msgspec.structs import replace

from orch.core.scheduling.ask import Grant
from orch.core.scheduling.feasibility.feasible import ready_nodes
from orch.core.scheduling.job_versions import Version
from orch.core.scheduling.views.view import ClusterView
from orch.model.allocs.alloc import PENDING, RUN, Allocation, AllocDeploymentStatus, AllocMetric, NodeScore
from orch.model.allocs.exit_rules import REQUEUE, rule_of
from orch.model.jobs.job import TaskGroup
from orch.reconcile.changes import Placement
from orch.reconcile.names import NameIndex
from orch.reconcile.reschedule import tracker_of_replacement

OK: Final = "ok"


@final
class NewAllocs:
    """The IDs, names and shared fields of one attempt's allocations."""

    def __init__(self, eval_id: str, view: ClusterView, alloc_ids: Iterator[str], now: int) -> None:
        self._eval_id, self._view, self._alloc_ids, self._now = eval_id, view, alloc_ids, now
        self._models: dict[tuple[str, int], Allocation] = {}
        self.names: dict[str, NameIndex] = {}
        """The names in use, by group."""

    def build(
        self, missing: Placement, version: Version, group: TaskGroup, row: int, grant: Grant, score: NodeScore
    ) -> Allocation:
        model, node, previous = self._model(version, group), self._view.nodes[row], missing.previous
        assert node is not None and model.metrics is not None
        alloc = replace(
            model,
            id=next(self._alloc_ids),
            name=self._name(missing),
            node_id=node.id,
            node_name=node.name,
            allocated_resources=grant.resources,
            metrics=replace(model.metrics.unpacked(), score_meta_data=(replace(score, node_id=node.id),)),
        )
        if missing.is_canary and version.deployment_id:
            alloc = replace(alloc, deployment_status=AllocDeploymentStatus(canary=True))
        if previous is None:
            return alloc
        tracker, is_requeue = None, missing.is_reschedule and rule_of((previous,)) == REQUEUE
        if is_requeue:
            tracker = previous.reschedule_tracker and replace(previous.reschedule_tracker, last_reschedule=OK)
        elif missing.is_reschedule:
            tracker = tracker_of_replacement(previous, group.reschedule_policy, self._now)
        return replace(
            alloc, previous_allocation=previous.id, reschedule_tracker=tracker, requeues=previous.requeues + is_requeue
        )

    def _model(self, version: Version, group: TaskGroup) -> Allocation:
        """The fields that all new allocations of a group share."""
        job = version.job
        model = self._models.get((group.name, job.version))
        if model is None:
            candidates = ready_nodes(self._view, job)
            model = self._models[(group.name, job.version)] = Allocation(
                namespace=job.namespace,
                eval_id=self._eval_id,
                job_id=job.id,
                job_version=job.version,
                job_create_index=job.create_index,
                task_group=group.name,
                metrics=AllocMetric(
                    nodes_evaluated=candidates.count,
                    nodes_in_pool=candidates.count,
                    nodes_available=candidates.by_datacenter,
                    node_pool=job.node_pool,
                ),
                desired_status=RUN,
                client_status=PENDING,
                deployment_id=version.deployment_id,
            )
        return model

    def _name(self, missing: Placement) -> str:
        """The requested name, unless that name is a duplicate and another name is free (R-2371)."""
        names = self.names.get(missing.group.name)
        if names is None or missing.previous is None or missing.is_canary:  # a canary shares its slot's name
            return missing.name
        name, self.names[missing.group.name] = names.instead_of(missing.name, missing.previous.index)
        return name
