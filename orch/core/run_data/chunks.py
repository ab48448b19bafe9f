"""The name and the stored form of a chunk.

The name is the BLAKE3 digest of the content. The stored form is the content itself, or a Zstandard frame if that saves
enough. The digest tells the two apart, so the stored form needs no header, and the content no copy.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import zstandard
from blake3 import blake3

Buffer: TypeAlias = bytes | memoryview

CHUNK_BYTES: Final = 8 << 20
SMALL_BYTES: Final = 256 << 10
"""A chunk of at most this size may travel in a control message."""
INLINE_BYTES: Final = 1024
"""Content of at most this size is a part of its record."""
SAMPLE_BYTES: Final = 16 << 10
SAMPLES: Final = 4
WORTHWHILE: Final = 0.85
"""Floating-point weights shrink by less than this ratio, which does not pay for the CPU time."""


def digest_of(content: Buffer) -> bytes:
    """The name of a chunk with this content."""
    return blake3(content).digest()


def encode(content: bytes) -> bytes:
    """The stored form, which is never longer than the content."""
    if len(content) > SMALL_BYTES:
        starts = range(0, len(content), len(content) // SAMPLES)
        sample = b"".join(content[start : start + SAMPLE_BYTES] for start in starts)
        if len(zstandard.compress(sample, 1)) > WORTHWHILE * len(sample):
            return content
    frame = zstandard.compress(content, 1)
    return frame if len(frame) <= WORTHWHILE * len(content) else content


def decode[B: Buffer](digest: bytes, stored: B) -> B | bytes | None:
    """The content of a stored form; None if that is not the chunk with this digest."""
    if digest_of(stored) == digest:
        return stored
    try:
        if not 0 < zstandard.frame_content_size(stored) <= CHUNK_BYTES:
            return None
        content = zstandard.ZstdDecompressor().decompress(stored, allow_extra_data=False)
    except zstandard.ZstdError:
        return None
    return content if digest_of(content) == digest else None
