"""Sends a job to the servers, with retries, and logs their warnings."""

from __future__ import annotations

import logging
import secrets
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

from orch.client import api, objects
from orch.client.base import BUSY_SECONDS
from orch.client.sync_client import Client
from orch.model.error_codes import ErrorCode
from orch.model.errors import OrchError

log: Final = logging.getLogger("orch.sdk")
SUBMIT_TRIES: Final = 3


def submit_job(
    client: Client, job: Mapping[str, Any], namespace: str, reported: Sequence[str]
) -> objects.JobRegisterResponse:
    """Every try carries the same idempotency token. Raises: OrchError."""
    request = api.put_jobs({"Job": job}, namespace=namespace, idempotency_token=secrets.token_hex(16))
    for tries in range(1, SUBMIT_TRIES + 1):
        try:
            response = request.send(client)
            break
        except OrchError as error:
            if not error.is_temporary or tries == SUBMIT_TRIES:
                raise
            if error.error_code is ErrorCode.BUSY:
                time.sleep(BUSY_SECONDS)
    if warnings := _unreported(response.get("Warnings") or "", reported):
        log.warning("job %r: %s", job["ID"], warnings)
    return response


def _unreported(warnings: str, reported: Sequence[str]) -> str:
    """The servers' list of warnings without the reported entries."""
    entries = warnings.split("\n* ")[1:]
    others = [entry for entry in entries if not entry.endswith(tuple(reported))]
    return warnings if others == entries else "\n".join(others)
