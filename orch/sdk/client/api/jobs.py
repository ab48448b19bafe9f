"""Generated from the routes by `python -m scripts.generate`; do not edit."""

from __future__ import annotations

from typing import TYPE_CHECKING, Unpack

from orch.sdk.client.request import Options, Request, at

if TYPE_CHECKING:
    from orch.model import responses


def get_allocation(alloc_id: str, /, **options: Unpack[Options]) -> Request[responses.Allocation]:
    return Request("GET", at("allocation", alloc_id), options, kind="Allocation")


def put_allocation_stop(
    alloc_id: str,
    /,
    *,
    no_shutdown_delay: bool | None = None,
    reschedule: bool | None = None,
    if_match: str | None = None,
    **options: Unpack[Options],
) -> Request[responses.AllocStopResponse]:
    return Request(
        "PUT",
        at("allocation", alloc_id, "stop"),
        {"no_shutdown_delay": no_shutdown_delay, "reschedule": reschedule, "if_match": if_match, **options},
        kind="AllocStopResponse",
    )


def get_allocations(
    *, resources: bool | None = None, task_states: bool | None = None, **options: Unpack[Options]
) -> Request[list[responses.AllocationListStub]]:
    return Request(
        "GET",
        "/v1/allocations",
        {"resources": resources, "task_states": task_states, **options},
        kind="AllocationListStub",
    )


def get_deployment_allocations(
    deployment_id: str, /, **options: Unpack[Options]
) -> Request[list[responses.AllocationListStub]]:
    return Request("GET", at("deployment", "allocations", deployment_id), options, kind="AllocationListStub")


def put_deployment_fail(
    deployment_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.DeploymentUpdateResponse]:
    return Request(
        "PUT",
        at("deployment", "fail", deployment_id),
        {"if_match": if_match, **options},
        kind="DeploymentUpdateResponse",
        body=body,
    )


def put_deployment_pause(
    deployment_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.DeploymentUpdateResponse]:
    return Request(
        "PUT",
        at("deployment", "pause", deployment_id),
        {"if_match": if_match, **options},
        kind="DeploymentUpdateResponse",
        body=body,
    )


def put_deployment_promote(
    deployment_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.DeploymentUpdateResponse]:
    return Request(
        "PUT",
        at("deployment", "promote", deployment_id),
        {"if_match": if_match, **options},
        kind="DeploymentUpdateResponse",
        body=body,
    )


def put_deployment_unblock(
    deployment_id: str, body: object, /, **options: Unpack[Options]
) -> Request[responses.DeploymentUpdateResponse]:
    return Request(
        "PUT", at("deployment", "unblock", deployment_id), options, kind="DeploymentUpdateResponse", body=body
    )


def get_deployment(deployment_id: str, /, **options: Unpack[Options]) -> Request[responses.Deployment]:
    return Request("GET", at("deployment", deployment_id), options, kind="Deployment")


def get_deployments(**options: Unpack[Options]) -> Request[list[responses.Deployment]]:
    return Request("GET", "/v1/deployments", options, kind="Deployment")


def get_evaluation(
    eval_id: str, /, *, related: str | None = None, **options: Unpack[Options]
) -> Request[responses.Evaluation]:
    return Request("GET", at("evaluation", eval_id), {"related": related, **options}, kind="Evaluation")


def get_evaluation_allocations(
    eval_id: str, /, **options: Unpack[Options]
) -> Request[list[responses.AllocationListStub]]:
    return Request("GET", at("evaluation", eval_id, "allocations"), options, kind="AllocationListStub")


def get_evaluation_explain(
    eval_id: str, /, *, node: str | None = None, candidates: int | str | None = None, **options: Unpack[Options]
) -> Request[responses.PlacementReport]:
    return Request(
        "GET",
        at("evaluation", eval_id, "explain"),
        {"node": node, "candidates": candidates, **options},
        kind="PlacementReport",
    )


def delete_evaluations(body: object, /, **options: Unpack[Options]) -> Request[responses.EvalDeleteResponse]:
    return Request("DELETE", "/v1/evaluations", options, kind="EvalDeleteResponse", body=body)


def get_evaluations(
    *, job: str | None = None, status: str | None = None, **options: Unpack[Options]
) -> Request[list[responses.Evaluation]]:
    return Request("GET", "/v1/evaluations", {"job": job, "status": status, **options}, kind="Evaluation")


def get_evaluations_count(**options: Unpack[Options]) -> Request[responses.EvalCountResponse]:
    return Request("GET", "/v1/evaluations/count", options, kind="EvalCountResponse")


def delete_job(
    job_id: str,
    /,
    *,
    eval_priority: int | str | None = None,
    purge: bool | None = None,
    no_shutdown_delay: bool | None = None,
    global_: bool | None = None,
    keep_children: bool | None = None,
    if_match: str | None = None,
    **options: Unpack[Options],
) -> Request[responses.JobDeregisterResponse]:
    return Request(
        "DELETE",
        at("job", job_id),
        {
            "eval_priority": eval_priority,
            "purge": purge,
            "no_shutdown_delay": no_shutdown_delay,
            "global": global_,
            "keep_children": keep_children,
            "if_match": if_match,
            **options,
        },
        kind="JobDeregisterResponse",
    )


def get_job(job_id: str, /, **options: Unpack[Options]) -> Request[responses.Job]:
    return Request("GET", at("job", job_id), options, kind="Job")


