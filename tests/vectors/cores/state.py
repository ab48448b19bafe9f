"""The state store against recorded answers: sequences of log messages, and what each changed."""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping
from typing import Any

from orch.core.state.snapshot import Snapshot
from orch.core.state.store import StateStore
from orch.model import command as commands
from orch.model.command import CODES, Event
from orch.model.command_base import Command
from orch.model.encoding.codec import from_json, to_json
from orch.model.errors import Conflict, UserError
from tests.support.vectors import Case, cases, check_cases
from tests.vectors.errors import as_recorded

DIFFERS = {"namespace-002": "a deleted namespace takes its stopped jobs along, so that a namesake cannot read them"}

Row = dict[str, Any]


def pick(*names: str) -> Callable[[Any], Row]:
    """Those fields of a record, in the compact form of the recording."""
    return lambda record: {name: compact(value) for name, value in to_json(record).items() if name in names}


def compact(value: Any) -> Any:
    """Plain data without what is zero, false, empty or null; but for lists, whose places count."""
    if isinstance(value, dict):
        return {key: kept for key, item in value.items() if (kept := compact(item)) or isinstance(kept, dict)}
    if isinstance(value, list | tuple):
        return [compact(item) for item in value]
    return value


def job_row(job: Any) -> Row:
    return {
        "Counts": {group.name: group.count for group in job.task_groups},
        "CreateIndex": job.create_index,
        "Dispatched": job.dispatched,
        "JobModifyIndex": job.job_modify_index,
        "ModifyIndex": job.modify_index,
        "ParentID": job.parent_id,
        "Priority": job.priority,
        "Stable": job.stable,
        "Status": job.status,
        "Stop": job.stop,
        "SubmitTime": job.submit_time,
        "Version": job.version,
        "VersionTag": None if job.version_tag is None else compact(job.version_tag.to_json()),
    }


def versions_row(versions: Any) -> Row:
    rows = []
    for job in versions:
        row = {
            "JobModifyIndex": job.job_modify_index,
            "Stable": job.stable,
            "Status": job.status,
            "Version": job.version,
        }
        rows.append(row if job.version_tag is None else {**row, "Tag": job.version_tag.name})
    return {"newest_first": rows}


def summary_row(summary: Any) -> Row:
    row = pick("CreateIndex", "ModifyIndex", "Children")(summary)
    row["Summary"] = {name: compact(to_json(group)) for name, group in summary.summary.items()}
    return row


def policy_row(policy: Any) -> Row:
    fields = compact(policy.to_json())
    return {
        name: fields.get(name) for name in ("CreateIndex", "Enabled", "Max", "Min", "ModifyIndex", "Target", "Type")
    }


def node_row(node: Any) -> Row:
    row = pick(
        "CreateIndex", "ModifyIndex", "NodeClass", "NodePool", "SchedulingEligibility", "Status", "StatusUpdatedAt",
        "LastAllocUpdateIndex", "LastMissedHeartbeatIndex", "DrainStrategy", "LastDrain",
    )(node)  # fmt: skip
    row["Events"] = [
        compact({"Message": event.message, "Subsystem": event.subsystem, "CreateIndex": event.create_index})
        for event in node.events
    ]
    return row


def alloc_row(alloc: Any) -> Row:
    row = pick(
        "AllocModifyIndex", "ClientStatus", "ClientDescription", "CreateIndex", "DesiredStatus", "DesiredDescription",
        "EvalID", "JobID", "ModifyIndex", "ModifyTime", "Namespace", "NodeID", "TaskGroup", "TaskStates",
        "DesiredTransition", "NextAllocation", "PreviousAllocation", "AllocStates", "DeploymentID", "DeploymentStatus",
        "FollowupEvalID",
    )(alloc)  # fmt: skip
    # The one number that is written even when it is zero.
    return {**row, "JobVersion": Always(alloc.job_version)}


def deployment_row(deployment: Any) -> Row:
    row = pick(
        "CreateIndex", "EvalPriority", "JobCreateIndex", "JobID", "JobModifyIndex", "JobSpecModifyIndex",
        "ModifyIndex", "Namespace", "Status", "StatusDescription", "TaskGroups", "ModifyTime", "JobVersion",
    )(deployment)  # fmt: skip
    for group in row.get("TaskGroups", {}).values():
        group.pop("Verdict", None)  # orch's own field
    return row


