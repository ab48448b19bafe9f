"""Compares the generations that were downloaded or restored with the log of `trainer.py`."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import NamedTuple


class Reading(NamedTuple):
    """A generation, as the stamps of its shards, and a time at which the generation had been read."""

    time: int
    stamps: tuple[int, ...]


@dataclass
class Attempt:
    """What the ranks of one attempt have logged."""

    starts: list[Reading] = field(default_factory=list)
    saves: defaultdict[int, dict[int, float]] = field(default_factory=lambda: defaultdict(dict))
    """For each rank and stamp, when the save had ended."""

    def had(self, stamps: Sequence[int]) -> bool:
        """Whether the ranks had these shards at one moment."""
        for rank, stamp in enumerate(stamps):
            if stamp != self.starts[0].stamps[rank] and stamp not in self.saves[rank]:
                return False
            if any(later > stamp and ended < max(stamps) for later, ended in self.saves[rank].items()):
                return False
        return True


def attempts_of(log: Sequence[Sequence[str]]) -> list[Attempt]:
    """An attempt that a snapshot restore starts again counts as another attempt."""
    attempts: defaultdict[tuple[str, int], Attempt] = defaultdict(Attempt)
    starts: Counter[tuple[str, int]] = Counter()
    for event, name, *numbers in log:
        rank, time, *stamps = map(int, numbers)
        starts[name, rank] += event == "start"
        attempt = attempts[name, starts[name, rank]]
        if event == "start":
            attempt.starts.append(Reading(time, tuple(stamps)))
        elif event == "saving":
            attempt.saves[rank][time] = inf
        else:
            attempt.saves[rank][max(attempt.saves[rank])] = time
    return list(attempts.values())


def generation_violations(attempts: Sequence[Attempt], downloads: Sequence[Reading]) -> Iterator[str]:
    """Every generation is of one moment, and nobody gets an older generation than an earlier download got."""
    for attempt in attempts:
        if len(restored := {start.stamps for start in attempt.starts}) > 1:
            yield f"the ranks of one attempt restored different generations: {sorted(restored)}"
    readings = sorted([*downloads, *(attempt.starts[0] for attempt in attempts)])
    for stamps in dict.fromkeys(reading.stamps for reading in readings):
        writers = [attempt for attempt in attempts if attempt.starts[0].stamps != stamps]
        if any(stamps) and not any(attempt.had(stamps) for attempt in writers):
            yield f"the generation {stamps} is mixed or damaged"
    downloaded = set(downloads)
    newest: tuple[int, ...] = (0,)
    for reading in readings:
        if max(reading.stamps) < max(newest):
            yield f"the generation {newest} is lost: {reading.stamps} was read at {reading.time}"
        if reading in downloaded:
            newest = reading.stamps
