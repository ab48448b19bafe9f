"""Continues a download whose reader has paused, as `less` does: a server disconnects a client that reads nothing."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from orch.model.error_codes import ErrorCode
from orch.model.errors import SystemFailure


def resumed(read_rest: Callable[[], Iterator[bytes]]) -> Iterator[bytes]:
    """Call `read_rest` again after each broken connection that has brought new bytes. Raises: OrchError."""
    while True:
        has_advanced = False
        try:
            for part in read_rest():
                has_advanced = True
                yield part
            return
        except SystemFailure as error:
            if not (has_advanced and error.error_code == ErrorCode.CONNECTION_FAILED):
                raise
