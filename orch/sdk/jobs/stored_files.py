"""The files that a job has stored, for its handle."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Final

import msgspec

from orch.model.errors import NotFound
from orch.model.run_data.generations import StoredGeneration
from orch.model.run_data.stored import JobKey
from orch.sdk.array import item_outputs
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.downloads.outputs import download_edits
from orch.sdk.launch.retries import patiently

log: Final = logging.getLogger("orch.sdk")


def list_generations(client: Client, job: JobKey) -> list[StoredGeneration]:
    """Raises: NotFound."""
    reply = patiently(lambda: client.get("/v1/run-data/generations", namespace=job[0] or None, job=job[1]))
    return msgspec.convert(reply.data, list[StoredGeneration])


def download(client: Client, job: JobKey, root: Path, *, checkpoint: bool, edits: bool, generation: str) -> list[Path]:
    """See `JobHandle.download`."""
    if edits:
        done = download_edits(client, job, root, warn=log.warning, generation=generation)
    else:
        done = item_outputs.download(client, job, root, checkpoint=checkpoint, warn=log.warning, generation=generation)
    if note := done.stored.unstored_note if edits else done.stored.left_note:
        log.warning("%s", note)
    if done.has_changes:
        return [root / name for name in done.names]
    if checkpoint or edits:
        raise NotFound(f"job {job[1]!r} has stored no {'edits' if edits else 'checkpoint'}")
    raise NotFound(f"job {job[1]!r} has stored no outputs: name them with outputs=[...] or -output")
