"""Decides whether a replica's program is ready for new requests, and how its relay finds that out.

An open port proves nothing, because the kernel keeps accepting connections for a frozen process. A busy program with
one thread looks like a frozen program, so a program that is not ready merely gets no new request.

For example, a program without a check path answers `OPTIONS /` at 0 s, and is ready. It closes an empty connection at
5 s and at 10 s, and then freezes. At 35 s the program is no longer ready, until it closes a connection or sends a byte.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final, final

CHECK_INTERVAL: Final = 5.0
CHECK_TIMEOUT: Final = 10.0
"""With the interval, this leaves time for a second probe within `SILENT_SECONDS`."""
FAILURES: Final = 3
"""A ready program counts as not ready after so many failed checks in a row, so that one lost check changes nothing."""
SILENT_SECONDS = 25.0
"""A ready program counts as not ready this long after its last pass. The ingresses know within the promised 30 s."""
NOT_IMPLEMENTED: Final = 501


def is_server_error(status: int) -> bool:
    """Whether the status says that the program is broken or still loading. 501 only says that it lacks the method."""
    return status >= 500 and status != NOT_IMPLEMENTED


class Probe(Enum):
    """What the relay sends to check a program."""

    CHECK_PATH = auto()
    """`GET` of the endpoint's check path, which needs a status below 400."""
    OPTIONS = auto()
    """`OPTIONS /`, which fails at a server error. If that reaches no handler of the program, `GET /` follows."""
    EMPTY_CONNECTION = auto()
    """A connection that ends without a byte. A running program closes its side, and has no request to log or count."""


@final
class Health:
    """Follows the checks of one program (stateful). Without a check path, bytes for a caller count as a pass."""

    def __init__(self, *, has_check: bool) -> None:
        self._has_check = has_check
        self._passed_at: float | None = None
        self._failures = 0
        self._closes_empty_connections = False
        self._is_silent = False

    @property
    def may_be_busy(self) -> bool:
        """Whether only silence speaks against a program that was ready, which is no reason to restart the program."""
        return not self._has_check and self._passed_at is not None and self._is_silent

    def is_ready(self, now: float) -> bool:
        if self._passed_at is None or self._failures >= FAILURES:
            return False
        return now - self._passed_at < SILENT_SECONDS

    def needs_check(self, now: float) -> bool:
        """Whether a probe is due. A program that has just passed by serving a caller is spared the probe."""
        if self._passed_at is None or self._failures:
            return True
        return now - self._passed_at >= CHECK_INTERVAL

    def next_probe(self) -> Probe:
        """The least intrusive probe that can prove the program ready."""
        if self._has_check:
            return Probe.CHECK_PATH
        if self._passed_at is None:  # some servers accept connections before their application has loaded
            return Probe.OPTIONS
        if self._failures and not self._closes_empty_connections:  # the program may just leave such connections open
            return Probe.OPTIONS
        return Probe.EMPTY_CONNECTION

    def checked(self, now: float, probe: Probe, *, has_passed: bool, is_silent: bool = False) -> None:
        """Note the result of a probe. `is_silent` means that its connection was accepted, and then got no reaction."""
        self._is_silent = is_silent
        if not has_passed:
            self._failures += 1
            return
        self._pass(now)
        if probe is Probe.EMPTY_CONNECTION:
            self._closes_empty_connections = True

    def responded(self, now: float) -> None:
        """Note bytes for a caller. Those make no program ready whose first check is still to pass."""
        if not self._has_check and self._passed_at is not None:
            self._pass(now)

    def _pass(self, now: float) -> None:
        self._passed_at = now
        self._failures = 0

    def reset(self) -> None:
        """Start again, because the program is stopping, or has refused a connection."""
        self._passed_at = None