class Always(int):
    """A number that is shown even when it is zero."""

    def __bool__(self) -> bool:
        return True


TABLES: Mapping[str, tuple[str, Callable[[Any], str], Callable[[Any], Row]]] = {
    "nodes": ("nodes", str, node_row),
    "node_pools": ("node_pools", str, pick("CreateIndex", "ModifyIndex", "Description", "NodeIdentityTTL")),
    "jobs": ("jobs", "/".join, job_row),
    "job_versions": ("job_version", "/".join, versions_row),
    "job_summary": ("job_summary", "/".join, summary_row),
    "evals": (
        "evals",
        str,
        pick(
            "CreateIndex", "JobID", "JobModifyIndex", "ModifyIndex", "Namespace", "Priority", "Status", "TriggeredBy",
            "Type", "PreviousEval", "SnapshotIndex", "StatusDescription", "FailedTGAllocs", "QueuedAllocations",
            "WaitUntil",
        ),
    ),
    "allocs": ("allocs", str, alloc_row),
    "deployments": ("deployment", str, deployment_row),
    "periodic_launch": ("periodic_launch", "/".join, pick("CreateIndex", "ModifyIndex", "Launch")),
    "scheduler_config": (
        "scheduler_config",
        str,
        pick(
            "CreateIndex", "ModifyIndex", "PauseEvalBroker", "SchedulerAlgorithm", "MemoryOversubscriptionEnabled",
        ),
    ),
    "namespaces": ("namespaces", str, pick("CreateIndex", "ModifyIndex", "Description")),
    "scaling_policy": ("scaling_policy", lambda key: "/".join(part for part in key if part), policy_row),
    "services": (
        "service_registrations",
        lambda key: key[1],
        pick(
            "Address", "AllocID", "CreateIndex", "Datacenter", "JobID", "ModifyIndex", "Namespace", "NodeID", "Port",
            "ServiceName", "Tags",
        ),
    ),
    "variables": ("variables", "/".join, pick("CreateIndex", "CreateTime", "ModifyIndex", "ModifyTime")),
    "acl_policies": ("acl_policy", str, pick("CreateIndex", "ModifyIndex", "Description")),
    "acl_tokens": (
        "acl_token",
        str,
        pick("CreateIndex", "CreateTime", "ModifyIndex", "Name", "Policies", "SecretID", "Type"),
    ),
    "host_volumes": (
        "host_volumes",
        "/".join,
        pick("CreateIndex", "ModifyIndex", "Name", "NodeID", "NodePool", "PluginID", "RequestedCapabilities", "State"),
    ),
}  # fmt: skip
"""Table of the recording: our table, how its keys are written, which fields are recorded."""

UNINDEXED = ("scheduler_config", "cluster_meta", "kept_version")
"""Tables for which the recording shows no index."""


def picture(view: Snapshot) -> dict[str, dict[str, Row]]:
    """All rows as the recording shows them."""
    return {
        name: {write(key): {f: v for f, v in row(record).items() if v} for key, record in view.rows(table).items()}
        for name, (table, write, row) in TABLES.items()
    }


def changes(before: dict[str, dict[str, Row]], after: dict[str, dict[str, Row]]) -> dict[str, Any]:
    """What differs, in the form of the recording: changed fields only, null for gone ones and gone rows."""
    found: dict[str, Any] = {}
    for table in TABLES:
        old, new = before[table], after[table]
        rows: dict[str, Any] = {key: None for key in old if key not in new}
        for key, row in new.items():
            was = old.get(key, {})
            fields = {name: value for name, value in row.items() if was.get(name) != value}
            fields.update({name: None for name in was if name not in row})
            if fields:
                rows[key] = fields
        if rows:
            found[table] = rows
    return found


def read_command(message: dict[str, Any], view: Snapshot, changed: Mapping[str, Any]) -> Command:
    """The request as a command. The recording leaves out zero and false even where Nomad tells them from absent."""
    request = dict(message["request"] or {})
    kind = CODES[message["type"]]
    if kind is commands.AllocClientUpdate:
        request["Alloc"] = [restore_health(alloc) for alloc in request["Alloc"]]
    elif kind is commands.EvalUpdate:
        request["Evals"] = [restore_queued(evaluation, view) for evaluation in request["Evals"]]
    elif kind is commands.AllocUpdateDesiredTransition:
        request["Allocs"] = restore_wishes(request.get("Allocs", {}), view, changed.get("allocs", {}))
    return from_json(request, kind)


