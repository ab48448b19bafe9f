"""Displays the outcome that the servers derive for a job. The API calls every finished job `dead`."""

from __future__ import annotations

from typing import Unpack

from orch.cli.command import Call
from orch.model import responses
from orch.model.errors import NotFound
from orch.sdk.client import api
from orch.sdk.client.request import Options


def list_jobs(call: Call, **options: Unpack[Options]) -> list[responses.JobListStub]:
    """The job list. Under the name `nomad` it has no `Outcome`, because scripts compare the status with `dead`."""
    jobs = call.send(api.get_jobs(**options))
    return [{**job, "Outcome": ""} if call.program == "nomad" else job for job in jobs]


def finished_outcome(call: Call, job: responses.Job) -> responses.Outcome | None:
    """The outcome of a job that has finished; None under the name `nomad`, and from a server that derives none."""
    if call.program == "nomad" or job["Status"] != "dead":
        return None
    try:
        outcome = call.send(api.get_outcome_job(job["ID"], namespace=job["Namespace"]))
    except NotFound:
        return None
    return outcome if outcome["Reason"] else None
