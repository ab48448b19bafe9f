"""The cause of a job that waits, after the real scheduler has tried to place the job."""

from msgspec.structs import replace

from orch.core.acl.acl import ACL
from orch.core.acl.policy import read_policy
from orch.core.acl.visible import VisibleState
from orch.core.job_state.state import job_state
from orch.core.lifecycle.fake_nodes import fake_node
from orch.core.scheduling.explanation.shortage import Size, shortage
from orch.model.nodes.node import NodeCPU, NodeMemory
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.gpu_world import GIB, H100, GpuWorld, cards
from tests.support.quota_world import QuotaWorld
from tests.support.state_commands import make_job


def state_of(world, job_id, view=None):
    return job_state(view or world.state, world.state.job("default", job_id), world.now)


@cases(
    "gpus, asked, cause",
    gpus=(64, {}, "needs 64 GPUs; the largest node has 8"),
    a_model=(1, {"GPUModel": "A100"}, "needs 1 A100 GPU; the nodes have only L4, NVIDIA H100 80GB"),
    broken_cards=(2, {"GPUModel": "L4"}, "needs 2 L4 GPUs; the nodes have only L4, NVIDIA H100 80GB"),
    memory=(1, {"resources": {"MemoryMB": 1001 * GIB}}, "needs 1001 GiB of memory; the largest node has 1000 GiB"),
    each_lack=(
        9,
        {"resources": {"CPU": 300_001}},
        "needs 9 GPUs; the largest node has 8, and needs 300001 MHz of CPU; the largest node has 300000 MHz",
    ),
    another_device=(0, {"resources": {"Devices": [{"Name": "amd/tpu"}]}}, "needs 1 TPU; no node has any"),
    a_datacenter=(
        1,
        {"job": {"Datacenters": ["moon"]}},
        'needs a node; none is ready in node pool "default" and datacenter moon',
    ),
    a_constraint=(
        8,
        {"job": {"Constraints": [{"LTarget": "${node.class}", "Operand": "=", "RTarget": "none"}]}},
        "the ready nodes could not hold the job even if they were empty; see the placement failures",
    ),
)
def test_a_job_that_cannot_fit_has_numbers_for(gpus, asked, cause):
    world = GpuWorld([H100], [cards("L4", 2, healthy=False)])
    world.train("j", gpus, **asked)
    found = state_of(world, "j")
    assert (found.state, found.cause) == ("cannot fit", cause)


def sized(cpu, memory):
    node = fake_node(1)
    resources = replace(node.node_resources, cpu=NodeCPU(cpu_shares=cpu), memory=NodeMemory(memory_mb=memory))
    return replace(node, node_resources=resources)


@cases(
    "sizes, cause",
    no_node_with_both=(
        [Size(sized(100, 512)), Size(sized(500, 100))],
        "needs 500 MHz of CPU, 512 MiB of memory, 0 MiB of disk on one node; no node has all of these",
    ),
    a_small_cluster=([Size(sized(500, 512), 2)], "needs 3 nodes; the cluster has 2"),
    few_suitable_nodes=(
        [Size(sized(500, 512)), Size(sized(500, 511), 5)],
        "needs 3 nodes; the number of nodes with 500 MHz of CPU, 512 MiB of memory, 0 MiB of disk is 1",
    ),
    an_exact_fit=([Size(sized(500, 512), 3)], ""),
)
def test_a_run_on_three_nodes_with(sizes, cause):
    task = {"Name": "main", "Driver": "exec", "Resources": {"CPU": 500, "MemoryMB": 512}}
    options = {"Gang": True, **run_blocks.script()}
    job = make_job(kind="batch", TaskGroups=[{"Name": "g", "Count": 3, "Tasks": [task]}], Orch=options)
    assert shortage(job, job.task_groups, sizes) == cause


@cases(
    "small, large, noun",
    memory=({"MemoryMB": 100 * GIB}, {"MemoryMB": 800 * GIB}, "memory"),
    cpu=({"CPU": 30_000}, {"CPU": 250_000}, "CPU"),
    gpus=({"Devices": [{"Name": "gpu", "Count": 2}]}, {"Devices": [{"Name": "gpu", "Count": 6}]}, "GPUs"),
)
def test_a_waiting_job_names_the_largest_holder_first(small, large, noun):
    world = GpuWorld([H100])
    for name, resources in (("small", small), ("large", large), ("waiter", large)):
        world.submit("default", name, **resources)
    found = state_of(world, "waiter")
    assert found.cause.endswith(f'; {noun} held by job "large", job "small"')
    assert [holder.id for holder in found.holders] == ["large", "small"]
    world.stop("default", "small")
    assert state_of(world, "waiter").cause.endswith(f'; {noun} held by job "large"')


def pinned(number):
    return {"Constraints": [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": f"fake-{number}"}]}


def test_jobs_on_unsuitable_nodes_are_no_holders():
    world = QuotaWorld(fake_node(1), fake_node(2))
    for name, number in (("elsewhere", 1), ("holder", 2), ("waiter", 2)):
        world.submit("default", name, job=pinned(number), MemoryMB=8000)
    assert [holder.id for holder in state_of(world, "waiter").holders] == ["holder"]


def test_only_holders_that_the_reader_may_see_are_named():
    world = QuotaWorld(fake_node(1))
    world.attach("secret", "")
    world.submit("secret", "merger", MemoryMB=8000)
    world.submit("default", "waiter", MemoryMB=8000)
    assert state_of(world, "waiter").cause.endswith('memory held by job "merger" of namespace "secret"')
    acl = ACL([read_policy('namespace "default" { policy = "read" }')])
    found = state_of(world, "waiter", VisibleState(world.state, acl, ("read-job",)))
    assert found.cause.endswith("; memory held by other jobs") and not found.holders


def test_a_service_that_lacks_allocations_says_so():
    world = QuotaWorld(fake_node(1))
    world.submit("default", "web", 2, MemoryMB=8000)
    found = state_of(world, "web")
    assert found.state == "degraded" and found.cause.startswith("1 allocation(s) cannot be placed: ")
