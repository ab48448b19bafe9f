"""Stored archives of release 0.3.0 become generations."""

import asyncio
import tarfile

import pytest

from orch.common.run_data.transfer import read_generation
from orch.formats.run_data import archives
from orch.model.errors import DataLost, Unavailable
from tests.support.tar_archives import CHECKPOINT, OUTPUT, blobs_of, member, packed

WEIGHTS = packed(member("local/c", type=tarfile.DIRTYPE), member("local/c/w", 5))
RESULTS = packed(member("local/out", type=tarfile.DIRTYPE), member("local/out/x", 7))


def write(world, blobs):
    store = world.parts.server.run_data
    owner = world.do(store.owner(("default", "run")))
    world.do(store.contents.write(owner, blobs, is_import=True))
    return store, owner


def test_each_slot_becomes_a_final_generation_whatever_the_limit(single):
    single.register(Priority=60)
    single.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 1}})
    empty = packed(member("local/c", type=tarfile.DIRTYPE))
    store, owner = write(
        single,
        blobs_of(CHECKPOINT._replace(generation=5), WEIGHTS)
        | blobs_of(OUTPUT._replace(attempt=2, generation=6), RESULTS)
        | blobs_of(CHECKPOINT._replace(slot="1" * 8, generation=7), empty, "other"),
    )
    with single.node() as remote:
        parts = {record.time: record.part for (record,) in remote.describe().generations}
    assert {time: (part.slot[0], part.attempt, part.work) for time, part in parts.items()} == {
        6000: ("0", 2, "w"),
        7000: ("1", 1, "other"),
    }
    assert all(part.is_final and part.job_version == 1 for part in parts.values())
    assert single.do(store.names(owner)) == []


def test_a_checkpoint_among_the_outputs_is_converted_once_no_part_is_missing(single):
    single.register(task={"Orch": {"Checkpoint": "local/out/"}})
    blobs = blobs_of(OUTPUT, RESULTS)
    write(single, {OUTPUT.name: blobs.pop(OUTPUT.name)})
    with single.node() as remote:
        with pytest.raises(DataLost, match=OUTPUT.part(0)):
            remote.describe()
        store, owner = write(single, blobs)
        assert read_generation(remote, remote.describe().generations[0]).checkpoint == b"local/out"
    assert single.do(store.names(owner)) == []


def test_a_slow_conversion_continues_after_its_request_and_runs_once(single, monkeypatch):
    run_data, may_read, reads = single.parts.server.run_data, asyncio.Event(), []
    owner, blobs = single.do(run_data.owner(("default", "run"))), blobs_of(OUTPUT, packed(member("local/out/x", 7)))
    single.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 1}})

    async def read(name):
        reads.append(name)
        await may_read.wait()
        return blobs[name]

    with pytest.raises(DataLost, match=f"blob {OUTPUT.name} of job 'run'"):
        single.do(run_data.archives.convert(owner, blobs, lambda _: asyncio.sleep(0)))
    with monkeypatch.context() as patch, pytest.raises(Unavailable, match="job 'run' is being converted"):
        patch.setattr(archives, "WAIT_SECONDS", 0)
        single.do(run_data.archives.convert(owner, blobs, read))
    single.cluster.loop.call_soon_threadsafe(may_read.set)
    for _ in range(2):
        single.do(run_data.archives.convert(owner, blobs, read))
    assert (reads, len(single.generations())) == (list(blobs), 1)
