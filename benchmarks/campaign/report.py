"""The counts of one or more runs, and the outage for each kind of fault."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from statistics import median
from typing import Final

import msgspec

REPORT_FILE: Final = "report.json"
COLUMNS: Final = (
    "Fault", "Count", "No writes, s", "All hosts write after, s", "Whole after, s", "Ray restarts", "Tasks replaced",
    "Load",
)  # fmt: skip


class Outcome(msgspec.Struct, frozen=True):
    """What one fault did. Times are seconds."""

    fault: str
    seconds: int
    hosts: list[str]
    outages: list[tuple[float, float]]
    """The offset from the fault's start and the length of each time in which no host acknowledged a write."""
    rejoined_after: float | None
    """From the end of the fault until every host had acknowledged a write."""
    whole_after: float | None
    """From the end of the fault; None if the cluster did not recover."""
    last_problem: str
    tasks_replaced: list[str]
    """The hosts on which the service's task ended."""
    ray_restarted: list[str]
    load: float


class Report(msgspec.Struct, frozen=True):
    """One run."""

    seed: int
    outcomes: list[Outcome]
    counts: dict[str, int]
    violations: list[str]


def _spread(values: Sequence[float]) -> str:
    if len(values) < 2:
        return f"{values[0]:.1f}" if values else "never"
    return f"{median(values):.1f} (at most {max(values):.1f})"


def render(reports: Sequence[Report], *, by_kind: bool = False) -> str:
    """A Markdown table with the medians for each fault or kind of fault, then the counts and the violations."""
    by_fault: dict[str, list[Outcome]] = defaultdict(list)
    counts: Counter[str] = Counter()
    for report in reports:
        counts.update({"faults": len(report.outcomes), **report.counts})
        for outcome in report.outcomes:
            by_fault[outcome.fault.partition(":")[0] if by_kind else outcome.fault].append(outcome)
    rows = [COLUMNS, ("---",) * len(COLUMNS)]
    for fault, outcomes in sorted(by_fault.items()):
        rows.append(
            (
                f"`{fault}` for {', '.join(map(str, sorted({one.seconds for one in outcomes})))} s",
                str(len(outcomes)),
                _spread([sum(length for _, length in one.outages) for one in outcomes]),
                _spread([one.rejoined_after for one in outcomes if one.rejoined_after is not None]),
                _spread([one.whole_after for one in outcomes if one.whole_after is not None]),
                str(sum(len(one.ray_restarted) for one in outcomes)),
                str(sum(len(one.tasks_replaced) for one in outcomes)),
                f"{max(one.load for one in outcomes):.0f}",
            )
        )
    violations = [f"VIOLATION (seed {report.seed}): {text}" for report in reports for text in report.violations]
    totals = ", ".join(f"{name}: {number}" for name, number in counts.items())
    return "\n".join([*(f"| {' | '.join(row)} |" for row in rows), "", totals, *(violations or ["No violations."])])
