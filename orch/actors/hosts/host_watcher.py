"""On the leader: starts a node agent on each host that joins Ray, with that host's own files and labels."""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from orch.actors import supervisor
from orch.actors.hosts import ray_launcher
from orch.actors.hosts.autoscaler import watch_ray
from orch.actors.hosts.dedicated import started_by_dedicated_agent
from orch.actors.hosts.host_calls import on_hosts
from orch.actors.hosts.running import call_actor, describe
from orch.actors.hosts.scaling import asks_for_parking
from orch.actors.supervisor import Host
from orch.common.protocols import to_node
from orch.common.protocols.messages import LeaveHost
from orch.common.rpc import ray_internals
from orch.common.rpc.ray_errors import is_outage, log_retry
from orch.common.rpc.transport import RAY_NAMESPACE
from orch.common.telemetry import Telemetry
from orch.config.files import Layer
from orch.config.files.layers import to_settings
from orch.config.settings.records import ClusterSettings, NodeSettings
from orch.config.settings.stored import remember_data_dir
from orch.core.ledger.periods import listing_period
from orch.core.state.snapshot import Snapshot
from orch.model.encoding.codec import unpack
from orch.model.errors import Timeout
from orch.model.nodes.node import AGENT_ATTRIBUTE, DOWN, Node
from orch.model.values import SECOND

log: Final = logging.getLogger("orch.hosts")

PARALLEL_HOSTS: Final = 16
RETRY_SECONDS: Final = 15.0
"""How long a host that cannot get an agent waits for the next attempt."""
SILENT_VISITS: Final = 3
"""Consecutive visits without a response that are no error, since the agent may still be starting."""
SWEEP_SECONDS: Final = 60.0
"""How often the leader looks for agents whose host is gone."""
DRAIN: Final = LeaveHost(deadline=3600 * SECOND)


async def watch_hosts(
    settings: ClusterSettings,
    servers: Callable[[], tuple[str, ...]],
    leads: Callable[[], bool],
    directory: str = "",
    state: Callable[[], Snapshot] | None = None,
    telemetry: Telemetry | None = None,
) -> None:
    """On the leader, give every Ray node that joins an agent. Runs until it is cancelled.

    `directory`, `state` and `telemetry` are the server's. With `state`, also report demand to Ray's autoscaler.
    Dedicated hosts start their own agents, so there the leader only ends the agents of hosts that are gone.
    """
    counts, loop = telemetry or Telemetry(), asyncio.get_running_loop()

    def count(error: Exception) -> None:
        """Count an error that is logged already. May be called from any thread."""
        if not is_outage(error):
            loop.call_soon_threadsafe(partial(counts.fault, "hosts", is_logged=True))

    if state is not None and started_by_dedicated_agent():
        await counts.supervised("hosts", partial(end_collected_agents, state, leads, count))
        return
    layer = partial(ray_launcher.cluster_layer, settings, directory)

    def parks() -> bool:
        return asks_for_parking(to_settings(layer()).node_options)

    watcher = HostWatcher(layer, servers, state, count)
    duties = [partial(watcher.run, leads)]
    if state is not None:
        duties.append(partial(watch_ray, state, leads, watcher.revisit, count, parks))
    await asyncio.gather(*(counts.supervised("hosts", duty) for duty in duties))


async def end_collected_agents(
    state: Callable[[], Snapshot], leads: Callable[[], bool], on_error: Callable[[Exception], None]
) -> None:
    """End the agent of each node that is garbage-collected, for which Ray would wait forever. Lists nothing in Ray."""
    known: set[str] = set()
    while True:
        present = {node.attributes.get(AGENT_ATTRIBUTE, "") for node in state().nodes()}
        collected = {name for name in known - present if name.startswith("node-")} if leads() else set()
        try:
            for name in sorted(collected):
                await asyncio.to_thread(_end_unless_alive, name)
                collected.remove(name)
        except Exception as error:
            log_retry(log, "cannot end the node agents of lost hosts", error)
            on_error(error)
        known = present | collected
        await asyncio.sleep(SWEEP_SECONDS)


def _end_unless_alive(name: str) -> None:
    """By its handle: a host that returns meanwhile starts another actor with this name."""
    import ray

    try:
        actor = ray.get_actor(f"orch-{name}", namespace=RAY_NAMESPACE)
    except ValueError:
        return
    if not ray_internals.is_alive(actor):
        log.info("ending %s: its host has left Ray, and its node is garbage-collected", name)
        ray.kill(actor, no_restart=True)


def abandoned_agents(actors: Iterable[str], hosts: Iterable[Host], nodes: Iterable[Node]) -> list[str]:
    """The node agents whose host has left Ray and whose node is down or has been garbage-collected."""
    awaited = {node.attributes.get(AGENT_ATTRIBUTE) for node in nodes if node.status != DOWN}
    kept = {f"node-{host.label}" for host in hosts} | awaited
    return [name for name in actors if name.startswith("node-") and name not in kept]


