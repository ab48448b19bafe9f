"""Generated from the routes by `python -m scripts.generate`; do not edit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Unpack

from orch.sdk.client.request import Options, Request, at

if TYPE_CHECKING:
    from orch.model import responses


def get_client_allocation_checks(
    alloc_id: str, /, **options: Unpack[Options]
) -> Request[dict[str, responses.AllocCheckStatus] | None]:
    return Request("GET", at("client", "allocation", alloc_id, "checks"), options)


def put_client_allocation_restart(
    alloc_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[dict[str, object]]:
    return Request("PUT", at("client", "allocation", alloc_id, "restart"), {"if_match": if_match, **options}, body=body)


def put_client_allocation_signal(
    alloc_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[dict[str, object]]:
    return Request("PUT", at("client", "allocation", alloc_id, "signal"), {"if_match": if_match, **options}, body=body)


def get_client_allocation_stats(alloc_id: str, /, **options: Unpack[Options]) -> Request[responses.AllocResourceUsage]:
    return Request("GET", at("client", "allocation", alloc_id, "stats"), options, kind="AllocResourceUsage")


def get_client_fs_ls(
    alloc_id: str, /, *, path: str | None = None, **options: Unpack[Options]
) -> Request[list[responses.AllocFileInfo]]:
    return Request("GET", at("client", "fs", "ls", alloc_id), {"path": path, **options}, kind="AllocFileInfo")


def get_client_identity(*, node_id: str | None = None, **options: Unpack[Options]) -> Request[responses.NodeIdentity]:
    return Request("GET", "/v1/client/identity", {"node_id": node_id, **options}, kind="NodeIdentity")


def get_client_metadata(
    *, node_id: str | None = None, **options: Unpack[Options]
) -> Request[responses.NodeMetaResponse]:
    return Request("GET", "/v1/client/metadata", {"node_id": node_id, **options}, kind="NodeMetaResponse")


def post_client_metadata(
    body: object, /, *, node_id: str | None = None, **options: Unpack[Options]
) -> Request[responses.NodeMetaResponse]:
    return Request("POST", "/v1/client/metadata", {"node_id": node_id, **options}, kind="NodeMetaResponse", body=body)


def get_client_stats(*, node_id: str | None = None, **options: Unpack[Options]) -> Request[responses.HostStats]:
    return Request("GET", "/v1/client/stats", {"node_id": node_id, **options}, kind="HostStats")


def delete_node_pool(name: str, /, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("node", "pool", name), options)


def get_node_pool(name: str, /, **options: Unpack[Options]) -> Request[responses.NodePool]:
    return Request("GET", at("node", "pool", name), options, kind="NodePool")


def put_node_pool(name: str, body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", at("node", "pool", name), options, body=body)


def get_node_pool_jobs(name: str, /, **options: Unpack[Options]) -> Request[list[responses.JobListStub]]:
    return Request("GET", at("node", "pool", name, "jobs"), options, kind="JobListStub")


def get_node_pool_nodes(name: str, /, **options: Unpack[Options]) -> Request[list[responses.NodeListStub]]:
    return Request("GET", at("node", "pool", name, "nodes"), options, kind="NodeListStub")


def get_node_pools(**options: Unpack[Options]) -> Request[list[responses.NodePool]]:
    return Request("GET", "/v1/node/pools", options, kind="NodePool")


def put_node_pools(body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/node/pools", options, body=body)


def get_node(node_id: str, /, **options: Unpack[Options]) -> Request[responses.Node]:
    return Request("GET", at("node", node_id), options, kind="Node")


def get_node_allocations(node_id: str, /, **options: Unpack[Options]) -> Request[list[responses.Allocation]]:
    return Request("GET", at("node", node_id, "allocations"), options, kind="Allocation")


def put_node_drain(
    node_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.NodeDrainUpdateResponse]:
    return Request(
        "PUT",
        at("node", node_id, "drain"),
        {"if_match": if_match, **options},
        kind="NodeDrainUpdateResponse",
        body=body,
    )


def put_node_eligibility(
    node_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.NodeEligibilityUpdateResponse]:
    return Request(
        "PUT",
        at("node", node_id, "eligibility"),
        {"if_match": if_match, **options},
        kind="NodeEligibilityUpdateResponse",
        body=body,
    )


def get_nodes(
    *, resources: bool | None = None, os: bool | None = None, **options: Unpack[Options]
) -> Request[list[responses.NodeListStub]]:
    return Request("GET", "/v1/nodes", {"resources": resources, "os": os, **options}, kind="NodeListStub")


def get_plugin_csi(plugin_id: str, /, **options: Unpack[Options]) -> Request[responses.CSIPlugin]:
    return Request("GET", at("plugin", "csi", plugin_id), options, kind="CSIPlugin")


def get_plugins(*, type: str | None = None, **options: Unpack[Options]) -> Request[list[responses.CSIPluginListStub]]:
    return Request("GET", "/v1/plugins", {"type": type, **options}, kind="CSIPluginListStub")


def delete_volume_csi(
    volume_id: str, /, *, force: bool | None = None, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.WriteResponse]:
    return Request(
        "DELETE",
        at("volume", "csi", volume_id),
        {"force": force, "if_match": if_match, **options},
        kind="WriteResponse",
    )


def get_volume_csi(volume_id: str, /, **options: Unpack[Options]) -> Request[responses.CSIVolume]:
    return Request("GET", at("volume", "csi", volume_id), options, kind="CSIVolume")


def put_volume_csi(
    volume_id: str, body: object, /, **options: Unpack[Options]
) -> Request[responses.CSIVolumeCreateResponse]:
    return Request("PUT", at("volume", "csi", volume_id), options, kind="CSIVolumeCreateResponse", body=body)


def put_volume_csi_create(
    volume_id: str, body: object, /, **options: Unpack[Options]
) -> Request[responses.CSIVolumeCreateResponse]:
    return Request("PUT", at("volume", "csi", volume_id, "create"), options, kind="CSIVolumeCreateResponse", body=body)


def delete_volume_csi_delete(volume_id: str, /, **options: Unpack[Options]) -> Request[responses.WriteResponse]:
    return Request("DELETE", at("volume", "csi", volume_id, "delete"), options, kind="WriteResponse")


def delete_volume_csi_detach(
    volume_id: str, /, *, node: str | None = None, **options: Unpack[Options]
) -> Request[responses.WriteResponse]:
    return Request("DELETE", at("volume", "csi", volume_id, "detach"), {"node": node, **options}, kind="WriteResponse")


def put_volume_host_create(body: object, /, **options: Unpack[Options]) -> Request[responses.HostVolumeCreateResponse]:
    return Request("PUT", "/v1/volume/host/create", options, kind="HostVolumeCreateResponse", body=body)


def put_volume_host_register(
    body: object, /, **options: Unpack[Options]
) -> Request[responses.HostVolumeRegisterResponse]:
    return Request("PUT", "/v1/volume/host/register", options, kind="HostVolumeRegisterResponse", body=body)


def get_volume_host(volume_id: str, /, **options: Unpack[Options]) -> Request[responses.HostVolume]:
    return Request("GET", at("volume", "host", volume_id), options, kind="HostVolume")


def delete_volume_host_delete(
    volume_id: str, /, *, force: bool | None = None, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.WriteResponse]:
    return Request(
        "DELETE",
        at("volume", "host", volume_id, "delete"),
        {"force": force, "if_match": if_match, **options},
        kind="WriteResponse",
    )


def get_volumes(
    *,
    type: str | None = None,
    plugin_id: str | None = None,
    node_id: str | None = None,
    node_pool: str | None = None,
    **options: Unpack[Options],
) -> Request[list[responses.HostVolumeStub]]:
    return Request(
        "GET",
        "/v1/volumes",
        {"type": type, "plugin_id": plugin_id, "node_id": node_id, "node_pool": node_pool, **options},
        kind="HostVolumeStub",
    )


def delete_volumes_claim(claim_id: str, /, **options: Unpack[Options]) -> Request[responses.WriteResponse]:
    return Request("DELETE", at("volumes", "claim", claim_id), options, kind="WriteResponse")


def get_volumes_claims(
    *,
    job_id: str | None = None,
    task_group: str | None = None,
    volume_name: str | None = None,
    **options: Unpack[Options],
) -> Request[list[responses.TaskGroupHostVolumeClaim]]:
    return Request(
        "GET",
        "/v1/volumes/claims",
        {"job_id": job_id, "task_group": task_group, "volume_name": volume_name, **options},
        kind="TaskGroupHostVolumeClaim",
    )


def delete_volumes_snapshot(
    *, plugin_id: str | None = None, snapshot_id: str | None = None, **options: Unpack[Options]
) -> Request[None]:
    return Request("DELETE", "/v1/volumes/snapshot", {"plugin_id": plugin_id, "snapshot_id": snapshot_id, **options})


def get_volumes_snapshot(
    *, plugin_id: str | None = None, **options: Unpack[Options]
) -> Request[responses.CSISnapshotListResponse]:
    return Request("GET", "/v1/volumes/snapshot", {"plugin_id": plugin_id, **options}, kind="CSISnapshotListResponse")


def put_volumes_snapshot(body: object, /, **options: Unpack[Options]) -> Request[responses.CSISnapshotCreateResponse]:
    return Request("PUT", "/v1/volumes/snapshot", options, kind="CSISnapshotCreateResponse", body=body)
