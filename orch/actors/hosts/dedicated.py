"""Dedicated hosts (`ray { dedicated = true }`): Ray only finds actors and carries calls, and each host starts its node.

`orch up` leaves an *order* with the cluster's settings in Ray's head, and names the order in a file on the head's host.
The agents' status exchange brings that name to every host. Each host then runs `cluster/own_node.py`, which follows the
order and leaves its result in the head. The head only caches all this: `orch up` runs on every new head.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from math import inf
from typing import Any, Final, final

from orch.actors import supervisor
from orch.actors.hosts.running import describe
from orch.actors.supervisor import Host
from orch.common.rpc import ray_internals
from orch.config.files.layers import OPTION, Layer, Setting, flag, under
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import DriverError, Timeout
from orch.model.jobs.job import Task
from orch.model.options.node import RAY_IDLE_TIMEOUT, RAY_LEDGER
from orch.model.record import Record

LABEL: Final = "orch/dedicated"
VARIABLE: Final = "ORCH_DEDICATED"
ORDER_FILE: Final = "node-order"
"""In Ray's directory on the head's host: the name of the current order."""
START_SECONDS: Final = 120.0
"""How long Ray may take to start a node agent's process."""
_NAMESPACE: Final = b"orch-dedicated"
_ORDER: Final = b"order"
_RESULTS: Final = "result/"


class Order(Record):
    """What the hosts need to start their node agents."""

    name: str
    layer: Mapping[str, Setting]
    servers: tuple[str, ...]
    spread_seconds: float = 0.0
    """The time over which the hosts spread the restarts of running node agents."""


class Result(Record):
    """What a host made of an order."""

    address: str
    runs_node: bool = False
    has_raw_exec: bool = False
    error: str = ""
    warnings: tuple[str, ...] = ()


class Started(Record):
    """The node agent that a host started last. `pid` is 0 until the node has registered."""

    ray_node: str = ""
    digest: str = ""
    pid: int = 0


@final
class Board:
    """The order and the results, in the key-value store of Ray's head. Raises: Ray's errors."""

    def __init__(self, client: Any = None) -> None:
        """`client` comes from `ray_internals.head_client`; by default this process has joined Ray."""
        self._client = client or ray_internals.head_client()

    def order(self) -> Order | None:
        """None before the first `orch up` on this head, and after `orch down`."""
        return self._get(_ORDER, Order)

    def post(self, order: Order) -> None:
        """Replace the order, and drop the results of earlier orders."""
        self._delete(_RESULTS.encode(), is_prefix=True)
        self._put(_ORDER, order)

    def withdraw(self) -> bool:
        """Keep the hosts from starting node agents. Returns whether there was an order."""
        return self._delete(_ORDER, is_prefix=False)

    def report(self, order: Order, host: str, result: Result) -> None:
        """Store a host's result."""
        self._put(f"{_RESULTS}{order.name}/{host}".encode(), result)

    def results(self, order: Order) -> dict[str, Result]:
        """The results by host, in two calls."""
        prefix, seconds = f"{_RESULTS}{order.name}/".encode(), ray_internals.GCS_SECONDS
        keys = self._client.internal_kv_keys(prefix, _NAMESPACE, seconds)
        values = self._client.internal_kv_multi_get(keys, _NAMESPACE, seconds) if keys else {}
        return {key.removeprefix(prefix).decode(): unpack(value, Result) for key, value in sorted(values.items())}

    def started(self, host: str) -> Started:
        """What a host has started on this Ray."""
        return self._get(f"started/{host}".encode(), Started) or Started()

    def note_started(self, host: str, started: Started) -> None:
        """Store what `started` returns."""
        self._put(f"started/{host}".encode(), started)

    def _get[T](self, key: bytes, kind: type[T]) -> T | None:
        value = self._client.internal_kv_get(key, _NAMESPACE, ray_internals.GCS_SECONDS)
        return unpack(value, kind) if value else None

    def _put(self, key: bytes, value: Record) -> None:
        self._client.internal_kv_put(key, pack(value), True, _NAMESPACE, ray_internals.GCS_SECONDS)

    def _delete(self, key: bytes, *, is_prefix: bool) -> bool:
        return bool(self._client.internal_kv_del(key, is_prefix, _NAMESPACE, ray_internals.GCS_SECONDS))


def started_by_dedicated_agent() -> bool:
    """Whether this process descends from the agent of a dedicated host, as all of that host's actors do."""
    return os.environ.get(VARIABLE) == "1"


def is_dedicated(host: Host) -> bool:
    """Whether the agent of a dedicated host has started this raylet."""
    return (LABEL, "true") in host.labels


def server_hosts(hosts: Iterable[Host]) -> tuple[Host, ...]:
    """The server hosts of a dedicated cluster; empty in any other cluster."""
    return tuple(host for host in hosts if is_dedicated(host) and ("orch/server", "true") in host.labels)


def managed_hosts(hosts: tuple[Host, ...], also: Host | None = None) -> tuple[Host, ...]:
    """The hosts on which `orch up` starts actors, and `also`."""
    servers = server_hosts(hosts)
    return tuple(host for host in hosts if host in servers or host == also) if servers else hosts


def unusable_options(layer: Layer) -> Iterator[tuple[str, str]]:
    """The settings that ask for what dedicated hosts lack, each with the reason."""
    options = under(layer, OPTION)
    if RAY_LEDGER.given(options):
        yield OPTION + RAY_LEDGER.name, f"dedicated hosts have no ledger, so {RAY_LEDGER.name} cannot be on"
    if RAY_IDLE_TIMEOUT.given(options) not in (None, inf):
        reason = f"Ray's autoscaler does not work with dedicated hosts, so {RAY_IDLE_TIMEOUT.name} cannot apply"
        yield OPTION + RAY_IDLE_TIMEOUT.name, reason


def host_problems(layer: Layer) -> list[str]:
    """What a dedicated host's own files must not set, a sentence each. Empty for any other host."""
    return conflicts(layer) if flag(layer, "ray.dedicated") else []


def conflicts(layer: Layer) -> list[str]:
    """The settings of a host that need the shared mode, a sentence each."""
    problems = list(unusable_options(layer))
    if (key := "ray.labels.ray.io/node-group") in layer:
        problems.append((key, "Ray's autoscaler does not work with dedicated hosts, so they have no node group"))
    advice = "remove that setting, or turn ray.dedicated off on all hosts"
    return [f"{layer[key].source}: {reason}: {advice}" for key, reason in problems]


def reject_ray_driver(task: Task) -> dict[str, str]:
    """The Ray variables of a task on a dedicated host: none. Raises: DriverError if the task wants to join Ray."""
    if task.orch is not None and task.orch.ray_driver:
        raise DriverError(
            "ray_driver is set, but the Ray of dedicated hosts runs no other work: start the program with "
            "`orch run -ray`, which gives it a Ray of its own"
        )
    return {}


def replace_node(name: str, host: Host, config: bytes) -> None:
    """Runs on `host`, because no other host knows the resources of a silent raylet. Raises: Timeout."""
    supervisor.end_actor(name)
    supervisor.ensure_actor(name, host, f"{supervisor.ENTRY_MODULE}:make_node", config)
    if not describe([name], timeout=START_SECONDS):  # Ray drops an actor whose creator exits too early
        raise Timeout(f"Ray did not start {name} within {START_SECONDS:g} s")
