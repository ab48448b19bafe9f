"""The worker of an executor or of a function with `keep_warm`, which waits for further calls instead of exiting.

The rules of `worker.py` hold, with three additions. A call's arguments come with its claim. What a call prints goes
with its outcome, because the task's log mixes all calls. And an exchange without a call to claim waits on the leader,
which responds at the next call, or tells the worker to exit (`core/watchers/kept_calls.py`).
"""

from __future__ import annotations

import base64
import os
import select
import socket
import sys
import time
from collections.abc import Iterable
from contextlib import suppress

assert sys.platform != "win32"

from .. import node_api  # noqa: E402
from . import heads  # noqa: E402
from .claims import Claims, batch_size, exit_on_faulty_disk  # noqa: E402
from .outcomes import Outcomes  # noqa: E402
from .process import CallProcess  # noqa: E402
from .program import DATA, OFFSET  # noqa: E402
from .worker import EXIT_SECONDS, Worker  # noqa: E402

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from ..items.kept_space import KeptSpace
    from ..plan import Plan

OUTPUT_BYTES = 32 << 10
"""An outcome has this much of the end of each stream: a few screens. The task's log has all of the output."""
PIPE_BYTES = 1 << 20
"""The largest capacity that a process without privileges can give a pipe, so that one read empties the pipe."""
KEPT_FILE_BYTES = 64 << 10
"""Smaller arguments stay in their file until the next call overwrites them, which is faster than a truncation."""
WAIT_SECONDS = 10.0
"""How long the leader may hold an exchange, which is the most that the leader allows."""
RESPONSE_SECONDS = 60.0
"""The worker repeats an exchange after this time. A server gives up on the leader after 45 s."""
CHECK_SECONDS = 0.5
"""How often a running call's output goes to the leader. A person may wait for this call."""
REPORT_SECONDS = 0.2
"""As for a map, but shorter, because a caller waits for each single outcome."""
BATCH_CALLS = 1024
"""Keeps a report whose calls have all printed below the leader's limit on values."""
BATCH_LEVEL = 7
"""The `POOL_LEVEL`, which a task cannot import. Below it, a worker claims and reports one call at a time."""


class Stream:
    """The stdout or the stderr of the calls' process, which the worker copies to the task's log."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self.reader, self.writer = os.pipe()
        os.set_blocking(self.reader, False)
        self.tail = b""
        self.size = 0

    def copy(self) -> None:
        """Take what has arrived, without waiting."""
        try:
            data = os.read(self.reader, PIPE_BYTES)
        except BlockingIOError:
            return
        self.tail = (self.tail + data)[-OUTPUT_BYTES:]
        self.size += len(data)
        with suppress(OSError):  # a log that cannot be written must not fail the call
            while data:
                data = data[os.write(self.descriptor, data) :]


class KeptProcess(CallProcess):
    """The calls' process, with the arguments of one call at a time, and with the output of that call."""

    def __init__(self, tick: Callable[[], bool], stop: tuple[str, float]) -> None:
        super().__init__(tick, preloads=False, stop=stop)
        self._streams = {"Stdout": Stream(1), "Stderr": Stream(2)}
        self._arguments = os.open(f"{DATA}/arguments", os.O_WRONLY)
        self._offsets = os.open(f"{DATA}/offsets", os.O_WRONLY)
        self._has_large_arguments = False

    def prepare(self, parts: Iterable[bytes]) -> None:
        """Make these pickled arguments those of the upload's call 0, which is the call that the process makes.

        The worker holds one part at a time. So arguments that do not fit into memory end only the calls' process.
        """
        size = 0
        for part in parts:
            self._has_large_arguments = size + len(part) > KEPT_FILE_BYTES
            written = 0
            while written < len(part):
                written += os.pwrite(self._arguments, memoryview(part)[written:], size + written)
            size += written
        os.pwrite(self._offsets, OFFSET.pack(0) + OFFSET.pack(size), 0)

    def free_arguments(self) -> None:
        if self._has_large_arguments:
            os.ftruncate(self._arguments, 0)
            self._has_large_arguments = False

    def call(self, number: int, timeout: float | None) -> tuple[bytes, bytes | bytearray]:
        result = super().call(0, timeout)
        self._copy_output()  # the process has flushed its streams before it sent the result
        return result

    def output(self) -> dict[str, object] | None:
        """The `PrintedOutput` since `clear_output`; None if nothing was printed."""
        output: dict[str, object] = {}
        for name, stream in self._streams.items():
            if stream.size:
                output[name] = base64.b64encode(stream.tail).decode()
                output[f"{name}Size"] = stream.size
        return output or None

    def clear_output(self) -> None:
        for stream in self._streams.values():
            stream.tail = b""
            stream.size = 0

    def wait_idle(self, connection: socket.socket, seconds: float) -> bool:
        """Wait until the connection is readable. False if the task is stopped first. Raises: TimeoutError."""
        deadline = time.monotonic() + seconds
        while not self.stops:
            seconds_left = deadline - time.monotonic()
            if seconds_left <= 0:
                raise TimeoutError("the servers did not respond")
            readable = self._select([connection, self._wakeup], seconds_left)
            if self._wakeup in readable:
                self._wait([self._wakeup], None)
                if not self._pid:  # a process that dies between calls must not cost the next call an attempt
                    self.close(0)
            if connection in readable:
                return True
        return False

    def _enter_child(self) -> None:
        for stream in self._streams.values():
            os.dup2(stream.writer, stream.descriptor)

    def _select(self, sources: list[socket.socket], seconds: float) -> list[socket.socket]:
        watched: list[Any] = [*sources, *(stream.reader for stream in self._streams.values())]
        readable = select.select(watched, [], [], seconds)[0]
        ready = [source for source in sources if source in readable]
        if len(ready) < len(readable):
            self._copy_output()
        return ready

    def _copy_output(self) -> None:
        for stream in self._streams.values():
            stream.copy()


