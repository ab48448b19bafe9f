"""Generated from the routes by `python -m scripts.generate`; do not edit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Unpack

from orch.sdk.client.request import Options, Request, at

if TYPE_CHECKING:
    from orch.model import responses


def get_endpoint(
    name: str, /, *, sync: bool | None = None, **options: Unpack[Options]
) -> Request[responses.EndpointStatus]:
    return Request("GET", at("endpoint", name), {"sync": sync, **options}, kind="EndpointStatus")


def delete_endpoint_token(
    name: str, token: str, /, **options: Unpack[Options]
) -> Request[responses.EndpointTokenResponse]:
    return Request("DELETE", at("endpoint", name, "token", token), options, kind="EndpointTokenResponse")


def put_endpoint_token(
    name: str, token: str, body: object, /, **options: Unpack[Options]
) -> Request[responses.EndpointTokenResponse]:
    return Request("PUT", at("endpoint", name, "token", token), options, kind="EndpointTokenResponse", body=body)


def get_endpoint_tokens(name: str, /, **options: Unpack[Options]) -> Request[list[responses.EndpointTokenInfo]]:
    return Request("GET", at("endpoint", name, "tokens"), options, kind="EndpointTokenInfo")


def get_endpoints(**options: Unpack[Options]) -> Request[list[responses.EndpointStatus]]:
    return Request("GET", "/v1/endpoints", options, kind="EndpointStatus")


def put_extend_job(job_id: str, body: object, /, **options: Unpack[Options]) -> Request[responses.JobExtendResponse]:
    return Request("PUT", at("extend", "job", job_id), options, kind="JobExtendResponse", body=body)


def get_health_job(job_id: str, /, **options: Unpack[Options]) -> Request[responses.Health]:
    return Request("GET", at("health", "job", job_id), options, kind="Health")


def get_health_jobs(**options: Unpack[Options]) -> Request[list[responses.Health]]:
    return Request("GET", "/v1/health/jobs", options, kind="Health")


def get_ingress(**options: Unpack[Options]) -> Request[responses.IngressInfo]:
    return Request("GET", "/v1/ingress", options, kind="IngressInfo")


def get_multiregion_job(job_id: str, /, **options: Unpack[Options]) -> Request[responses.JobRegions]:
    return Request("GET", at("multiregion", "job", job_id), options, kind="JobRegions")


def put_namespace(body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/namespace", options, body=body)


def delete_namespace(name: str, /, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("namespace", name), options)


def get_namespace(name: str, /, **options: Unpack[Options]) -> Request[responses.Namespace]:
    return Request("GET", at("namespace", name), options, kind="Namespace")


def put_namespace_by_name(name: str, body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", at("namespace", name), options, body=body)


def get_namespaces(**options: Unpack[Options]) -> Request[list[responses.Namespace]]:
    return Request("GET", "/v1/namespaces", options, kind="Namespace")


def put_namespaces_plan(body: object, /, **options: Unpack[Options]) -> Request[responses.NamespacePlan]:
    return Request("PUT", "/v1/namespaces/plan", options, kind="NamespacePlan", body=body)


def get_outcome_job(job_id: str, /, **options: Unpack[Options]) -> Request[responses.Outcome]:
    return Request("GET", at("outcome", "job", job_id), options, kind="Outcome")


def delete_own_webhook(**options: Unpack[Options]) -> Request[responses.WriteResponse]:
    return Request("DELETE", "/v1/own-webhook", options, kind="WriteResponse")


def put_own_webhook(body: object, /, **options: Unpack[Options]) -> Request[responses.WebhookResponse]:
    return Request("PUT", "/v1/own-webhook", options, kind="WebhookResponse", body=body)


def get_queue(*, job: str | None = None, **options: Unpack[Options]) -> Request[list[responses.QueuedJob]]:
    return Request("GET", "/v1/queue", {"job": job, **options}, kind="QueuedJob")


def put_queue_forecast(body: object, /, **options: Unpack[Options]) -> Request[responses.Forecast]:
    return Request("PUT", "/v1/queue/forecast", options, kind="Forecast", body=body)


def put_quota(body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", "/v1/quota", options, body=body)


def get_quota_usage(name: str, /, **options: Unpack[Options]) -> Request[responses.QuotaUsage]:
    return Request("GET", at("quota", "usage", name), options, kind="QuotaUsage")


def delete_quota(name: str, /, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("quota", name), options)


def get_quota(name: str, /, **options: Unpack[Options]) -> Request[responses.QuotaSpec]:
    return Request("GET", at("quota", name), options, kind="QuotaSpec")


def put_quota_by_name(name: str, body: object, /, **options: Unpack[Options]) -> Request[None]:
    return Request("PUT", at("quota", name), options, body=body)


def get_quotas(**options: Unpack[Options]) -> Request[list[responses.QuotaSpec]]:
    return Request("GET", "/v1/quotas", options, kind="QuotaSpec")


def get_scaling_policies(
    *, job: str | None = None, type: str | None = None, **options: Unpack[Options]
) -> Request[list[responses.ScalingPolicyListStub]]:
    return Request("GET", "/v1/scaling/policies", {"job": job, "type": type, **options}, kind="ScalingPolicyListStub")


def get_scaling_policy(policy_id: str, /, **options: Unpack[Options]) -> Request[responses.ScalingPolicy]:
    return Request("GET", at("scaling", "policy", policy_id), options, kind="ScalingPolicy")


def put_search(body: object, /, **options: Unpack[Options]) -> Request[responses.SearchResponse]:
    return Request("PUT", "/v1/search", options, kind="SearchResponse", body=body)


def get_service(
    name: str, /, *, choose: str | None = None, passing: bool | None = None, **options: Unpack[Options]
) -> Request[list[responses.ServiceRegistration]]:
    return Request(
        "GET", at("service", name), {"choose": choose, "passing": passing, **options}, kind="ServiceRegistration"
    )


def delete_service(name: str, service_id: str, /, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("service", name, service_id), options)


def get_services(**options: Unpack[Options]) -> Request[list[responses.ServiceRegistrationListStub]]:
    return Request("GET", "/v1/services", options, kind="ServiceRegistrationListStub")


def get_state_job(
    job_id: str, /, *, submitted: int | str | None = None, work: str | None = None, **options: Unpack[Options]
) -> Request[responses.JobState]:
    return Request(
        "GET", at("state", "job", job_id), {"submitted": submitted, "work": work, **options}, kind="JobState"
    )


def get_usage(*, since: str | None = None, **options: Unpack[Options]) -> Request[responses.UsageReport]:
    return Request("GET", "/v1/usage", {"since": since, **options}, kind="UsageReport")


def get_usage_storage(
    *, caches: bool | None = None, unfinished: bool | None = None, **options: Unpack[Options]
) -> Request[dict[str, int]]:
    return Request("GET", "/v1/usage/storage", {"caches": caches, "unfinished": unfinished, **options})


def put_validate_job(body: object, /, **options: Unpack[Options]) -> Request[responses.JobValidateResponse]:
    return Request("PUT", "/v1/validate/job", options, kind="JobValidateResponse", body=body)


def delete_var(path: str, /, *, cas: int | str | None = None, **options: Unpack[Options]) -> Request[None]:
    return Request("DELETE", at("var", path), {"cas": cas, **options})


def get_var(path: str, /, **options: Unpack[Options]) -> Request[responses.Variable]:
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
) -> Request[responses.Variable]:
    return Request(
        "PUT",
        at("var", path),
        {"lock-acquire": lock_acquire, "lock-renew": lock_renew, "lock-release": lock_release, "cas": cas, **options},
        kind="Variable",
        body=body,
    )


def get_vars(**options: Unpack[Options]) -> Request[list[responses.VariableMetadata]]:
    return Request("GET", "/v1/vars", options, kind="VariableMetadata")


def delete_webhook(name: str, /, **options: Unpack[Options]) -> Request[responses.WriteResponse]:
    return Request("DELETE", at("webhook", name), options, kind="WriteResponse")


def put_webhook(name: str, body: object, /, **options: Unpack[Options]) -> Request[responses.WebhookResponse]:
    return Request("PUT", at("webhook", name), options, kind="WebhookResponse", body=body)


def get_webhooks(**options: Unpack[Options]) -> Request[list[responses.WebhookStatus]]:
    return Request("GET", "/v1/webhooks", options, kind="WebhookStatus")
