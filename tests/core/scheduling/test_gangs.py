"""Gangs in a cluster on virtual time."""

import pytest
from msgspec.structs import replace

from orch.core.broker.verify import verify_plan
from orch.core.operations import Context
from orch.core.operations.dry_run import prepare_run
from orch.core.scheduling.explanation.report import report_placement
from orch.core.scheduling.generic import attempt_generic
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.rows.steps import finish
from orch.core.state.workloads.bundles import eval_bundle
from orch.core.state.workloads.holds import GANG, failure_of, held_jobs
from orch.core.watchers import clients
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import SECOND
from tests.support.batch_world import HOUR, BatchWorld, group

WHOLE_NODE = 3500
LONG = {"run_for": "1h"}


def _view(world: BatchWorld) -> ClusterView:
    view = ClusterView()
    view.apply(world.store.view_delta(0))
    return view


def _attempts(world: BatchWorld, job_id: str = "gang") -> list[int]:
    return [one.gang.number for one in world.live(job_id)]


def test_gang_holds_nothing_until_all_groups_fit() -> None:
    world = BatchWorld(3)
    world.submit("other", group(1, cpu=WHOLE_NODE))
    world.wait(2)
    world.submit("gang", group(1, "chief", cpu=WHOLE_NODE), group(2, "worker", cpu=WHOLE_NODE), Gang=True)
    world.wait(2)
    assert world.allocs("gang") == []
    ((job, held),) = finish(held_jobs(world.store.snapshot()))
    assert (job.status, held.kind) == ("pending", GANG)
    assert job.status_description == "waiting until all 3 gang members fit at once"
    world.wait(10)
    chief, *workers = world.live("gang")
    (port,) = chief.allocated_resources.shared.ports
    assert (chief.gang.master_addr, chief.gang.master_port, chief.gang.size) == (port.host_ip, port.value, 3)
    assert [one.gang for one in workers] == [chief.gang] * 2
    world.wait(20)
    assert (world.job("gang").status, failure_of(world.store.snapshot(), world.job("gang"))) == ("dead", "")


def test_applier_rejects_the_whole_plan_if_one_node_does_not_fit() -> None:
    world = BatchWorld(2)
    world.submit("gang", group(2, cpu=WHOLE_NODE), Gang=True)
    view = _view(world)
    evaluation = Evaluation(id="e", namespace="default", job_id="gang", type="batch")
    plan = attempt_generic(eval_bundle(world.store.snapshot(), evaluation), view, now=world.now, seed="s").plan
    assert len(verify_plan(world.store.snapshot(), plan).node_allocation) == 2
    world.ask("node.eligibility", NodeID=next(iter(plan.node_allocation)), Eligibility="ineligible")
    result = verify_plan(world.store.snapshot(), plan)
    assert not result.node_allocation and result.refresh_index


def test_most_constrained_group_of_a_gang_gets_its_node() -> None:
    world = BatchWorld(2)
    for number in (1, 2):
        pinned = {"Constraints": [{"LTarget": "${attr.rack}", "Operand": "=", "RTarget": f"r{number}"}]}
        world.submit(f"gang{number}", group(1, "big", cpu=3600), group(1, "pinned", cpu=1000, more=pinned), Gang=True)
        world.wait(2)
        assert {one.task_group: one.node_name for one in world.live(f"gang{number}")}["pinned"] == f"fake-{number}"
        world.wait(20)


def test_gang_within_picks_the_fullest_datacenter_that_fits() -> None:
    world = BatchWorld(7)  # dc2 has three nodes; dc1 and dc3 have two
    within = {"Gang": True, "GangWithin": "${node.datacenter}"}
    for name, count in (("a", 2), ("b", 3), ("c", 2), ("d", 2)):
        world.submit(name, group(count, cpu=WHOLE_NODE, **LONG), **within)
        world.wait(2)
    assert [len(world.live(name)) for name in "abcd"] == [2, 3, 2, 0]
    assert world.job("d").status_description.endswith("within one value of ${node.datacenter}")


