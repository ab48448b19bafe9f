"""What the store needs of its server, and the threads on which the store handles bytes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import CancelledError, ThreadPoolExecutor
from typing import Any, Final, Protocol, TypeVar, final

from orch.core.raft.messages import ConfState
from orch.core.run_data.index_objects import INCARNATION_LENGTH
from orch.core.state.snapshot import Snapshot
from orch.model.command_base import Command
from orch.model.errors import Unavailable
from orch.model.method import Method, Q, R

T = TypeVar("T")

CALL_SECONDS: Final = 30.0
SURVEY_SECONDS: Final = 10.0
THREADS: Final = 48
STOPPING: Final = "the server is stopping"


class Host(Protocol):
    """One member of the Raft peer set."""

    id: int

    def state(self) -> Snapshot: ...

    def conf(self) -> ConfState: ...

    def leading_term(self) -> int:
        """The Raft term in which this server leads; 0 if it does not."""

    def has_restore_after(self, index: int) -> bool:
        """Whether a snapshot restore follows this index of the state. A restore that is only proposed counts too."""

    def may_claim_unowned_stores(self) -> bool: ...

    def now(self) -> int: ...

    def new_id(self) -> str: ...

    def set_gauge(self, name: str, value: int) -> None: ...

    async def read_barrier(self) -> None: ...

    async def propose(self, command: Command) -> object:
        """Write a command. The command has its place in the log before this coroutine first waits."""

    async def cached_bytes(self, namespace: str) -> int:
        """The size of the namespace's caches that tasks use."""

    async def call(self, server: int, method: Method[Q, R], request: Q, timeout: float = CALL_SECONDS) -> R:
        """Ask one server, possibly this server. Raises: its error, SystemFailure."""

    async def call_leader(self, method: Method[Q, R], request: Q) -> R: ...


@final
class Workers:
    """Passes work between the event loop and threads. The Raft log has other threads, and so never waits for these."""

    def __init__(self) -> None:
        self._pool = ThreadPoolExecutor(THREADS, "orch-chunks")
        self._tasks: set[asyncio.Task[Any]] = set()
        self._is_closed = False

    def start(self) -> None:
        self._loop = asyncio.get_running_loop()

    async def on_thread(self, work: Callable[..., T], *arguments: object) -> T:
        if self._is_closed:
            raise Unavailable(STOPPING)
        return await self._loop.run_in_executor(self._pool, work, *arguments)

    def on_loop(self, work: Coroutine[Any, Any, T]) -> T:
        """Block a thread until the event loop has done the work."""
        if self._is_closed or self._loop.is_closed():
            work.close()
            raise Unavailable(STOPPING)
        future = asyncio.run_coroutine_threadsafe(work, self._loop)
        while not self._is_closed and not self._loop.is_closed():
            try:
                future.exception(1.0)
            except TimeoutError:
                continue
            except CancelledError:
                break
            return future.result()
        raise Unavailable(STOPPING)

    async def from_any_loop(self, work: Coroutine[Any, Any, T]) -> T:
        """Have the event loop do the work. A bulk message is decoded, and its response encoded, on another loop."""
        if asyncio.get_running_loop() is self._loop:
            return await work
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self._loop))

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """A task that may outlive its caller, and whose failure nobody need read."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()

    def close(self) -> None:
        self._is_closed = True
        for task in self._tasks:
            task.cancel()
        self._pool.shutdown(wait=False)


def new_incarnation(host: Host) -> str:
    """See `Chunk`."""
    return host.new_id()[-INCARNATION_LENGTH:]
