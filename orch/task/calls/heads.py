"""The head of a call's outcome: a line with the data's checksum and the blobs that hold the data, or else the data.

A blob is named whole, or as `NAME.START.END` for a range of its bytes. If a map's call has written files, the line
ends with `@NAME`: the blob of a manifest that has those files below the call's number.
"""

from __future__ import annotations

import hashlib
import io
from collections.abc import Callable, Iterable, Iterator, Sequence

CANCELLED = "the call was cancelled"
"""The error of a call that its caller has cancelled."""
_PREFIX = "part-"
_FILES = b" @"


def inline(data: bytes | bytearray) -> bytes:
    return f"{_PREFIX}{hashlib.sha256(data).hexdigest()}\n".encode() + data


def stored(sha256: str, blob: str) -> bytes:
    """The head of the data with this digest."""
    return f"{_PREFIX}{sha256} {blob}\n".encode()


def in_parts(blobs: Sequence[tuple[str, bytes | memoryview]]) -> bytes:
    """The head of the data that these blobs have together. Each blob is a name with its content."""
    digest = hashlib.sha256()
    for _, content in blobs:
        digest.update(content)
    return stored(digest.hexdigest(), " ".join(name for name, _ in blobs))


def with_files(head: bytes, blob: str) -> bytes:
    line, _, data = head.partition(b"\n")
    return line + _FILES + f"{blob}\n".encode() + data


def is_inline(head: bytes) -> bool:
    """Whether reading the data needs no blob."""
    return b" " not in head.partition(b"\n")[0].partition(_FILES)[0]


def inline_data(head: bytes) -> bytes:
    """Unchecked, and empty if the data is in blobs."""
    return head.partition(b"\n")[2]


def files_blob(head: bytes) -> str:
    """Empty for a call without files."""
    return head.partition(b"\n")[0].partition(_FILES)[2].decode("ascii", "replace")


def parts(head: bytes, get_all: Callable[[Sequence[str]], Iterator[bytes]]) -> Iterator[bytes]:
    """The data of a head, one blob at a time. Raises: ValueError after the last part, if the data is damaged."""
    line, _, rest = head.partition(b"\n")
    checksum, *names = line.partition(_FILES)[0].decode("ascii").split(" ")
    digest = hashlib.sha256()
    for part in get_all(names) if names else [rest]:
        digest.update(part)
        yield part
    if _PREFIX + digest.hexdigest() != checksum:
        raise ValueError("the stored data does not match its checksum")


def join(head: bytes, get: Callable[[str], Iterable[bytes]]) -> bytes:
    """The data of a head. `get` gives a blob in pieces, which are checked as they come. Raises: ValueError."""
    buffer = io.BytesIO()
    for part in parts(head, lambda names: (piece for name in names for piece in get(name))):
        buffer.write(part)
    return buffer.getvalue()
