"""The metrics of the run data store."""

from pathlib import Path

from tests.metrics.probe import moves


@moves("orch.run_data.{full,failing,damaged_copies,lost_records}")
async def test_a_full_disk_with_damaged_and_unreadable_copies(probe, monkeypatch):
    store = probe.cluster.server.run_data
    for name in ("first", "second"):
        await store.write(("default", "run"), name, name.encode() * 1000)
    await store.upkeep.round(0)
    await probe.sees({"orch.run_data.{full,failing,damaged_copies,lost_records}": 0})
    damaged, unreadable = Path(probe.cluster.server.settings["data_dir"]).glob("chunks/*/*/*")
    damaged.write_bytes(b"damaged")
    unreadable.unlink()
    unreadable.symlink_to(unreadable)
    monkeypatch.setattr("orch.rundata.disk.RESERVED_BYTES", 1 << 60)
    await store.upkeep.round(0)
    await probe.sees({"orch.run_data.{full,failing,damaged_copies,lost_records}": 1})
