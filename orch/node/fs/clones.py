"""Copies files, and shares their blocks where the file system can."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from io import BufferedWriter, FileIO

from orch.model.util.sizes import MIB


def clone(original: FileIO, copy: BufferedWriter, size: int, advance: Callable[[int], None]) -> None:
    """Copy a file. Where the file system can, as XFS and Btrfs do, the copy shares the blocks until they change."""
    done = 0
    try:
        while hasattr(os, "copy_file_range") and done < size:
            if not (count := os.copy_file_range(original.fileno(), copy.fileno(), 256 * MIB)):
                break
            done += count
            advance(count)
    except OSError as error:
        if error.errno not in (errno.EXDEV, errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP, errno.EPERM):
            raise
    while block := original.read(8 * MIB):
        copy.write(block)
        advance(len(block))
