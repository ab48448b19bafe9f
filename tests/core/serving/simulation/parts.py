"""Programs with their relays, and callers."""

import math
from dataclasses import dataclass

from orch.core.serving.dispatch import Request
from orch.core.serving.health import CHECK_INTERVAL, CHECK_TIMEOUT, Health

HEARTBEAT = 2


@dataclass(eq=False, slots=True, kw_only=True)
class Call(Request):
    """A request that takes `work` seconds. Its caller gives up at `leaves_at`."""

    name: str
    ingress: object
    work: float
    leaves_at: float
    backend: object = None


class Program:
    """A replica's program, and its relay. `ailment` is "", "frozen" or "failing"."""

    def __init__(self, alloc, *, has_check, now, load_seconds):
        self.id, self.name, self.has_check = alloc.id, alloc.job_id, has_check
        self.started_at, self.loaded_at = now, now + load_seconds
        self.ailment, self.ailing_since, self.recovers_at = "", math.inf, math.inf
        self.calls = set()
        self.health = Health(has_check=has_check)
        self.is_ready = False
        self.first_ready_at = self.stopping_since = self.stuck_since = None
        self._check_began, self._next_check = None, now

    def fall_ill(self, ailment, now, seconds):
        if not self.ailment and self.is_ready and (self.has_check or ailment == "frozen"):
            self.ailment, self.ailing_since, self.recovers_at = ailment, now, now + seconds

    def restart(self, now, load_seconds):
        self.health.reset()
        self.ailment, self.ailing_since, self.loaded_at, self.stuck_since = "", now, now + load_seconds, None

    def step(self, now):
        """A second passes. Returns the calls that are finished."""
        if self.ailment and now >= self.recovers_at:
            self.ailment = ""
        was_checked = self._check(now)
        if was_checked or now % HEARTBEAT == 0 or self.stopping_since is not None:
            self.is_ready = self.stopping_since is None and self.health.is_ready(now)
        if self.is_ready and self.first_ready_at is None:
            self.first_ready_at = now
        if self.ailment == "frozen":
            return []
        for call in self.calls:
            call.work -= 1
            self.health.responded(now)
        return [call for call in self.calls if call.work <= 0]

    def _check(self, now):
        if self._check_began is None:
            if now < self._next_check:
                return False
            if not self.health.needs_check(now):
                self._next_check = now + CHECK_INTERVAL
                return True
            self._check_began = now
        has_passed = self.response_to_check(now)
        if has_passed is None and now - self._check_began < CHECK_TIMEOUT:
            return False
        self.health.checked(now, self.health.next_probe(), has_passed=bool(has_passed))
        self._check_began, self._next_check = None, now + (CHECK_INTERVAL if has_passed else 1)
        return True

    def response_to_check(self, now):
        """None while the program does not respond."""
        return None if self.ailment == "frozen" else now >= self.loaded_at and not self.ailment
