"""Overload in a simulated cluster: a team that writes far more than the servers can serve, beside another team.

The writes pass the servers' real admission. A rejected write must have had no effect, and no seat may leak.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from itertools import count
from random import Random
from typing import Final, final

from orch.core.operations.variables import ApplyVariable
from orch.model.errors import OrchError, Overloaded
from orch.model.tenants.security import StoredVariable
from orch.model.tenants.shares import Owner
from orch.model.values import DEFAULT_NAMESPACE
from orch.model.work import LIMITS, WorkClass
from orch.server.server import Server
from orch.sim.checkers import Violation
from orch.sim.cluster.world import Cluster

RATE: Final = 60.0
WORK_SECONDS: Final = 1.0
"""Computation takes no virtual time, so each write holds its seat for this much longer."""
CALLERS: Final = 10
TIMEOUT: Final = 4.0
OTHER_EVERY: Final = 40
"""Each write with such a number is the other team's."""


@final
class Floods:
    """The floods of one run."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._serial = count()
        self._rejected: list[str] = []
        self.outcomes: Counter[tuple[str, str]] = Counter()
        """By team."""

    def begin(self, server: Server, seconds: float, rng: Random) -> None:
        """Flood one server, until the time is over or the server dies."""
        context = self._cluster.process(f"server-{server.id}").context
        self._cluster.spawn(self._flood(server, seconds, rng), context=context)

    async def _flood(self, server: Server, seconds: float, rng: Random) -> None:
        async with asyncio.TaskGroup() as writes:
            for _ in range(int(seconds * RATE)):
                await asyncio.sleep(rng.expovariate(RATE))
                number = next(self._serial)
                team = "flooding" if number % OTHER_EVERY else "other"
                writes.create_task(self._write(server, Owner(team, str(number % CALLERS)), f"flood/{number}"))

    async def _write(self, server: Server, owner: Owner, path: str) -> None:
        seat = None
        try:
            async with asyncio.timeout(TIMEOUT):
                seat = await server.rpc.admission.enter(WorkClass.WRITE, owner)
                await asyncio.sleep(WORK_SECONDS)
                await server.execute(ApplyVariable("set", StoredVariable(namespace=DEFAULT_NAMESPACE, path=path)))
            self.outcomes[owner.namespace, "served"] += 1
        except Overloaded:
            self.outcomes[owner.namespace, "rejected"] += 1
            self._cluster.probes["write rejected"] += 1
            self._rejected.append(path)
        except OrchError, TimeoutError:
            self.outcomes[owner.namespace, "failed"] += 1
        finally:
            if seat is not None:
                seat.leave()

    def is_active(self) -> bool:
        """Whether a server still has requests that run or wait."""
        seats = (server.rpc.admission.seats(work) for server in self._cluster.servers() for work in LIMITS)
        return any(one.waiting or (one.limits.target and one.running) for one in seats)

    def check(self, leader: Server) -> None:
        """Raises: Violation."""
        if self.outcomes["other", "rejected"]:
            raise Violation("overload", "a write of a team within its share was rejected")
        for path in self._rejected:
            if leader.state().variable(DEFAULT_NAMESPACE, path) is not None:
                raise Violation("overload", f"the write of {path} was rejected, and has had an effect")
