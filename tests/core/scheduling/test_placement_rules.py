"""Rules of single placements: nodes with the inputs, a slot's own volume, and what a system job may take."""

from msgspec.structs import replace

from orch.core.scheduling.ask import INPUTS_WEIGHT, Ask
from orch.core.scheduling.explanation.changes import change_for
from orch.core.scheduling.feasibility.volumes import volume_check
from orch.core.scheduling.preemption.needed import needed_among
from orch.core.scheduling.preemption.select import with_their_gangs
from orch.core.scheduling.views.overlay import Overlay
from orch.model.allocs.alloc import GangAttempt
from orch.model.encoding.codec import from_json
from orch.model.run_data.data_refs import DataRef, cache_key
from orch.model.scheduling.bundle import EvalBundle, ViewDelta
from orch.model.volumes.volume import HostVolume
from tests.core.scheduling import scenes
from tests.support.broker_cluster import make_alloc, make_eval, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import group, version
from tests.support.quota_world import QuotaWorld, gpu_node
from tests.support.scheduler_views import read_nodes, view_of


@cases("count, weight", one=(1, INPUTS_WEIGHT), two=(2, INPUTS_WEIGHT // 2), more_than_the_weight=(60, 1))
def test_inputs_share_the_weight_of_one_affinity(count, weight):
    inputs = [f"model@{number}:local/{number}" for number in range(1, count + 1)]
    job = version(0, group(task={"Orch": {"Inputs": [*inputs, "default/model@1:local/again"]}}))
    weights = [(one.right_target, one.weight) for one in Ask(job, job.task_groups[0]).affinities]
    assert weights == sorted((cache_key("default", DataRef("model", number + 1)), weight) for number in range(count))


@cases("slot, read_only, has_writer", same_slot=(1, False, True), other_slot=(2, False, False), reader=(1, True, False))
def test_a_volume_of_one_slot_has_a_single_writer(slot, read_only, has_writer):
    access = {"AccessMode": "single-node-single-writer", "AttachmentMode": "file-system"}
    request = {"Type": "host", "Source": "data", "PerAlloc": True, **access}
    job = version(0, group(Volumes={"v": request}))
    other = version(0, group("g", Volumes={"v": {**request, "ReadOnly": read_only}}), job_id="other")
    volume = {
        "ID": "v1",
        "Name": "data[1]",
        "Namespace": "default",
        "State": "ready",
        "RequestedCapabilities": [access],
    }
    nodes = read_nodes({"Nodes": [{"ID": "n1", "HostVolumes": {"data[1]": {"Name": "data[1]", "ID": "v1"}}}]})
    user = replace(make_alloc("a", "n1", job_id="other"), name=f"other.g[{slot}]")
    view = view_of(nodes, [user], [job, other], {})
    bundle = EvalBundle(eval=make_eval("e"), job=job, host_volumes=(from_json(volume, HostVolume),))
    assert bool(volume_check(bundle, job.task_groups[0]).reason(Overlay(view, job), "web.api[1]", 0)) == has_writer


def test_a_victim_takes_along_only_the_running_members_of_its_attempt():
    attempt = GangAttempt(number=2)
    victim, peer = (make_alloc(name, "n1", gang=attempt) for name in "ab")
    plain = [make_alloc(name, "n1", job_id="plain") for name in "xy"]
    others = [
        make_alloc("earlier", "n1", gang=GangAttempt(number=1)),
        make_alloc("stopping", "n1", gang=attempt, desired_status="stop"),
        make_alloc("namesake", "n1", gang=attempt, namespace="team"),
    ]
    view = view_of([make_node("n1")], [victim, peer, *plain, *others], [make_job()], {})
    assert [alloc.id for alloc in with_their_gangs(view, (victim, plain[0]))] == ["a", "x", "b"]


@cases("goal, victims", first=(1, [1]), one_large=(8, [8]), two=(10, [2, 8]), earlier_ones=(7, [1, 2, 4]))
def test_no_victim_can_be_spared(goal, victims):
    assert needed_among([1, 2, 4, 8], [], lambda ended: sum(ended) >= goal) == victims


def test_a_view_counts_all_rows_as_changed_once_it_has_dropped_their_changes(monkeypatch):
    view = view_of([make_node("n1"), make_node("n2")], [], [make_job()], {})
    start = view.change_count
    view.apply(ViewDelta(index=2, allocs=(make_alloc("a", "n2"),)))
    assert set(view.changed_since(start)) == {1}
    monkeypatch.setattr("orch.core.scheduling.views.view.MAX_CHANGES", 1)
    seen = view.change_count
    view.apply(ViewDelta(index=3, allocs=(make_alloc("b", "n1"),)))
    assert (view.changed_since(seen), view.changed_since(view.change_count)) == (None, [])
    assert view.change_count > seen


def test_the_advice_for_an_unisolated_driver_is_not_to_remove_a_constraint():
    assert "use a driver that isolates" in change_for("constraint ${attr.driver.java.isolated} != 0")[0]
    assert "isolates" not in change_for("constraint ${attr.driver.java.version} != 0")[0]


def test_the_evaluation_of_a_stop_places_a_restarted_system_job_on_every_node():
    stop = make_eval("e", triggered_by="job-deregister")
    bundle, view = scenes.scene(scenes.job(kind="system"), scenes.node(1), scenes.node(2), eval=stop)
    assert list(scenes.first_request(bundle, view).node_allocation) == ["n1", "n2"]


def test_a_system_job_reclaims_borrowed_capacity_and_names_its_victim():
    world = QuotaWorld(gpu_node(1))
    world.limit("team", borrow=True, cpu=1)
    world.submit("team", "borrower", CPU=3000, job={"Priority": 90})
    (victim,) = world.live("borrower")
    world.act("scheduler.configure", Config={"PreemptionConfig": {"SystemSchedulerEnabled": False}}, CAS=None)
    world.submit("default", "agent", CPU=2000, job={"Type": "system"})
    (agent,) = world.live("agent")
    assert agent.preempted_allocations == (victim.id,)
    assert world.state.alloc(victim.id).preempted_by_allocation == agent.id


def test_a_job_prefers_the_nodes_with_its_own_namespaces_version_of_a_name():
    job = version(0, group(task={"Orch": {"Inputs": ["model@1:local/a"]}}), Namespace="team")
    (affinity,) = Ask(job, job.task_groups[0]).affinities
    assert affinity.right_target == cache_key("team", DataRef("model", 1)) != cache_key("default", DataRef("model", 1))
