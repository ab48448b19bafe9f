"""Lets the ranks of a gang agree on one moment, the *cut*, at which they all take a generation.

Each rank polls the `Coordinator` with its state. Once a generation is wanted and all ranks are between saves, the
coordinator begins a *round*, which has three barriers:

1. `JOINED`: all ranks know of the round, so that the next steps follow each other closely.
2. `LISTED`: all ranks have listed their files.
3. `CONFIRMED`: all ranks have listed again, and have found that only logs and new outputs have changed.

Every other file therefore had its listed state at the second barrier. The ranks then upload, and commit under the
round's number.

Example: rank 0 lists its shard of step 10. Its program then saves step 20, and so does that of rank 1, which lists only
now. Rank 0 finds its shard changed in its second listing, and leaves. The round is cancelled, so no generation mixes
the two steps.

A rank whose files do not hold still pauses its task from the first barrier until its files are copied. Once a rank has
declared a save, the next round waits for the declarations of all ranks.

The coordinator keeps nothing durable. A new leader knows no round, so the ranks leave theirs and start another round.
A rank that has exited commits under `FINAL_NUMBER` without a round, and later rounds repeat that record.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final, final

from msgspec.structs import replace

from orch.core.run_data.protocol import CutOrder, CutReport, Stage
from orch.model.run_data.stored import FINAL_NUMBER, DataRecord, JobKey, Part
from orch.model.values import MINUTE

EXPIRY: Final = 10 * MINUTE
"""How long an unheard gang is remembered, and how long a round may take. A rank with very many files reports rarely."""


@dataclass
class _Gang:
    """What the coordinator knows about one attempt of one gang. Times are in ns."""

    heard_at: int = 0
    waiting: dict[int, CutReport] = field(default_factory=dict)
    """Each rank's last report since the last round began."""
    number: int = 0
    """The number of the current round, or else of the last round."""
    began_at: int = 0
    is_declared: bool = False
    stages: dict[int, Stage] = field(default_factory=dict)
    """How far each rank of the current round is; empty without a round."""


@final
class Coordinator:
    """Runs the rounds of all gangs on one leader (stateful). A task outside a gang has a coordinator of its own."""

    def __init__(self) -> None:
        self._gangs: dict[tuple[JobKey, str, int], _Gang] = {}
        self._pruned_at = 0

    def report(self, report: CutReport, records: Iterable[DataRecord], *, now: int) -> CutOrder:
        """Tell a rank what to do next. `records` are the job's committed records, and `now` is the wall clock in ns."""
        part = report.part
        gang = self._gang((report.job, part.slot, part.attempt), now)
        committed = _records_of_attempt(records, part)
        if _is_round_broken(gang, report, _exited_ranks(committed), now):
            gang.stages = {}

        if report.stage is Stage.WAITING:
            order = _next_round(report, committed, now, into=gang)
            return replace(order, stored_number=_stored_number(committed, part.ranks))

        is_in_current_round = part.number == gang.number and part.rank in gang.stages
        if not is_in_current_round:
            return CutOrder()  # an order without a number makes the rank leave its round
        gang.stages[part.rank] = max(gang.stages[part.rank], report.stage)
        return _progress(gang, part.rank, committed)

    def _gang(self, key: tuple[JobKey, str, int], now: int) -> _Gang:
        if abs(now - self._pruned_at) > EXPIRY:  # the wall clock may be set back
            self._pruned_at = now
            self._gangs = {other: gang for other, gang in self._gangs.items() if now - gang.heard_at < EXPIRY}
        gang = self._gangs.setdefault(key, _Gang())
        gang.heard_at = now
        return gang


def _records_of_attempt(records: Iterable[DataRecord], part: Part) -> dict[Part, DataRecord]:
    """What the ranks of this part's gang have committed in this attempt."""
    return {
        record.part: record
        for record in records
        if record.part is not None and (record.part.slot, record.part.attempt) == (part.slot, part.attempt)
    }


def _exited_ranks(committed: Iterable[Part]) -> set[int]:
    return {part.rank for part in committed if part.number == FINAL_NUMBER}


