"""The event stream: the changes of applied commands, sent to subscribers as they happen.

The hub keeps the last hundred commands that had events in a linked list, oldest first. An event is encoded once, when
the first subscriber needs it. After a quiet period an event is sent at once; under load, events are batched for 10 ms,
or 50 ms under heavy load. The hub writes one shared payload to all subscribers that are up to date and have the same
subscription. A slow subscriber walks the list at its own pace and delays no other; a subscriber that falls too far
behind is disconnected.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, final
from weakref import WeakKeyDictionary

import msgspec
from aiohttp import web

from orch.acl.acl import ACL, MANAGEMENT
from orch.acl.redaction import redacted
from orch.acl.visible import hears
from orch.actors.server import Server
from orch.api.encoding.acl_json import shown_config
from orch.api.encoding.full_alloc import bare_alloc_json
from orch.api.encoding.json_cache import Texts
from orch.api.encoding.numbers import go_int
from orch.api.encoding.wire import full, shallow
from orch.api.server.node_proxy import Sender, framed
from orch.api.server.query import Query
from orch.api.server.routes import raw
from orch.model.alloc import Allocation
from orch.model.command import Event
from orch.model.errors import BadRequest
from orch.model.job import Job
from orch.model.node import Node
from orch.model.security import ACLAuthMethod

KEPT: Final = 100
"""How many recent commands a new subscriber can replay."""
MAX_BEHIND: Final = 10_000
"""A subscriber that is this many commands behind is disconnected."""
MAX_UNREAD: Final = 1 << 20
"""A subscriber with this many unread bytes no longer receives the shared writes, and catches up alone."""
AT_ONCE: Final = 512
"""Maximum commands whose events are sent in one batch."""
FIRST_PAUSE: Final = 0.001
PAUSE: Final = 0.01
LONG_PAUSE: Final = 0.05
"""Seconds between two writes to subscribers: after a quiet period, under steady load, and with more than `MANY`
commands per interval. A write costs as much as many events, but a client that submits a job waits for the second write.
"""
MANY: Final = 10
HEARTBEAT_SECONDS: Final = 10.0
HEARTBEAT: Final = framed(b"{}\n")
ALL: Final = "*"

_encoder: Final = msgspec.json.Encoder()
_parts: Final = Texts(50_000)
"""The parts of a node that rarely change, such as attributes. They make up most of each node event."""


class Subscription(NamedTuple):
    """A subscription: topics with their keys, and a namespace; `*` matches any. `rights` limits the events."""

    topics: frozenset[tuple[str, str]]
    namespace: str
    rights: ACL = MANAGEMENT


@final
class Batch:
    """The events of one command, and the way to the next."""

    def __init__(self, index: int, events: tuple[Event, ...], serial: int = 0) -> None:
        self.index = index
        self.serial = serial
        self.events = events
        self.next: Batch | None = None
        self._texts: dict[int, bytes] = {}
        self._told: dict[Subscription, tuple[Batch, bytes]] = {}

    def line_for(self, wish: Subscription) -> bytes:
        """The batch as a subscriber receives it; empty if no event matches."""
        topics = {topic for topic, _ in wish.topics}
        joined = b",".join(
            [
                self._text(number)
                for number, event in enumerate(self.events)
                if (event.topic in topics or ALL in topics) and is_wanted(event, wish)
            ]
        )
        return b'{"Index":%d,"Events":[%b]}\n' % (self.index, joined) if joined else b""

    def told_until(self, end: int, wish: Subscription) -> tuple[Batch, bytes]:
        """The framed payload that starts at this batch, and its last batch; built once for equal subscriptions.

        The payload ends at the serial `end`, or at the size limit of one write.
        """
        told = self._told.get(wish)
        if told is None:
            batch, lines = self, [self.line_for(wish)]
            while batch.next is not None and batch.next.serial <= end and len(lines) < AT_ONCE:
                batch = batch.next
                lines.append(batch.line_for(wish))
            data = b"".join(lines)
            told = self._told[wish] = (batch, framed(data) if data else b"")
        return told

    def _text(self, number: int) -> bytes:
        """One event as JSON, encoded on first use, since most events have no subscriber."""
        text = self._texts.get(number)
        if text is None:
            text = self._texts[number] = _encoder.encode(event_json(self.events[number]))
        return text


Write = Callable[[bytes], bool]
"""Sends a framed payload to a subscriber, and returns whether its buffer has space. Raises: ConnectionError."""


@final
class Hub:
    """Buffers one server's events, and writes them to the subscribers that are up to date."""

    def __init__(self) -> None:
        self.kept: deque[Batch] = deque([Batch(0, ())], maxlen=KEPT)
        self.closings = 0
        """How often the API has stopped. The API may start again, as after a port conflict, and keeps its hub."""
        self.told = self.newest
        """The last batch that has been published to subscribers."""
        self._followers: dict[Subscription, dict[asyncio.Future[Batch], Write]] = {}
        self._timer: asyncio.Handle | None = None
        self._pause = FIRST_PAUSE
        self._heartbeat: asyncio.TimerHandle | None = None

    @property
    def newest(self) -> Batch:
        """The end of the list."""
        return self.kept[-1]

    def hear(self, index: int, events: tuple[Event, ...]) -> None:
        """Add what a command changed."""
        public = tuple([event for event in events if not event.internal])
        if public:
            batch = Batch(index, public, self.newest.serial + 1)
            self.newest.next = batch
            self.kept.append(batch)
            if self._timer is None:
                self._pause = FIRST_PAUSE
                self._timer = asyncio.get_running_loop().call_soon(self._tell)

    def _tell(self) -> None:
        """Write new events to the up-to-date subscribers, then pause."""
        self._timer = None
        before, self.told = self.told, self.newest
        if before.next is not None:
            pause = LONG_PAUSE if self.told.serial - before.serial > MANY else self._pause
            self._timer = asyncio.get_running_loop().call_later(pause, self._tell)
            self._pause = min(self._pause * 2, PAUSE)
            for wish, followers in self._followers.items():
                try:
                    place, text = before.next.told_until(self.told.serial, wish)
                except Exception:  # each subscriber then hits the error on its own, which fails only its request
                    place, text = before, b""
                if text or place is not self.told:
                    _write(text, followers, place, is_all=place is self.told)

    def _beat(self) -> None:
        """Send a heartbeat on idle streams."""
        self._heartbeat = None
        if any(self._followers.values()):
            self._heartbeat = asyncio.get_running_loop().call_later(HEARTBEAT_SECONDS, self._beat)
            for followers in self._followers.values():
                _write(HEARTBEAT, followers, self.told)

    def close(self) -> None:
        """The API stops: end the streams of all current subscribers."""
        self.closings += 1
        for followers in self._followers.values():
            for left in followers:
                _release(left, self.told)

    def start(self, index: int) -> Batch:
        """The starting point that delivers all retained events from `index` on; 0 means all retained events."""
        if self._timer is not None:
            self._timer.cancel()
        self._tell()  # so that a new subscriber starts level with the others
        first = next((batch for batch in self.kept if batch.index >= index and batch.events), None)
        if first is None:
            return self.newest
        before = Batch(0, (), first.serial - 1)
        before.next = first
        return before

    async def follow(self, place: Batch, wish: Subscription, write: Write) -> Batch:
        """Write all events after this position to a subscriber, until its buffer is full.

        Returns the position that was reached. Raises: ConnectionError.
        """
        if place.serial < self.told.serial:
            return place
        left: asyncio.Future[Batch] = asyncio.get_running_loop().create_future()
        followers = self._followers.setdefault(wish, {})
        followers[left] = write
        if self._heartbeat is None:
            self._heartbeat = asyncio.get_running_loop().call_later(HEARTBEAT_SECONDS, self._beat)
        try:
            return await left
        finally:
            del followers[left]
            if not followers:
                self._followers.pop(wish, None)


