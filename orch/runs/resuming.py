"""A run that starts from the checkpoint of an earlier run."""

from __future__ import annotations

import os
from collections.abc import Sequence

from orch.client.sync_client import Client
from orch.model.calls import ITEM_WORK
from orch.model.errors import BadRequest, DataLost, Forbidden, NotFound
from orch.model.stored import JobKey, is_restorable
from orch.rundata.core.manifest import Kind, Manifest
from orch.rundata.transfer import read_generation
from orch.runs.checkout import decoded
from orch.runs.retries import RETRY_SECONDS
from orch.runs.transfers import open_store


def checkpoint_of(client: Client, earlier: JobKey, new_outputs: Sequence[str]) -> str:
    """The earlier run's checkpoint directory, in its task directory.

    Raises: UserError if a run with these outputs would start from nothing.
    """
    problem = f"cannot resume from job {earlier[1]!r}"
    try:
        with open_store(client, earlier, RETRY_SECONDS) as remote:
            data = remote.describe()
            generation = next(filter(is_restorable, data.generations), data.resume)
            manifest = read_generation(remote, generation) if generation else Manifest()
    except DataLost as error:
        raise DataLost(f"{problem}: {error}") from None
    except NotFound:
        raise NotFound(f"{problem}: namespace {earlier[0]} has no such job, and neither has its history") from None
    except Forbidden:
        raise Forbidden(f"{problem}: the token needs the capability read-logs in namespace {earlier[0]}") from None
    if any(record.part and record.part.work == ITEM_WORK for records in data.generations for record in records):
        raise BadRequest(f"{problem}: its checkpoints belong to its items, which `orch job retry` continues")
    slots = {record.part.slot for records in data.generations for record in records if record.part}
    if len(slots) > 1:
        raise BadRequest(f"{problem}: {len(slots)} of its tasks have stored files, and a run has one task")
    if _has_files(manifest, [manifest.checkpoint, *map(os.fsencode, new_outputs)]):
        return decoded(manifest.checkpoint)
    if not all(map(is_restorable, data.generations)):
        raise NotFound(
            f"{problem}: its only stored checkpoint may be incomplete; "
            f"`orch job outputs -checkpoint {earlier[1]}` downloads those files"
        )
    if _has_files(manifest, manifest.outputs):
        raise NotFound(f"{problem}: it has stored only outputs; to start from those, name the same -output paths")
    raise NotFound(
        f"{problem}: it has no stored checkpoint. A run stores its -checkpoint directory, or else $ORCH_CHECKPOINT_DIR"
    )


def _has_files(manifest: Manifest, paths: Sequence[bytes]) -> bool:
    return any(entry.kind is not Kind.DIRECTORY for entry in manifest.below(paths))
