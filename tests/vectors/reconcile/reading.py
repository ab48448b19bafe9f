"""Reads the reconcilers' vectors into orch's records, with the defaults that their README names."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any, Final, cast

from msgspec.structs import replace

from orch.model.allocs.alloc import Allocation, AllocMetric, NodeScore, RescheduleTracker
from orch.model.encoding.codec import from_json, to_json
from orch.model.jobs.job import Job
from orch.model.nodes.node import DrainStrategy, Node
from orch.model.scheduling.deployment import Deployment
from orch.reconcile.allocs import AllocSet
from orch.reconcile.changes import ReconcileResult
from orch.reconcile.group import GroupView
from orch.reconcile.view import VersionKey, new_id, versions_by_key

Raw = dict[str, Any]
NEW_DEPLOYMENT: Final = "new-deployment"
"""How the vectors name a deployment that was made."""
SEED: Final = "seed"


def with_recorded_id(result: ReconcileResult) -> ReconcileResult:
    """The result with the vectors' name for a deployment that the pass has made."""
    made = new_id(SEED, "deployment")

    def renamed(deployment: Deployment | None) -> Deployment | None:
        return replace(deployment, id=NEW_DEPLOYMENT) if deployment and deployment.id == made else deployment

    return replace(
        result,
        deployment=renamed(result.deployment),
        current_deployment=renamed(result.current_deployment),
        deployment_updates=tuple(
            replace(update, deployment_id=NEW_DEPLOYMENT) if update.deployment_id == made else update
            for update in result.deployment_updates
        ),
    )


def read_job(raw: Raw) -> Job:
    """A job; `MultiregionRegions: n` stands for n regions."""
    defaults: Raw = {"ID": "j", "Namespace": "default", "Type": "service", "Priority": 50}
    document = defaults | {"Name": raw.get("ID", "j")} | raw
    if regions := document.pop("MultiregionRegions", 0):
        document["Multiregion"] = {"Regions": [{"Name": f"region-{number}"} for number in range(regions)]}
    return Job.model_validate(document)


def read_alloc(raw: Raw, jobs: Mapping[str, Job]) -> Allocation:
    """An allocation; `Job` is the label of the version that it runs."""
    job = jobs[raw["Job"]]
    defaults: Raw = {
        "TaskGroup": "g",
        "NodeID": "n0",
        "DesiredStatus": "run",
        "ClientStatus": "running",
        "Namespace": "default",
        "JobID": job.id,
        "JobVersion": job.version,
        "JobCreateIndex": job.create_index,
    }
    fields = defaults | {key: value for key, value in raw.items() if key not in ("Job", "NormScore")}
    alloc = from_json(fields, Allocation)
    if "NormScore" in raw:
        scores = (NodeScore(norm_score=raw["NormScore"]), NodeScore(norm_score=-1.0))
        alloc = replace(alloc, metrics=AllocMetric(score_meta_data=scores))
    if raw.get("RescheduleTracker", {}).get("EventsNull"):
        last = raw["RescheduleTracker"].get("LastReschedule", "")
        alloc = replace(alloc, reschedule_tracker=RescheduleTracker(events=None, last_reschedule=last))
    return alloc


def read_nodes(raw: Mapping[str, Raw | None]) -> dict[str, Node | None]:
    """Tainted nodes by id; null is a node that is gone."""
    return {node_id: None if node is None else _read_node(node_id, node) for node_id, node in raw.items()}


def _read_node(node_id: str, raw: Raw) -> Node:
    drain = DrainStrategy() if raw.get("Drain") else None
    return Node(id=node_id, status=raw.get("Status", "ready"), drain_strategy=drain)


def read_deployment(raw: Raw | None) -> Deployment | None:
    """A deployment of the job `j`.

    A group whose state is null is one that the deployment knows and asks nothing of: in orch it is promoted.
    """
    if not raw:
        return None
    groups = {
        group: state if state is not None else {"Promoted": True} for group, state in raw.get("TaskGroups", {}).items()
    }
    return from_json({"JobID": "j", "Namespace": "default"} | raw | {"TaskGroups": groups}, Deployment)


def read_versions(jobs: Mapping[str, Job], allocs: list[Raw]) -> dict[VersionKey, Job]:
    """The versions that allocations carry."""
    return versions_by_key(jobs[label] for label in sorted({alloc["Job"] for alloc in allocs}))


def group_view(case: Raw, **more: Any) -> tuple[Allocation, GroupView]:
    """A case about one allocation: the allocation, and its group as the steps see it."""
    job = read_job(
        {"Version": 1, "CreateIndex": 10, "Type": case.get("type", "service"), "TaskGroups": [case["group"]]}
    )
    alloc = read_alloc(case["alloc"], {"v1": job})
    view = GroupView(
        name="g",
        group=job.group("g"),
        job=job,
        allocs=AllocSet([alloc]),
        now=case["now"],
        seed=SEED,
        eval_id=case.get("eval_id", ""),
        is_batch=case.get("is_batch", False),
        deployment=read_deployment(case.get("deployment")),
        **more,
    )
    return alloc, view


# --- answers -----------------------------------------------------------------------------------------------


def changes_of(before: Allocation, after: Allocation) -> Raw:
    """What an update changed of an allocation."""
    assert after.alloc_states[:-1] == before.alloc_states
    return {
        "Alloc": after.id,
        "ClientStatus": after.client_status if after.client_status != before.client_status else "",
        "ClientDescription": after.client_description if after.client_description != before.client_description else "",
        "AppendedState": to_json(after.alloc_states[-1]),
    }


def as_set(items: Iterable[Any] | None) -> list[str]:
    """A list whose order means nothing."""
    return sorted(json.dumps(item, sort_keys=True) for item in items or ())


def without_zeros(value: Any) -> Any:
    """Zero values dropped from objects; null and empty are one."""
    if isinstance(value, Mapping):
        kept = {key: without_zeros(item) for key, item in value.items() if item or isinstance(item, Mapping)}
        return kept or None
    if isinstance(value, list | tuple):
        return [without_zeros(item) for item in value] or None
    return value


# --- two versions of a job ---------------------------------------------------------------------------------


def changed_jobs(base_job: Raw, given: Raw) -> tuple[Raw, Raw]:
    """The new and the old job of a case: the base job with `path` set to `new` and `old`, or both in full."""
    if "new_job" in given:
        return given["new_job"], given["old_job"]
    return _with(base_job, given["path"], given["new"]), _with(base_job, given["path"], given["old"])


def _with(document: Raw, path: str, value: Any) -> Raw:
    """A copy with a value at a path; null leaves the field out."""
    changed: Any = json.loads(json.dumps(document))
    *parents, last = path.split(".")
    place = changed
    for part in parents:
        place = place[int(part)] if part.isdecimal() else place.setdefault(part, {})
    if value is None:
        if not last.isdecimal():
            place.pop(last, None)
    elif last.isdecimal():
        place[int(last) :] = [value]
    else:
        place[last] = value
    return cast(Raw, changed)
