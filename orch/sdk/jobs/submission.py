"""Sends a job to the servers, with retries, and logs their warnings."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Mapping, Sequence
from typing import Any, Final

from orch.model import responses
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.retries import NO_DEADLINE, patiently

log: Final = logging.getLogger("orch.sdk")
SUBMIT_TRIES: Final = 3


def submit_job(
    client: Client, job: Mapping[str, Any], namespace: str, reported: Sequence[str]
) -> responses.JobRegisterResponse:
    """Every try carries the same idempotency token. Raises: OrchError."""
    request = api.put_jobs({"Job": job}, namespace=namespace, idempotency_token=secrets.token_hex(16))
    response = patiently(lambda: request.send(client), NO_DEADLINE, tries=SUBMIT_TRIES)
    if warnings := _unreported(response.get("Warnings") or "", reported):
        log.warning("job %r: %s", job["ID"], warnings)
    return response


def _unreported(warnings: str, reported: Sequence[str]) -> str:
    """The servers' list of warnings without the reported entries."""
    entries = warnings.split("\n* ")[1:]
    others = [entry for entry in entries if not entry.endswith(tuple(reported))]
    return warnings if others == entries else "\n".join(others)
