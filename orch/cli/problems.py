"""Server problems, such as a full disk, that `status` and `overview` print."""

from __future__ import annotations

import json

from orch.cli.command import Call
from orch.client import api
from orch.model.errors import OrchError


def cluster_problems(call: Call) -> list[str]:
    """One line for each problem of the servers and the eval broker."""
    return [*_server_problems(call), *_broker_problems(call)]


def _broker_problems(call: Call) -> list[str]:
    found = call.optional(api.get_agent_schedulers())
    broker = found.get("eval_broker") if found else None
    if not broker or broker["actor"] or not broker["failures"]:
        return []
    return ["the eval broker's actor is down, so the leader does its work; if this lasts, run `orch up`"]


def _server_problems(call: Call) -> list[str]:
    """One line for each degraded server, from autopilot's health report; empty if the report is unavailable."""
    try:
        health = call.send(api.get_operator_autopilot_health())
    except OrchError as error:
        try:
            health = json.loads(str(error))  # an unhealthy cluster responds with status 429
        except ValueError:
            return []
    return [f"server {one['ID']}: {one['Trouble']}" for one in health.get("Servers") or () if one.get("Trouble")]
