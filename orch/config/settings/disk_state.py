"""Reads the state from a server's directory, for checks that run without that server."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from orch.common.storage.snapshots import SnapshotStore
from orch.common.storage.wal import WriteAheadLog
from orch.core.raft.messages import EntryKind
from orch.core.state.snapshot import Snapshot
from orch.core.state.snapshots.archive import before_log, load
from orch.model.command import StateRestore
from orch.model.encoding.codec import decode_command
from orch.model.errors import UserError


def read_state(directory: Path) -> Snapshot:
    """The snapshot plus the whole log: the saved commit index may lag behind an acknowledged write."""
    with WriteAheadLog(directory / "log") as log:
        saved = log.recovered
    index = saved.snapshot.index
    store = load(SnapshotStore(directory / "snapshots").load(index)) if index > 1 else before_log()
    for entry in saved.entries:
        if entry.kind is not EntryKind.NORMAL or not entry.data:
            continue
        command = decode_command(entry.data)
        with suppress(UserError):  # the servers rejected this command too
            if isinstance(command, StateRestore) and command.parts:
                store = store.after_restore(entry.index + store.offset, command)
            else:
                store.apply(entry.index + store.offset, command)
    return store.snapshot()