@pytest.mark.parametrize("attribute", ["${attr.rack}", "${meta.missing}"])
def test_gang_within_reports_why_no_value_fits(attribute: str) -> None:
    world = BatchWorld(3)
    world.submit("gang", group(2, cpu=WHOLE_NODE), Gang=True, GangWithin=attribute)
    world.wait(2)
    (blocked,) = world.store.snapshot().blocked_evals_by_job("default", "gang")
    assert f"{attribute} is the same for the whole gang" in blocked.failed_tg_allocs["g"].constraint_filtered


def test_failure_restarts_then_reschedules_then_fails_the_whole_gang() -> None:
    policies = {
        "RestartPolicy": {"Attempts": 1, "Delay": 20 * SECOND, "Interval": HOUR, "Mode": "fail"},
        "ReschedulePolicy": {"Attempts": 1, "Delay": 40 * SECOND, "Interval": HOUR, "DelayFunction": "constant"},
    }
    world = BatchWorld(3)
    world.submit("gang", group(2, more=policies, kill_after="5s", **LONG), Gang=True)
    world.submit("next", After=["gang"])
    world.wait(3)
    for number, delay in ((2, 20), (3, 40), (4, 20)):
        world.fail(world.live("gang")[1])
        assert world.live("gang") == []
        assert world.job("gang").status_description.endswith("exit: gang member gang.g[1] failed")
        world.wait(delay - 3)
        assert "delay before the gang restarts" in world.job("gang").status_description
        world.wait(6)
        assert _attempts(world) == [number] * 2
    world.fail(world.live("gang")[0])
    world.wait(100)
    assert (world.job("gang").status, len(world.allocs("gang"))) == ("dead", 8)
    assert 'dependency "gang" failed: ' in world.job("next").status_description
    world.ask("job.evaluate", Namespace="default", JobID="gang", ForceReschedule=True)
    world.wait(2)
    assert _attempts(world) == [5, 5]


def test_member_that_had_finished_runs_again_with_the_gang() -> None:
    restart = {"RestartPolicy": {"Attempts": 1, "Delay": SECOND, "Interval": HOUR, "Mode": "fail"}}
    world = BatchWorld(1)
    world.submit("gang", group(1, "quick", run_for="5s"), group(1, "slow", more=restart, **LONG), Gang=True)
    world.wait(10)
    (slow,) = world.live("gang")
    world.fail(slow)
    world.wait(3)
    assert _attempts(world) == [2, 2]


@pytest.mark.parametrize("event", ["drain", "node loss", "alloc stop"])
def test_gang_migrates_together_without_using_an_attempt(event: str) -> None:
    world = BatchWorld(3)
    world.submit("gang", group(2, cpu=WHOLE_NODE, kill_after="3s", **LONG), Gang=True)
    world.submit("next", After=["gang"])
    world.wait(3)
    member = world.live("gang")[0]
    if event == "drain":
        world.ask("node.drain", NodeID=member.node_id, DrainSpec={"Deadline": 5 * SECOND})
    elif event == "node loss":
        world.silent.add(member.node_id)
    else:
        world.ask("alloc.stop", AllocID=member.id)
    world.wait(120)
    assert _attempts(world) == [2, 2]
    assert event == "alloc stop" or member.node_id not in {one.node_id for one in world.live("gang")}
    assert world.job("next").status == "pending"


def test_preemption_evicts_one_whole_gang_and_the_gang_is_placed_again() -> None:
    world = BatchWorld(4)
    world.allow_preemption()
    for name in "ab":
        world.submit(name, group(2, cpu=WHOLE_NODE, **LONG), Gang=True, more={"Priority": 20})
    world.wait(3)
    world.submit("urgent", group(2, cpu=WHOLE_NODE), Gang=True, more={"Priority": 80})
    world.wait(3)
    (victim,) = [name for name in "ab" if not world.live(name)]
    evicted = {one.node_id: (one.id,) for one in world.allocs(victim) if one.desired_status == "evict"}
    assert {one.node_id: one.preempted_allocations for one in world.live("urgent")} == evicted
    world.wait(20)
    assert _attempts(world, victim) == [2, 2]


