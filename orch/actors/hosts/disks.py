"""Creates, inspects and archives server directories. These functions run on the server's host.

A server never starts on an empty directory by itself: it may have voted before its disk was lost, and would vote
again. The launcher prepares the directory first, so an unprepared directory means a lost disk.
"""

from __future__ import annotations

import os
import shutil
import time
from pathlib import Path
from typing import Final

import msgspec

from orch.common.platform import disk
from orch.common.storage.data_dir import (
    IDENTITY_FILE,
    Identity,
    claim_directory,
    lock_directory,
    own_directory,
    read_identity,
    write_file,
)
from orch.common.storage.level_file import store_level
from orch.common.storage.snapshots import SnapshotStore
from orch.common.storage.wal import WriteAheadLog
from orch.core.raft.config import first_state
from orch.core.raft.messages import ConfState, Entry, EntryKind, SnapshotMeta
from orch.model.errors import StorageError
from orch.model.record import Record

FOUNDING_FILE: Final = "founding"
"""Exists in the first server's directory until all servers of a new cluster are prepared."""
END_SECONDS: Final = 10.0
"""How long a server that was stopped may still lock its log."""
POLL_INTERVAL: Final = 0.02


class Found(Record):
    """The content of a host's data directory: its server's identity, and whether it has node data."""

    server: Identity | None = None
    is_founding: bool = False
    was_node: bool = False


def inspect_directories(server_dir: str, node_dir: str) -> Found:
    """Inspect this host's directories. Raises: StorageError for a damaged identity file."""
    directory = Path(server_dir)
    return Found(
        server=read_identity(directory),
        is_founding=(directory / FOUNDING_FILE).exists(),
        was_node=Path(node_dir).exists(),
    )


def prepare(server_dir: str, identity: Identity, is_founder: bool = False) -> Identity:
    """Create a server directory with an empty log. Returns its identity, which a concurrent call may have set.

    The first server's directory decides which of two concurrently created clusters wins.
    """
    directory = own_directory(server_dir, mode=0o700)
    lock = lock_directory(directory)
    try:
        existing = read_identity(directory)
        if existing is not None:
            return existing
        if (directory / "log").exists():
            shutil.rmtree(directory / "log")  # left by an interrupted preparation; it has no entries
        with WriteAheadLog(directory / "log") as log:
            if identity.voters:
                log.mark_snapshot(first_state(identity.voters).snapshot.meta)
                log.sync()
        if is_founder:
            write_file(directory / FOUNDING_FILE, b"")
        store_level(directory, 0)
        write_file(directory / IDENTITY_FILE, msgspec.json.encode(identity) + b"\n")
        return identity
    finally:
        os.close(lock)


def finish_founding(server_dir: str) -> None:
    """Record that all servers of the new cluster are prepared."""
    directory = Path(server_dir)
    (directory / FOUNDING_FILE).unlink(missing_ok=True)
    disk.sync_directory(directory)


def archive_directory(server_dir: str, patience: float = END_SECONDS) -> str:
    """Rename a removed server's directory, and return the new name. Nothing is deleted.

    Raises: StorageError when the server still runs after `patience` seconds.
    """
    directory = Path(server_dir)
    _wait_until_free(directory / "log", patience)
    identity = read_identity(directory)
    if not directory.exists():
        return ""
    name = f"{directory.name}.left-{identity.server_id if identity else 'unknown'}"
    archived = directory.with_name(name)
    number = 1
    while archived.exists():
        number += 1
        archived = directory.with_name(f"{name}-{number}")
    directory.rename(archived)
    disk.sync_directory(directory.parent)
    return str(archived)


def _wait_until_free(log: Path, timeout: float) -> None:
    """Wait until a stopped server has released its log. Raises: StorageError."""
    deadline = time.monotonic() + timeout
    while log.exists():
        try:
            os.close(lock_directory(log))
            return
        except StorageError:
            if time.monotonic() > deadline:
                raise
            time.sleep(POLL_INTERVAL)


def recover(server_dir: str, server_id: int, conf: ConfState) -> tuple[int, int]:
    """Replace the Raft peer set of a stopped server. Returns the term and index of its last entry.

    The state, the log and the server's vote stay as they are; only membership changes in the log become no-ops. The
    old log is kept. Raises: StorageError when the server still runs, or its directory is damaged.
    """
    directory = Path(server_dir)
    check_prepared(server_dir, server_id, "")
    snapshots = SnapshotStore(directory / "snapshots")
    beside = directory / "log.recovered"
    shutil.rmtree(beside, ignore_errors=True)
    with WriteAheadLog(directory / "log") as old, WriteAheadLog(beside) as new:
        saved = old.recovered
        meta = SnapshotMeta(saved.snapshot.index, saved.snapshot.term, conf)
        if meta.index > 1:
            snapshots.save(meta, list(snapshots.load(meta.index)))
        entries = tuple(one if one.kind is EntryKind.NORMAL else Entry(one.term, one.index) for one in saved.entries)
        new.mark_snapshot(meta)
        new.append(saved.hard_state, entries)
        new.sync()
    number = 1
    while (kept := directory / f"log.before-recovery-{number}").exists():
        number += 1
    (directory / "log").rename(kept)
    beside.rename(directory / "log")
    disk.sync_directory(directory)
    last = entries[-1] if entries else Entry(meta.term, meta.index)
    return last.term, last.index


def check_prepared(server_dir: str, server_id: int, cluster_id: str) -> Identity:
    """The directory's identity. Raises: DiskLost if it is empty, StorageError if it is another server's."""
    directory = Path(server_dir)
    if read_identity(directory) is None or not any((directory / "log").glob("*.log")):
        raise DiskLost(
            f"the directory {directory} of server {server_id} is empty: its disk was lost, or is not mounted. "
            "It must not vote under its old id; a new server will replace it on this host"
        )
    return claim_directory(directory, Identity(server_id=server_id, cluster_id=cluster_id))


class DiskLost(StorageError):
    """A server's directory is empty."""
