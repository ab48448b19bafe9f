"""How the actors tune Python's cyclic collector and glibc's allocator. `ORCH_MEMORY_TUNING=off` leaves both alone.

A collection takes time in proportion to the objects that it examines, and all tenants share a server's loop. Small
young generations bound the frequent collections. A full collection examines the whole state, so requests may not set
its pace.

An allocation's runner contains reference cycles and lives long, so only a full collection frees the runner. With the
actors' thresholds, Python would start that collection only after many thousands of allocations.

A server also hides large jobs from the collector, and a scheduler hides its view of the cluster. After a node has
fetched run data, glibc keeps up to 16 MiB of free memory in each thread's arena, which later fetches reuse.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
import logging
import math
import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Set
from contextlib import contextmanager, suppress
from functools import cache
from typing import Final, final

import psutil

from orch.common.platform import LINUX

SWITCH: Final = "ORCH_MEMORY_TUNING"
YOUNG: Final = (10_000, 2)
"""The thresholds of the young generations, which then hold at most about 40,000 objects."""
OLD: Final = 500
"""The threshold of a full collection: about 20 million new objects."""
NEVER: Final = 1 << 30
FULL_SECONDS: Final = 600.0
"""The shortest time between two full collections."""
CHECK_SECONDS: Final = 0.5
IDLE_SHARE: Final = 0.2
"""Counting young objects takes a millisecond, so a server counts only after working for this share of a period."""
PERIOD: Final = 2.0
MIN_REMOVED: Final = 100
MANY_REMOVED: Final = 1_000
TRIM_GROWTH: Final = 16 << 20
"""Bytes by which a server grows before it frees pages again."""
GARBAGE_SHARE: Final = 0.25
"""Python's allocator rarely returns memory, so the process keeps the size of its peak, garbage included."""
LARGE_BUFFER: Final = 512 << 10
"""A server returns freed buffers from this size on to the kernel, except during a transfer, which that would slow."""
LARGEST_KEPT: Final = 16 << 20
TRANSFER_FAULTS: Final = 40_000
"""Page faults in a second, as from about 50 MiB of run data."""
TRANSFER_SECONDS: Final = 30.0
INGRESS_YOUNG: Final = 10_000
"""With Python's default, the objects of a few open requests would start a collection."""
READ_BUFFERS_ON_HEAP: Final = {"MALLOC_MMAP_THRESHOLD_": str(1 << 20), "MALLOC_TRIM_THRESHOLD_": str(4 << 20)}
"""asyncio allocates 256 KiB for each read, which glibc would map and unmap every time."""
_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3
_kept_size: Final[list[int]] = []
"""The last argument of `keep_buffers`, if any, because glibc does not tell its thresholds."""


@cache
def is_on() -> bool:
    """Whether this process is tuned. Actors inherit the variable from their host's raylet."""
    value = os.environ.get(SWITCH) or "on"
    if value not in ("on", "off"):
        logging.getLogger("orch").warning("%s is %r, and must be on or off; memory tuning stays on", SWITCH, value)
    return value != "off"


def proxy_environment() -> dict[str, str]:
    """The variables that tune an ingress or a relay, which inherits no environment."""
    return READ_BUFFERS_ON_HEAP if is_on() else {SWITCH: "off"}


# --- the collector ---------------------------------------------------------------------------------------------------


def calm_collector() -> None:
    """For every actor: collect less often, because actors create few cycles. Loaded modules are never garbage."""
    if is_on():
        freeze_heap()
        gc.set_threshold(50_000, 20, 20)


def calm_ingress() -> None:
    """As `calm_collector`, for the ingress."""
    if is_on():
        gc.freeze()
        gc.set_threshold(INGRESS_YOUNG)


def freeze_heap(*, thaws: bool = False) -> None:
    """Exempt all present objects from later collections. With `thaws`, objects that were exempt may be garbage now."""
    if is_on():
        if thaws:
            gc.unfreeze()
        gc.collect()
        gc.freeze()


@final
class Pacer:
    """A callback for `gc.callbacks` (stateful)."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock, self._full_at = clock, clock()

    def __call__(self, phase: str, info: dict[str, int]) -> None:
        if phase == "stop":
            if info["generation"] == len(YOUNG):
                self._full_at = self._clock()
            gc.set_threshold(*YOUNG, OLD if self._clock() - self._full_at >= FULL_SECONDS else NEVER)


def bound_young(period: float = CHECK_SECONDS, counted_at: float = -math.inf) -> None:
    """Collect the young generations whenever they are overdue, for as long as the running loop lives.

    Python's threshold counts new objects minus freed objects, so records that replace older records never reach it.
    `counted_at` is the process's CPU time at the last count.
    """
    now = time.process_time()
    is_idle = now - counted_at < IDLE_SHARE * period
    asyncio.get_running_loop().call_later(period, bound_young, period, counted_at if is_idle else now)
    if is_idle:
        return
    # No other thread runs inside this call. A thread could not resize a tuple while the list refers to the tuple.
    if sum(map(len, map(gc.get_objects, (0,)))) > 2 * YOUNG[0]:
        gc.collect(1)


@cache
def freeze_modules() -> None:
    """Exempt an actor's imports from collections. Call before any state is loaded; later calls do nothing."""
    if is_on():
        gc.freeze()