class KeptClaims(Claims[Outcomes]):
    """Gets the arguments with each claim, over one connection, since a new one takes longer than a small call."""

    def __init__(self, process: KeptProcess) -> None:
        super().__init__(Outcomes, skips_checkpoints=True)
        self.has_batches = False
        self._report_seconds = REPORT_SECONDS
        self._check_seconds = CHECK_SECONDS
        self._process = process
        self._connection = node_api.Connection()
        self._arguments: dict[int, str] = {}

    def _prepare(self, call: int) -> bool:
        self._process.clear_output()
        try:
            self._process.prepare(heads.parts(base64.b64decode(self._arguments.pop(call)), node_api.get_large))
        except (node_api.Rejected, OSError, ValueError) as error:
            exit_on_faulty_disk()
            self.outcomes.add(call, f"the arguments cannot be read: {error}\n".encode(), is_error=True)
            return False
        return True

    def _wanted_calls(self) -> int:
        if not self.has_batches:
            return 1
        seconds = time.monotonic() - self._exchanged_at
        return min(batch_size(self.outcomes.count, seconds / REPORT_SECONDS), BATCH_CALLS)  # half of that time

    def _pause(self) -> None:
        """The leader has held the exchange."""

    def _more_fields(self, *, only_asks: bool) -> dict[str, object]:
        has_output = only_asks or not self.has_batches
        return {"Output": self._process.output() if has_output else None, "Wait": WAIT_SECONDS}

    def _exchange(self, want: int) -> dict[str, Any]:
        self._process.free_arguments()
        grant = super()._exchange(want)
        if grant.get("Calls"):
            self.has_batches = grant.get("Level", 0) >= BATCH_LEVEL
            self._arguments = dict(zip(grant["Calls"], [grant.get("Arguments", ""), *grant.get("MoreArguments", ())]))
        return grant

    def _send(self, want: int) -> bytes | None:
        return self._connection.request(
            "PUT",
            "/v1/calls",
            self._exchange_body(want),
            wait=lambda connection: self._process.wait_idle(connection, RESPONSE_SECONDS),
        )


class KeptWorker(Worker):
    """Makes the calls that the caller adds to the job, in one process."""

    def __init__(self, plan: Plan, kept_space: KeptSpace | None = None) -> None:
        self._kept_process = KeptProcess(self._tick, plan["stop"])
        self._kept_claims = KeptClaims(self._kept_process)
        super().__init__(plan, None, self._kept_process, self._kept_claims, kept_space)
        self._exit_seconds = EXIT_SECONDS  # a waiting job may need the worker's resources

    def _output(self) -> dict[str, object] | None:
        return self._kept_process.output() if self._kept_claims.has_batches else None
