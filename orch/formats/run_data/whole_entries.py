"""Up to level 6, an entry of a kept worker's call log contains its arguments, its outcomes and their output.

A leader of release 0.6.0 looks nowhere else, so entries are written in that form while such a leader is possible.
"""

from __future__ import annotations

from typing import Final

SPLIT_LEVEL: Final = 7
"""The first feature level at which an entry's contents are blobs of their own."""


def needs_whole_entries(level: int) -> bool:
    return level < SPLIT_LEVEL
