"""How a run's end reaches a script: the last line of `run` and `wait`, and the record of `-json`."""

from __future__ import annotations

import msgspec

from orch.cli.command import Call
from orch.cli.display.render import moment, short
from orch.cli.failure import Failure
from orch.cli.run_lookup import read_listing
from orch.model import responses
from orch.model.jobs.state import State
from orch.model.runs.listing import ListedJob
from orch.sdk.client import api


def ending(state: responses.JobState) -> str:
    """For example `train-1b14: failed (exited with code 3)`."""
    cause = f" ({state['Cause']})" if state["Cause"] else ""
    return f"{state['ID']}: {state['State']}{cause}"


def report_end(call: Call, state: responses.JobState) -> None:
    """Say how a job has ended without success, and which of several allocations is at fault."""
    call.warn(ending(state))
    slots, fault = state["Slots"] or {}, state["Fault"]
    if fault is not None and state["State"] in (State.FAILED, State.HELD) and sum(slots.values()) > 1:
        counts = ", ".join(f"{count} {status}" for status, count in sorted(slots.items()))
        call.warn(f"The cause is that of allocation {short(fault['AllocID'])} ({fault['Name']}). Allocations: {counts}")
    if state["State"] == State.HELD:
        _explain_hold(call, state)


def explain_hold(call: Call, job_id: str) -> None:
    """Say how to enter, extend and release a run that keeps its allocations."""
    _explain_hold(call, call.send(api.get_state_job(job_id)))


def _explain_hold(call: Call, state: responses.JobState) -> None:
    job_id = state["ID"]
    until = f" until {moment(state['Deadline'])}" if state["Deadline"] else ""
    call.warn(
        f"The run keeps its files and resources{until}.\n"
        f"  Enter it:    {call.command_for('shell', job_id)}\n"
        f"  Extend it:   {call.command_for('extend', job_id, '1h')}\n"
        f"  Release it:  {call.command_for('stop', job_id)}"
    )


def record_of(call: Call, job_id: str) -> dict[str, object]:
    """The job as `ls -json` lists it. Raises: Failure."""
    listing = read_listing(call, match=job_id, details=True)
    found = next((job for job in listing.jobs if job.id == job_id), None) if listing else None
    if found is None:
        raise Failure(f'Error: cannot read the record of job "{job_id}", which needs the read-job capability')
    return as_record(found)


def as_record(job: ListedJob) -> dict[str, object]:
    """With every field, which the servers omit if it has its default."""
    return {field.encode_name: getattr(job, field.name) for field in msgspec.structs.fields(job)}
