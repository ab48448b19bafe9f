"""What a node must know to hold a failed task (`model/runs/holding.py`)."""

from __future__ import annotations

from typing import Final, NamedTuple

from orch.model.allocs.alloc import Allocation
from orch.model.allocs.exit_rules import FAIL, MAX_REQUEUES, REQUEUE
from orch.model.jobs.job import Job
from orch.model.jobs.policies import RestartPolicy
from orch.model.runs.holding import hold_time

MAX_HOLDER_STARTS: Final = 10
"""The waiting program can be killed, as when a user's command runs out of memory. It starts again, but not forever."""


class HoldTerms(NamedTuple):
    """`duration` is 0 if no failure is held. `is_asked`: another member of the gang has failed into a hold."""

    duration: int = 0
    is_asked: bool = False
    requeues: int = 0
    gang_restarts: tuple[int, ...] | None = None

    def covers(self, restart_reason: str, policy: RestartPolicy, now: int) -> bool:
        """Whether a failure that the node does not restart is held, because the servers would not try again either."""
        if not self.duration or (restart_reason == REQUEUE and self.requeues < MAX_REQUEUES):
            return False
        if self.gang_restarts is None or restart_reason == FAIL or not policy.attempts:
            return True
        used = sum(now - time < policy.interval for time in self.gang_restarts)
        return used >= policy.attempts and policy.mode != "delay"


NO_HOLD: Final = HoldTerms()


def hold_terms(alloc: Allocation, job: Job) -> HoldTerms:
    """The terms by the servers' latest record of the allocation."""
    duration = hold_time(alloc, job)
    if not duration:
        return NO_HOLD
    restarts = None if alloc.gang is None else alloc.gang.restarts
    return HoldTerms(duration, bool(alloc.desired_transition.hold), alloc.requeues, restarts)
