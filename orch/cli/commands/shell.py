"""`orch shell`: a run whose command waits, and an exec session in that command's environment."""

from __future__ import annotations

import json
import math
from contextlib import ExitStack, closing, suppress
from threading import Thread
from typing import TYPE_CHECKING, Final

from orch.cli.command import Call, command
from orch.cli.commands.alloc.exec import has_terminal, run_in
from orch.cli.commands.alloc.port_forward import forward_run
from orch.cli.commands.script_run import name_left_files
from orch.cli.display.render import go_duration
from orch.cli.failure import Failure
from orch.cli.main import INTERRUPTED
from orch.cli.runs.run_flags import common_flags, settings_of, show_as_flags
from orch.cli.websocket import WebSocket
from orch.model.allocs.termination import TIMED_OUT, Reason
from orch.model.errors import OrchError
from orch.model.jobs.state import State
from orch.model.lang.durations import parse_duration
from orch.sdk.client import api
from orch.sdk.client.request import at

if TYPE_CHECKING:
    from orch.sdk.jobs.handle import JobHandle

TIME_LIMIT: Final = "4h"
READY: Final = "the shell is ready"
EXITED: Final = "the shell has exited with "
HOLD: Final = (
    'd=$NOMAD_SECRETS_DIR; rm -f "$d/shell.open"; { export -p; echo \'cd "$NOMAD_TASK_DIR/code"\'; } > "$d/shell.env"; '
    f'mkfifo "$d/shell.open" || exit; echo {READY}; read -r code < "$d/shell.open" || exit 0; echo {EXITED}$code; '
    'n=0; while [ -p "$d/shell.open" ] && [ $((n += 1)) -le 50 ]; do sleep 0.1 2>/dev/null || sleep 1; done'
)
"""The run's command. A session that dies closes the FIFO, so a client that dies leaves no GPU held.

A task's end kills its sessions. So after the shell's own exit the command logs the exit code, and waits about 5 s for
`RELEASE`, which the client sends when it has the last output. A background process can hold the session open.
"""
ATTACH: Final = (
    'd=$NOMAD_SECRETS_DIR; until [ -p "$d/shell.open" ]; do sleep 1; done; . "$d/shell.env"; exec 9> "$d/shell.open"; '
    'TERM=$1 "$(command -v bash || command -v sh)" 9>&-; code=$?; echo $code >&9; exit $code'
)
RELEASE: Final = 'rm -f "$NOMAD_SECRETS_DIR/shell.open"'
KILLED: Final = 137
STORE_SECONDS: Final = 600.0
"""How long the node may take to store the outputs."""


@command("[options]", *common_flags("shell"), takes=(0, 0))
def shell(call: Call) -> int:
    """Open a shell on the cluster, with the resources and the environment of `run`.

    The current directory is uploaded. The job ends with the shell, whose exit code is returned.

    Example:
      $ orch shell -gpus 1 -time-limit 2h
    """
    from orch.sdk.launch.project.defaults import with_defaults
    from orch.sdk.launch.settings.run_options import RunOptions
    from orch.sdk.runs import start

    call.send(api.get_status_leader())  # fail before packing if no cluster runs
    settings = with_defaults(settings_of(call), "shell")
    show_as_flags(call, settings)
    settings.setdefault("time_limit", _default_limit(call))
    try:
        options = RunOptions.in_current_directory(settings)
    except TypeError as error:
        raise Failure(f"Error: {error}") from None
    options.kind = {"shell": {}}
    job = start(options, "shell", {"command": ["sh", "-c", HOLD]}, {}, shown_as="orch shell")
    call.warn(f"Starting job {job.id}, with a time limit of {settings['time_limit']}")
    try:
        with ExitStack() as stack:
            forward_run(call, job, call.texts("port"), into=stack)
            code = _attach(call, job)
        if options.gang_size <= 1:
            with suppress(OrchError):
                job.wait("complete", STORE_SECONDS if call.texts("output") else 5)
    except KeyboardInterrupt:
        return INTERRUPTED
    finally:
        reason = _end(call, job)
    if call.texts("output"):
        with call.trying(f"Error: cannot download the outputs; try `{call.command_for('job outputs', job.id)}`"):
            job.download(".", timeout=STORE_SECONDS)
    else:
        name_left_files(call, job)
    return TIMED_OUT if reason == Reason.TIME_LIMIT else code


def _default_limit(call: Call) -> str:
    """Four hours, unless the namespace's policy has a shorter default or maximum."""
    with suppress(OrchError):
        policy = call.send(api.get_namespace(call.client.namespace or "default")).get("Policy") or {}
        limit = policy.get("DefaultRunDuration") or policy.get("MaxRunDuration") or 0
        if 0 < limit < parse_duration(TIME_LIMIT):
            return go_duration(limit)
    return TIME_LIMIT


def _attach(call: Call, job: JobHandle) -> int:
    def copy_errors() -> None:
        with suppress(OrchError, BrokenPipeError):
            for chunk in job.output(stderr=True):  # the installation of packages
                call.stderr.write_raw(chunk)

    job.wait("running", math.inf)
    Thread(target=copy_errors, daemon=True).start()
    if not any(READY in line for line in job.logs(follow=True)):
        raise Failure(f"The shell did not start: see `{call.command_for('job status', job.id)}`")
    first = next(one for one in job.allocations() if one["Name"].endswith("[0]"))
    session = {"task": "main", "command": ["sh", "-c", ATTACH, "sh", call.environment.get("TERM") or "dumb"]}
    code = run_in(call, first["ID"], session, True, has_terminal(), "~")
    _release(call, first["ID"])
    if code == KILLED:
        with suppress(OrchError):
            return next((int(line.partition(EXITED)[2]) for line in job.logs() if EXITED in line), code)
    return code


def _release(call: Call, alloc_id: str) -> None:
    """Let the run's command exit. The task may have ended already, as at its time limit."""
    where = at("client", "allocation", alloc_id, "exec")
    release = json.dumps(["sh", "-c", RELEASE])
    with suppress(OrchError, OSError), closing(WebSocket(call.client, where, task="main", command=release)) as socket:
        for message in socket.messages():
            if message.get("exited"):
                return


def _end(call: Call, job: JobHandle) -> str:
    """Stop a job that has not ended, or else say why it ended early. Returns the reason of its outcome.

    For its user the shell has simply ended, so the runs that were started in the shell keep running.
    """
    try:
        state = job.state()
        if state["Reason"] is None:
            call.send(api.delete_job(job.id, namespace=job.namespace or None, keep_children=True))
        elif state["State"] != State.SUCCEEDED:
            call.warn(f"Job {job.id} has ended: {state['Cause'] or state['State']}")
    except OrchError as error:
        call.warn(f"Job {job.id} may still run: {error}")
        return ""
    return str(state["Reason"])
