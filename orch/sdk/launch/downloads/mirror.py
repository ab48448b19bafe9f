"""Brings a directory from one version of a name to another version.

The user's cache remembers what the last download wrote. Only a file that is still as it was written is replaced or
removed without a copy. Without that memory, every differing file counts as the user's own.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from orch.common.run_data.transfer import Source
from orch.core.run_data.manifest import Entry, Kind
from orch.core.run_data.stored_trees import Tree
from orch.core.run_data.tree import ancestors
from orch.model.run_data.owners import VersionOwner
from orch.sdk.launch import user_cache
from orch.sdk.launch.downloads.checkout import decoded, digest_of_entry
from orch.sdk.launch.downloads.download import download
from orch.sdk.launch.transfers import parents

_KIND: Final = "data-downloads"
_REMEMBERED_SECONDS: Final = 2 * 365 * 24 * 3600


def update_directory(
    directory: Path,
    namespace: str,
    version: VersionOwner,
    source: Source,
    entries: Mapping[str, Entry],
    warn: Callable[[str], None],
) -> list[str]:
    """Write a version of the namespace's data, and return the names of its files. Raises: OrchError."""
    key = os.fsencode(f"{namespace}/{version.name} {os.path.realpath(directory)}")
    remembered = msgspec.msgpack.decode(user_cache.load(_KIND, key) or b"\x80", type=dict[bytes, bytes])
    earlier = {decoded(path): digest for path, digest in remembered.items()}
    directories = {parent for path in entries for parent in parents(path)}
    written = {path: _replacing(entry, earlier.get(path, b"")) for path, entry in entries.items()}
    removed = {
        path: Entry(b"", Kind.FILE if digest else Kind.DIRECTORY, digest=digest, uploaded_digest=digest)
        for path, digest in earlier.items()
        if not (path in directories or path in entries) or (digest and _is_directory(path, entries))
    }
    names = download(version, Tree(written, deleted=removed), source, directory, warn)
    digests = {entry.path: digest_of_entry(entry) for entry in entries.values()}
    digests |= dict.fromkeys(ancestors(digests), b"")
    user_cache.save(_KIND, key, msgspec.msgpack.encode(digests), unused_seconds=_REMEMBERED_SECONDS)
    return names


def _replacing(entry: Entry, earlier_digest: bytes) -> Entry:
    """The entry, which may replace a file with this digest. A copy of every entry would take much memory."""
    return entry if entry.uploaded_digest == earlier_digest else replace(entry, uploaded_digest=earlier_digest)


def _is_directory(path: str, entries: Mapping[str, Entry]) -> bool:
    return path not in entries or entries[path].kind is Kind.DIRECTORY
