"""`operator client-state` and `operator raft info|logs|state`: read a data directory offline.

Each command reads a copy, so it is safe on the directory of a running server or node.
"""

from __future__ import annotations

import json
import shutil
import sqlite3
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from orch.cli.command import Call, command, option, switch
from orch.cli.display.render import pairs
from orch.cli.failure import Failure
from orch.model.errors import OrchError, UserError

if TYPE_CHECKING:
    from orch.common.interfaces import Recovered
    from orch.core.raft.messages import Entry
    from orch.model.command_base import Command

LOG: Final = "log"
NODE_FILE: Final = "node.db"


@contextmanager
def _copied(directory: Path, name: str) -> Iterator[Path]:
    """A temporary copy of one entry of a data directory. Raises: Failure if the entry is missing."""
    source = directory / name
    with tempfile.TemporaryDirectory(prefix="orch-disk-") as place:
        target = Path(place, name)
        try:
            if source.is_dir():
                shutil.copytree(source, target, ignore=lambda _, names: {one for one in names if one == "spare"})
            else:
                address = f"{source.absolute().as_uri()}?mode=ro"
                with closing(sqlite3.connect(address, uri=True)) as old, closing(sqlite3.connect(target)) as new:
                    old.backup(new)
            yield target
        except (OSError, sqlite3.Error, shutil.Error) as error:
            what = "server" if name == LOG else "node"
            raise Failure(
                f"Error: cannot read {source}: is {directory} the data directory of a {what}? ({error})"
            ) from None


@command("<path>", takes=(1, 1), is_remote=False)
def client_state(call: Call) -> None:
    """Print the allocations in a node's data directory as JSON.

    Reads a copy, so the node may be running.
    """
    from orch.common.storage.node_db import NodeDatabase
    from orch.model.allocs.alloc import Allocation
    from orch.model.encoding.codec import to_json
    from orch.node.state.run_state import RunState

    with _copied(Path(call.args[0]), NODE_FILE) as copy:
        database = NodeDatabase(copy)
        try:
            allocs, runs = database.read("alloc", Allocation), database.read("run", RunState)
        finally:
            database.close()
    identity = Path(call.args[0], "client-id")
    shown = {
        "NodeID": identity.read_text("utf-8").strip() if identity.exists() else "",
        "Allocations": {
            key: {"Alloc": to_json(alloc), "Tasks": to_json(runs.get(key, RunState()))} for key, alloc in allocs.items()
        },
    }
    call.say(json.dumps(shown))


def _recovered(directory: Path) -> Recovered:
    """The Raft log in a server's data directory. Raises: Failure."""
    from orch.common.storage.replay import replay

    with _copied(directory, LOG) as copy:
        try:
            return replay(copy).recovered
        except OrchError as error:
            raise Failure(
                f"Error: cannot read the log: {str(error).replace(str(copy), str(directory / LOG))}"
            ) from error


@command("<path>", takes=(1, 1), is_remote=False)
def raft_info(call: Call) -> None:
    """Summarize the Raft log in a server's data directory.

    Reads a copy, so the server may be running.
    """
    found = _recovered(Path(call.args[0]))
    last = found.entries[-1] if found.entries else None
    facts = [
        ("Path", Path(call.args[0]) / LOG),
        ("Length", len(found.entries)),
        ("First Index", found.entries[0].index if found.entries else "<none>"),
        ("Last Index", last.index if last else "<none>"),
        ("Last Term", last.term if last else found.snapshot.term),
        ("Snapshot Index", found.snapshot.index),
        ("Current Term", found.hard_state.term),
        ("Voted For", found.hard_state.vote or "<none>"),
        ("Commit Index", found.hard_state.commit),
    ]
    call.say(pairs(facts))


@command(
    "<path>",
    switch("pretty", "Indent the JSON of each log entry."),
    takes=(1, 1),
    is_remote=False,
)
def raft_logs(call: Call) -> None:
    """Print the Raft log in a data directory as JSON lines.

    Reads a copy, so the server may be running.
    """
    from orch.model.encoding.codec import to_json

    for entry in _recovered(Path(call.args[0])).entries:
        shown: dict[str, object] = {"Index": entry.index, "Term": entry.term, "Type": entry.kind.name}
        command = _command_of(entry)
        if command is not None:
            shown |= {"MsgType": type(command).__name__, "Body": to_json(command)}
        call.say(json.dumps(shown, indent=2 if call.on("pretty") else None))


def _command_of(entry: Entry) -> Command | None:
    """The state machine command in a log entry; None for Raft's own entries."""
    from orch.core.raft.messages import EntryKind
    from orch.model.encoding.codec import decode_command

    return decode_command(entry.data) if entry.kind is EntryKind.NORMAL and entry.data else None


@command(
    "[options] <path>",
    option(
        "last-index",
        "Last log index to apply. Zero or a negative number counts back from the end of the log.",
        0,
        "index",
    ),
    takes=(1, 1),
    is_remote=False,
)
def raft_state(call: Call) -> None:
    """Replay a data directory and print the state as JSON.

    Applies the snapshot and the committed log entries, unless -last-index says otherwise.
    """
    from orch.common.storage.snapshots import SnapshotStore
    from orch.core.state.snapshots.archive import before_log, load
    from orch.model.command import StateRestore

    directory = Path(call.args[0])
    found = _recovered(directory)
    store = before_log()
    if found.snapshot.index and (directory / "snapshots").is_dir():
        with _copied(directory, "snapshots") as copy:
            known = SnapshotStore(copy)
            store = load(known.load(found.snapshot.index)) if found.snapshot.index in known.indexes() else store
    for entry in found.entries:
        command = _command_of(entry) if entry.index <= _end(call, found) else None
        if isinstance(command, StateRestore) and command.parts:
            store = store.after_restore(entry.index + store.offset, command)
        elif command is not None:
            try:
                store.apply(entry.index + store.offset, command)
            except UserError:
                continue  # the servers rejected the entry too
    view = store.snapshot()
    call.say(tables_text({name: list(view.rows(name).values()) for name in view.table_names()}))


def _end(call: Call, found: Recovered) -> int:
    """The index of the last log entry to apply."""
    if not call.has("last-index"):
        return found.hard_state.commit
    wanted = call.number("last-index")
    return wanted if wanted > 0 else (found.entries[-1].index if found.entries else 0) + wanted


def tables_text(tables: Mapping[str, list[Any]]) -> str:
    """Rows of tables as JSON; empty tables are left out."""
    from orch.model.encoding.codec import to_json

    return json.dumps({name: to_json(rows) for name, rows in sorted(tables.items()) if rows})
