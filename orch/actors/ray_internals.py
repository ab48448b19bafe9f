"""Every private name of Ray that orch uses. Ray may change these names in any release.

A function here either falls back when its name is gone, or raises an error that says which Ray to install.
"""

from __future__ import annotations

import os
import pkgutil
from collections.abc import Mapping
from enum import Enum
from functools import cache
from typing import Any, NamedTuple

from orch.model.errors import SystemFailure


class Private(Enum):
    """The names, as `module:attribute`."""

    SYSTEM_CONFIG = "ray._private.state:state.get_system_config"
    AVAILABLE_RESOURCES = "ray._private.state:available_resources_per_node"
    ACTORS = "ray._private.state:actors"
    GCS_ACCESSOR = "ray._private.state:state._connect_and_get_accessor"
    GCS_CLIENT = "ray.experimental.internal_kv:internal_kv_get_gcs_client"
    RESOURCE_USAGE = "ray._raylet:InnerGcsClient.get_all_resource_usage"
    ACTOR_RECORD = "ray.core.generated.gcs_pb2:ActorTableData"
    GROUP_RECORD = "ray.core.generated.gcs_pb2:PlacementGroupTableData"
    DASHBOARD_ADDRESS = "ray._private.services:get_webui_url_from_internal_kv"
    ACTOR_ID = "ray.actor:ActorHandle._actor_id"
    ACTOR_STATE = "ray.actor:ActorHandle._get_local_state"
    RESTARTING = "ray.core.generated.gcs_pb2:ActorTableData.RESTARTING"
    TOKEN_AUTH = "ray._private.authentication.authentication_utils:is_token_auth_enabled"
    ACCELERATOR_MASKS = "ray._private.worker:global_worker.original_visible_accelerator_ids"
    LOG_MONITOR = "ray._private.log_monitor:LogMonitor"
    COMMAND_LINE = "ray.scripts.scripts:cli"
    NODE = "ray._private.node:Node"
    SERVICES = "ray._private.services:"
    RAYLET = "ray._raylet:"


class LiveActor(NamedTuple):
    """`instances` are the actor's resources, each as a name and an index on its node."""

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
    except (ImportError, AttributeError):
        return None


def require(name: Private) -> Any:
    """The object with this name. Raises: SystemFailure."""
    if (found := find(name)) is None:
        raise SystemFailure(
            f"this release of Ray lacks {name.value}, which orch needs: "
            "reinstall orch with pip on all hosts, which installs a supported Ray"
        )
    return found


def system_config() -> Mapping[str, Any]:
    """The head's overrides of Ray's settings. Falls back to none, so that only the environment counts."""
    read = find(Private.SYSTEM_CONFIG)
    return dict(read()) if read else {}


def requires_token() -> bool:
    """Whether Ray uses token authentication. Falls back to the environment."""
    is_enabled = find(Private.TOKEN_AUTH)
    return bool(is_enabled()) if is_enabled else os.environ.get("RAY_AUTH_MODE", "").lower() == "token"


def available_by_node() -> dict[str, dict[str, float]]:
    """The free resources of each live node. Raises: SystemFailure."""
    return dict(require(Private.AVAILABLE_RESOURCES)())


def pending_requests() -> list[tuple[str, tuple[str, ...]]] | None:
    """The resources that each queued kind of task or actor and each pending bundle asks for.

    A bundle comes with the name of its placement group. Falls back to None.
    """
    client = find(Private.GCS_CLIENT)
    if client is None or find(Private.RESOURCE_USAGE) is None:
        return None
    usage = client().get_all_resource_usage().resource_usage_data
    queued = [("", tuple(demand.shape)) for demand in usage.resource_load_by_shape.resource_demands]
    groups = usage.placement_group_load.placement_group_data
    return queued + [(group.name, tuple(bundle.unit_resources)) for group in groups for bundle in group.bundles]


def original_mask(resource: str) -> list[str]:
    """The accelerator IDs that this worker saw before Ray emptied its mask. Raises: SystemFailure."""
    return list(require(Private.ACCELERATOR_MASKS)[resource] or ())


def is_restarting(handle: Any) -> bool:
    """Whether Ray's head has told this process that the actor is restarting. Sends nothing.

    Falls back to False, so that calls to the actor fail only at their timeout.
    """
    restarting = find(Private.RESTARTING)
    return find(Private.ACTOR_STATE) is not None and restarting is not None and handle._get_local_state() == restarting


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


def address_of(handle: Any) -> tuple[str, int]:
    """The address of an actor's process, which Ray otherwise shows only in its dashboard. Raises: SystemFailure."""
    require(Private.ACTOR_ID)
    address = require(Private.ACTORS)(handle._actor_id.hex())["Address"]
    return address["IPAddress"], address["Port"]
