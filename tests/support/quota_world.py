"""A small cluster on virtual time with GPU nodes, quotas and namespaces."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from orch.core.lifecycle.fake_nodes import fake_node
from orch.core.operations.bootstrap import bootstrap
from orch.core.operations.quota_spec import read_quota
from orch.core.watchers import nodes
from orch.model.allocs.alloc import Allocation
from orch.model.command import EvalUpdate
from orch.model.encoding.codec import to_json
from orch.model.nodes.node import READY, DeviceAttribute, DeviceGroup, DeviceInstance, Node
from orch.model.scheduling.evaluation import BLOCKED, JOB_SCALING, PENDING, Evaluation
from orch.model.values import SECOND
from tests.support.small_world import SmallWorld


def gpu_node(number: int, model: str = "A100", count: int = 2) -> Node:
    """A node of 4 cores at 1000 MHz and 8 GiB, with GPUs of 16,000 MiB."""
    node = fake_node(number)
    cards = DeviceGroup(
        vendor="nvidia",
        type="gpu",
        name=model,
        instances=tuple(DeviceInstance(id=f"{number}-{at}", healthy=True) for at in range(count)),
        attributes={"memory": DeviceAttribute(int_=16000, unit="MiB")},
    )
    return replace(node, node_resources=replace(node.node_resources, devices=(cards,)))


class QuotaWorld(SmallWorld):
    """Each action is followed by three seconds, in which allocations start and stop."""

    def __init__(self, *machines: Node) -> None:
        super().__init__(0)
        self.write(bootstrap(self.state, now=self.now, ids=self.ids))
        for node in machines or (gpu_node(1), gpu_node(2)):
            self.add(node)

    def add(self, node: Node) -> None:
        self.write(nodes.register(self.state, node, now=self.now, ids=self.ids))
        self.write(nodes.update_status(self.state, node.id, READY, now=self.now, ids=self.ids))

    def act(self, operation: str, **arguments: Any) -> None:
        self.ask(operation, **arguments)
        self.run(3 * SECOND)
        self.store.validate()

    def limit(self, name: str, *, borrow: bool = False, **limits: Any) -> None:
        """Set a quota, and attach the quota to the namespace of the same name."""
        quota = read_quota({"name": name, "limit": {"borrow": borrow, "region_limit": limits}})
        self.act("quota.upsert", Quota=to_json(quota))
        if self.state.namespace(name) is None:
            self.attach(name, name)

    def attach(self, namespace: str, quota: str) -> None:
        self.act("namespace.upsert", Namespace={"Name": namespace, "Quota": quota})

    def submit(
        self, namespace: str, job_id: str, count: int = 1, *, task: dict[str, Any] | None = None,
        job: dict[str, Any] | None = None, **resources: Any,
    ) -> None:  # fmt: skip
        """Register a service, unless `job` sets another type."""
        sized = {"MemoryMB": 100, **({} if "Cores" in resources else {"CPU": 500}), **resources}
        one = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "x"}, "Resources": sized, **(task or {})}
        group = {"Name": "g", "Count": count, "Tasks": [one]}
        document = {"ID": job_id, "Namespace": namespace, "TaskGroups": [group], **(job or {})}
        self.act("job.register", Job=document, JobID=job_id, Namespace=namespace)

    def stop(self, namespace: str, job_id: str, *, purge: bool = False) -> None:
        self.act("job.deregister", Namespace=namespace, JobID=job_id, Purge=purge)

    def want_workers(self, namespace: str, job_id: str, slots: int) -> None:
        """Ask for the workers of a map or an array, as the leader does when the calls are long."""
        job = self.state.job(namespace, job_id)
        evaluation = Evaluation(
            id=self.ids(),
            namespace=namespace,
            priority=job.priority,
            type=job.type,
            triggered_by=JOB_SCALING,
            job_id=job_id,
            job_modify_index=job.job_modify_index,
            status=PENDING,
            wanted_workers=slots,
        )
        self.write((EvalUpdate(evals=(evaluation,)),))
        self.run(3 * SECOND)

    def live(self, job_id: str) -> list[Allocation]:
        return [alloc for alloc in self.state.allocs() if alloc.job_id == job_id and not alloc.is_terminal]

    def blocked(self, job_id: str) -> Evaluation:
        (evaluation,) = (one for one in self.state.evals() if one.job_id == job_id and one.status == BLOCKED)
        return evaluation

    def reasons(self, job_id: str) -> tuple[str, ...]:
        return self.blocked(job_id).failed_tg_allocs["g"].quota_exhausted
