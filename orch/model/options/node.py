"""Node options for the host's resources, stops, garbage collection, artifacts and devices."""

import re
import shlex
from collections.abc import Mapping
from math import inf
from typing import Final

from orch.model.allocs.stopping import DEFAULT_STOP_LIMITS, MAX_RUN_KILL_TIMEOUT, StopLimits
from orch.model.lang.durations import format_duration
from orch.model.nodes.cpuset import parse_cores
from orch.model.nodes.node import MAX_DYNAMIC_PORT, MIN_DYNAMIC_PORT
from orch.model.nodes.port_use import parse_ports
from orch.model.options.kinds import (
    COUNT,
    DELAY,
    DURATION,
    PERCENT,
    PORT,
    SWITCH,
    Kind,
    listed,
    matching,
    number,
    one_of,
)
from orch.model.options.option import Option, switch
from orch.model.values import SECOND


def _xids(text: str) -> frozenset[int]:
    if text != "off" and not re.fullmatch(r"[0-9]{1,4}(, ?[0-9]{1,4})*", text):
        raise ValueError("numbers such as 48,79, or off")
    return frozenset(map(int, re.findall(r"[0-9]+", text)))


def _assignments(text: str) -> tuple[str, ...]:
    try:
        pairs = tuple(shlex.split(text))
    except ValueError:
        pairs = ("",)
    if not all(re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*=[^\0]*", pair) for pair in pairs):
        raise ValueError("variables as in a shell, such as A=1 B='two words'")
    return pairs


def _channels(text: str) -> Mapping[str, int]:
    pairs = [re.fullmatch(r"([\w-]+)=([0-9]{1,5})", pair) for pair in listed(text)]
    channels = {pair[1]: int(pair[2]) for pair in pairs if pair}
    if len(channels) < len(pairs):
        raise ValueError("distinct namespaces with a channel number each, such as vision=1,speech=2")
    return channels


_PATHS: Final = Kind(
    "comma-separated absolute paths, which may have * and ?",
    listed,
    lambda paths: all(re.fullmatch(r"(/[^/\0]+)+/?", path) and "**" not in path and "/." not in path for path in paths),
)
PORT_LIST: Final = Kind("ports such as 22,80,8500-8600", str, lambda text: parse_ports(text) is not None)
_AMOUNT: Final = number(0, 10**12)
_CORE_TEXT: Final = matching(r"( *[0-9]{1,4}(-[0-9]{1,4})? *(,|$))*", "core numbers such as 0-1,4")
_CORES: Final = Kind(
    _CORE_TEXT.allowed,
    lambda text: [parse_cores(part) for part in listed(_CORE_TEXT(text))],
    all,  # a descending range is empty
)
_SECONDS_OR_OFF: Final = Kind(
    f"off, or {DURATION.allowed}", lambda text: inf if text == "off" else DURATION(text) / SECOND
)

RESERVED_CPU = Option("reserved.cpu", _AMOUNT, "0", "CPU in MHz reserved for the host")
RESERVED_MEMORY = Option("reserved.memory", _AMOUNT, "0", "Memory in MiB reserved for the host")
RESERVED_DISK = Option("reserved.disk", _AMOUNT, "0", "Disk space in MiB reserved for the host")
RESERVED_PORTS = Option("reserved.reserved_ports", PORT_LIST, "", "Ports that no task gets, such as `22,80,8500-8600`")
RESERVED_CORES = Option("reserved.cores", _CORES, "", "CPU cores reserved for the host, such as `0-1,4`")
RESERVABLE_CORES = Option("reservable_cores", _CORES, "", "The only CPU cores that tasks may use; default all")
MAX_ALLOCS = Option("node_max_allocs", number(0, 10**9), "0", "Limit on the node's allocations; `0`: no limit")
CPU_TOTAL = Option("cpu_total_compute", _AMOUNT, "0", "Total MHz of all cores; `0`: the detected value")
MEMORY_TOTAL = Option("memory_total_mb", _AMOUNT, "0", "Total memory in MiB; `0`: the detected value")
MIN_PORT = Option("min_dynamic_port", PORT, str(MIN_DYNAMIC_PORT), "Lowest dynamic port")
MAX_PORT = Option("max_dynamic_port", PORT, str(MAX_DYNAMIC_PORT), "Highest dynamic port")
NETWORK_INTERFACE = Option(
    "network_interface",
    str,
    "",
    "Interface whose address tasks get, or a go-sockaddr template for its name; default: that of the default route, "
    "or loopback on a host without a default route",
)
ADDRESS_FAMILY = Option(
    "preferred_address_family",
    one_of("ipv4", "ipv6"),
    "ipv4",
    "The address that tasks get if the interface has both kinds: `ipv4` or `ipv6`",
    may_be_empty=True,
)
METADATA_URL = Option(
    "cloud.metadata_url",
    str,
    "",
    "URL of the metadata service, or `off`; default: used only if the firmware names a cloud",
)
STARTS_INELIGIBLE = switch(
    "default_ineligible", "0", "`1`: a new node gets no allocations until `orch node eligibility -enable`"
)
VOLUME_PLUGIN_DIR = Option(
    "host_volume_plugin_dir", str, "/opt/nomad/host_volume_plugins", "Directory of host volume plugins"
)

MAX_KILL_TIMEOUT = Option(
    "max_kill_timeout", DURATION, "30s", "Upper limit for a task's `kill_timeout`; unless it is set, a run may have 1 h"
)
MAX_STOP_DELAY = Option(
    "max_stop_delay",
    DELAY,
    format_duration(DEFAULT_STOP_LIMITS.ordinary),
    "Upper limit for an allocation's shutdown delays together, and for its poststop tasks after a stop or a failure",
)
MAX_FORCED_STOP_DELAY = Option(
    "max_forced_stop_delay",
    DELAY,
    format_duration(DEFAULT_STOP_LIMITS.forced),
    "Like `max_stop_delay`, after a preemption or at a time limit; poststop tasks get at least `max_kill_timeout`",
)

STOP_UNDER_PRESSURE = Option(
    "stop_under_pressure",
    SWITCH,
    "1",
    "Stop the allocation that is furthest over its [share](limits.md#shares) before disk space or process IDs run out",
)
GC_MAX_ALLOCS = Option("gc_max_allocs", COUNT, "2000", "Number of terminal allocations that keep their files")
UPLOAD_CACHE_MB = Option("upload_cache_mb", COUNT, "51200", "MiB of uploads that the node keeps for later runs")
PEERS = Option(
    "run_data.peers",
    SWITCH,
    "1",
    "Fetch [run data](store.md#nodes-fetch-from-each-other) from other nodes, and serve them",
)
PEER_PORT = Option("run_data.peer_port", number(0, 65535), "0", "Port for other nodes' fetches; `0`: any free port")
GC_MAX_DISK_MB = Option(
    "gc_max_disk_mb",
    COUNT,
    "10240",
    "MiB that terminal allocations may use, the newest 50 exempt; `0`, the default if `gc_max_allocs` is set: no limit",
)
GC_DISK_PERCENT = Option(
    "gc_disk_usage_threshold", PERCENT, "80", "Disk usage in percent above which terminal allocations are removed"
)
GC_INODE_PERCENT = Option(
    "gc_inode_usage_threshold", PERCENT, "70", "Inode usage in percent above which terminal allocations are removed"
)
GC_MAX_AGE = Option("gc_max_age", DELAY, "0s", "Maximum age of a terminal allocation, such as `24h`; `0s`: no limit")

ARTIFACT_TIMEOUT = Option("artifact.timeout", DURATION, "30m", "Maximum time to download and unpack one artifact")
ARTIFACT_MAX_MB = Option(
    "artifact.max_size_mb", COUNT, "100000", "Maximum size of one artifact in MB, downloaded and unpacked"
)
ARTIFACT_MAX_FILES = Option(
    "artifact.decompression_file_count_limit", COUNT, "4096", "Maximum number of entries in an archive; `0`: no limit"
)
ARTIFACT_VARIABLES = Option(
    "artifact.set_environment_variables",
    listed,
    "",
    "Comma-separated variables of the node's environment that downloads may use",
)
ARTIFACT_KNOWN_HOSTS = Option(
    "artifact.ssh_known_hosts_file",
    str,
    "",
    "SSH host keys trusted for git sources; default `/etc/ssh/ssh_known_hosts` and `~/.ssh/known_hosts`",
)

QUARANTINE_XIDS = Option(
    "nvidia.fatal_xids",
    _xids,
    "",
    "Comma-separated Xid errors that quarantine a GPU, or `off`; default: see [Bad hosts](bad-hosts.md)",
)
IGNORED_GPUS = Option("nvidia.ignored_gpu_ids", listed, "", "Comma-separated UUIDs of GPUs that tasks never get")
IMEX_CHANNELS = Option(
    "nvidia.imex_channels", _channels, "", "The [IMEX channel](devices.md#gangs) of each namespace: `vision=1,speech=2`"
)
SHARE_GRACE = Option(
    "nvidia.share_grace", DURATION, "30s", "How long a task may stay over its GPU share before it is stopped"
)
RDMA_SLOTS = Option("rdma.slots", number(0, 1024), "64", "How many tasks may use the node's RDMA adapters at once")
DEVICE_FILES = Option(
    "device.files.NAME", _PATHS, "", "More device files for tasks with a device `NAME`, such as `nvidia/gpu` or `rdma`"
)
DEVICE_DIRECTORIES = Option("device.directories.NAME", _PATHS, "", "Host directories that such tasks see, read-only")
DEVICE_ENV = Option("device.env.NAME", _assignments, "", "Default variables of such tasks: `A=1 B='two words'`")
CDI_DIRECTORIES = Option(
    "device.cdi_dirs", listed, "/etc/cdi,/var/run/cdi", "Comma-separated directories with CDI specifications"
)

RAY_LEDGER = Option("ray.ledger", SWITCH, "1", "`0`: do not reserve allocations' resources in Ray")
RAY_DRAIN = Option("ray.follow_drain", SWITCH, "1", "`0`: tasks stay on a host that Ray drains")
RAY_MASKS = Option(
    "ray.follow_device_mask",
    SWITCH,
    "1",
    "`0`: also offer the cards outside Ray's device mask, and those of other pods",
)
RAY_IDLE_TIMEOUT = Option(
    "ray.idle_timeout", _SECONDS_OR_OFF, "1m", "How long an autoscaled worker is idle before its agent exits, or `off`"
)


def max_run_kill_timeout(options: Mapping[str, str]) -> int:
    """A node's cap on a run's `kill_timeout`. Nomad's default is too short for the save of a large model."""
    return MAX_KILL_TIMEOUT.of(options) if MAX_KILL_TIMEOUT.name in options else MAX_RUN_KILL_TIMEOUT


def stop_limits(options: Mapping[str, str]) -> StopLimits:
    """The caps that a node's options set."""
    return StopLimits(ordinary=MAX_STOP_DELAY.of(options), forced=MAX_FORCED_STOP_DELAY.of(options))
