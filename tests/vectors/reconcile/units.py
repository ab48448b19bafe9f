"""The small functions under the reconcilers against Nomad's recorded answers (`vectors/reconcile/units`)."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from orch.model.allocs import reschedule as policies
from orch.model.allocs.alloc import Allocation, RescheduleTracker
from orch.model.encoding.codec import from_json
from orch.model.jobs.job import Job
from orch.model.values import HOUR, MINUTE, SECOND
from orch.reconcile import facts, reschedule
from orch.reconcile.allocs import AllocSet
from orch.reconcile.classify import rule_for
from orch.reconcile.names import NameIndex
from orch.reconcile.reconnect import choose
from orch.reconcile.updates import tasks_updated
from tests.support.vectors import Case, cases, check_cases, documents
from tests.vectors.reconcile.guarantees import or_without_guarantees
from tests.vectors.reconcile.reading import changed_jobs, group_view, read_alloc, read_job, read_nodes

NOW: Final = 1_767_225_600_000_000_000


def _differences(response: dict[str, Any], expect: dict[str, Any]) -> str | None:
    wrong = {key: (response.get(key), expect[key]) for key in expect if response.get(key) != expect[key]}
    return f"(ours, expected): {wrong}" if wrong else None


# --- classification ----------------------------------------------------------------------------------------

OUR_BUCKETS: Final = {"migrate": "migrating", "ignore": "ignored", "expiring": "expired"}
"""Buckets that have another name in orch."""
STATES: Final = {
    "none": (),
    "unknown-2h": (("unknown", 2 * HOUR),),
    "unknown-1m": (("unknown", MINUTE),),
    "unknown-1m,running-1s": (("unknown", MINUTE), ("running", SECOND)),
}
DISCONNECT: Final = {"lost_after=1h": {"LostAfter": HOUR}, "replace=false": {"Replace": False}}
NODES: Final = {
    "untainted": {},
    "gone": {"n0": None},
    "draining": {"n0": {"Status": "ready", "Drain": True}},
    "initializing": {"n0": {"Status": "initializing"}},
    "down": {"n0": {"Status": "down"}},
    "disconnected": {"n0": {"Status": "disconnected"}},
}
FLAGS: Final = {"migrate": "Migrate", "no_placement": "MigrateDisablePlacement", "reschedule": "Reschedule"}


def test_each_allocation_is_classified_as_in_nomad() -> None:
    for table in documents("reconcile", "units/classify*.json"):
        rows = [{"id": " ".join(row), "in": dict(zip(table["columns"], row, strict=True))} for row in table["rows"]]
        check_cases(rows, or_without_guarantees(_classify), {})


def _classify(case: Case) -> str | None:
    row = case["in"]
    group: dict[str, Any] = {"Name": "g", "Count": 1}
    if row["disconnect"] != "none":
        group["Disconnect"] = {
            key: value for part in row["disconnect"].split(",") for key, value in DISCONNECT[part].items()
        }
    flags = set(row["flags"].split("+")) - {""}
    alloc = {
        "ID": "a",
        "Job": "v1",
        "Name": "j.g[0]",
        "ClientStatus": row["client"],
        "DesiredStatus": row["desired"],
        "AllocStates": [{"Value": value, "Time": NOW - age} for value, age in STATES[row["states"]]],
        "DesiredTransition": {FLAGS[flag]: True for flag in flags - {"canary"}},
        "DeploymentStatus": {"Canary": "canary" in flags},
    }
    read, view = group_view({"now": NOW, "group": group, "alloc": alloc}, tainted=read_nodes(NODES[row["node"]]))
    bucket = rule_for(read, view).bucket
    expected = OUR_BUCKETS.get(row["expect"], row["expect"])
    return None if bucket == expected else f"{bucket}, expected {expected}"


# --- one allocation ----------------------------------------------------------------------------------------


def test_facts_about_one_allocation() -> None:
    check_cases(cases("reconcile", "units/alloc_predicates*.json"), _facts, {})


def _facts(case: Case) -> str | None:
    alloc, view = group_view(case["in"])
    group, now = view.group_of(alloc), view.now
    response = {
        "client_terminal": alloc.is_client_terminal,
        "server_terminal": alloc.is_server_terminal,
        "terminal": alloc.is_terminal,
        "disconnect_timeout": now + facts.lost_after(group),
        "expired": facts.is_expired(alloc, group, now),
        "index": alloc.index,
        "last_event_time": policies.last_event_time(alloc),
        "last_unknown": facts.last_unknown(alloc) or None,
        "needs_to_reconnect": facts.needs_to_reconnect(alloc),
        "ran_successfully": facts.ran_successfully(alloc),
        "replace_on_disconnect": facts.is_replaced_on_disconnect(group),
        "should_client_stop": facts.client_stop_time(alloc, group, now) != facts.NEVER,
        "wait_client_stop": facts.client_stop_time(alloc, group, now) or None,
    }
    return _differences(response, case["expect"])


def test_reschedule_now_later_or_not() -> None:
    check_cases(cases("reconcile", "units/reschedulable*.json"), or_without_guarantees(_reschedulable), {})


def _reschedulable(case: Case) -> str | None:
    alloc, view = group_view(case["in"])
    told = reschedule.split_reschedulable(
        AllocSet([alloc]), view, is_disconnecting=case["in"].get("is_disconnecting", False)
    )
    response = {"untainted": bool(told.stay), "now": bool(told.now), "later": bool(told.later)}
    if told.later:
        response["at"] = told.later[0].at
    return _differences(response, case["expect"])


def test_reschedule_times_and_attempts() -> None:
    check_cases(cases("reconcile", "units/reschedule_time*.json"), _times, {})


def _times(case: Case) -> str | None:
    alloc, view = group_view(case["in"])
    group = view.group_of(alloc)
    assert group is not None
    policy = group.reschedule_policy
    failed_at = policies.last_event_time(alloc)
    next_time = policies.next_time(alloc, policy, is_batch=view.is_of_batch_job(alloc))
    by_now = policies.time_after(alloc, policy, view.now)
    response = {
        "next_delay": policies.next_delay(alloc, policy),
        "eligible": next_time is not None,
        "next_time": next_time,
        "by_now_eligible": by_now is not None,
        "by_now_time": by_now,
        "last_event_time": failed_at,
        "last_reschedule_failed": policies.last_reschedule_failed(alloc),
        "attempted": policies.attempts_used(alloc, policy, failed_at) if policy else 0,
        "attempts": policy.attempts if policy else 0,
    }
    expect = dict(case["expect"])
    expect.pop("should_reschedule", None)  # the reconciler decides by `eligible` and `by_now_eligible`
    for time, eligible in (("next_time", "eligible"), ("by_now_time", "by_now_eligible")):
        if not expect[eligible]:
            del expect[time]  # without eligibility the time means nothing
    return _differences(response, expect)


def test_what_a_replacement_remembers() -> None:
    check_cases(cases("reconcile", "units/reschedule_tracker*.json"), _tracker, {})


def _tracker(case: Case) -> str | None:
    alloc, view = group_view(case["in"])
    group = view.group_of(alloc)
    assert group is not None
    marked = reschedule.marked(alloc, "ok").reschedule_tracker
    response = {
        "tracker": reschedule.tracker_of_replacement(alloc, group.reschedule_policy, view.now),
        "prev_last_reschedule": marked.last_reschedule if marked else "",
    }
    expect = case["expect"] | {"tracker": from_json(case["expect"]["tracker"], RescheduleTracker)}
    return _differences(response, expect)


def test_original_or_replacement() -> None:
    check_cases(cases("reconcile", "units/reconnecting_picker*.json"), _pick, {})


def _pick(case: Case) -> str | None:
    given = case["in"]
    original, view = group_view(given)
    version = {
        "Version": given.get("replacement_job_version", 0),
        "CreateIndex": given["replacement_job_create_index"],
    }
    other: Allocation = read_alloc(given["replacement"], {"r": read_job(version)})
    chosen = choose(original, other, view)
    return None if chosen.id == case["expect"] else f"{chosen.id}, expected {case['expect']}"


# --- names -------------------------------------------------------------------------------------------------


def test_name_index() -> None:
    """Every answer and state but `size`, the length of Nomad's bitmap: orch keeps a set, which has none."""
    check_cases(cases("reconcile", "units/name_index*.json"), _names, {})


