"""Serves the run data of items to the worker of an array or a map, which cannot reach the store itself.

An *item* is one index of an array, or one call of a map. A worker is a task that runs many items in turn.

The hook learns of an item in two ways. The worker sends *requests*, for example to restore a checkpoint. And the
worker's *mark*, a file, names the running item, so that a short item costs the node nothing. From the mark the hook
knows whose checkpoint to store at each poll, and whose files to store when the worker exits during an item.

Requests and responses are framed as those of `results.py`, and are JSON. The worker is not trusted.
`task/items/item_space.py` is the worker's side, and `core/run_data/items.py` has the decisions.
"""

from __future__ import annotations

import json
import os
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path
from typing import Final, Literal, final

import msgspec
from msgspec.structs import replace

from orch.common.run_data.remote import Remote
from orch.common.run_data.wire import receive_exactly
from orch.core.lifecycle.restart import ExitResult
from orch.core.run_data import items, tree
from orch.core.run_data.items import Item
from orch.core.run_data.lineage import Ending, Lineage
from orch.core.run_data.manifest import Kind
from orch.model.errors import BadRequest, DataLost, DiskFull, OrchError
from orch.model.runs.kinds import has_items
from orch.node.processes.freezer import Freezer
from orch.node.run_data.host.scanner import Cursor, walk
from orch.node.run_data.tasks import declarations, storer
from orch.node.run_data.tasks.declared import keeps_all
from orch.node.run_data.tasks.item_data import ItemData, list_spool, other_files
from orch.node.run_data.tasks.item_mark import IDLE, KILLED, MARK_FILE, Mark, checked_path, decoded, read_mark
from orch.node.run_data.tasks.item_saves import ItemSaves, ItemStart
from orch.node.run_data.tasks.polls import StorePolls
from orch.node.run_data.tasks.publishing import LinkedInputs
from orch.node.run_data.tasks.snapshot import FileChanged
from orch.node.run_data.tasks.transfers import Transfer
from orch.node.state.context import TaskContext, TaskControl
from orch.node.task_hooks.base import Watch
from orch.node.task_hooks.results import WorkerSocketHook
from orch.node.task_hooks.run_data import ending_of, gives_up_storing
from orch.task.pasting import shell_command

MAX_REQUEST_BYTES: Final = 8 << 20
"""Bounds the agent's memory. The worker splits longer lists of paths (`FETCHED_FILES` in `item_space.py`)."""


class _Request(msgspec.Struct, frozen=True):
    """What a worker asks of the node. The fields after `paths` are for the actions on a checkpoint.

    | Action | When the worker asks |
    |---|---|
    | `describe` | at its start, to learn which files are the upload's |
    | `restore_upload` | an item has changed uploaded files, which the next item needs as they were |
    | `restore_checkpoint` | before an item that has a stored checkpoint |
    | `retry_checkpoint` | between two attempts of an item that has a save |
    | `store_attempt` | between two attempts of an item that starts over, if the first has written files |
    | `store_checkpoint` | after an item's last attempt |
    | `store_outputs` | a directory has the outputs of a batch of items |
    """

    action: Literal[
        "describe",
        "restore_upload",
        "restore_checkpoint",
        "retry_checkpoint",
        "store_attempt",
        "store_checkpoint",
        "store_outputs",
    ]
    paths: tuple[str, ...] = ()
    position: int = 0
    """The item's place in the call log."""
    index: int = 0
    """The item's number for the user, as in `Item.number`."""
    ending: Ending = "deliberate"
    """How the item's attempt has ended."""
    files: tuple[str, ...] = ()
    """What a failed attempt has written outside the checkpoint."""
    is_optional: bool = False
    """The item needs no stored checkpoint. But if a poll has stored a save, the final files must replace that save."""


