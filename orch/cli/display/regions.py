"""Shows and follows jobs that span regions: multi-region rollouts, and overflow jobs."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Mapping
from typing import Final

from orch.cli.command import Call
from orch.cli.display.monitor import UNPLACED, monitor
from orch.cli.display.render import moment, pairs, short, table
from orch.cli.display.terminal import control
from orch.cli.failure import Failure
from orch.cli.lookup import Located
from orch.model import responses
from orch.model.errors import NotFound, SystemFailure
from orch.sdk.client import api
from orch.sdk.client.regions import has_regions

POLL_SECONDS: Final = 0.5
RETRY_SECONDS: Final = 60.0
"""How long following continues while the local region does not respond."""
OVER: Final = ("successful", "failed", "superseded", "stopped")


def spans(job: Mapping[str, object]) -> bool:
    """Whether a job that is no child has a `multiregion` block or overflow regions."""
    return not job.get("ParentID") and has_regions(job)


def _read(call: Call, job_id: str, namespace: str) -> responses.JobRegions:
    return call.send(api.get_multiregion_job(job_id, namespace=namespace or None))


def _facts(status: responses.JobRegions) -> list[tuple[str, object]]:
    return [
        ("Status", status["Status"]),
        ("Description", status["StatusDescription"]),
        ("Coordinator" if status["Regions"] else "Home Region", status["Coordinator"]),
    ]


def _table(status: responses.JobRegions, *, verbose: bool = False) -> str:
    counts: Final = ("Desired", "Placed", "Healthy", "Unhealthy", "Running")
    rows: list[tuple[object, ...]] = [("Region", "Deployment", "Status", "Version", *counts, "Description")]
    for row in status["Regions"]:
        version = "" if row["JobVersion"] is None else row["JobVersion"]
        head = row["Region"], short(row["DeploymentID"], verbose), row["Status"], version
        rows.append((*head, *(row[name] for name in counts), " ".join(row["StatusDescription"].split())))
    return table(rows)


def show_rollout(call: Call, job_id: str, namespace: str) -> None:
    """Print the section of `job status` with a row for each region."""
    try:
        status = _read(call, job_id, namespace)
    except NotFound:  # a child of a periodic or parameterized job belongs to one region
        return
    if not status["Regions"]:
        return
    call.title("Multiregion Deployment")
    call.say(f"{pairs(_facts(status))}\n\n{_table(status, verbose=call.on('verbose'))}")


def show_absent(call: Call, job: Located) -> None:
    """Print `job status` for a job that cannot be read in any one region."""
    with call.trying("Error: cannot get the job"):
        status = _read(call, job.id, job.namespace)
    if call.prints_data([status]):
        return
    call.say(pairs([("ID", job.id), ("Namespace", job.namespace), *_facts(status)]))
    if status["Regions"]:
        call.say(f"\n{_table(status, verbose=call.on('verbose'))}")


def show_stop(call: Call, job_id: str, namespace: str) -> int:
    """Print the result of `job stop -global` in each region, and return the exit code."""
    with call.trying("Error: cannot get the job's regions"):
        try:
            status = _read(call, job_id, namespace)
        except NotFound:
            return 0
    if status["Regions"]:
        call.say(_table(status))
    return 1 if status["Status"] == "failed" else 0


def follow(call: Call, job_id: str, namespace: str, *, waits: bool = False) -> int:
    """Follow a submission, and return the exit code. Later requests go to a region that has the job.

    `waits`: keep following while no region has capacity for an overflow job.
    """
    with call.trying(f'Error: cannot follow job "{job_id}"'):
        status = _read(call, job_id, namespace)
        if status["Regions"]:
            return _follow_rollout(call, job_id, namespace)
        status = _watch(
            call, job_id, namespace, lambda now: _has_arrived(now, waits), lambda now: now["StatusDescription"]
        )
    if status["Status"] == "stopped":
        raise Failure(f'Job "{job_id}" was stopped')
    if not status["Region"]:
        call.say(f"The job starts when a region has capacity: {call.command_for('job status', job_id)}")
        return UNPLACED
    if not status["EvalID"]:
        raise Failure(f'Job "{job_id}" was not updated')
    call.client.region, call.client.namespace = status["Region"], namespace
    return monitor(call, status["EvalID"], verbose=call.on("verbose"))


def _has_arrived(status: responses.JobRegions, waits: bool) -> bool:
    return status["Status"] in ("placed", "stopped") or (status["LacksCapacity"] and not waits)


def _progress(status: responses.JobRegions) -> str:
    detail = f": {status['StatusDescription']}" if status["StatusDescription"] else ""
    return f"Multiregion deployment {status['Status']}{detail}\n{_table(status)}"


def _follow_rollout(call: Call, job_id: str, namespace: str) -> int:
    status = _watch(call, job_id, namespace, lambda now: now["Status"] in OVER, _progress)
    for row in status["Regions"]:
        if row["Status"] == "blocked" and status["Status"] == "failed":
            unblock = call.command_for("deployment unblock", short(row["DeploymentID"]), region=row["Region"])
            call.say(f'To accept the new version in region "{row["Region"]}": {unblock}')
    names = [row["Region"] for row in status["Regions"]]
    if status["Coordinator"] not in names:
        call.client.region = names[0]
    return 0 if status["Status"] == "successful" else UNPLACED


def _watch(
    call: Call,
    job_id: str,
    namespace: str,
    is_over: Callable[[responses.JobRegions], bool],
    show: Callable[[responses.JobRegions], str],
) -> responses.JobRegions:
    """Print the status whenever it changes, in place on a terminal, and return the last status."""
    last, drawn, seen, submission = "", 0, time.monotonic(), ""
    while True:
        try:
            status, seen = _read(call, job_id, namespace), time.monotonic()
        except SystemFailure:
            if time.monotonic() - seen > RETRY_SECONDS:
                raise
            time.sleep(POLL_SECONDS)
            continue
        submission = submission or status["Submission"]
        if status["Submission"] != submission:
            raise Failure(f'A newer submission or a stop replaced this submission of job "{job_id}"', code=UNPLACED)
        if (text := show(status)) != last and call.is_terminal and call.has_colours:
            lines = [line[: shutil.get_terminal_size().columns - 1] for line in text.splitlines()]
            call.stdout.write((control(f"{drawn}A") if drawn else "") + control("0J") + "\n".join(lines) + "\n")
            call.stdout.flush()
            drawn = len(lines)
        elif text != last:
            call.say(f"{call.bold('==>')} {moment(time.time_ns())}: {text}")
        if is_over(status):
            return status
        last = text
        time.sleep(POLL_SECONDS)
