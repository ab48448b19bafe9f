"""Constraints, affinities and spreads."""

from typing import ClassVar

from orch.model.document import Document, Items
from orch.model.values import NIL


class Constraint(Document):
    """A condition that a node must meet. Each side is `${attr.x}`, `${node.x}`, `${meta.x}` or a literal string."""

    OMIT_EMPTY: ClassVar[frozenset[str]] = frozenset()

    left_target: str = ""
    right_target: str = ""
    operand: str = ""


class Affinity(Document):
    """A soft constraint, with a `weight` from -100 (avoid) to 100 (prefer)."""

    left_target: str = ""
    right_target: str = ""
    operand: str = ""
    weight: int = 0


class SpreadTarget(Document):
    """The percentage of allocations to place on nodes that have this attribute value."""

    value: str = ""
    percent: int = 0


class Spread(Document):
    """Spreads allocations over the values of a node attribute: by target percentages, or evenly without targets."""

    attribute: str = ""
    weight: int = 0
    spread_target: Items[SpreadTarget] = NIL
