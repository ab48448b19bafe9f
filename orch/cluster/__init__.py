"""Starts, changes and stops clusters: the code behind `orch up`, `orch down`, `orch dev` and `orch agent`.

Ray only starts actors and keeps them running. Which hosts are servers, and the cluster's settings, are on the servers'
disks. `up` reads the disks first, so the same cluster comes back after the loss of the whole Ray cluster.

`inventory` finds out what exists, `changes` computes the settings, `placement` chooses the servers' hosts, `startup`
checks and starts, `rollout` restarts actors whose settings changed, and `readiness` waits for them.

`upgrade` replaces one host's actors, `recovery` forms a new peer set after a loss of quorum, and `shutdown` stops the
cluster. `development` is `orch dev`, with its private Ray in `dev_ray/`. `agent/` is `orch agent`.

With `ray.dedicated`, a client host's raylet publishes no resources, so only a process on that host can start an actor
there. `orch up` starts the servers and leaves an order in Ray's head (`orders.py`). Each agent learns of the order
through its long poll to a server host (`agent/discovery.py`). The agent then runs `own_node.py`, which starts the node
agent and reports the result to the head.
"""

from orch.actors.hosts.running import ask_actor
from orch.cluster.changes import Changes
from orch.cluster.connection import KNOCK_SECONDS, MAX_PORT, connect
from orch.cluster.development import dev
from orch.cluster.fake_nodes import FAKE_NODES_PER_ACTOR, start_fake_nodes
from orch.cluster.inventory import Places
from orch.cluster.readiness import ERROR_SECONDS, LOADING_SECONDS, READY_SECONDS, UNREACHABLE_SECONDS
from orch.cluster.recovery import Survivor, recover
from orch.cluster.shutdown import down, leave
from orch.cluster.startup import Running, check_settings, log, up
from orch.config.settings.records import ClusterSettings, FakeNodeSettings

__all__ = [
    "ERROR_SECONDS",
    "FAKE_NODES_PER_ACTOR",
    "KNOCK_SECONDS",
    "LOADING_SECONDS",
    "MAX_PORT",
    "READY_SECONDS",
    "UNREACHABLE_SECONDS",
    "Changes",
    "ClusterSettings",
    "FakeNodeSettings",
    "Places",
    "Running",
    "Survivor",
    "ask_actor",
    "check_settings",
    "connect",
    "dev",
    "down",
    "leave",
    "log",
    "recover",
    "start_fake_nodes",
    "up",
]
