"""`ssh`: OpenSSH's client for a run, its `ProxyCommand`, and its entry in `~/.ssh/config`."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from orch.cli.command import Call, command, switch
from orch.cli.commands.alloc.port_forward import wait_for_end
from orch.cli.display.terminal import is_terminal
from orch.cli.failure import Failure
from orch.cli.flags import from_first
from orch.cli.runs.entering import RANK, chosen_task
from orch.cli.ssh import openssh
from orch.model.errors import OrchError

GREETING: Final = b"SSH-"
_VALUES: Final = ("address", "region", "namespace", "tls-server-name")
_PATHS: Final = ("ca-cert", "ca-path", "client-cert", "client-key")
_SWITCHES: Final = ("tls-skip-verify", "insecure")


@command(
    "[options] <run> [<options of ssh>] [<command>...]",
    switch("config", "Print the entry for ~/.ssh/config: for the run, or without a run for all hosts RUN.orch."),
    RANK,
    takes=(0, 100000),
    forwards=from_first,
    failure_code=openssh.OWN_FAILURE,
)
def ssh(call: Call) -> int:
    """Open a shell or run a command in a run, with ssh. The words after the run are passed to ssh.

    With the entry that -config prints, ssh, scp, sftp, rsync and editors reach a run as the host RUN.orch, and a rank
    as rankN.RUN.orch. The connection passes through orch's API, with your token and the permissions of exec. Without a
    command or a terminal, `orch ssh RUN` speaks SSH on its standard input and output, as a ProxyCommand.

    Example:
      $ orch ssh train -L 6006:localhost:6006
      $ orch ssh -config >> ~/.ssh/config
      $ rsync -a train.orch:out/ out/
    """
    if call.on("config"):
        return _print_entry(call)
    if not call.args:
        raise call.usage_error("Name a run")
    run, rank = openssh.run_of(call.args[0])
    if rank is not None:
        call.parsed = call.parsed._replace(flags={**call.parsed.flags, RANK.name: rank})
    if len(call.args) > 1 or is_terminal(sys.stdin):
        return _start_client(call, run)
    return _serve(call, run)


def _proxy(call: Call, **settings: object) -> list[str]:
    """This command with the given flags and the `settings`, for a client in another directory and with another PATH."""
    flags = {name: call.text(name) for name in _VALUES}
    flags |= {name: str(Path(call.text(name)).absolute()) for name in _PATHS if call.text(name)}
    flags |= {name: "true" for name in _SWITCHES if call.on(name)}
    flags |= {name: str(value) for name, value in settings.items() if value}
    program = Path(shutil.which(sys.argv[0]) or sys.argv[0]).absolute()
    return [str(program), "ssh", *(f"-{name}={value}" for name, value in flags.items() if value)]


def _print_entry(call: Call) -> int:
    if len(call.args) > 1:
        raise call.usage_error("-config takes at most one run")
    rank = call.number(RANK.name)
    if rank and not call.args:
        raise call.usage_error(
            f"The entry for all runs reaches this rank as {openssh.host_of('RUN', rank)}: omit -rank"
        )
    run = call.args[0] if call.args else None
    # An editor that the desktop starts lacks the shell's variables.
    variables = {"address": "ADDR", "region": "REGION", "namespace": "NAMESPACE"}
    settings = {name: call.text(name) or call.variable(suffix) for name, suffix in variables.items()}
    options = openssh.client_options(call.environment, _proxy(call, rank=rank, **settings), run)
    call.say()  # the file that this is appended to may lack its last newline
    call.say(f"Host {f'*{openssh.DOMAIN}' if run is None else openssh.host_of(run, rank)}")
    for name, value in options.items():
        call.say(f"    {name} {value}")
    if call.text("token") or call.variable("TOKEN"):
        call.warn("The entry has no token. Start ssh or the editor with ORCH_TOKEN set, or with a current context.")
    return 0


def _start_client(call: Call, run: str) -> int:
    client = shutil.which("ssh")
    if client is None:
        raise Failure(
            f"There is no ssh on the PATH: install OpenSSH's client, or use `{call.command_for('shell', run)}`"
        )
    task = chosen_task(call, run)
    proxy = _proxy(call, rank=task.rank, namespace=task.namespace)
    options = openssh.client_options(call.environment, proxy, task.job_id)
    words = [client, *(f"-o{name}={value}" for name, value in options.items())]
    environment = dict(call.environment)
    if call.text("token"):
        environment["ORCH_TOKEN"] = call.text("token")
    return _become([*words, openssh.host_of(task.job_id, task.rank), *call.args[1:]], environment)


def _become(words: list[str], environment: Mapping[str, str]) -> int:
    if sys.platform == "win32":  # its `exec` starts a process, and returns to the shell at once
        return subprocess.call(words, env=environment)
    os.execve(words[0], words, environment)


def _serve(call: Call, run: str) -> int:
    import asyncio

    from orch.cli.ssh.library_search import import_asyncssh

    import_asyncssh()
    from orch.cli.ssh.server import serve

    task = chosen_task(call, run)
    greeting = b""
    while len(greeting) < len(GREETING) and (data := os.read(0, len(GREETING) - len(greeting))):
        greeting += data
    if greeting != GREETING:
        raise Failure(
            "Standard input is neither a terminal nor an SSH client. "
            f"To run a script from standard input, name its shell: `{call.command_for('ssh', run, 'sh')}`"
        )

    def reason_to_end() -> str:
        try:
            return f"the allocation of {task.job_id} is {wait_for_end(call, task.alloc_id)}"
        except OrchError as error:
            return f"cannot follow the allocation of {task.job_id}: {error}"

    def report(text: str) -> None:
        call.warn(f"orch: {text}")

    key = openssh.host_key(call.environment)
    asyncio.run(serve(call.client, task.alloc_id, task.task, key, greeting, reason_to_end, report))
    return 0
