"""The ledger's calls to Ray. Any call may block while Ray's head is unreachable, and may raise Ray's own exceptions."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from typing import Any, Final, final

from orch.common.rpc import ray_internals
from orch.common.rpc.host_resource import PIN
from orch.common.rpc.ray_releases import is_untested
from orch.core.ledger.layout import ACCELERATORS, ANCHOR, CPU, MEMORY, MIB, Slot, layout_of
from orch.model.errors import SystemFailure
from orch.model.nodes.node import Node

PREFIX: Final = "orch/"
DEMAND: Final = f"{PREFIX}demand/"
NODE_GROUP: Final = "ray.io/node-group"
"""A label with the worker type, which `ray up` and KubeRay set whether or not an autoscaler runs."""
HEAD: Final = "node:__internal_head__"
MASKS: Final = {
    "GPU": ("CUDA_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "ZE_AFFINITY_MASK"),
    "TPU": ("TPU_VISIBLE_CHIPS",),
}


def _ray() -> Any:
    """Ray, imported on first use. Its placement group API has no type annotations."""
    import ray

    return ray


def alive_nodes() -> dict[str, Mapping[str, Any]]:
    """Ray's records of its live nodes, by node ID."""
    return {node["NodeID"]: node for node in _ray().nodes() if node["Alive"]}


def own_node_group() -> str:
    """The group of this process's Ray node, which `ray up` and KubeRay set. Needs no request to the head."""
    ray = _ray()
    return str(ray.get_runtime_context().get_node_labels().get(NODE_GROUP, "")) if ray.is_initialized() else ""


def node_record(node_id: str = "") -> Mapping[str, Any]:
    """Ray's record of one live node; without an ID, of the head's node. Raises: SystemFailure."""
    selector: dict[str, Any] = {"node_id": bytes.fromhex(node_id)} if node_id else {"is_head_node": True}
    try:
        records: Iterable[Mapping[str, Any]] = ray_internals.live_nodes(ray_internals.head_client(), **selector)
    except SystemFailure, TypeError, ValueError:  # this Ray's private API has no such selector
        records = alive_nodes().values()
    for record in records:
        if record["NodeID"] == node_id or (not node_id and HEAD in record["Resources"]):
            return record
    raise SystemFailure(f"Ray's head has no record of the live node {node_id or 'on which it runs'}")


def demanded() -> list[Mapping[str, float]]:
    """The distinct sizes of the tasks, actors and bundles that wait in the cluster, except the nodes' own groups."""
    requests = None if is_untested() else ray_internals.pending_requests()  # to miss any would starve Ray's work
    if requests is None:
        return [{name: 0} for name in (CPU, MEMORY, *ACCELERATORS)]
    others = (shape for group, shape in requests if group.startswith(DEMAND) or not group.startswith(PREFIX))
    return list({frozenset(shape.items()): shape for shape in others}.values())


def find(name: str) -> Any | None:
    """The placement group with this name in the caller's namespace."""
    try:
        return _ray().util.get_placement_group(name)
    except ValueError:
        return None


def create(name: str, bundles: Sequence[Mapping[str, float]], node_id: str = "", *, is_spread: bool = False) -> Any:
    """A detached group, on one node or on any. An existing group with this name is reused."""
    if (group := find(name)) is not None:
        return group
    selector = [{ray_internals.NODE_ID_LABEL: node_id}] * len(bundles) if node_id else None
    return _ray().util.placement_group(
        [dict(bundle) for bundle in bundles],
        strategy="STRICT_SPREAD" if is_spread else "PACK",
        name=name,
        lifetime="detached",
        bundle_label_selector=selector,
    )


def state_of(group: Any) -> str:
    """PENDING, PREPARED, CREATED, RESCHEDULING or REMOVED."""
    return str(_record_of(group)["state"])


def _record_of(group: Any) -> Mapping[str, Any]:
    return _ray().util.placement_group_table(group) or {"state": "REMOVED"}


def _is_queued(record: Mapping[str, Any]) -> bool:
    """Whether a group waits only for Ray's head, which places the groups of all hosts one after another."""
    if record["state"] != "PENDING":
        return bool(record["state"] == "PREPARED")
    stats = record["stats"]
    return stats["scheduling_attempt"] <= 1 and stats["scheduling_state"] in ("QUEUED", "SCHEDULING_STARTED")


def remove(name: str) -> None:
    """Remove a group if it exists."""
    if (group := find(name)) is not None:
        _ray().util.remove_placement_group(group)


