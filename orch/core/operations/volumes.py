"""Dynamic host volumes: placement, validation, and checks for allocations that still use a volume."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from orch.core.operations.base import Decision, Operation, operation, write
from orch.core.operations.context import Context
from orch.core.scheduling.feasibility.feasible import unmet_constraints
from orch.core.state.snapshot import Snapshot
from orch.model.command import HostVolumeClaimDelete, HostVolumeDelete, HostVolumeRegister
from orch.model.encoding.codec import unpack
from orch.model.errors import NotFound, UserError
from orch.model.jobs.constraint import Constraint
from orch.model.nodes.node import READY, Node
from orch.model.record import Record
from orch.model.responses.write_responses import WriteResponse
from orch.model.values import ALL_NODE_POOLS
from orch.model.volumes.volume import HostVolume, VolumeCapability

ATTACHMENTS: Final = ("file-system", "block-device")
ACCESSES: Final = (
    "single-node-reader-only", "single-node-writer", "single-node-single-writer", "single-node-multi-writer",
)  # fmt: skip
USUAL: Final = (VolumeCapability(access_mode="single-node-writer", attachment_mode="file-system"),)


def check_volume(volume: HostVolume) -> HostVolume:
    """Validate a host volume and fill in its defaults. Raises: UserError that lists every problem."""
    problems = []
    if not volume.name:
        problems.append("set name")
    for capability in volume.requested_capabilities:
        if capability.attachment_mode not in ATTACHMENTS:
            problems.append(f'attachment_mode cannot be "{capability.attachment_mode}"')
        elif capability.access_mode not in ACCESSES:
            problems.append(f'access_mode cannot be "{capability.access_mode}"')
    least, most = volume.requested_capacity_min_bytes, volume.requested_capacity_max_bytes
    if most and least > most:
        problems.append(f"capacity_max ({most}) must not be below capacity_min ({least})")
    if len(problems) > 1:
        listed = "".join(f"\n\t* {problem}" for problem in problems)
        raise UserError(f"the volume has {len(problems)} errors:{listed}\n\n")
    if problems:
        raise UserError(f"the volume is invalid: {problems[0]}")
    return replace(volume, requested_capabilities=volume.requested_capabilities or USUAL)


def pending_volume(snapshot: Snapshot, volume: HostVolume, ids: Callable[[], str], now: int) -> HostVolume:
    """The record for a volume's definition. An update keeps the volume's ID, node and creation time.

    Raises: NotFound for an ID that does not exist, UserError.
    """
    known = snapshot.host_volume(volume.namespace, volume.id) if volume.id else None
    if volume.id and known is None:
        raise NotFound(f'volume "{volume.id}" not found: see `orch volume status`')
    if known is not None and volume.name not in ("", known.name):  # a volume's users are found by its name
        check_unused(snapshot, known)
    return replace(
        check_volume(volume),
        id=known.id if known else ids(),
        node_id=known.node_id if known else volume.node_id,
        state="pending",
        create_time=known.create_time if known else now,
        modify_time=now,
        create_index=0,
        modify_index=0,
    )


def check_registration(snapshot: Snapshot, volume: HostVolume) -> None:
    """An existing directory is registered with its path and node. Raises: UserError."""
    if not volume.host_path:
        raise UserError("to register a volume, set host_path")
    if snapshot.node(volume.node_id) is None:
        raise UserError(f'to register a volume, set node_id to an existing node, not "{volume.node_id}"')


def check_unused(snapshot: Snapshot, volume: HostVolume) -> None:
    """Raises: UserError while allocations use the volume, whose data must then not be deleted."""
    if users := volume_users(snapshot, volume):
        raise UserError(f"volume {volume.id} is still used: stop the allocations {', '.join(users)} first")


def place_volume(snapshot: Snapshot, volume: HostVolume) -> Node:
    """The node for a new volume: the node that it names, or else the first node that can create it.

    Raises: NotFound, UserError.
    """
    if volume.node_id:
        node = snapshot.node(volume.node_id)
        if node is None:
            raise NotFound(f'node "{volume.node_id}" not found: see `orch node status`')
        return node
    existing = infeasible = 0
    constraints = tuple(Constraint.model_validate(dict(one)) for one in volume.constraints)
    wanted = f"plugins.host_volume.{volume.plugin_id}.version"
    for node in sorted(snapshot.nodes(), key=lambda node: len(snapshot.host_volumes_by_node(node.id))):
        if volume.name in node.host_volumes:
            existing += 1
        elif (
            node.status != READY
            or volume.node_pool not in ("", ALL_NODE_POOLS, node.node_pool)
            or wanted not in node.attributes
            or any(unmet_constraints(node, constraints))
        ):
            infeasible += 1
        else:
            return node
    raise UserError(
        f'no node can create the volume "{volume.name}": {existing} have a volume of that name, and '
        f"{infeasible} are not ready, lack the plugin, or are outside its node pool or constraints"
    )


def volume_users(snapshot: Snapshot, volume: HostVolume) -> tuple[str, ...]:
    """The IDs of the allocations that use a host volume."""
    users = []
    for alloc in snapshot.allocs_by_node(volume.node_id):
        job = snapshot.job_of(alloc)
        group = job.group(alloc.task_group) if job else None
        if alloc.is_client_terminal or group is None:
            continue
        if any(one.type == "host" and one.source_for(alloc.name) == volume.name for one in group.volumes.values()):
            users.append(alloc.id)
    return tuple(users)


class RegisteredVolume(Record):
    """The index of a registration, and its volume. A stored response may lack the volume."""

    index: int
    volume: HostVolume | None = None


@operation("volume.register")
class RegisterHostVolume(Operation[RegisteredVolume]):
    """Register a volume that its node has created."""

    volume: HostVolume

    @classmethod
    def unpack_response(cls, data: bytes) -> RegisteredVolume:
        return unpack(data, RegisteredVolume)

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[RegisteredVolume]:
        return Decision((HostVolumeRegister(volume=self.volume),), lambda index: RegisteredVolume(index, self.volume))


@operation("volume.delete")
class DeleteHostVolume(Operation[WriteResponse]):
    """Delete the record of an unused volume."""

    namespace: str
    id: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        return write(HostVolumeDelete(namespace=self.namespace, volume_id=self.id))


@operation("volume.delete_claim")
class DeleteVolumeClaim(Operation[WriteResponse]):
    """Delete a sticky claim, so that another node's volume can be used."""

    id: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        if self.id not in snapshot.rows("task_volume"):
            raise NotFound("volume claim not found: see `orch volume claim list`")
        return write(HostVolumeClaimDelete(claim_id=self.id))
