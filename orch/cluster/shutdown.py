"""`down`: stops all of orch's actors, or drains one host and stops its agent."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from orch.actors import supervisor
from orch.actors.hosts.dedicated import Board
from orch.actors.hosts.host_calls import last_line
from orch.actors.hosts.ray_launcher import STOP_SECONDS, host_named, stop_tasks_of
from orch.actors.hosts.running import call_actor
from orch.actors.wiring.ledger import close_ledgers
from orch.cluster.startup import log
from orch.common.ledger.groups import remove_stale
from orch.common.protocols import to_node, to_server
from orch.common.protocols.messages import LeaveHost
from orch.model.errors import NotFound, OrchError

INGRESS_SECONDS: Final = 6.0


def down(*, stop_tasks: bool = False, progress: Callable[[str], None] = log.info) -> tuple[str, ...]:
    """Stop orch's actors and return their names. Tasks and ingresses keep running unless `stop_tasks`.

    Ray is left alone.
    """
    is_dedicated = Board().withdraw()
    names = supervisor.actor_names()
    nodes = [name for name in names if name.startswith("node-")]
    if stop_tasks and nodes:
        progress("stopping all tasks")
        with ThreadPoolExecutor(min(len(nodes), 32)) as pool:  # an unresponsive agent must not delay the others
            for problem in filter(None, pool.map(stop_tasks_of, nodes)):
                progress(problem)
    for name in (name for name in names if stop_tasks and name.startswith("server-")):
        _stop_ingress(name, progress)
    close_ledgers(() if is_dedicated else nodes)
    # Each actor stops before those that it watches, so none reports a failure: nodes, servers, and then the rest.
    for name in sorted(
        names, key=lambda name: (name.startswith(("broker-", "scheduler-")), name.startswith("server-"))
    ):
        supervisor.end_actor(name)
    for name in supervisor.actor_names():  # the leader may have started an agent meanwhile
        supervisor.end_actor(name)
    remove_stale()
    return names


def _stop_ingress(server: str, progress: Callable[[str], None]) -> None:
    import ray

    try:
        call_actor(server, to_server.STOP_INGRESS, None, timeout=INGRESS_SECONDS)
    except (OrchError, ValueError, ray.exceptions.RayError) as error:
        progress(f"if {server} has an ingress, that process stays for an hour: {last_line(error)}")


def leave(label: str, how: LeaveHost, *, progress: Callable[[str], None] = log.info) -> str:
    """Drain one host, stop its agent and return the host's name. The node is eligible again when its agent returns.

    Raises: NotFound for a host that Ray does not know, or that has no agent.
    """
    host = host_named(label)
    agent = f"node-{host.label}"
    if not supervisor.has_actor(agent):
        raise NotFound(f"no orch agent runs on {host.label}: it has left already, or `orch up` never ran")
    reported = 0
    while left := call_actor(agent, to_node.LEAVE, how, timeout=STOP_SECONDS):
        if left != reported:
            progress(f"{left} allocation(s) still run on {host.label}")
        reported = left
    supervisor.end_actor(agent)
    return host.label
