"""A server's part in an upgrade: the releases of all members, the raise of the feature level, and its gate."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final, final

from orch.common.protocols import to_server
from orch.common.protocols.status import ServerFacts
from orch.core.operations import Context, Operation
from orch.core.operations.jobs import RegisterJob
from orch.core.raft.membership import members
from orch.core.watchers import upgrade
from orch.formats.state.repairs import repairs
from orch.model.command_base import Command
from orch.model.encoding.level_gate import check_level
from orch.model.errors import BadRequest, NoLeader
from orch.model.levels import Member, UpgradeStatus
from orch.model.method import Binding
from orch.model.spec.intake.prepare import prepare
from orch.server.consensus.replica import READ_SECONDS, Replica

log: Final = logging.getLogger("orch.leader")


@final
class Upgrades:
    """Reports the members' releases, and raises the feature level. `facts_of` asks a server for its status."""

    def __init__(
        self, replica: Replica, facts_of: Callable[[int], Awaitable[ServerFacts]], context: Callable[[], Context]
    ) -> None:
        self._replica = replica
        self._facts_of = facts_of
        self._context = context

    def bindings(self) -> Iterator[Binding]:
        """The messages that the leader serves."""
        yield to_server.UPGRADE_STATUS.bind(lambda _: self._status())
        yield to_server.FINALIZE_UPGRADE.bind(lambda _: self._finalize())

    async def check(self, request: Operation[Any]) -> None:
        """Check a write where it arrives, since an older leader would drop the fields that it does not know.

        Raises: BadRequest, NoLeader.
        """
        release, state = self._replica.release, self._replica.store.snapshot()
        if state.level >= release.newest:
            return
        checked: list[object] = [request]
        if isinstance(request, RegisterJob):
            prepared = await asyncio.to_thread(prepare, request.job, self._context().job_settings(state))
            checked.append(prepared.job)
        try:
            check_level(checked, release, self._replica.store.snapshot().level)
        except BadRequest:
            check_level(checked, release, await self.level())

    async def level(self) -> int:
        """The cluster's feature level, even if the leader has just raised the level. Raises: NoLeader."""
        if self._replica.store.snapshot().level < self._replica.release.newest:
            await self._replica.read_barrier()
            await self._wait_for_identity()
        return self._replica.store.snapshot().level

    async def _wait_for_identity(self) -> None:
        """Wait until a new cluster has its level, which its first leader writes with its ID. Raises: NoLeader."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + READ_SECONDS
        while not self._replica.store.snapshot().cluster_id:
            if not await self._replica.changed(deadline - loop.time()):
                raise NoLeader

    async def opening_commands(self) -> tuple[Command, ...]:
        """What a leader writes first to an outdated state. The last command raises the level. Raises: Conflict."""
        servers = await self._servers()
        return (*self.repairs(), upgrade.first_raise(self._replica.store.snapshot(), self._replica.release, servers))

    def repairs(self) -> tuple[Command, ...]:
        """The commands for the work that the state's release may have left undone."""
        context = self._context()
        return repairs(self._replica.store.snapshot(), now=context.now, ids=context.ids)

    async def _servers(self) -> list[Member]:
        facts = await asyncio.gather(*map(self._facts_of, members(self._replica.core.status().conf)))
        return list(map(_member, facts))

    async def _status(self) -> UpgradeStatus:
        servers = await self._servers()
        return upgrade.status_of(self._replica.store.snapshot(), servers)

    async def _finalize(self) -> int:
        status = await self._status()
        if (command := upgrade.finalize(status, self._replica.store.snapshot())) is not None:
            await self._replica.propose(command)
            log.info("raised the feature level from %d to %d, as an operator requested", status.level, command.level)
        return self._replica.store.snapshot().level


def _member(facts: ServerFacts) -> Member:
    return Member(
        role=upgrade.SERVER,
        id=str(facts.id),
        host=facts.host,
        release=facts.release,
        is_up=facts.is_alive,
        is_leader=facts.is_leader,
    )
