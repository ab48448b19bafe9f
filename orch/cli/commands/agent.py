"""`orch agent`: the long-running command of a dedicated host."""

from __future__ import annotations

import asyncio
import tempfile
from dataclasses import replace
from pathlib import Path

from orch.actors.hosts.dedicated import conflicts, host_problems
from orch.cli import agent_flags
from orch.cli.command import Call, command, option, switch
from orch.cli.flags import parse
from orch.cluster.agent.lifetime import run_agent
from orch.cluster.agent.settings import FLAGS_FILE, agent_settings
from orch.common.platform.event_loop import use_standard_loops
from orch.config.files import load
from orch.config.files.loader import flags_file
from orch.model.errors import UserError


@command(
    "[options]",
    option("config", "Configuration file, or directory of such files. Repeatable.", (), "path"),
    switch("dev", "Run a whole cluster on this machine, like `orch dev -temporary`."),
    *agent_flags.FLAGS,
    takes=(0, 100),
    is_remote=False,
)
def agent(call: Call) -> None:
    """Run orch on a dedicated host until the process is stopped.

    The agent starts Ray, joins the other hosts and brings orch up. It restarts Ray when Ray exits, and the agents of
    the server hosts start a new Ray head when the head's host is lost. Stopping the agent leaves tasks running,
    unless the configuration has drain_on_shutdown. A flag that sets a key overrides the configuration files.

    Example, on each host:
      $ orch agent -config /etc/orch

    To use a Ray cluster that already runs, see `orch up`.
    """
    paths = tuple(str(Path(path).absolute()) for path in call.texts("config"))
    flags = tuple(agent_flags.given(call))
    if call.on("dev"):
        load(paths, flags)  # so that an error names the flag
        _dev(call, paths, flags_file(flags))
        return
    if call.args:
        raise call.usage_error(f"Unexpected argument {call.args[0]!r}: name configuration files with -config")
    if not paths and not flags:
        raise call.usage_error("Name this host's configuration with -config, or use -dev for a cluster on this machine")
    if unusable := [path for path in paths if ":" in path]:
        raise call.usage_error(f"The path of a configuration file cannot contain a colon: {unusable[0]}")
    config = load(paths, flags)
    for warning in config.warnings:
        call.warn(f"Warning: {warning}")
    settings = agent_settings(config.host, paths, flags_file(flags))
    if problems := host_problems(config.values):
        raise UserError("\n".join(problems))
    if settings.follows_cluster and conflicts(config.values):
        settings = replace(settings, follows_cluster=False)
    use_standard_loops()
    asyncio.run(run_agent(settings))


def _dev(call: Call, paths: tuple[str, ...], flags: bytes) -> None:
    from orch.cli.commands.cluster import dev

    with tempfile.TemporaryDirectory(prefix="orch-") as directory:
        if flags:
            (file := Path(directory, FLAGS_FILE)).write_bytes(flags)
            paths = (*paths, str(file))
        words = ["-temporary", *(f"-config={path}" for path in paths)]  # Nomad's dev agent keeps nothing
        dev.run(Call("dev", parse(dev.flags, words), call.program))
