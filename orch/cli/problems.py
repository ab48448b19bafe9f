"""Server problems, such as a full disk, that `status` and `overview` print."""

from __future__ import annotations

import json

from orch.cli.command import Call
from orch.client import api, objects
from orch.model.errors import OrchError


def cluster_problems(call: Call) -> list[str]:
    """One line for each problem of the servers, the eval broker and Ray's head."""
    return [*_server_problems(call), *_broker_problems(call), *_ray_problems(call)]


def _ray_problems(call: Call) -> list[str]:
    try:
        found = call.client.get("/v1/ui/ray").data
    except OrchError:  # a missing permission, or a server of an earlier release
        return []
    if not isinstance(found, dict) or "Problem" not in found:
        return []
    return [
        "Ray's head does not respond, so crashed actors are not restarted; `orch agent` recovers by itself, "
        "otherwise restart Ray on all hosts and run `orch up`"
    ]


def _broker_problems(call: Call) -> list[str]:
    found = call.optional(api.get_agent_schedulers())
    broker = found.get("eval_broker") if found else None
    if not broker or broker["actor"] or not broker["failures"]:
        return []
    return ["the eval broker's actor is down, so the leader does its work; if this lasts, run `orch up`"]


def server_health(call: Call) -> objects.OperatorHealthReply:
    """Autopilot's report, which an unhealthy cluster sends with status 429. Raises: OrchError."""
    try:
        return call.send(api.get_operator_autopilot_health())
    except OrchError as error:
        try:
            report: objects.OperatorHealthReply = json.loads(str(error))
        except ValueError:
            raise error from None
        if not isinstance(report, dict) or "Healthy" not in report:
            raise
        return report


def _server_problems(call: Call) -> list[str]:
    """One line for each degraded server, from autopilot's health report; empty if the report is unavailable."""
    try:
        health = server_health(call)
    except OrchError:
        return []
    return [f"server {one['ID']}: {one['Trouble']}" for one in health.get("Servers") or () if one.get("Trouble")]
