"""Turns plain classes into Ray actors: names them, places them and starts the missing ones.

An actor is detached, restarts without limit and never retries a call. It is pinned by a resource of its host, because
Ray's node ids change whenever a raylet restarts, and an actor pinned to an id dies with it. Every host offers
`node:<ip>`; several raylets on one address each need a resource `orch_host_<name>`.
"""

from __future__ import annotations

import asyncio
import importlib
import logging
import os
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Final

from orch.common.installation import exit_if_replaced, own_release
from orch.common.platform import LINUX, WINDOWS
from orch.common.platform.event_loop import use_standard_loops
from orch.common.protocols.to_any import DESCRIBE, PING, Description
from orch.common.rpc.batching import Sessions
from orch.common.rpc.bulk import BULK_GROUP
from orch.common.rpc.dispatch import Dispatcher
from orch.common.rpc.host_resource import HOST_RESOURCE, PIN
from orch.common.rpc.ray_internals import has_concurrency_group
from orch.common.rpc.transport import LIVENESS_METHOD, RAY_NAMESPACE, Receiver, liveness_response, respond_in_envelope
from orch.model.errors import OrchError, SystemFailure

log: Final = logging.getLogger("orch.actors")

ENTRY_MODULE: Final = "orch.actors.entry"
"""Ray stores this name with each actor, and the actor's host may run the previous release."""
USER_HOME: Final = "ORCH_USER_HOME"
"""Names the real home directory in a Ray that orch started with a private `HOME`."""
MAX_CALLS: Final = 100_000
"""Concurrent Ray calls per actor; most wait for a long poll."""

END_SECONDS: Final = 10.0


def version() -> str:
    """The installed version of orch."""
    return own_release().version


@dataclass(frozen=True, slots=True)
class Host:
    """A Ray node: the custom resource that pins actors to it, and its address."""

    resource: str
    address: str
    run: str = ""
    """Ray's node id, which changes whenever the raylet restarts."""
    labels: tuple[tuple[str, str], ...] = ()

    @property
    def label(self) -> str:
        """The host's name in messages, actor names and directory names."""
        return self.resource.removeprefix(HOST_RESOURCE).removeprefix("node:").replace(":", "-")


def _node_records() -> list[Mapping[str, Any]]:
    import ray

    return list(ray.nodes())  # type: ignore[no-untyped-call]  # Ray does not type it


def hosts() -> tuple[Host, ...]:
    """The hosts of the Ray cluster that are alive, in a stable order."""
    return hosts_among(_node_records())


def hosts_among(nodes: Iterable[Mapping[str, Any]]) -> tuple[Host, ...]:
    """The live hosts among Ray's node records, in a stable order."""
    found = []
    for node in nodes:
        if not node["Alive"]:
            continue
        names = sorted(node["Resources"])
        own = [name for name in names if name.startswith(HOST_RESOURCE)]
        by_address = [name for name in names if name.startswith("node:") and not name.startswith("node:__")]
        if own or by_address:
            labels = tuple(sorted(node.get("Labels", {}).items()))
            found.append(Host((own or by_address)[0], node["NodeManagerAddress"], node["NodeID"], labels))
    return tuple(sorted(found, key=lambda host: host.resource))


def host_with_hostname(hostname: str) -> Host | None:
    """The only live host whose machine has this name, which is also its node's default name."""
    return only_host_among(_node_records(), hostname)


def only_host_among(nodes: Iterable[Mapping[str, Any]], hostname: str) -> Host | None:
    """Several raylets may run on one machine, and machines may share a name. Such a name chooses no host."""
    namesakes = hosts_among(node for node in nodes if node["NodeManagerHostname"] == hostname)
    return namesakes[0] if len(namesakes) == 1 else None


