"""The cluster reconciler against Nomad's recorded answers (`vectors/reconcile/scenarios` and `random`)."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain
from typing import Any, Final

import pytest

from orch.model.encoding.codec import from_json, to_json
from orch.model.scheduling.deployment import Deployment, GroupDeployment
from orch.model.scheduling.evaluation import Evaluation
from orch.reconcile import reconcile_cluster
from orch.reconcile.changes import ReconcileResult
from orch.reconcile.view import ClusterReconcileInput, NeededUpdates
from tests.support.vectors import Case, cases, check_cases
from tests.vectors.reconcile.guarantees import or_without_guarantees
from tests.vectors.reconcile.mistakes import nomads_mistakes
from tests.vectors.reconcile.reading import (
    SEED,
    Raw,
    as_set,
    changes_of,
    read_alloc,
    read_deployment,
    read_job,
    read_nodes,
    read_versions,
    with_recorded_id,
    without_zeros,
)

DIFFERS: Final = dict.fromkeys(
    (
        *("deployment/complete-paused", "deployment/multiregion-complete-paused"),
        *(f"service-{number}" for number in (109, 800, 912, 1060, 1227)),
    ),
    "a paused deployment is complete only after its user has resumed it",
)


@pytest.mark.parametrize("folder", ["scenarios", "random"])
def test_service_and_batch_jobs(folder: str) -> None:
    check_cases(cases("reconcile", f"{folder}/*.json"), or_without_guarantees(_check), DIFFERS)


def _check(case: Case) -> str | None:
    """The answer must be orch's, or orch's with the mistakes of Nomad that it does not make."""
    if _compare(case) is None:
        return None
    with nomads_mistakes():
        return _compare(case)


def _compare(case: Case) -> str | None:
    view = read_view(case["in"])
    response = _answer(view, with_recorded_id(reconcile_cluster(view)), case["in"])
    allowed = case.get("expect_any_of") or [case["expect"]]
    differences = [_difference(response, expect, case.get("do_not_compare", ())) for expect in allowed]
    return None if None in differences else differences[0]


def read_view(given: Raw) -> ClusterReconcileInput:
    """The input of a case."""
    jobs = {label: read_job(raw) for label, raw in given["jobs"].items()}
    job = jobs[given["job"]] if "job" in given else None
    decisions = given.get("update", {})
    allocs = tuple(read_alloc(raw, jobs) for raw in given.get("allocs", []))

    def decided(word: str) -> list[str]:
        return [alloc.id for alloc in allocs if decisions.get(alloc.id, decisions.get("*")) == word]

    return ClusterReconcileInput(
        eval=from_json(given["eval"], Evaluation),
        job=job,
        job_id=job.id if job else given["job_id"],
        namespace=job.namespace if job else "default",
        now=given["now"],
        seed=SEED,
        updates=NeededUpdates(
            in_place=dict.fromkeys(decided("inplace")), destructive=frozenset(decided("destructive"))
        ),
        is_batch=given.get("is_batch", False),
        deployment=read_deployment(given.get("deployment")),
        allocs=allocs,
        versions=read_versions(jobs, given.get("allocs", [])),
        tainted=read_nodes(given.get("tainted", {})),
    )


# --- orch's answer in the words of the vectors -------------------------------------------------------------


def _answer(view: ClusterReconcileInput, result: ReconcileResult, given: Raw) -> Raw:
    evals = chain.from_iterable(result.followup_evals[group] for group in sorted(result.followup_evals))
    names = {evaluation.id: f"followup-{number}" for number, evaluation in enumerate(evals, start=1)}
    before = {alloc.id: alloc for alloc in view.allocs}

    def renamed(eval_id: str) -> str:
        return names.get(eval_id, eval_id)

    return {
        "Deployment": result.deployment,
        "DeploymentUpdates": to_json(result.deployment_updates),
        "DeploymentStateChanges": _state_changes(view.deployment, result.current_deployment),
        "Place": [
            {
                "Name": place.name,
                "TaskGroup": _group(place.group.name),
                "PreviousAllocation": place.previous.id if place.previous else "",
                "Canary": place.is_canary,
                "Reschedule": place.is_reschedule,
                "Lost": place.is_lost,
                "DowngradeNonCanary": place.is_downgrade,
                "MinJobVersion": place.previous.job_version if place.previous else 0,
            }
            for place in result.places
        ],
        "DestructiveUpdate": [
            {
                "Name": update.name,
                "TaskGroup": _group(update.group.name),
                "StopAlloc": update.stop.id,
                "StatusDescription": update.because,
            }
            for update in result.destructive_updates
        ],
        "InplaceUpdate": [alloc.id for alloc in result.in_place_updates],
        "Stop": [
            {
                "Alloc": stop.alloc.id,
                "ClientStatus": stop.client_status,
                "StatusDescription": stop.because,
                "FollowupEvalID": renamed(stop.followup_eval_id),
            }
            for stop in result.stops
        ],
        "AttributeUpdates": [
            {"Alloc": alloc.id, "FollowupEvalID": renamed(alloc.followup_eval_id)} for alloc in result.attribute_updates
        ],
        "DisconnectUpdates": [
            changes_of(before[alloc.id], alloc) | {"FollowupEvalID": renamed(alloc.followup_eval_id)}
            for alloc in result.disconnect_updates
        ],
        "ReconnectUpdates": [changes_of(before[alloc.id], alloc) for alloc in result.reconnect_updates],
        "DesiredTGUpdates": {group: to_json(counts) for group, counts in result.desired_updates.items()},
        "DesiredFollowupEvals": {
            group: [to_json(evaluation) | {"ID": names[evaluation.id]} for evaluation in evals]
            for group, evals in result.followup_evals.items()
            if evals
        },
        "TaskGroupAllocNameIndexes": {
            group: {
                "used": sorted(index.used),
                "duplicates": {str(number): extra for number, extra in index.duplicates.items()} or None,
            }
            for group, index in result.name_indexes.items()
        },
        "MigrateFollowups": {
            stop.alloc.id: names[stop.alloc.followup_eval_id]
            for stop in result.stops
            if stop.alloc.followup_eval_id in names and not stop.followup_eval_id
        },
    }


def _group(name: str) -> str:
    return "" if name == "g" else name


def _state_changes(before: Deployment | None, after: Deployment | None) -> Raw:
    if before is None or after is None or before.id != after.id:
        return {}
    return {group: state for group, state in after.task_groups.items() if state != before.task_groups.get(group)}


# --- comparing ---------------------------------------------------------------------------------------------

SETS: Final = frozenset(
    {"Place", "DestructiveUpdate", "InplaceUpdate", "Stop", "AttributeUpdates", "DisconnectUpdates", "ReconnectUpdates"}
)
"""Keys whose order means nothing."""


def _difference(response: Raw, expect: Raw, skipped: Iterable[str]) -> str | None:
    assert expect.keys() <= response.keys(), f"the expected answer has keys unknown here: {expect.keys()}"
    wrong = []
    for key in response.keys() - set(skipped):
        ours, theirs = _comparable(key, response[key], expect.get(key))
        if ours != theirs:
            wrong.append(f"{key}: {ours}, expected {theirs}")
    return "; ".join(sorted(wrong)) or None


def _comparable(key: str, ours: Any, theirs: Any) -> tuple[Any, Any]:
    """Both sides in one form: without zero values, sets sorted, and only the fields that were recorded."""
    if key == "Deployment":
        if ours is None or theirs is None:
            return ours, theirs
        fields = [field for field in to_json(ours) if field in theirs] if "JobID" not in theirs else None
        ours, theirs = to_json(_sorted_canaries(ours)), to_json(from_json(theirs, Deployment))
        return ({field: ours[field] for field in fields} if fields else ours), theirs
    if key == "DeploymentStateChanges":
        theirs = {group: from_json(state, GroupDeployment) for group, state in (theirs or {}).items()}
        return ours, theirs
    if key == "DesiredFollowupEvals" and theirs:
        recorded = {field for evals in theirs.values() for evaluation in evals for field in evaluation}
        ours = {
            group: [{field: value for field, value in item.items() if field in recorded} for item in evals]
            for group, evals in ours.items()
        }
    if key == "TaskGroupAllocNameIndexes":  # the length of Nomad's bitmap: orch keeps a set, which has none
        theirs = {
            group: {name: value for name, value in index.items() if name != "size"}
            for group, index in (theirs or {}).items()
        }
    ours, theirs = without_zeros(ours), without_zeros(theirs)
    if key in SETS:
        return as_set(ours), as_set(theirs)
    return ours, theirs


def _sorted_canaries(deployment: Deployment) -> Deployment:
    document = to_json(deployment)
    for state in document.get("TaskGroups", {}).values():
        if "PlacedCanaries" in state:
            state["PlacedCanaries"] = sorted(state["PlacedCanaries"])
    return from_json(document, Deployment)