def existing() -> list[str]:
    """The names of all of orch's groups in the cluster."""
    table = _ray().util.placement_group_table().values()
    return sorted(group["name"] for group in table if group["name"].startswith(PREFIX) and group["state"] != "REMOVED")


def remove_stale() -> None:
    """Remove demand, and the groups of dead Ray nodes, which Ray would keep trying to place."""
    names = existing()
    alive = alive_nodes()  # after the listing, so that a node that has just joined is included
    for name in names:
        if name.startswith(DEMAND) or name.split("/")[1] not in alive:
            remove(name)


def name_of(node_id: str, slot: Slot) -> str:
    """The name of a Ray node's group."""
    return f"{PREFIX}{node_id}/{slot.resource}/{slot.number}"


def remove_all_of(node: Mapping[str, Any]) -> None:
    """Remove a Ray node's groups by their names: a listing would include the records of removed groups."""
    for slot in layout_of(Node(), node["Resources"], {}).slots():
        remove(name_of(node["NodeID"], slot))


@cache
def _accelerator_task() -> Any:
    """Wrapped once, because Ray's head keeps every wrapped function."""
    ray = _ray()

    def assigned_accelerator(resource: str) -> str:  # nested, so that the worker need not import orch
        return str(ray.get_runtime_context().get_accelerator_ids()[resource][0])

    return ray.remote(num_cpus=0, max_calls=0)(assigned_accelerator)


@final
class HostGroups:
    """The placement groups of the Ray node on which this process runs."""

    def __init__(self) -> None:
        self.node_id: str = _ray().get_runtime_context().get_node_id()
        self._handles: dict[Slot, Any] = {}
        self._pin = ""
        self.totals: Mapping[str, float] = {}
        self.worker_type = ""
        """Empty on a node that no autoscaler could remove."""

    def connect(self) -> None:
        """Read what this node advertises."""
        node = node_record(self.node_id)
        self.totals = node["Resources"]
        self._pin = f"node:{node['NodeManagerAddress']}"
        self.worker_type = "" if HEAD in self.totals else node.get("Labels", {}).get(NODE_GROUP, "")

    def visible(self) -> dict[str, list[str]]:
        """The accelerator IDs to which the raylet was restricted when it started."""
        found = {}
        for resource, variables in MASKS.items():
            values = [os.environ[name] for name in variables if name in os.environ]
            if any(values):
                found[resource] = next(filter(None, values)).split(",")
            elif values:  # older versions of Ray empty the variable in an actor without accelerators
                found[resource] = ray_internals.original_mask(resource)
        return found

    def actors(self) -> list[ray_internals.LiveActor]:
        """The actors on this node."""
        return ray_internals.live_actors(self.node_id)

    def foreign_groups(self) -> list[ray_internals.LiveGroup]:
        """The placement groups on this node that orch has not created."""
        return [one for one in ray_internals.live_groups(self.node_id) if not one.name.startswith(PREFIX)]

    def _name(self, slot: Slot) -> str:
        return name_of(self.node_id, slot)

    def exists(self, slot: Slot) -> bool:
        """Whether Ray has the group."""
        return find(self._name(slot)) is not None

    def create(self, slot: Slot, amount: int) -> None:
        """Request a group. Idempotent."""
        bundle = {self._pin: PIN} if slot.resource == ANCHOR else {slot.resource: float(amount)}
        if slot.resource == MEMORY:
            bundle[MEMORY] *= MIB
        self._handles[slot] = create(self._name(slot), [bundle], self.node_id)

    def state(self, slot: Slot) -> str:
        """Ray's state of a group that `create` has returned for; QUEUED while only the head delays the group."""
        record = _record_of(self._handles[slot])
        return "QUEUED" if _is_queued(record) else str(record["state"])

    def marker(self, slot: Slot) -> str:
        """A resource that this node lists for as long as it holds the group, which `create` has returned for."""
        return f"bundle_group_{self._handles[slot].id.hex()}"

    def remove(self, slot: Slot) -> None:
        """Remove a group. Idempotent."""
        remove(self._name(slot))
        self._handles.pop(slot, None)

    def identify(self, slot: Slot) -> Callable[[], str | None]:
        """Start to find out which card a granted group holds. The result polls for the card without blocking."""
        from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy

        ray = _ray()

        needs = {"num_gpus": 1} if slot.resource == "GPU" else {"resources": {slot.resource: 1}}
        strategy = PlacementGroupSchedulingStrategy(self._handles[slot], placement_group_bundle_index=0)
        result = _accelerator_task().options(scheduling_strategy=strategy, **needs).remote(slot.resource)
        return lambda: ray.get(result) if ray.wait([result], timeout=0)[0] else None
