"""Keeps the copy of the feature level in a server's data directory current."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.common.storage.level_file import store_level
from orch.server.server import Server

PERIOD_SECONDS: Final = 1.0


async def copy_level(server: Server, directory: Path) -> None:
    """Runs until cancelled."""
    stored = 0
    while True:
        state = server.state()
        level = state.level  # the state is not valid after the write
        if state.cluster_id and level != stored:
            with suppress(OSError):  # the replica reports a failed disk
                await asyncio.to_thread(store_level, directory, level)
                stored = level
        await asyncio.sleep(PERIOD_SECONDS)
