"""`orch run`: a Python script, a command, or else `job run`."""

from __future__ import annotations

import math
import signal
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from importlib import import_module
from pathlib import Path
from threading import Event, Thread, current_thread, main_thread
from typing import TYPE_CHECKING, Final

from orch.cli.command import COMMON, Call, command
from orch.cli.commands.job import run as job_run
from orch.cli.failure import Failure
from orch.cli.late_flags import reject_late_flags
from orch.cli.runs import run_help, run_line
from orch.cli.runs.run_end import explain_hold, record_of, report_end
from orch.cli.runs.run_flags import settings_of, show_as_flags
from orch.cli.runs.run_hints import hint_for
from orch.cli.runs.run_line import FLAGS, IN_FLAGS, JOB_FLAGS, SHARED_FLAGS
from orch.cli.runs.run_placement import announce, warn_if_unfit
from orch.cli.runs.shell_limit import default_limit
from orch.model.errors import Forbidden, OrchError
from orch.model.jobs.state import OWN_FAILURE, State
from orch.model.values import SECOND
from orch.sdk.client import api
from orch.task.pasting import shell_word

if TYPE_CHECKING:
    from orch.cli.runs.run_streams import RunStreams
    from orch.model.spec.python.run_settings import ProgramSettings
    from orch.sdk.jobs.handle import JobHandle
    from orch.sdk.script.piped_input import PipedInput
    from orch.task.terminal.frames import Terminal

_LISTED_FLAGS: Final = (
    *run_help.by_purpose(FLAGS),
    *(flag._replace(section="Options for a run that is running") for flag in IN_FLAGS),
    *(flag._replace(section="Options for both") for flag in SHARED_FLAGS),
    *(flag._replace(section="Options for a job file") for flag in JOB_FLAGS),
)
SIGNALLED: Final = 128
"""A shell adds the number of the signal that has ended a command."""
REQUEUE_POLL_SECONDS: Final = 0.5
STOP_POLL_SECONDS: Final = 0.2
QUIET_STOP_SECONDS: Final = 2.0


@command(
    "[options] <program> [<args>] | <job file>",
    *_LISTED_FLAGS,
    takes=(1, 10_000),
    forwards=run_line.starts_with_program,
    rewrite=run_line.without_habits,
    brief_help=run_help.brief,
    failure_code=OWN_FAILURE,
)
def run(call: Call) -> int:
    """Run a Python script or a command, or a job file as `job run` does.

    For a script or a command, the current directory is uploaded without the files that git ignores. The output is
    streamed, and the exit code is returned: 124 at the time limit, and 125 for a failure that is not the program's.
    Ctrl-C and SIGTERM stop the run. With -detach the job ID is printed instead. Unless a stream is redirected, the
    program can read this terminal, as for input() or breakpoint().

    All words after the program are the program's. One of orch's flags there, written with a single dash, is an error,
    unless -- comes before the program.

    The #SBATCH lines of a Slurm script are defaults for the flags, and so is [tool.orch] in pyproject.toml.

    With -in, the changed files are sent to a running run, and the program starts there, on this terminal.

    With -cron and -name, the run is launched on a schedule instead, each time with this upload and these secrets.

    A job file is -, a URL, or a name that ends in .hcl, .nomad or .json.

    With -array or -each, the program runs once for each item. An item's output is printed when the item has finished,
    and the exit code is the highest of all items.
    """
    line = call.parsed.line
    if line.arguments:
        return _run_job_file(call)
    if wrong := [flag.name for flag in JOB_FLAGS if call.has(flag.name)]:
        raise Failure(f"-{wrong[0]} applies only to job files. {run_line.OTHER_JOB_FILES}")
    if not line.has_separator:
        run_line.check_program(call.args)
    reject_late_flags(call, (*FLAGS, *SHARED_FLAGS, *COMMON))
    if call.has("in"):
        from orch.cli.runs.run_in import run_in_run

        return run_in_run(call)
    if call.has("rank"):
        raise Failure("-rank chooses a task of the run that -in names; a new run has -nodes")
    with interrupted_by_sigterm():
        return _run_program(call)


class _Terminated(KeyboardInterrupt):
    """This process has got SIGTERM, as when a CI system cancels its job."""


@contextmanager
def interrupted_by_sigterm() -> Iterator[None]:
    """Inside, SIGTERM acts as Ctrl-C does."""

    def interrupt(*_: object) -> None:
        raise _Terminated

    with ExitStack() as stack:
        if current_thread() is main_thread():
            stack.callback(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, interrupt))
        yield


def _run_job_file(call: Call) -> int:
    if wrong := [flag.name for flag in (*FLAGS, *IN_FLAGS) if call.has(flag.name)]:
        raise Failure(f"-{wrong[0]} applies only to programs, and {call.args[0]} is a job file")
    if len(call.args) > 1:
        raise call.usage_error("Pass one job file; for a command, write `orch run -- COMMAND`")
    call.failure_code = None  # the exit codes are those of `job run`
    return job_run.run.run(call) or 0


