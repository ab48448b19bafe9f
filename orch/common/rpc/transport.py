"""The RPC transport between actors: calls by name, with bytes and a deadline.

`LocalPeers` connects the actors of one process (tests, simulation), and `RayPeers` connects Ray actors. Both deliver at
most once and never retry, since only the caller knows whether a call is idempotent.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, Final, Protocol

from orch.common.platform.jitter import JITTER
from orch.common.protocols import to_any
from orch.common.rpc import ray_internals
from orch.common.rpc.batching import Link
from orch.common.rpc.bulk import BulkCalls, Call
from orch.common.rpc.reconnect import Reconnector
from orch.common.rpc.server_list import published_servers
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import JobFileError, NotFound, OrchError, Problem, Timeout, error_named
from orch.model.method import Method, Q, R
from orch.model.util.backoff import Backoff
from orch.model.work import WorkClass

log: Final = logging.getLogger("orch.transport")

RAY_NAMESPACE: Final = "orch"
_GOOD: Final = b"+"
_BAD: Final = b"-"
MAX_CALL_SECONDS: Final = 330.0
"""Maximum call timeout; it covers the longest blocking query (5 minutes plus jitter)."""

LIVENESS_METHOD: Final = to_any.PULSE.name
HEAD_THREADS: Final = 4
"""Maximum concurrent queries to Ray's head. Each may block for a minute while the head is unreachable."""
HEAD_SECONDS: Final = 10.0
STALLED_SECONDS: Final = 3.0
"""Ray's head counts as unreachable while it has left a lookup open for this long."""
PROBE_NAME: Final = "probe"
"""No actor has this name."""
PROBE_PAUSE: Final = 2.0
LONGEST_PROBE_PAUSE: Final = 16.0
"""The pause grows while the head responds promptly: then the connection to the head is not why calls fail."""
EXIT_CHECK_SECONDS: Final = 0.1
"""How often a process with open calls checks for exited peers. Ray itself fails such calls only after 1 to 2 s."""


class NoActor(NotFound):
    """No actor of that name is running, so the call was definitely not delivered."""


class Receiver(Protocol):
    """Any actor: a handler of messages."""

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Handle one message. Raises OrchError for errors that the caller should receive."""


class Peers(Protocol):
    """The other actors, by name."""

    async def call(self, target: str, method: str, payload: bytes = b"", *, timeout: float = 10.0) -> bytes:
        """Call `target`, with `timeout` in seconds.

        Raises: NoActor, Timeout (outcome unknown), or the OrchError that the target raised.
        """

    def meet(self, targets: Iterable[str]) -> None:
        """Resolve these actors in advance. Resolved actors stay reachable while Ray's head is down."""

    async def servers(self) -> tuple[str, ...]:
        """The actor names of the peer set if that is known, or else of all servers. Raises: Timeout."""

    async def is_reachable(self, target: str) -> bool:
        """Whether an actor's process exists and its host responds, which a host does even while the process hangs."""

    async def restart(self, target: str) -> None:
        """Restart a hung actor in a new process, if possible."""


async def send(peers: Peers, target: str, method: Method[Q, R], request: Q, *, timeout: float = 10.0) -> R:
    """Call an actor with a declared message. Raises: as `Peers.call`."""
    if not isinstance(peers, RayPeers):
        response = await peers.call(target, method.name, method.encode_request(request), timeout=timeout)
    elif method.is_bulk:
        return await peers.bulk.send(target, method, request, timeout)
    else:
        payload = method.encode_request(request)
        response = await peers.call(target, method.name, payload, timeout=timeout, work=method.work)
    return method.decode_response(response)


class LocalPeers:
    """The actors of this process. `cut` holds the (sender, receiver) pairs that drop messages, for partition tests."""

    def __init__(self) -> None:
        self._receivers: dict[str, Receiver] = {}
        self.restarted: list[str] = []
        """The actors whose restart was requested."""
        self.cut: set[tuple[str, str]] = set()

    def add(self, name: str, receiver: Receiver) -> None:
        """Make an actor reachable."""
        self._receivers[name] = receiver

    def remove(self, name: str) -> None:
        """Remove an actor, as if its process had died."""
        self._receivers.pop(name, None)

    def seen_from(self, name: str) -> Peers:
        """The transport as seen by the actor `name`."""
        return _LocalView(self, name)

    def servers(self) -> tuple[str, ...]:
        """Names of all servers."""
        return tuple(name for name in self._receivers if name.startswith("server-"))

    async def deliver(self, sender: str, target: str, method: str, payload: bytes, timeout: float) -> bytes:
        """Deliver one message, or fail as a network would."""
        if (sender, target) in self.cut:
            await asyncio.sleep(timeout)
            raise Timeout(f"{target} did not respond to {method} within {timeout:g} s")
        receiver = self._receivers.get(target)
        if receiver is None:
            raise NoActor(f"no actor is named {target}")
        # A separate task, as for a real message, so that other tasks run even if the response is immediate.
        handled = asyncio.get_running_loop().create_task(receiver.handle(method, payload))
        try:
            response = await asyncio.wait_for(handled, timeout)
        except TimeoutError as error:
            raise Timeout(f"{target} did not respond to {method} within {timeout:g} s") from error
        if (target, sender) in self.cut:
            raise Timeout(f"{target} did not respond to {method}")
        return response


