"""One topic on a node: the fetches that run, and the chunks that the node can give to others."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final, Protocol, final

from orch.common.run_data.transfer import THREADS, Lookahead, Source
from orch.common.run_data.wire import TooSlow
from orch.core.run_data import chunks
from orch.core.run_data.chunks import Buffer
from orch.core.run_data.protocol import WINDOW, Peer
from orch.core.run_data.swarm import Ask, Failure, Progress, Swarm
from orch.model.errors import Unavailable
from orch.node.run_data.host.peers.requests import Requests

log: Final = logging.getLogger("orch.rundata")

VIEW_SECONDS: Final = 1.0
"""How long a fetch waits for the leader's first response."""
CHECK_SECONDS: Final = 0.5
MAX_TREES: Final = 4


class Tree(Protocol):
    """Files on this node that were written from the topic's chunks, and may have changed since. Thread-safe."""

    def exists(self) -> bool: ...

    def read(self, digest: bytes) -> bytes | None:
        """A chunk's verified content."""


@final
class Topic:
    """Thread-safe. Several fetches of a topic on one node load each chunk once."""

    def __init__(self, node_id: str) -> None:
        self.swarm = Swarm(node_id)
        self.changed = threading.Condition()
        """Guards all attributes, and those of the fetches."""
        self.fetches: list[Fetch] = []
        self.trees: list[Tree] = []
        """Newest first."""
        self.is_whole = False
        self.has_view = False
        self.loading: set[bytes] = set()
        self.in_store: set[bytes] = set()
        """Those of `loading` that come from the store now."""
        self.store_queue: list[int] = []
        """The positions of the chunks that wait for a request to the store."""
        self.requests = Requests()
        self._awaited: dict[bytes, threading.Event] = {}
        """One event for each chunk, because a node may have hundreds of waiting peers."""

    def see(self, view: tuple[Peer, ...] | None) -> None:
        """The leader's response; None if there was none."""
        with self.changed:
            self.swarm.view = self.swarm.view if view is None else view
            self.has_view = True
            self.changed.notify_all()

    def add_tree(self, tree: Tree) -> None:
        with self.changed:
            self.trees = [tree, *self.trees][:MAX_TREES]

    def in_memory(self, digest: bytes) -> Buffer | None:
        with self.changed:
            return next((fetch.unwritten[digest][1] for fetch in self.fetches if digest in fetch.unwritten), None)

    def find(self, digest: bytes) -> Buffer | None:
        """A chunk's verified content, if this node has the chunk."""
        if content := self.in_memory(digest):
            return content
        return next(filter(None, (tree.read(digest) for tree in self.trees)), None)

    def await_chunk(self, digest: bytes, seconds: float, *, awaits_turn: bool) -> bool:
        """For a peer: wait while the chunk is expected. Returns whether the chunk is still expected."""
        with self.changed:
            if awaits_turn:
                is_expected = digest in self.loading or any(fetch.progress.is_soon(digest) for fetch in self.fetches)
            else:
                is_expected = digest in self.in_store
            if not is_expected or self.in_memory(digest):
                return False
            settled = self._awaited.setdefault(digest, threading.Event())
        return not settled.wait(seconds)

    def wake_peers(self, digest: bytes | None = None) -> None:
        """With the lock: the chunk has arrived or failed. Without a digest, a fetch has ended."""
        for awaited in list(self._awaited) if digest is None else [digest]:
            if (settled := self._awaited.pop(awaited, None)) is not None:
                settled.set()


