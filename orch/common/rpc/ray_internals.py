"""Every private name of Ray that orch uses. Ray may change these names in any release.

A function here either falls back when its name is gone, or raises an error that says which Ray to install.
"""

from __future__ import annotations

import os
import pkgutil
import subprocess
import sys
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from enum import Enum
from functools import cache
from pathlib import Path
from typing import Any, Final, NamedTuple

from orch.common.rpc.ray_releases import NEWEST_TESTED_RAY, installed_ray
from orch.model.errors import SystemFailure

NODE_ID_LABEL: Final = "ray.io/node-id"
GCS_SECONDS: Final = 60.0
WORKER_MODULE: Final = "ray._private.workers.default_worker"
WORKER_COMMAND_FLAG: Final = "--python_worker_command="


class Private(Enum):
    """The names, as `module:attribute`."""

    SYSTEM_CONFIG = "ray._private.state:state.get_system_config"
    AVAILABLE_RESOURCES = "ray._private.state:available_resources_per_node"
    DRAINING_NODES = "ray._private.state:state.get_draining_nodes"
    ACTORS = "ray._private.state:actors"
    GCS_ACCESSOR = "ray._private.state:state._connect_and_get_accessor"
    GCS_CLIENT = "ray.experimental.internal_kv:internal_kv_get_gcs_client"
    NEW_GCS_CLIENT = "ray._raylet:GcsClient"
    NODE_SELECTOR = "ray.core.generated.gcs_service_pb2:GetAllNodeInfoRequest.NodeSelector"
    NODE_ALIVE = "ray.core.generated.gcs_pb2:GcsNodeInfo.ALIVE"
    NODE_SERVICE = "ray.core.generated.gcs_service_pb2_grpc:NodeInfoGcsServiceStub"
    UNREGISTER_REQUEST = "ray.core.generated.gcs_service_pb2:UnregisterNodeRequest"
    CONSTANTS = "ray._private:ray_constants"
    IS_MULTI_HOST = "ray._private.ray_constants:ENABLE_RAY_CLUSTER"
    GCS_CHANNEL = "ray._private.gcs_utils:create_gcs_channel"
    RESOURCE_USAGE = "ray._raylet:InnerGcsClient.get_all_resource_usage"
    ACTOR_RECORD = "ray.core.generated.gcs_pb2:ActorTableData"
    GROUP_RECORD = "ray.core.generated.gcs_pb2:PlacementGroupTableData"
    DASHBOARD_ADDRESS = "ray._private.services:get_webui_url_from_internal_kv"
    ACTOR_ID = "ray.actor:ActorHandle._actor_id"
    ACTOR_STATE = "ray.actor:ActorHandle._get_local_state"
    RESTARTING = "ray.core.generated.gcs_pb2:ActorTableData.RESTARTING"
    DEAD = "ray.core.generated.gcs_pb2:ActorTableData.DEAD"
    TOKEN_AUTH = "ray._private.authentication.authentication_utils:is_token_auth_enabled"
    LOAD_CONFIG = "ray._raylet:Config.initialize"
    ACCELERATOR_MASKS = "ray._private.worker:global_worker.original_visible_accelerator_ids"
    LOG_MONITOR = "ray._private.log_monitor:LogMonitor"
    COMMAND_LINE = "ray.scripts.scripts:cli"
    NODE = "ray._private.node:Node"
    SERVICES = "ray._private.services:"
    RAYLET = "ray._raylet:"


_OF_OWN_RAY: Final = frozenset({
    Private.COMMAND_LINE, Private.IS_MULTI_HOST, Private.CONSTANTS, Private.GCS_CHANNEL, Private.NODE_SERVICE,
    Private.UNREGISTER_REQUEST, Private.LOG_MONITOR, Private.NODE, Private.SERVICES, Private.RAYLET,
})  # fmt: skip
"""`orch dev` and `orch agent` resolve these when they start Ray. A Ray that the operator starts needs none of them."""
_WITH_FALLBACK: Final = frozenset({
    Private.SYSTEM_CONFIG, Private.TOKEN_AUTH, Private.DASHBOARD_ADDRESS, Private.RESOURCE_USAGE, Private.GCS_ACCESSOR,
    Private.ACTOR_RECORD, Private.ACTOR_STATE, Private.RESTARTING, Private.DEAD, Private.GROUP_RECORD,
})  # fmt: skip
NEEDED: Final = tuple(name for name in Private if name not in _OF_OWN_RAY | _WITH_FALLBACK)
"""A running cluster cannot do without these."""


class LiveActor(NamedTuple):
    """A running actor, as Ray lists it.

    `instances` are the actor's resources, each as a name and an index on its node.
    """

    name: str
    job_id: str
    pid: int
    start_ms: int
    instances: tuple[tuple[str, int], ...]


class LiveGroup(NamedTuple):
    """A placement group. `resources` are the sums of its bundles on one node."""

    id: str
    name: str
    job_id: str
    created_ms: int
    resources: Mapping[str, float]


