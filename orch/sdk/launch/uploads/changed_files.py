"""Compares a directory with what a run has got of it, and writes the difference for `orch/task/receiving.py`."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Final

from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import file_digest
from orch.sdk.launch import user_cache
from orch.sdk.launch.transfers import Meter, parents
from orch.sdk.launch.uploads import upload_index
from orch.sdk.launch.uploads.project_files import Tree, link_target, mode_of
from orch.sdk.launch.uploads.run_origin import file_version
from orch.task import layout, receiving

CACHE: Final = "versions"
_NOT_UPLOADED: Final[receiving.Known] = {"version": receiving.ABSENT}


def versions_of(tree: Tree) -> dict[str, str]:
    """The version of each name. Only the files that have changed since the last call are read. Raises: OSError."""
    remembered = _remembered(tree)
    settled = {name: known for name, known in remembered.items() if tuple(known[0]) == tree.files.get(name)}
    versions = {name: version for name, (_, version) in settled.items()}
    unread = {name: stamp for name, stamp in tree.files.items() if name not in settled}
    with Meter("Comparing files", sum(stamp[0] for stamp in unread.values())) as meter:
        for name, stamp in unread.items():
            now = time.time_ns()
            file = _File(f"{tree.root}/{name}")
            for block in file.blocks():
                meter.advance(len(block))
            versions[name] = file.version
            if upload_index.is_settled(stamp, now):
                settled[name] = (stamp, file.version)
    if settled.keys() & unread.keys():
        user_cache.save(CACHE, os.fsencode(tree.root), json.dumps(settled).encode())
    versions |= dict.fromkeys(tree.directories, receiving.DIRECTORY)
    return versions | {name: f"{receiving.LINK}:{link_target(tree, name)}" for name in tree.links}


def _remembered(tree: Tree) -> Mapping[str, tuple[tuple[int, ...], str]]:
    """Stamps and versions. At first, the upload's index knows the large files."""
    with suppress(ValueError):
        remembered: dict[str, tuple[tuple[int, ...], str]] = json.loads(user_cache.load(CACHE, os.fsencode(tree.root)))
        return remembered
    return {
        os.fsdecode(entry.path).removeprefix(f"{layout.CODE}/"): (stamp, file_version(entry.digest, entry.mode))
        for group in upload_index.load(tree.root)
        for entry, stamp in group
    }


class _File:
    """Once its blocks are read, `version` and `mode` describe those blocks, even if the file changes meanwhile."""

    def __init__(self, path: str) -> None:
        self._path = path
        self.version = ""
        self.mode = 0

    def blocks(self) -> Iterator[bytes]:
        digests = []
        with open(self._path, "rb") as file:
            self.mode = mode_of(file.fileno(), os.fstat(file.fileno()))
            while block := file.read(CHUNK_BYTES):
                digests.append(digest_of(block))
                yield block
        self.version = file_version(file_digest(digests), self.mode)


def changes(tree: Tree, local: Mapping[str, str], remote: Mapping[str, str]) -> dict[str, str]:
    """The new version of each name that differs. A file that exists here, but is no longer chosen, stays in the run."""
    changed = {name: version for name, version in local.items() if remote.get(name) != version}
    for name in remote.keys() - local.keys():
        if remote[name] == receiving.ABSENT:
            continue
        is_below_link = any(parent in tree.links for parent in parents(name))
        if is_below_link or not (_exists(f"{tree.root}/{name}") or tree.would_exclude(name)):
            changed[name] = receiving.ABSENT
    return changed


def _exists(path: str) -> bool:
    """Raises: OSError, since an error is no deletion."""
    try:
        os.lstat(path)
    except FileNotFoundError, NotADirectoryError:
        return False
    return True


def messages(
    tree: Tree,
    changed: Mapping[str, str],
    uploaded: Mapping[str, receiving.Known],
    keep_in: str,
    advance: Callable[[int], None],
) -> Iterator[bytes]:
    """All that the client sends. Raises: OSError."""
    for name, version in sorted(changed.items()):
        change: receiving.Change = {
            "name": name,
            "version": version,
            "mode": 0,
            "uploaded": uploaded.get(name, _NOT_UPLOADED),
        }
        if name in tree.files:
            file = _File(f"{tree.root}/{name}")
            for block in file.blocks():
                yield _line({"bytes": len(block)}) + block
                advance(len(block))
            change["version"], change["mode"] = file.version, file.mode
        yield _line(change)
    yield _line({"keep_in": keep_in})


def _line(message: Mapping[str, object]) -> bytes:
    return json.dumps(message).encode() + b"\n"