class Waiting:
    """Stands in for a receiver that cannot start: every call returns the reason."""

    def __init__(self, trouble: str) -> None:
        self._error = trouble

    def __str__(self) -> str:
        return self._error

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Report the reason."""
        if method == PING.name:
            return PING.encode_response({"pid": os.getpid(), "leader": 0, "is_open": False, "trouble": self._error})
        raise SystemFailure(self._error)


def _new_actor(role: type[Shell], *arguments: object) -> Shell:
    """Ray creates an actor's event loops between `__new__` and `__init__`, with uvloop if that is installed.

    The variable could also come from a runtime environment, but the actor would then need Ray's agent to restart.
    """
    is_declaration = hasattr(role, "remote")  # `ray.remote` instantiates a subclass, in the process that starts actors
    if not arguments and not is_declaration:  # only Ray calls `__new__` by itself
        os.environ["RAY_USE_UVLOOP"] = "0"
        use_standard_loops()
    return object.__new__(role)


def _name_process(name: str) -> None:
    """The agent finds its actors by process name. Ray sets the same name, but at times fails without an error."""
    if LINUX:
        with suppress(OSError):  # a sandbox may deny the write, and Ray's name is then usually there
            Path("/proc/self/comm").write_text(name)


class Shell:
    """What runs in a Ray worker: one receiver, made by the function that `entry` names (`module:function`).

    The receiver starts in the constructor, so it resumes work as soon as Ray restarts the worker. A failure may be
    temporary (a directory that the previous process still locks, a full disk), so the shell retries and reports the
    reason to callers. Ray would never restart an actor whose constructor raised.

    Ray sends the names of the methods from the process that starts an actor to the actor's host, which may have another
    release and fails on a name that it lacks. The set of methods therefore never changes.
    """

    retry_seconds: ClassVar[float] = 0.5
    """How long an actor that cannot start waits before it retries."""

    if not TYPE_CHECKING:
        __new__ = staticmethod(partial(_new_actor))  # Ray would count a plain function among the methods

    def __init__(self, entry: str, config: bytes) -> None:
        exit_if_replaced()
        if USER_HOME in os.environ:
            os.environ["USERPROFILE" if os.name == "nt" else "HOME"] = os.environ.pop(USER_HOME)
        os.environ["RAY_WARN_BLOCKING_GET_INSIDE_ASYNC"] = "0"  # Ray also warns of calls on other threads
        module, _, function = entry.partition(":")
        self._make: Callable[[bytes], Receiver] = getattr(importlib.import_module(module), function)
        self._config = config
        takes_bulk = has_concurrency_group(BULK_GROUP) and not WINDOWS  # there, a socket keeps its first loop
        description = Description(version=version(), config=config, release=own_release(), has_bulk_group=takes_bulk)
        self._dispatcher = Dispatcher("shell", [DESCRIBE.bind(lambda _: description)])
        self._receiver: Receiver = Waiting("the actor has not started yet")
        self._sessions: defaultdict[asyncio.AbstractEventLoop, Sessions] = defaultdict(partial(Sessions, self.handle))
        """Each concurrency group has its own event loop."""
        self._start()
        _name_process(f"ray::{type(self).__name__}")

    def _start(self) -> None:
        try:
            self._receiver = self._make(self._config)
        except OrchError as error:
            if str(error) != str(self._receiver):
                log.warning("cannot start yet: %s", error)
            self._receiver = Waiting(str(error))
            asyncio.get_running_loop().call_later(self.retry_seconds, self._start)

    async def exchange(self, batch: bytes) -> bytes:
        """Start a batch of another actor's requests, and return the next responses for that actor."""
        return await self._sessions[asyncio.get_running_loop()].exchange(batch)

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Handle one message; the result or the error is returned as bytes."""
        if method == DESCRIBE.name:
            return await respond_in_envelope(self._dispatcher, method, payload)
        return await respond_in_envelope(self._receiver, method, payload)

    async def pulse(self) -> bytes:
        """A liveness check, served by its own thread however busy the receiver is."""
        return liveness_response()


class OrchServer(Shell):
    """A server. `ps` and Ray's dashboard show an actor's class name."""

    retry_seconds = 0.1  # the wait is part of the API's pause when Ray's head moves


class OrchBroker(Shell):
    """An eval broker."""


class OrchScheduler(Shell):
    """A scheduler."""


class OrchNode(Shell):
    """A node agent."""


class OrchFakeNodes(Shell):
    """An agent for fake nodes."""


_ROLES: Final[dict[str, type[Shell]]] = {
    "server": OrchServer,
    "broker": OrchBroker,
    "scheduler": OrchScheduler,
    "node": OrchNode,
}


@cache
def _actor_class(role: type[Shell]) -> Any:
    """Made once for each process: Ray exports every new wrapper to its head, which keeps the export."""
    import ray

    declare: Any = ray.remote  # Ray's type hints lack concurrency groups
    groups = {LIVENESS_METHOD: 1}
    if role is OrchServer:
        groups[BULK_GROUP] = MAX_CALLS
    return declare(concurrency_groups=groups)(role)


def ensure_actor(name: str, host: Host, entry: str, config: bytes) -> Any:
    """Get the named actor, or start it on `host` if it does not exist."""
    role: type = OrchFakeNodes if entry.endswith(":make_fake_nodes") else _ROLES.get(name.partition("-")[0], Shell)
    remote = _actor_class(role).options(
        name=f"orch-{name}",
        namespace=RAY_NAMESPACE,
        lifetime="detached",
        get_if_exists=True,
        num_cpus=0,
        resources={host.resource: PIN},
        max_restarts=-1,
        max_task_retries=0,
        max_concurrency=MAX_CALLS,
        enable_task_events=False,
    )
    return remote.remote(entry, config)


def actor_names() -> tuple[str, ...]:
    """Names of orch's actors in this Ray cluster, without their prefix."""
    import ray

    listed = ray.util.list_named_actors(all_namespaces=True)
    return tuple(
        sorted(
            actor["name"].removeprefix("orch-")
            for actor in listed
            if actor["namespace"] == RAY_NAMESPACE and actor["name"].startswith("orch-")
        )
    )


def has_actor(name: str) -> bool:
    """Whether an actor of that name exists; it may be waiting for its host."""
    import ray

    try:
        ray.get_actor(f"orch-{name}", namespace=RAY_NAMESPACE)
    except ValueError:
        return False
    return True


def suspend_actor(name: str) -> None:
    """End an actor's process on a host that Ray drains. Ray starts the actor again when the host returns."""
    import ray

    with suppress(ValueError):
        ray.kill(ray.get_actor(f"orch-{name}", namespace=RAY_NAMESPACE), no_restart=False)


def end_actor(name: str) -> None:
    """Stop an actor permanently. The tasks that it started outside Ray keep running."""
    import ray

    try:
        ray.kill(ray.get_actor(f"orch-{name}", namespace=RAY_NAMESPACE), no_restart=True)
    except ValueError:
        return
    deadline = time.monotonic() + END_SECONDS
    while has_actor(name) and time.monotonic() < deadline:  # Ray frees the name a moment later
        time.sleep(0.01)
