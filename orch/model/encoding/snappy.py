"""The Snappy block format, in which clients of Nomad's API expect the payload of a dispatched job."""

from __future__ import annotations

from typing import Final

import cramjam

MAX_RATIO: Final = 22
"""No valid block grows more: the densest element takes 3 bytes for 64."""


def wrap(data: bytes) -> bytes:
    """Compress data to a Snappy block."""
    return bytes(cramjam.snappy.compress_raw(data))


def unwrap(block: bytes) -> bytes:
    """Decompress a Snappy block. Raises: ValueError if the block is corrupt."""
    try:
        declared = cramjam.snappy.decompress_raw_len(block)
        if declared > MAX_RATIO * len(block):  # the library would allocate that much before it reads the block
            raise ValueError(f"the payload declares {declared} bytes, which its {len(block)} bytes cannot hold")
        return bytes(cramjam.snappy.decompress_raw(block))
    except cramjam.DecompressionError as error:
        raise ValueError(f"the payload is corrupt: {error}") from None
