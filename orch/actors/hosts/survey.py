"""Queries hosts for their own configuration, the content of their data directories and their Ray settings."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from orch.actors import supervisor
from orch.actors.hosts import disks, host_calls
from orch.actors.hosts.host_calls import node_dir, server_dir
from orch.actors.supervisor import Host
from orch.common.installation import own_release
from orch.common.ledger import groups
from orch.common.rpc import ray_internals
from orch.config.files import Layer, Setting, host_paths, load
from orch.config.files.labels import from_labels
from orch.config.files.layers import ACL, SERVER_OPTION, TLS, flag, is_agent_only
from orch.config.files.loader import HOST_VARIABLE
from orch.config.settings.ray_settings import LOAD_PERIOD, SHORT_LIMITS
from orch.config.settings.records import DEFAULT_DATA_DIR
from orch.config.settings.stored import StoredSettings, read_settings, remembered_data_dir
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import OrchError, StorageError, Timeout
from orch.model.levels import Release
from orch.model.record import Record

PROTECTIONS: Final = (ACL, TLS, f"{SERVER_OPTION}tls.verify_https_client", f"{SERVER_OPTION}audit.enabled")
"""Switches that only an explicit flag turns off."""
CLUSTER_WIDE: Final = (*PROTECTIONS, "region", "servers")
"""Settings that cannot differ between hosts. `orch up` adopts them from a host's files for the whole cluster."""
_RAY_SETTINGS: Final = (
    "gcs_rpc_server_reconnect_timeout_s",
    "memory_monitor_refresh_ms",
    "worker_oom_score_adjustment",
    LOAD_PERIOD,
    *SHORT_LIMITS,
)


class Report(Record):
    """A host's report on itself."""

    layer: Mapping[str, Setting] = {}
    """The settings from its files and labels."""
    warnings: tuple[str, ...] = ()
    named_files: tuple[str, ...] = ()
    """The files that `ORCH_CONFIG` names."""
    data_dir: str = DEFAULT_DATA_DIR
    """The directory that `disk` and `stored` describe."""
    disk: disks.Found = disks.Found()
    stored: StoredSettings | None = None
    other_servers: tuple[str, ...] = ()
    """Server directories with other host labels in the data directory."""
    remembered: str = ""
    """The data directory that the host used last."""
    has_data_there: bool = False
    ray: Mapping[str, str] = {}
    """Ray's settings on the host that differ from Ray's defaults, `auth`, and what `_capacity` finds."""
    release: Release = Release()
    """The installed release, which the host's actors get when they start next."""

    @property
    def has_data(self) -> bool:
        """Whether the data directory holds this host's server or node."""
        return self.disk.server is not None or self.disk.was_node

    @property
    def runs_node(self) -> bool:
        """Whether the host is to run tasks."""
        return self.is_enabled and flag(self.layer, "client.enabled") is not False

    @property
    def is_enabled(self) -> bool:
        """Whether orch may use the host at all."""
        return flag(self.layer, "enabled") is not False

    def over(self, cluster: Layer) -> dict[str, Setting]:
        """The host's effective settings."""
        own = {key: one for key, one in self.layer.items() if key not in CLUSTER_WIDE and not is_agent_only(key)}
        return {**cluster, **own}

    def moved(self, label: str) -> str:
        """An error message if the host would leave its data behind in another directory."""
        if self.has_data or not self.has_data_there or self.remembered == self.data_dir:
            return ""
        return (
            f"host {label} has its data in {self.remembered}, but its data directory is now {self.data_dir}: "
            "restore the setting, move the data while orch is down, or start without it with `orch up -new`"
        )


class Survey(NamedTuple):
    """The hosts by outcome. The messages name the host."""

    reports: dict[Host, Report]
    skipped: dict[Host, str]
    """Hosts that lack orch or did not respond."""
    invalid: dict[Host, str]
    """Hosts with a wrong file, label or version."""


def survey(hosts: Sequence[Host], data_dir: str = "") -> Survey:
    """Ask hosts in parallel. Without `data_dir`, a host that sets none looks where it had its data last."""
    found = Survey({}, {}, {})
    excluded = [host for host in hosts if dict(host.labels).get("orch/enabled") == "false"]
    found.reports.update(dict.fromkeys(excluded, Report(layer=from_labels({"orch/enabled": "false"}))))
    asked = [host for host in hosts if host not in found.reports]
    version = supervisor.version()
    calls = [(host, _entry(), (pack(own_release()), pack(host), data_dir)) for host in asked]
    for host, result in zip(asked, host_calls.try_on_hosts(calls, needs_orch=False), strict=True):
        if isinstance(result, Timeout):
            found.skipped[host] = str(result)
        elif isinstance(result, OrchError):
            found.invalid[host] = f"host {host.label}: {str(result).removeprefix(f'host {host.label}: ')}"
        elif result[0] == "missing":
            found.skipped[host] = f"host {host.label} cannot import orch ({result[1]}): install orch for {result[2]}"
        elif result[0] == "version":
            found.invalid[host] = (
                f"host {host.label} has orch {result[1]}, but this is orch {version}: "
                "install the same version on all hosts, then restart Ray there"
            )
        else:
            found.reports[host] = unpack(result[1], Report)
    return found


