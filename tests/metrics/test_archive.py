"""The metrics of job history and its archive."""

from __future__ import annotations

from pathlib import Path

import pytest

from orch.actors.wiring.duties import start_duties
from orch.node.fs import spool
from orch.node.watchers.disk import gc
from orch.server.history import keeper, uploads
from tests.metrics.probe import Probe, moves
from tests.support.history import batch, keep_only_tails


@pytest.fixture
def server_options(tmp_path: Path) -> dict[str, str]:
    return {"archive.url": str(tmp_path / "archive")}


@pytest.mark.extended
@moves("orch.archive.{failing,pending_jobs}", "orch.history.lost_jobs")
async def test_an_outage_of_the_archive(probe: Probe, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    keep_only_tails(monkeypatch)
    for module in (keeper, uploads):
        monkeypatch.setattr(module, "ROUND_SECONDS", 0.05)
    (archive := tmp_path / "archive").touch()
    start_duties(probe.cluster.server)
    probe.cluster.start_scheduler("scheduler")
    await probe.node("n1")
    await probe.run(batch("long", "seq 5000"))
    await probe.sees({"orch.archive.{failing,pending_jobs}": 1, "orch.history.lost_jobs": 0})
    monkeypatch.setattr(spool, "GRACE", 0)
    monkeypatch.setattr(gc, "measure_disk", lambda _: gc.DiskUse(bytes=101, inodes=0))
    await probe.sees({"orch.history.lost_jobs": 1})
    archive.unlink()
    await probe.sees({"orch.archive.{failing,pending_jobs}": 0})
