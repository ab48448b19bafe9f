"""`job status`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, switch
from orch.cli.commands.job.keep import expiry_fields
from orch.cli.commands.named_data import input_fields, published_fields
from orch.cli.commands.queue import show_entry
from orch.cli.display import attention, regions
from orch.cli.display.outcome import finished_outcome, list_jobs
from orch.cli.display.render import age, moment, pairs, short, size, table
from orch.cli.display.tables import (
    alloc_list,
    deployment_text,
    failure_reasons,
    has_placement_failures,
    job_list,
    job_status,
)
from orch.cli.display.terminal import one_line
from orch.cli.lookup import locate_job, read_or_none
from orch.model import responses
from orch.model.errors import NotFound, OrchError
from orch.model.runs.run_json import run_of
from orch.sdk.client import api

if TYPE_CHECKING:
    from orch.model.runs.summary import RunSummary

MOST_FAILED_GROUPS = 5
LEADING_FIELDS: Final = ("ID", "Name", "Status", "Status Description", "Outcome", "Health")
"""A run's own fields follow these."""


@command(
    "[options] <job>",
    switch("short", "Print only the job's summary fields."),
    switch("evals", "Also list the job's evaluations."),
    switch("all-allocs", "Include allocations from earlier jobs that had the same ID."),
    JSON,
    TEMPLATE,
    VERBOSE,
    takes=(0, 1),
)
def status(call: Call) -> None:
    """List jobs, or show one job in detail."""
    if call.args:
        show_job(call, call.args[0])
    else:
        show_list(call)


def show_list(call: Call) -> None:
    """List the jobs. Under the name `nomad`, the list has no health, owners or commands."""
    with call.trying("Error: cannot list the jobs"):
        jobs = list_jobs(call)
        if call.prints_data(lambda: [_facts(call, job["ID"], job["Namespace"]) for job in jobs]):
            return
    degraded = attention.degraded_jobs(call)
    sleeping = _sleeping(call, jobs)
    runs, idle = {}, set[tuple[str, str]]()
    if call.program != "nomad" and any(job["Type"] == "batch" for job in jobs):
        from orch.cli.display.run_summary import listed_runs

        runs, idle = listed_runs(call, jobs), _idle(call)
    with_owner = call.program != "nomad" and any(job.get("Owner") for job in jobs)
    listing = job_list(
        jobs,
        with_namespace=call.namespace == "*",
        with_owner=with_owner,
        health=degraded,
        sleeping=sleeping,
        idle=idle,
        runs=runs,
    )
    call.say(listing if jobs else "No running jobs")
    call.hint("All jobs in the web UI", "jobs")


def _sleeping(call: Call, jobs: Sequence[responses.JobListStub]) -> set[tuple[str, str]]:
    """The namespaces and IDs of the sleeping endpoints. Most lists need no request for that."""
    if call.program == "nomad" or not any(map(_may_sleep, jobs)):
        return set()
    found = call.optional(api.get_endpoints()) or ()
    return {(one["Namespace"], one["Name"]) for one in found if one["State"] == "sleeping"}


def _idle(call: Call) -> set[tuple[str, str]]:
    """The namespaces and IDs of the jobs whose kept worker waits for a further call."""
    try:
        found = call.client.get("/v1/ui/activity", namespace="*").data["IdleJobs"]
    except OrchError:  # the list is useful without these marks
        return set()
    return {(namespace, job_id) for namespace, job_id in found}


def _may_sleep(job: responses.JobListStub) -> bool:
    summary = job["JobSummary"]
    groups = (summary["Summary"] or {}).values() if summary else ()
    return (job["Type"], job["Status"]) == ("service", "running") and not any(one["Running"] for one in groups)


def _endpoint(call: Call, job: responses.Job) -> responses.EndpointStatus | None:
    """None for a job that is no endpoint, and under the name `nomad`."""
    options = job.get("Orch")
    if call.program == "nomad" or not (options and options.get("Endpoint")):
        return None
    return call.optional(api.get_endpoint(job["ID"], namespace=job["Namespace"]))


