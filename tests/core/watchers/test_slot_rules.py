"""What a slot's earlier allocations decide: what is collected, which successor waits, and which report evaluates."""

from msgspec.structs import replace

from orch.core.watchers import clients
from orch.core.watchers.retention import Retention
from orch.core.watchers.successors import awaited, is_new
from orch.model.allocs.alloc import DesiredTransition, StartHistory, TaskState
from orch.model.allocs.slots import SURPLUS_DESCRIPTION
from orch.model.command import ApplyPlanResults
from orch.model.scheduling.evaluation import NODE_UPDATE, RECONNECT
from tests.support.cases import cases
from tests.support.given_state import (
    HEALTHY,
    HEALTHY_CANARY,
    UNHEALTHY,
    after,
    deployment,
    group,
    state_of,
    store_of,
    version,
)
from tests.support.state_commands import make_alloc, make_eval, make_node

ROLLING = group(Update={"MaxParallel": 1})
WAITING = deployment("failed", lacks_capacity=True)
SYSTEM = version(1, kind="system")


def ended(alloc_id="a", **fields):
    return make_alloc(alloc_id, desired_status="stop", client_status="complete", **fields)


def on_deleted_nodes(*fields):
    return [ended(f"a{at}", node_id=f"deleted{at}", create_index=at, **one) for at, one in enumerate(fields)]


REPLACED = ended(deployment_id="d", deployment_status=HEALTHY, next_allocation="b")


@cases(
    "job, rows, kept",
    sysbatch_on_a_deleted_node=(version(1, kind="sysbatch"), on_deleted_nodes({}), ["a0"]),
    service_without_deployments=(version(1), [ended(), ended("b", name="web.api[2]")], ["a"]),
    service_with_an_empty_update_block=(version(1, group(Update={"MaxParallel": 0})), [ended()], ["a"]),
    first_version_without_deployments=(version(0), [ended()], []),
    removed_group=(version(1), [ended(task_group="db")], []),
    earlier_version_of_a_stable_service=(version(1, ROLLING, stable=True), [ended()], []),
    rejected_group=(version(1, ROLLING, stable=True, rejected=("api",)), [ended()], ["a"]),
    one_witness_of_each_version_and_health=(
        SYSTEM,
        [deployment(), *on_deleted_nodes({}, {}, {"job_version": 1}, {"deployment_status": UNHEALTHY})],
        ["a1", "a2", "a3"],
    ),
    witness_beside_a_present_node=(SYSTEM, [deployment(), *on_deleted_nodes({}), ended(create_index=9)], ["a", "a0"]),
    stable_system_job=(SYSTEM.changed(stable=True), [deployment(), *on_deleted_nodes({})], []),
    system_job_without_deployments=(SYSTEM, on_deleted_nodes({}), []),
    end_that_sets_a_deadline=(version(0), [deployment(), REPLACED], ["a"]),
    end_of_an_unhealthy_allocation=(version(0), [deployment(), replace(REPLACED, deployment_status=UNHEALTHY)], []),
    deployment_that_may_resume=(version(0), [WAITING, REPLACED], ["a"]),
    deployment_that_cannot_resume=(version(0, Stop=True), [WAITING, REPLACED], []),
    failed_deployment=(version(0), [deployment("failed"), REPLACED], []),
)
def test_garbage_collection_with(job, rows, kept):
    state = state_of(job, make_node(), *rows)
    assert sorted(alloc.id for alloc in state.allocs() if Retention(state).keeps_alloc(alloc, job)) == kept


SINGLE = version(0, group(Disconnect={"Replace": False}))
STOPPING = make_alloc("old", desired_status="stop", client_status="running")
NODES = make_node(), make_node("n2")


@cases(
    "job, old, fields, level, held_for",
    single_copy=(SINGLE, STOPPING, {}, 5, ("old",)),
    ordinary_service=(version(0), STOPPING, {}, 5, ()),
    system_job=(SINGLE.changed(type="system"), STOPPING, {}, 5, ()),
    stop_by_an_operator=(SINGLE, replace(STOPPING, desired_transition=DesiredTransition(reason="stopped")), {}, 5, ()),
    canary=(SINGLE, STOPPING, {"deployment_status": HEALTHY_CANARY}, 5, ()),
    level_4=(SINGLE, STOPPING, {}, 4, ()),
)
def test_hold_of_a_successor_with(job, old, fields, level, held_for):
    plan = ApplyPlanResults(job=job, allocs_updated=(make_alloc("new", node_id="n2", **fields),))
    assert after(store_of(job, old, *NODES, level=level), plan).alloc("new").held_for == held_for


STARTED = {"main": TaskState(state="pending")}
HELD = {"held_for": ("collected", "old"), "task_states": STARTED}


