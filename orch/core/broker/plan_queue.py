"""The plan queue: plans that wait for the plan applier, by priority and then age."""

from __future__ import annotations

from heapq import heappop, heappush
from typing import Final, final

from orch.model.errors import NoLeader
from orch.model.scheduling.evaluation import Plan

DISABLED: Final = "this server accepts no plans, because it is not the leader"


@final
class PlanQueue[Reply]:
    """Holds queued plans. `Reply` is the caller's handle for responding to the scheduler."""

    def __init__(self) -> None:
        self._enabled = False
        self._order = 0
        self._queue: list[tuple[int, int, Plan, Reply]] = []

    def __len__(self) -> int:
        return len(self._queue)

    def enable(self) -> None:
        """Enable the queue: this server became the leader."""
        self._enabled = True

    def disable(self) -> tuple[Reply, ...]:
        """Disable the queue after losing leadership. Returns the replies to fail with NoLeader."""
        self._enabled = False
        flushed, self._queue = self._queue, []
        return tuple(reply for _, _, _, reply in sorted(flushed, key=lambda entry: entry[:2]))

    def enqueue(self, plan: Plan, reply: Reply) -> None:
        """Queue a plan.

        Raises: NoLeader if this server is not the leader; the scheduler retries with the next leader.
        """
        if not self._enabled:
            raise NoLeader(DISABLED)
        self._order += 1
        heappush(self._queue, (-plan.priority, self._order, plan, reply))

    def dequeue(self) -> tuple[Plan, Reply] | None:
        """The next plan and its reply; None if the queue is empty.

        Raises: NoLeader if this server is not the leader.
        """
        if not self._enabled:
            raise NoLeader(DISABLED)
        if not self._queue:
            return None
        _, _, plan, reply = heappop(self._queue)
        return plan, reply