def put_job(
    job_id: str, body: object, /, *, idempotency_token: str | None = None, **options: Unpack[Options]
) -> Request[responses.JobRegisterResponse]:
    return Request(
        "PUT",
        at("job", job_id),
        {"idempotency_token": idempotency_token, **options},
        kind="JobRegisterResponse",
        body=body,
    )


def get_job_allocations(
    job_id: str, /, *, all: bool | None = None, ended_replicas: bool | None = None, **options: Unpack[Options]
) -> Request[list[responses.AllocationListStub]]:
    return Request(
        "GET",
        at("job", job_id, "allocations"),
        {"all": all, "ended_replicas": ended_replicas, **options},
        kind="AllocationListStub",
    )


def get_job_deployment(job_id: str, /, **options: Unpack[Options]) -> Request[responses.Deployment | None]:
    return Request("GET", at("job", job_id, "deployment"), options, kind="Deployment")


def get_job_deployments(
    job_id: str, /, *, all: bool | None = None, **options: Unpack[Options]
) -> Request[list[responses.Deployment]]:
    return Request("GET", at("job", job_id, "deployments"), {"all": all, **options}, kind="Deployment")


def put_job_dispatch(
    job_id: str,
    body: object,
    /,
    *,
    idempotency_token: str | None = None,
    if_match: str | None = None,
    **options: Unpack[Options],
) -> Request[responses.JobDispatchResponse]:
    return Request(
        "PUT",
        at("job", job_id, "dispatch"),
        {"idempotency_token": idempotency_token, "if_match": if_match, **options},
        kind="JobDispatchResponse",
        body=body,
    )


def put_job_evaluate(
    job_id: str, body: object, /, **options: Unpack[Options]
) -> Request[responses.JobRegisterResponse]:
    return Request("PUT", at("job", job_id, "evaluate"), options, kind="JobRegisterResponse", body=body)


def get_job_evaluations(job_id: str, /, **options: Unpack[Options]) -> Request[list[responses.Evaluation]]:
    return Request("GET", at("job", job_id, "evaluations"), options, kind="Evaluation")


def put_job_periodic_force(
    job_id: str, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.JobRegisterResponse]:
    return Request(
        "PUT", at("job", job_id, "periodic", "force"), {"if_match": if_match, **options}, kind="JobRegisterResponse"
    )


def put_job_plan(job_id: str, body: object, /, **options: Unpack[Options]) -> Request[responses.JobPlanResponse]:
    return Request("PUT", at("job", job_id, "plan"), options, kind="JobPlanResponse", body=body)


def put_job_revert(
    job_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.JobRegisterResponse]:
    return Request(
        "PUT", at("job", job_id, "revert"), {"if_match": if_match, **options}, kind="JobRegisterResponse", body=body
    )


def get_job_scale(job_id: str, /, **options: Unpack[Options]) -> Request[responses.JobScaleStatusResponse]:
    return Request("GET", at("job", job_id, "scale"), options, kind="JobScaleStatusResponse")


def put_job_scale(
    job_id: str, body: object, /, *, if_match: str | None = None, **options: Unpack[Options]
) -> Request[responses.JobRegisterResponse]:
    return Request(
        "PUT", at("job", job_id, "scale"), {"if_match": if_match, **options}, kind="JobRegisterResponse", body=body
    )


def get_job_submission(
    job_id: str, /, *, version: int | str | None = None, **options: Unpack[Options]
) -> Request[responses.JobSource]:
    return Request("GET", at("job", job_id, "submission"), {"version": version, **options}, kind="JobSource")


def get_job_summary(job_id: str, /, **options: Unpack[Options]) -> Request[responses.JobSummary]:
    return Request("GET", at("job", job_id, "summary"), options, kind="JobSummary")


def get_job_versions(
    job_id: str,
    /,
    *,
    diffs: bool | None = None,
    diff_version: int | str | None = None,
    diff_tag: str | None = None,
    **options: Unpack[Options],
) -> Request[responses.JobVersionsResponse]:
    return Request(
        "GET",
        at("job", job_id, "versions"),
        {"diffs": diffs, "diff_version": diff_version, "diff_tag": diff_tag, **options},
        kind="JobVersionsResponse",
    )


def delete_job_versions_tag(
    job_id: str, name: str, body: object, /, **options: Unpack[Options]
) -> Request[responses.JobTagResponse]:
    return Request("DELETE", at("job", job_id, "versions", name, "tag"), options, kind="JobTagResponse", body=body)


def put_job_versions_tag(
    job_id: str, name: str, body: object, /, **options: Unpack[Options]
) -> Request[responses.JobTagResponse]:
    return Request("PUT", at("job", job_id, "versions", name, "tag"), options, kind="JobTagResponse", body=body)


def get_jobs(*, meta: bool | None = None, **options: Unpack[Options]) -> Request[list[responses.JobListStub]]:
    return Request("GET", "/v1/jobs", {"meta": meta, **options}, kind="JobListStub")


def put_jobs(
    body: object, /, *, idempotency_token: str | None = None, **options: Unpack[Options]
) -> Request[responses.JobRegisterResponse]:
    return Request(
        "PUT", "/v1/jobs", {"idempotency_token": idempotency_token, **options}, kind="JobRegisterResponse", body=body
    )


def put_jobs_parse(body: object, /, **options: Unpack[Options]) -> Request[responses.Job]:
    return Request("PUT", "/v1/jobs/parse", options, kind="Job", body=body)
