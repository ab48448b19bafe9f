"""`outputs`: `job outputs` for a run by its name, or for the latest run."""

from __future__ import annotations

from orch.cli.command import Call, command
from orch.cli.commands.job.outputs import outputs as job_outputs
from orch.cli.commands.job.outputs import take_files
from orch.cli.run_lookup import chosen_job


@command(
    job_outputs.usage.replace("<job> [<path>...]", "[<run> [<path>...]]"),
    *job_outputs.flags,
    takes=(0, job_outputs.takes[1]),
    is_remote=False,
)
def outputs(call: Call) -> None:
    """Download the files of a run, by its ID or name. Without an argument: of your latest run.

    For a run without -output, these are all files that the run has created or changed. With paths, only those files and
    directories are fetched. Of several runs with one name, this is your newest run. Files are written as by
    `job outputs`: a local file that would be lost is moved to .orch-kept.
    """
    job_id = chosen_job(call, call.args[0] if call.args else "")
    call.parsed = call.parsed._replace(arguments=(job_id, *call.args[1:]))
    take_files(call)
