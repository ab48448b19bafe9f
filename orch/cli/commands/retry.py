"""`retry`."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any, Final

from orch.cli.command import Call, command, switch
from orch.cli.commands import script_run
from orch.cli.failure import Failure
from orch.cli.lookup import locate_job
from orch.cli.run_lookup import chosen_job
from orch.cli.runs import run_line
from orch.cli.runs.run_flags import flags_of, settings_of, show_as_flags
from orch.cli.runs.run_placement import warn_if_unfit
from orch.cli.runs.run_terminal import wanted_terminal
from orch.model.jobs.state import OWN_FAILURE
from orch.model.spec.python.run_settings import RunSettings
from orch.sdk.jobs.pinned_inputs import submission_lines
from orch.sdk.launch.settings.run_options import CODE
from orch.sdk.repeats import CHANGEABLE, NEW_SECRETS, repeat
from orch.sdk.runs import terminal_of
from orch.sdk.script.piped_input import PipedInput

_SETTINGS: Final = {name: flag for name, flag in flags_of(RunSettings).items() if name in (*CHANGEABLE, *NEW_SECRETS)}


@command(
    "[options] [<run>]",
    *(flag._replace(help=flag.help.partition(" Default:")[0]) for flag, _ in _SETTINGS.values()),
    switch("detach", "Print the new run's ID, and do not follow the run."),
    takes=(0, 1),
    failure_code=OWN_FAILURE,
)
def retry(call: Call) -> int:
    """Start a run again as a new run, with its own upload, versions of inputs and secrets.

    Without an argument, this is your latest run. The options replace the run's resources, and the rest stays. -secret
    and -env-file give all of its secrets new values, which a garbage-collected run needs. The new run is followed as
    `run` does. All items of an array run again; `job retry` runs only those that have failed.

    Example:
      $ orch retry -memory 32GiB train
    """
    source = locate_job(call, chosen_job(call, call.args[0] if call.args else ""))
    call.client.history = False  # the earlier run may be in history, but the new run is not
    declared = {flag.name: flag.default for flag in run_line.FLAGS}
    call.parsed = call.parsed._replace(flags={**declared, **call.parsed.flags})
    settings = settings_of(call, _SETTINGS)
    terminal = None if call.on("detach") else wanted_terminal(call, is_shell=False)
    try:
        job, document = repeat(call.client, source.id, settings, terminal)
    except TypeError as error:
        raise Failure(f"Error: {error}") from None
    for line in submission_lines(call.client, document, job.namespace):
        call.warn(line)
    if call.on("detach"):
        call.say(job.id)
        warn_if_unfit(call, job)
        return 0
    show_as_flags(call, _results_of(document))
    with ExitStack() as stack, script_run.interrupted_by_sigterm():
        is_array = "Array" in document["Orch"]["Run"]
        piped = None if is_array else PipedInput(reads_all=False, is_attached=False, into=stack)
        return script_run.attach(call, job, settings, piped, terminal_of(document))


def _results_of(job: Mapping[str, Any]) -> dict[str, object]:
    """The settings that say what to download, and what to advise at the run's end."""
    task = job["TaskGroups"][0]["Tasks"][0]
    paths = job["Orch"]["Run"].get("Array", task["Orch"]).get("Outputs") or ()
    return {"outputs": [path.removeprefix(f"{CODE}/") for path in paths], "memory": task["Resources"].get("MemoryMB")}
