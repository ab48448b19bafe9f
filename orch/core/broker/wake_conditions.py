"""What each waiting job waits for, and when that last changed."""

from __future__ import annotations

from typing import Final, NamedTuple, final

from orch.core.broker.backlog import Codes
from orch.core.broker.blocked_evals import CHANGE_MEMORY
from orch.model.scheduling.evaluation import MAX_PLAN_ATTEMPTS, Evaluation
from orch.model.scheduling.waiting import CAPACITY_KEY, INFEASIBLE
from orch.model.tenants.quota import waits_only_for_quota

ANY_VOLUME: Final = "csi-volume"
"""The key of the jobs that any CSI volume might help."""
NODES: Final = "nodes"
"""The key of the jobs that only a new or changed node can help."""
RETRY: Final = "plan-conflicts"
"""The key of the jobs whose plans were rejected too often. It is released every minute."""


class Condition(NamedTuple):
    """The changes that might help a job: capacity outside the `ineligible` node classes, or one of the `keys`."""

    needs_capacity: bool
    ineligible: frozenset[str]
    keys: frozenset[str]


def condition_of(evaluation: Evaluation) -> Condition:
    """What a blocked evaluation waits for (R-718)."""
    if evaluation.waiting is not None and evaluation.waiting.reason == INFEASIBLE:
        return Condition(False, frozenset(), frozenset({NODES}))
    escaped = evaluation.escaped_computed_class
    keys = (
        *(evaluation.waiting.keys if evaluation.waiting else ()),
        *evaluation.missing_non_node_resources,
        *([ANY_VOLUME] if escaped else []),
        *([RETRY] if evaluation.triggered_by == MAX_PLAN_ATTEMPTS else []),
    )
    ineligible = () if escaped else (name for name, fits in evaluation.class_eligibility.items() if not fits)
    needs_capacity = CAPACITY_KEY in keys or not waits_only_for_quota(evaluation)
    return Condition(needs_capacity, frozenset(ineligible), frozenset(keys))


@final
class WakeConditions:
    """The conditions in use, as codes, and the index of each recent change.

    A change is remembered because the change may come between a scheduler's snapshot and its blocked evaluation.
    """

    def __init__(self) -> None:
        self._codes: Codes[Condition] = Codes()
        self._for_capacity: dict[int, Condition] = {}
        self._by_key: dict[str, set[int]] = {}
        self._class_changes: dict[str, int] = {}
        self._key_changes: dict[str, tuple[int, int]] = {}  # index and time, the newest last
        self._capacity_change = 0

    def __len__(self) -> int:
        return len(self._codes)

    @property
    def bound(self) -> int:
        """A number above every code."""
        return self._codes.bound

    def take(self, condition: Condition, uses: int = 1) -> int:
        """The code of a condition that this many more jobs have."""
        code = self._codes.take(condition, uses)
        if condition.needs_capacity:
            self._for_capacity[code] = condition
        for key in condition.keys:
            self._by_key.setdefault(key, set()).add(code)
        return code

    def drop(self, code: int, uses: int = 1) -> None:
        """This many jobs no longer have the condition."""
        condition = self._codes.drop(code, uses)
        if condition is None:
            return
        self._for_capacity.pop(code, None)
        for key in condition.keys:
            self._by_key[key].discard(code)
            if not self._by_key[key]:
                del self._by_key[key]

    def class_changed(self, computed_class: str, index: int) -> list[int]:
        """Record free capacity on a node of a class. Returns the conditions that are met."""
        self._class_changes[computed_class] = index
        return [code for code, one in self._for_capacity.items() if computed_class not in one.ineligible]

    def capacity_changed(self, index: int) -> None:
        """Record a change that concerns all nodes."""
        self._capacity_change = index

    def for_capacity(self) -> list[int]:
        """The conditions that free capacity on some node meets."""
        return list(self._for_capacity)

    def key_changed(self, key: str, index: int, now: int) -> list[int]:
        """Record a change to a quota or volume. Returns the conditions that are met."""
        changes = self._key_changes
        changes.pop(key, None)
        changes[key] = (index, now)
        while now - changes[oldest := next(iter(changes))][1] > CHANGE_MEMORY:
            del changes[oldest]
        return list(self._by_key.get(key, ()))

    def last_change(self, condition: Condition) -> int:
        """The index of the latest change that meets a condition (R-717)."""
        indexes = [self._key_changes[key][0] for key in condition.keys if key in self._key_changes]
        if condition.needs_capacity:
            indexes.append(self._capacity_change)
            indexes += (index for name, index in self._class_changes.items() if name not in condition.ineligible)
        return max(indexes, default=0)