def _cause_fields(call: Call, job: responses.Job) -> list[tuple[str, object]]:
    """The job's cause, if it has one. Nothing else shows a release that has failed and was reverted."""
    state = call.optional(api.get_state_job(job["ID"], namespace=job["Namespace"]))
    return [("Cause", one_line(state["Cause"]))] if state and state["Cause"] else []


def _facts(call: Call, job_id: str, namespace: str) -> dict[str, object]:
    """A job's summary, allocations, latest deployment and evaluations, for -json and -t."""
    return {
        "Summary": read_or_none(call, api.get_job_summary(job_id, namespace=namespace)),
        "Allocations": call.read(api.get_job_allocations(job_id, namespace=namespace)),
        "LatestDeployment": read_or_none(call, api.get_job_deployment(job_id, namespace=namespace)),
        "Evaluations": call.read(api.get_job_evaluations(job_id, namespace=namespace)),
    }


def show_job(call: Call, prefix: str, *, is_plain: bool = False) -> None:
    """Show one job in detail. With `is_plain`, the job's status is the state that `orch ls` shows."""
    job_id, namespace, region, absence = found = locate_job(call, prefix)
    if absence:
        regions.show_absent(call, found)
        return
    call.client.region = region or call.client.region
    with call.trying("Error: cannot get the job"):
        if call.prints_data(lambda: [_facts(call, job_id, namespace)]):
            return
        job = call.read(api.get_job(job_id, namespace=namespace))
        summary = read_or_none(call, api.get_job_summary(job_id, namespace=namespace))
        health = attention.job_health(call, job)
        is_kept = _keeps_worker(call, job)
        state = _listed_state(call, job_id, namespace, details=is_kept) if is_plain or is_kept else ""
        endpoint = _endpoint(call, job)
        fields = _head(job, finished_outcome(call, job), health, endpoint, is_idle=state == "idle")
        if endpoint:
            fields += _cause_fields(call, job)
        if is_plain and state:
            fields = [(name, state if name == "Status" else value) for name, value in fields]
        if region:
            fields.append(("Region", region))
        if (owner := job.get("Owner")) and call.program != "nomad":
            fields.append(("Owner", owner))
        fields += input_fields(call, job)
        if job["Type"] in ("batch", "sysbatch") and call.program != "nomad":
            fields += published_fields(call, job) + expiry_fields(call, job_id, namespace)
        if (run := _run_summary(call, job)) is None:
            call.say(pairs(fields))
        else:
            _show_run(call, job_id, fields, run)
        if not call.on("short"):
            if health and health["Problems"]:
                attention.show_problems(call, health)
            _details(call, job, summary)
            if regions.spans(job):
                regions.show_rollout(call, job_id, namespace)
    from urllib.parse import quote

    call.hint("This job in the web UI", f"jobs/{quote(job_id, safe='')}@{namespace}")


def _keeps_worker(call: Call, job: responses.Job) -> bool:
    return call.program != "nomad" and "KeptWorker" in run_of(job)


def _listed_state(call: Call, job_id: str, namespace: str, *, details: bool) -> str:
    from orch.cli.run_lookup import read_listing

    listing = read_listing(call, match=job_id, namespace=namespace, finished=1, details=details)
    return next((job.state for job in (listing.jobs if listing else ()) if job.id == job_id), "")


def _run_summary(call: Call, job: responses.Job) -> RunSummary | None:
    """None for a job that is no run, and without permission."""
    if job["Type"] != "batch" or call.program == "nomad":
        return None

    def request() -> object:
        return call.client.get("/v1/runs/summary", job=job["ID"], namespace=job["Namespace"]).data

    try:
        first = request()
        from orch.cli.display.run_summary import completed  # other jobs need not import the summary's records

        return completed(call, first, request)
    except NotFound:
        return None
    except OrchError as error:
        call.warn(f"Warning: cannot read the summary of a run: {error}")
        return None


def _show_run(call: Call, job_id: str, fields: Sequence[tuple[str, object]], run: RunSummary) -> None:
    from orch.cli.display.run_summary import run_facts, show_sections

    leading = [field for field in fields if field[0] in LEADING_FIELDS]
    call.say(pairs([*leading, *run_facts(run), *(field for field in fields if field not in leading)]))
    if not call.on("short"):
        show_sections(call, job_id, run)