@contextmanager
def importing() -> Iterator[None]:
    """Speed up an actor's imports: modules are never garbage, so a collection during or after them finds nothing."""
    is_paused = is_on() and gc.isenabled()
    if is_paused:
        gc.disable()
    try:
        yield
        freeze_modules()
    finally:
        if is_paused:
            gc.enable()


def shorten_pauses() -> None:
    """Set this process's collector up for a server. Call on the server's loop."""
    if not is_on():
        return
    gc.set_threshold(*YOUNG, NEVER)
    if not any(isinstance(one, Pacer) for one in gc.callbacks):  # a server that cannot start yet retries
        gc.callbacks.append(Pacer())
        bound_young()


# --- returning memory ------------------------------------------------------------------------------------------------


async def reclaim(alloc_ids: Callable[[], Set[str]], period: float = PERIOD) -> None:
    """Collect garbage when the removed allocations reach a share of the rest, which bounds the cost per allocation.

    A periodic check may hold a list of removed runners during that collection. So collect again whenever the number of
    allocations has doubled, or the new runners would need their memory beside that garbage.
    """
    known = alloc_ids()
    removed = 0
    after_collection = len(known)
    while is_on():
        await asyncio.sleep(period)
        before, known = known, alloc_ids()
        removed += len(before - known)
        has_doubled = len(known) >= 2 * max(after_collection, MIN_REMOVED)
        if has_doubled or removed >= max(MIN_REMOVED, len(known) * GARBAGE_SHARE) or (removed and not known):
            removed = 0
            after_collection = len(known)
            gc.collect()
            _trim_heap()


async def shrink_server(
    count: Callable[[], int], compact_log: Callable[[], Awaitable[None]], period: float = PERIOD
) -> None:
    """Once most allocations are removed and their `count` no longer falls, drop their log entries and free pages.

    Pages are also freed as the process grows: Python's objects cannot reuse the memory of compacted log entries.
    """
    peak = now = count()
    trimmed = _resident()
    while True:
        await asyncio.sleep(period)
        before, now = now, count()
        peak = max(peak, now)
        if now >= before and peak - now >= max(MANY_REMOVED, now):
            peak = now
            await compact_log()
        elif (size := _resident()) < trimmed + TRIM_GROWTH:
            trimmed = min(trimmed, size)
            continue
        await asyncio.to_thread(_trim_heap)
        trimmed = _resident()


async def release_large_buffers() -> None:
    """Return the pages of a large buffer to the kernel when the buffer is freed, except during large transfers.

    By default, glibc lets each thread's heap end with free space of twice the largest buffer so far, such as a
    snapshot, and `malloc_trim` leaves that space alone. A server would grow until each thread had held such a buffer.
    But fresh pages for every chunk of run data cost much CPU, so many page faults suspend the rule.
    """
    while LINUX and is_on():
        keep_buffers(LARGE_BUFFER)
        before = now = _page_faults()
        while now - before < TRANSFER_FAULTS:
            await asyncio.sleep(1.0)
            before, now = now, _page_faults()
        keep_buffers(LARGEST_KEPT)
        await asyncio.sleep(TRANSFER_SECONDS)


def keep_buffers(size: int) -> None:
    """Let glibc reuse the pages of freed buffers up to this size."""
    _kept_size[:] = [size]
    _call_glibc("mallopt", _M_MMAP_THRESHOLD, size)
    _call_glibc("mallopt", _M_TRIM_THRESHOLD, 2 * size)


@contextmanager
def unkept_buffers() -> Iterator[None]:
    """Large buffers that are made in this short block return to the kernel when freed, even during a transfer.

    Slow work that makes a large buffer now and then, on any thread, would otherwise grow the heap of every thread.
    """
    if _kept_size:
        _call_glibc("mallopt", _M_MMAP_THRESHOLD, LARGE_BUFFER)
    try:
        yield
    finally:
        if _kept_size:
            _call_glibc("mallopt", _M_MMAP_THRESHOLD, _kept_size[0])


def _page_faults() -> int:
    if sys.platform != "linux":
        return 0
    import resource

    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt


def _resident() -> int:
    return int(psutil.Process().memory_info().rss)


def _trim_heap() -> None:
    """Return the free pages of glibc's heaps to the kernel."""
    _call_glibc("malloc_trim", 0)


def _call_glibc(function: str, *arguments: int) -> None:
    if LINUX and is_on():
        with suppress(AttributeError, OSError):  # another C library
            getattr(ctypes.CDLL(None), function)(*arguments)
