"""`orch job outputs`."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from orch.cli.command import JSON, Call, command, option, switch
from orch.cli.failure import Failure
from orch.cli.lookup import find_job
from orch.model.errors import OrchError
from orch.model.jobs.state import State
from orch.model.runs.run_json import run_of
from orch.sdk.client import api

if TYPE_CHECKING:
    from orch.sdk.jobs.stored_files import FileKind, Taken, Wanted

KINDS: Final[dict[str, FileKind]] = {"new": "new files", "edits": "edits", "checkpoint": "checkpoint"}
"""By the flag that chooses them."""


@command(
    "[options] <job> [<path>...]",
    option("o", "Directory to write to. Default: the current directory.", value="directory"),
    switch("list", "Print the size and name of each file instead of writing the files."),
    JSON,
    switch("checkpoint", "Take the checkpoint instead of the outputs."),
    switch("edits", "Take only the uploaded files that the run edited, and that no output names."),
    switch("new", "Take only the new files that no output names."),
    option("generation", "Take this generation of `orch job generations` instead of the newest.", value="id"),
    switch("item-directories", "Write the outputs of each item of an array to its own directory, item-INDEX."),
    takes=(1, 10_000),
)
def outputs(call: Call) -> None:
    """Download the outputs of a job, also after its nodes are gone.

    For a run without -output, these are all files that the run has created or changed. With paths, only those files and
    directories are fetched, which may also be in the checkpoint or among the run's other files.

    Only what the job wrote or deleted changes, and what the directory lacks is added. A local file is moved to
    .orch-kept if the job deleted the file, or replaces a version that the job never saw. For a job that still runs,
    these are the files that were stored last.
    """
    take_files(call)


def take_files(call: Call) -> None:
    """Download or list what the flags and the paths select."""
    wanted = _wanted(call)
    job_id, call.client.namespace = find_job(call, call.args[0])
    if call.on("list"):
        has_files = _list(call, job_id, wanted)
    else:
        directory = Path(call.text("o")) if call.text("o") else local_top(call, job_id)
        taken = download(call, job_id, directory, wanted)
        has_files = taken.is_found
        if taken.note:
            call.warn(taken.note)
    if not has_files:
        raise Failure(f'Job "{job_id}" has stored no {wanted.kind}{_why_nothing(call, job_id, wanted.kind)}')


def _wanted(call: Call) -> Wanted:
    from orch.sdk.jobs.stored_files import Wanted

    flags = [flag for flag in KINDS if call.on(flag)]
    if len(exclusive := [*flags, *filter(call.on, ["item-directories"])]) > 1:
        raise call.usage_error(f"Pass either -{exclusive[0]} or -{exclusive[1]}")
    if call.on("json") and not call.on("list"):
        raise call.usage_error("-json needs -list")
    if "" in call.args[1:]:
        raise call.usage_error("A path is empty; . means all files")
    paths = [Path(path).as_posix() for path in call.args[1:]]
    return Wanted(KINDS[flags[0]] if flags else "outputs", paths, call.text("generation"), call.on("item-directories"))


def _why_nothing(call: Call, job_id: str, kind: FileKind) -> str:
    state = _state_before_start(call, job_id)
    if state == State.PERIODIC:
        return f", because it only launches runs. `{call.command_for('outputs', f'{job_id}/*')}` takes the newest"
    if state in (State.QUEUED, State.CANNOT_FIT, State.STARTING):
        return f", because the job has not started. `{call.command_for('ls', job_id)}` says why the job waits"
    if kind == "outputs":
        return (
            ". A run stores what it wrote when it ends, and a job file names `outputs` in a task's orch block; "
            "-checkpoint takes the job's checkpoint"
        )
    return "" if kind == "checkpoint" else ". A run stores these files when it ends"


def _state_before_start(call: Call, job_id: str) -> str:
    """Empty for a job that has started."""
    namespace = call.client.namespace or None
    with suppress(OrchError):  # only the advice depends on the responses
        state = api.get_state_job(job_id, namespace=namespace).send(call.client)
        return "" if state["HasStarted"] else state["State"]
    return ""


def local_top(call: Call, job_id: str) -> Path:
    """The current directory, or the top of the upload for a run that has started in this subdirectory."""
    from orch.sdk.launch.settings.run_root import top_for_download

    job = call.optional(api.get_job(job_id, namespace=call.client.namespace or None, history=True))
    return top_for_download(run_of(job).get("Directory", "") if job else "", Path.cwd())


def _list(call: Call, job_id: str, wanted: Wanted) -> bool:
    """Returns whether there is a list. In JSON, the list may be empty."""
    from orch.core.run_data.manifest import Kind
    from orch.sdk.jobs.stored_files import take
    from orch.sdk.launch.transfers import shown

    files = sorted(take(call.client, (call.client.namespace, job_id), wanted, None, call.warn).tree.files().items())
    rows = ({"Name": name, "Size": entry.size, "IsLink": entry.kind is Kind.SYMLINK} for name, entry in files)
    if call.prints_data(lambda: list(rows)):
        return True
    for name, entry in files:
        call.say(f"{entry.size:>12}  {shown(name)}")
    return bool(files)


def download(call: Call, job_id: str, directory: Path, wanted: Wanted | None = None) -> Taken:
    """Write a job's outputs, or else the wanted files, and name the files on stderr."""
    from orch.sdk.jobs.stored_files import Wanted, take
    from orch.sdk.launch.transfers import MAX_NAMED, listed

    taken = take(call.client, (call.client.namespace, job_id), wanted or Wanted(), directory, call.warn)
    if taken.names:
        first = [str(directory / name) for name in taken.names[:MAX_NAMED]]
        if directory.name == "..":
            first = list(map(os.path.relpath, first))
        call.warn(f"Downloaded {listed(first, len(taken.names))}")
    return taken