def _command_settings(words: Sequence[str], settings: ProgramSettings) -> ProgramSettings:
    """The settings, with the name and the upload that follow from a command's words."""
    completed = settings.copy()
    if name := run_line.launched_name(words):
        completed.setdefault("name", name)
    if run_line.needs_upload(words[0]):
        completed["include"] = (*settings.get("include", ()), words[0])
    return completed


def _run_program(call: Call) -> int:
    from orch.cli.runs.run_streams import start_with_streams
    from orch.sdk.launch.settings.arrays import is_array
    from orch.sdk.runs import program_settings, start_command, start_script

    call.send(api.get_status_leader())  # fail before packing if no cluster runs
    is_script = run_line.is_script(call.args[0])
    piped = terminal = None
    try:
        settings, slurm = program_settings(settings_of(call), call.args)
        start = partial(start_script if is_script else start_command, slurm=slurm)
        show_as_flags(call, settings)
        if not is_script:
            settings = _command_settings(call.args, settings)
            call.parsed = call.parsed._replace(arguments=run_line.as_command(call.args))
        if is_array(settings):
            from orch.cli.runs import array_run

            job = array_run.start_array(call, start, settings)
        else:
            terminal = None if slurm else _terminal_for(call)
            if terminal is not None and terminal.is_shell:
                settings.setdefault("time_limit", default_limit(call))
            job, piped = start_with_streams(call, start, settings, terminal)
    except TypeError as error:
        raise Failure(f"Error: {error}") from None
    call.client.region = job.client.region  # a resumed run starts in the region of its checkpoint
    if call.has("cron"):
        _report_schedule(call, job)
        return 0
    if call.on("detach"):
        if not call.prints_data(lambda: record_of(call, job.id)):
            call.say(job.id)
        warn_if_unfit(call, job)
        return 0
    if not call.on("json"):
        return attach(call, job, settings, piped, terminal)
    code = attach(replace(call, stdout=call.stderr), job, settings, piped, terminal)
    call.prints_data(record_of(call, job.id))
    return code


def _terminal_for(call: Call) -> Terminal | None:
    from orch.cli.runs.run_terminal import is_interactive_shell, wanted_terminal

    if call.on("detach") or call.has("cron") or call.on("stdin"):
        return None
    return wanted_terminal(call, is_shell=is_interactive_shell(call.args))


def _report_schedule(call: Call, job: JobHandle) -> None:
    from orch.cli.display.render import moment
    from orch.sdk.launch.settings.schedule_options import next_launch

    if not call.prints_data(lambda: record_of(call, job.id)):
        call.say(job.id)
    launch = moment(next_launch(call.text("cron"), call.text("time-zone")) * SECOND)
    forcing, stopping = (call.command_for(words, job.id) for words in ("job periodic force", "cancel"))
    call.warn(f"The next launch is at {launch}. `{forcing}` launches a run now, and `{stopping}` ends the schedule")


def attach(
    call: Call,
    job: JobHandle,
    settings: ProgramSettings,
    piped: PipedInput | None,
    terminal: Terminal | None = None,
    *,
    rejoins: bool = False,
) -> int:
    """Follow a run to its end, and return its exit code. An array has no `piped` input.

    `rejoins`: the run is a shell that another command has started. Raises: Left if that shell cannot be had.
    """
    from orch.cli.commands.alloc.port_forward import forward_run
    from orch.cli.commands.named_data import name_published
    from orch.cli.runs.run_terminal import Left
    from orch.sdk.jobs.job_text import Deadlock

    try:
        with ExitStack() as stack:
            announce(call, job, settings, into=stack)
            if piped is None:
                from orch.cli.runs.array_run import follow_array

                return follow_array(call, job, settings)
            forward_run(call, job, call.texts("port"), into=stack)
            problem, stream_error, stderr = _follow(call, job, piped, terminal, rejoins=rejoins)
    except Left as left:
        if left.reason == "escape":
            call.warn()
            explain_hold(call, job.id)
            return 0
        if rejoins:
            raise
        raise Failure(f"Error: another terminal has taken over the shell of job {job.id}") from None
    except Deadlock as error:
        job.stop()
        raise Failure(f"Error: {error}\nStopped job {job.id}. With -detach, it would start after its parent") from error
    except KeyboardInterrupt as interrupt:
        job.stop()
        call.warn(f"Stopped job {job.id}")
        if call.texts("output"):
            call.warn(f"`{call.command_for('job outputs', job.id)}` downloads the outputs so far")
        _suggest_resume(call, job)
        if piped is not None:
            _name_left_files(call, job)
        return SIGNALLED + (signal.SIGTERM if isinstance(interrupt, _Terminated) else signal.SIGINT)
    note = _collect(call, job)
    code = _explain_failure(call, job, problem) if problem else 0
    if problem:
        if hint := hint_for(stderr, settings, Path.cwd()):
            call.warn(hint)
        _suggest_resume(call, job)
    else:
        name_published(call, job)
    if note:
        call.warn(note)
    if stream_error:
        call.warn(stream_error)
        return code or OWN_FAILURE
    return code


