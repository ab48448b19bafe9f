"""What an endpoint has after an automatic revert: its range of replicas, and the cause of the failure."""

import pytest

from orch.core.job_state.state import job_state
from orch.core.state.rows.steps import finish
from orch.core.watchers import gc
from orch.core.watchers.deployment_calls import set_health
from orch.model.allocs.alloc import FAILED, TaskEvent
from orch.model.values import DAY
from orch.server.api.http.query import Query
from orch.server.api.summaries.job_lists import job_overview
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


@pytest.fixture
def reverted(monkeypatch):
    """A cluster whose endpoint `chat` serves again, after the replica of a release has raised an exception."""
    world = LoneReplica()
    world.submit(release("good", 2))
    with monkeypatch.context() as patch:
        patch.setattr(world, "_run_nodes", lambda: None)
        world.submit(release("bad", 2))
    (canary,) = (alloc for alloc in world.live("chat") if alloc.is_canary)
    world.write((set_health(world.state, canary.deployment_id, unhealthy=[canary.id], now=world.now, ids=world.ids),))
    world.report(canary, FAILED, TaskEvent(type="Terminated", exit_code=1), failed=True, exception="KeyError: 1")
    world.settle()
    return world


def test_the_exception_of_a_reverted_release_is_kept_until_the_next_release(reverted):
    def collected_state():
        reverted.now += DAY
        reverted.write(gc.collect(gc.FORCE, reverted.state, keep=gc.AT_ONCE, now=reverted.now, ids=reverted.ids))
        return job_state(reverted.state, reverted.job("chat"), reverted.now, with_exception=True)

    for _ in range(2):
        found = collected_state()
        assert found.cause == "the release of version 1 has failed: task 't': KeyError: 1"
    reverted.submit(release("better", 2))
    assert collected_state().cause == ""
    assert reverted.state.alloc(found.release.alloc_id) is None


def test_the_overview_has_a_reverted_release_until_the_next_release(reverted):
    (row,) = finish(job_overview(reverted.state, Query(), reverted.now))["Problems"]
    assert (row["Status"], row["HasFailedRelease"]) == ("running", True)
    assert row["Cause"].startswith("the release of version 1 has failed")
    reverted.submit(release("better", 2))
    assert finish(job_overview(reverted.state, Query(), reverted.now))["Problems"] == []
