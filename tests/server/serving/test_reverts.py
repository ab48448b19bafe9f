"""Which range of replicas an endpoint has after an automatic revert."""

from orch.core.watchers.deployment_calls import set_health
from tests.server.lone_replica import LoneReplica
from tests.support.cases import cases
from tests.support.virtual_cluster import job


def release(code, most):
    document = job("chat", Meta={"code": code}, Orch={"Endpoint": {"MinReplicas": 1, "MaxReplicas": most}})
    document["TaskGroups"][0]["Networks"] = [{"Mode": "host"}]
    return document


@cases("has_succeeded", after_the_ranges_deployment=True, during_the_ranges_deployment=False)
def test_a_revert_keeps_the_range_that_was_set_last(has_succeeded, monkeypatch):
    world = LoneReplica()
    world.submit(release("good", 2))
    if has_succeeded:
        world.submit(release("good", 4))
    monkeypatch.setattr(world, "_run_nodes", lambda: None)  # the node reports no more health
    world.submit(release("good", 4))
    assert world.job("chat").stable == has_succeeded

    world.submit(release("bad", 4))
    trial = world.state.latest_deployment("default", "chat")
    canaries = trial.task_groups[world.job("chat").task_groups[0].name].placed_canaries
    world.write((set_health(world.state, trial.id, unhealthy=canaries, now=world.now, ids=world.ids),))
    reverted = world.job("chat")
    assert (reverted.meta["code"], reverted.endpoint.max_replicas) == ("good", 4)
