"""`orch job outputs`."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from orch.cli.command import Call, command, option, switch
from orch.cli.failure import Failure
from orch.cli.lookup import find_job

QUIET_BYTES: Final = 32 << 20
MAX_LISTED: Final = 10


@command(
    "[options] <job>",
    option("o", "Directory to write to. Default: the current directory.", value="directory"),
    switch("list", "Print the size and name of each file instead of writing the files."),
    takes=(1, 1),
)
def outputs(call: Call) -> None:
    """Download the outputs of a job, also after its nodes are gone.

    Files of the same names are replaced. For a job that still runs, these are the files that were stored last.
    """
    from orch.sdk import outputs as stored

    job_id, call.client.namespace = find_job(call, call.args[0])
    if call.on("list"):
        files = stored.listing(call.client, (call.client.namespace, job_id))
        for name, size in files.items():
            call.say(f"{size:>12}  {name}")
    if not (files if call.on("list") else download(call, job_id, Path(call.text("o") or "."))):
        raise Failure(
            f'Job "{job_id}" has stored no outputs. Name them with `orch run -output PATH`, '
            "or with `outputs` in a task's orch block"
        )


def download(call: Call, job_id: str, directory: Path) -> list[Path]:
    """Write a job's outputs, and name them on stderr."""
    from orch.sdk import outputs as stored

    shown = [0]

    def progress(done: int, total: int) -> None:
        if done - shown[0] >= QUIET_BYTES:
            shown[0] = done
            call.warn(f"Downloading outputs: {done >> 20} of {total >> 20} MiB")

    files = stored.download(call.client, (call.client.namespace, job_id), directory, progress)
    if files:
        more = f" and {len(files) - MAX_LISTED} more" if len(files) > MAX_LISTED else ""
        call.warn(f"Downloaded {', '.join(map(str, files[:MAX_LISTED]))}{more}")
    return files