def _head(
    job: responses.Job,
    outcome: responses.Outcome | None,
    health: responses.Health | None,
    endpoint: responses.EndpointStatus | None,
    *,
    is_idle: bool,
) -> list[tuple[str, object]]:
    is_periodic, is_parameterized = job["Periodic"] is not None, job["ParameterizedJob"] is not None
    detail = "idle" if is_idle else ""
    if endpoint and endpoint["State"] == "sleeping":
        detail = "sleeping"
    facts: list[tuple[str, object]] = [
        ("ID", job["ID"]),
        ("Name", job["Name"]),
        ("Submit Date", moment(job["SubmitTime"])),
        ("Type", job["Type"]),
        ("Priority", job["Priority"]),
        ("Datacenters", ",".join(job["Datacenters"] or ())),
        ("Namespace", job["Namespace"]),
        ("Node Pool", job["NodePool"]),
        ("Status", job_status(job, outcome["Status"] if outcome else detail)),
        ("Periodic", is_periodic),
        ("Parameterized", is_parameterized),
    ]
    if job["StatusDescription"]:
        facts.append(("Status Description", job["StatusDescription"]))
    elif outcome:
        facts.append(("Outcome", f"{outcome['Reason']}: {outcome['Message']}"))
    if health and health["Problems"]:
        facts.append(("Health", health["Status"]))
    if health and (stored := health.get("Stored")):
        facts.append(("Last Stored", f"{age(stored['Time'])}, {size(stored['Size'])}"))
    if endpoint:
        facts += [("URL", url) for url in endpoint["URLs"] or ()]
        facts += [("Problem", problem) for problem in endpoint["Problems"] or ()]
    tag = job.get("VersionTag")
    if tag:
        facts.append(("Version Tag", tag["Name"]))
    if job["Periodic"] is not None and not is_parameterized:
        facts.append(("Next Periodic Launch", "none (job stopped)" if job["Stop"] else _next_launch(job["Periodic"])))
    return facts


def _next_launch(periodic: responses.PeriodicConfig) -> str:
    from orch.cli.commands.job.run import next_launch_of
    from orch.cli.display.render import from_now

    due = next_launch_of(periodic)
    return from_now(due) if due else "never"


def _details(call: Call, job: responses.Job, summary: responses.JobSummary | None) -> None:
    if job["ParameterizedJob"]:
        _parameters(call, job["ParameterizedJob"])
        _children(call, job, summary, "Parameterized Job Summary", "Dispatched Jobs", "dispatch-")
    elif job["Periodic"]:
        _children(call, job, summary, "Children Job Summary", "Previously Launched Jobs", "periodic-")
    else:
        _groups(call, job, summary)


def _parameters(call: Call, parameterized: responses.ParameterizedJobConfig) -> None:
    call.title("Parameterized Job")
    call.say(
        pairs(
            (
                ("Payload", parameterized["Payload"]),
                ("Required Metadata", ", ".join(parameterized["MetaRequired"] or ())),
                ("Optional Metadata", ", ".join(parameterized["MetaOptional"] or ())),
            )
        )
    )


def _children(
    call: Call, job: responses.Job, summary: responses.JobSummary | None, title: str, list_title: str, kind: str
) -> None:
    counts = (summary["Children"] if summary else None) or {"Pending": 0, "Running": 0, "Dead": 0}
    call.title(title)
    call.say(table((("Pending", "Running", "Dead"), (counts["Pending"], counts["Running"], counts["Dead"]))))
    found = list_jobs(call, prefix=f"{job['ID']}/{kind}", namespace=job["Namespace"])
    children = [one for one in found if one["ParentID"] == job["ID"]]
    if not children:
        call.say(f"\nThe job has no {'launched' if kind == 'periodic-' else 'dispatched'} child jobs")
        return
    call.title(list_title)
    call.say(table((("ID", "Status"), *((one["ID"], job_status(one, one.get("Outcome", ""))) for one in children))))


