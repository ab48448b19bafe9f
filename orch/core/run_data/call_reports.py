"""Finds outcomes in a call log, for a reader's cursor and for a single call.

A *report* is an entry with outcomes. A pool's older reports are merged into a few large blobs
(`server/run_data/log_compaction.py`), which take their place here.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import final

from msgspec.structs import replace

from orch.core.run_data.call_blobs import entry_of
from orch.model.runs.calls import LogEntry, Outcome, Report


def report_of(name: str, outcomes: Iterable[Outcome]) -> Report:
    calls = [outcome.call for outcome in outcomes]
    return Report(name=name, lowest=min(calls, default=0), highest=max(calls, default=-1))


def merged_outcomes(entry: LogEntry) -> tuple[Outcome, ...]:
    """The entry's outcomes, which no longer need the entry's own `output`."""
    first, *rest = entry.outcomes
    return replace(first, output=first.output or entry.output), *rest


@final
class Reports:
    """In the order of the log, so the merged reports come first."""

    def __init__(self, reports: Iterable[Report] = ()) -> None:
        self.all: list[Report] = []
        self.merged = 0
        """The number of merged reports."""
        self._positions: dict[str, int] = {}
        for report in reports:
            self.add(report)

    def add(self, report: Report) -> None:
        self.all.append(report)
        last_entry = entry_of(report.name)
        self._positions[last_entry] = len(self.all)
        self.merged += last_entry != report.name

    def position_after(self, cursor: str) -> int:
        """How many reports a reader may skip who has read up to this name. An unknown name starts over."""
        position = self._positions.get(entry_of(cursor))
        if position is not None:
            return position
        containing = bisect_left(self.all, cursor, hi=self.merged, key=attrgetter("name"))
        return containing if containing < self.merged else 0

    def may_have(self, call: int) -> Iterator[str]:
        """The names of the reports that may have the call's outcome, the newest first."""
        return (report.name for report in reversed(self.all) if report.lowest <= call <= report.highest)

    def with_merged(self, merged: Sequence[Report], count: int) -> tuple[Report, ...]:
        """All reports, with `merged` in place of the first `count` that are not merged yet."""
        return *self.all[: self.merged], *merged, *self.all[self.merged + count :]
