"""A leader without Raft, for the duties that only read a replica's state and write to it."""

import asyncio
from types import SimpleNamespace

from msgspec.structs import replace

from orch.common.telemetry import Telemetry
from orch.core.operations import Context
from orch.core.state.store import StateStore
from orch.core.watchers import clients, nodes
from orch.model.allocs.alloc import COMPLETE, RUNNING, Allocation, AllocDeploymentStatus, TaskState
from orch.model.command import ClusterMetadata
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import READY, NodeNetwork, NodeNetworkAddress
from orch.sim.lone_leader import LoneLeader
from tests.support.virtual_cluster import START, machine


class LoneReplica(LoneLeader):
    """The real state store and scheduler, with one node whose allocations start, get healthy and stop at once."""

    def __init__(self, gpus=1):
        self.is_leader = self.is_established = True
        self.telemetry = Telemetry()
        self.core = SimpleNamespace(status=lambda: SimpleNamespace(term=1))
        self.clock = SimpleNamespace(now=lambda: self.now)
        super().__init__(StateStore(), now=START)
        self.write((ClusterMetadata(cluster_id="lone", level=FORMAT_VERSION),))
        node = machine(1, cpu=10_000, gpus=gpus)
        network = NodeNetwork(mode="host", addresses=(NodeNetworkAddress(alias="default", address="127.0.0.1"),))
        node = replace(node, node_resources=replace(node.node_resources, node_networks=(network,)))
        self.write(nodes.register(self.state, node, now=self.now, ids=self.ids))
        self.write(nodes.update_status(self.state, node.id, READY, now=self.now, ids=self.ids))

    def submit(self, job, **arguments):
        self.ask("job.register", Job=job, JobID=job["ID"], Namespace=job.get("Namespace", "default"), **arguments)
        self.settle()

    def job(self, name):
        return self.state.job("default", name)

    def live(self, name):
        allocs = self.state.allocs_by_job("default", name)
        return sorted((alloc for alloc in allocs if not alloc.is_terminal), key=lambda alloc: alloc.name)

    async def propose(self, command):
        self.write((command,))

    async def execute(self, operation):
        self.write(operation.execute(self.state, Context(now=self.now, ids=self.ids)).commands)
        self.settle()

    def report(self, alloc, status, *events, is_healthy=False, **task):
        """As the allocation's node."""
        has_ended = status != RUNNING
        times = {"started_at": alloc.create_time, "finished_at": self.now * has_ended}
        update = Allocation(
            id=alloc.id,
            node_id=alloc.node_id,
            deployment_id=alloc.deployment_id,
            client_status=status,
            task_states={"t": TaskState(state="dead" if has_ended else "running", events=events, **times | task)},
            deployment_status=AllocDeploymentStatus(healthy=True, timestamp=self.now) if is_healthy else None,
        )
        self.write(clients.update_allocs(self.state, alloc.node_id, (update,), now=self.now, ids=self.ids))

    def _run_nodes(self):
        for alloc in [alloc for alloc in self.state.allocs() if not alloc.is_client_terminal]:
            awaits_health = alloc.deployment_id and not (alloc.deployment_status and alloc.deployment_status.healthy)
            if alloc.is_server_terminal:
                self.report(alloc, COMPLETE)
            elif alloc.client_status != RUNNING or awaits_health:
                self.report(alloc, RUNNING, is_healthy=bool(awaits_health))


def other_tasks():
    return asyncio.all_tasks() - {asyncio.current_task()}