@cache
def find(name: Private) -> Any:
    """The object with this name; None if the installed Ray lacks the name."""
    try:
        return pkgutil.resolve_name(name.value)
    except ImportError, AttributeError:
        return None


def require(name: Private) -> Any:
    """The object with this name. Raises: SystemFailure."""
    if (found := find(name)) is None:
        raise _lacks([name])
    return found


def check_needed_names() -> None:
    """Find a missing name now, and not when an actor first needs that name. Raises: SystemFailure."""
    if missing := [name for name in NEEDED if find(name) is None]:
        raise _lacks(missing)


def _lacks(names: Sequence[Private]) -> SystemFailure:
    return SystemFailure(
        f"Ray {installed_ray()} lacks {', '.join(name.value for name in names)}, which orch needs: "
        f"on all hosts, upgrade orch or install Ray {NEWEST_TESTED_RAY}"
    )


def system_config() -> Mapping[str, Any]:
    """The head's overrides of Ray's settings. Falls back to none, so that only the environment counts."""
    read = find(Private.SYSTEM_CONFIG)
    return dict(read()) if read else {}


def requires_token() -> bool:
    """Whether Ray uses token authentication. Falls back to the environment."""
    is_enabled = find(Private.TOKEN_AUTH)
    return bool(is_enabled()) if is_enabled else os.environ.get("RAY_AUTH_MODE", "").lower() == "token"


def reload_authentication() -> None:
    """Have this process send its token, although Ray was imported before the environment asked for tokens.

    Ray 2.57 reads the mode only at import. Raises: SystemFailure.
    """
    import ray

    if not requires_token() and not ray.is_initialized():
        require(Private.LOAD_CONFIG)("")


def available_by_node() -> dict[str, dict[str, float]]:
    """The free resources of each live node. Raises: SystemFailure."""
    return dict(require(Private.AVAILABLE_RESOURCES)())


def draining_nodes() -> dict[str, int]:
    """The nodes that Ray drains, each with its deadline in ms since the epoch, or 0. Raises: SystemFailure."""
    return dict(require(Private.DRAINING_NODES)())


def head_client(address: str = "") -> Any:
    """A client of the head at `address`, for which no driver starts; by default of this process's own head.

    Raises: SystemFailure, and Ray's errors.
    """
    return require(Private.NEW_GCS_CLIENT)(address=address) if address else require(Private.GCS_CLIENT)()


def live_nodes(client: Any, **selector: str | bytes) -> list[dict[str, Any]]:
    """The live nodes with a `node_name` or `node_id`, in the form of `ray.nodes`. The head sends only these nodes.

    Raises: SystemFailure, and Ray's errors.
    """
    nodes = client.get_all_node_info(
        timeout=GCS_SECONDS,
        node_selectors=[require(Private.NODE_SELECTOR)(**selector)],
        state_filter=require(Private.NODE_ALIVE),
    )
    return [
        {
            "Alive": True,
            "NodeID": node.node_id.hex(),
            "NodeManagerAddress": node.node_manager_address,
            "Resources": dict(node.resources_total),
            "Labels": dict(node.labels),
        }
        for node in nodes.values()
    ]


def unregister_node(client: Any, node_id: str) -> None:
    """Tell the head that a raylet has exited, as a raylet that stops does itself.

    Raises: SystemFailure, and gRPC's errors.
    """
    death = {"reason": "UNEXPECTED_TERMINATION", "reason_message": "its host has started another raylet"}
    request = require(Private.UNREGISTER_REQUEST)(node_id=bytes.fromhex(node_id), node_death_info=death)
    with require(Private.GCS_CHANNEL)(client.address) as channel:
        call = require(Private.NODE_SERVICE)(channel).UnregisterNode
        call(request, timeout=GCS_SECONDS, metadata=[("ray_cluster_id", client.cluster_id.hex())])


def pending_requests() -> list[tuple[str, dict[str, float]]] | None:
    """The resources that each queued kind of task or actor and each pending bundle asks for.

    A bundle comes with the name of its placement group. Falls back to None.
    """
    client = find(Private.GCS_CLIENT)
    if client is None or find(Private.RESOURCE_USAGE) is None:
        return None
    usage = client().get_all_resource_usage().resource_usage_data
    queued = [("", dict(demand.shape)) for demand in usage.resource_load_by_shape.resource_demands]
    groups = usage.placement_group_load.placement_group_data
    return queued + [(group.name, dict(bundle.unit_resources)) for group in groups for bundle in group.bundles]


def stay_on_loopback() -> None:
    """Make the Ray that this process starts listen on loopback. Raises: SystemFailure.

    Ray reads the environment variable for this when it is imported, which the user's program may already have done.
    """
    require(Private.IS_MULTI_HOST)
    require(Private.CONSTANTS).ENABLE_RAY_CLUSTER = False


