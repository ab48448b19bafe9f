"""`job run`."""

from __future__ import annotations

import time
from urllib.parse import quote

from orch.cli.command import Call, command, option, switch
from orch.cli.commands.named_data import name_pins
from orch.cli.display import regions
from orch.cli.display.monitor import monitor
from orch.cli.display.render import as_json, from_now
from orch.cli.display.wrong_file import JobFile, show_warnings, showing_places
from orch.cli.failure import Failure, said
from orch.cli.files.jobfile import FLAGS, read_job, reject_wrong_configs
from orch.model import responses
from orch.model.error_codes import ErrorCode
from orch.model.errors import OrchError
from orch.sdk.client import api
from orch.sdk.client.request import Options


@command(
    "[options] <path>",
    *FLAGS,
    switch("detach", "Exit once the job is registered, instead of following the rollout."),
    switch("output", "Print the job as API JSON and do not submit it."),
    switch("verbose", "Print full IDs."),
    option("check-index", "Submit only if the job's modify index equals this value; 0 requires a new job.", value="n"),
    option("eval-priority", "Priority of the evaluation. Default: the job's priority.", 0, "n"),
    switch("preserve-counts", "Keep the current count of each existing task group."),
    switch("preserve-resources", "Keep the current resources of each existing task."),
    switch("wait", "Wait until the job finishes, and exit with the exit code of a failed task."),
    switch("logs", "Stream the tasks' logs until the job finishes. Implies -wait."),
    takes=(1, 1),
)
def run(call: Call) -> int:
    """Submit a job file and follow its rollout.

    The path may be a file, a URL, or - for standard input. An existing job with the same ID is updated.

    Exits 2 if an allocation cannot be placed or the deployment fails, and 1 for other errors. With -wait, exits with
    the exit code of a failed task, or 124 if an allocation exceeded max_run_duration.
    """
    waits = call.on("wait") or call.on("logs")
    if waits and call.on("detach"):
        raise Failure("-detach cannot be combined with -wait or -logs")
    found = read_job(call, call.args[0])
    if call.on("output"):
        call.say(as_json({"Job": found.job}))
        return 0
    reject_wrong_configs(call, found)
    place = found.place
    job_id = str(found.job.get("ID") or "")
    with showing_places(call, found):
        response = _register(call, _request(call, found), place)
    show_warnings(call, response["Warnings"], found)
    name_pins(call, found.job, place.get("namespace") or call.client.namespace)
    is_template = found.job.get("Periodic") or found.job.get("ParameterizedJob")
    has_no_eval = is_template if regions.spans(found.job) else not response["EvalID"]
    page = f"jobs/{quote(job_id, safe='')}@{place.get('namespace') or call.namespace or 'default'}"
    if call.on("detach") or has_no_eval:
        call.say("Job registration successful")
        if response["EvalID"]:
            call.say(f"Evaluation ID: {response['EvalID']}")
        elif found.job.get("Periodic") and not found.job.get("ParameterizedJob"):
            _say_next_launch(call, found.job["Periodic"])
        if waits and has_no_eval:
            call.warn("Warning: -wait and -logs have no effect: registering this job starts no allocation.")
        call.hint("This job in the web UI", page)
        return 0
    call.hint("This job in the web UI", page, end="\n")
    call.client.namespace = place.get("namespace") or call.client.namespace
    if regions.spans(found.job):
        code = regions.follow(call, job_id, call.client.namespace, waits=waits)
    else:
        code = monitor(call, response["EvalID"], verbose=call.on("verbose"))
        if found.job.get("Orch"):
            code = _report_hold(call, job_id, waits) or code
        if found.job.get("Type") in ("batch", "sysbatch") and response["JobModifyIndex"] < response["EvalCreateIndex"]:
            _warn_of_finished_work(call, job_id)
    if not waits:
        return code
    from orch.cli.commands.job.logs import until_end

    return until_end(call, job_id, with_logs=call.on("logs"))


def _warn_of_finished_work(call: Call, job_id: str) -> None:
    """An unchanged batch job that has ended runs nothing, and its old outcome stands."""
    with call.trying("Error: cannot get the job"):
        job = call.read(api.get_job(job_id))
    if job["Status"] == "dead" and call.program != "nomad":
        call.warn(
            f'Warning: job "{job_id}" is unchanged and has finished, so nothing runs again. For a new run, change the '
            f"job, or first run `{call.command_for('job stop -purge', job_id, namespace=job['Namespace'])}`."
        )


def _report_hold(call: Call, job_id: str, waits: bool) -> int:
    """Print why the job is held. Returns 1 if a dependency has failed already and -wait will not report that."""
    with call.trying("Error: cannot get the job"):
        job = call.read(api.get_job(job_id))
    if job["StatusDescription"] and job["Status"] != "dead":
        call.say(f'Job "{job_id}": {job["StatusDescription"]}')
    elif job["StatusDescription"] and not waits:
        call.warn(f'Job "{job_id}" did not start: {job["StatusDescription"]}')
        return 1
    return 0


def _request(call: Call, found: JobFile) -> dict[str, object]:
    request = {
        "Job": found.job,
        "Submission": found.submission,
        "PolicyOverride": call.on("policy-override"),
        "PreserveCounts": call.on("preserve-counts"),
        "PreserveResources": call.on("preserve-resources"),
        "EvalPriority": call.number("eval-priority"),
    }
    if not call.has("check-index"):
        return request
    try:
        return {**request, "EnforceIndex": True, "JobModifyIndex": int(call.text("check-index"))}
    except ValueError:
        raise Failure(f'Invalid -check-index "{call.text("check-index")}": expected an integer') from None


def _register(call: Call, request: dict[str, object], place: Options) -> responses.JobRegisterResponse:
    try:
        return call.read(api.put_jobs(request, **place))
    except OrchError as error:
        if error.error_code is ErrorCode.JOB_MODIFIED:
            raise Failure(f"{error}\nThe job is unchanged.") from error
        raise Failure(f"Error: cannot submit the job: {said(error)}") from error


def _say_next_launch(call: Call, periodic: responses.PeriodicConfig) -> None:
    due = next_launch_of(periodic)
    if due:
        call.say(f"The next launch is due at {from_now(due)}")


def next_launch_of(periodic: responses.PeriodicConfig) -> int:
    """A periodic job's next launch time, in nanoseconds; 0 for never."""
    from orch.model.jobs.job import PeriodicConfig
    from orch.model.jobs.schedule import next_launch

    given = {name: value for name, value in periodic.items() if value is not None}
    return next_launch(PeriodicConfig.model_validate(given), time.time_ns()) or 0
