"""A normal start, restore, restart and stop log no warning. tests/survival/test_logs.py does the same on Ray."""

import asyncio
import logging
import re

from orch.actors.wiring.duties import start_duties
from orch.cli.main import main
from orch.server.secrets import active_key
from tests.support.cluster import local_cluster, until
from tests.support.log_lines import BUSY_MACHINE

NO_RUNTIME = re.compile("python tasks run without isolation.*(neither runc nor crun is installed|does not run as root)")
"""The fast tests also run on a host without root and without system packages."""


async def test_no_warning(tmp_path, caplog, monkeypatch):
    caplog.set_level(logging.INFO, "orch")
    snapshot = str(tmp_path / "state.snap")
    for command in ("save", "restore"):
        async with local_cluster(tmp_path, http=True) as cluster:
            start_duties(cluster.server)
            await until(lambda: active_key(cluster.server.state()))
            monkeypatch.setenv("ORCH_ADDR", cluster.address)
            assert await asyncio.to_thread(main, ("operator", "snapshot", command, snapshot)) == 0
            await until(lambda: [node.status for node in cluster.server.state().nodes()] == ["ready"])
    assert "restored a snapshot" in caplog.text
    warnings = [one.getMessage() for one in caplog.records if one.levelno >= logging.WARNING]
    assert not [text for text in warnings if not (BUSY_MACHINE.search(text) or NO_RUNTIME.search(text))]
