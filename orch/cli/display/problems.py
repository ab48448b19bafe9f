"""Server problems, such as a full disk, that `status` and `overview` print."""

from __future__ import annotations

import json
from typing import NamedTuple

from orch.cli.command import Call
from orch.model import responses
from orch.model.errors import NoLeader, OrchError
from orch.sdk.client import api


class Problem(NamedTuple):
    """One line. A problem that is not critical does no harm yet; during an outage, the servers take no writes."""

    text: str
    is_critical: bool = True
    is_outage: bool = False


def graded_problems(call: Call) -> list[Problem]:
    """The problems of the servers, the eval broker and Ray's head."""
    return [*_server_problems(call), *map(Problem, (*_broker_problems(call), *_ray_problems(call)))]


def cluster_problems(call: Call) -> list[str]:
    """One line for each problem."""
    return [problem.text for problem in graded_problems(call)]


def _ray_problems(call: Call) -> list[str]:
    try:
        found = call.client.get("/v1/ui/ray").data
    except OrchError:  # a missing permission
        return []
    if not isinstance(found, dict) or "Problem" not in found:
        return []
    return [
        "Ray's head does not respond, so crashed actors are not restarted; `orch agent` recovers by itself, "
        "and a head with Redis only needs to start again; otherwise restart Ray on all hosts and run `orch up`"
    ]


def _broker_problems(call: Call) -> list[str]:
    found = call.optional(api.get_agent_schedulers())
    broker = found.get("eval_broker") if found else None
    if not broker or broker["actor"] or not broker["failures"]:
        return []
    return ["the eval broker's actor is down, so the leader does its work; if this lasts, run `orch up`"]


def server_health(call: Call) -> responses.OperatorHealthReply:
    """Autopilot's report, which an unhealthy cluster sends with status 429. Raises: OrchError."""
    try:
        return call.send(api.get_operator_autopilot_health())
    except OrchError as error:
        try:
            report: responses.OperatorHealthReply = json.loads(str(error))
        except ValueError:
            raise error from None
        if not isinstance(report, dict) or "Healthy" not in report:
            raise
        return report


def _server_problems(call: Call) -> list[Problem]:
    """The leader's findings; empty if the token may not read them."""
    try:
        health = server_health(call)
    except NoLeader:
        return _unreachable_servers(call)
    except OrchError:
        return []
    return [Problem(finding["Message"], is_critical=finding["Critical"]) for finding in health.get("Findings", ())]


def _unreachable_servers(call: Call) -> list[Problem]:
    """Without a leader to judge, the view of the server that responds."""
    listed = call.optional(api.get_agent_members())
    lines = []
    if listed is not None:
        own = [member for member in listed["Members"] or () if member["Tags"].get("region") == listed["ServerRegion"]]
        lines = [f"{member['Name']} is down, and there is no leader" for member in own if member["Status"] != "alive"]
    return [Problem(line, is_outage=True) for line in lines or ["The servers have no leader"]]
