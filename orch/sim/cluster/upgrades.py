"""An operator who upgrades simulated hosts, rolls them back and finalizes, while users try the next level's features.

Both releases run the same code. An existing field and an existing command stand for what the next release adds, and
the checker fails when either reaches a server of the older release.
"""

from __future__ import annotations

import asyncio
from random import Random
from typing import Any, Final, final

from orch.common.protocols import to_server
from orch.common.protocols.messages import Ask, Forwarded
from orch.common.rpc.transport import send
from orch.core.operations import Operation
from orch.core.operations.namespaces import DeleteNamespaces, UpsertNamespace
from orch.model.encoding.codec import pack
from orch.model.errors import BadRequest, Conflict, OrchError
from orch.model.levels import FORMAT_VERSION, Release
from orch.model.tenants.security import Namespace
from orch.server.server import Server
from orch.sim.checkers import Violation
from orch.sim.cluster.network import NOBODY
from orch.sim.cluster.world import THIS_RELEASE, Cluster

NEXT_RELEASE: Final = Release(
    version="next",
    oldest=FORMAT_VERSION,
    newest=FORMAT_VERSION + 1,
    added=frozenset({"Namespace.meta", "NamespaceDelete"}),
)
NAMESPACE: Final = "upgraded"
STEP_SECONDS: Final = 1.5
TIMEOUT: Final = 5.0


@final
class UpgradeOperator:
    """Takes one random step after another."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._rng = Random(f"operator/{cluster.options.seed}")
        self._may_roll_back = True
        """False once a finalization may have been written."""
        self._is_over = False

    def begin(self) -> None:
        """Start the upgrade."""
        self._servers = self._cluster.ask_from("operator")
        self._cluster.spawn(self._work())

    def end(self) -> None:
        """Take no more steps."""
        self._is_over = True

    async def _work(self) -> None:
        steps = {self._upgrade: 5, self._roll_back: 1, self._finalize: 2, self._use_next_level: 3}
        while not self._is_over:
            await self._rng.choices(tuple(steps), tuple(steps.values()))[0]()
            await asyncio.sleep(self._rng.expovariate(1 / STEP_SECONDS))

    def _running(self, release: Release) -> list[str]:
        names = [name for name in self._cluster.names() if name.startswith(("server", "node"))]
        return [name for name in names if self._cluster.releases.get(name, THIS_RELEASE) == release]

    def _install(self, name: str, release: Release) -> None:
        cluster = self._cluster
        cluster.trace(f"{name} gets the release {release.version}")
        cluster.releases[name] = release
        if cluster.process(name).is_alive:
            cluster.kill(name)
            cluster.loop.call_soon(cluster.start, name, context=NOBODY)

    async def _upgrade(self) -> None:
        """One server, or a wave of nodes."""
        older = self._running(THIS_RELEASE)
        if servers := [name for name in older if name.startswith("server")]:
            older = [self._rng.choice(servers)]
        for name in older[: self._cluster.options.nodes // 2]:
            self._install(name, NEXT_RELEASE)

    async def _roll_back(self) -> None:
        if self._may_roll_back and (upgraded := self._running(NEXT_RELEASE)):
            self._cluster.probes["host rolled back"] += 1
            self._install(self._rng.choice(upgraded), THIS_RELEASE)

    async def _finalize(self) -> None:
        try:
            level = await self._servers.call(to_server.FINALIZE_UPGRADE, None, timeout=TIMEOUT)
        except Conflict:
            self._cluster.probes["finalization rejected"] += 1
        except OrchError:
            self._may_roll_back = False
        else:
            if level == NEXT_RELEASE.newest:
                self._cluster.probes["upgrade finalized"] += 1
                self._may_roll_back = False

    async def _use_next_level(self) -> None:
        """Sent straight to the leader. Only a leader of the next release can have such a write in its own code."""
        leader = self._cluster.leader()
        if leader is None or leader.replica.release != NEXT_RELEASE:
            return
        namespace = Namespace(name=NAMESPACE, meta={"draw": str(self._rng.random())})
        requests: tuple[Operation[Any], ...] = (UpsertNamespace(namespace), DeleteNamespaces((NAMESPACE,)))
        request = self._rng.choices(requests, (3, 1))[0]
        message = Ask(operation=request.NAME, arguments=pack(request))
        forwarded = Forwarded(method=to_server.EXECUTE.name, payload=pack(message), hops=1)  # never to another leader
        peers = self._cluster.network.seen_from("operator")
        try:
            await send(peers, f"server-{leader.id}", to_server.FORWARD, forwarded, timeout=TIMEOUT)
        except BadRequest:
            self._cluster.probes["write above the level rejected"] += 1
        except OrchError:
            self._cluster.probes["request failed"] += 1
        else:
            self._cluster.probes["write at the next level"] += 1


def check_release(server: Server, members: list[Server]) -> None:
    """Check the state of a server that has applied an entry. `members` are the running servers."""
    state = server.state()
    namespace = state.namespace(NAMESPACE)
    if namespace is not None and state.level < NEXT_RELEASE.newest:
        raise Violation("feature level", f"server {server.id} has a field of the next level at level {state.level}")
    for member in members:
        if member.replica.release.newest < state.level:
            raise Violation("feature level", f"the level is {state.level}, which server {member.id} does not support")
