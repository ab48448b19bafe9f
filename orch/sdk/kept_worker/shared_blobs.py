"""Stores the data that several calls of an executor have, such as a search's training set, once for their job.

The servers delete a call's own blobs at its outcome. A shared blob has no such call, so this program deletes it. What
a killed program leaves is deleted with the job.
"""

from __future__ import annotations

import secrets
import threading
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any, Final, final

from orch.model.run_data.names import argument_part
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker import submissions
from orch.sdk.launch.functions.argument_parts import LargeArguments, Part
from orch.sdk.launch.retries import NO_DEADLINE

LINGER_SECONDS: Final = 1.0
"""How long a blob outlasts its last call, so that a loop of single calls sends it once."""


@dataclass
class _Blob:
    key: str = field(default_factory=lambda: secrets.token_hex(16))
    """A later upload of the same data has another key, and so cannot race with a deletion."""
    calls: int = 0
    is_stored: bool = False


@final
class SharedBlobs:
    """Of one job. One thread at a time calls `store`."""

    def __init__(self, job: JobHandle) -> None:
        self._job = job
        self._blobs: dict[bytes, _Blob] = {}
        """By digest."""
        self._lock = threading.Lock()
        self._timer: threading.Timer | None = None

    def store(self, arguments: LargeArguments, future: Future[Any]) -> dict[Part, str]:
        """The names of the blobs with the call's shared parts, which last as long as its future. Raises: OrchError."""
        with self._lock:
            held = {part: self._blobs.setdefault(part.digest, _Blob()) for part in arguments.parts if part.digest}
            for blob in held.values():
                blob.calls += 1
        blobs = list(held.values())  # without the data
        future.add_done_callback(lambda _: self._release(blobs))
        self._delete_unused()  # this call may need their space
        names = {part: argument_part(blob.key, 0) for part, blob in held.items()}
        missing = {names[part]: part.data for part, blob in held.items() if not blob.is_stored}
        submissions.put_blobs(self._job, missing, NO_DEADLINE)
        for blob in blobs:
            blob.is_stored = True
        return names

    def _release(self, blobs: list[_Blob]) -> None:
        with self._lock:
            for blob in blobs:
                blob.calls -= 1
            if all(blob.calls for blob in blobs):
                return
            if self._timer is not None:
                self._timer.cancel()
            self._timer = threading.Timer(LINGER_SECONDS, self._delete_unused)
            self._timer.daemon = True
            self._timer.start()

    def _delete_unused(self) -> None:
        with self._lock:
            unused = [blob for blob in self._blobs.values() if not blob.calls]
            self._blobs = {digest: blob for digest, blob in self._blobs.items() if blob.calls}
        for blob in unused:
            submissions.discard(self._job, blob.key)