def _groups(call: Call, job: responses.Job, summary: responses.JobSummary | None) -> None:
    """Print the sections of a job that is neither periodic nor parameterized."""
    job_id, namespace = job["ID"], job["Namespace"]
    verbose = call.on("verbose")
    allocs = call.read(api.get_job_allocations(job_id, all=call.on("all-allocs"), namespace=namespace))
    evals = call.read(api.get_job_evaluations(job_id, namespace=namespace))
    deployment = read_or_none(call, api.get_job_deployment(job_id, namespace=namespace))
    if summary:
        call.title("Summary")
        call.say(_counts(summary))
    if verbose or call.on("evals"):
        call.title("Evaluations")
        call.say(eval_table(evals, verbose=verbose))
    if job["StatusDescription"] or any(one["Status"] == "blocked" for one in evals):
        show_entry(call, job["ID"], job["Namespace"])
    _failures(call, evals)
    _later(call, allocs, verbose=verbose)
    if deployment:
        call.title("Latest Deployment")
        call.say(deployment_text(deployment, call.bold, verbose=verbose, is_part=True))
    _actions(call, job)
    call.title("Allocations")
    call.say(alloc_list(allocs, verbose=verbose))


def _counts(summary: responses.JobSummary) -> str:
    names: Final = ("Queued", "Starting", "Running", "Failed", "Complete", "Lost", "Unknown")
    rows = [(group, *(counts[name] for name in names)) for group, counts in sorted((summary["Summary"] or {}).items())]
    return table((("Task Group", *names), *rows))


def eval_table(evals: Sequence[responses.Evaluation], *, verbose: bool) -> str:
    """A job's evaluations as a table."""
    rows: list[tuple[object, ...]] = [("ID", "Priority", "Triggered By", "Status", "Placement Failures")]
    rows += [
        (short(one["ID"], verbose), one["Priority"], one["TriggeredBy"], one["Status"], has_placement_failures(one))
        for one in evals
    ]
    return table(rows)


def _failures(call: Call, evals: Sequence[responses.Evaluation]) -> None:
    """Print the placement failures of a job that has a blocked evaluation."""
    if not any(one["Status"] == "blocked" for one in evals):
        return
    failed = [one for one in evals if one["FailedTGAllocs"]]
    if not failed:
        return
    latest = max(failed, key=lambda one: one["CreateIndex"])
    call.title("Placement Failure")
    groups = sorted((latest["FailedTGAllocs"] or {}).items())
    for name, metrics in groups[:MOST_FAILED_GROUPS]:
        call.say(f'Task Group "{name}":\n{failure_reasons(metrics, "  ")}')
    if len(groups) > MOST_FAILED_GROUPS:
        call.say(
            f"\nMore task groups failed to place. To list them all: {call.command_for('eval status', latest['ID'])}"
        )


def _later(call: Call, allocs: Sequence[responses.AllocationListStub], *, verbose: bool) -> None:
    """Print the delayed reschedules."""
    newest: dict[str, responses.AllocationListStub] = {}
    for alloc in allocs:
        if alloc["TaskGroup"] not in newest or alloc["ModifyTime"] > newest[alloc["TaskGroup"]]["ModifyTime"]:
            newest[alloc["TaskGroup"]] = alloc
    rows = []
    for group, alloc in sorted(newest.items()):
        follow_up = read_or_none(call, api.get_evaluation(alloc["FollowupEvalID"])) if alloc["FollowupEvalID"] else None
        if follow_up and follow_up["Status"] == "pending":
            from orch.cli.display.render import nanoseconds

            rows.append((group, short(follow_up["ID"], verbose), age(nanoseconds(follow_up["WaitUntil"]))))
    if rows:
        call.title("Future Rescheduling Attempts")
        call.say(table((("Task Group", "Eval ID", "Eval Time"), *rows)))


def _actions(call: Call, job: responses.Job) -> None:
    rows = [
        (action["Name"], group["Name"], task["Name"])
        for group in job["TaskGroups"] or ()
        for task in group["Tasks"] or ()
        for action in task.get("Actions") or ()
    ]
    if rows:
        call.title("Actions")
        call.say(table((("Action Name", "Task Group", "Task"), *sorted(rows))))
