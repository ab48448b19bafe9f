"""The plugin protocol's messages: field names, types and numbers in one table (`integrations.messages`).

Only field numbers go over the wire, so one package holds the messages of several Nomad packages.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from orch.common.integrations.messages import read_table

BASE: Final = "hashicorp.nomad.plugins.base.proto.BasePlugin"
DRIVER: Final = "hashicorp.nomad.plugins.drivers.proto.Driver"
DEVICE: Final = "hashicorp.nomad.plugins.device.DevicePlugin"
STDIO: Final = "plugin.GRPCStdio"
CONTROLLER: Final = "plugin.GRPCController"
PACKAGE: Final = "orch.plugins"

COOKIE: Final = "e4327c2e01eabfd75a8a67adb114fb34a757d57eee7728d857a8cec6e91a7255"
"""The handshake cookie that keeps a plugin from being started by accident. Not a secret."""
APP_PROTOCOL: Final = "2"
VERSION: Final = "v0.1.0"
STATUS_DETAILS: Final = "grpc-status-details-bin"
"""The trailer in which a plugin marks an error as recoverable."""
_RECOVERABLE: Final = "type.googleapis.com/hashicorp.nomad.plugins.shared.structs.RecoverableError"
_UNKNOWN_STATUS: Final = 2

# The values of the protocol's enumerations.
DRIVER_TYPE, DEVICE_TYPE = 2, 3
UNDETECTED, UNHEALTHY, HEALTHY = 0, 1, 2
SUCCESS, RETRY = 0, 1
RUNNING, EXITED = 1, 2
NO_ISOLATION, CHROOT, IMAGE, UNVEIL = 0, 1, 2, 3
HOST_NETWORK, GROUP_NETWORK = 0, 1
ANY_MOUNTS, NO_MOUNTS = 0, 1

_TABLE: Final = """
Nothing:
Printed: int32 channel=1, bytes data=2
Moment: int64 seconds=1, int32 nanos=2
Attribute: ?double float_val=1, ?int64 int_val=2, ?string string_val=3, ?bool bool_val=4, string unit=5
Status: int32 code=1, string message=2, *StatusDetail details=3
StatusDetail: string type_url=1, bytes value=2
Recoverable: bool recoverable=1

PluginInfo: int32 type=1, *string plugin_api_versions=2, string plugin_version=3, string name=4
ConfigSchema: Spec spec=1
SetConfig: bytes msgpack_config=1, NodeConfig nomad_config=2, string plugin_api_version=3
NodeConfig: PortRange driver=1
PortRange: uint32 max_port=1, uint32 min_port=2
Spec: ObjectSpec object=1, ArraySpec array=2, AttrSpec attr=3, BlockSpec block=4, AttrSpec block_attrs=5, \
ListSpec block_list=6, ListSpec block_set=7, MapSpec block_map=8, DefaultSpec default=9, LiteralSpec literal=10
ObjectSpec: %Spec attributes=1
ArraySpec: *Spec values=1
AttrSpec: string name=1, string type=2, bool required=3
BlockSpec: string name=1, bool required=2, Spec nested=3
ListSpec: string name=1, uint64 min_items=2, uint64 max_items=3, Spec nested=4
MapSpec: string name=1, *string labels=2, Spec nested=3
LiteralSpec: string value=1
DefaultSpec: Spec primary=1, Spec default=2

