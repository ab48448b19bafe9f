"""Opens a state whose feature level is below the levels of this release.

The first leader raises the level and takes a snapshot. Until then, no server takes a write, confirms a read or runs a
leader's duty, so no other code meets such a level.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, final

from orch.common.tasks import end_tasks
from orch.core.state.snapshot import Snapshot
from orch.formats.unowned_stores import UnownedStores
from orch.model.command_base import Command
from orch.model.errors import OrchError

log: Final = logging.getLogger("orch.replica")

RETRY_SECONDS: Final = 1.0

OpeningCommands = Callable[[], Awaitable[Sequence[Command]]]
"""Gives the commands that raise an outdated state to a level of this release. Raises: OrchError."""


@final
class Opening:
    """One server's part in the opening. `oldest_level` is that of the server's release."""

    def __init__(
        self,
        oldest_level: int,
        unowned_stores: UnownedStores,
        *,
        state: Callable[[], Snapshot],
        write: Callable[[Command], Awaitable[object]],
        need_snapshot: Callable[[], Awaitable[None]],
    ) -> None:
        self._oldest_level = oldest_level
        self._unowned_stores = unowned_stores
        self._state = state
        self._write = write
        self._need_snapshot = need_snapshot
        self._task: asyncio.Task[None] | None = None
        self._last_level = self._outdated_level

    @property
    def _outdated_level(self) -> int:
        """The state's level if it is outdated; otherwise 0. A cluster without an ID is about to get its first level."""
        state = self._state()
        return state.level if state.level < self._oldest_level and state.cluster_id else 0

    @property
    def is_pending(self) -> bool:
        """Whether the state is outdated, or this server has raised its level and still takes the snapshot."""
        return self._task is not None or self._outdated_level > 0

    def may_claim_unowned_stores(self) -> bool:
        """Whether a run data store or an archive that names no owner is this cluster's."""
        return self._unowned_stores.may_claim(self._state())

    def follow_state(self) -> None:
        """Call this on every server after each change of its state. Raises: StorageError."""
        before, self._last_level = self._last_level, self._outdated_level
        if before and not self._last_level:
            level = self._state().level
            log.info("the feature level has risen from %d to %d", before, level)
            self._unowned_stores.note_raise(before, level)
            self._need_snapshot()  # so that no start replays the old entries again

    def begin(self, commands: OpeningCommands, then: Callable[[], None]) -> None:
        """On the elected server, once it has applied the entries of earlier terms: open the state, and call `then`."""
        if self._task is None:
            self._task = asyncio.create_task(self._open(commands, then))

    def cancel(self) -> None:
        """This server has lost leadership. The next leader continues."""
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def close(self) -> None:
        """Stop an opening that is in progress."""
        if self._task is not None:
            await end_tasks((self._task,))

    async def _open(self, commands: OpeningCommands, then: Callable[[], None]) -> None:
        reported = ""
        while self._outdated_level:
            try:
                for command in await commands():
                    await self._write(command)
            except Exception as error:
                if str(error) != reported:
                    log.error("this server cannot start to lead: %s", error, exc_info=not isinstance(error, OrchError))
                reported = str(error)
                await asyncio.sleep(RETRY_SECONDS)
        await self._need_snapshot()
        self._task = None
        then()
