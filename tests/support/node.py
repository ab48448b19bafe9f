"""A node without servers: a real `Client` on this host, and jobs for it."""

from __future__ import annotations

import socket
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from orch.common.interfaces import Driver, Lookup
from orch.core.run_data import protocol
from orch.drivers.catalog import open_client
from orch.model.allocs.alloc import RUN, STOP, Allocation
from orch.model.errors import Conflict, NotFound, SystemFailure
from orch.model.jobs.job import Job
from orch.model.jobs.resources import (
    AllocatedResources,
    CPUShare,
    MemoryShare,
    PortMapping,
    SharedResources,
    TaskResources,
)
from orch.model.jobs.service import ServiceRegistration
from orch.model.scheduling.bundle import NodeAllocs
from orch.model.tenants.security import StoredVariable
from orch.model.tenants.shares import OverShare, Owner
from orch.model.volumes.csi import VolumeGrant
from orch.node.config import ClientConfig
from orch.node.processes.executor import Supervisors
from orch.node.templates.lookups import look_up
from tests.support.ports import free_port
from tests.support.wait import TIMEOUT, wait_until


class FakeServers:
    """Stores services and variables, as the servers would."""

    def __init__(self) -> None:
        self.catalogue: dict[str, ServiceRegistration] = {}
        self.stored: dict[str, Mapping[str, str]] = {}
        self.archives: dict[str, bytes] = {}
        """Disk archives of allocations on other hosts."""
        self.tokens: list[str] = []
        """Names of the identities that were signed."""
        self.volumes: dict[str, VolumeGrant] = {}

    def register_services(self, services: Sequence[ServiceRegistration]) -> None:
        self.catalogue.update({service.id: service for service in services})

    def deregister_services(self, namespace: str, ids: Sequence[str]) -> None:
        for service_id in ids:
            self.catalogue.pop(service_id, None)

    def services(self, namespace: str, name: str) -> tuple[ServiceRegistration, ...]:
        return tuple(service for service in self.catalogue.copy().values() if name in ("", service.service_name))

    def variable(self, namespace: str, path: str, alloc_id: str, task: str) -> Mapping[str, str] | None:
        return self.stored.get(path)

    def variable_metadata(self, namespace: str, path: str, alloc_id: str, task: str) -> StoredVariable | None:
        return StoredVariable(namespace=namespace, path=path) if path in self.stored else None

    def variables(self, namespace: str, prefix: str, alloc_id: str, task: str) -> tuple[str, ...]:
        return tuple(sorted(path for path in self.stored.copy() if path.startswith(prefix)))

    def look_up_many(self, lookups: Sequence[Lookup], alloc_id: str, task: str) -> Mapping[Lookup, object]:
        return {one: look_up(self, one, alloc_id, task) for one in lookups}

    def has_ended(self, alloc_id: str) -> bool:
        return True

    def alloc_data(self, alloc_id: str) -> Iterator[bytes]:
        if alloc_id not in self.archives:
            raise NotFound("nobody knows where it ran")
        data = self.archives[alloc_id]
        yield from (data[at : at + 1000] for at in range(0, len(data), 1000))

    def claim_volume(self, alloc_id: str, name: str) -> VolumeGrant:
        if name not in self.volumes:
            raise Conflict("the volume's access mode allows no further claim")
        return self.volumes[name]

    def ask_store(self, method: protocol.Method, request: object) -> protocol.JobData:
        assert method is protocol.DESCRIBE
        return protocol.JobData()

    def answer_api(
        self, listener: socket.socket, owner: Owner, tell: Callable[[OverShare], None]
    ) -> Callable[[], None]:
        return listener.close

    def identity(self, alloc_id: str, task: str, name: str) -> str:
        self.tokens.append(name)
        return f"token-of-{task}-{name}"


