"""Finds a cluster's API, and remembers the cluster that the functions of `orch` use.

`Cluster` builds on this module and can start runs, so the code of runs needs only a `Connection`.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from orch.model.errors import NoLeader, OrchError, UserError
from orch.sdk.client import api
from orch.sdk.client.base import NEEDS_TLS
from orch.sdk.client.settings import Settings, resolve
from orch.sdk.client.sync_client import Client

API_PORT: Final = 4646


@dataclass
class Connection:
    """The part of a `Cluster` through which a run is submitted."""

    client: Client


chosen: Final[list[Connection]] = []
"""The connection that the functions of `orch` use; empty until the first use."""


def current_connection() -> Connection:
    """The chosen connection, or else a new connection to the environment's cluster. Raises: OrchError."""
    if not chosen:
        chosen[:] = [Connection(open_client(Settings()))]
    return chosen[0]


def open_client(given: Settings) -> Client:
    """A client with these settings, and the environment's for the rest. Raises: OrchError if no server responds."""
    settings = resolve(given, os.environ)
    client = replace(settings, address=settings.address or _through_ray()).client()
    _greet(client)
    return client


def _greet(client: Client) -> None:
    """Raises: SystemFailure when no server responds."""
    with suppress(UserError, NoLeader):  # these are responses too, and a run's requests wait for an election
        api.get_status_leader().send(client)


def _through_ray() -> str:
    """The API address of a server on a host of this program's Ray cluster; empty if there is none."""
    ray = sys.modules.get("ray")
    if ray is None or not ray.is_initialized():
        return ""
    hosts = {node["NodeManagerAddress"] for node in ray.nodes() if node["Alive"]}
    for host in ("127.0.0.1", *sorted(hosts)):
        try:
            _greet(Client(f"http://{host}:{API_PORT}", timeout=2))
        except OrchError as error:
            if error.status == NEEDS_TLS:
                return f"https://{host}:{API_PORT}"
            continue
        return f"http://{host}:{API_PORT}"
    return ""