def _collect(call: Call, job: JobHandle) -> str:
    """Download the declared outputs, and return the note that names the run's other files."""
    from orch.cli.commands.job import outputs
    from orch.sdk.jobs.stored_files import files_note

    if call.texts("output"):
        with call.trying(f"Error: cannot download the outputs; try `{call.command_for('job outputs', job.id)}`"):
            return outputs.download(call, job.id, outputs.local_top(call, job.id)).note
    return files_note(job.client, (job.namespace, job.id))


def _name_left_files(call: Call, job: JobHandle) -> None:
    """Name the new and the edited files of a run that was stopped."""
    from orch.sdk.jobs.stored_files import files_note

    with suppress(OrchError, KeyboardInterrupt):
        state = job._state()[0]
        is_stopping = state["HasStarted"] and not state["IsFinished"]
        if note := files_note(job.client, (job.namespace, job.id)):
            call.warn(note)
        elif is_stopping:
            call.warn(f"Once the run has stopped, `{call.command_for('outputs', job.id)}` downloads its files")


def _suggest_resume(call: Call, job: JobHandle) -> None:
    from orch.sdk.launch.settings.resuming import start_of

    with suppress(OrchError):
        if start_of(job.client, (job.namespace, job.id), ()).checkpoint:
            region = f"-region {shell_word(job.client.region)} " if job.client.region else ""
            call.warn(
                "The run has a checkpoint. "
                f"To continue from it, put `{region}-resume {shell_word(job.id)}` after `{call.program} run`"
            )


def _explain_failure(call: Call, job: JobHandle, problem: str) -> int:
    """Say why the run has failed, once its tasks have ended, and return the exit code."""
    from orch.model.allocs.termination import Reason

    state = next(state for state in job._watch("complete", math.inf, time.monotonic()) if state["IsFinished"])
    if state["Reason"] == Reason.OOM:
        call.warn(f"The run needs more than its {call.text('memory') or 'default'} memory: raise -memory")
    if state["State"] in (State.FAILED, State.STOPPED, State.HELD):
        report_end(call, state)
    else:  # the wait has failed, as when a later version has replaced the run
        call.warn(problem)
    return state["ExitCode"] or OWN_FAILURE


def _follow(
    call: Call, job: JobHandle, piped: PipedInput, terminal: Terminal | None, *, rejoins: bool
) -> tuple[str, str, str]:
    """Copy the script's streams until its exit. Returns why the script failed, why a stream did, and stderr's end."""
    from orch.cli.runs.run_streams import RunStreams

    over = Event()
    Thread(target=_announce_requeues, args=(call, job, over), daemon=True).start()
    with ExitStack() as stack:
        streams = RunStreams(call, job, piped, over, terminal, rejoins=rejoins, into=stack)
        return _await_exit(call, job, streams, over), streams.finish(), streams.stderr_tail


def _await_exit(call: Call, job: JobHandle, streams: RunStreams, over: Event) -> str:
    """Why the script has failed. Sets `over`."""
    from orch.sdk.jobs.job_text import Deadlock

    problem = ""
    try:
        import_module("orch.sdk.jobs.stored_files")  # while the task starts, instead of after its exit
        job.wait("complete", timeout=math.inf)
    except Forbidden as error:
        raise Failure(f"Error: {error}\nJob {job.id} keeps running, but this token cannot follow the job") from error
    except Deadlock:
        raise
    except OrchError as error:
        problem = str(error).partition("\n")[0]  # the rest is the end of stderr, which is on the screen
    except KeyboardInterrupt:
        if streams.terminal is not None:
            streams.terminal.handle_interrupt()
        with suppress(KeyboardInterrupt, OrchError):
            _stop_and_wait(call, job)
            over.set()
            streams.finish()
        raise
    finally:
        over.set()
    return problem


def _stop_and_wait(call: Call, job: JobHandle) -> None:
    """As in a shell, the user sees what the program prints while it stops, such as the outcome of a last save."""
    job.stop()
    began = time.monotonic()
    has_explained = False
    while not job._state()[0]["IsFinished"]:
        if not has_explained and time.monotonic() - began > QUIET_STOP_SECONDS:
            call.warn("Waiting for the run to stop. After another Ctrl-C the run stops in the background")
            has_explained = True
        time.sleep(STOP_POLL_SECONDS)


def _announce_requeues(call: Call, job: JobHandle, over: Event) -> None:
    """Say when the run returns to the queue, since its output only pauses and then starts again."""
    announced = 0
    while not over.wait(REQUEUE_POLL_SECONDS):
        with suppress(OrchError):  # the wait for the job reports errors
            for requeue in job._state()[0]["Requeues"] or ():
                if requeue["Number"] > announced:
                    call.warn(f"Requeue {requeue['Number']}: {requeue['Cause']}")
                    announced = requeue["Number"]
