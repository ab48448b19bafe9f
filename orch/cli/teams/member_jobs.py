"""The jobs that a member leaves behind. Their tasks keep their workload identities, and so some access."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence
from contextlib import suppress

from orch.cli.command import Call
from orch.cli.display.tables import job_list
from orch.core.acl.members import token_name
from orch.model import responses
from orch.model.errors import NotFound
from orch.sdk.client import api


def live_jobs(call: Call, team: str, member: str, accessors: Collection[str]) -> list[responses.JobListStub]:
    """The member's jobs that run, wait or can launch jobs; those that launch come first.

    A job without an owner is known by the `accessors` of the member's tokens.
    """

    def is_members(job: responses.JobListStub) -> bool:
        if job.get("Owner") or not accessors:
            return job.get("Owner") == token_name(team, member)
        try:
            return call.send(api.get_job(job["ID"], namespace=team))["NomadTokenID"] in accessors
        except NotFound:
            return False

    with call.trying("Error: cannot list the member's jobs"):
        jobs = call.send(api.get_jobs(namespace=team, filter='Status != "dead"'))
        found = [job for job in jobs if not job["Stop"] and is_members(job)]
    return sorted(found, key=lambda job: not (job["Periodic"] or job["ParameterizedJob"]))


def report(call: Call, team: str, member: str, jobs: Sequence[responses.JobListStub]) -> None:
    """List the jobs, with the command that stops them."""
    if all(job.get("Owner") for job in jobs):
        words = ["team", "revoke", "-stop-jobs", team, member]
    else:  # without the tokens, a second command would not find these jobs
        words = ["job", "stop", "-namespace", team, *(job["ID"] for job in jobs)]
    call.title("Live jobs of the member")
    call.say(job_list(jobs))
    call.warn(
        "\nWarning: these jobs keep running or launching, and their tasks keep access to the team's secrets and "
        f"volumes. To stop the jobs, run `{call.program} {shlex.join(words)}`."
    )


def report_endpoint_tokens(call: Call, team: str, member: str) -> None:
    """The team's applications may depend on these tokens, so the operator decides."""
    with call.trying("Error: cannot list the member's endpoint tokens"), suppress(NotFound):  # deleted meanwhile
        for endpoint in call.send(api.get_endpoints(namespace=team)):
            for token in call.send(api.get_endpoint_tokens(endpoint["Name"], namespace=team)):
                if token["Owner"] == token_name(team, member):
                    words = ["endpoint", "revoke", "-namespace", team, endpoint["Name"], token["Name"]]
                    call.warn(
                        f'Warning: a token that the member has made can still call endpoint "{endpoint["Name"]}". '
                        f"To revoke the token, run `{call.program} {shlex.join(words)}`."
                    )