@final
class ItemsHook(WorkerSocketHook):
    """Serves the items' run data to the workers of arrays and maps."""

    SOCKET = "secrets/items.sock"

    def __init__(self, context: TaskContext) -> None:
        super().__init__(context)
        self._lock = threading.Lock()
        """Requests, polls and the exit come from three threads, and only one of them may store a checkpoint."""
        self._is_watching = False
        """Whether this agent has started or adopted the task, and so learns of the exit at once."""
        self._polls: StorePolls | None = None
        self._saves: ItemSaves | None = None
        self._finished: Item | None = None
        """The item whose final checkpoint was stored last. The worker's mark still names that item for a moment."""
        self._uploaded: dict[bytes, tuple[int, int]] = {}
        """The size and the modification time of each uploaded file, which tell that file from an item's save."""

    @cached_property
    def _inputs(self) -> LinkedInputs:
        """Resolves the outputs' links into inputs. All items share the object, so an input's manifest is read once."""

        def connect(namespace: str) -> Transfer:
            waiting_text = "The outputs of the items wait for the files of an input"
            # The transfer gives up at its first failure, because the worker asks again.
            return Transfer(self.context, self._notices, waiting_text, gives_up=lambda _: True, namespace=namespace)

        return LinkedInputs(self.context, connect)

    @property
    def is_needed(self) -> bool:
        """Whether the task is the worker of an array or a map."""
        return has_items(self.context.alloc.job)

    def prestart(self) -> None:
        """Before each start: listen, and provide the script with which an item declares a save."""
        self._listen()
        if self.is_needed:
            declarations.Declarations(self.context.files).prepare()

    def restore(self) -> None:
        """After an agent restart: listen again, for the worker that still runs."""
        self._listen()

    def _listen(self) -> None:
        """Open the socket, and put the path of the script that declares a save into the task's environment."""
        super().prestart()
        if self.is_needed:
            self.context.hook_env[declarations.VARIABLE] = declarations.SCRIPT_PATH

    def respond(self, connection: socket.socket, size: int, remote: Remote) -> str:
        """Execute a request. An error that a repetition would meet again is a BadRequest, so the worker gives up."""
        if size > MAX_REQUEST_BYTES:
            raise BadRequest(f"the worker's request has more than {MAX_REQUEST_BYTES} bytes")
        request = decoded(bytes(receive_exactly(connection, size)), _Request)
        try:
            return json.dumps(self._act(request, ItemData(self.context, remote)))
        except (OSError, DataLost, FileChanged) as error:
            raise BadRequest(str(error)) from None

    def _act(self, request: _Request, data: ItemData) -> object:
        paths = list(map(checked_path, request.paths))
        match request.action, paths:
            case "describe", []:
                return self._describe(data)
            case "store_outputs", [directory]:
                return self._store_outputs(directory)
            case "restore_upload", _:
                data.restore_upload(set(paths))
            case "restore_checkpoint", [directory]:
                self._restore_checkpoint(Item(request.position, request.index, directory), data)
            case "retry_checkpoint", [directory]:
                self._retry_checkpoint(Item(request.position, request.index, directory), request.ending, data)
            case "store_attempt", [directory]:
                self._store_attempt(Item(request.position, request.index, directory), request, data)
            case "store_checkpoint", [directory]:
                self._store_checkpoint(Item(request.position, request.index, directory), request, data)
            case _:
                raise BadRequest(f"{request.action} does not take {len(paths)} paths")
        return None

    def _store_outputs(self, directory: bytes) -> str:
        """Wait for room for the items' outputs, and keep as many of their other files as fit."""
        files, others = list_spool(self.context, directory)
        while True:
            try:
                with self._storing("the outputs of its items", is_optional=bool(others.kept)) as transfer:
                    size = sum(status.size for status in (*files.values(), *others.kept.values()))
                    transfer.begin("Storing the outputs of items", size)
                    data = ItemData(self.context, transfer.remote, transfer.advance)
                    return data.store_outputs(directory, files, others, self._inputs)
            except BadRequest, DiskFull:
                if not others.kept:
                    raise
                others = others.halved()

    def _describe(self, data: ItemData) -> dict[str, object]:
        """The uploaded files, and the shared memory that only this task uses."""
        context = self.context
        is_private = items.has_private_ipc(context.task.config, has_own_root=context.has_own_root)
        grants = context.grants.copy().values()  # another thread may add a grant
        mount_paths = [mount.task_path for grant in grants for mount in grant.mounts]
        node_ipc_namespace = ""  # the worker removes segments only if its own namespace is another
        if is_private:
            with suppress(OSError):
                node_ipc_namespace = str(Path("/proc/self/ns/ipc").readlink())
        upload, _ = data.upload()
        self._uploaded = items.stamps_of(entry for entry in upload.entries if entry.kind is Kind.FILE)
        return {
            "uploaded": {os.fsdecode(path): stamp for path, stamp in self._uploaded.items()},
            "owns_shared_memory": is_private and not items.covers_shared_memory(mount_paths),
            "ipc_namespace": node_ipc_namespace,
        }

    def _restore_checkpoint(self, item: Item, data: ItemData) -> None:
        """Write the item's preferred generation into the checkpoint directory, and watch for saves from there on."""
        with self._lock:
            lineage = data.restore_checkpoint(item, self._notices.tell)
            restored = dict(walk(self.context.directory, [item.checkpoint]))
            self._watch_saves(item, ItemStart(restored, lineage))

    def _retry_checkpoint(self, item: Item, ending: Ending, data: ItemData) -> None:
        """Prepare the checkpoint for the next attempt on this worker, which may have to start from an earlier save."""
        exited_at = time.monotonic()
        with self._lock:
            saves = self._saves_of(item)
            lineage = saves.note_exit(ending, open_at_end=(), exited_at=exited_at, was_stopped=False)
            if items.must_store_before_retry(lineage):
                lineage = data.store_checkpoint(item, lineage)
            saves.note_retry(lineage)
        if lineage.should_go_back:
            self._restore_checkpoint(item, data)

    def _store_attempt(self, item: Item, request: _Request, data: ItemData) -> None:
        """Store the files that the worker is about to undo. The retry does not wait for room."""
        files = list(map(checked_path, request.files))
        exited_at = time.monotonic()
        with self._lock:
            saves = self._saves_of(item)
            lineage = saves.note_exit(request.ending, open_at_end=(), exited_at=exited_at, was_stopped=False)
            try:
                lineage = data.store_checkpoint(item, lineage, files)
            except DiskFull as error:
                raise BadRequest(str(error)) from None
            finally:
                saves.note_retry(lineage)
        command = shell_command("orch job outputs", self.context.alloc.alloc.job_id, generation=lineage.base)
        self._notices.print(
            f"Item {item.number} has left no checkpoint, so it starts over. `{command}` downloads that attempt's files"
        )

    def _store_checkpoint(self, item: Item, request: _Request, data: ItemData) -> None:
        """Store the final checkpoint of a finished item."""
        exited_at = time.monotonic()
        with self._lock:
            saves = self._saves_of(item)
            self._finished = item
            if saves.has_stored or not request.is_optional:
                lineage = saves.note_exit(request.ending, open_at_end=(), exited_at=exited_at, was_stopped=False)
                data.store_checkpoint(item, lineage, list(map(checked_path, request.files)))

    def poststart(self, control: TaskControl, *, is_restored: bool) -> Watch | None:
        """Store the running item's checkpoint from now on, so that the loss of the node costs little."""
        self._is_watching = True
        if self.is_needed:
            self._polls = StorePolls(self.context, control, "item data", self._notices, self._lock, self._poll)
        return self._polls

    def stopping(self, kill_seconds: float) -> None:
        """Note the files whose writing the signal may interrupt."""
        if self._polls is None:
            return
        if (item := self._running()) is not None:
            self._polls.note_stop([item.checkpoint], kill_seconds)

    def _poll(self, is_over: threading.Event, may_have_ended: Callable[[], bool]) -> float:
        """Store a new save of the running item. Returns the seconds until the next poll."""
        # Requests are read before the mark: a later request may be that of an item that has started meanwhile.
        declared = declarations.Declarations(self.context.files)
        requests = declared.pending().requests
        item = self._running()
        if item is None or item == self._finished:
            declared.answer(requests, "skipped", "this call has no checkpoint")
            return storer.TIMING.poll
        return self._saves_of(item).poll(is_over, may_have_ended)

    def _freezer(self) -> Freezer | None:
        return self._polls.freezer() if self._polls else None

    def _running(self) -> Item | None:
        """The item that the worker has marked as running."""
        return read_mark(self.context.directory).item

    def _saves_of(self, item: Item) -> ItemSaves:
        """The watcher of the item's checkpoint, which is created when the node first notices the item."""
        if self._saves is not None and self._saves.item == item:
            return self._saves
        listing: tree.Listing = {}
        with suppress(OSError):  # the polls report files that cannot be listed
            listing = dict(walk(self.context.directory, [item.checkpoint]))
        initial = items.initial_listing(listing, self._uploaded, item.checkpoint)
        return self._watch_saves(item, ItemStart(initial))

    def _watch_saves(self, item: Item, start: ItemStart) -> ItemSaves:
        def is_running() -> bool:
            return self._running() == item

        self._saves = ItemSaves(self.context, self._notices, item, start, is_running, self._freezer)
        return self._saves

    @property
    def works_at_exit(self) -> bool:
        """Whether `exited` may have files to store, which holds for any worker: an item may have been running."""
        return self.is_needed

    def exited(self, result: ExitResult, *, was_stopped: bool) -> ExitResult:
        """Store what the running item has saved. A kill counts against that item, and not against the worker."""
        exited_at = time.monotonic()
        is_killed = items.is_kill(result.signal, result.exit_code, was_stopped=was_stopped)
        mark = read_mark(self.context.directory)
        item = mark.item
        with self._lock:
            if item is not None:
                ending = ending_of(result, is_watching=self._is_watching)
                self._store_interrupted(item, mark, ending, exited_at, was_stopped=was_stopped)
            self._saves = None
            self._finished = None
            self._uploaded = {}
        if item is None:
            return result
        with suppress(OSError), Cursor(self.context.directory) as cursor, cursor.open(MARK_FILE, os.O_RDWR) as file:
            file.write(KILLED if is_killed else IDLE)
            return replace(result, is_charged_to_item=is_killed)
        return result  # the mark could not be written, so the exit counts against the worker

    def _store_interrupted(
        self, item: Item, mark: Mark, ending: Ending, exited_at: float, *, was_stopped: bool
    ) -> None:
        """Store the files of the item during which the worker has exited. The allocation's end waits for that."""
        notices = self._notices
        if self._polls and ending == "killed":  # the kill may lie well before the report of the exit
            exited_at = min(exited_at, self._polls.last_seen_alive())
        try:
            open_at_end = self._polls.open_at_end(ending, exited_at) if self._polls else ()
            lineage = self._saves_of(item).note_exit(ending, open_at_end, exited_at, was_stopped=was_stopped)
            self._commit_interrupted(item, mark, lineage)
            notices.resolve(f"The files of item {item.number} are stored")
        except (OrchError, OSError) as error:
            notices.tell(f"Cannot store the checkpoint and outputs of item {item.number}: {error}")

    def _commit_interrupted(self, item: Item, mark: Mark, lineage: Lineage) -> None:
        """Wait for room for the item's outputs, and keep as many of its other files as fit."""
        context = self.context
        waiting_text = f"The task has exited, and waits until the files of item {item.number} can be stored"
        gives_up = partial(gives_up_storing, context)
        others = other_files(context, mark)
        while True:
            is_optional = bool(others.kept) and not keeps_all(context)
            try:
                with Transfer(context, self._notices, waiting_text, gives_up, is_optional=is_optional) as transfer:
                    ItemData(context, transfer.remote).store_interrupted(item, mark, lineage, others)
                return
            except BadRequest, DiskFull:
                if not is_optional:
                    raise
                others = others.halved()
