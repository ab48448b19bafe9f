"""`orch shell`: a run of `bash`, or a shell in a run that exists."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING

from orch.cli.command import Call, command, switch
from orch.cli.commands import script_run
from orch.cli.failure import Failure
from orch.cli.runs import run_line
from orch.cli.runs.entering import RANK, chosen_run, enter_shell, reject_other_flags
from orch.cli.runs.run_end import explain_hold
from orch.cli.runs.run_flags import common_flags, settings_of, show_as_flags
from orch.cli.runs.run_placement import warn_if_unfit
from orch.cli.runs.shell_limit import default_limit
from orch.model.jobs.state import OWN_FAILURE
from orch.sdk.client import api

if TYPE_CHECKING:
    from orch.model.runs.listing import ListedJob


@command(
    "[options] [<run>]",
    *common_flags("shell"),
    switch("detach", "Hold the resources until the time limit, and print the run's ID instead of opening the shell."),
    RANK,
    takes=(0, 1),
    failure_code=OWN_FAILURE,
)
def shell(call: Call) -> int:
    """Open a shell on the cluster, with the resources and the environment of `run`.

    The current directory is uploaded. The run ends with the shell, whose exit code is returned. After a closed
    terminal, a broken connection, or ~. at the start of a line, the shell stays until its time limit.

    With a run, go back into that run's shell if no terminal is attached to it. Otherwise open a further shell in the
    run's environment; the run continues after that shell.

    Example:
      $ orch shell -gpus 1 -time-limit 2h
    """
    declared = {flag.name: flag.default for flag in run_line.FLAGS}
    call.parsed = call.parsed._replace(flags={**declared, **call.parsed.flags})
    if call.args:
        reject_other_flags(call, [RANK.name], f"`{call.program} shell RUN`")
        run = chosen_run(call, call.args[0])
        code = _rejoin(call, run)
        return enter_shell(call, run.id) if code is None else code
    if call.has("rank"):
        raise call.usage_error("-rank chooses among the allocations of a run, so name the run")
    with script_run.interrupted_by_sigterm():
        return _start(call)


def _start(call: Call) -> int:
    from orch.cli.runs.run_streams import start_with_streams
    from orch.cli.runs.run_terminal import wanted_terminal
    from orch.sdk.launch.project.defaults import with_defaults
    from orch.sdk.runs import start_held_shell, start_shell

    call.send(api.get_status_leader())  # fail before packing if no cluster runs
    settings = with_defaults(settings_of(call), "shell")
    show_as_flags(call, settings)
    settings.setdefault("time_limit", default_limit(call))
    terminal = wanted_terminal(call, is_shell=True)
    try:
        if call.on("detach"):
            job = start_held_shell(settings)
            call.say(job.id)
            warn_if_unfit(call, job)
            explain_hold(call, job.id)
            return 0
        job, piped = start_with_streams(call, start_shell, settings, terminal)
    except TypeError as error:
        raise Failure(f"Error: {error}") from None
    call.client.region = job.client.region  # a resumed run starts in the region of its checkpoint
    call.warn(f"The shell has a time limit of {settings['time_limit']}")
    return script_run.attach(call, job, settings, piped, terminal)


def _rejoin(call: Call, run: ListedJob) -> int | None:
    """Follow the run's own shell to its end. None if the run has no such shell, or if that shell is in use."""
    from orch.cli.runs.run_terminal import Left, wanted_terminal
    from orch.model.jobs.state import State
    from orch.sdk.jobs.handle import JobHandle
    from orch.sdk.runs import terminal_of
    from orch.sdk.script.piped_input import PipedInput

    terminal = wanted_terminal(call, is_shell=True)
    if terminal is None or call.number("rank") or run.state != State.RUNNING:
        return None
    own = terminal_of(call.send(api.get_job(run.id, namespace=run.namespace)))
    if own is None or not own.is_shell:
        return None
    job = JobHandle(call.client, run.id, namespace=run.namespace)
    with ExitStack() as stack, suppress(Left):
        piped = PipedInput(reads_all=False, is_attached=False, into=stack)
        return script_run.attach(call, job, {}, piped, terminal, rejoins=True)
    return None
