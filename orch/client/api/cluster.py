"""Generated from the routes by `python -m scripts.generate`; do not edit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Unpack

from orch.client.request import Options, Request, at

if TYPE_CHECKING:
    from orch.client import objects


def put_agent_force_leave(
    *, prune: bool | None = None, node: str | None = None, **options: Unpack[Options]
) -> Request[None]:
    return Request("PUT", "/v1/agent/force-leave", {"prune": prune, "node": node, **options})


def get_agent_health(*, type: str | None = None, **options: Unpack[Options]) -> Request[objects.AgentHealthResponse]:
    return Request("GET", "/v1/agent/health", {"type": type, **options}, kind="AgentHealthResponse")


def get_agent_host(**options: Unpack[Options]) -> Request[dict[str, object]]:
    return Request("GET", "/v1/agent/host", options)


def put_agent_join(
    body: object, /, *, address: str | None = None, **options: Unpack[Options]
) -> Request[objects.JoinResponse]:
    return Request("PUT", "/v1/agent/join", {"address": address, **options}, kind="JoinResponse", body=body)


def get_agent_members(**options: Unpack[Options]) -> Request[objects.ServerMembers]:
    return Request("GET", "/v1/agent/members", options, kind="ServerMembers")


def put_agent_reload(**options: Unpack[Options]) -> Request[dict[str, str]]:
    return Request("PUT", "/v1/agent/reload", options)


def get_agent_schedulers(**options: Unpack[Options]) -> Request[objects.AgentSchedulers]:
    return Request("GET", "/v1/agent/schedulers", options, kind="AgentSchedulers")


def get_agent_schedulers_config(**options: Unpack[Options]) -> Request[dict[str, object]]:
    return Request("GET", "/v1/agent/schedulers/config", options)


def put_agent_schedulers_config(body: object, /, **options: Unpack[Options]) -> Request[dict[str, object]]:
    return Request("PUT", "/v1/agent/schedulers/config", options, body=body)


def get_agent_self(**options: Unpack[Options]) -> Request[objects.AgentSelf]:
    return Request("GET", "/v1/agent/self", options, kind="AgentSelf")


def get_agent_servers(**options: Unpack[Options]) -> Request[list[str]]:
    return Request("GET", "/v1/agent/servers", options)


def put_agent_servers(*, address: str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/agent/servers", {"address": address, **options})


def put_blob(name: str, body: object, /, *, job: str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", at("blob", name), {"job": job, **options}, body=body)


def delete_blobs(*, job: str | None = None, release: str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", "/v1/blobs", {"job": job, "release": release, **options})


def get_blobs(*, job: str | None = None, **options: Unpack[Options]) -> Request[list[str]]:
    return Request("GET", "/v1/blobs", {"job": job, **options})


def get_data(*, job: str | None = None, **options: Unpack[Options]) -> Request[list[objects.DataInfo]]:
    return Request("GET", "/v1/data", {"job": job, **options}, kind="DataInfo")


def get_data_lineage(ref: str, /, **options: Unpack[Options]) -> Request[list[objects.DataVersionInfo]]:
    return Request("GET", at("data", "lineage", ref), options, kind="DataVersionInfo")


def delete_data_name(
    ref: str, /, *, all: bool | None = None, **options: Unpack[Options]
) -> Request[objects.WriteResponse]:
    return Request("DELETE", at("data", "name", ref), {"all": all, **options}, kind="WriteResponse")


def get_data_name(ref: str, /, **options: Unpack[Options]) -> Request[objects.DataInfo]:
    return Request("GET", at("data", "name", ref), options, kind="DataInfo")


def put_data_name(ref: str, body: object, /, **options: Unpack[Options]) -> Request[objects.DataVersionInfo]:
    return Request("PUT", at("data", "name", ref), options, kind="DataVersionInfo", body=body)


def delete_data_share(
    ref: str, /, *, reader: str | None = None, **options: Unpack[Options]
) -> Request[objects.WriteResponse]:
    return Request("DELETE", at("data", "share", ref), {"reader": reader, **options}, kind="WriteResponse")


def put_data_share(
    ref: str, /, *, reader: str | None = None, **options: Unpack[Options]
) -> Request[objects.WriteResponse]:
    return Request("PUT", at("data", "share", ref), {"reader": reader, **options}, kind="WriteResponse")


def delete_data_tag(
    ref: str, /, *, tag: str | None = None, **options: Unpack[Options]
) -> Request[objects.WriteResponse]:
    return Request("DELETE", at("data", "tag", ref), {"tag": tag, **options}, kind="WriteResponse")


def put_data_tag(ref: str, /, *, tag: str | None = None, **options: Unpack[Options]) -> Request[objects.WriteResponse]:
    return Request("PUT", at("data", "tag", ref), {"tag": tag, **options}, kind="WriteResponse")


def get_endpoint(
    name: str, /, *, sync: bool | None = None, **options: Unpack[Options]
) -> Request[objects.EndpointStatus]:
    return Request("GET", at("endpoint", name), {"sync": sync, **options}, kind="EndpointStatus")


def delete_endpoint_token(
    name: str, token: str, /, **options: Unpack[Options]
) -> Request[objects.EndpointTokenResponse]:
    return Request("DELETE", at("endpoint", name, "token", token), options, kind="EndpointTokenResponse")


def put_endpoint_token(
    name: str, token: str, body: object, /, **options: Unpack[Options]
) -> Request[objects.EndpointTokenResponse]:
    return Request("PUT", at("endpoint", name, "token", token), options, kind="EndpointTokenResponse", body=body)


def get_endpoint_tokens(name: str, /, **options: Unpack[Options]) -> Request[list[objects.EndpointTokenInfo]]:
    return Request("GET", at("endpoint", name, "tokens"), options, kind="EndpointTokenInfo")


def get_endpoints(**options: Unpack[Options]) -> Request[list[objects.EndpointStatus]]:
    return Request("GET", "/v1/endpoints", options, kind="EndpointStatus")


def get_health_job(job_id: str, /, **options: Unpack[Options]) -> Request[objects.Health]:
    return Request("GET", at("health", "job", job_id), options, kind="Health")


def get_health_jobs(**options: Unpack[Options]) -> Request[list[objects.Health]]:
    return Request("GET", "/v1/health/jobs", options, kind="Health")


def get_history_expiry(*, job: str | None = None, **options: Unpack[Options]) -> Request[objects.ResultExpiry]:
    return Request("GET", "/v1/history/expiry", {"job": job, **options}, kind="ResultExpiry")


def get_history_health(**options: Unpack[Options]) -> Request[objects.HistoryHealth]:
    return Request("GET", "/v1/history/health", options, kind="HistoryHealth")


def get_history_jobs(**options: Unpack[Options]) -> Request[list[objects.CollectedJob]]:
    return Request("GET", "/v1/history/jobs", options, kind="CollectedJob")


def delete_history_keep(*, job: str | None = None, **options: Unpack[Options]) -> Request[objects.WriteResponse]:
    return Request("DELETE", "/v1/history/keep", {"job": job, **options}, kind="WriteResponse")


def put_history_keep(*, job: str | None = None, **options: Unpack[Options]) -> Request[objects.WriteResponse]:
    return Request("PUT", "/v1/history/keep", {"job": job, **options}, kind="WriteResponse")


def get_ingress(**options: Unpack[Options]) -> Request[objects.IngressInfo]:
    return Request("GET", "/v1/ingress", options, kind="IngressInfo")


def get_metrics(
    *,
    format: str | None = None,
    node_id: str | None = None,
    leader: bool | None = None,
    max_jobs: int | str | None = None,
    **options: Unpack[Options],
) -> Request[objects.MetricsSummary]:
    return Request(
        "GET",
        "/v1/metrics",
        {"format": format, "node_id": node_id, "leader": leader, "max_jobs": max_jobs, **options},
        kind="MetricsSummary",
    )


def get_multiregion_job(job_id: str, /, **options: Unpack[Options]) -> Request[objects.JobRegions]:
    return Request("GET", at("multiregion", "job", job_id), options, kind="JobRegions")


def put_namespace(body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/namespace", options, body=body)


def delete_namespace(name: str, /, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("namespace", name), options)


def get_namespace(name: str, /, **options: Unpack[Options]) -> Request[objects.Namespace]:
    return Request("GET", at("namespace", name), options, kind="Namespace")


def put_namespace_by_name(name: str, body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", at("namespace", name), options, body=body)


def get_namespaces(**options: Unpack[Options]) -> Request[list[objects.Namespace]]:
    return Request("GET", "/v1/namespaces", options, kind="Namespace")


def put_namespaces_plan(body: object, /, **options: Unpack[Options]) -> Request[objects.NamespacePlan]:
    return Request("PUT", "/v1/namespaces/plan", options, kind="NamespacePlan", body=body)


def put_operator_archive_take_over(**options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/operator/archive/take-over", options)


def get_operator_autopilot_configuration(**options: Unpack[Options]) -> Request[objects.AutopilotConfiguration]:
    return Request("GET", "/v1/operator/autopilot/configuration", options, kind="AutopilotConfiguration")


def put_operator_autopilot_configuration(
    body: object, /, *, cas: int | str | None = None, **options: Unpack[Options]
) -> Request[bool]:
    return Request("PUT", "/v1/operator/autopilot/configuration", {"cas": cas, **options}, body=body)


def get_operator_autopilot_health(**options: Unpack[Options]) -> Request[objects.OperatorHealthReply]:
    return Request("GET", "/v1/operator/autopilot/health", options, kind="OperatorHealthReply")


def get_operator_federation(**options: Unpack[Options]) -> Request[objects.Federation]:
    return Request("GET", "/v1/operator/federation", options, kind="Federation")


def get_operator_hardening(**options: Unpack[Options]) -> Request[list[objects.HardeningCheck]]:
    return Request("GET", "/v1/operator/hardening", options, kind="HardeningCheck")


def delete_operator_keyring_key(
    key_id: str, /, *, force: bool | None = None, **options: Unpack[Options]
) -> Request[None]:
    return Request("DELETE", at("operator", "keyring", "key", key_id), {"force": force, **options})


def get_operator_keyring_keys(**options: Unpack[Options]) -> Request[list[objects.RootKeyMeta]]:
    return Request("GET", "/v1/operator/keyring/keys", options, kind="RootKeyMeta")


def put_operator_keyring_rotate(
    *, full: bool | None = None, publish_time: int | str | None = None, **options: Unpack[Options]
) -> Request[objects.KeyringRotateResponse]:
    return Request(
        "PUT",
        "/v1/operator/keyring/rotate",
        {"full": full, "publish_time": publish_time, **options},
        kind="KeyringRotateResponse",
    )


def get_operator_raft_configuration(**options: Unpack[Options]) -> Request[objects.RaftConfiguration]:
    return Request("GET", "/v1/operator/raft/configuration", options, kind="RaftConfiguration")


def delete_operator_raft_peer(
    *, address: str | None = None, id: str | None = None, force: bool | None = None, **options: Unpack[Options]
) -> Request[None]:
    return Request("DELETE", "/v1/operator/raft/peer", {"address": address, "id": id, "force": force, **options})


def put_operator_raft_peer(
    *, host: str | None = None, non_voting: bool | None = None, **options: Unpack[Options]
) -> Request[objects.AddedPeer]:
    return Request(
        "PUT", "/v1/operator/raft/peer", {"host": host, "non_voting": non_voting, **options}, kind="AddedPeer"
    )


def put_operator_raft_promote(*, id: str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/operator/raft/promote", {"id": id, **options})


def put_operator_raft_transfer_leadership(
    *, id: str | None = None, address: str | None = None, **options: Unpack[Options]
) -> Request[objects.LeadershipTransferResponse]:
    return Request(
        "PUT",
        "/v1/operator/raft/transfer-leadership",
        {"id": id, "address": address, **options},
        kind="LeadershipTransferResponse",
    )


def put_operator_run_data_take_over(**options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/operator/run-data/take-over", options)


def get_operator_scheduler_configuration(**options: Unpack[Options]) -> Request[objects.SchedulerConfigurationResponse]:
    return Request("GET", "/v1/operator/scheduler/configuration", options, kind="SchedulerConfigurationResponse")


def put_operator_scheduler_configuration(
    body: object, /, *, cas: int | str | None = None, **options: Unpack[Options]
) -> Request[objects.SchedulerSetConfigurationResponse]:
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


def put_operator_upgrade_finalize(**options: Unpack[Options]) -> Request[objects.FeatureLevel]:
    return Request("PUT", "/v1/operator/upgrade/finalize", options, kind="FeatureLevel")


def get_operator_upgrade_status(**options: Unpack[Options]) -> Request[objects.UpgradeStatus]:
    return Request("GET", "/v1/operator/upgrade/status", options, kind="UpgradeStatus")


def get_outcome_job(job_id: str, /, **options: Unpack[Options]) -> Request[objects.Outcome]:
    return Request("GET", at("outcome", "job", job_id), options, kind="Outcome")


def get_queue(*, job: str | None = None, **options: Unpack[Options]) -> Request[list[objects.QueuedJob]]:
    return Request("GET", "/v1/queue", {"job": job, **options}, kind="QueuedJob")


def put_queue_forecast(body: object, /, **options: Unpack[Options]) -> Request[objects.Forecast]:
    return Request("PUT", "/v1/queue/forecast", options, kind="Forecast", body=body)


def put_quota(body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/quota", options, body=body)


def get_quota_usages(**options: Unpack[Options]) -> Request[list[objects.QuotaUsage]]:
    return Request("GET", "/v1/quota-usages", options, kind="QuotaUsage")


def get_quota_usage(name: str, /, **options: Unpack[Options]) -> Request[objects.QuotaUsage]:
    return Request("GET", at("quota", "usage", name), options, kind="QuotaUsage")


def delete_quota(name: str, /, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("quota", name), options)


def get_quota(name: str, /, **options: Unpack[Options]) -> Request[objects.QuotaSpec]:
    return Request("GET", at("quota", name), options, kind="QuotaSpec")


def put_quota_by_name(name: str, body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", at("quota", name), options, body=body)


def get_quotas(**options: Unpack[Options]) -> Request[list[objects.QuotaSpec]]:
    return Request("GET", "/v1/quotas", options, kind="QuotaSpec")


def get_regions(**options: Unpack[Options]) -> Request[list[str]]:
    return Request("GET", "/v1/regions", options)


def get_run_data_generations(**options: Unpack[Options]) -> Request[list[objects.StoredGeneration]]:
    return Request("GET", "/v1/run-data/generations", options, kind="StoredGeneration")


def get_run_data_health(**options: Unpack[Options]) -> Request[objects.RunDataHealth]:
    return Request("GET", "/v1/run-data/health", options, kind="RunDataHealth")


def get_scaling_policies(
    *, job: str | None = None, type: str | None = None, **options: Unpack[Options]
) -> Request[list[objects.ScalingPolicyListStub]]:
    return Request("GET", "/v1/scaling/policies", {"job": job, "type": type, **options}, kind="ScalingPolicyListStub")


def get_scaling_policy(policy_id: str, /, **options: Unpack[Options]) -> Request[objects.ScalingPolicy]:
    return Request("GET", at("scaling", "policy", policy_id), options, kind="ScalingPolicy")


def put_search(body: object, /, **options: Unpack[Options]) -> Request[objects.SearchResponse]:
    return Request("PUT", "/v1/search", options, kind="SearchResponse", body=body)


def put_search_fuzzy(body: object, /, **options: Unpack[Options]) -> Request[objects.FuzzySearchResponse]:
    return Request("PUT", "/v1/search/fuzzy", options, kind="FuzzySearchResponse", body=body)


def get_service(
    name: str, /, *, choose: str | None = None, passing: bool | None = None, **options: Unpack[Options]
) -> Request[list[objects.ServiceRegistration]]:
    return Request(
        "GET", at("service", name), {"choose": choose, "passing": passing, **options}, kind="ServiceRegistration"
    )


def delete_service(name: str, service_id: str, /, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("service", name, service_id), options)


def get_services(**options: Unpack[Options]) -> Request[list[objects.ServiceRegistrationListStub]]:
    return Request("GET", "/v1/services", options, kind="ServiceRegistrationListStub")


def get_status_leader(**options: Unpack[Options]) -> Request[str]:
    return Request("GET", "/v1/status/leader", options)


def get_status_peers(**options: Unpack[Options]) -> Request[list[str]]:
    return Request("GET", "/v1/status/peers", options)


def put_system_gc(**options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/system/gc", options)


def put_system_reconcile_summaries(**options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/system/reconcile/summaries", options)


def get_usage(*, since: str | None = None, **options: Unpack[Options]) -> Request[objects.UsageReport]:
    return Request("GET", "/v1/usage", {"since": since, **options}, kind="UsageReport")


def get_usage_storage(
    *, caches: bool | None = None, unfinished: bool | None = None, **options: Unpack[Options]
) -> Request[dict[str, int]]:
    return Request("GET", "/v1/usage/storage", {"caches": caches, "unfinished": unfinished, **options})


def put_validate_job(body: object, /, **options: Unpack[Options]) -> Request[objects.JobValidateResponse]:
    return Request("PUT", "/v1/validate/job", options, kind="JobValidateResponse", body=body)


def delete_var(path: str, /, *, cas: int | str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("var", path), {"cas": cas, **options})


def get_var(path: str, /, **options: Unpack[Options]) -> Request[objects.Variable]:
    return Request("GET", at("var", path), options, kind="Variable")


def put_var(
    path: str,
    body: object,
    /,
    *,
    lock_acquire: bool | None = None,
    lock_renew: bool | None = None,
    lock_release: bool | None = None,
    cas: int | str | None = None,
    **options: Unpack[Options],
) -> Request[objects.Variable]:
    return Request(
        "PUT",
        at("var", path),
        {"lock-acquire": lock_acquire, "lock-renew": lock_renew, "lock-release": lock_release, "cas": cas, **options},
        kind="Variable",
        body=body,
    )


def get_vars(**options: Unpack[Options]) -> Request[list[objects.VariableMetadata]]:
    return Request("GET", "/v1/vars", options, kind="VariableMetadata")


def delete_webhook(name: str, /, **options: Unpack[Options]) -> Request[objects.WriteResponse]:
    return Request("DELETE", at("webhook", name), options, kind="WriteResponse")


def put_webhook(name: str, body: object, /, **options: Unpack[Options]) -> Request[objects.WebhookResponse]:
    return Request("PUT", at("webhook", name), options, kind="WebhookResponse", body=body)


def get_webhooks(**options: Unpack[Options]) -> Request[list[objects.WebhookStatus]]:
    return Request("GET", "/v1/webhooks", options, kind="WebhookStatus")
