"""The node's side of `runs/task/item_space.py`: the run data of items, and the item that a worker's exit interrupts.

Requests and responses are framed as those of `results.py`, and are JSON. The worker is not trusted.
"""

from __future__ import annotations

import json
import os
import socket
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal, TypeVar, final

import msgspec
from msgspec.structs import replace

from orch.lifecycle.restart import ExitResult
from orch.model.arrays import has_items
from orch.model.errors import BadRequest, DataLost, OrchError
from orch.rundata.core.manifest import Kind
from orch.rundata.remote import Remote
from orch.rundata.wire import receive_exactly
from orch.runtime.run_data.item_data import ItemData
from orch.runtime.run_data.scanner import Cursor
from orch.runtime.run_data.snapshot import FileChanged
from orch.runtime.run_data.transfers import Notices, Transfer
from orch.runtime.task_hooks.results import WorkerSocketHook
from orch.runtime.task_hooks.run_data import gives_up_storing

T = TypeVar("T")

MAX_REQUEST_BYTES: Final = 8 << 20
MARK_FILE: Final = b"local/items/running"
IDLE: Final = b"-"
RUNNING: Final = b"R"
KILLED: Final = b"K"


class _Request(msgspec.Struct, frozen=True):
    action: Literal["describe", "restore_upload", "restore_checkpoint", "store_checkpoint", "store_outputs"]
    paths: tuple[str, ...] = ()
    position: int = 0
    index: int = 0


class _ItemPaths(msgspec.Struct, frozen=True):
    checkpoint: str
    outputs: tuple[str, ...]


def _decoded(data: bytes | bytearray, kind: type[T]) -> T:
    """Raises: BadRequest."""
    try:
        return msgspec.convert(json.loads(data), kind)  # paths may have lone surrogates
    except (ValueError, RecursionError, msgspec.ValidationError) as error:
        raise BadRequest(f"the worker's request is malformed: {error}") from None


def checked_path(text: str) -> bytes:
    """Raises: BadRequest."""
    with suppress(UnicodeError):
        if text.startswith("local/") and "\0" not in text and {"", ".", ".."}.isdisjoint(text.split("/")):
            return os.fsencode(text)
    raise BadRequest(f"{text!r:.200} is no path below local/")


@final
class ItemsHook(WorkerSocketHook):
    """For the workers of arrays and maps."""

    SOCKET = "secrets/items.sock"

    @property
    def is_needed(self) -> bool:
        """Whether the task is such a worker."""
        return has_items(self.context.alloc.job)

    def respond(self, connection: socket.socket, size: int, remote: Remote) -> str:
        """An error that a repetition would meet again is a BadRequest."""
        if size > MAX_REQUEST_BYTES:
            raise BadRequest(f"the worker's request has more than {MAX_REQUEST_BYTES} bytes")
        request = _decoded(bytes(receive_exactly(connection, size)), _Request)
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
                return data.store_outputs(directory)
            case "restore_upload", _:
                data.restore_upload(set(paths))
            case "restore_checkpoint", [directory]:
                data.restore_checkpoint(request.position, request.index, directory)
            case "store_checkpoint", [directory]:
                data.store_checkpoint(request.position, request.index, directory)
            case _:
                raise BadRequest(f"{request.action} does not take {len(paths)} paths")
        return None

    def _describe(self, data: ItemData) -> dict[str, object]:
        """The uploaded files, and the shared memory that only this task uses."""
        context = self.context
        is_private = context.has_own_root and {"ipc_mode", "volumes", "mount", "mounts"}.isdisjoint(context.task.config)
        mounts = (Path("/", mount.task_path) for grant in context.grants.copy().values() for mount in grant.mounts)
        ipc_namespace = ""
        with suppress(OSError):
            ipc_namespace = str(Path("/proc/self/ns/ipc").readlink()) if is_private else ""
        files = (entry for entry in data.upload()[0].entries if entry.kind is Kind.FILE)
        return {
            "uploaded": {os.fsdecode(entry.path): (entry.size, entry.mtime_ns) for entry in files},
            "owns_shared_memory": is_private and {"/dev", "/dev/shm"}.isdisjoint(map(os.path.normpath, mounts)),
            "ipc_namespace": ipc_namespace,
        }

    @property
    def works_at_exit(self) -> bool:
        """An item may have been running."""
        return self.is_needed

    def exited(self, result: ExitResult, *, was_stopped: bool) -> ExitResult:
        """Store what the running item has saved. A kill counts against that item, and not against the worker."""
        is_killed = not was_stopped and bool(result.signal or result.exit_code > 128)
        with (
            suppress(OSError, ValueError, BadRequest),
            Cursor(self.context.directory) as cursor,
            cursor.open(MARK_FILE, os.O_RDWR) as file,
        ):
            line, _, paths = file.read(MAX_REQUEST_BYTES).partition(b"\n")
            state, position, index, _ = line[:100].split()
            if state == RUNNING:
                self._store_interrupted(int(position), int(index), _decoded(paths, _ItemPaths))
                file.seek(0)
                file.write(KILLED if is_killed else IDLE)
                return replace(result, is_charged_to_item=is_killed)
        return result

    def _store_interrupted(self, position: int, index: int, paths: _ItemPaths) -> None:
        context = self.context
        notices = Notices(context)
        waiting_text = f"The task has exited, and waits until the files of item {index} can be stored"
        checkpoint, *outputs = map(checked_path, (paths.checkpoint, *paths.outputs))
        try:
            with Transfer(
                context, notices, waiting_text, lambda seconds: gives_up_storing(context, seconds)
            ) as transfer:
                ItemData(context, transfer.remote).store_interrupted(position, index, checkpoint, outputs)
            notices.resolve(f"The files of item {index} are stored")
        except (OrchError, OSError) as error:
            notices.tell(f"Cannot store the checkpoint and outputs of item {index}: {error}")
