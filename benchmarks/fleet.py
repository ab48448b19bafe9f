"""Adds fake nodes to a running cluster, spread over its Ray hosts, until Ctrl-C.

    python -m benchmarks.fleet --nodes 20000 [--address auto] [--agents 4] [--pool NAME] [--failures 1000]

Each agent is an actor that simulates thousands of nodes, with the same messages as real nodes. `mock_driver` tasks
follow their configuration. On exit the nodes stop sending heartbeats, like hosts that have lost power.
"""

from __future__ import annotations

import signal
import sys
from threading import Event

from benchmarks.support import argument_parser
from orch import cluster
from orch.actors.supervisor import actor_names, end_actor
from orch.config.settings.records import FakeNodeSettings
from orch.model.errors import OrchError
from orch.model.values import SECOND


def main() -> None:
    """Add the nodes, wait, and remove them."""
    parser = argument_parser(__doc__, nodes=10_000)
    parser.add_argument("--address", default="auto", help="of the Ray cluster on which `orch up` was called")
    parser.add_argument("--agents", type=int, default=0, help="default: one per 5,000 nodes")
    parser.add_argument("--pool", default="default", help="node pool, which must exist")
    parser.add_argument("--failures", type=int, default=0, help="of a million starts of tasks, how many fail")
    parser.add_argument("--batch-seconds", type=int, default=5, help="how long a batch task runs")
    wanted = parser.parse_args()
    is_over = Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: is_over.set())
    try:
        cluster.connect(wanted.address)
        servers = tuple(name for name in actor_names() if name.startswith("server-"))
        if not servers:
            sys.exit("no server of orch runs on this Ray cluster: call `orch up` first")
        nodes = FakeNodeSettings(
            actor="fleet",
            servers=servers,
            size=wanted.nodes,
            node_pool=wanted.pool,
            failures=wanted.failures,
            run_for=wanted.batch_seconds * SECOND,
        )
        agents = cluster.start_fake_nodes(nodes, agents=wanted.agents, progress=print)
    except OrchError as error:
        sys.exit(str(error))
    print(f"{wanted.nodes} nodes are ready; Ctrl-C stops them")
    is_over.wait()
    for name in agents:
        end_actor(name)


if __name__ == "__main__":
    main()
