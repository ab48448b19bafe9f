"""`ray-env`: the environment for a Ray cluster that the operator starts."""

from __future__ import annotations

import re
from contextlib import suppress

from orch.cli.command import Call, command, option, switch
from orch.cluster.connection import head_address, known_address
from orch.cluster.ray_tls import start_variables
from orch.config.settings.ray_settings import ray_variables
from orch.model.errors import UserError
from orch.task.pasting import shell_word


@command(
    "[options]",
    option("address", "The running head that this host will join, with or without TLS.", value="host:port"),
    option("name", "A further DNS name or IP address by which other hosts reach this host.", (), "name"),
    switch("short-health-checks", "Keep Ray's own limits, which declare an unreachable host dead in a minute."),
    is_remote=False,
)
def ray_env(call: Call) -> None:
    """Print the shell commands that set Ray's environment variables for orch. Run them on every host.

    The host needs Ray's token, from which the command derives the certificates for Ray's TLS. Your own RAY_TLS_
    variables stay, and so does RAY_USE_TLS=0.

    By default, Ray waits about 15 minutes for an unreachable host, so a network partition restarts nothing. Ray's own
    tasks and actors on a host that has lost power wait just as long.

    Example:
      $ eval "$(orch ray-env)"
      $ ray start --head
    """
    for name in call.texts("name"):
        if not re.fullmatch(r"[\w.:-]+", name, re.ASCII):
            raise call.usage_error(f"-name {name!r} is not a DNS name or an IP address")
    head, last_head = head_address(call.text("address")) if call.has("address") else None, None
    with suppress(UserError):  # this host has joined no Ray
        last_head = head_address(known_address())
    tls = start_variables(call.texts("name"), head=head, last_head=last_head)
    if not tls:
        call.warn("This host's running Ray has no TLS. To turn TLS on, stop Ray on all hosts, and repeat this command.")
    for name, value in (ray_variables("short" if call.on("short-health-checks") else "long") | tls).items():
        call.say(f"export {name}={shell_word(value)}")
