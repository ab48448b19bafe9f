"""Generated from the routes by `python -m scripts.generate`; do not edit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Unpack

from orch.sdk.client.request import Options, Request, at

if TYPE_CHECKING:
    from orch.model import responses


def put_agent_force_leave(
    *, prune: bool | None = None, node: str | None = None, **options: Unpack[Options]
) -> Request[None]:
    return Request("PUT", "/v1/agent/force-leave", {"prune": prune, "node": node, **options})


def put_agent_join(
    body: object, /, *, address: str | None = None, **options: Unpack[Options]
) -> Request[responses.JoinResponse]:
    return Request("PUT", "/v1/agent/join", {"address": address, **options}, kind="JoinResponse", body=body)


def get_agent_members(**options: Unpack[Options]) -> Request[responses.ServerMembers]:
    return Request("GET", "/v1/agent/members", options, kind="ServerMembers")


def get_agent_schedulers(**options: Unpack[Options]) -> Request[responses.AgentSchedulers]:
    return Request("GET", "/v1/agent/schedulers", options, kind="AgentSchedulers")


def get_agent_self(**options: Unpack[Options]) -> Request[responses.AgentSelf]:
    return Request("GET", "/v1/agent/self", options, kind="AgentSelf")


def get_agent_servers(**options: Unpack[Options]) -> Request[list[str]]:
    return Request("GET", "/v1/agent/servers", options)


def get_metrics(
    *,
    format: str | None = None,
    node_id: str | None = None,
    leader: bool | None = None,
    max_jobs: int | str | None = None,
    **options: Unpack[Options],
) -> Request[responses.MetricsSummary]:
    return Request(
        "GET",
        "/v1/metrics",
        {"format": format, "node_id": node_id, "leader": leader, "max_jobs": max_jobs, **options},
        kind="MetricsSummary",
    )


def put_operator_archive_take_over(**options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/operator/archive/take-over", options)


def get_operator_autopilot_configuration(**options: Unpack[Options]) -> Request[responses.AutopilotConfiguration]:
    return Request("GET", "/v1/operator/autopilot/configuration", options, kind="AutopilotConfiguration")


def put_operator_autopilot_configuration(
    body: object, /, *, cas: int | str | None = None, **options: Unpack[Options]
) -> Request[bool]:
    return Request("PUT", "/v1/operator/autopilot/configuration", {"cas": cas, **options}, body=body)


def get_operator_autopilot_health(**options: Unpack[Options]) -> Request[responses.OperatorHealthReply]:
    return Request("GET", "/v1/operator/autopilot/health", options, kind="OperatorHealthReply")


def get_operator_federation(**options: Unpack[Options]) -> Request[responses.Federation]:
    return Request("GET", "/v1/operator/federation", options, kind="Federation")


def get_operator_hardening(**options: Unpack[Options]) -> Request[list[responses.HardeningCheck]]:
    return Request("GET", "/v1/operator/hardening", options, kind="HardeningCheck")


def delete_operator_keyring_key(
    key_id: str, /, *, force: bool | None = None, **options: Unpack[Options]
) -> Request[None]:
    return Request("DELETE", at("operator", "keyring", "key", key_id), {"force": force, **options})


def get_operator_keyring_keys(**options: Unpack[Options]) -> Request[list[responses.RootKeyMeta]]:
    return Request("GET", "/v1/operator/keyring/keys", options, kind="RootKeyMeta")


def put_operator_keyring_rotate(
    *, full: bool | None = None, publish_time: int | str | None = None, **options: Unpack[Options]
) -> Request[responses.KeyringRotateResponse]:
    return Request(
        "PUT",
        "/v1/operator/keyring/rotate",
        {"full": full, "publish_time": publish_time, **options},
        kind="KeyringRotateResponse",
    )


def get_operator_raft_configuration(**options: Unpack[Options]) -> Request[responses.RaftConfiguration]:
    return Request("GET", "/v1/operator/raft/configuration", options, kind="RaftConfiguration")


def delete_operator_raft_peer(
    *, address: str | None = None, id: str | None = None, force: bool | None = None, **options: Unpack[Options]
) -> Request[None]:
    return Request("DELETE", "/v1/operator/raft/peer", {"address": address, "id": id, "force": force, **options})


def put_operator_raft_peer(
    *, host: str | None = None, non_voting: bool | None = None, **options: Unpack[Options]
) -> Request[responses.AddedPeer]:
    return Request(
        "PUT", "/v1/operator/raft/peer", {"host": host, "non_voting": non_voting, **options}, kind="AddedPeer"
    )


def put_operator_raft_promote(*, id: str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/operator/raft/promote", {"id": id, **options})


def put_operator_raft_transfer_leadership(
    *, id: str | None = None, address: str | None = None, **options: Unpack[Options]
) -> Request[responses.LeadershipTransferResponse]:
    return Request(
        "PUT",
        "/v1/operator/raft/transfer-leadership",
        {"id": id, "address": address, **options},
        kind="LeadershipTransferResponse",
    )


def put_operator_run_data_take_over(**options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/operator/run-data/take-over", options)


def get_operator_scheduler_configuration(
    **options: Unpack[Options],
) -> Request[responses.SchedulerConfigurationResponse]:
    return Request("GET", "/v1/operator/scheduler/configuration", options, kind="SchedulerConfigurationResponse")


def put_operator_scheduler_configuration(
    body: object, /, *, cas: int | str | None = None, **options: Unpack[Options]
) -> Request[responses.SchedulerSetConfigurationResponse]:
    return Request(
        "PUT",
        "/v1/operator/scheduler/configuration",
        {"cas": cas, **options},
        kind="SchedulerSetConfigurationResponse",
        body=body,
    )


def put_operator_snapshot(body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/operator/snapshot", options, body=body)


def get_operator_upgrade_check(check: str, /, **options: Unpack[Options]) -> Request[dict[str, object]]:
    return Request("GET", at("operator", "upgrade-check", check), options)


def put_operator_upgrade_finalize(**options: Unpack[Options]) -> Request[responses.FeatureLevel]:
    return Request("PUT", "/v1/operator/upgrade/finalize", options, kind="FeatureLevel")


def get_operator_upgrade_status(**options: Unpack[Options]) -> Request[responses.UpgradeStatus]:
    return Request("GET", "/v1/operator/upgrade/status", options, kind="UpgradeStatus")


def get_regions(**options: Unpack[Options]) -> Request[list[str]]:
    return Request("GET", "/v1/regions", options)


def get_status_leader(**options: Unpack[Options]) -> Request[str]:
    return Request("GET", "/v1/status/leader", options)


def get_status_peers(**options: Unpack[Options]) -> Request[list[str]]:
    return Request("GET", "/v1/status/peers", options)


def put_system_gc(**options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/system/gc", options)


def put_system_reconcile_summaries(**options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/system/reconcile/summaries", options)
