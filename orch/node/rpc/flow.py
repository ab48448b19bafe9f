"""A stream whose source blocks, as files and pipes do, and therefore runs on a thread of its own."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final, final

from orch.common.workers import fault
from orch.model.errors import BadRequest, OrchError, SystemFailure

READ_AHEAD: Final = 4
"""The parts that wait for the reader before the thread blocks."""


def _takes_no_input(_: bytes) -> None:
    raise BadRequest("this stream takes no input")


@final
class Flow:
    """A `streams.Stream`. `source` yields b"" wherever it can be stopped; `stop` interrupts it while it blocks.

    `take_input` gets each written part, and may block.
    """

    def __init__(
        self,
        source: Iterator[bytes],
        stop: Callable[[], None] = lambda: None,
        take_input: Callable[[bytes], None] = _takes_no_input,
    ) -> None:
        self._source = source
        self._stop = stop
        self._take_input = take_input
        self._loop = asyncio.get_running_loop()
        self._changed = asyncio.Event()
        self._room = threading.Semaphore(READ_AHEAD)
        self._parts: list[bytes] = []
        self._is_over = False
        self._is_closed = False
        self._error: OrchError | None = None
        self._inputs = ThreadPoolExecutor(1, "input")

    async def start(self) -> Flow:
        """Run the source until its first yield. Raises: the source's OrchError."""
        threading.Thread(target=self._run, name="flow", daemon=True).start()
        try:
            await self._changed.wait()
            if self._error is not None and not self._parts:
                raise self._error
        except BaseException:
            self.close()
            raise
        return self

    async def read(self) -> Sequence[bytes]:
        while not (self._parts or self._is_over):
            self._changed.clear()
            await self._changed.wait()
        parts, self._parts = self._parts, []
        if parts:
            self._room.release(len(parts))
        elif self._error is not None:
            raise self._error
        return parts

    async def write(self, parts: Sequence[bytes]) -> None:
        def take() -> None:
            for part in parts:
                self._take_input(part)

        await self._loop.run_in_executor(self._inputs, take)

    async def write_eof(self) -> None:
        """An exec session has a message for the end of its input."""

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._room.release()
            self._stop()
            self._inputs.shutdown(wait=False, cancel_futures=True)

    def _add(self, part: bytes) -> None:
        if part:
            self._parts.append(part)
        self._changed.set()

    def _end(self, error: OrchError | None) -> None:
        self._is_over = True
        self._error = error
        self._changed.set()

    # --- the thread --------------------------------------------------------------------------------------------------

    def _run(self) -> None:
        failure = None
        try:
            self._produce()
        except OrchError as error:
            failure = error
        except (OSError, ValueError) as error:  # a deleted file, or a closed session
            failure = SystemFailure(str(error))
        except Exception as error:  # a bug must not pass for the end of the data
            fault("worker", "a stream")
            failure = SystemFailure(f"the stream failed on the node: {error!r}")
        self._on_loop(self._end, failure)

    def _produce(self) -> None:
        try:
            for number, part in enumerate(self._source):
                if part:
                    self._room.acquire()
                if self._is_closed:
                    raise SystemFailure("the node closed the stream before its end")
                if part or number == 0:
                    self._on_loop(self._add, part)
        finally:
            if isinstance(self._source, Generator):
                self._source.close()  # release its files now, instead of at garbage collection

    def _on_loop[T](self, function: Callable[[T], None], argument: T) -> None:
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(function, argument)
