"""What the servers make of a hold and of an extension. `StateWorld` also checks the state after each write."""

from dataclasses import replace

import pytest

from orch.core.job_state.state import job_state
from orch.core.scheduling.views.view import ClusterView
from orch.core.scheduling.waiting.reservation import expected_end
from orch.model.allocs.alloc import FAILED
from orch.model.command import WebhookUpsert
from orch.model.errors import BadRequest, Conflict, UserError
from orch.model.jobs.webhook import Webhook
from orch.model.values import HOUR, MINUTE
from tests.guarantees.states import HELD, KINDS, KindScope, StateWorld, violation_of
from tests.support.cases import cases
from tests.support.checker.actions import play
from tests.support.checker.scopes import JOB, Scope

HELD_KINDS = ("held script", "held gang")


class LimitedScope(KindScope):
    def _group(self, name, release, count):
        return super()._group(name, release, count) | {"MaxRunDuration": 2 * HOUR}


def started(kind, **fields):
    return play(StateWorld(replace(KINDS[kind], **fields)), "tick")


def limited(most=0):
    world = play(StateWorld(LimitedScope(kind="batch", count=1, attempts=0, fields={"Orch": HELD})), "tick")
    world.ask("namespace.upsert", Namespace={"Name": "default", "Policy": {"MaxRunDuration": most}}, SetsPolicy=True)
    return world


def fail(world):
    """The first allocation fails, and the others join its hold."""
    for number in range(len(world.running())):
        world.hold(world.running()[number])
    world.settle()
    return world


def shown(world, job_id=JOB):
    return job_state(world.state, world.state.job("default", job_id), world.now)


def extend(world, duration):
    world.ask("job.extend", JobID=JOB, Duration=duration)


@pytest.mark.parametrize("kind", HELD_KINDS)
@pytest.mark.parametrize("end", ["halt", "stop a[0]", "drain {node}", "preempt {node}", "down {node}", "its time"])
def test_any_end_of_a_hold_leaves_the_original_failure(kind, end):
    world = play(fail(started(kind)), "elect", "tick")
    during, allocs = shown(world), world.allocs()
    assert (during.state, during.cause, during.exit_code, during.is_finished) == ("held", "exited with code 3", 3, True)
    if end == "its time":
        world.end(allocs[-1], FAILED)
    else:
        play(world, end.format(node=world.node_ids.index(allocs[-1].node_id) + 1))
    after = shown(play(world, "tick", "tick"))
    assert (after.state, after.cause, after.exit_code, after.is_finished) == ("failed", during.cause, 3, True)
    assert world.job.status == "dead" and len(world.allocs()) == len(allocs) and not world.running()


def test_a_gang_is_held_only_once_every_member_is():
    world = started("held gang")
    world.hold(world.allocs()[0])
    assert [alloc.desired_transition.hold for alloc in world.allocs()] == [None, True]
    assert shown(world).state == "running"


def test_a_gang_whose_other_host_has_died_is_not_held_but_starts_again():
    world = started("held gang", cpu=3000, nodes=3)
    first, second = world.allocs()
    world.hold(first)
    play(world, f"down {world.node_ids.index(second.node_id) + 1}", "tick", "tick")
    assert shown(world).state == "running" and {alloc.gang.number for alloc in world.running()} == {2}


def test_a_hold_counts_against_the_quota():
    world = fail(started("held script", quota_cpu=2000))
    world.ask("job.register", Job=Scope(kind="batch").job("good", 1) | {"ID": "next"})
    assert shown(play(world, "tick"), "next").state == "queued"
    assert shown(play(world, "halt", "tick", "tick"), "next").state == "running"


def test_dependants_and_webhooks_get_the_failure_at_once_and_only_once():
    world = started("held script", fields={"Orch": HELD})
    world.write([WebhookUpsert(webhook=Webhook(namespace="default", name="team", url="http://127.0.0.1:9"))])
    world.ask("job.register", Job=world.scope.job("good", 1) | {"Orch": HELD | {"Notify": ["team"]}})
    dependant = Scope(kind="batch", cpu=100).job("good", 1) | {"Orch": {"After": [JOB]}}
    world.ask("job.register", Job=dependant | {"ID": "early"})
    fail(play(world, "tick"))
    world.ask("job.register", Job=dependant | {"ID": "late"})
    for name in ("early", "late"):
        assert shown(world, name).cause == f'dependency "{JOB}" failed: exited with code 3'
    notices = list(world.state.rows("notifications").values())
    assert [(notice.event, notice.exit_code) for notice in notices] == [("failed", 3)]
    play(world, f"preempt {world.node_ids.index(world.running()[0].node_id) + 1}", "tick", "tick")
    assert world.job.status == "dead" and list(world.state.rows("notifications").values()) == notices


