"""A run that starts from the checkpoint of an earlier run."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from orch.common.run_data.transfer import read_generation
from orch.core.run_data.manifest import Kind, Manifest
from orch.core.run_data.protocol import JobData
from orch.model.errors import BadRequest, DataLost, Forbidden, NotFound, OrchError
from orch.model.run_data.generations import (
    by_preference,
    distinct,
    generation_id,
    is_good,
    parts_of,
    passed_over,
    suspicion_of,
    unknown_generation,
)
from orch.model.run_data.stored import Generation, JobKey
from orch.model.runs.calls import ITEM_WORK
from orch.model.runs.run_json import run_of
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.downloads.checkout import decoded
from orch.sdk.launch.regions import in_region, whereabouts
from orch.sdk.launch.retries import RETRY_SECONDS
from orch.sdk.launch.transfers import open_store
from orch.task.pasting import shell_word


class Start(NamedTuple):
    """`checkpoint` is the earlier run's directory, in its task directory. `note` is for the user.

    An empty `generation` leaves the choice to the servers, because a running job may replace its default meanwhile.
    """

    checkpoint: str
    generation: str
    note: str = ""


def find_start(
    client: Client, earlier: JobKey, new_outputs: Sequence[str], wanted: str = "", *, is_awaited: bool = False
) -> tuple[Client, Start]:
    """`start_of`, with a client for the region that has the checkpoint: the earlier run may have overflowed.

    `is_awaited`: the earlier run is in the new run's `after`.
    """
    if is_awaited and (later := _start_after(client, earlier)) is not None:
        return client, later
    try:
        return client, start_of(client, earlier, new_outputs, wanted)
    except NotFound as error:
        where = None
        with suppress(Forbidden):
            where = whereabouts(client, earlier[1], earlier[0])
        if where is None and (region := _other_region(client, earlier)):
            raise NotFound(
                f'{error}. Region "{region}" has a job with that ID: add -region {shell_word(region)}'
            ) from None
        if where is None or not where.is_overflow:
            raise
    if not where.region:
        raise NotFound(f"cannot resume from job {earlier[1]!r}, which has not run: {where.failure or where.waiting}")
    client = in_region(client, where.region)
    start = start_of(client, earlier, new_outputs, wanted)
    note = f'The checkpoint of job {earlier[1]!r} is in region "{where.region}", so this run starts there'
    return client, start._replace(note="\n".join(filter(None, (note, start.note))))


def _start_after(client: Client, earlier: JobKey) -> Start | None:
    """The start from a run that has yet to finish, whose files the servers choose; None for any other run."""
    try:
        job = api.get_job(earlier[1], namespace=earlier[0]).send(client)
    except NotFound, Forbidden:
        return None
    if job["Status"] == "dead":
        return None
    problem = f"cannot resume from job {earlier[1]!r}"
    if "Array" in run_of(job):
        raise BadRequest(f"{problem}: its checkpoints belong to its items, which `orch job retry` continues")
    options = (task.get("Orch") for group in job["TaskGroups"] for task in group["Tasks"])
    return Start(next((checkpoint for one in options if one and (checkpoint := one.get("Checkpoint"))), ""), "")


def _other_region(client: Client, job: JobKey) -> str:
    """A region that has a job which the client's region lacks. That job may be a namesake, so the user decides.

    The home region forgets an overflow job when the job is garbage-collected, long before the checkpoint expires.
    """
    with suppress(OrchError):
        regions = api.get_regions().send(client)
        if len(regions) > 1 and not _has_job(client, job):
            return next((region for region in regions if _has_job(in_region(client, region), job)), "")
    return ""


def _has_job(client: Client, job: JobKey) -> bool:
    with suppress(OrchError), open_store(client, job, 0) as remote:
        remote.describe()
        return True
    return False


def start_of(client: Client, earlier: JobKey, new_outputs: Sequence[str], wanted: str = "") -> Start:
    """Where a run with these outputs continues: at the `wanted` generation, or at the best that has files.

    Raises: UserError if the run would start from nothing.
    """
    problem = f"cannot resume from job {earlier[1]!r}"
    try:
        with open_store(client, earlier, RETRY_SECONDS) as remote:
            data = remote.describe()
            _check_one_task(data, problem)
            candidates = by_preference(data.generations, data.resume)
            if wanted:
                candidates = [
                    other for other in (*data.generations, data.resume) if other and generation_id(other) == wanted
                ]
            manifest = Manifest()
            for generation in candidates:
                manifest = read_generation(remote, generation)
                if _has_files(manifest, [manifest.checkpoint, *map(os.fsencode, new_outputs)]):
                    return _start(data, generation, manifest, earlier[1], is_chosen=bool(wanted))
    except DataLost as error:
        raise DataLost(f"{problem}: {error}") from None
    except NotFound:
        raise NotFound(f"{problem}: namespace {earlier[0]} has no such job, and neither has its history") from None
    except Forbidden:
        raise Forbidden(f"{problem}: the token needs the capability read-logs in namespace {earlier[0]}") from None
    if wanted and not candidates:
        raise unknown_generation(wanted, earlier[1])
    if _has_files(manifest, manifest.outputs):
        raise NotFound(f"{problem}: it has stored only outputs; to start from those, name the same -output paths")
    raise NotFound(
        f"{problem}: it has no stored checkpoint. A run stores its -checkpoint directory, or else $ORCH_CHECKPOINT_DIR"
    )


def _check_one_task(data: JobData, problem: str) -> None:
    parts = [part for generation in data.generations for part in parts_of(generation)]
    if any(part.work == ITEM_WORK for part in parts):
        raise BadRequest(f"{problem}: its checkpoints belong to its items, which `orch job retry` continues")
    if len(slots := {part.slot for part in parts}) > 1:
        raise BadRequest(f"{problem}: {len(slots)} of its tasks have stored files, and a run has one task")


def _start(data: JobData, generation: Generation, manifest: Manifest, job_id: str, *, is_chosen: bool) -> Start:
    notes = [] if is_chosen else passed_over(data.generations, generation)
    good = next(filter(is_good, distinct(data.generations)), None)
    if suspicion_of(generation) and good is not None and not is_chosen:
        notes.append(
            "If the run cannot load these files, "
            f"`-generation {shell_word(generation_id(good))}` takes the last good files"
        )
    is_named = is_chosen or generation != by_preference(data.generations, data.resume)[0]
    return Start(decoded(manifest.checkpoint), generation_id(generation) if is_named else "", "\n".join(notes))


def _has_files(manifest: Manifest, paths: Sequence[bytes]) -> bool:
    return any(entry.kind is not Kind.DIRECTORY for entry in manifest.below(paths))
