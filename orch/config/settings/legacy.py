"""Infers settings from the state of a server whose directory has no stored settings (release 79be533 wrote none)."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.common.storage.snapshots import SnapshotStore
from orch.common.storage.wal import WriteAheadLog
from orch.config.files.layers import ACL, TLS, Setting, invalid_value
from orch.core.raft.messages import EntryKind
from orch.core.state.snapshot import Snapshot
from orch.core.state.snapshots.archive import load
from orch.core.state.store import StateStore
from orch.model.command import StateRestore
from orch.model.encoding.codec import decode_command
from orch.model.errors import UserError
from orch.model.nodes.node import AGENT_ATTRIBUTE, DOWN

SOURCE: Final = "inferred from existing data"


def infer_settings(server_dir: str) -> dict[str, Setting]:
    """ACLs if they were bootstrapped, and what all node records agree on. The server must not be running.

    Raises: StorageError.
    """
    state = read_state(Path(server_dir))
    values = {ACL: "1"} if state.acl_bootstrap_index() else {}
    nodes = [node for node in state.nodes() if AGENT_ATTRIBUTE in node.attributes]
    nodes = [node for node in nodes if node.status != DOWN] or nodes
    if any(node.tls_enabled for node in nodes):
        values[TLS] = "1"
    candidates = {
        "datacenter": {node.datacenter for node in nodes},
        "node_class": {node.node_class for node in nodes},
        "node_pool": {node.node_pool for node in nodes},
        "http_port": {node.http_addr.rpartition(":")[2] for node in nodes},
        "option.driver.raw_exec.enable": {"1" if "raw_exec" in node.drivers else "" for node in nodes},
    }
    for key, found in candidates.items():
        if len(found) == 1 and (value := found.pop()) and not invalid_value(key, value):
            values[key] = value
    return {key: Setting(value=value, source=SOURCE) for key, value in values.items()}


def read_state(directory: Path) -> Snapshot:
    """The snapshot plus the whole log: the saved commit index may lag behind an acknowledged write."""
    with WriteAheadLog(directory / "log") as log:
        saved = log.recovered
    index = saved.snapshot.index
    store = load(SnapshotStore(directory / "snapshots").load(index)) if index > 1 else StateStore()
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
