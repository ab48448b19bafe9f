"""The object that tells a store from an empty mount point or a mistyped prefix, and names the store's owner.

A stored marker may name no owner.
"""

from __future__ import annotations

import re
from typing import Final

NAME: Final = "orch-run-data"
TAKE_OVER: Final = "orch operator run-data take-over"
_OWNER: Final = re.compile(rb"^Owner: ([\w-]{1,64})\r?$", re.MULTILINE)


def encode(owner: str, content: str = "Run data") -> bytes:
    return f"{content} of an orch cluster.\nOwner: {owner}\n".encode()


def owner_in(content: bytes) -> str | None:
    """None without a marker, and empty for a marker that names no owner."""
    if not content:
        return None
    match = _OWNER.search(content)
    return match[1].decode() if match else ""


def describe(owner: str) -> str:
    """The owner as a message names it."""
    return f"cluster {owner}" if owner else "a cluster of release 0.4.0"


def rejection(url: str, owner: str | None, cluster: str) -> str:
    """Why a cluster must not change a store that has this owner; empty for the owner itself."""
    if owner == cluster:
        return ""
    if owner is None:
        return (
            f"the run data store {url} lacks its file {NAME}: mount the store, or correct run_data.url. "
            f"If the data is gone for good, or will come from a backup, run `{TAKE_OVER}`"
        )
    other = describe(owner)
    return (
        f"the run data store {url} belongs to {other}, so this cluster ({cluster}) does not write or delete there: "
        f"give this cluster its own run_data.url. If no other cluster uses the store any more, run `{TAKE_OVER}`"
    )
