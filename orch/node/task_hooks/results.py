"""The socket through which a function run's worker hands large results to the node, which stores them as a blob.

A request is a length of 8 bytes, and the content. The response is an HTTP status, a space, and the blob's name or the
error. The worker keeps the content until the blob is committed, and repeats a request that failed.
At a limit of the store, the response waits until there is room.
"""

from __future__ import annotations

import socket
import threading
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from typing import ClassVar, Final, final

from orch.common.platform import WINDOWS
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Sender
from orch.common.run_data.wire import receive_exactly
from orch.common.workers import containing
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.model.errors import BadRequest, OrchError, Unavailable
from orch.model.run_data.stored import Content, DataRecord
from orch.model.runs.calls import VALUES_PREFIX
from orch.model.runs.kinds import has_calls
from orch.node.run_data.tasks.transfers import AgentClosing, Notices, Transfer
from orch.node.state.context import TaskContext
from orch.node.task_hooks.base import TaskHook

IDLE_SECONDS: Final = 60.0
QUEUED_CHUNKS: Final = 2
"""Bounds the agent's memory for each worker, of which a node may run many."""


class WorkerSocketHook(TaskHook, ABC):
    """Serves one request at a time, from the task's first start until the allocation has finished."""

    SOCKET: ClassVar[str]

    def __init__(self, context: TaskContext) -> None:
        super().__init__(context)
        self._listener: socket.socket | None = None
        self._closed = threading.Event()

    @property
    @abstractmethod
    def is_needed(self) -> bool:
        """Whether the task gets the socket."""

    @abstractmethod
    def respond(self, connection: socket.socket, size: int, remote: Remote) -> str:
        """Read a request of `size` bytes, and return the text of the response. Raises: OrchError, OSError."""

    @cached_property
    def _notices(self) -> Notices:
        return Notices(self.context)

    @contextmanager
    def _storing(self, what: str, *, is_optional: bool = False) -> Iterator[Transfer]:
        """A transfer of results, which waits for room while the worker runs. The task's status says why it waits."""
        cancellations = (self.context.cancellation, self.context.alloc.cancellation, self._closed)

        def is_ending(_seconds: float = 0) -> bool:
            return any(event.is_set() for event in cancellations)

        waiting_text = f"The worker waits until {what} can be stored"
        try:
            with Transfer(
                self.context, self._notices, waiting_text, is_ending, is_optional=is_optional, only_adds=True
            ) as transfer:
                yield transfer
        except BadRequest as error:
            if is_ending() and not is_optional:  # the calls get no outcomes, so that another worker makes them
                raise Unavailable(str(error)) from None
            raise
        self._notices.resolve(f"The worker has stored {what}")

    def prestart(self) -> None:
        """Listen, unless an earlier start did."""
        if self._listener is None and self.is_needed and not WINDOWS:
            self._listener = self.context.files.listen(self.SOCKET)
            self._listener.settimeout(IDLE_SECONDS)
            threading.Thread(target=self._serve, args=(self._listener,), name="orch-results", daemon=True).start()

    def restore(self) -> None:
        """The earlier agent's listener closed with its process."""
        self.prestart()

    def close(self) -> None:
        """Stop listening."""
        self._closed.set()
        if self._listener is not None:
            with suppress(OSError):
                self._listener.shutdown(socket.SHUT_RDWR)  # on Linux, this ends the wait in `accept`
            self._listener.close()

    def _serve(self, listener: socket.socket) -> None:
        alloc = self.context.alloc.alloc
        control = self.context.shared.servers.ask_store
        with Remote(control, (alloc.namespace, alloc.job_id), is_node=True, only_adds=True) as remote:
            while not self._closed.is_set():
                try:
                    connection, _ = listener.accept()
                except OSError:
                    self._closed.wait(0.1)
                    continue
                with connection, containing("worker", "storing a result"), suppress(OSError):
                    connection.settimeout(IDLE_SECONDS)
                    connection.sendall(self._respond(connection, remote).encode(errors="replace"))

    def _respond(self, connection: socket.socket, remote: Remote) -> str:
        try:
            return f"200 {self.respond(connection, int.from_bytes(receive_exactly(connection, 8)), remote)}"
        except BadRequest as error:
            return f"{BadRequest.status} {error}"
        except OrchError as error:
            return f"{Unavailable.status} {error}"
        except AgentClosing:
            return f"{Unavailable.status} the node's agent is restarting"


@final
class ResultsHook(WorkerSocketHook):
    """Stores the large results that the workers of function runs and arrays hand to the node."""

    SOCKET = "secrets/results.sock"

    @property
    def is_needed(self) -> bool:
        """Whether the task is such a worker."""
        return has_calls(self.context.alloc.job)

    def respond(self, connection: socket.socket, size: int, remote: Remote) -> str:
        """Store the content, and return the blob's name."""
        with self._storing("its results") as transfer:
            record = _send_content(connection, size, transfer.remote)
            transfer.remote.commit(record, alloc_id=self.context.alloc.alloc.id)
        return record.name


def _send_content(connection: socket.socket, size: int, remote: Remote) -> DataRecord:
    """The blob is named by its content, so a repeated request stores nothing twice."""
    digests = []
    with Sender(remote) as sender, connection.makefile("rb") as content:
        for start in range(0, size, CHUNK_BYTES):
            wanted = min(CHUNK_BYTES, size - start)
            if len(chunk := content.read(wanted)) < wanted:
                raise ConnectionResetError("the connection was closed")
            digests.append(sender.add(chunk))
            sender.flush(QUEUED_CHUNKS)
        sender.flush()
    chunks = b"".join(digests)
    return DataRecord(name=f"{VALUES_PREFIX}{digest_of(chunks).hex()[:32]}", content=Content(size=size, chunks=chunks))