def test_gang_that_cannot_fit_preempts_nothing() -> None:
    world = BatchWorld(2)
    world.allow_preemption()
    world.submit("low", group(2, cpu=WHOLE_NODE, **LONG), more={"Priority": 20})
    world.wait(3)
    world.submit("gang", group(3, cpu=WHOLE_NODE), Gang=True, more={"Priority": 80})
    world.wait(3)
    assert (len(world.live("low")), world.allocs("gang")) == (2, [])


def test_every_preemptor_on_a_node_waits_for_the_victim() -> None:
    world = BatchWorld(1)
    world.allow_preemption()
    world.submit("low", group(1, cpu=4000, **LONG), more={"Priority": 20})
    world.wait(3)
    world.submit("high", group(2, cpu=1000), more={"Priority": 80})
    world.wait(2)
    assert [one.preempted_allocations for one in world.live("high")] == [(world.allocs("low")[0].id,)] * 2


def test_update_is_in_place_unless_a_task_or_the_size_changes() -> None:
    world = BatchWorld(2)
    world.submit("gang", group(2, **LONG), Gang=True)
    world.wait(3)
    first = [one.id for one in world.live("gang")]
    world.submit("gang", group(2, **LONG), Gang=True, more={"Priority": 70})
    world.wait(3)
    assert [(one.id, one.job_version) for one in world.live("gang")] == [(one, 1) for one in first]
    world.ask("job.scale", Namespace="default", JobID="gang", Group="g", Count=3)
    world.wait(3)
    assert [one.gang.size for one in world.live("gang")] == [3] * 3


def test_time_limit_stops_the_gang_permanently() -> None:
    world = BatchWorld(1)
    world.submit("gang", group(2, **LONG), Gang=True)
    world.wait(3)
    report = replace(
        world.live("gang")[0], client_status="complete", client_description="allocation exceeded max_run_duration"
    )
    world.write(clients.update_allocs(world.store.snapshot(), report.node_id, (report,), now=world.now, ids=world.ids))
    world.wait(30)
    assert (world.job("gang").status, len(world.allocs("gang"))) == ("dead", 2)
    assert "reached its time limit" in failure_of(world.store.snapshot(), world.job("gang"))
    world.write(clients.update_allocs(world.store.snapshot(), report.node_id, (report,), now=world.now, ids=world.ids))
    assert world.job("gang").status == "dead", "a repeated report does not make the job pending again"


@pytest.mark.parametrize(("count", "fits"), [(2, True), (3, False)])
def test_dry_run_reports_whether_the_next_version_fits(count: int, fits: bool) -> None:
    world = BatchWorld(2)
    world.submit("gang", group(2, cpu=WHOLE_NODE, **LONG), Gang=True)
    world.wait(3)
    (old,) = world.job("gang").task_groups
    task = old.tasks[0].changed(user="other")
    job = world.job("gang").changed(task_groups=(old.changed(count=count, tasks=(task,)),))
    bundle = prepare_run(world.store.snapshot(), job, Context(now=world.now, ids=world.ids))
    attempt = attempt_generic(bundle, _view(world), now=world.now, seed="s")
    assert (not attempt.failed, len(attempt.new_ids)) == (fits, count * fits)


def test_explanation_names_the_gang_when_each_member_alone_would_fit() -> None:
    world = BatchWorld(3)
    world.submit("gang", group(2, cpu=WHOLE_NODE), Gang=True, GangWithin="${attr.rack}")
    (evaluation,) = world.store.snapshot().evals_by_job("default", "gang")
    (report,) = report_placement(eval_bundle(world.store.snapshot(), evaluation), _view(world), now=world.now).groups
    assert [one.text for one in report.remedies] == [
        "free or add nodes with one value of ${attr.rack} for all 2 gang members"
    ]
