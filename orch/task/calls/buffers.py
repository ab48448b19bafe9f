"""Memory for large arguments and results. Faults of small pages cost more than the copy that fills those pages."""

from __future__ import annotations

import sys
from contextlib import suppress

LARGE_BYTES = 8 << 20
"""The allocator often has used pages for less."""


def large_buffer(size: int) -> memoryview:
    """Writable, and in huge pages where the system has them."""
    if sys.platform != "linux":
        return memoryview(bytearray(size))
    import mmap  # most calls do without

    memory = mmap.mmap(-1, size, mmap.MAP_PRIVATE)
    with suppress(OSError):  # a kernel without huge pages
        memory.madvise(mmap.MADV_HUGEPAGE)
    return memoryview(memory)
