"""Starts, changes and stops clusters: the code behind `orch up`, `orch down`, `orch dev` and `orch agent`.

Ray only starts actors and keeps them running. Which hosts are servers, and the cluster's settings, are on the servers'
disks. `up` reads the disks first, so the same cluster comes back after the loss of the whole Ray cluster.

`inventory` finds out what exists, `changes` computes the settings, `placement` chooses the servers' hosts, `startup`
checks and starts, `rollout` restarts actors whose settings changed, and `readiness` waits for them.

`upgrade` replaces one host's actors, `recovery` forms a new peer set after a loss of quorum, and `shutdown` stops the
cluster. `development` is `orch dev`, with its private Ray in `dev_ray/`. `agent/` is `orch agent`.
All of them join Ray through `ray_job`.

With `ray.dedicated`, a client host's raylet publishes no resources, so only a process on that host can start an actor
there. `orch up` starts the servers and leaves an order in Ray's head (`orders.py`). Each agent learns of the order
through its long poll to a server host (`agent/discovery.py`). The agent then runs `own_node.py`, which starts the node
agent and reports the result to the head.
"""

from orch.cluster.changes import Changes
from orch.cluster.connection import connect
from orch.cluster.development import dev
from orch.cluster.fake_nodes import start_fake_nodes
from orch.cluster.recovery import recover
from orch.cluster.shutdown import down, leave
from orch.cluster.startup import Running, check_settings, up

__all__ = [
    "Changes",
    "Running",
    "check_settings",
    "connect",
    "dev",
    "down",
    "leave",
    "recover",
    "start_fake_nodes",
    "up",
]