class HostWatcher:
    """Remembers which Ray nodes have their agent."""

    def __init__(
        self,
        layer: Callable[[], Layer],
        servers: Callable[[], tuple[str, ...]],
        state: Callable[[], Snapshot] | None = None,
        on_error: Callable[[Exception], None] = lambda error: None,
    ) -> None:
        self._layer = layer
        self._on_error = on_error
        self._state = state
        self._sweep_at = time.monotonic() + SWEEP_SECONDS
        self._servers = servers
        self._threads = ThreadPoolExecutor(PARALLEL_HOSTS, "host-watcher")
        self._due: dict[str, float] = {}
        """When each Ray node is visited next, by node id; infinite while a visit runs and after it succeeded."""
        self._errors: dict[str, str] = {}
        self._silent_visits: dict[str, int] = {}

    async def run(self, leads: Callable[[], bool]) -> None:
        """Runs until it is cancelled."""
        hosts: tuple[Host, ...] = ()
        while True:
            await asyncio.sleep(listing_period(ray_launcher.HOST_POLL_SECONDS, len(hosts)))
            if not leads():
                hosts = ()
                self._due.clear()
                self._sweep_at = time.monotonic() + SWEEP_SECONDS
                continue
            await self._sweep()
            try:
                hosts = await asyncio.to_thread(supervisor.hosts)
            except Exception as error:
                log_retry(log, "cannot list the hosts of the Ray cluster", error)
                self._on_error(error)
                continue
            for host in hosts:
                if self._due.get(host.run, 0.0) <= time.monotonic():
                    self._due[host.run] = math.inf
                    self._threads.submit(self._visit, host, hosts, self._servers())

    async def _sweep(self) -> None:
        """End abandoned agents, which Ray would report to its autoscaler as demand forever.

        No visit starts meanwhile, so a host that returns during the sweep gets a new agent afterwards.
        """
        if self._state is None or time.monotonic() < self._sweep_at:
            return
        self._sweep_at = time.monotonic() + SWEEP_SECONDS
        try:
            actors = await asyncio.to_thread(supervisor.actor_names)  # first, so that a new agent's host is listed
            hosts = await asyncio.to_thread(supervisor.hosts)
            for name in abandoned_agents(actors, hosts, self._state().nodes()):
                log.info("ending %s: its host has left Ray, and its node is down or garbage-collected", name)
                await asyncio.to_thread(supervisor.end_actor, name)
        except Exception as error:
            log_retry(log, "cannot end the node agents of lost hosts", error)
            self._on_error(error)
            return
        runs = {host.run for host in hosts}
        for known in (self._due, self._errors, self._silent_visits):
            for run in set(known) - runs:
                known.pop(run, None)

    def revisit(self, host: Host) -> None:
        """Start a host's agent again soon. An idle agent that stopped by itself otherwise stays away."""
        if host.run not in self._errors:
            self._due.pop(host.run, None)

    def _visit(self, host: Host, hosts: tuple[Host, ...], servers: tuple[str, ...]) -> None:
        try:
            self._ensure_agent(host, hosts, servers)
            self._errors.pop(host.run, None)
        except Exception as error:
            self._due[host.run] = time.monotonic() + RETRY_SECONDS
            self._on_error(error)
            if self._errors.get(host.run) != str(error):
                self._errors[host.run] = str(error)
                is_bug = not is_outage(error)
                log.error("cannot start or update the node agent of %s: %s", host.label, error, exc_info=is_bug)

    def _ensure_agent(self, host: Host, hosts: tuple[Host, ...], servers: tuple[str, ...]) -> None:
        """Ray restarts the agent of a returning host with its old settings, which may be out of date."""
        name, running = f"node-{host.label}", None
        silent_visits = self._silent_visits.pop(host.run, 0)
        if supervisor.has_actor(name):
            if (description := describe([name]).get(name)) is None:
                self._silent_visits[host.run] = silent_visits + 1
                if silent_visits >= SILENT_VISITS:
                    raise Timeout("the node agent does not respond")
                self._due[host.run] = time.monotonic() + RETRY_SECONDS
                return
            if not description.config:
                return
            running = unpack(description.config, NodeSettings)
            if running.ray_node == host.run:
                return
        if host.run in ray_internals.draining_nodes():  # Ray starts nothing there
            return
        offset = running.port_offset if running else None
        report, settings = ray_launcher.settings_on(host, hosts, self._layer(), is_server=False, offset=offset)
        if not report.runs_node:
            if running:
                log.warning("host %s is disabled: draining it and stopping its node agent", host.label)
                while call_actor(name, to_node.LEAVE, DRAIN, timeout=ray_launcher.STOP_SECONDS):
                    continue
                supervisor.end_actor(name)
            return
        if report.remembered != settings.data_dir:
            on_hosts([(host, remember_data_dir, (host.label, settings.data_dir))])
        if running and ray_launcher.differs(running, ray_launcher.node_settings(settings, servers, host)):
            log.info("restarting the node agent of %s with new settings", host.label)
            supervisor.end_actor(name)
        ray_launcher.start_node(settings, servers, host)
