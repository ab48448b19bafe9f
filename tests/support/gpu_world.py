"""A cluster on virtual time whose nodes have different GPUs."""

from __future__ import annotations

from msgspec.structs import replace

from orch.core.lifecycle.fake_nodes import fake_node
from orch.model.nodes.node import DeviceAttribute, DeviceGroup, DeviceInstance, NodeCPU, NodeMemory
from tests.support.quota_world import QuotaWorld

GIB = 1024


def cards(name, count, vendor="nvidia", *, kind="gpu", locality=None, healthy=True, **attributes):
    instances = (DeviceInstance(id=f"{name}-{at}", healthy=healthy, locality=locality) for at in range(count))
    attributes["memory"] = DeviceAttribute(int_=80 * GIB, unit="MiB")
    return DeviceGroup(vendor=vendor, type=kind, name=name, instances=tuple(instances), attributes=attributes)


H100, A100 = cards("NVIDIA H100 80GB", 8), cards("NVIDIA A100-SXM4", 8)


class GpuWorld(QuotaWorld):
    """Hosts of 100 cores at 3000 MHz and 1000 GiB, with the given device groups."""

    def __init__(self, *hosts):
        machines = []
        for number, devices in enumerate(hosts, 1):
            node = fake_node(number)
            cpu, memory = NodeCPU(cpu_shares=300_000, total_cpu_cores=100), NodeMemory(memory_mb=1000 * GIB)
            resources = replace(node.node_resources, cpu=cpu, memory=memory, devices=tuple(devices))
            machines.append(replace(node, node_resources=resources))
        super().__init__(*machines)

    def train(self, job_id, gpus, count=1, *, namespace="default", job=None, resources=None, **options):
        """Submit a service, and return the resources of its tasks."""
        task = {"Orch": {"GPUs": gpus, **options}}
        self.submit(namespace, job_id, count, task=task, job=job, **{"MemoryMB": GIB, **(resources or {})})
        return [alloc.allocated_resources.tasks["t"] for alloc in self.live(job_id)]

    def gang(self, job_id, gpus, nodes, *, job=None, within="", **options):
        gang = {"Type": "batch", "Orch": {"Nodes": nodes, "GangWithin": within}, **(job or {})}
        return self.train(job_id, gpus, job=gang, **options)
