"""The output of an attached run, which continues after an outage of the servers or of the node's agent."""

from __future__ import annotations

import base64
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from threading import Event
from typing import Any, Final, TypeVar

from orch.client.logs import log_frames
from orch.model.errors import NotFound, OrchError, SystemFailure, Unavailable
from orch.model.shares import INTERRUPTED_EVENT
from orch.sdk.handle import JobHandle
from orch.sdk.logs import Source, follow_logs

T = TypeVar("T")

RETRY_SECONDS: Final = 1.0
HEAD_BYTES: Final = 64


class LogPosition:
    """How much of each file of a log was delivered. An offset in the whole log would shift with each rotation."""

    def __init__(self) -> None:
        self._delivered: Counter[str] = Counter()
        self._heads: dict[str, bytes] = {}

    def new_bytes(self, frames: Iterable[Mapping[str, Any]]) -> Iterator[bytes]:
        """The undelivered part of a stream that begins at the log's start. Raises: Unavailable."""
        received: Counter[str] = Counter()
        for frame in frames:
            if frame.get("FileEvent") == INTERRUPTED_EVENT:
                raise Unavailable("the task's node does not respond")
            if not frame.get("Data"):
                continue
            file = frame["File"]
            data = base64.b64decode(frame["Data"])
            if not received[file]:
                if not data.startswith(self._heads.get(file, b"")):  # history has only the log's end
                    self._delivered[file] = 0
                self._heads[file] = data[:HEAD_BYTES]
            rest = data[self._delivered[file] - received[file] :]
            received[file] += len(data)
            self._delivered[file] += len(rest)
            if rest:
                yield rest


@dataclass(frozen=True)
class AttachedOutput:
    """Retries until `over` is set, and then once more. `on_pause` gets the reason for each retry."""

    job: JobHandle
    over: Event
    on_pause: Callable[[OrchError], None]

    def chunks(self, kind: str) -> Iterator[bytes]:
        """The `stdout` or `stderr` of all tasks, as in `JobHandle.output`."""
        return follow_logs(lambda: self._retry(lambda: self.job._sources("")), lambda source: self._read(source, kind))

    def _read(self, source: Source, kind: str) -> Iterator[bytes]:
        alloc_id, task = source
        position = LogPosition()
        status = "running"
        while status != "lost":
            is_last_try = self.over.is_set() or status in ("complete", "failed")
            try:
                yield from position.new_bytes(log_frames(self.job.client, alloc_id, task, kind, follow=True))
                return
            except (SystemFailure, NotFound) as error:  # a node whose agent is restarting is not found
                if is_last_try:
                    raise
                self._pause(error)
            statuses = {alloc["ID"]: alloc["ClientStatus"] for alloc in self._retry(self.job._allocations)}
            status = statuses.get(alloc_id, "lost")
            if status == "unknown" and self.over.is_set():  # an error would cut off the replacement's output
                return

    def _retry(self, request: Callable[[], T]) -> T:
        while not self.over.is_set():
            try:
                return request()
            except SystemFailure as error:
                self._pause(error)
        return request()

    def _pause(self, error: OrchError) -> None:
        self.on_pause(error)
        self.over.wait(RETRY_SECONDS)
