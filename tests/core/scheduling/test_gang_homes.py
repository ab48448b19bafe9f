"""The nodes of a gang's next attempt. Each member needs 600 MHz, so a node holds one member."""

from msgspec.structs import replace

from orch.core.scheduling.generic import attempt_generic
from orch.model.allocs.alloc import GangAttempt
from orch.model.allocs.gang import PORT_LABEL
from orch.model.allocs.termination import Reason
from tests.core.scheduling.releases import attempted, changes, new_allocs
from tests.core.scheduling.scenes import job, node, scene, sized
from tests.support.broker_cluster import make_alloc
from tests.support.cases import cases
from tests.support.given_state import group


def gang(*groups, within="", **fields):
    networks = [{"Mode": "host", "DynamicPorts": [{"Label": PORT_LABEL, "HostNetwork": "default"}]}]
    groups = [{**one, "Networks": networks} for one in groups or [sized(600, 2)]]
    return job(*groups, kind="batch", Orch={"Gang": True, "GangWithin": within}, **fields)


def members(*node_ids):
    """The previous attempt, which the servers have stopped."""
    ended = {"desired_status": "stop", "client_status": "complete", "termination_reason": Reason.GANG.value}
    attempt = GangAttempt(number=1, size=len(node_ids))
    return [make_alloc(str(rank), node_id, cpu=600, gang=attempt, **ended) for rank, node_id in enumerate(node_ids)]


def busy(node_id, cpu=400):
    """A job of low priority. With 400 MHz, the node is the best fit for a member."""
    return make_alloc(f"busy-{node_id}", node_id, cpu=cpu, job_id="low")


def nodes_of(attempt):
    """By rank."""
    return [alloc.node_id for alloc in sorted(new_allocs(attempt), key=lambda alloc: alloc.name)]


LOW = job(job_id="low", Priority=10)
THREE = [node(1), node(2), node(3)]
IN_ONE_RACK = gang(within="${meta.rack}")
RACK_A = [node(1), node(2), busy("n1"), busy("n2")]


@cases(
    "rows, node_ids",
    both_nodes_are_free=([gang(), *THREE, busy("n1"), *members("n3", "n2")], ["n3", "n2"]),
    node_of_the_first_rank_is_deleted=([gang(), *THREE[1:], busy("n2"), *members("gone", "n2")], ["n3", "n2"]),
    node_of_the_first_rank_is_taken=([gang(), *THREE, busy("n1", 900), *members("n1", "n2")], ["n3", "n2"]),
    last_rank_must_preempt=(
        [gang(sized(600, 3)), *THREE, busy("n1"), busy("n3", 900), *members("n2", "gone", "gone")],
        ["n2", "n1", "n3"],
    ),
    node_of_the_second_rank_is_taken=([gang(), *THREE, busy("n1", 900), *members("n3", "n1")], ["n3", "n2"]),
    rack_is_free=([IN_ONE_RACK, *RACK_A, node(3, rack="b"), node(4, rack="b"), *members("n4", "n3")], ["n4", "n3"]),
    rack_has_a_spare_node=(
        [IN_ONE_RACK, *RACK_A, node(3, "down", rack="b"), node(4, rack="b"), node(5, rack="b"), *members("n3", "n4")],
        ["n5", "n4"],
    ),
    first_rank_must_preempt=(
        [gang(), node(1), node(2), busy("n1", 900), *members("gone", "n2")],
        ["n1", "n2"],
    ),
)
def test_nodes_by_rank_if(rows, node_ids):
    assert nodes_of(attempted(*rows, LOW, preempts=True)) == node_ids


@cases(
    "rack_b",
    is_too_small=[node(3, rack="b"), node(4, "down", rack="b")],
    needs_a_preemption=[node(3, rack="b"), node(4, rack="b"), busy("n4", 900)],
)
def test_the_whole_gang_moves_to_a_free_rack_if_its_own_rack(rack_b):
    attempt = attempted(IN_ONE_RACK, LOW, *RACK_A, *rack_b, *members("n3", "n4"), preempts=True)
    assert (sorted(nodes_of(attempt)), attempt.plan.node_preemptions) == (["n1", "n2"], {})


def test_a_member_leaves_its_node_to_a_member_of_another_group_that_fits_nowhere_else():
    picky = {**sized(600, Constraints=[{"LTarget": "${meta.rack}", "Operand": "=", "RTarget": "a"}]), "Name": "h"}
    first, second = members("n1", "gone")
    rows = node(1), node(2, rack="b"), first, replace(second, task_group="h", name="web.h[0]")
    assert nodes_of(attempted(gang(sized(600), picky), *rows)) == ["n2", "n1"]


def with_cards(number, model):
    host = node(number, gpus=1)
    cards = replace(host.node_resources.devices[0], name=model)
    return replace(host, node_resources=replace(host.node_resources, devices=(cards,)))


@cases("homes", first_model=["n2", "n1"], second_model=["n4", "n3"])
def test_a_gang_returns_to_the_cards_of_its(homes):
    task = {"Resources": {"CPU": 600, "MemoryMB": 10, "Devices": [{"Name": "gpu", "Count": 1}]}, "Orch": {"GPUs": 1}}
    hosts = [with_cards(number, model) for number, model in enumerate("aabb", 1)]
    assert nodes_of(attempted(gang(group("g", 2, task=task)), *hosts, *members(*homes))) == homes


@cases(
    "other",
    pool={"node_pool": "other"},
    datacenter={"datacenters": ("dc2",)},
    attribute={"orch": gang(within="${meta.absent}").orch},
)
def test_a_view_does_not_give_a_gang_the_racks_of_a_job_with_another(other):
    bundle, view = scene(IN_ONE_RACK, node(1), node(2))
    assert attempt_generic(replace(bundle, job=bundle.job.changed(**other)), view, now=1, seed="s").failed
    assert len(changes(attempt_generic(bundle, view, now=1, seed="s"))[1]) == 2
