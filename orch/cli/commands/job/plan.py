"""`job plan`: a dry run of the scheduler."""

from __future__ import annotations

from collections import Counter
from typing import Final

from orch.cli.command import COMMON, TEMPLATE, Call, command, filled, switch
from orch.cli.display.explanation import explanation
from orch.cli.display.job_diff import job_diff
from orch.cli.display.render import as_json, from_now, nanoseconds, table
from orch.cli.display.shapes import shown
from orch.cli.display.tables import placement_failures
from orch.cli.display.wrong_file import JobFile, show_warnings, showing_places
from orch.cli.failure import Failure
from orch.cli.files.jobfile import FLAGS, read_job, reject_wrong_configs
from orch.model import responses
from orch.sdk.client import api
from orch.task.pasting import shell_command

BROKEN: Final = 255
"""The exit code for an error, because 1 means that allocations would start or stop."""
MOST_LISTED: Final = 10
_ADVICE: Final = """Job Modify Index: {index}
To apply this plan:

{command}

With -check-index, the submission is rejected if the job has changed since
this plan was made."""


@command(
    "[options] <path>",
    *FLAGS,
    switch("diff", "Print the diff between the job file and the registered job.", default=True),
    switch("verbose", "Expand added and removed task groups in the diff."),
    switch("explain", "Explain the choice of nodes, and what would let unplaced allocations be placed."),
    switch("json-output", "Print the plan as JSON."),
    TEMPLATE,
    takes=(1, 1),
)
def plan(call: Call) -> int:
    """Preview what submitting a job file would change.

    Nothing is submitted. Exits 0 if no allocation would start or stop, 1 if any would, and 255 on an error.
    """
    try:
        if call.on("json-output") and call.text("t"):
            raise Failure("-json-output and -t cannot be combined")
        found = read_job(call, call.args[0])
        reject_wrong_configs(call, found)
        body = {"Job": found.job, "Diff": call.on("diff"), "PolicyOverride": call.on("policy-override")}
        with call.trying("Error: cannot plan the job"), showing_places(call, found):
            asked = body | {"Explain": True} if call.on("explain") else body
            request = api.put_job_plan(found.job.get("ID") or "", asked, **found.place)
            data = call.send(request)
            response = shown(request, data)
        if call.on("json-output") or call.text("t"):
            call.stdout.write_exact((filled(call.text("t"), response) if call.text("t") else as_json(response)) + "\n")
            return int(_changes(response))
    except Failure as error:
        raise Failure(str(error), code=BROKEN) from error
    if response["Diff"]:
        call.say(job_diff(response["Diff"], call.colour, verbose=call.on("verbose")) + "\n")
    call.say(call.bold("Scheduler dry-run:"))
    call.say(_outcome(call, response, found) + "\n")
    for group in data.get("Explanations") or ():
        call.say(explanation(group) + "\n")
    show_warnings(call, response["Warnings"], found)
    if response["Annotations"] and (preempted := response["Annotations"]["PreemptedAllocs"]):
        call.say(call.colour("Preemptions:\n", "1;33"))
        call.say(_preemptions(preempted))
    shared = {flag.name for flag in (*COMMON, *FLAGS)}
    given = {name: value for name, value in call.repeated_flags().items() if name in shared}
    index = response["JobModifyIndex"]
    submission = shell_command(f"{call.program} job run", call.args[0], check_index=index, **given)
    call.say(_ADVICE.format(index=index, command=submission))
    return int(_changes(response))


def _outcome(call: Call, response: responses.JobPlanResponse, found: JobFile) -> str:
    """The summary of placement failures and the next periodic launch."""
    failed, job = response["FailedTGAllocs"], found.job
    if not failed:
        text = call.colour("- All tasks successfully allocated.", "1;32")
    else:
        what = "Some nodes would get no allocation" if job.get("Type") == "system" else "Some allocations would not fit"
        text = call.colour(f"- WARNING: {what}.", "1;33")
        groups = [f"  {title}\n{reasons}" for title, reasons in placement_failures(failed, "    ")]
        text += "\n" + call.colour("\n\n".join(groups), "33")
    due = nanoseconds(response.get("NextPeriodicLaunch"))
    if due and not job.get("ParameterizedJob"):
        text += "\n" + call.colour(f"- The first periodic launch would be at {from_now(due)}.", "32")
    return text


def _preemptions(allocs: list[responses.AllocationListStub]) -> str:
    """A table of the allocations that would be preempted; counts if there are many."""
    if len(allocs) < MOST_LISTED:
        return table((("Alloc ID", "Job ID", "Task Group"), *((a["ID"], a["JobID"], a["TaskGroup"]) for a in allocs)))
    jobs = Counter((one["JobID"], one["Namespace"], one["JobType"]) for one in allocs)
    if len(jobs) < MOST_LISTED:
        rows = [(*job, count) for job, count in sorted(jobs.items())]
        return table((("Job ID", "Namespace", "Job Type", "Preemptions"), *rows))
    return table((("Job Type", "Preemptions"), *sorted(Counter(one["JobType"] for one in allocs).items())))


def _changes(response: responses.JobPlanResponse) -> bool:
    """Whether any allocation would start or stop."""
    wanted = (response["Annotations"]["DesiredTGUpdates"] or {}).values() if response["Annotations"] else ()
    names: Final = ("Stop", "Place", "Migrate", "DestructiveUpdate", "Canary")
    return any(updates[name] for updates in wanted for name in names)
