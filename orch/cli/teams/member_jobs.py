"""The jobs and endpoint tokens that a member leaves behind. Both have access without the member's ACL token."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from orch.cli.command import Call
from orch.cli.teams.plan import Step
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


def endpoint_revocations(call: Call, team: str, member: str) -> list[Step]:
    """The steps that revoke the endpoint tokens that the member has made, also those of stopped endpoints."""
    steps = []
    with call.trying("Error: cannot list the member's endpoint tokens"):
        for name in (endpoint["Name"] for endpoint in call.send(api.get_endpoints(namespace=team))):
            with suppress(NotFound):  # purged meanwhile, with its tokens
                for token in call.send(api.get_endpoint_tokens(name, namespace=team)):
                    if token["Owner"] == token_name(team, member):
                        request = api.delete_endpoint_token(name, token["Name"], namespace=team)
                        steps.append(Step("delete", f'token "{token["Name"]}" of endpoint "{name}"', request))
    return steps
