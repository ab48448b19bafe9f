"""The plan rejection tracker: finds nodes that schedulers keep choosing and the plan applier keeps rejecting.

Such a node delays every job that selects it. If the tracker is enabled (`is_on`), the node is marked ineligible in the
same write as the plan that crossed the threshold (R-729).
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import final

from cachetools import LRUCache
from msgspec.structs import replace

from orch.model.options.server import REJECTION_THRESHOLD, REJECTION_WINDOW
from orch.model.scheduling.evaluation import PlanResult
from orch.model.values import MINUTE


@dataclass(frozen=True, slots=True)
class RejectionPolicy:
    """The rejection threshold, and the rate limit on marking nodes ineligible: `burst`, then one per `recovery`.

    The rate limit keeps a faulty leader from disabling the whole cluster.
    """

    is_on: bool = False
    threshold: int = REJECTION_THRESHOLD.default
    window: int = REJECTION_WINDOW.default
    max_nodes: int = 50
    burst: int = 10
    recovery: int = 6 * MINUTE


@final
class RejectionTracker:
    """Records when plans were rejected for each node."""

    def __init__(self, policy: RejectionPolicy | None = None) -> None:
        self._policy = policy or RejectionPolicy()
        self._times: LRUCache[str, deque[int]] = LRUCache(self._policy.max_nodes)
        self._allowance = float(self._policy.burst)
        self._since = 0

    def judge(self, result: PlanResult, *, now: int) -> PlanResult:
        """The plan result, with the nodes to mark ineligible."""
        if not self._policy.is_on or not result.rejected_nodes:
            return result
        bad = tuple(node_id for node_id in result.rejected_nodes if self._is_bad(node_id, now) and self._may_act(now))
        for node_id in bad:
            self._times.pop(node_id, None)  # later nodes of this plan may have displaced the node
        return replace(result, ineligible_nodes=bad) if bad else result

    def _is_bad(self, node_id: str, now: int) -> bool:
        times = self._times.setdefault(node_id, deque())
        times.append(now)
        while times[0] <= now - self._policy.window:
            times.popleft()
        return len(times) >= self._policy.threshold

    def _may_act(self, now: int) -> bool:
        """Whether the rate limit allows marking another node ineligible."""
        policy = self._policy
        self._allowance = min(self._allowance + (now - self._since) / policy.recovery, policy.burst)
        self._since = now
        if self._allowance < 1:
            return False
        self._allowance -= 1
        return True
