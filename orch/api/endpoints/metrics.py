"""Metrics of this server and of the node on its host, as JSON or in Prometheus' text format.

`node_id` selects another node; `*` selects all nodes, for clusters with nodes on hosts without a server. With
`leader=true`, a follower adds the leader's gauges.
"""

from __future__ import annotations

import asyncio
import logging
import re
import socket
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from aiohttp import web
from prometheus_client import Metric, generate_latest
from prometheus_client.registry import Collector

from orch.actors.messages import LeaderOperation
from orch.actors.protocols import to_node, to_server
from orch.actors.server import Server
from orch.actors.telemetry import QUANTILES, Measure
from orch.api.encoding.large import Deferred
from orch.api.encoding.metric_catalog import CATALOG
from orch.api.encoding.metric_nodes import node_measures
from orch.api.encoding.metric_values import autopilot_measures, cluster_measures, federation_measures, server_measures
from orch.api.encoding.responses import encoded_response, make_response
from orch.api.server import callers
from orch.api.server.lists import in_time_slices
from orch.api.server.node_proxy import HOSTNAME, ask_host
from orch.api.server.pagination import BATCH
from orch.api.server.permissions import PUBLIC
from orch.api.server.query import Query
from orch.api.server.routes import raw
from orch.client import objects
from orch.model.errors import NoLeader, OrchError, Timeout
from orch.model.node import READY, Node
from orch.state.steps import Steps

log: Final = logging.getLogger("orch.api")

PROMETHEUS: Final = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores"
NODE_SECONDS: Final = 5.0
"""A node that takes longer is left out: a scrape must not wait for it."""
_NO_NAME: Final = re.compile(r"[^a-zA-Z0-9_]")


@raw(
    "GET",
    "/v1/metrics",
    needs=PUBLIC,
    gives=objects.MetricsSummary,
    params={"format": str, "node_id": str, "leader": bool},
)
async def metrics(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """The metrics of this server and of the node on its host."""
    connections = len(getattr(getattr(request.protocol, "_manager", None), "connections", ()))
    with_leader, of_nodes = query.flag("leader"), await _of_nodes(server, query.text("node_id"))

    async def respond() -> web.StreamResponse:
        found = await server_metrics(server, connections=connections, with_leader=with_leader) + of_nodes
        if query.text("format") == "prometheus":
            text = await asyncio.to_thread(lambda: prometheus_text(_catalogued(found)).encode())
            return make_response(request, text, PROMETHEUS, {}, 200)
        body = Deferred(lambda: metrics_json(_catalogued(found)))
        return encoded_response(request, await asyncio.to_thread(body.to_bytes), {})

    return await callers.current.get().expensive(respond)


async def server_metrics(server: Server, *, connections: int = 0, with_leader: bool = False) -> list[Measure]:
    """The server's own series, and on the leader or `with_leader` those of the cluster."""
    host = server.settings.get("name") or socket.gethostname()
    labelled = await in_time_slices(_labelled(server_measures(server.replica, connections=connections), host))
    found = list(federation_measures(server.regions))
    if server.replica.is_leader or with_leader:
        with suppress(NoLeader, Timeout):  # a scrape during an election must still show the rest
            of_leader = await server.rpc.call(to_server.LEADER_METRICS, LeaderOperation(what="metrics"))
            found += of_leader
            found += autopilot_measures(await server.group_health())
            labelled += await in_time_slices(
                _labelled(cluster_measures(server.replica.store.lasting(), server.clock.now()), host)
            )
    return labelled + await in_time_slices(_labelled(found, host))


def _labelled(found: Iterable[Measure | None], host: str) -> Steps[list[Measure]]:
    labelled: list[Measure] = []
    for one in found:
        if one is not None:
            labelled.append(one._replace(labels={"host": host, **one.labels}))
        if one is None or len(labelled) % BATCH == 0:
            yield
    return labelled


def _catalogued(found: list[Measure]) -> list[Measure]:
    if unknown := {one.name for one in found} - CATALOG.keys():
        log.error("metrics are missing from the catalog and not exported: %s", ", ".join(sorted(unknown)))
    return [one for one in found if one.name not in unknown]


async def _of_nodes(server: Server, wanted: str) -> list[Measure]:
    here = socket.gethostname()
    chosen = [
        node
        for node in server.state().nodes()
        if wanted in ("*", node.id) or (not wanted and node.attributes.get(HOSTNAME) == here)
    ]
    return [one for found in await asyncio.gather(*(_of_node(server, node) for node in chosen)) for one in found]


async def _of_node(server: Server, node: Node) -> list[Measure]:
    measured = None
    if node.status == READY:
        with suppress(OrchError, TimeoutError):
            async with asyncio.timeout(NODE_SECONDS):
                measured = await ask_host(server, node.id, to_node.METRICS, to_node.OfHost())
    return list(node_measures(server.state(), node, measured))


def metrics_json(found: Iterable[Measure]) -> dict[str, Any]:
    """Nomad's form. Counters and samples cover the life of the process, not Nomad's ten seconds."""
    gauges, counters, samples = [], [], []
    for one in found:
        named: dict[str, Any] = {"Name": one.name, "Labels": one.labels}
        if (spread := one.distribution) is not None:
            mean = one.value / spread.samples
            extremes = {"Min": spread.lowest, "Max": spread.highest, "Stddev": spread.deviation}
            samples.append({**named, "Count": spread.samples, "Sum": one.value, "Mean": mean, **extremes})
        elif one.kind == "counter":
            same = dict.fromkeys(("Sum", "Min", "Max", "Mean", "Rate"), one.value)
            counters.append({**named, "Count": 1, "Stddev": 0, **same})
        else:
            gauges.append({**named, "Value": one.value})
    stamp = time.strftime("%Y-%m-%d %H:%M:%S +0000 UTC", time.gmtime())
    return {"Timestamp": stamp, "Gauges": gauges, "Counters": counters, "Points": [], "Samples": samples}


class _Family(Collector):
    """One metric family, in the form that `generate_latest` takes."""

    def __init__(self, name: str, kind: str) -> None:
        self.metric = Metric(_NO_NAME.sub("_", name), CATALOG.get(name, name), kind)

    def add(self, one: Measure) -> None:
        """Add the samples of one series."""
        name, labels = self.metric.name, dict(one.labels)
        if one.distribution is None:
            self.metric.add_sample(name, labels, one.value)
            return
        for quantile, value in zip(QUANTILES, one.distribution.quantiles, strict=True):
            self.metric.add_sample(name, {**labels, "quantile": str(quantile)}, value)
        self.metric.add_sample(f"{name}_sum", labels, one.value)
        self.metric.add_sample(f"{name}_count", labels, one.distribution.samples)

    def collect(self) -> Iterable[Metric]:
        return (self.metric,)

    def text(self) -> str:
        """The exposition. Nomad's counters lack the `_total` suffix that the library puts in HELP and TYPE lines."""
        text, name = generate_latest(self).decode(), self.metric.name
        return text.replace(f" {name}_total ", f" {name} ", 2) if self.metric.type == "counter" else text


def prometheus_text(found: Iterable[Measure]) -> str:
    """The Prometheus text exposition format."""
    families: dict[str, _Family] = {}
    for one in found:
        if one.name not in families:
            families[one.name] = _Family(one.name, one.kind)
        families[one.name].add(one)
    return "".join(families[name].text() for name in sorted(families))
