"""A server with a full disk rejects writes, serves reads, and recovers without a restart once space is freed."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from orch.cli.main import main
from orch.common.storage.wal import WriteAheadLog
from orch.model.errors import DiskFull
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.disk import fill, small_disk

MIB = 1 << 20


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    """A disk for the first server."""
    with small_disk(tmp_path / "server-1", 6) as directory:
        yield directory


async def test_a_full_disk_rejects_writes_serves_reads_and_recovers(
    disk: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setitem(WriteAheadLog.__init__.__kwdefaults__, "segment_bytes", MIB)  # type: ignore[index]
    async with local_cluster(disk.parent, nodes=0, schedulers=0, http=True) as cluster:
        server = cluster.server
        await until(lambda: server.replica.is_leader)
        ballast = fill(disk)

        written = 0
        with pytest.raises(DiskFull, match="is full: free some space"):
            while True:
                namespace = {"Name": f"n{written}", "Description": "x" * 250, "Meta": {"text": "y" * 100_000}}
                await ask(server, "namespace.upsert", {"Namespace": namespace})
                written += 1
        await server.replica.read_barrier()
        assert server.state().namespace("n0") is not None
        assert (await server.facts_of(1)).trouble
        while not any(one.facts.trouble for one in (await server.group_health()).servers):
            await asyncio.sleep(0.05)
        monkeypatch.setenv("ORCH_ADDR", cluster.address)
        assert await asyncio.to_thread(main, ("status",)) == 0
        assert "server 1: the disk of server 1 is full" in capfd.readouterr().err

        ballast.unlink()
        await until(lambda: not server.replica.writes_refused)
        await ask(server, "namespace.upsert", {"Namespace": {"Name": "after"}})
        assert {f"n{number}" for number in range(written)} <= {one.name for one in server.state().namespaces()}
