"""The node reconciler against Nomad's recorded answers (`vectors/reconcile/node`)."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from orch.model.allocs.alloc import Allocation
from orch.model.encoding.codec import from_json, to_json
from orch.model.nodes.node import Node
from orch.model.scheduling.deployment import Deployment
from orch.model.scheduling.evaluation import DesiredUpdates
from orch.reconcile import reconcile_nodes
from orch.reconcile.changes import ReconcileResult
from orch.reconcile.node import survey
from orch.reconcile.system_rollout import open_system_rollout
from orch.reconcile.view import NodeReconcileInput
from tests.support.reconcile_invariants import outcomes
from tests.support.vectors import Case, cases, check_cases
from tests.vectors.reconcile.guarantees import or_without_guarantees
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

NO_COUNTS: Final = DesiredUpdates()
"""A group whose allocations are all lost has no counts, and the scheduler leaves it out."""
DIFFERS: Final[dict[str, str]] = {}
"""Cases in which orch answers otherwise on purpose, and why."""


def test_system_and_sysbatch_jobs() -> None:
    check_cases(cases("reconcile", "node/*.json"), or_without_guarantees(_check), DIFFERS)


def _check(case: Case) -> str | None:
    view = read_view(case["in"])
    result = with_recorded_id(reconcile_nodes(view))
    has_old_agents = any(node.attributes.get("nomad.version", "").startswith("1.10.") for node in view.ready)
    if has_old_agents and view.deployment is None:  # they report no health to Nomad; every agent of orch does
        result = replace(result, current_deployment=None)
    response = _answer(view, result)
    differences = [_difference(response, expect) for expect in case.get("expect_any_of") or [case["expect"]]]
    return None if None in differences else differences[0]


def read_view(given: Raw) -> NodeReconcileInput:
    """The input of a case."""
    jobs = {label: read_job(raw) for label, raw in given["jobs"].items()}
    return NodeReconcileInput(
        job=jobs[given["job"]],
        now=given["now"],
        seed=SEED,
        ready=tuple(from_json({"Status": "ready"} | node, Node) for node in given.get("ready", [])),
        not_ready=frozenset(given.get("not_ready", [])),
        tainted=read_nodes(given.get("tainted", {})),
        deployment=read_deployment(given.get("deployment")),
        allocs=tuple(read_alloc(raw, jobs) for raw in given.get("allocs", [])),
        versions=read_versions(jobs, given.get("allocs", [])),
    )


def _answer(view: NodeReconcileInput, result: ReconcileResult) -> Raw:
    before, judged = {alloc.id: alloc for alloc in view.allocs}, outcomes(result)
    old = open_system_rollout(
        view.job,
        view.deployment,
        len({*(node.id for node in view.ready), *(alloc.node_id for alloc in survey(view).live)}),
    ).old

    def ids(allocs: tuple[Allocation, ...]) -> list[str]:
        return [alloc.id for alloc in allocs]

    def changes(allocs: tuple[Allocation, ...]) -> list[Raw]:
        return [changes_of(before[alloc.id], alloc) for alloc in allocs]

    return {
        "Place": [
            {
                "Name": place.name,
                "TaskGroup": "" if place.group.name == "g" else place.group.name,
                "NodeID": place.node_id,
                "PreviousAllocation": place.previous.id if place.previous else "",
            }
            for place in result.places
        ],
        "Update": [{"Alloc": update.stop.id, "Canary": update.is_canary} for update in result.destructive_updates],
        "Migrate": ids(judged["migrates"]),
        "Stop": ids(judged["stops"]),
        "Ignore": ids(result.ignores),
        "Lost": ids(judged["lost"]),
        "Disconnecting": changes(judged["disconnecting"]),
        "Reconnecting": changes(judged["reconnecting"]),
        "DeploymentCurrent": _deployment(view.deployment, result.current_deployment),
        "DeploymentOld": old.id if old else None,
        "DeploymentUpdates": to_json(result.deployment_updates),
        "DesiredTGUpdates": {
            group: to_json(counts) for group, counts in result.desired_updates.items() if counts != NO_COUNTS
        },
    }


def _deployment(before: Deployment | None, after: Deployment | None) -> Raw | None:
    """A deployment as recorded: in full, or only named where nothing happened to it."""
    if after is None:
        return None
    return {"ID": after.id, "Status": "unchanged"} if after == before else to_json(after)


def _difference(response: Raw, expect: Raw) -> str | None:
    assert expect.keys() <= response.keys(), f"the expected answer has keys unknown here: {expect.keys()}"
    wrong = []
    for key in response:
        ours, theirs = without_zeros(response[key]), without_zeros(expect.get(key))
        if key not in ("DeploymentCurrent", "DeploymentOld", "DeploymentUpdates", "DesiredTGUpdates"):
            ours, theirs = as_set(ours), as_set(theirs)
        if ours != theirs:
            wrong.append(f"{key}: {ours}, expected {theirs}")
    return "; ".join(sorted(wrong)) or None
