"""Which nodes, and which part of a node, count when a run is said not to fit."""

from orch.cli.runs.run_fit import shortage
from tests.support.cases import cases

HEALTHY, BROKEN = {"Healthy": True}, {"Healthy": False}


def node(*instances, kind="gpu", reserved_cores=(), **fields):
    product = {"product": {"String": "Instinct MI300X"}}
    devices = [{"Vendor": "amd", "Type": kind, "Name": "74a1", "Attributes": product, "Instances": instances}]
    cpu = {"CpuShares": 8000, "ReservableCpuCores": [0, 1]}
    reserved_cpu = {"CpuShares": 0, "ReservedCpuCores": reserved_cores}
    return {
        "Status": "ready",
        "SchedulingEligibility": "eligible",
        "NodePool": "default",
        "NodeResources": {"Cpu": cpu, "Memory": {"MemoryMB": 512}, "Disk": {"DiskMB": 300}, "Devices": devices},
        "ReservedResources": {"Cpu": reserved_cpu, "Memory": {"MemoryMB": 0}, "Disk": {"DiskMB": 0}},
        **fields,
    }


def job(device="gpu", count=1, options=None, resources=None, disk=300, **fields):
    asked = {"CPU": 500, "MemoryMB": 512, "Devices": [{"Name": device, "Count": 1}], **(resources or {})}
    group = {"Count": count, "EphemeralDisk": {"SizeMB": disk}, "Tasks": [{"Resources": asked, "Orch": options}]}
    return {"TaskGroups": [group], **fields}


GOOD = node(HEALTHY)
HUGE = {"CPU": 9000, "MemoryMB": 513}


@cases(
    ("wanted", "nodes", "text"),
    an_exact_fit=(job(), [GOOD], ""),
    an_ineligible_node=(
        job(),
        [node(HEALTHY, SchedulingEligibility="ineligible")],
        'needs a node; none is ready in node pool "default"',
    ),
    the_pool_of_all_nodes=(job(NodePool="all"), [node(HEALTHY, NodePool="other")], ""),
    a_broken_device=(job("amd/tpu"), [node(BROKEN, kind="tpu")], "needs 1 TPU; no node has any"),
    another_kind_of_device=(job("rdma"), [GOOD], "needs 1 RDMA adapter; no node has any"),
    a_model_by_its_product_name=(job(options={"GPUModel": "mi300x"}), [GOOD], ""),
    a_model_is_only_for_gpus=(job("rdma", options={"GPUModel": "H100"}), [node(HEALTHY, kind="rdma")], ""),
    reserved_cores=(
        job(resources={"Cores": 2}),
        [node(HEALTHY, reserved_cores=[0])],
        "needs 2 CPUs; the largest node has 1",
    ),
    each_lack_is_named=(
        job(resources={"CPU": 9000}, disk=301),
        [GOOD],
        "needs 9000 MHz of CPU; the largest node has 8000 MHz, and needs 301 MiB of disk; the largest node has 300 MiB",
    ),
    resources_that_follow_the_devices=(job(options={"HostShare": ["cpu", "memory"]}, resources=HUGE), [GOOD], ""),
    workers_can_take_turns=(job(count=2), [GOOD], ""),
    a_gang_with_enough_nodes=(job(count=2, Orch={"Gang": True}), [GOOD, GOOD], ""),
    a_gang_with_too_few_suitable_nodes=(
        job(count=2, Orch={"Gang": True}),
        [GOOD, node()],
        "needs 2 nodes; the number of nodes with 1 GPU, 500 MHz of CPU, 512 MiB of memory, 300 MiB of disk is 1",
    ),
)
def test_shortage(wanted, nodes, text):
    assert shortage(wanted, nodes) == text
