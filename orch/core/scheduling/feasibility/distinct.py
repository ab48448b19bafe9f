"""Constraints about a job's other allocations: distinct_hosts and distinct_property (R-524, R-525)."""

from __future__ import annotations

import re
from dataclasses import dataclass

import numpy as np

from orch.core.scheduling.ask import Ask
from orch.core.scheduling.feasibility.attribute import parse_bool
from orch.core.scheduling.feasibility.constraint import DISTINCT_HOSTS, DISTINCT_PROPERTY
from orch.core.scheduling.feasibility.property_set import PropertySet
from orch.core.scheduling.ranking.score import Neighbours
from orch.core.scheduling.views.arrays import Bools, Ints
from orch.core.scheduling.views.overlay import Overlay
from orch.model.jobs.constraint import Constraint


@dataclass(frozen=True)
class DistinctHosts:
    """At most one allocation per node, of the group or of the whole job."""

    neighbours: Neighbours

    def taken_rows(self) -> list[int]:
        """The rows that already have such an allocation."""
        return list(self.neighbours.counts)

    def reason(self, row: int) -> str:
        """Why a row is not allowed; empty if it is allowed."""
        return DISTINCT_HOSTS if row in self.neighbours.counts else ""


@dataclass(frozen=True)
class DistinctProperty:
    """At most `limit` allocations on all nodes that share a value. `problem` is set if the limit is invalid."""

    uses: PropertySet
    limit: int
    problem: str = ""

    def left(self) -> Ints:
        """The remaining uses of each value. The last element, for nodes without the property, allows none."""
        left: Ints = np.append(np.maximum(self.limit - self.uses.use, 0), 0)
        return np.zeros_like(left) if self.problem else left

    def allowed(self) -> Bools:
        """Rows whose value may be used once more."""
        result: Bools = (self.left() > 0)[self.uses.codes]
        return result

    def reason(self, row: int) -> str:
        """Why a row is not allowed; empty if it is allowed."""
        code = self.uses.codes[row]
        if self.problem:
            return self.problem
        if code < 0:
            return f'missing property "{self.uses.attribute}"'
        name, count = self.uses.names[code], self.uses.use[code]
        if count < self.limit:
            return ""
        return f"distinct_property: {self.uses.attribute}={name} used by {count} allocs"


def distinct_rules(
    overlay: Overlay, ask: Ask, *, is_system: bool
) -> tuple[DistinctHosts | None, tuple[DistinctProperty, ...]]:
    """The rules of the job and the group. System jobs ignore distinct_hosts (R-502)."""
    if not (ask.job.constraints or ask.group.constraints):
        return None, ()
    hosts = None
    if not is_system:
        of_job, of_group = (wants_distinct_hosts(items) for items in (ask.job.constraints, ask.group.constraints))
        if of_job or of_group:
            hosts = DistinctHosts(Neighbours(overlay, None if of_job else ask.group.name))
    properties = [
        _property_rule(overlay, item, group)
        for items, group in ((ask.job.constraints, None), (ask.group.constraints, ask.group.name))
        for item in items
        if item.operand == DISTINCT_PROPERTY
    ]
    return hosts, tuple(properties)


def wants_distinct_hosts(constraints: tuple[Constraint, ...]) -> bool:
    """The first distinct_hosts constraint decides. Only a value that parses as false disables it."""
    first = next((item for item in constraints if item.operand == DISTINCT_HOSTS), None)
    return first is not None and parse_bool(first.right_target) is not False


def _property_rule(overlay: Overlay, constraint: Constraint, group: str | None) -> DistinctProperty:
    uses = PropertySet(overlay, constraint.left_target, group=group)
    text = constraint.right_target
    if text and re.fullmatch("[0-9]{1,19}", text) is None:
        return DistinctProperty(uses, 0, f'the value of distinct_property must be a whole number, not "{text}"')
    return DistinctProperty(uses, int(text) if text else 1)