@final
class Fetch:
    """A `Source` that asks this node, then other nodes, and then the `store`. `check` raises to cancel the fetch."""

    def __init__(self, topic: Topic, store: Source, check: Callable[[], None], begin: Callable[[], None]) -> None:
        self.progress = Progress(())
        self.unwritten: dict[bytes, tuple[int, Buffer]] = {}
        """The position and the content of the chunks that the caller may not have written yet."""
        self.is_over = False
        self._widest = THREADS
        """The largest window so far."""
        self._topic = topic
        self._store = store
        self._check = check
        self._begin = begin

    def prepare(self, digests: Sequence[bytes]) -> Lookahead | None:
        """See `Source`."""
        if not digests:
            return None
        topic = self._topic
        progress = Progress(digests)
        with topic.changed:
            self.progress = progress
            self.unwritten = {}
        self._begin()
        self._store.prepare(digests)
        with topic.changed:
            topic.changed.wait_for(lambda: topic.has_view, VIEW_SECONDS)
        return self._window

    def _window(self) -> int:
        return WINDOW if self._topic.swarm.fetchers(time.monotonic()) > 1 else THREADS

    def end(self) -> None:
        """With the lock. The chunks must not wait for the cyclic collector, which an agent runs rarely."""
        self.is_over = True
        self.unwritten = {}

    def get(self, digest: bytes) -> Buffer:
        """See `Source`."""
        topic = self._topic
        with topic.changed:
            self._wait(lambda: digest not in topic.loading)
            position = self.progress.start(digest)
            topic.loading.add(digest)
        content = None
        try:
            content = topic.find(digest) or self._load(digest, position)
            return content
        finally:
            with topic.changed:
                if content and not self.is_over:
                    self._widest = max(self._widest, self._window())
                    self.unwritten = {
                        other: kept
                        for other, kept in self.unwritten.items()
                        if not self.progress.is_written(kept[0], self._widest)
                    }
                    self.unwritten[digest] = position, content
                topic.loading.discard(digest)
                topic.in_store.discard(digest)
                topic.wake_peers(digest)
                topic.changed.notify_all()
            if self.is_over:
                topic.requests.close()

    def _raise_if_over(self) -> None:
        self._check()
        if self.is_over:
            raise Unavailable("the fetch has ended")

    def _wait(self, is_ready: Callable[[], bool]) -> None:
        while not self._topic.changed.wait_for(is_ready, CHECK_SECONDS):
            self._raise_if_over()

    def _load(self, digest: bytes, position: int) -> Buffer:
        topic = self._topic
        tried: set[str] = set()
        while (ask := self._next_ask(digest, position, tried)) is not None:
            tried.add(ask.peer.node_id)
            if received := self._ask(ask, digest):
                return received
        began = time.monotonic()
        content = self._store.get(digest)
        with topic.changed:
            topic.swarm.note_transfer(time.monotonic() - began, is_from_store=True)
        return content

    def _next_ask(self, digest: bytes, position: int, tried: set[str]) -> Ask | None:
        """None once it is the chunk's turn at the store. A node that has arrived meanwhile is asked first."""
        topic = self._topic

        def next_ask() -> Ask | None:
            return topic.swarm.next_ask(digest, tried, time.monotonic())

        def has_turn() -> bool:
            is_first = position == min(topic.store_queue)
            return is_first and len(topic.in_store) < topic.swarm.store_requests(time.monotonic())

        with topic.changed:
            if (ask := next_ask()) is not None:
                return ask
            known = len(topic.swarm.view)
            with _queued(topic, position):
                self._wait(lambda: has_turn() or (len(topic.swarm.view) != known and next_ask() is not None))
            if (ask := next_ask()) is None:
                topic.in_store.add(digest)
            return ask

    def _ask(self, ask: Ask, digest: bytes) -> bytes | None:
        topic = self._topic
        began = time.monotonic()
        while True:
            self._raise_if_over()
            try:
                response = topic.requests.send(ask, digest, lambda seconds: seconds > topic.swarm.transfer_timeout)
            except OSError as error:
                self._shun(ask, Failure.SLOW if isinstance(error, TooSlow) else Failure.GONE, str(error))
                return None
            with topic.changed:
                topic.swarm.note_response()
                if not response.is_pending or time.monotonic() - began > topic.swarm.pending_timeout:
                    break
        if not response.stored:
            return None
        if (content := chunks.decode(digest, response.stored)) is None:
            self._shun(ask, Failure.WRONG, f"it sent other content for chunk {digest.hex()[:16]}")
        elif len(content) == chunks.CHUNK_BYTES:  # the time of a short chunk says little
            with topic.changed:
                topic.swarm.note_transfer(response.seconds, is_from_store=False)
        return content

    def _shun(self, ask: Ask, failure: Failure, reason: str) -> None:
        peer = ask.peer
        with self._topic.changed:
            if self._topic.swarm.shun(peer.node_id, failure, time.monotonic()):
                place = f"{peer.node_id[:8]} at {peer.host}:{peer.port}"
                log.warning("run data is fetched without node %s for a while: %s", place, reason)


@contextmanager
def _queued(topic: Topic, position: int) -> Iterator[None]:
    topic.store_queue.append(position)
    try:
        yield
    finally:
        topic.store_queue.remove(position)
        topic.changed.notify_all()
