"""When a stopped allocation whose node cannot report its exit counts as lost."""

from msgspec.structs import replace

from orch.core.scheduling.generic import attempt_generic
from orch.model.values import DAY, HOUR, MINUTE
from tests.core.scheduling.scenes import job, node, scene, sized
from tests.support.broker_cluster import make_alloc
from tests.support.cases import cases

STOPPED = make_alloc("0", "n1", desired_status="stop", client_status="running")
SINGLE = {"Disconnect": {"Replace": False}}
SELF_STOPPING = {"Disconnect": {"Replace": False, "StopOnClientAfter": HOUR}}


def attempted(group, nodes, alloc=STOPPED, *, now):
    """Whether the allocation is marked as lost, and the times of the further evaluations."""
    attempt = attempt_generic(*scene(job(sized(count=0, **group)), *nodes, alloc), now=now, seed="s")
    lost = [one for ones in attempt.plan.node_update.values() for one in ones if one.client_status == "lost"]
    return bool(lost), [evaluation.wait_until for evaluation in attempt.blocked]


@cases(
    "group, nodes, alloc, is_lost",
    down_node=({}, [node(1, "down")], STOPPED, True),
    deleted_node=({}, [], STOPPED, True),
    ready_node=({}, [node(1)], STOPPED, False),
    disconnected_node=({}, [node(1, "disconnected")], STOPPED, False),
    reported_exit=({}, [node(1, "down")], replace(STOPPED, client_status="complete"), False),
    single_copy=(SINGLE, [node(1, "down")], STOPPED, False),
    single_copy_on_a_deleted_node=(SINGLE, [], STOPPED, True),
    single_copy_that_its_node_has_stopped=(SELF_STOPPING, [node(1, "down")], STOPPED, True),
    such_a_copy_on_a_ready_node=(SELF_STOPPING, [node(1)], STOPPED, False),
    such_a_copy_after_its_exit=(SELF_STOPPING, [node(1, "down")], replace(STOPPED, client_status="complete"), False),
)
def test_a_day_after_the_stop_with(group, nodes, alloc, is_lost):
    assert attempted(group, nodes, alloc, now=DAY) == (is_lost, [])


def test_a_single_copy_is_awaited_until_its_node_must_have_stopped_the_copy():
    nodes = [node(1, "down")]
    is_lost, (end,) = attempted(SELF_STOPPING, nodes, now=1)
    assert not is_lost and HOUR < end < HOUR + 10 * MINUTE
    assert attempted(SELF_STOPPING, nodes, now=end - 1) == (False, [end])
    assert attempted(SELF_STOPPING, nodes, now=end) == (True, [])


@cases(
    "group",
    single_copy_that_runs_on=SINGLE,
    copy_that_may_have_a_successor={"Disconnect": {"Replace": True, "StopOnClientAfter": HOUR}},
)
def test_no_time_is_set_for_a(group):
    assert attempted(group, [node(1, "disconnected")], now=1) == (False, [])


def test_the_evaluation_at_the_end_of_the_wait_counts_even_on_a_clock_that_is_behind():
    bundle, view = scene(job(sized(count=0, **SELF_STOPPING)), node(1, "down"), STOPPED)
    (timeout,) = attempt_generic(bundle, view, now=1, seed="s").blocked
    (stopped,) = attempt_generic(replace(bundle, eval=timeout), view, now=1, seed="s").plan.node_update["n1"]
    assert stopped.client_status == "lost"


def test_one_evaluation_of_the_jobs_namespace_ends_the_earliest_wait():
    nodes = replace(node(1, "down"), status_updated_at=3600), node(2, "down")
    allocs = [replace(STOPPED, id=name, node_id=name, namespace="team") for name in ("n1", "n2")]
    rows = job(sized(count=0, **SELF_STOPPING), Namespace="team"), *nodes, *allocs
    (timeout,) = attempt_generic(*scene(*rows, namespace="team"), now=1, seed="s").blocked
    assert (timeout.namespace, timeout.job_id) == ("team", "web") and HOUR < timeout.wait_until < 2 * HOUR
