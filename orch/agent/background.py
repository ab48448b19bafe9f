"""The work of a server that no request waits for."""

from __future__ import annotations

import asyncio

from orch.actors.history.keeper import HistoryKeeper
from orch.actors.history.uploads import Uploader
from orch.actors.server import Server
from orch.api.notifier import Notifier


def start_background(server: Server) -> None:
    """Maintain run data, keep job history and deliver notifications, until the server closes."""
    duties = {
        "blobs": server.run_data.run,
        "history": HistoryKeeper(server).run,
        "archive": Uploader(server).run,
        "notifications": Notifier(server).run,
    }
    server.keep([asyncio.create_task(server.call_logs.run())])
    server.keep([asyncio.create_task(server.replica.telemetry.supervised(*duty)) for duty in duties.items()])