@pytest.mark.parametrize("seed", [107, 110, 128, 148])
def test_a_member_that_joins_the_hold_late_confirms_the_failure(seed):
    assert violation_of(seed, "held gang") == ""


def test_a_new_version_runs_after_a_hold():
    world = play(fail(started("held script")), "submit good", "tick", "tick")
    assert shown(world).state == "running" and len(world.allocs()) == 2


def test_a_detached_shell_is_held_but_has_not_ended():
    state = shown(started("detached shell"))
    assert (state.state, state.exit_code, state.is_finished) == ("held", None, False)


@pytest.mark.parametrize("kind", [*HELD_KINDS, "detached shell"])
def test_random_walks_agree_with_the_model(kind):
    assert [violation for seed in range(8) if (violation := violation_of(seed, kind))] == []


@cases(
    "fields, error",
    rescheduled=({"attempts": 1}, "cannot be combined with rescheduling"),
    several=({"count": 2}, "runs once or as a gang"),
    negative=({"fields": {"Orch": {"Run": {"Script": {"KeepOnFailure": -1}}}}}, "must be from 0 to"),
)
def test_a_job_that_cannot_be_held_is_rejected(fields, error):
    with pytest.raises(UserError, match=error):
        started("held script", **fields)


def test_an_extension_outlasts_the_leader_and_a_replacement_and_is_known_to_schedulers():
    world = limited()
    before = shown(world).deadline
    extend(world, HOUR)
    extend(world, HOUR)
    assert shown(play(world, "elect")).deadline == before + 2 * HOUR and world.job.version == 0
    (replacement,) = play(world, "stop a[0]", "tick").running()
    view = ClusterView()
    view.apply(world.store.view_delta(0))
    assert shown(world).deadline == expected_end(view, replacement, world.now) == replacement.create_time + 4 * HOUR


def test_an_extension_stays_within_the_maximum_of_the_team():
    world = limited(most=3 * HOUR)
    with pytest.raises(BadRequest, match=r"at most 3h0m0s \(max_run_duration\), .* extended by at most 1h0m0s"):
        extend(world, 2 * HOUR)
    extend(world, HOUR)
    with pytest.raises(BadRequest, match="can be extended no further"):
        extend(world, MINUTE)


def test_the_extension_of_a_hold_raises_the_time_limit_only_as_far_as_needed():
    world = fail(limited(most=3 * HOUR))
    assert shown(world).deadline == world.now + HOUR
    extend(world, 30 * MINUTE)
    assert world.running()[0].desired_transition.time_limit == 2 * HOUR
    extend(world, HOUR)
    assert shown(world).deadline == world.now + 150 * MINUTE
    with pytest.raises(BadRequest, match="can be extended by at most 2"):
        extend(world, HOUR)


@cases(
    "actions, duration, kind, error",
    stopped=(["halt"], HOUR, Conflict, "has ended"),
    finished=(["finish a[0]"], HOUR, Conflict, "has ended"),
    queued=(["submit nowhere", "tick"], HOUR, Conflict, "is queued"),
    node_away=(["busy", "down {node}"], HOUR, Conflict, "is unreachable"),
    zero=([], 0, BadRequest, "must be longer than 0"),
    huge=([], 2**62, BadRequest, "at most"),
)
def test_an_impossible_extension_says_why(actions, duration, kind, error):
    world = limited()
    node = world.node_ids.index(world.running()[0].node_id) + 1
    play(world, *(action.format(node=node) for action in actions))
    with pytest.raises(kind, match=error):
        extend(world, duration)


@cases("kind, error", unlimited=("script", "has no time limit"), service=("rolling", "is a service job"))
def test_only_a_time_limit_can_be_extended(kind, error):
    with pytest.raises(BadRequest, match=error):
        extend(started(kind), HOUR)
