"""`trust`."""

from __future__ import annotations

from pathlib import Path

from orch.cli.command import Call, command, switch
from orch.cli.failure import Failure
from orch.cli.prompts import confirm


@command(
    "[options]",
    switch("yes", "Skip the confirmation prompt."),
    switch("revoke", "Take back all that the project was allowed."),
    takes=(0, 0),
)
def trust(call: Call) -> None:
    """Allow what [tool.orch] in this project's pyproject.toml asks for, in all of its profiles.

    Without this, the file cannot pass your secrets, or upload credentials or files outside the project. The command
    lists what the file asks for. If the file later asks for more, a run fails until you repeat the command.
    """
    from orch.sdk.launch.project import defaults, exposure, merging, table
    from orch.sdk.launch.project import trust as allowed

    project = next(filter(None, map(table.read, defaults.candidates(Path.cwd().resolve()))), None)
    if project is None:
        raise Failure("No pyproject.toml here or above has a table [tool.orch]")
    try:
        if call.on("revoke"):
            allowed.revoke(project.path)
            call.say(f"{project.path} is no longer trusted")
            return
        profiles = [merging.of_profile(project, name) for name in (None, *project.profiles)]
        asked = [action for settings in profiles for action in exposure.actions_of(settings, project.directory)]
        actions = list(dict.fromkeys(asked))
        if not (missing := allowed.not_allowed(project.path, actions)):
            call.say(f"{project.path} asks for nothing new")
            return
        call.say(allowed.request_text(project.path, missing))
        if not call.on("yes"):
            confirm(call, "Allow this? [y/N]")
        allowed.allow(project.path, actions)
    except OSError as error:
        raise Failure(f"Error: cannot change what {project.path} may do: {error}") from None
    call.say("Allowed")
