"""A wait fails only for a child that really cannot start beside its parents."""

from orch.core.scheduling.explanation.parent_holds import deadlock
from orch.model.jobs.resources import AllocatedNetwork, AllocatedResources, CPUShare, MemoryShare, TaskResources
from orch.model.nodes.node import NODE_GROUP_ATTRIBUTE, DriverInfo, NodeCPU, NodeMemory, NodeResources
from orch.model.tenants.quota import QuotaLimit, QuotaResources, QuotaSpec
from orch.model.tenants.security import Namespace
from orch.model.volumes.volume import ClientHostVolume
from tests.support.cases import cases
from tests.support.given_state import state_of
from tests.support.state_commands import make_alloc, make_job, make_node

SCRIPT = {"Run": {"Script": {}}}
MAP = {"Run": {"Function": {"Calls": 9}}}


def node(name="n1", **fields):
    resources = NodeResources(
        cpu=NodeCPU(cpu_shares=4000, total_cpu_cores=2),
        memory=NodeMemory(memory_mb=1000),
        networks=(AllocatedNetwork(mode="host"),),
    )
    drivers = {"exec": DriverInfo(detected=True, healthy=True)}
    return make_node(name, node_resources=resources, drivers=drivers, **fields)


def run(name, *parents, orch=SCRIPT, resources=None, count=1, **group):
    task = {"Name": "main", "Driver": "exec", "Resources": resources or {"CPU": 100, "MemoryMB": 500}}
    groups = [{"Name": "api", "Count": count, "Tasks": [task], **group}]
    job = make_job(name, kind="batch", Orch=orch, Datacenters=["*"], TaskGroups=groups)
    return job.changed(parent_runs=parents, create_index=len(parents) + 1, status="running")


def holds(name, memory, number=0):
    held = TaskResources(cpu=CPUShare(cpu_shares=500), memory=MemoryShare(memory_mb=memory))
    resources, index = AllocatedResources(tasks={"main": held}), 1 if name == "top" else 2
    return make_alloc(f"{name}{number}", name, allocated_resources=resources, job_create_index=index)


def quota(borrow=False, **limits):
    limit = QuotaLimit(region="global", region_limit=QuotaResources(**limits), borrow=borrow)
    return QuotaSpec(name="small", limits=(limit,), local_region="global"), Namespace(name="default", quota="small")


LARGE = (node(), run("top"), holds("top", 600))
SMALL = (node(), run("top"), holds("top", 100))
WORKERS = (node(), run("top", orch=MAP), holds("top", 300), holds("top", 300, 1))
CHILD = run("child", "top")
CORES = run("child", "top", resources={"Cores": 2, "MemoryMB": 10})
ON_N1 = [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": "n1"}]
GANG = run("child", "top", orch={**SCRIPT, "Gang": True}, count=2, Constraints=[{"Operand": "distinct_hosts"}])
DATA = {"data": ClientHostVolume(name="data", path="/data")}
MEMORY = "holds 600 MiB of memory of its node's 1000 MiB"


@cases(
    "records, child, expected",
    the_only_node=(LARGE, CHILD, MEMORY),
    room_beside_the_parent=(SMALL, CHILD, ""),
    too_large_for_any_node=(LARGE, run("child", "top", resources={"MemoryMB": 1001}), ""),
    another_node=((*LARGE, node("n2")), CHILD, ""),
    a_node_that_may_return=((*LARGE, node("n2", status="down")), CHILD, ""),
    an_autoscaler=((node(attributes={NODE_GROUP_ATTRIBUTE: "head"}), *LARGE[1:]), CHILD, ""),
    all_cores=(SMALL, CORES, "needs 4000 MHz of CPU on a node, the parent holds 500 MHz"),
    a_constraint=((*LARGE, node("n2")), run("child", "top", Constraints=ON_N1), MEMORY),
    a_volume=(
        (node(host_volumes=DATA), *LARGE[1:], node("n2")),
        run("child", "top", Volumes={"data": {"Type": "host", "Source": "data"}}),
        MEMORY,
    ),
    a_gang_on_all_nodes=((*LARGE, node("n2")), GANG, MEMORY),
    the_quota=((*SMALL, *quota(memory_mb=599)), CHILD, 'of the 599 MiB of memory of quota "small"'),
    cores_within_a_quota_of_mhz=((*SMALL, node("n2"), *quota(cpu=4400)), CORES, "needs 4000 MHz"),
    a_quota_that_borrows=((*SMALL, *quota(borrow=True, memory_mb=599)), CHILD, ""),
    a_worker_that_may_leave=(WORKERS, CHILD, ""),
    a_child_for_each_worker=((*WORKERS, run("other", "top")), CHILD, MEMORY),
)
def test_the_wait_of_a_parent(records, child, expected):
    reason = deadlock(state_of(*records, child), child, "top")
    assert expected in reason
    assert bool(reason) == bool(expected)


@cases(
    "holder, waiter, fails",
    above=("top", "middle", True),
    between=("middle", "top", False),
    stranger=("top", "x", False),
)
def test_only_the_waiter_and_the_runs_above_it_count(holder, waiter, fails):
    child = run("child", "top", "middle")
    state = state_of(node(), run("top"), run("middle", "top"), holds(holder, 600), child)
    assert bool(deadlock(state, child, waiter)) == fails