def _names(case: Case) -> str | None:
    given = case["in"]
    holders = [
        Allocation(id=f"a{position}", job_id="j", task_group="g", name=f"j.g[{index}]")
        for position, index in enumerate(given["indexes"])
    ]
    index = NameIndex.of("j", "g", given["count"], holders)
    steps: list[dict[str, Any]] = [_state(index)]
    for op in given["ops"] or ():
        result, index = _operate(index, op)
        steps.append({"result": result} | _state(index))
    expect = [{key: value for key, value in step.items() if key != "size"} for step in case["expect"]]
    for step in expect:
        if isinstance(step.get("result"), list) and step["result"] and isinstance(step["result"][0], int):
            step["result"] = [f"j.g[{number}]" for number in sorted(step["result"], reverse=True)]
    for position, (ours, theirs) in enumerate(zip(steps, expect, strict=True)):
        ours = {key: value for key, value in ours.items() if key in theirs or value}
        if ours != theirs:
            return f"after {position} operations: {ours}, expected {theirs}"
    return None


def _state(index: NameIndex) -> dict[str, Any]:
    return {
        "used": sorted(index.used),
        "duplicates": {str(number): extra for number, extra in index.duplicates.items()},
    }


def _operate(index: NameIndex, op: dict[str, Any]) -> tuple[Any, NameIndex]:
    number = op.get("n", 0)
    match op["op"]:
        case "next":
            names, index = index.take(number)
        case "next_canaries":
            names, index = index.take_canaries(number, op.get("existing", ()), op.get("destructive", ()))
        case "highest":
            highest = sorted(index.used, reverse=True)[:number]  # scaling down chooses allocations here, not names
            names = tuple(f"j.g[{taken}]" for taken in highest)
            index = replace(index, used=index.used.difference(highest))
        case "unset":
            return None, index.free(number)
        case "is_duplicate":
            return number in index.duplicates, index
        case other:
            raise AssertionError(f"unknown operation {other}")
    return list(names), index


# --- what a new version means ------------------------------------------------------------------------------


def test_which_changes_are_destructive() -> None:
    differs = dict.fromkeys(
        ("task-Lifecycle-1", "task-Lifecycle-2"),
        "orch replaces the allocation, since a changed lifecycle cannot take effect in place",
    )
    for document in documents("reconcile", "units/tasks_updated*.json"):
        check_cases(document["cases"], partial(_destructive, document["base_job"]), differs)


def _destructive(base_job: dict[str, Any], case: Case) -> str | None:
    new, old = (Job.model_validate(job) for job in changed_jobs(base_job, case["in"]))
    group = case["in"]["group"]
    response = {
        "destructive": tasks_updated(new, old, group),
        "destructive_if_swapped": tasks_updated(old, new, group),
    }
    expect = {key: case["expect"][key] for key in response}
    return _differences(response, expect)
