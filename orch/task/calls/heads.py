"""The head of a call's outcome: a line with the data's checksum and the blobs that hold the data, or else the data.

A blob is named whole, or as `NAME.START.END` for a range of its bytes.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable


def _checksum(data: bytes | bytearray) -> str:
    return f"part-{hashlib.sha256(data).hexdigest()}"


def inline(data: bytes | bytearray) -> bytes:
    return f"{_checksum(data)}\n".encode() + data


def stored(data: bytes | bytearray, blob: str) -> bytes:
    return f"{_checksum(data)} {blob}\n".encode()


def join(head: bytes, get: Callable[[str], bytes]) -> bytes:
    """The data of a head. Raises: ValueError if it is damaged."""
    line, _, rest = head.partition(b"\n")
    checksum, *names = line.decode("ascii").split(" ")
    data = b"".join(map(get, names)) if names else rest
    if _checksum(data) != checksum:
        raise ValueError("the stored data does not match its checksum")
    return data