class _LocalView:
    def __init__(self, peers: LocalPeers, name: str) -> None:
        self._peers = peers
        self._name = name

    async def call(self, target: str, method: str, payload: bytes = b"", *, timeout: float = 10.0) -> bytes:
        return await self._peers.deliver(self._name, target, method, payload, timeout)

    def meet(self, targets: Iterable[str]) -> None:
        """Actors of one process need no resolution."""

    async def servers(self) -> tuple[str, ...]:
        return self._peers.servers()

    async def is_reachable(self, target: str) -> bool:
        return not self._peers.cut & {(self._name, target), (target, self._name)}

    async def restart(self, target: str) -> None:
        self._peers.restarted.append(target)


class RayPeers:
    """Ray actors of the orch namespace, called through their handles, in batches (`batching.py`).

    Only Ray's head resolves handles, and the head may be unreachable for any length of time. A handle is therefore
    cached as long as its actor may restart, and is resolved on dedicated threads that block nothing else.
    """

    def __init__(self, find: Callable[[str], Any] | None = None) -> None:
        """`find` returns an actor's handle and may block. By default it queries Ray's head."""
        self._find = find or _find
        self._group = ""
        self._handles: dict[str, Any] = {}
        self._searches: dict[str, asyncio.Task[Any]] = {}
        self._searched_at: dict[str, float] = {}
        """When each open lookup began, oldest first."""
        self._greetings: set[asyncio.Task[None]] = set()
        self._head = ThreadPoolExecutor(HEAD_THREADS, "ray-head")
        self._links: dict[str, Link] = {}
        self._linked: dict[str, Any] = {}
        """The handle of each link. The transports of `bulk` may replace a shared handle."""
        self._stalled: dict[str, list[Link]] = {}
        """The links, including replaced links, to each server that has not responded since a call timed out."""
        self._replies: Counter[str] = Counter()
        self._called: set[str] = set()
        """The targets that may have open calls. A leader has a link to every node, and nearly all are idle."""
        self._exit_check: asyncio.TimerHandle | None = None
        self._reconnector = Reconnector(self._fail_stalled_calls)
        self._head_probe: asyncio.Task[None] | None = None
        self._probe_pauses = Backoff(PROBE_PAUSE, LONGEST_PROBE_PAUSE)
        self._probes_paused_until = 0.0

    @cached_property
    def bulk(self) -> BulkCalls:
        """The calls with much content. Their transports run on another event loop, and share only the handles."""

        def transport(group: str) -> Call:
            peers = RayPeers(self._find)
            peers._group = group
            peers._handles = self._handles
            return peers.call

        return BulkCalls(transport)

    async def call(
        self,
        target: str,
        method: str,
        payload: bytes = b"",
        *,
        timeout: float = 10.0,
        work: WorkClass = WorkClass.CLUSTER,
    ) -> bytes:
        deadline = asyncio.get_running_loop().time() + min(timeout, MAX_CALL_SECONDS)
        self._forget_if_ended(target)
        handle = self._handles.get(target) or await self._found(target, timeout)
        try:
            if method == LIVENESS_METHOD:  # never batched: a thread of its own serves it
                response = await self._pulse(target, handle, deadline)
            else:
                response = await self._link(target, handle).call(method, payload, deadline=deadline, work=work)
        except TimeoutError as error:
            if target.startswith("server-") and (link := self._links.get(target)) and not link.is_usable:
                self._stalled.setdefault(target, [link])
            self._after_failure()
            raise Timeout(f"{target} did not respond to {method} within {timeout:g} s") from error
        except Exception as error:
            from ray.exceptions import ActorDiedError, RayError

            if not isinstance(error, RayError | ConnectionError):
                raise
            if isinstance(error, ActorDiedError) and self._handles.get(target) is handle:
                self._handles.pop(target, None)
                self._links.pop(target, None)
                self._linked.pop(target, None)
            self._after_failure()
            raise Timeout(f"{target} disconnected during {method}; the outcome is unknown") from error
        self._stalled.pop(target, None)
        return open_envelope(response)

    async def _pulse(self, target: str, handle: Any, deadline: float) -> bytes:
        """Ray queues the check behind all other calls. An actor that replies to those meanwhile is only busy."""
        replies = self._replies[target]
        try:
            async with asyncio.timeout_at(deadline):
                response: bytes = await handle.pulse.options(concurrency_group=LIVENESS_METHOD).remote()
        except TimeoutError:
            if self._replies[target] == replies:
                raise
            return liveness_response()
        return response

    def _count_reply(self, target: str) -> None:
        self._replies[target] += 1

    def _forget_if_ended(self, target: str) -> None:
        """An upgrade replaces an actor under the same name. Otherwise the next call would fail, however much later."""
        if target in self._called:
            return
        handle = self._handles.get(target)
        if handle is not None and ray_internals.has_ended(handle):
            self._handles.pop(target, None)

    def _after_failure(self) -> None:
        self._reconnector.watch()
        if self._head_probe is None or self._head_probe.done():
            self._head_probe = asyncio.create_task(self._probe_head())

    def _fail_stalled_calls(self) -> None:
        """Let callers retry at once: Ray reports a reset only after it has waited for news of the actor's death.

        Only Ray's head knows an actor's host, so this covers all unresponsive servers. Other actors are left out,
        because a healthy scheduler may have only a long poll open, whose failure counts as the scheduler's death.
        """
        for links in self._stalled.values():
            for link in links:
                link.fail(ConnectionResetError("the stalled connection was reset"))

    async def _probe_head(self) -> None:
        """Send anything to Ray's head, which closes its side of a connection during a partition.

        A process that only listens would never notice that, and never learn the address of a restarted actor.
        """
        loop = asyncio.get_running_loop()
        with suppress(Exception):  # the lookup always fails; only its packets matter
            await loop.run_in_executor(self._head, self._find, PROBE_NAME)
        if loop.time() > self._probes_paused_until + HEAD_SECONDS:  # a new outage, or the head was unreachable
            self._probe_pauses.reset()
        pause = self._probe_pauses.take() * JITTER.uniform(0.5, 1.0)
        self._probes_paused_until = loop.time() + pause
        await asyncio.sleep(pause)

    def _link(self, target: str, handle: Any) -> Link:
        link = self._links.get(target)
        if link is None or not link.is_usable or self._linked[target] is not handle:
            self._linked[target] = handle
            link = self._links[target] = Link(partial(_exchange, handle, self._group))
            link.on_reply = partial(self._count_reply, target)
            if target in self._stalled:
                self._stalled[target] = [*(old for old in self._stalled[target] if old.is_waiting), link]
        self._called.add(target)
        if self._exit_check is None:
            self._exit_check = asyncio.get_running_loop().call_later(EXIT_CHECK_SECONDS, self._check_for_exits)
        return link

    def _check_for_exits(self) -> None:
        """Fail the open calls to actors whose process has exited."""
        self._exit_check = None
        waiting = {target: link for target in self._called if (link := self._links.get(target)) and link.is_waiting}
        self._called = set(waiting)
        if waiting:
            self._exit_check = asyncio.get_running_loop().call_later(EXIT_CHECK_SECONDS, self._check_for_exits)
        for target, link in waiting.items():
            if link.has_connected and ray_internals.is_restarting(self._linked[target]):
                link.fail(ConnectionResetError("the actor's process has exited"))

    def meet(self, targets: Iterable[str]) -> None:
        for target in targets:
            if target not in self._handles and target not in self._searches:
                greeting = asyncio.create_task(self._greet(target))
                self._greetings.add(greeting)
                greeting.add_done_callback(self._greetings.discard)

    async def _greet(self, target: str) -> None:
        """Make a first call: a handle gets its actor's address from the head only then."""
        with suppress(OrchError):
            await self.call(target, to_any.PING.name, timeout=HEAD_SECONDS)

    async def servers(self) -> tuple[str, ...]:
        try:
            async with asyncio.timeout(HEAD_SECONDS):
                return await asyncio.get_running_loop().run_in_executor(self._head, _find_servers)
        except TimeoutError as error:
            raise Timeout(f"the Ray head did not list the servers within {HEAD_SECONDS:g} s") from error

    async def is_reachable(self, target: str) -> bool:
        try:
            async with asyncio.timeout(HEAD_SECONDS):
                handle = self._handles.get(target) or await self._found(target, HEAD_SECONDS)
                lookup = asyncio.get_running_loop().run_in_executor(self._head, ray_internals.address_of, handle)
                _, connection = await asyncio.open_connection(*await lookup)
        except OSError, OrchError:
            return False
        connection.close()
        return True

    async def restart(self, target: str) -> None:
        if target in self._handles:
            await asyncio.get_running_loop().run_in_executor(self._head, _restart, self._handles[target])

    async def _found(self, target: str, timeout: float) -> Any:
        if target.startswith("node-"):  # a user waits for logs or a shell, and should learn the reason soon
            now = asyncio.get_running_loop().time()
            is_stalled = now - next(iter(self._searched_at.values()), now) > STALLED_SECONDS
            timeout = min(timeout, 1.0 if is_stalled else STALLED_SECONDS)
        try:
            async with asyncio.timeout(timeout):
                return await asyncio.shield(self._search(target))
        except TimeoutError as error:
            raise Timeout(
                f"the Ray head did not locate {target} within {timeout:g} s: the head is down or busy"
            ) from error

    def _search(self, target: str) -> asyncio.Task[Any]:
        """One lookup, shared by all concurrent callers."""
        search = self._searches.get(target)
        if search is None:
            search = self._searches[target] = asyncio.create_task(self._look_up(target))
            self._searched_at[target] = asyncio.get_running_loop().time()
            # the waiters receive the exception
            search.add_done_callback(lambda done: done.cancelled() or done.exception())
        return search

    async def _look_up(self, target: str) -> Any:
        try:
            handle = await asyncio.get_running_loop().run_in_executor(self._head, self._find, target)
            self._handles[target] = handle
            return handle
        finally:
            del self._searches[target], self._searched_at[target]


