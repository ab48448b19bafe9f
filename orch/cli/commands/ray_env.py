"""`ray-env`: the environment for a Ray cluster that the operator starts."""

from __future__ import annotations

from orch.cli.command import Call, command, switch
from orch.config.settings.ray_settings import ray_variables
from orch.task.pasting import shell_word


@command(
    "[options]",
    switch("short-health-checks", "Keep Ray's own limits, under which Ray gives up an unreachable host in a minute."),
    is_remote=False,
)
def ray_env(call: Call) -> None:
    """Print the shell commands that set Ray's environment variables for orch. Run them on every host.

    By default, Ray waits about 15 minutes for an unreachable host, so a network partition restarts nothing. Ray's own
    tasks and actors on a host that has lost power wait just as long.

    Example:
      $ eval "$(orch ray-env)"
      $ ray start --head
    """
    for name, value in ray_variables("short" if call.on("short-health-checks") else "long").items():
        call.say(f"export {name}={shell_word(value)}")
