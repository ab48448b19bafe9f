"""Volume lists and dynamic host volumes. CSI volumes are in `csi.py`."""

from __future__ import annotations

from typing import Any, Final

from msgspec.structs import replace

from orch.common.protocols import to_node
from orch.core.acl.members import policy_name
from orch.core.acl.principals import policies_of
from orch.core.operations.preconditions import HOST_VOLUME
from orch.core.operations.volumes import (
    DeleteHostVolume,
    DeleteVolumeClaim,
    RegisteredVolume,
    RegisterHostVolume,
    check_registration,
    check_unused,
    pending_volume,
    place_volume,
    volume_users,
)
from orch.core.state.snapshot import Snapshot
from orch.model import responses
from orch.model.errors import BadRequest, OrchError
from orch.model.record import Record
from orch.model.responses.write_responses import WriteResponse
from orch.model.volumes.volume import HostVolume
from orch.model.work import WorkClass
from orch.node.fs.host_volumes import parameter_problem
from orch.server.api.encoding.stubs import alloc_stub
from orch.server.api.encoding.wire import full
from orch.server.api.http.idempotency import first_reply, kept
from orch.server.api.http.if_match import check_first, if_match_param
from orch.server.api.http.node_proxy import ask_host
from orch.server.api.http.pagination import Order, page
from orch.server.api.http.permissions import LIST_VOLUMES, of_claim, of_host_volume, somewhere, spaces
from orch.server.api.http.query import Query, Rejected
from orch.server.api.http.routes import PAGED, ApiResponse, Found, ask, call, read
from orch.server.api.routes.csi import list_csi_volumes
from orch.server.api.routes.rejections import as_rejection
from orch.server.server import Server

BY_ID: Final = Order(lambda one: one.id, str, str)
DETAILS: Final = frozenset(
    {"Constraints", "HostPath", "Parameters", "RequestedCapabilities", "RequestedCapacityMaxBytes",
     "RequestedCapacityMinBytes"}
)  # fmt: skip
"""Fields that list stubs omit."""


def volume_json(volume: HostVolume) -> dict[str, object]:
    """The full JSON of a host volume."""
    return {name: value for name, value in full(volume).items() if value or name not in ("Constraints", "Parameters")}


# --- reading ---------------------------------------------------------------------------------------------------------


@read(
    "/v1/volumes",
    needs=LIST_VOLUMES,
    gives=list[responses.HostVolumeStub],
    params={"type": str, "plugin_id": str, "node_id": str, "node_pool": str, **PAGED},
)
def list_volumes(state: Snapshot, query: Query) -> Found:
    """The volumes of one type; CSI by default."""
    kind = query.text("type")
    if kind not in ("", "csi", "host"):
        return Found(ApiResponse('the parameter type takes "csi" or "host"', status=404), is_bare=True)
    if kind == "":
        return Found([], is_bare=True)
    if kind == "csi":
        return list_csi_volumes(state, query)
    prefix, node, pool, namespace = (query.text(name) for name in ("prefix", "node_id", "node_pool", "namespace"))
    found = (
        one
        for one in state.host_volumes()
        if one.id.startswith(prefix)
        and node in ("", one.node_id)
        and pool in ("", one.node_pool)
        and (namespace or "default") in ("*", one.namespace)
    )

    def show(one: HostVolume) -> dict[str, object]:
        return {name: value for name, value in full(one).items() if name not in DETAILS}

    return Found(lambda: page(found, query, BY_ID, show), max(state.table_index("host_volumes"), 1))


@read("/v1/volume/host/{volume_id}", needs=spaces("host-volume-read"), gives=responses.HostVolume)
def one_volume(state: Snapshot, query: Query) -> Found:
    """One volume, with the allocations that use it."""
    volume = _find(state, query)
    if volume is None:
        return Found(missing="volume not found: see `orch volume status`", index=state.table_index("host_volumes"))

    def body() -> Any:
        users = [alloc for user in volume_users(state, volume) if (alloc := state.alloc(user)) is not None]
        stubs = [alloc_stub(alloc, state.job_of(alloc)) for alloc in users]
        return {**volume_json(volume), **({"Allocations": stubs} if stubs else {})}

    return Found(body, max(volume.modify_index, state.node_allocs_index(volume.node_id)))


def _find(state: Snapshot, query: Query) -> HostVolume | None:
    volume_id = query.path["volume_id"]
    if query.namespaces is None:
        return next((one for one in state.host_volumes() if one.id == volume_id), None)
    return state.host_volume(query.namespace, volume_id)


# --- creating --------------------------------------------------------------------------------------------------------


class VolumeRequest(Record):
    """A volume to create or register."""

    volume: HostVolume | None = None
    policy_override: bool = False


def _is_member(state: Snapshot, query: Query, team: str) -> bool:
    """Whether the caller has the team's policy, which grants volumes by name."""
    token = query.principal.token
    return token is not None and any(policy.name == policy_name(team) for policy in policies_of(state, token))


def _wanted(server: Server, query: Query, capability: str) -> HostVolume:
    """The volume of a request with its id. Raises: BadRequest, Rejected, Forbidden without the capability."""
    volume = query.read(VolumeRequest).volume
    if volume is None:
        raise Rejected("missing volume definition: set Volume in the body")
    namespace = query.text("namespace") or volume.namespace or "default"
    query.require(lambda acl: acl.allows(namespace, capability), namespace)
    is_member = _is_member(server.state(), query, namespace)
    if (known := server.state().host_volume(namespace, volume.id)) is not None:
        query.require(lambda acl: acl.may_alter_volume(namespace, known.name, needs_rule=is_member), namespace)
    if is_member:  # the team's jobs would mount a namesake in the place of a read-only volume
        query.require(lambda acl: acl.may_alter_volume(namespace, volume.name), namespace)
    with as_rejection():
        return pending_volume(server.state(), replace(volume, namespace=namespace), server.ids, server.clock.now())


