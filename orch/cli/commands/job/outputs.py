"""`orch job outputs`."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from orch.cli.command import Call, command, option, switch
from orch.cli.failure import Failure
from orch.cli.lookup import find_job
from orch.model.errors import OrchError
from orch.model.runs.run_json import run_of
from orch.sdk.client import api

if TYPE_CHECKING:
    from orch.sdk.launch.downloads.outputs import Download


@command(
    "[options] <job>",
    option("o", "Directory to write to. Default: the current directory.", value="directory"),
    switch("list", "Print the size and name of each file instead of writing the files."),
    switch("checkpoint", "Take the checkpoint instead of the outputs."),
    switch("edits", "Take the uploaded files that the run edited, such as notebooks, instead of the outputs."),
    switch("new", "Take the new files that no output names, from the node if they were too large to store."),
    option("generation", "Take this generation of `orch job generations` instead of the newest.", value="id"),
    switch("item-directories", "Write the outputs of each item of an array to its own directory, item-INDEX."),
    takes=(1, 1),
)
def outputs(call: Call) -> None:
    """Download the outputs of a job, also after its nodes are gone.

    Only what the job wrote or deleted changes, and what the directory lacks is added. A local file is moved to
    .orch-kept if the job deleted the file, or replaces a version that the job never saw. For a job that still runs,
    these are the files that were stored last. For a run without outputs, the new files are downloaded.
    """
    take_files(call)


def take_files(call: Call, *, with_edits: bool = False) -> None:
    """Download or list what the flags select. `with_edits` lets a run without outputs give its edits too."""
    if call.on("edits") and call.on("checkpoint"):
        raise call.usage_error("Pass either -edits or -checkpoint")
    if call.on("edits") and call.on("item-directories"):
        raise call.usage_error("Pass either -edits or -item-directories")
    if call.on("new") and (other := next(filter(call.on, ("edits", "checkpoint", "item-directories")), "")):
        raise call.usage_error(f"Pass either -new or -{other}")
    job_id, call.client.namespace = find_job(call, call.args[0])
    if call.on("edits"):
        _take_edits(call, job_id)
        return
    if call.on("new"):
        _take_new_files(call, job_id)
        return
    checkpoint = call.on("checkpoint")
    with_edits = with_edits and not (checkpoint or call.on("item-directories"))
    if call.on("list"):
        has_files = _list(call, job_id, checkpoint=checkpoint)
        if with_edits and not has_files:
            has_files = _take_changes(call, job_id)
    else:
        done = download(
            call,
            job_id,
            _destination(call, job_id),
            checkpoint=checkpoint,
            item_directories=call.on("item-directories"),
            generation=call.text("generation"),
        )
        has_files = done.has_changes
        if with_edits and not has_files and _take_changes(call, job_id):
            return
        if not (has_files or checkpoint) and (done.stored.new_files or done.stored.left_files):
            _take_new_files(call, job_id)
            return
        if note := done.stored.left_note:
            call.warn(note)
    if not has_files and _is_queued(call, job_id):
        raise Failure(
            f'Job "{job_id}" has stored no {"checkpoint" if checkpoint else "outputs"}, because the job has not '
            f"started. `{call.command_for('ls', job_id)}` says why the job waits"
        )
    if checkpoint and not has_files:
        raise Failure(f'Job "{job_id}" has stored no checkpoint')
    if not has_files:
        raise Failure(
            f'Job "{job_id}" has stored no outputs. Name them with `orch run -output PATH`, '
            "or with `outputs` in a task's orch block; -checkpoint takes the job's checkpoint"
        )


def _is_queued(call: Call, job_id: str) -> bool:
    """Whether the job waits for its first start."""
    namespace = call.client.namespace or None
    with suppress(OrchError):  # only the advice depends on the responses
        status = api.get_job(job_id, namespace=namespace).send(call.client)["Status"]
        states = {one["ClientStatus"] for one in api.get_job_allocations(job_id, namespace=namespace).send(call.client)}
        if not states:
            return status == "pending"
        return status != "dead" and states == {"pending"}
    return False


def _destination(call: Call, job_id: str) -> Path:
    return Path(call.text("o")) if call.text("o") else local_top(call, job_id)


def local_top(call: Call, job_id: str) -> Path:
    """The current directory, or the top of the upload for a run that has started in this subdirectory."""
    from orch.sdk.launch.settings.run_root import top_for_download

    job = call.optional(api.get_job(job_id, namespace=call.client.namespace or None, history=True))
    return top_for_download(run_of(job).get("Directory", "") if job else "", Path.cwd())


def _take_changes(call: Call, job_id: str) -> bool:
    """Take the edits and the new files, and return whether there are any.

    A result is a new file only in the first run. Once downloaded, that file is uploaded, and the next run edits it.
    """
    from orch.sdk.launch.downloads.outputs import describe

    stored = describe(call.client, (call.client.namespace, job_id), generation=call.text("generation"))
    has_new_files = bool(stored.new_files or stored.left_files)
    if stored.edits:
        _take_edits(call, job_id, names_rest=not has_new_files)
    if has_new_files:
        _take_new_files(call, job_id, names_edits=False)
    return has_new_files or bool(stored.edits)


def _take_new_files(call: Call, job_id: str, *, names_edits: bool = True) -> None:
    from orch.sdk.launch.downloads.new_files import download_new_files
    from orch.sdk.launch.downloads.outputs import describe
    from orch.sdk.launch.transfers import shown

    job = (call.client.namespace, job_id)
    if call.on("list"):
        stored = describe(call.client, job, generation=call.text("generation"))
        sizes = {name: str(entry.size) for name, entry in stored.new_files.items()}
        for name, size in (sizes | dict.fromkeys(stored.left_files, "on the node")).items():
            call.say(f"{size:>12}  {shown(name)}")
    else:
        directory = _destination(call, job_id)
        done = download_new_files(call.client, job, directory, warn=call.warn, generation=call.text("generation"))
        _name_files(call, directory, done)
        stored = done.stored
    if note := stored.changes_note if names_edits else stored.lost_changes_note:
        call.warn(note)
    if not (stored.new_files or stored.left_files):
        raise Failure(f'Job "{job_id}" has stored no new files. A run stores its new files when it ends')


def _take_edits(call: Call, job_id: str, *, names_rest: bool = True) -> None:
    from orch.sdk.launch.downloads.outputs import describe, download_edits
    from orch.sdk.launch.transfers import shown

    job = (call.client.namespace, job_id)
    if call.on("list"):
        stored = describe(call.client, job, generation=call.text("generation"))
        for name, entry in stored.edits.items():
            call.say(f"{entry.size:>12}  {shown(name)}")
    else:
        directory = _destination(call, job_id)
        done = download_edits(call.client, job, directory, warn=call.warn, generation=call.text("generation"))
        _name_files(call, directory, done)
        stored = done.stored
    if names_rest and (note := stored.unstored_note):
        call.warn(note)
    if not stored.edits:
        raise Failure(f'Job "{job_id}" has stored no edits. A run stores its edited uploads when it ends')


def _list(call: Call, job_id: str, *, checkpoint: bool) -> bool:
    from orch.sdk.array.item_outputs import describe
    from orch.sdk.launch.downloads.outputs import age_note
    from orch.sdk.launch.transfers import shown

    job = (call.client.namespace, job_id)
    stored = describe(
        call.client,
        job,
        checkpoint=checkpoint,
        item_directories=call.on("item-directories"),
        generation=call.text("generation"),
    )
    sizes = stored.sizes(checkpoint=checkpoint)
    for name, size in sizes.items():
        call.say(f"{size:>12}  {shown(name)}")
    if sizes and (note := age_note(call.client, job, stored)):
        call.warn(note)
    return bool(sizes)


def download(
    call: Call,
    job_id: str,
    directory: Path,
    *,
    checkpoint: bool = False,
    item_directories: bool = False,
    generation: str = "",
) -> Download:
    """Write a job's outputs or checkpoint, and name the files on stderr."""
    from orch.sdk.array import item_outputs

    job = (call.client.namespace, job_id)
    done = item_outputs.download(
        call.client,
        job,
        directory,
        checkpoint=checkpoint,
        warn=call.warn,
        item_directories=item_directories,
        generation=generation,
    )
    _name_files(call, directory, done)
    return done


def _name_files(call: Call, directory: Path, done: Download) -> None:
    from orch.sdk.launch.transfers import MAX_NAMED, listed

    if done.names:
        first = [str(directory / name) for name in done.names[:MAX_NAMED]]
        if directory.name == "..":
            first = list(map(os.path.relpath, first))
        call.warn(f"Downloaded {listed(first, len(done.names))}")