def restore_health(alloc: Row) -> Row:
    """A node that reports health with a time, but not "healthy", says false."""
    health = alloc.get("DeploymentStatus")
    if not health or "Timestamp" not in health or "Healthy" in health:
        return alloc
    return {**alloc, "DeploymentStatus": {**health, "Healthy": False}}


def restore_queued(evaluation: Row, view: Snapshot) -> Row:
    """An evaluation that tells nothing of queued allocations tells that there are none."""
    summary = view.job_summary(evaluation["Namespace"], evaluation["JobID"])
    return {"QueuedAllocations": {} if summary is None else dict.fromkeys(summary.summary, 0), **evaluation}


def restore_wishes(changes: Row, view: Snapshot, changed: Row) -> Row:
    """Wishes that were taken back were said to be false."""
    restored = {}
    for alloc_id in {**changes, **changed}:
        alloc = view.alloc(alloc_id)
        before = {} if alloc is None else to_json(alloc.desired_transition)
        after = changed.get(alloc_id, {}).get("DesiredTransition", before) or {}
        restored[alloc_id] = {**dict.fromkeys(before.keys() - after.keys(), False), **changes.get(alloc_id, {})}
    return restored


def with_our_clock(expected: Row, command: Command, now: int) -> Row:
    """The recorded program reads its own clock at two places where orch takes the time from the command."""
    changed = copy.deepcopy(expected.get("changed", {}))
    if isinstance(command, commands.DeploymentPromote):
        for deployment in changed.get("deployments", {}).values():
            for group in deployment.get("TaskGroups", {}).values():
                if group.get("RequireProgressBy") == now + group["ProgressDeadline"]:
                    group["RequireProgressBy"] = command.promoted_at + group["ProgressDeadline"]
    if isinstance(command, commands.JobRegister) and command.job.is_periodic:
        for launch in changed.get("periodic_launch", {}).values():
            if launch["Launch"] == now and not command.job.submit_time:
                del launch["Launch"]
    return changed


def is_rejection(response: Any) -> bool:
    """Whether a compare-and-set found something else than it expected."""
    return response is False or (isinstance(response, dict) and "Conflict" in response)


def event_row(event: Event) -> str:
    return f"{event.index} {event.topic} {event.type} {event.key}"


def check(case: Case) -> str | None:
    store = StateStore()
    before = picture(store.snapshot())
    for position, (message, expected) in enumerate(zip(case["in"]["messages"], case["expect"], strict=True)):
        command = read_command(message, store.snapshot(), expected.get("changed", {}))
        error = None
        response: Any = None
        marks = {name: store.snapshot().table_index(name) for name in store.snapshot().table_names()}
        try:
            events = store.apply(message["index"], command)
        except UserError as rejected:
            events = rejected.events  # type: ignore[assignment]  # the base of all errors does not know events
            error = str(rejected)
            if isinstance(rejected, Conflict) and rejected.current is not None:
                error, response = None, rejected.current
        store.validate()
        view = store.snapshot()
        after = picture(view)
        actual = {
            "changed": changes(before, after),
            "tables": {
                name: view.table_index(name)
                for name in view.table_names()
                if view.table_index(name) != marks[name] and name not in UNINDEXED
            },
            "error": as_recorded(case["id"], expected.get("error"), error),
            "events": sorted(event_row(e) for e in events if not e.namespace and not e.internal),
        }
        wanted = {
            "changed": with_our_clock(expected, command, case["in"]["now"]),
            "tables": expected.get("tables", {}),
            "error": expected.get("error"),
            "events": sorted(f"{e['Index']} {e['Topic']} {e['Type']} {e['Key']}" for e in expected.get("events", [])),
        }
        for part, value in wanted.items():
            if actual[part] != value:
                return f"message {position} {message['name']}: {part}\n  is     {actual[part]}\n  wanted {value}"
        if (response is not None) != (is_rejection(expected.get("answer"))):
            return f"message {position} {message['name']}: answer {response}, wanted {expected.get('answer')}"
        before = after
    return None


def test_state() -> None:
    check_cases(cases("cores", "state*.json"), check, DIFFERS)
