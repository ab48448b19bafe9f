"""A group that joins the deployment of a system job late."""

import pytest

from orch.model.jobs.job import TaskGroup
from orch.model.jobs.policies import UpdateStrategy
from orch.model.nodes.node import Node
from orch.model.scheduling.deployment import Deployment
from orch.reconcile.node import reconcile_nodes
from orch.reconcile.view import NodeReconcileInput
from tests.reconcile.service_views import make_job


@pytest.mark.parametrize(("create_index", "deadline", "due"), [(20, 31, 132), (20, 0, 0), (0, 31, 0)])
def test_the_deadline_starts_at_once_in_a_deployment_that_is_stored_already(create_index, deadline, due):
    group = TaskGroup(name="api", count=1, update=UpdateStrategy(max_parallel=1, progress_deadline=deadline))
    view = NodeReconcileInput(
        job=make_job(0, group).changed(type="system"),
        now=101,
        seed="seed",
        ready=(Node(id="n0"),),
        deployment=Deployment(id="d", job_create_index=10, status="running", create_index=create_index),
    )
    assert reconcile_nodes(view).current_deployment.task_groups["api"].require_progress_by == due
