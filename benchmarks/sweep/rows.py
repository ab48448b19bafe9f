"""A row of the sweep, its measurement in turns, and the table of all rows."""

from __future__ import annotations

import math
import shutil
import statistics
import time
import traceback
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from benchmarks.support import note

Action = Callable[[], object]
ROW_SECONDS: Final = 10.0
"""A row starts no further turn after this time."""

DURABLE: Final = "orch syncs each write to its log; the peer keeps it in memory"
REMOTE: Final = "orch submits, places and isolates a task, and stores its result; the peer works locally"
STARTS_PYTHON: Final = "orch's command starts Python"


class Elapsed(float):
    """The seconds that an action has measured itself, which count in place of the action's duration."""


class Row(NamedTuple):
    """One comparison. Each action does `per` operations, and the table shows one."""

    name: str
    size: str
    ours: Action
    peer: str
    theirs: Action
    per: int = 1
    before: Action | None = None
    """Prepares each turn, and is not timed."""
    warms_up: bool = False
    """Whether a first turn fills caches or starts workers, and does not count."""
    is_single: bool = False
    """Whether the actions can run only once."""
    needs: tuple[str, ...] = ()
    """Programs on the PATH."""
    extra_work: str = ""
    """What orch does and the peer does not, if that explains the ratio."""


class Times(NamedTuple):
    """Seconds for one operation."""

    wall: float
    cpu: float


class Result(NamedTuple):
    """A line of the table. Without times, the row has failed or was not run, and `remark` has the reason."""

    section: str
    name: str
    size: str = ""
    peer: str = ""
    times: tuple[Times, Times] | None = None
    remark: str = ""
    has_failed: bool = False

    @property
    def ratio(self) -> float:
        """orch's time over the peer's. A failure ranks above every ratio, and a row that was not run below."""
        if self.times is None:
            return math.inf if self.has_failed else -math.inf
        return self.times[0].wall / self.times[1].wall


def obstacle(programs: Iterable[str]) -> str:
    """The remark for rows that need these programs; empty if all are installed."""
    missing = [name for name in programs if shutil.which(name) is None]
    return f"not run: the PATH has no {' and no '.join(missing)}" if missing else ""


def failure(result: Result, error: BaseException) -> Result:
    """Print the traceback, and keep the error's end for the table."""
    note("".join(traceback.format_exception(error)))
    reason = " ".join(f"{type(error).__name__}: {error}".split())[-200:]
    return result._replace(remark=f"failed: {reason}", has_failed=True)


def measure(section: str, row: Row, runs: int, cpu_seconds: Callable[[], float]) -> Result:
    """Time both sides in turns. Every other turn begins with orch."""
    result = Result(section, row.name, row.size, row.peer)
    if reason := obstacle(row.needs):
        return result._replace(remark=reason)

    def turn(order: Iterable[int]) -> list[Times]:
        if row.before is not None:
            row.before()
        times = {side: _timed((row.ours, row.theirs)[side], row.per, cpu_seconds) for side in order}
        return [times[0], times[1]]

    try:
        if row.warms_up:
            turn((0, 1))
        end, turns = time.monotonic() + ROW_SECONDS, [turn((1, 0))]
        while len(turns) < runs and not row.is_single and time.monotonic() < end:
            turns.append(turn((0, 1) if len(turns) % 2 else (1, 0)))
    except Exception as error:  # one broken feature must not hide the other rows
        return failure(result, error)
    ours, theirs = (Times(*map(statistics.median, zip(*side, strict=True))) for side in zip(*turns, strict=True))
    return result._replace(times=(ours, theirs), remark=row.extra_work)


def _timed(action: Action, per: int, cpu_seconds: Callable[[], float]) -> Times:
    cpu, began = cpu_seconds(), time.perf_counter()
    own = action()
    wall = own if isinstance(own, Elapsed) else time.perf_counter() - began
    return Times(wall / per, (cpu_seconds() - cpu) / per)


def table(results: Iterable[Result]) -> str:
    """Markdown, with the worst row first."""
    heading = "| orch / peer | Section | What | Input | orch | CPU | Peer | Peer's time | CPU | Note |"
    ordered = sorted(results, key=lambda one: one.ratio, reverse=True)
    return "\n".join((heading, "|--:|---|---|---|--:|--:|---|--:|--:|---|", *map(line, ordered)))


def line(result: Result) -> str:
    """One line of the table."""
    ours, theirs = ([_duration(one) for one in side] for side in result.times) if result.times else [["", ""]] * 2
    ratio = f"{result.ratio:.2f}" if result.times else ""
    cells = (ratio, result.section, result.name, result.size, *ours, result.peer, *theirs, result.remark)
    return f"| {' | '.join(cell.replace('|', '\\|') for cell in cells)} |"


def _duration(seconds: float) -> str:
    return f"{seconds:.2f} s" if round(seconds, 3) >= 1 else f"{seconds * 1e3:.3g} ms"
