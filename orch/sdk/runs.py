"""Submits a function, script or command, and returns the run's handle."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Unpack, cast

from orch.model.errors import BadRequest, Conflict, Forbidden, JobFileError, OrchError, SystemFailure
from orch.model.run_data.names import variable_path
from orch.model.spec.python import builders
from orch.model.spec.python.run_settings import ProgramSettings, RunSettings
from orch.sdk.client import api, run_data
from orch.sdk.client.sync_client import Client
from orch.sdk.connection import current_connection
from orch.sdk.jobs.handle import JobHandle, register
from orch.sdk.jobs.pinned_inputs import submission_lines
from orch.sdk.launch.import_guard import check_not_importing
from orch.sdk.launch.project.defaults import with_defaults
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.settings import arrays
from orch.sdk.launch.settings.idle_gpus import check_launcher
from orch.sdk.launch.settings.run_options import PreparedRun, RunOptions
from orch.sdk.launch.settings.run_root import rooted
from orch.sdk.launch.slurm.batch_script import Program, with_directives
from orch.sdk.launch.uploads import upload
from orch.task import holding
from orch.task.environment import TERMINAL
from orch.task.plan import Plan
from orch.task.slurm.job import SlurmPlan
from orch.task.terminal.frames import Terminal


def start(
    options: RunOptions,
    name: str,
    plan: Plan,
    entries: upload.Files,
    needed: tuple[Path, ...] = (),
    *,
    shown_as: str = "",
) -> JobHandle:
    """Upload the input, and register the job that runs it. `needed`: files to upload even if they are ignored."""
    check_not_importing()
    cluster = options.settings.get("cluster")
    run = options.prepare(
        name, plan, entries, needed, shown_as=shown_as, connect=lambda: (cluster or current_connection()).client
    )
    with _validating(run.job, is_early=run.files.is_large):
        return submit_run(run)


@contextmanager
def _validating(job: builders.Job, *, is_early: bool) -> Iterator[None]:
    """Encloses the submission. Raises: JobFileError.

    The servers validate each job, and importing the job model takes longer than a small run. So the caller validates
    only before a long upload, and to explain a failure.
    """
    if is_early:
        job.checked()
    try:
        yield
    except OrchError:
        try:
            job.checked()
        except JobFileError as error:
            raise error from None
        raise


def submit_run(run: PreparedRun) -> JobHandle:
    """Store a run's input and secrets, and register its job. A run that does not start leaves neither behind."""
    client, job, _, document, files, secrets, earlier_id, generation, release = run
    path, is_sent = variable_path(job[1], release), False
    try:
        files.store(client, job, release)
        if earlier_id:
            has_after = isinstance(options := document.get("Orch"), dict) and bool(options.get("After"))
            patiently(lambda: run_data.resume(client, job, earlier_id, generation, has_after=has_after))
        try:
            if secrets:
                api.put_var(path, {"Items": secrets}, namespace=job[0]).send(client)
        except Forbidden:
            raise Forbidden(
                f'a run with secrets needs a token that may write the variables "nomad/jobs/*" in namespace {job[0]}. '
                f"Values from the shell and from env files are secrets, here {', '.join(secrets)}"
            ) from None
        is_sent = True
        handle = register(client, document)[0]
    except (OrchError, KeyboardInterrupt) as error:
        if not is_sent or not isinstance(error, SystemFailure | KeyboardInterrupt):  # or the job may yet be registered
            discard(client, job, release, has_secrets=bool(secrets))
        raise
    for line in submission_lines(client, document, job[0]):
        logging.getLogger("orch.sdk").warning("%s", line)
    return handle


def discard(client: Client, job: tuple[str, str], release: str, *, has_secrets: bool) -> None:
    """Delete what was stored for a run that will not start."""
    try:
        api.delete_blobs(namespace=job[0], job=job[1], release=release or None).send(client)
    except Conflict:  # the job was registered despite the error, and needs its secrets
        return
    except OrchError:
        pass  # the servers let such an upload expire
    if has_secrets:
        with suppress(OrchError):
            api.delete_var(variable_path(job[1], release), namespace=job[0]).send(client)


def program_settings(settings: ProgramSettings, words: Sequence[str]) -> Program:
    """The given settings, over a Slurm script's directives, over the project's. Raises: BadRequest, TypeError."""
    settings, slurm = with_directives(settings, words)
    return Program(with_defaults(settings, "Slurm script" if slurm else "script", words[0]), slurm)


def run_script(script: str | Path, *args: str, **settings: Unpack[ProgramSettings]) -> JobHandle:
    """Upload the working directory, by default the current one, and run a script of it. Settings as for `function`.

    With `array` or `each`, the script runs once for each item, and the handle's `items()` has the finished items.
    """
    settings, slurm = program_settings(settings, [str(Path(script).resolve())])
    return start_script(settings, {}, script, *args, slurm=slurm)


