"""The parent of an agent's Ray daemons: runs `ray start` with this program's arguments, and stops Ray on SIGTERM.

`ray start --block` would kill the raylet, and with it orch's actors, as soon as the GCS exits.
"""

from __future__ import annotations

import signal
import sys
import threading
from contextlib import suppress
from typing import Final

import psutil

from orch.actors.ray_internals import Private, require

DEREGISTER_SECONDS: Final = 4.0


def main() -> None:
    """Runs until SIGTERM, or until `ray start` fails."""
    cli = require(Private.COMMAND_LINE)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    try:
        cli.main(["start", *sys.argv[1:]], standalone_mode=False)
        threading.Event().wait()
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        _stop_daemons()


def _stop_daemons() -> None:
    """The raylet stops first, so that it can deregister from the GCS."""
    daemons = psutil.Process().children()
    for daemon in daemons:
        with suppress(psutil.Error):
            if daemon.name() == "raylet":
                daemon.terminate()
                daemon.wait(DEREGISTER_SECONDS)
    for daemon in daemons:
        with suppress(psutil.Error):
            daemon.kill()


if __name__ == "__main__":
    main()
