"""After a call has timed out, watches this process's stalled connections, and resets them when their peer is back.

That needs no privilege, so it also works on a Ray that the user started. `orch agent` does the same for Ray's daemons.
"""

from __future__ import annotations

import asyncio
import logging
import os
from typing import Final, final

from orch.platform import LINUX
from orch.platform.stalled import reset_stalled, stalled_targets

log: Final = logging.getLogger("orch.transport")

PROBE_SECONDS: Final = 1.0
"""The period and the timeout of the probes. TCP would repeat an unanswered probe only after this time."""


@final
class Reconnector:
    """At most one watch at a time (stateful)."""

    def __init__(self) -> None:
        self._watch: asyncio.Task[None] | None = None

    def watch(self) -> None:
        """Start watching, until no connection is stalled."""
        if LINUX and (self._watch is None or self._watch.done()):
            self._watch = asyncio.create_task(_reset_when_back())


async def _reset_when_back() -> None:
    away: set[str] = set()
    try:
        while targets := await asyncio.to_thread(stalled_targets, os.getpid()):
            pause = asyncio.sleep(PROBE_SECONDS)
            probes = asyncio.gather(*(_reset_if_back(ip, port, into=away) for ip, port in targets.items()))
            await asyncio.gather(pause, probes)
    except OSError as error:
        log.warning("cannot reset stalled connections (%s): they resume at TCP's next retransmission", error)
    await asyncio.sleep(PROBE_SECONDS)  # many calls time out together, and each would read the kernel's table again


async def _reset_if_back(ip: str, port: int, *, into: set[str]) -> None:
    """`into` has the hosts that failed a probe. Other hosts only lose packets, and TCP copes better than a reset."""
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            _, probe = await asyncio.open_connection(ip, port)
    except OSError:
        into.add(ip)
        return
    probe.close()
    if ip in into:
        into.remove(ip)
        count = await asyncio.to_thread(reset_stalled, [os.getpid()], {ip})
        log.info("%s responded again: reset %d stalled connection(s)", ip, count)