class TestNode:
    """A client and the reports that it sent. Start another on the same directory to simulate a restart."""

    __test__ = False

    def __init__(self, directory: Path, drivers: Mapping[str, Driver] | None = None, **settings: Any) -> None:
        self.folder = directory
        self.servers = FakeServers()
        self.supervisors = Supervisors(directory / "data" / "run")
        self.seen: dict[str, list[Allocation]] = {}
        self.jobs: dict[str, Job] = {}
        self.index = 0
        self.is_cut_off = False
        options = {"driver.raw_exec.enable": "1", **settings.pop("options", {})}
        self.client = open_client(
            ClientConfig(data_dir=directory / "data", name="n1", options=options, **settings),
            servers=self.servers,
            on_updates=self._remember,
            drivers=drivers,
        )

    def _remember(self, allocs: tuple[Allocation, ...]) -> None:
        if self.is_cut_off:
            raise SystemFailure("the servers do not answer")
        for alloc in allocs:
            self.seen.setdefault(alloc.id, []).append(alloc)

    def submit(self, job: Job, **fields: Any) -> Allocation:
        """Run one allocation of the job's first group here."""
        return self.run(self.place(job, **fields), job)

    def run(self, alloc: Allocation, job: Job) -> Allocation:
        """Assign the allocation to this node, as the servers would."""
        self.client.sync(NodeAllocs(allocs=(alloc,), jobs=(job,)))
        return alloc

    def place(self, job: Job, **fields: Any) -> Allocation:
        """An allocation as the servers would create it, with free ports on the loopback address."""
        group = job.task_groups[0]
        self.index += 1
        self.jobs[job.id] = job
        resources = {
            task.name: TaskResources(cpu=CPUShare(cpu_shares=100), memory=MemoryShare(memory_mb=64))
            for task in group.tasks
        }
        return Allocation(
            id=str(uuid.uuid4()),
            namespace="default",
            name=f"{job.id}.{group.name}[0]",
            node_id=self.client.node_id,
            job_id=job.id,
            job_version=job.version,
            task_group=group.name,
            desired_status=RUN,
            client_status="pending",
            allocated_resources=AllocatedResources(
                tasks=resources,
                shared=SharedResources(
                    ports=tuple(
                        PortMapping(label=port.label, value=port.value or free_port(), to=port.to, host_ip="127.0.0.1")
                        for network in group.networks
                        for port in (*network.reserved_ports, *network.dynamic_ports)
                    )
                ),
            ),
            alloc_modify_index=self.index,
            **fields,
        )

    def stop(self, alloc: Allocation) -> None:
        """Tell the node to stop the allocation, as the servers would."""
        self.index += 1
        stopped = {"desired_status": STOP, "alloc_modify_index": self.index}
        changed = Allocation(**{name: getattr(alloc, name) for name in alloc.__struct_fields__} | stopped)
        self.client.sync(NodeAllocs(allocs=(changed,)))

    def wait(self, alloc: Allocation, status: str, timeout: float = TIMEOUT) -> Allocation:
        """Wait for the first report with that client status (and all tasks dead, if the status is terminal)."""

        def reported() -> Allocation | None:
            for report in self.seen.get(alloc.id, ()):
                ended = status in ("running", "pending") or all(t.state == "dead" for t in report.task_states.values())
                if report.client_status == status and ended:
                    return report
            return None

        try:
            found = wait_until(reported, f"status {status}", timeout)
        except AssertionError as error:
            raise AssertionError(f"{error}; seen: {self.seen.get(alloc.id, [])[-1:]}") from None
        assert found is not None
        return found

    def log(self, alloc: Allocation, task: str = "main", stream: str = "stdout") -> str:
        """All output of a task."""
        directory = self.client.runner(alloc.id).folders.logs
        return "".join(path.read_text() for path in sorted(directory.glob(f"{task}.{stream}.*")))

    def close(self) -> None:
        """Stop everything that runs on this node."""
        self.client.shutdown(stop_tasks=True)
        for task in self.supervisors.known():
            self.supervisors.destroy(task)
        self.supervisors.quit_zygote()
        self.supervisors.close()


def job(*tasks: dict[str, Any], type: str = "service", **group: Any) -> Job:
    """A job with one group. Tasks are given as API JSON; `script` is a shell command."""
    return Job.model_validate(
        {
            "ID": f"job-{uuid.uuid4().hex[:8]}",
            "Name": "job",
            "Namespace": "default",
            "Type": type,
            "TaskGroups": [{"Name": "g", "Count": 1, **group, "Tasks": [_task(task) for task in tasks]}],
        }
    )


def _task(fields: dict[str, Any]) -> dict[str, Any]:
    script = fields.pop("script", None)
    config = {"command": "/bin/sh", "args": ["-c", script]} if script is not None else {}
    restart = {"Attempts": 0, "Interval": 60_000_000_000, "Delay": 1_000_000, "Mode": "fail"}
    defaults = {"Name": "main", "Driver": "raw_exec", "Config": config, "RestartPolicy": restart}
    return {**defaults, "KillTimeout": 1_000_000_000, **fields}