def _write(text: bytes, followers: Mapping[asyncio.Future[Batch], Write], place: Batch, *, is_all: bool = True) -> None:
    """Write to every connected subscriber; a subscriber whose buffer is full, or that needs more, continues alone."""
    for left, write in followers.items():
        if not left.done():
            try:
                if not ((write(text) if text else True) and is_all):
                    left.set_result(place)
            except ConnectionError as error:
                left.set_exception(error)


def _release(left: asyncio.Future[Batch], place: Batch) -> None:
    if not left.done():
        left.set_result(place)


_hubs: Final[WeakKeyDictionary[Server, Hub]] = WeakKeyDictionary()


def hub_of(server: Server) -> Hub:
    """The server's hub, which listens from the first call on."""
    hub = _hubs.get(server)
    if hub is None:
        hub = _hubs[server] = Hub()
        server.observe(hub.hear)
    return hub


# --- event encoding ---------------------------------------------------------------------------------------------------


def event_json(event: Event) -> dict[str, Any]:
    """An event as clients see it."""
    payload: dict[str, Any] = {event.topic: _payload(event)}
    if event.topic == "Job" and event.deleted:
        payload["Deleted"] = True
    return {
        "Topic": event.topic,
        "Type": event.type,
        "Key": event.key,
        "Namespace": event.namespace,
        "FilterKeys": list(event.filter_keys) or None,
        "Index": event.index,
        "Payload": payload,
    }