def _registered(reply: RegisteredVolume) -> Any:
    return {"Volume": volume_json(kept(reply.volume)), "Warnings": "", "Index": reply.index}


@call(
    "/v1/volume/host/create",
    needs=somewhere("host-volume-create"),
    gives=responses.HostVolumeCreateResponse,
    takes=VolumeRequest,
    work=WorkClass.WAITING,
)
async def create(server: Server, query: Query) -> Any:
    """Create a volume on a host."""
    if reply := await first_reply(server, RegisterHostVolume):
        return _registered(reply)
    volume = _wanted(server, query, "host-volume-create")
    if problem := parameter_problem(volume.plugin_id, volume.parameters or ()):
        raise BadRequest(problem)
    with as_rejection():
        node = place_volume(server.state(), volume)
    try:
        path = await ask_host(
            server,
            node.id,
            to_node.CREATE_VOLUME,
            to_node.CreateVolume(
                volume_id=volume.id,
                name=volume.name,
                plugin=volume.plugin_id,
                parameters=dict(volume.parameters),
                namespace=volume.namespace,
                node_pool=node.node_pool,
                capacity_min=volume.requested_capacity_min_bytes,
                capacity_max=volume.requested_capacity_max_bytes,
            ),
        )
    except OrchError as error:
        raise Rejected(f"the node cannot create the volume: {error}") from error
    volume = replace(volume, node_id=node.id, node_pool=node.node_pool, host_path=path)
    return _registered(await ask(server, RegisterHostVolume(volume)))


@call(
    "/v1/volume/host/register",
    needs=somewhere("host-volume-register"),
    gives=responses.HostVolumeRegisterResponse,
    takes=VolumeRequest,
    work=WorkClass.WAITING,
)
async def register(server: Server, query: Query) -> Any:
    """Register an existing directory of a host as a volume."""
    if reply := await first_reply(server, RegisterHostVolume):
        return _registered(reply)
    volume = _wanted(server, query, "host-volume-register")
    with as_rejection():
        check_registration(server.state(), volume)
    wanted = to_node.RegisterVolume(volume_id=volume.id, name=volume.name, path=volume.host_path)
    try:
        await ask_host(server, volume.node_id, to_node.REGISTER_VOLUME, wanted)
    except OrchError as error:
        raise Rejected(f"the node cannot register the volume: {error}") from error
    return _registered(await ask(server, RegisterHostVolume(volume)))


@call(
    "/v1/volume/host/{volume_id}",
    "/v1/volume/host/{volume_id}/delete",
    methods=("DELETE",),
    needs=of_host_volume("host-volume-delete"),
    params={"force": bool, **if_match_param(HOST_VOLUME)},
    work=WorkClass.WAITING,
)
async def delete(server: Server, query: Query) -> WriteResponse:
    """Delete a volume and its data; with `force`, even if its host does not respond."""
    if reply := await first_reply(server, DeleteHostVolume):
        return reply
    state, volume_id = server.state(), query.path["volume_id"]
    volume = _find(state, query)
    if volume is None:
        raise Rejected(f'volume "{volume_id}" not found: see `orch volume status`')
    is_member = _is_member(state, query, volume.namespace)
    query.require(lambda acl: acl.may_alter_volume(volume.namespace, volume.name, needs_rule=is_member))
    with as_rejection():
        check_unused(state, volume)
    await check_first(server, query, HOST_VOLUME, volume_id, volume.namespace)
    try:
        await ask_host(server, volume.node_id, to_node.DELETE_VOLUME, to_node.OfVolume(volume_id=volume_id))
    except OrchError:
        if not query.flag("force"):
            raise
    return await ask(server, DeleteHostVolume(volume.namespace, volume_id))


# --- claims ----------------------------------------------------------------------------------------------------------


@read(
    "/v1/volumes/claims",
    methods=("GET", "PUT", "POST"),
    needs=spaces("host-volume-read"),
    gives=list[responses.TaskGroupHostVolumeClaim],
    params={"job_id": str, "task_group": str, "volume_name": str, **PAGED},
)
def claims(state: Snapshot, query: Query) -> Found:
    """The claims of task groups on sticky volumes."""
    wanted = {"job_id": query.text("job_id"), "task_group_name": query.text("task_group"),
              "volume_name": query.text("volume_name")}  # fmt: skip
    found = (
        one
        for one in state.rows("task_volume").values()
        if query.namespaces in (None, one.namespace)
        and all(value in ("", getattr(one, name)) for name, value in wanted.items())
    )
    return Found(lambda: page(found, query, BY_ID, full), state.table_index("task_volume"))


@call("/v1/volumes/claim/{claim_id}", methods=("DELETE",), needs=of_claim("host-volume-delete"), work=WorkClass.WAITING)
async def delete_claim(server: Server, query: Query) -> WriteResponse:
    """Delete a volume claim, so that the group's next allocation can use another volume."""
    return await ask(server, DeleteVolumeClaim(query.path["claim_id"]))