@contextmanager
def constants(values: Mapping[str, object]) -> Iterator[None]:
    """Replace some of Ray's constants for the duration of the context. A constant that Ray lacks is ignored."""
    module = find(Private.CONSTANTS)
    before = {name: getattr(module, name) for name in values if hasattr(module, name)}
    for name in before:
        setattr(module, name, values[name])
    try:
        yield
    finally:
        for name, value in before.items():
            setattr(module, name, value)


def job_config(only_path: Path) -> Any:
    """A job whose workers get none of the driver's directories but `only_path`. Falls back to Ray's usual job."""
    from ray.job_config import JobConfig

    class WorkerPath(list[str]):
        def extend(self, directories: Iterable[str]) -> None:
            super().extend(directory for directory in directories if Path(directory).resolve() == only_path)

    config = JobConfig()
    config._py_driver_sys_path = WorkerPath()  # `ray.init` extends this list, and has no option against that
    return config


def with_worker_stub(word: str, stub_arguments: Sequence[str]) -> str:
    """If `word` is the raylet's flag for its workers' command, run that command through a stub.

    The command starts with the script that sets up a runtime environment. For a worker without a runtime environment,
    the raylet drops the first argument if that argument contains the script's name. So the script becomes the option
    `-Xsetup`, by whose absence the stub knows a plain worker. Falls back to the unchanged word.
    """
    import ray

    setup = str(Path(ray.__file__).parent / "_private/workers/setup_worker.py")
    usual = f"{WORKER_COMMAND_FLAG}{subprocess.list2cmdline([sys.executable, setup])} "
    if not word.startswith(usual):
        return word
    stub = subprocess.list2cmdline([sys.executable, f"-Xsetup={setup}", *stub_arguments])
    return f"{WORKER_COMMAND_FLAG}{stub} {word.removeprefix(usual)}"


def original_mask(resource: str) -> list[str]:
    """The accelerator IDs that this worker saw before Ray emptied its mask. Raises: SystemFailure."""
    return list(require(Private.ACCELERATOR_MASKS)[resource] or ())


def is_restarting(handle: Any) -> bool:
    """Whether Ray's head has told this process that the actor is restarting. Sends nothing.

    Falls back to False, so that calls to the actor fail only at their timeout.
    """
    return _has_state(handle, Private.RESTARTING)


def has_ended(handle: Any) -> bool:
    """Whether Ray's head has told this process that the actor will never run again. Falls back to False."""
    return _has_state(handle, Private.DEAD)


def _has_state(handle: Any, name: Private) -> bool:
    state = find(name)
    return find(Private.ACTOR_STATE) is not None and state is not None and handle._get_local_state() == state


def has_concurrency_group(name: str) -> bool:
    """Whether this actor was declared with the group, which shows in the name of a thread. Falls back to False."""
    return any(thread.name == f"AsyncIO Thread: {name}" for thread in threading.enumerate())


def dashboard_address() -> str:
    """`HOST:PORT` of Ray's dashboard; empty if there is none. Falls back to empty."""
    read = find(Private.DASHBOARD_ADDRESS)
    return str(read() or "") if read else ""


def live_actors(node_id: str) -> list[LiveActor]:
    """The actors on a Ray node. Falls back to none."""
    accessor, record = find(Private.GCS_ACCESSOR), find(Private.ACTOR_RECORD)
    if accessor is None or record is None:
        return []
    return [
        LiveActor(
            f"{one.name} ({one.class_name})" if one.name else one.class_name,
            one.job_id.hex(),
            one.pid,
            one.start_time,
            tuple((entry.name, part.index) for entry in one.resource_mapping for part in entry.resource_ids),
        )
        for one in map(record.FromString, accessor().get_actor_table(None, "ALIVE"))
        if one.address.node_id.hex() == node_id
    ]


def live_groups(node_id: str) -> list[LiveGroup]:
    """The placement groups with bundles on a Ray node. Falls back to none."""
    accessor, record = find(Private.GCS_ACCESSOR), find(Private.GROUP_RECORD)
    if accessor is None or record is None:
        return []
    found = []
    for one in map(record.FromString, accessor().get_placement_group_table()):
        here = [bundle.unit_resources for bundle in one.bundles if bundle.node_id.hex() == node_id]
        if here and one.state != record.REMOVED:
            resources = {name: sum(bundle.get(name, 0) for bundle in here) for bundle in here for name in bundle}
            created = getattr(one, "placement_group_creation_timestamp_ms", 0)
            found.append(
                LiveGroup(one.placement_group_id.hex(), one.name, one.creator_job_id.hex(), created, resources)
            )
    return found


def is_alive(handle: Any) -> bool:
    """Whether Ray's head counts an actor as running. Raises: SystemFailure."""
    require(Private.ACTOR_ID)
    return bool(require(Private.ACTORS)(handle._actor_id.hex()).get("State") == "ALIVE")


def address_of(handle: Any) -> tuple[str, int]:
    """The address of an actor's process, which Ray otherwise shows only in its dashboard. Raises: SystemFailure."""
    require(Private.ACTOR_ID)
    address = require(Private.ACTORS)(handle._actor_id.hex())["Address"]
    return address["IPAddress"], address["Port"]