def _exchange(handle: Any, group: str, batch: bytes, receive: Callable[[bytes | BaseException], None]) -> None:
    """Send a batch in one Ray call, and pass the result to `receive` on this event loop."""
    loop = asyncio.get_running_loop()

    def completed(result: Future[bytes]) -> None:  # on a thread of Ray
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(receive, result.exception() or result.result())

    exchange = handle.exchange.options(concurrency_group=group) if group else handle.exchange
    exchange.remote(batch).future().add_done_callback(completed)


def _restart(handle: Any) -> None:
    """Ray asks the process to exit, and kills it after a few seconds if it does not."""
    import ray

    ray.kill(handle, no_restart=False)


def _find_servers() -> tuple[str, ...]:
    import ray

    published = published_servers()
    for name in published:
        with suppress(NoActor):
            _find(name)
            return published
    listed = ray.util.list_named_actors(all_namespaces=True)
    names = [actor["name"].removeprefix("orch-") for actor in listed if actor["namespace"] == RAY_NAMESPACE]
    return tuple(name for name in names if name.startswith("server-"))


def _find(target: str) -> Any:
    import ray

    try:
        return ray.get_actor(f"orch-{target}", namespace=RAY_NAMESPACE)
    except ValueError as error:
        raise NoActor(f"no actor is named {target}") from error


def liveness_response() -> bytes:
    """The response to `LIVENESS_METHOD`, in its envelope."""
    return _GOOD


async def respond_in_envelope(receiver: Receiver, method: str, payload: bytes) -> bytes:
    """The receiver's response or error, as bytes for `open_envelope`. Exceptions are never pickled."""
    if method == LIVENESS_METHOD:
        return liveness_response()
    try:
        return _GOOD + await receiver.handle(method, payload)
    except OrchError as error:
        problems = error.problems if isinstance(error, JobFileError) else ()
        return _BAD + pack((type(error).__name__, str(error), problems))
    except Exception:
        log.exception("handling a call of %s failed", method)
        return _BAD + pack(("SystemFailure", f"{method} failed inside orch; the log of the actor has the details", ()))


def open_envelope(answer: bytes) -> bytes:
    """The response in an envelope. Raises the OrchError that the other side raised."""
    if answer[:1] == _GOOD:
        return answer[1:]
    name, text, problems = unpack(answer[1:], tuple[str, str, tuple[Problem, ...]])
    if problems:
        raise JobFileError(problems)
    raise error_named(name, text)
