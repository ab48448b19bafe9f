"""Metrics of this server and of the node on its host, as JSON or in Prometheus' text format.

`node_id` selects another node; `*` selects all nodes, for clusters with nodes on hosts without a server. With
`leader=true`, a follower adds the leader's gauges. `max_jobs` bounds the jobs that have series of their own.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from aiohttp import web

from orch.common.protocols import to_node, to_server
from orch.common.protocols.messages import LeaderOperation
from orch.common.rpc.tunnels import TUNNEL_NODE
from orch.common.telemetry import Measure
from orch.core.state.rows.steps import Steps
from orch.model import responses
from orch.model.errors import NoLeader, OrchError, Timeout
from orch.model.nodes.node import READY, Node
from orch.server.api.connections.connection_limits import Passing
from orch.server.api.encoding.responses import encoded_response, make_response
from orch.server.api.http import callers
from orch.server.api.http.lists import in_time_slices
from orch.server.api.http.node_proxy import HOSTNAME, ask_host, local_node
from orch.server.api.http.permissions import OPEN
from orch.server.api.http.query import Query
from orch.server.api.http.routes import raw
from orch.server.api.metrics.access import Access
from orch.server.api.metrics.catalog import CATALOG
from orch.server.api.metrics.endpoints import ingress_measures, replica_measures
from orch.server.api.metrics.formats import Series, metrics_json, names_of, prometheus_text
from orch.server.api.metrics.jobs import Shown, shown_jobs
from orch.server.api.metrics.nodes import node_measures
from orch.server.api.metrics.values import autopilot_measures, cluster_measures, federation_measures, server_measures
from orch.server.server import Server

log: Final = logging.getLogger("orch.api")

PROMETHEUS: Final = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores"
NODE_SECONDS: Final = 5.0
"""A node that takes longer is left out: a scrape must not wait for it."""
STEP_SECONDS: Final = 0.000_5


@raw(
    "GET",
    "/v1/metrics",
    needs=OPEN,
    gives=responses.MetricsSummary,
    params={"format": str, "node_id": str, "leader": bool, "max_jobs": int},
)
async def metrics(server: Server, query: Query, request: web.Request) -> web.StreamResponse:
    """The metrics of this server and of the node on its host, as far as the token may list what they describe."""
    connections = len(request.protocol.server.connections) if isinstance(request.protocol, Passing) else 0
    access = Access(query.principal.acl, server.state())
    with_leader, max_jobs = query.flag("leader"), query.count("max_jobs")
    of_nodes = await _of_nodes(server, query.text("node_id")) if access.needs_nodes else []
    common = {"host": str(server.settings.get("name") or socket.gethostname())}

    async def respond() -> web.StreamResponse:
        shown = shown_jobs((job for job in server.state().jobs() if access.lists_jobs(job.namespace)), max_jobs)
        found = await server_metrics(server, connections=connections, with_leader=with_leader, shown=shown)
        found += of_nodes

        def exported() -> list[Series]:
            return _catalogued(found if query.principal.acl.is_management else list(filter(access.shows, found)))

        if query.text("format") == "prometheus":
            text = await asyncio.to_thread(lambda: prometheus_text(exported(), common))
            return make_response(request, text, PROMETHEUS, {}, 200)
        body = await asyncio.to_thread(lambda: metrics_json(exported(), common))
        return encoded_response(request, body, {})

    return await callers.current.get().expensive(respond)


async def server_metrics(
    server: Server, *, connections: int = 0, with_leader: bool = False, shown: Shown = None
) -> list[Series]:
    """The server's own series, and on the leader or `with_leader` those of the cluster, without the `host` label."""
    found = await in_time_slices(_collected(server_measures(server.replica, connections=connections, shown=shown)))
    totals, loads = server.endpoints.own_totals, server.endpoints.own_loads()
    found += await in_time_slices(_collected(ingress_measures(server.replica.store.lasting(), totals, loads, shown)))
    others = list(federation_measures(server.regions))
    if server.replica.is_leader or with_leader:
        replicas = replica_measures(server.replica.store.lasting(), server.endpoints.replicas, shown)
        found += await in_time_slices(_collected(replicas))
        with suppress(NoLeader, Timeout):  # a scrape during an election must still show the rest
            of_leader = await server.rpc.call(to_server.LEADER_METRICS, LeaderOperation(what="metrics"))
            others += of_leader
            others += autopilot_measures(await server.group_health())
            of_cluster = cluster_measures(server.replica.store.lasting(), server.clock.now(), shown)
            found += await in_time_slices(_collected(of_cluster))
    found += others
    return found


def _collected(found: Iterable[Series | None]) -> Steps[list[Series]]:
    """Checks the time itself, because a step of `in_time_slices` costs more than most series."""
    measures: list[Series] = []
    step_ends = time.monotonic() + STEP_SECONDS
    for measure in found:
        if measure is not None:
            measures.append(measure)
        elif time.monotonic() > step_ends:
            yield
            step_ends = time.monotonic() + STEP_SECONDS
    return measures


def _catalogued(found: list[Series]) -> list[Series]:
    if unknown := set().union(*set(map(names_of, found))) - CATALOG.keys():
        log.error("metrics are missing from the catalog and not exported: %s", ", ".join(sorted(unknown)))
        return [series for series in found if unknown.isdisjoint(names_of(series))]
    return found


async def _of_nodes(server: Server, wanted: str) -> list[Measure]:
    nodes = server.state().nodes()
    if wanted:
        chosen = [node for node in nodes if wanted in ("*", node.id)]
    elif TUNNEL_NODE.get():
        chosen = list(filter(None, [local_node(server)]))
    else:
        here = socket.gethostname()
        chosen = [node for node in nodes if node.attributes.get(HOSTNAME) == here]
    return [one for found in await asyncio.gather(*(_of_node(server, node) for node in chosen)) for one in found]


async def _of_node(server: Server, node: Node) -> list[Measure]:
    measured = None
    if node.status == READY:
        with suppress(OrchError, TimeoutError):
            async with asyncio.timeout(NODE_SECONDS):
                measured = await ask_host(server, node.id, to_node.METRICS, to_node.OfHost())
    return list(node_measures(server.state(), node, measured))
