"""Keeps the node of a live server host from being marked down while Ray's head moves.

A host whose agent has restarted has no actors on the old Ray, and its new actors reach no leader before the takeover.
Only the other agents know that the host is alive. They cannot call an actor without a head, so each agent names such
hosts in a file, which the server on its host reads.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final, final

from orch.common.storage.data_dir import write_file

WAITING_FILE: Final = "waiting-hosts"
"""In Ray's directory, which is the working directory of an agent's actors. It exists only while the head moves."""


@final
class WaitingHosts:
    """The agent's side."""

    def __init__(self, ray_dir: Path) -> None:
        self._path = ray_dir / WAITING_FILE
        self._published: set[str] | None = None

    def publish(self, hosts: set[str] | None) -> None:
        """Name the waiting hosts; None while the head does not move."""
        with suppress(OSError):  # the nodes then keep their usual deadline
            if hosts is None:
                self._path.unlink(missing_ok=True)
            elif hosts != self._published:
                write_file(self._path, "\n".join(sorted(hosts)).encode())
            self._published = hosts


def read_waiting(ray_dir: Path) -> set[str] | None:
    """What the agent has published."""
    try:
        return set((ray_dir / WAITING_FILE).read_text().split())
    except OSError, UnicodeDecodeError:
        return None