@cases(
    "job, old, fields, waits",
    predecessor_on_another_node=(version(0), STOPPING, {"previous_allocation": "old"}, True),
    predecessor_on_the_same_node=(version(0), STOPPING, {"previous_allocation": "old", "node_id": "n1"}, False),
    namesake_on_the_same_node=(version(0), STOPPING, {"node_id": "n1"}, True),
    predecessor_has_exited=(version(0), ended("old"), {"previous_allocation": "old"}, False),
    successor_on_a_disconnected_node=(version(0), STOPPING, {"client_status": "unknown"}, True),
    successor_has_reported=(version(0), STOPPING, {"task_states": STARTED}, False),
    hold=(SINGLE, STOPPING, HELD, True),
    hold_for_a_predecessor_on_the_node=(
        SINGLE,
        STOPPING,
        {**HELD, "previous_allocation": "old", "node_id": "n1"},
        False,
    ),
    hold_after_the_exit=(SINGLE, ended("old"), HELD, False),
    hold_of_a_stopped_successor=(SINGLE, STOPPING, {**HELD, "desired_status": "stop"}, False),
)
def test_a_successor_is_withheld_with(job, old, fields, waits):
    new = make_alloc("new", **{"node_id": "n2", "create_index": 9, **fields})
    assert awaited(state_of(job, old, new, *NODES), new) == (old if waits else None)


def test_a_stopped_allocation_is_not_new():
    assert is_new(make_alloc("a")) and not is_new(make_alloc("a", desired_status="stop"))


def report(state, status="running", **fields):
    update = make_alloc("a", client_status=status, **fields)
    (command,) = clients.update_allocs(state, "n1", (update,), now=5, ids=lambda: "new")
    return command


REPAIR, SURPLUS = make_alloc("a", previous_allocation="old"), ended("old", desired_description=SURPLUS_DESCRIPTION)
LOST = make_alloc("a", desired_status="stop", client_status="lost", followup_eval_id="f")


@cases(
    "rows, status, triggers",
    start_of_a_repair=([version(0), REPAIR, SURPLUS], "running", [NODE_UPDATE]),
    repair_of_a_collected_copy=([version(0), REPAIR], "running", [NODE_UPDATE]),
    repair_that_is_still_pending=([version(0), REPAIR, SURPLUS], "pending", []),
    repair_that_ran_before=([version(0), replace(REPAIR, client_status="running"), SURPLUS], "running", []),
    ordinary_replacement=([version(0), REPAIR, ended("old")], "running", []),
    first_allocation=([version(0), make_alloc("a")], "running", []),
    repair_of_a_batch_job=([version(0, kind="batch"), REPAIR, SURPLUS], "running", []),
    repair_of_a_purged_job=([REPAIR], "running", []),
    reconnect=([version(0), make_alloc("a", client_status="unknown")], "running", [RECONNECT]),
    lost_allocation_that_is_awaited=([version(0), LOST, make_eval("f")], "running", [RECONNECT]),
    lost_allocation_after_the_wait=([version(0), LOST, make_eval("f", status="complete")], "running", []),
    lost_allocation_without_a_wait=([version(0), LOST], "running", []),
    lost_and_replaced=([version(0), replace(LOST, next_allocation="b"), make_eval("f")], "running", []),
    other_allocation_with_a_followup=(
        [version(0), make_alloc("a", followup_eval_id="f"), make_eval("f")],
        "running",
        [],
    ),
)
def test_evaluations_after_the_report_of_a(rows, status, triggers):
    assert [one.triggered_by for one in report(state_of(make_node(), *rows), status).evals] == triggers


WITH_HISTORY = {"main": TaskState(history=StartHistory()), "other": TaskState()}


def test_the_history_of_starts_is_stored():
    (written,) = report(state_of(version(0), make_node(), make_alloc("a")), task_states=WITH_HISTORY).alloc
    assert written.task_states == WITH_HISTORY


def test_a_repeated_final_report_keeps_the_time_of_the_first():
    stored = ended(task_states=WITH_HISTORY, modify_time=1)
    (written,) = report(state_of(version(0), make_node(), stored), "complete", task_states=WITH_HISTORY).alloc
    assert written.modify_time == 1


def test_each_group_of_each_namesake_keeps_its_own_witness():
    job = version(1, group(), group("db"), kind="system")
    rows = []
    for namespace in ("default", "team"):
        rows += [job.changed(namespace=namespace), replace(deployment(id=namespace), namespace=namespace)]
        for name in ("api", "db"):
            fields = {"namespace": namespace, "task_group": name, "name": f"web.{name}[0]"}
            rows.append(ended(f"{namespace}-{name}", node_id="deleted", **fields))
    state = state_of(*rows)
    retention = Retention(state)
    assert [retention.keeps_alloc(alloc, state.job(alloc.namespace, "web")) for alloc in state.allocs()] == [True] * 4


def test_the_start_of_a_repair_evaluates_the_service_and_not_its_namesake():
    rows = version(0, kind="batch"), version(0, Namespace="team"), replace(REPAIR, namespace="team")
    assert [one.namespace for one in report(state_of(make_node(), *rows)).evals] == ["team"]


def test_the_start_of_a_gangs_member_evaluates_nothing():
    assert report(state_of(make_node(), version(0, Orch={"Gang": True}), REPAIR)).evals == ()
