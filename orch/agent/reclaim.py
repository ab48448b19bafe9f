"""Frees the memory of the allocations that a node agent or a server has removed.

An allocation's runner contains reference cycles and lives long, so only a full garbage collection frees the runner.
With the actors' thresholds, Python would start a full collection after many thousands of allocations.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
import sys
from collections.abc import Awaitable, Callable, Set
from contextlib import suppress
from typing import Final

import psutil

from orch.platform import LINUX

PERIOD: Final = 2.0
MIN_REMOVED: Final = 100
MANY_REMOVED: Final = 1_000
TRIM_GROWTH: Final = 16 << 20
"""Bytes by which a server grows before it frees pages again."""
GARBAGE_SHARE: Final = 0.25
"""Python's allocator rarely returns memory, so the process keeps the size of its peak, garbage included."""
LARGE_BUFFER: Final = 512 << 10
LARGEST_KEPT: Final = 16 << 20
TRANSFER_FAULTS: Final = 40_000
"""Page faults in a second, as from about 50 MiB of run data."""
TRANSFER_SECONDS: Final = 30.0
_M_TRIM_THRESHOLD: Final = -1
_M_MMAP_THRESHOLD: Final = -3


async def reclaim(alloc_ids: Callable[[], Set[str]], period: float = PERIOD) -> None:
    """Collect garbage when the removed allocations reach a share of the rest, which bounds the cost per allocation.

    A periodic check may hold a list of removed runners during that collection. So collect again whenever the number of
    allocations has doubled, or the new runners would need their memory beside that garbage.
    """
    known = alloc_ids()
    removed = 0
    after_collection = len(known)
    while True:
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
    while LINUX:
        keep_buffers(LARGE_BUFFER)
        before = now = _page_faults()
        while now - before < TRANSFER_FAULTS:
            await asyncio.sleep(1.0)
            before, now = now, _page_faults()
        keep_buffers(LARGEST_KEPT)
        await asyncio.sleep(TRANSFER_SECONDS)


def keep_buffers(size: int) -> None:
    """Let glibc reuse the pages of freed buffers up to this size."""
    _call_glibc("mallopt", _M_MMAP_THRESHOLD, size)
    _call_glibc("mallopt", _M_TRIM_THRESHOLD, 2 * size)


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
    if LINUX:
        with suppress(AttributeError, OSError):  # another C library
            getattr(ctypes.CDLL(None), function)(*arguments)
