"""Searches for seeds that violate an invariant. With mutants, it measures how well the simulator finds bugs."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass
from typing import Final, Protocol

from orch.sim.checkers import Violation
from orch.sim.planted import Mutant
from orch.sim.story import Story


class AnyOptions(Protocol):
    """The parameters of a run; `skipped` holds the numbers of the faults to leave out."""

    @property
    def seed(self) -> int: ...

    @property
    def skipped(self) -> frozenset[int]: ...


MOST_FAULTS: Final = 64
"""How many of a run's first faults shrinking tries to skip."""


@dataclass(frozen=True, slots=True)
class Kind[Options: AnyOptions]:
    """One type of simulation: how its runs are generated, executed and minimized."""

    name: str
    draw: Callable[[int], Options]
    run: Callable[[Options, Story | None], object]
    """Execute a run and return its statistics, recording a trace if given. Raises `Violation`."""
    simpler: Callable[[Options], Iterator[Options]]
    """Simplified variants of the options, the largest simplification first."""
    skip: Callable[[Options, frozenset[int]], Options]
    """Returns the options with the given faults skipped."""
    mutants: tuple[Mutant, ...]
    """Injected bugs that the checkers must find."""

    def violation_of(self, options: Options) -> Violation | None:
        """Run once, and return the violation, if any."""
        try:
            self.run(options, None)
        except Violation as violation:
            return violation
        return None


@dataclass(frozen=True, slots=True)
class Hunt:
    """The result of a search. `seed` is None if no violation was found."""

    runs: int
    cpu_s: float
    seed: int | None = None
    violation: str = ""


def hunt[Options: AnyOptions](
    kind: Kind[Options], seeds: Iterable[int], *, mutant: Mutant | None = None, limit_s: float = float("inf")
) -> Hunt:
    """Run `seeds` until one violates an invariant or the CPU budget is spent."""
    began, runs = time.process_time(), 0
    with mutant.planted() if mutant else nullcontext():
        for seed in seeds:
            if time.process_time() - began > limit_s:
                break
            runs += 1
            if violation := kind.violation_of(kind.draw(seed)):
                return Hunt(runs, time.process_time() - began, seed, str(violation))
    return Hunt(runs, time.process_time() - began)


def shrink[Options: AnyOptions](
    kind: Kind[Options], options: Options, rule: str, *, limit_s: float = float("inf")
) -> Options:
    """The simplest options found that still violate `rule`: a milder network, a shorter run and fewer faults."""
    end = time.process_time() + limit_s

    def still_breaks(simpler: Options) -> bool:
        if time.process_time() > end:
            return False
        violation = kind.violation_of(simpler)
        return violation is not None and violation.rule == rule

    while (calmer := next(filter(still_breaks, kind.simpler(options)), None)) is not None:
        options = calmer
    size = MOST_FAULTS // 2
    while size:  # halves first, then quarters, down to single faults
        for first in range(0, MOST_FAULTS, size):
            skipped = options.skipped | frozenset(range(first, first + size))
            if skipped != options.skipped and still_breaks(simpler := kind.skip(options, skipped)):
                options = simpler
        size //= 2
    return options
