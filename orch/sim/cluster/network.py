"""Simulates Ray's actor calls: at most once, ordered from one caller to one actor, and any call may fail.

A failed call may have been executed. A lost request or response appears as a timeout, and a dead actor as an error
shortly afterwards.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable
from contextvars import Context
from dataclasses import dataclass
from random import Random
from typing import Final, final

from orch.common.protocols import to_server
from orch.common.rpc.transport import MAX_CALL_SECONDS, NoActor, Peers, Receiver, open_envelope, respond_in_envelope
from orch.model.errors import OrchError, Timeout
from orch.sim.loop import Process, VirtualLoop

SLOW_TAIL: Final = 0.002
"""Share of messages that take a hundred times as long."""
LATE_SECONDS: Final = 0.2
"""A message that takes longer counts as a disturbance."""

NOBODY: Final = Context()
"""In-flight messages belong to no process."""

ApiResponse = asyncio.Future[bytes]


@dataclass(slots=True)
class _Actor:
    process: Process
    receiver: Receiver
    host: str
    asked: dict[ApiResponse, str]
    """The callers that wait for a response, with the method."""


@final
class Network:
    """Carries calls between the actors of all hosts."""

    def __init__(self, loop: VirtualLoop, rng: Random, *, latency: float, loss: float, thinking: float) -> None:
        self._loop = loop
        self._rng = rng
        self._latency = latency
        self._thinking = thinking
        self.loss = loss
        self._actors: dict[str, _Actor] = {}
        self._arrivals: dict[tuple[str, str], float] = {}
        self.cut: frozenset[tuple[str, str]] = frozenset()
        """Directed (source, destination) pairs of hosts between which all messages are dropped."""
        self.queued: dict[str, float] = {}
        """For how long calls wait in Ray's queue of these actors. Responses do not wait there."""
        self.has_head = True
        """Without Ray's head, a caller reaches only the actors that the caller has met or called before."""
        self.disturbed_at: dict[str, float] = {}
        """Until when each host last had a fault, or a lost or late message."""
        self.calls: Counter[str] = Counter()
        self.on_restart: Callable[[str], None] = lambda name: None
        """Called with the name of a hung actor that is to be restarted."""

    def add(self, name: str, receiver: Receiver, process: Process, host: str) -> None:
        """Make an actor reachable, replacing any earlier actor with that name."""
        self._actors[name] = _Actor(process, receiver, host, {})

    def died(self, name: str) -> None:
        """An actor's process died: its pending calls fail after a delay."""
        actor = self._actors.get(name)
        if actor is None:
            return  # the actor receives no calls
        asked, actor.asked = actor.asked, {}
        for response, method in asked.items():
            self._loop.call_later(0.05 + self._rng.random(), _went_away, response, name, method)

    def seen_from(self, host: str) -> Peers:
        """The actors as reached from `host`."""
        return _View(self, host)

    def servers(self) -> tuple[str, ...]:
        """Names of all servers, whether they run or not."""
        return tuple(name for name in self._actors if name.startswith("server"))

    def note_disturbance(self, *hosts: str, lasting: float = 0.0) -> None:
        """Record that these hosts are disturbed now."""
        for host in hosts:
            self.disturbed_at[host] = max(self.disturbed_at.get(host, 0.0), self._loop.time() + lasting)

    def _delay(self, caller: str) -> float:
        """A random latency for the next request or response of a caller."""
        delay = self._latency * (0.5 + self._rng.random())
        if self._rng.random() < SLOW_TAIL:
            delay *= 100
        if delay > LATE_SECONDS:
            self.note_disturbance(caller, lasting=delay)
        return delay

    def _drops(self, link: tuple[str, str], caller: str) -> bool:
        """Whether the next request or response of a caller is lost."""
        is_lost = link in self.cut or bool(self.loss and self._rng.random() < self.loss)
        if is_lost:
            self.note_disturbance(caller)
        return is_lost

    async def call(self, host: str, target: str, method: str, payload: bytes, timeout: float) -> bytes:
        """One call; see `Peers.call`."""
        self.calls[method] += 1
        response: ApiResponse = self._loop.create_future()
        expiry = self._loop.call_later(min(timeout, MAX_CALL_SECONDS), _expire, response, target, method, timeout)
        link = (host, target)
        # Computation takes no virtual time, so planning time is added to the plan's latency.
        thought = self._rng.random() * self._thinking if method == to_server.SUBMIT_PLANS.name else 0.0
        sent = self._loop.time() + thought + self._delay(host)
        if (queued := self.queued.get(target)) is not None:
            sent += queued
            self.note_disturbance(host, target, lasting=queued)
        arrival = self._arrivals[link] = max(sent, self._arrivals.get(link, 0.0))
        self._loop.call_at(arrival, self._arrive, host, target, method, payload, response, context=NOBODY)
        try:
            return open_envelope(await response)
        finally:
            expiry.cancel()

    def _arrive(self, host: str, target: str, method: str, payload: bytes, response: ApiResponse) -> None:
        actor = self._actors.get(target)
        if actor is None:
            _fail(response, NoActor(f"no actor is named {target}"))
        elif self._drops((host, actor.host), host):
            return
        elif not actor.process.is_alive:
            self._loop.call_later(0.05, _went_away, response, target, method)
        else:
            actor.asked[response] = method
            self._loop.create_task(self._serve(actor, host, method, payload, response), context=actor.process.context)

    async def _serve(self, actor: _Actor, host: str, method: str, payload: bytes, response: ApiResponse) -> None:
        reply = await respond_in_envelope(actor.receiver, method, payload)
        actor.asked.pop(response, None)
        if self._drops((actor.host, host), host):
            return
        self._loop.call_later(self._delay(host), _respond, response, reply, context=NOBODY)


@final
class _View:
    def __init__(self, network: Network, host: str) -> None:
        self._network = network
        self._host = host
        self._known: set[str] = set()

    async def call(self, target: str, method: str, payload: bytes = b"", *, timeout: float = 10.0) -> bytes:
        self.meet((target,))
        if target not in self._known:
            await asyncio.sleep(timeout)
            raise Timeout(f"the Ray head did not locate {target} within {timeout:g} s")
        return await self._network.call(self._host, target, method, payload, timeout)

    def meet(self, targets: Iterable[str]) -> None:
        if self._network.has_head:
            self._known.update(targets)

    async def servers(self) -> tuple[str, ...]:
        return self._network.servers()

    async def is_reachable(self, target: str) -> bool:
        """Always true, so that an unresponsive peer is treated as hung."""
        return True

    async def restart(self, target: str) -> None:
        self._network.on_restart(target)


def _respond(response: ApiResponse, reply: bytes) -> None:
    if not response.done():
        response.set_result(reply)


def _fail(response: ApiResponse, error: OrchError) -> None:
    if not response.done():
        response.set_exception(error)


def _went_away(response: ApiResponse, target: str, method: str) -> None:
    _fail(response, Timeout(f"{target} disconnected during {method}; the outcome is unknown"))


def _expire(response: ApiResponse, target: str, method: str, timeout: float) -> None:
    _fail(response, Timeout(f"{target} did not respond to {method} within {timeout:g} s"))
