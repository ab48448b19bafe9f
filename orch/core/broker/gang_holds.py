"""The leader's list of the gangs that hold capacity between two attempts."""

from __future__ import annotations

from collections.abc import Iterable
from typing import final

from orch.core.broker.blocked_evals import JobKey
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.gang_holds import all_holds, hold_of, with_quota
from orch.model.command import Event
from orch.model.scheduling.waiting import GangHold


@final
class GangHolds:
    """Follows the log, and reads a job's hold again only when that job has changed (stateful)."""

    def __init__(self, snapshot: Snapshot | None = None) -> None:
        found = () if snapshot is None else all_holds(snapshot)
        self._holds: dict[JobKey, GangHold] = {(hold.namespace, hold.job_id): hold for hold in found}

    def __bool__(self) -> bool:
        return bool(self._holds)

    def observe(self, events: Iterable[Event], snapshot: Snapshot) -> list[GangHold]:
        """Follow one command. Returns the holds that it has ended, or that bind fewer jobs now."""
        changed: dict[JobKey, None] = {}
        for event in events:
            row = event.payload
            if event.topic == "Allocation":
                if row.gang is not None and (self._holds or row.is_terminal):
                    changed[row.namespace, row.job_id] = None
            elif self._holds and event.topic in ("Job", "Evaluation"):
                key = (row.namespace, row.id if event.topic == "Job" else row.job_id)
                if key in self._holds:
                    changed[key] = None
        ended = []
        blocked_before = self._blocked().keys() if changed else ()
        for key in changed:
            if (hold := hold_of(snapshot, key)) is not None:
                self._holds[key] = hold
            elif key in self._holds:
                ended.append(self._holds.pop(key))
        blocked = self._blocked() if changed else {}
        if len(blocked) > 1 and blocked.keys() - blocked_before:  # these gangs may now use each other's holds
            ended += blocked.values()
        return ended

    def _blocked(self) -> dict[JobKey, GangHold]:
        return {key: hold for key, hold in self._holds.items() if hold.is_blocked}

    def expire(self, now: int) -> list[GangHold]:
        """Drop and return the holds whose time is over."""
        return [self._holds.pop(key) for key, hold in list(self._holds.items()) if hold.until <= now]

    def current(self, snapshot: Snapshot) -> tuple[GangHold, ...]:
        """The holds, as schedulers and the plan applier need them."""
        return tuple(with_quota(snapshot, self._holds[key]) for key in sorted(self._holds))

    def next_wake(self) -> int | None:
        """When the next hold expires."""
        return min((hold.until for hold in self._holds.values()), default=None)
