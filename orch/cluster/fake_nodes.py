"""Adds fake nodes to a running cluster, for trials at scale."""

from __future__ import annotations

import math
import os
import time
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from orch.actors import supervisor
from orch.actors.hosts.running import call_actor
from orch.cluster.startup import log
from orch.common.protocols import to_any
from orch.config.settings.records import FakeNodeSettings
from orch.model.encoding.codec import pack

FAKE_NODES_PER_ACTOR: Final = 5_000


def actors_for(nodes: int, *, cores: int) -> int:
    """How many actors share the fake nodes. More actors than cores only add their idle work and smaller batches."""
    return min(math.ceil(nodes / FAKE_NODES_PER_ACTOR), cores)


def start_fake_nodes(
    nodes: FakeNodeSettings, *, agents: int = 0, progress: Callable[[str], None] = log.info
) -> tuple[str, ...]:
    """Add fake nodes and wait until all have registered. Returns the names of their actors.

    The nodes are divided among `agents` actors (0: as `actors_for` says), which are spread over the Ray hosts.
    `nodes.actor` is the prefix of the actors' names.
    """
    hosts = [host for host in supervisor.hosts() if ("orch/enabled", "false") not in host.labels]
    agents = agents or actors_for(nodes.size, cores=len(hosts) * (os.process_cpu_count() or 1))
    names, first = [], nodes.first
    for number in range(agents):
        size = nodes.size // agents + (number < nodes.size % agents)
        part = replace(nodes, actor=f"{nodes.actor}-{first}", first=first, size=size)
        supervisor.ensure_actor(
            part.actor, hosts[number % len(hosts)], f"{supervisor.ENTRY_MODULE}:make_fake_nodes", pack(part)
        )
        names.append(part.actor)
        first += size
    tenths = 0
    while absent := sum(call_actor(name, to_any.PING, None, timeout=120.0)["absent"] for name in names):
        if tenths != (tenths := (nodes.size - absent) * 10 // nodes.size):
            progress(f"{nodes.size - absent} of {nodes.size} fake nodes are registered")
        time.sleep(0.1)
    return tuple(names)
