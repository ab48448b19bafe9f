"""A podman task with `memory_reservation` avoids the nodes whose kernel ignores it."""

from orch.model.spec.intake.implied import SOFT_MEMORY_LIMIT
from orch.model.spec.intake.prepare import prepare
from tests.support.cases import cases


@cases("config, is_constrained", with_a_reservation=({"memory_reservation": "20m"}, True), without=({}, False))
def test_the_constraint_of_a_podman_task(config, is_constrained):
    task = {"Name": "t", "Driver": "podman", "Config": {"image": "a", **config}}
    (group,) = prepare({"ID": "web", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}).job.task_groups
    assert (SOFT_MEMORY_LIMIT in group.constraints) == is_constrained
