"""`completion`."""

from __future__ import annotations

from orch.cli.command import Call, command
from orch.cli.completion import SCRIPTS
from orch.cli.failure import Failure


@command("bash|zsh|fish", takes=(1, 1), is_remote=False)
def completion(call: Call) -> None:
    """Print the shell setup for tab completion.

    Add the line to your shell's startup file to complete commands, flags and IDs.
    """
    shell = call.args[0]
    if shell not in SCRIPTS:
        raise Failure(f"Completion is not available for {shell!r}: choose bash, zsh or fish")
    call.say(SCRIPTS[shell].format(program=call.program))