def _payload(event: Event) -> Any:
    match event.payload:
        case Job() as job:
            return job.to_json()
        case Allocation() as alloc:
            return bare_alloc_json(alloc)
        case Node() as node:
            parts = shallow(node, lambda name, part: _parts.of((node.id, name), part, lambda: full(part)))
            return {**parts, "SecretID": "", "Drain": node.drain_strategy is not None}
        case ACLAuthMethod() as method:
            return {**full(method), "Config": shown_config(method)}
        case other:
            return full(redacted(other, ACL()))


# --- subscriptions ----------------------------------------------------------------------------------------------------


def read_topics(texts: tuple[str, ...]) -> frozenset[tuple[str, str]]:
    """The requested topics, each with a key, from `Topic` or `Topic:key`. Raises: BadRequest."""
    wanted = set()
    for text in texts:
        topic, colon, key = text.partition(":")
        if not topic or ":" in key:
            raise BadRequest(
                f"Invalid topic query: error parsing topics: Invalid key value pair for topic, topic: {text}"
            )
        wanted.add((topic, key if colon else ALL))
    return frozenset(wanted or {(ALL, ALL)})


def is_wanted(event: Event, wish: Subscription) -> bool:
    """Whether a subscription matches this event."""
    if event.namespace and wish.namespace not in (ALL, event.namespace):
        return False
    keys = (ALL, event.key, *event.filter_keys)
    is_asked = any((topic, key) in wish.topics for topic in (event.topic, ALL) for key in keys)
    return is_asked and (wish.rights is MANAGEMENT or hears(wish.rights, event))


@raw("GET", "/v1/event/stream", gives=bytes, params={"index": str, "topic": list[str]})
async def stream(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """Events as lines of JSON, one for each command; `{}` shows that the stream lives."""
    index = go_int(query.text("index"), "Unable to parse index: ", kind="Atoi") if query.text("index") else 0
    wish = Subscription(read_topics(query.lists.get("topic", ())), query.namespace, query.holder.rights)
    hub = hub_of(server)
    place, closings = hub.start(index), hub.closings
    sender = Sender(request, {"Content-Type": "application/json", "Cache-Control": "no-cache"}, may_compress=False)
    await sender.begin()
    if request.transport is not None:
        request.transport.set_write_buffer_limits(MAX_UNREAD)
    await sender.send(b"{}\n")
    while hub.closings == closings and hub.newest.serial - place.serial <= MAX_BEHIND:
        if place.next is not None and place.serial < hub.told.serial:
            place, text = place.next.told_until(hub.told.serial, wish)
            if text:
                sender.pass_on(text)
            await asyncio.sleep(0)  # yield to other tasks
        else:
            place = await hub.follow(place, wish, sender.pass_on)
        await sender.has_room()
    return await sender.end()