Fingerprint: %Attribute attributes=1, int32 health=2, string health_description=3
Capabilities: DriverCapabilities capabilities=1
DriverCapabilities: bool send_signals=1, bool exec=2, int32 fs_isolation=3, *int32 network_isolation_modes=4, \
bool must_create_network=5, int32 mount_configs=6, bool remote_tasks=7, bool dynamic_workload_users=9
TaskId: string task_id=1
RecoverTask: string task_id=1, Handle handle=2
StartTask: TaskConfig task=1
Started: int32 result=1, string driver_error_msg=2, Handle handle=3, NetworkOverride network_override=4
NetworkOverride: %int32 port_map=1, string addr=2, bool auto_advertise=3
Waited: ExitResult result=1, string err=2
StopTask: string task_id=1, Moment timeout=2, string signal=3
DestroyTask: string task_id=1, bool force=2
Inspected: TaskStatus task=1, DriverStatus driver=2
DriverStatus: %string attributes=1
TaskStatus: string id=1, string name=2, int32 state=3, Moment started_at=4, Moment completed_at=5, ExitResult result=6
SignalTask: string task_id=1, string signal=2
ExecTask: string task_id=1, *string command=2, Moment timeout=3
Executed: bytes stdout=1, bytes stderr=2, ExitResult result=3
ExecInput: ExecSetup setup=1, ExecSize tty_size=2, ExecData stdin=3
ExecSetup: string task_id=1, *string command=2, bool tty=3
ExecSize: int32 height=1, int32 width=2
ExecData: bytes data=1, bool close=2
ExecOutput: ExecData stdout=1, ExecData stderr=2, bool exited=3, ExitResult result=4
TaskEvent: string task_id=1, string message=5
ExitResult: int32 exit_code=1, int32 signal=2, bool oom_killed=3
Handle: int32 version=1, TaskConfig config=2, int32 state=3, bytes driver_state=4
TaskConfig: string id=1, string name=2, bytes msgpack_driver_config=3, %string env=4, %string device_env=5, \
Resources resources=6, *Mount mounts=7, *DeviceAccess devices=8, string user=9, string alloc_dir=10, \
string stdout_path=11, string stderr_path=12, string task_group_name=13, string job_name=14, string alloc_id=15, \
NetworkIsolation network_isolation_spec=16, DNS dns=17, string job_id=18, string namespace=19, string node_id=21
NetworkIsolation: int32 mode=1, string path=2, HostsConfig hosts_config=4
HostsConfig: string hostname=1, string address=2
DNS: *string servers=1, *string searches=2, *string options=3
Resources: TaskShare allocated_resources=1, LinuxResources linux_resources=2, *PortMapping ports=3
PortMapping: string label=1, int32 value=2, int32 to=3, string host_ip=4
TaskShare: CpuShare cpu=1, MemoryShare memory=2
CpuShare: int64 cpu_shares=1
MemoryShare: int64 memory_mb=2, int64 memory_max_mb=3
LinuxResources: int64 cpu_shares=3, int64 memory_limit_bytes=4, string cpuset_cpus=6, double percent_ticks=8
Mount: string task_path=1, string host_path=2, bool readonly=3, string propagation_mode=4
DeviceAccess: string task_path=1, string host_path=2, string cgroup_permissions=3
TaskStats: string task_id=1, Moment collection_interval=2
StatsAnswer: Stats stats=1
Stats: string id=1, Moment timestamp=2, Usage agg_resource_usage=3
Usage: CpuUsage cpu=1, MemoryUsage memory=2
CpuUsage: double system_mode=1, double user_mode=2, double total_ticks=3, uint64 throttled_periods=4, \
uint64 throttled_time=5, double percent=6, *int32 measured_fields=7
MemoryUsage: uint64 rss=1, uint64 cache=2, uint64 max_usage=3, *int32 measured_fields=6, uint64 usage=7, uint64 swap=8

Devices: *DeviceGroup device_group=1
DeviceGroup: string vendor=1, string device_type=2, string device_name=3, *FoundDevice devices=4, \
%Attribute attributes=5
FoundDevice: string id=1, bool healthy=2, string health_description=3, Locality hw_locality=4
Locality: string pci_bus_id=1
Reserve: *string device_ids=1
Reserved: Reservation container_res=1
Reservation: %string envs=1, *DeviceMount mounts=2, *DeviceFile devices=3
DeviceMount: string task_path=1, string host_path=2, bool readonly=3
DeviceFile: string task_path=1, string host_path=2, string permissions=3
DeviceStatsRequest: Moment collection_interval=1
DeviceStatsAnswer: *DeviceGroupStats groups=1
DeviceGroupStats: string vendor=1, string type=2, string name=3, %DeviceStats instance_stats=4
DeviceStats: Stat summary=1, StatObject stats=2, Moment timestamp=3
StatObject: %StatObject nested=1, %Stat attributes=2
Stat: Double float_numerator_val=1, Double float_denominator_val=2, Int64 int_numerator_val=3, \
Int64 int_denominator_val=4, String string_val=5, Bool bool_val=6, string unit=7, string desc=8
Double: double value=1
Int64: int64 value=1
String: string value=1
Bool: bool value=1
"""
_find: Final = read_table("orch/plugins.proto", PACKAGE, _TABLE)


def kind(name: str) -> Any:
    """The message class with this name."""
    return _find(name)


def make(name: str, /, **fields: Any) -> Any:
    """Build the named message from these fields."""
    return kind(name)(**fields)


def recoverable_status(message: str) -> bytes:
    """The value of the trailer `STATUS_DETAILS` for an error that may pass."""
    detail = {"type_url": _RECOVERABLE, "value": make("Recoverable", recoverable=True).SerializeToString()}
    return bytes(make("Status", code=_UNKNOWN_STATUS, message=message, details=[detail]).SerializeToString())


def is_recoverable(trailers: Iterable[tuple[str, Any]]) -> bool:
    """Whether a failed call's trailers say that the error may pass."""
    statuses = (kind("Status").FromString(value) for name, value in trailers if name == STATUS_DETAILS)
    details = (one for status in statuses for one in status.details if one.type_url == _RECOVERABLE)
    return any(kind("Recoverable").FromString(one.value).recoverable for one in details)
