"""The caps on the delays that a job may put between the decision to stop an allocation and its exit."""

from __future__ import annotations

from typing import Final, NamedTuple

from orch.model.values import HOUR, SECOND


class StopLimits(NamedTuple):
    """A node's caps in ns: on an ordinary stop, and on a forced stop such as a preemption or a time limit.

    Each caps the shutdown delays of the group and its tasks together, and then the run time of the poststop tasks.
    After a forced stop, poststop tasks get at least the node's `max_kill_timeout`.
    """

    ordinary: int = HOUR
    forced: int = 5 * SECOND


class Notice(NamedTuple):
    """The caps in ns with which a stop ends before its host does: on the shutdown delays, and on `kill_timeout`."""

    delay: int
    kill_timeout: int

    @classmethod
    def of(cls, left: int) -> Notice:
        """Two fifths of the time that is left remain for storing checkpoints and outputs."""
        return cls(delay=max(left // 10, 0), kill_timeout=max(left // 2, SECOND))


DEFAULT_STOP_LIMITS: Final = StopLimits()
RUN_KILL_TIMEOUT: Final = 30 * SECOND
"""The `kill_timeout` of a run that sets none."""
MAX_RUN_KILL_TIMEOUT: Final = HOUR
"""The cap on a run's `kill_timeout` on a node without `max_kill_timeout`. No cap would let a run evade time limits."""
RUN_KILL_LIMIT_ATTRIBUTE: Final = "orch.max_run_kill_timeout"
"""The node attribute with the node's cap on a run's `kill_timeout`."""
KILL_LIMIT_ATTRIBUTE: Final = "orch.max_kill_timeout"
"""The same for any other job."""
