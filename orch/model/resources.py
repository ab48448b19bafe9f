"""The resources that a task requests (documents), and those allocated to it on a node (records)."""

from collections.abc import Mapping
from typing import ClassVar

import msgspec
from pydantic import Field

from orch.model.constraint import Affinity, Constraint
from orch.model.document import Document, Items, StrMap
from orch.model.record import Record
from orch.model.values import NIL, NIL_MAP

# --- requested --------------------------------------------------------------------------------------------------------


class Port(Document):
    """A requested port: a static `value`, or 0 for a port from the node's dynamic range."""

    OMIT_EMPTY: ClassVar[frozenset[str]] = frozenset({"Label", "Value", "To", "IgnoreCollision"})

    label: str = ""
    value: int = 0
    to: int = 0
    host_network: str = ""
    ignore_collision: bool = False


class DNSConfig(Document):
    """The DNS servers, search domains and resolver options of a group's network."""

    servers: Items[str] = NIL
    searches: Items[str] = NIL
    options: Items[str] = NIL


class CNIConfig(Document):
    """Arguments for the CNI plugin of a `cni/<name>` network."""

    args: StrMap[str] = NIL_MAP


class NetworkResource(Document):
    """The network that a group (in old files, a task) requests. `mbits` is obsolete and kept for clients."""

    OMIT_EMPTY: ClassVar[frozenset[str]] = frozenset(
        {"Mode", "Device", "CIDR", "IP", "Hostname", "MBits", "DNS", "CNI", "ReservedPorts", "DynamicPorts"}
    )

    mode: str = ""
    device: str = ""
    cidr: str = ""
    ip: str = ""
    hostname: str = ""
    mbits: int = 0
    dns: DNSConfig | None = None
    reserved_ports: Items[Port] = NIL
    dynamic_ports: Items[Port] = NIL
    cni: CNIConfig | None = None


class RequestedDevice(Document):
    """A device request, named `type`, `vendor/type` or `vendor/type/name`."""

    name: str = ""
    count: int = 0
    constraints: Items[Constraint] = NIL
    affinities: Items[Affinity] = NIL


class NUMA(Document):
    """Whether cores (and listed devices) must be on one NUMA node: `none`, `prefer` or `require`."""

    affinity: str = ""
    devices: Items[str] = NIL


class Resources(Document):
    """One task's request: CPU in MHz or whole `cores`; memory and disk in MiB. `memory_max_mb` -1 means no limit."""

    cpu: int = 0
    cores: int = 0
    memory_mb: int = 0
    memory_max_mb: int = 0
    disk_mb: int = 0
    iops: int = 0
    networks: Items[NetworkResource] = NIL
    devices: Items[RequestedDevice] = NIL
    numa: NUMA | None = Field(default=None, alias="NUMA")
    secrets_mb: int = 0


# --- allocated ---------------------------------------------------------------------------------------------


class AllocatedPort(Record, gc=False):
    """A host port that an allocation holds; `to` is the port inside the allocation's network."""

    label: str = ""
    value: int = 0
    to: int = 0
    host_network: str = ""
    ignore_collision: bool = False


class AllocatedNetwork(Record):
    """An allocated network, with the node's address."""

    mode: str = ""
    device: str = ""
    cidr: str = ""
    ip: str = ""
    hostname: str = ""
    mbits: int = 0
    reserved_ports: tuple[AllocatedPort, ...] = ()
    dynamic_ports: tuple[AllocatedPort, ...] = ()


class PortMapping(Record, gc=False):
    """A group's port: `host_ip`:`value` on the host maps to `to` inside the allocation."""

    label: str = ""
    value: int = 0
    to: int = 0
    host_ip: str = msgspec.field(default="", name="HostIP")
    ignore_collision: bool = False


class CPUShare(Record):
    """CPU in MHz, and the IDs of exclusively reserved cores."""

    cpu_shares: int = msgspec.field(default=0, name="CpuShares")
    reserved_cores: tuple[int, ...] = ()


class MemoryShare(Record, gc=False):
    """Memory in MiB: the reservation, and the hard limit if that is higher (-1 means no limit)."""

    memory_mb: int = 0
    memory_max_mb: int = 0


class AllocatedDevice(Record):
    """Instances of one device group that a task holds."""

    vendor: str = ""
    type: str = ""
    name: str = ""
    device_ids: tuple[str, ...] = ()
    memory_mb: int = 0
    """The share of the single device, in MiB; 0 for whole devices."""


class TaskResources(Record):
    """The resources allocated to one task."""

    cpu: CPUShare = msgspec.field(default=CPUShare(), name="Cpu")
    memory: MemoryShare = MemoryShare()
    networks: tuple[AllocatedNetwork, ...] = ()
    devices: tuple[AllocatedDevice, ...] = ()


class SharedResources(Record):
    """The resources that the tasks of an allocation share."""

    networks: tuple[AllocatedNetwork, ...] = ()
    disk_mb: int = 0
    ports: tuple[PortMapping, ...] = ()


class TaskLifecycle(Record, gc=False):
    """A task's lifecycle phase, needed to total the resources of tasks that do not run at the same time."""

    hook: str = ""
    sidecar: bool = False


class AllocatedResources(Record):
    """All resources that one allocation holds on its node. Allocations of one plan and group may share this object."""

    tasks: Mapping[str, TaskResources] = {}
    task_lifecycles: Mapping[str, TaskLifecycle | None] = {}
    shared: SharedResources = SharedResources()
