"""`operator upgrade restart`, which joins Ray."""

from __future__ import annotations

import signal

from orch import cluster
from orch.cli.command import Call, command, option
from orch.cli.commands.cluster import ADDRESS
from orch.cluster.upgrade import restart_host


@command(
    "[options]",
    ADDRESS,
    option("host", "Host to restart. By default this host.", value="name or address"),
    is_remote=False,
)
def restart(call: Call) -> None:
    """Restart one host's agent and actors from the package that is installed there.

    Ray and the tasks keep running. A leader first transfers its leadership. The command returns when the host works
    again, and restarts nothing if the servers would lose their quorum. With the previous package, it rolls back.

    Example:
      $ pip install --upgrade orch-*.whl $(pip list --format=freeze | grep ^ray==)
      $ orch operator upgrade restart
    """
    cluster.connect(call.text("address"))
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # Ray's handler prints a stack trace
    host, release = restart_host(
        call.text("host"), lambda text: call.warn(f"==> {text}"), lambda text: call.warn(f"WARNING: {text}")
    )
    call.say(f"{host.label} runs orch {release.version}; `{call.program} operator upgrade status` shows the next step")
