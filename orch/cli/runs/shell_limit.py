"""The default time limit of a shell, which would otherwise keep its resources after its user has gone."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from orch.cli.command import Call
from orch.cli.display.render import go_duration
from orch.model.errors import OrchError
from orch.model.lang.durations import parse_duration
from orch.sdk.client import api

TIME_LIMIT: Final = "4h"


def default_limit(call: Call) -> str:
    """Four hours, unless the namespace's policy has a shorter default or maximum."""
    with suppress(OrchError):
        policy = call.send(api.get_namespace(call.client.namespace or "default")).get("Policy") or {}
        limit = policy.get("DefaultRunDuration") or policy.get("MaxRunDuration") or 0
        if 0 < limit < parse_duration(TIME_LIMIT):
            return go_duration(limit)
    return TIME_LIMIT