def _is_round_broken(gang: _Gang, report: CutReport, exited: set[int], now: int) -> bool:
    """Whether the current round can no longer pass its last barrier."""
    unconfirmed = {rank for rank, stage in gang.stages.items() if stage < Stage.CONFIRMED}
    if not unconfirmed:
        return False  # the cut is made, and a slower rank must still be able to learn that
    has_reporter_left = report.stage is Stage.WAITING and report.part.number >= gang.number
    awaits_exited_rank = not unconfirmed.isdisjoint(exited)
    has_expired = now - gang.began_at > EXPIRY
    return has_reporter_left or awaits_exited_rank or has_expired


def _next_round(report: CutReport, committed: dict[Part, DataRecord], now: int, *, into: _Gang) -> CutOrder:
    """Respond to a rank that is in no round, and begin a round once all ranks are ready."""
    part = report.part
    stage = into.stages.get(part.rank)
    if stage is Stage.WAITING:  # another rank's report has begun a round, which this rank has yet to join
        return _invitation(into)
    if stage in (Stage.JOINED, Stage.LISTED) and part.number < into.number:
        into.stages = {}  # the rank has forgotten the round, so its agent has restarted
    into.waiting[part.rank] = report

    exited = _exited_ranks(committed)
    running = [rank for rank in range(part.ranks) if rank not in exited]
    reports = {rank: into.waiting[rank] for rank in running if rank in into.waiting}
    is_declared = any(other.is_declared for other in reports.values())
    if is_declared:
        # A declared generation needs the declaration of every rank, and does not wait for the interval.
        is_wanted = True
        ready = {rank for rank, other in reports.items() if other.is_declared}
    else:
        is_behind = _is_behind(list(committed), part.ranks)
        is_wanted = any(other.is_due and (other.has_changes or is_behind) for other in reports.values())
        ready = {rank for rank, other in reports.items() if other.is_ready}
    awaited = [rank for rank in running if rank not in ready]
    if awaited or not is_wanted:
        return CutOrder(
            is_wanted=is_wanted,
            awaited_rank=min(awaited, default=None),
            is_declared=is_declared,
            is_idle=len(reports) == len(running),
        )

    # A number is the time in microseconds, but above all known numbers: an earlier leader's clock may have been ahead.
    committed_numbers = [other.number for other in committed if other.number != FINAL_NUMBER]
    reported_numbers = [other.part.number for other in reports.values()]
    into.number = 1 + max(now // 1000, into.number, *committed_numbers, *reported_numbers)
    into.began_at = now
    into.is_declared = is_declared
    into.stages = dict.fromkeys(running, Stage.WAITING)
    into.waiting = {}
    return _invitation(into)


def _invitation(gang: _Gang) -> CutOrder:
    """The order to join the current round."""
    return CutOrder(number=gang.number, is_wanted=True, is_declared=gang.is_declared)


def _stored_number(parts: Iterable[Part], ranks: int) -> int:
    """The number of the newest round that all ranks have committed; 0 if there is none."""
    counts = Counter(part.number for part in parts if part.number != FINAL_NUMBER)
    return max((number for number, count in counts.items() if count == ranks), default=0)


def _progress(gang: _Gang, rank: int, committed: dict[Part, DataRecord]) -> CutOrder:
    """Tell a rank of the current round which barrier all ranks have reached."""
    common_stage = min(gang.stages.values())
    repeated = []
    # A generation needs a part of every rank, so the lowest running rank also commits those of the exited ranks.
    if common_stage is Stage.CONFIRMED and rank == min(gang.stages):
        for part, record in committed.items():
            if part.number == FINAL_NUMBER and part.rank not in gang.stages:
                renumbered = replace(part, number=gang.number)
                repeated.append(replace(record, name=renumbered.name, part=renumbered))
    return CutOrder(number=gang.number, stage=common_stage, is_wanted=True, repeated=tuple(repeated))


def _is_behind(parts: list[Part], ranks: int) -> bool:
    """Whether a rank has committed files that no complete generation has. That rank reports no changes any more."""
    counts = Counter(part.number for part in parts)
    newest_complete = max((number for number, count in counts.items() if count == ranks), default=-1)
    # The record of an exit has the highest number, even when a complete generation has repeated that record.
    repeated_exits = {part.rank for part in parts if part.number == newest_complete and part.is_final}
    return any(part.number > newest_complete and part.rank not in repeated_exits for part in parts)
