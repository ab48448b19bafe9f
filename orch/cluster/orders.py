"""The part of `up` for dedicated hosts: posts the order to start the nodes, and reads the hosts' results."""

from __future__ import annotations

import os
import secrets
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Final

from orch.actors import supervisor
from orch.actors.hosts.dedicated import (
    ORDER_FILE,
    Board,
    Order,
    Result,
    is_dedicated,
    server_hosts,
    started_by_dedicated_agent,
)
from orch.actors.hosts.host_calls import try_on_hosts
from orch.actors.supervisor import Host
from orch.cluster.readiness import NODE_SECONDS
from orch.common.storage.data_dir import write_file
from orch.config.files import Layer
from orch.model.errors import OrchError, SystemFailure, Timeout

RESTARTS_PER_SECOND: Final = 25
RESULTS_PER_SECOND: Final = 2000
"""How many results `orch up` reads in a second, at most."""
POLL_SECONDS: Final = 0.2
PROBE_AFTER: Final = 20.0
"""When no result has arrived for this long, the missing hosts are probed."""
MAX_PROBED: Final = 64
REPORT_SECONDS: Final = 5.0
SHOWN_HOSTS: Final = 5

Say = Callable[[str], None]


def post_order(layer: Layer, servers: tuple[str, ...], warn: Say) -> tuple[Host, ...]:
    """Have the hosts start or update their node agents. Returns those hosts. Raises: SystemFailure.

    An operator's `orch up` also has the hosts read their files again. The agent's own `orch up` runs whenever Ray
    starts on a server host, so it repeats an order that still holds, which costs the hosts nothing.
    """
    import ray

    hosts, board = supervisor.hosts(), Board()
    if others := [host.label for host in hosts if not is_dedicated(host)]:
        warn(
            f"this cluster has dedicated hosts, so no node runs on {named(others)}: "
            "stop Ray there, and run `orch agent` with ray { dedicated = true }"
        )
    order = board.order()
    if order is None or not started_by_dedicated_agent() or (order.layer, order.servers) != (layer, servers):
        spread = len(hosts) / RESTARTS_PER_SECOND
        order = Order(name=secrets.token_hex(8), layer=layer, servers=servers, spread_seconds=spread)
        board.post(order)
    address = ray.get_runtime_context().gcs_address.rpartition(":")[0].strip("[]")
    heads = [host for host in server_hosts(hosts) if host.address == address]
    if not heads:
        raise SystemFailure(f"Ray's head at {address} is not on a dedicated server host: start it with `orch agent`")
    for outcome in try_on_hosts([(host, name_order, ()) for host in heads]):
        if isinstance(outcome, OrchError):
            raise SystemFailure(f"cannot tell the hosts to start their nodes: {outcome}")
    return tuple(filter(is_dedicated, hosts))


def name_order() -> None:
    """Runs on the head's host, in the agent's Ray directory. It reads the name here, in case two `orch up` overlap."""
    if (order := Board().order()) is not None:
        write_file(Path(ORDER_FILE), order.name.encode())


def current_results() -> dict[str, Result]:
    """The hosts' results for the current order, by host."""
    board = Board()
    order = board.order()
    return board.results(order) if order else {}


def wait_for_results(hosts: tuple[Host, ...], progress: Say, warn: Say) -> dict[str, Result]:
    """The results of these hosts. The agent's own `orch up` does not wait, because each agent logs its result."""
    waiting, results = {host.label: host for host in hosts}, current_results()
    heard_at = reported_at = time.monotonic()
    is_probed = False
    while (missing := sorted(waiting.keys() - results.keys())) and not started_by_dedicated_agent():
        time.sleep(max(POLL_SECONDS, len(results) / RESULTS_PER_SECOND))
        before, results, now = len(results), current_results(), time.monotonic()
        if len(results) != before:
            heard_at = now
        elif now > heard_at + NODE_SECONDS:
            warn(f"no result from {named(missing)} within {NODE_SECONDS:g} s: read the log of `orch agent` there")
            break
        elif now > heard_at + PROBE_AFTER and len(missing) <= MAX_PROBED and not is_probed:
            is_probed = True
            for label, reason in _unreachable([waiting[label] for label in missing]):
                warn(f"{reason}. The host is skipped, and gets the settings when it is back")
                del waiting[label]
        if now > reported_at + REPORT_SECONDS:
            reported_at = now
            progress(f"{len(waiting.keys() & results.keys())} of {len(waiting)} hosts have started their nodes")
    return {label: result for label, result in results.items() if label in waiting}


def _unreachable(hosts: list[Host]) -> Iterator[tuple[str, str]]:
    """Ray lists a lost host for minutes."""
    outcomes = try_on_hosts([(host, os.getpid, ()) for host in hosts])
    return ((host.label, str(one)) for host, one in zip(hosts, outcomes, strict=True) if isinstance(one, Timeout))


def errors_of(results: Mapping[str, Result]) -> list[str]:
    """Each distinct error once, with its hosts."""
    return _grouped({label: (result.error,) for label, result in results.items() if result.error})


def warnings_of(results: Mapping[str, Result]) -> list[str]:
    """Each distinct warning once, with its hosts."""
    return _grouped({label: result.warnings for label, result in results.items()})


def _grouped(texts: Mapping[str, tuple[str, ...]]) -> list[str]:
    labels: dict[str, list[str]] = {}
    for label, own in texts.items():
        for text in own:
            labels.setdefault(text, []).append(label)
    return [f"{named(hosts)}: {text}" for text, hosts in labels.items()]


def named(labels: list[str]) -> str:
    """`host a`, or `hosts a, b and 7 more`."""
    more = f" and {len(labels) - SHOWN_HOSTS} more" if len(labels) > SHOWN_HOSTS else ""
    return f"{'hosts' if len(labels) > 1 else 'host'} {', '.join(labels[:SHOWN_HOSTS])}{more}"