def start_script(
    settings: ProgramSettings,
    files: upload.Files,
    script: str | Path,
    *args: str,
    whole_output: bool = False,
    terminal: Terminal | None = None,
    slurm: SlurmPlan | None = None,
) -> JobHandle:
    """`run_script`, with further files in the upload. `whole_output`: a reader needs every byte of the logs."""
    path = Path(script).resolve()
    options, plan, run_files, needed = _program(settings, [str(path), *args], slurm)
    options.whole_output, options.terminal = whole_output, terminal
    plan["script"] = script_words(options.root, script, args)
    return start(options, path.stem, plan, {**files, **run_files}, (path, *needed))


def _program(
    settings: ProgramSettings, words: Sequence[str], slurm: SlurmPlan | None
) -> tuple[RunOptions, Plan, dict[str, bytes], tuple[Path, ...]]:
    """The options, the start of the plan, further files, and the directory in which the program starts, if needed."""
    settings, directory, is_whole = rooted(settings)
    run = arrays.prepare(settings, words)
    options = _options_of(run.settings)
    options.is_whole = is_whole
    options.kind = run.kind
    plan: Plan = {**run.plan, "slurm": slurm} if slurm else run.plan
    if not directory:
        return options, plan, run.files, ()
    return options, {**plan, "directory": directory}, run.files, (options.root / directory,)


def _options_of(settings: Mapping[str, Any]) -> RunOptions:
    """Raises: TypeError."""
    others = cast(RunSettings, {name: value for name, value in settings.items() if name not in ("cron", "time_zone")})
    if settings.get("cron") is not None:
        from orch.sdk.launch.settings.schedule_options import ScheduleOptions  # most runs do without

        return ScheduleOptions({"working_dir": Path.cwd(), **others}, settings["cron"], settings.get("time_zone"))
    if settings.get("time_zone") is not None:
        raise TypeError("time_zone applies only to a schedule, which needs cron")
    return RunOptions.in_current_directory(others)


def script_words(root: Path, script: str | Path, args: Sequence[str]) -> list[str]:
    """The interpreter's arguments in the upload of `root`. Raises: BadRequest."""
    path = Path(script).resolve()
    if not path.is_file():
        raise BadRequest(f"there is no file {script}")
    if not path.is_relative_to(root):
        raise BadRequest(
            f"{script} is outside the working directory {root}, which is what is uploaded; `orch run -root DIR` "
            "uploads a directory above"
        )
    return ["--", path.relative_to(root).as_posix(), *args]


def run_command(program: str, *args: str, **settings: Unpack[ProgramSettings]) -> JobHandle:
    """As `run_script`, for any program of the run's environment, such as `torchrun`. It runs once on each node.

    The `#SBATCH` lines of a Slurm script are defaults for the settings, and such a script runs only on the first node.
    """
    settings, slurm = program_settings(settings, [program, *args])
    return start_command(settings, {}, program, *args, slurm=slurm)


def start_command(
    settings: ProgramSettings,
    files: upload.Files,
    program: str,
    *args: str,
    whole_output: bool = False,
    terminal: Terminal | None = None,
    slurm: SlurmPlan | None = None,
) -> JobHandle:
    """`run_command`, with further files in the upload. `whole_output`: a reader needs every byte of the logs."""
    options, plan, run_files, needed = _program(settings, [program, *args], slurm)
    if not slurm and not options.gang_size and (gpus := settings.get("gpus") or 0) > 1:
        check_launcher([program, *args], options.root / plan.get("directory", ""), gpus, options.variables.names)
    options.whole_output, options.terminal = whole_output, terminal
    if terminal is not None and terminal.is_shell:
        plan = {**plan, "shell": True}
    return start(options, Path(program).stem, {**plan, "command": [program, *args]}, {**files, **run_files}, needed)


def start_shell(
    settings: ProgramSettings, files: upload.Files, *, whole_output: bool, terminal: Terminal | None
) -> JobHandle:
    """As `start_command` for `bash`, in a run that shows as a shell. Raises: TypeError."""
    options = RunOptions.in_current_directory(settings)
    options.kind = {"shell": {}}
    options.whole_output, options.terminal = whole_output, terminal
    return start(options, "shell", {"command": ["bash"], "shell": True}, files, shown_as="orch shell")


def terminal_of(job: Mapping[str, Any]) -> Terminal | None:
    """The terminal that a run's job asks for."""
    text = (job["TaskGroups"][0]["Tasks"][0].get("Env") or {}).get(TERMINAL)
    return Terminal.parse(text) if text else None


def start_held_shell(settings: ProgramSettings) -> JobHandle:
    """A run that only waits for the shells that enter it. Raises: TypeError."""
    options = RunOptions.in_current_directory(settings)
    options.kind = {"shell": {"detached": True}}
    return start(options, "shell", holding.PLAN, {}, shown_as="orch shell -detach")