def _entry() -> Callable[..., Any]:
    def entry(release: bytes, host: bytes, data_dir: str) -> tuple[Any, ...]:
        """Nested, so that Ray ships its code: the host may have no orch, or another version."""
        import importlib
        import sys

        try:
            module = importlib.import_module("orch.actors.hosts.survey")
        except ImportError as error:
            if error.name in ("orch.actors", "orch.actors.hosts", "orch.actors.hosts.survey"):
                return "version", "from an earlier release"
            return "missing", str(error), sys.executable
        if module.runs_beside(release):
            return "report", module.report(host, data_dir)
        return "version", module.supervisor.version()

    return entry


def runs_beside(packed_release: bytes) -> bool:
    """Runs on the host: whether its release can be in one cluster with the caller's."""
    return own_release().runs_beside(unpack(packed_release, Release))


def report(packed_host: bytes, data_dir: str) -> bytes:
    """Runs on the host and changes nothing. Raises: ConfigError, StorageError."""
    host = unpack(packed_host, Host)
    config = load(host_paths())
    layer = {**config.values, **from_labels(dict(host.labels))}
    remembered = remembered_data_dir(host.label)
    data_dir = layer["data_dir"].value if "data_dir" in layer else data_dir or remembered or DEFAULT_DATA_DIR
    own = server_dir(data_dir, host)
    try:
        disk = disks.inspect_directories(own, node_dir(data_dir, host))
        servers = (str(file.parent) for file in Path(data_dir).glob("server-*/identity.json"))
        others = tuple(sorted(one for one in servers if one != own and ".left-" not in Path(one).name))
    except OSError as error:
        raise StorageError(
            f"cannot read the data directory {data_dir}: {error.strerror}; "
            "run Ray as the user that owns it, or choose another directory with -data-dir"
        ) from error
    places = (server_dir(remembered, host), node_dir(remembered, host)) if remembered else ()
    found = Report(
        layer=layer,
        warnings=config.warnings,
        named_files=config.files if HOST_VARIABLE in os.environ else (),
        data_dir=data_dir,
        disk=disk,
        stored=read_settings(own) if disk.server else None,
        other_servers=others,
        remembered=remembered,
        has_data_there=any(os.access(place, os.F_OK) for place in places),
        ray=_ray_settings(),
        release=own_release(),
    )
    return pack(found)


def _ray_settings() -> dict[str, str]:
    """A worker inherits its raylet's environment, and the head's system config overrides the environment."""
    import ray

    system = ray_internals.system_config() if ray.is_initialized() else {}
    values = {name: system.get(name, os.environ.get(f"RAY_{name}")) for name in _RAY_SETTINGS}
    values["auth"] = "token" if ray_internals.requires_token() else "off"
    values["kuberay"] = "1" if "KUBERAY_GEN_RAY_START_CMD" in os.environ else None
    values |= _capacity() if ray.is_initialized() else {}
    return {name: str(value) for name, value in values.items() if value is not None}


def _capacity() -> dict[str, str | None]:
    """Whether the host is Ray's head, and what the host has but keeps from Ray."""
    resources = groups.node_record(groups.HostGroups().node_id)["Resources"]
    return {
        "head": "1" if groups.HEAD in resources else None,
        "withheld": withheld_capacity(resources, has_gpus=_has_gpus, has_affinity_mask=_has_affinity_mask()),
    }


def withheld_capacity(
    resources: Mapping[str, float], *, has_gpus: Callable[[], bool], has_affinity_mask: bool
) -> str | None:
    """The settings that keep a host's capacity from Ray, in words. `has_gpus` is slow, so it is called last."""
    settings = {
        "--num-cpus=0": not resources.get("CPU"),
        "--num-gpus=0": not resources.get("GPU") and has_gpus(),
        "a CPU affinity mask": has_affinity_mask,
    }
    return " and ".join(name for name, is_set in settings.items() if is_set) or None


def _has_gpus() -> bool:
    """Whether the node would offer an NVIDIA card."""
    from orch.actors.hosts.device_limits import limits_of_this_host
    from orch.devices.nvidia import NvidiaDevice
    from orch.model.nodes.device_limits import within_limits

    try:
        return bool(within_limits(NvidiaDevice().fingerprint(), limits_of_this_host()))
    except OrchError:  # the node reports a driver that fails
        return False


def _has_affinity_mask() -> bool:
    from orch.devices.fingerprint import allowed_cores

    if sys.platform == "linux":
        return len(os.sched_getaffinity(0)) < len(allowed_cores(Path("/")))
    return False
