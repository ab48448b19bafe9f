"""Logs and files of a job are encoded and compressed beside the server's event loop."""

import base64
import gzip
import json
import re
from contextlib import closing

from orch.core.state.workloads.job_history import saved_allocs
from tests.support.history import batch, world_of
from tests.support.loop_bytes import LoopBytes
from tests.support.wait import wait_until

LOG = "".join(f"{number}\n" for number in range(1, 300_001)).encode()


def frames(world, alloc):
    with closing(world.client.connect(60)) as connection:
        path = f"/v1/client/fs/logs/{alloc}?task=main&type=stdout"
        connection.request("GET", path, headers={"Accept-Encoding": "gzip"})
        text = gzip.decompress(connection.getresponse().read())
    return [json.loads(frame) for frame in re.findall(rb"{.*?}", text)]


def check_reads(world, alloc):
    assert world.log(alloc) == LOG
    assert world.log(alloc, offset=1_000_000) == LOG[1_000_000:]
    assert world.log(alloc, offset=1_000_000, origin="end") == LOG[-1_000_000:]
    received = frames(world, alloc)
    assert b"".join(base64.b64decode(frame["Data"]) for frame in received) == LOG
    assert received[-1]["Offset"] == len(LOG)


def test_a_log_is_read_from_the_store_and_from_the_archive_on_threads(tmp_path, monkeypatch):
    archive = tmp_path / "archive"
    archive.write_text("not a directory")
    with world_of(tmp_path, {"archive.url": str(archive), "history.max_mb": "1"}) as world:
        [alloc] = world.finish(batch("long", "seq 300000"))
        wait_until(lambda: (row := world.row("long")) and row.record and saved_allocs(row))
        world.collect("long")
        store = world.parts.server.run_data
        counter = LoopBytes(world.cluster.loop, monkeypatch)

        check_reads(world, alloc)
        archive.unlink()
        wait_until(lambda: not world.row("long").output_bytes)
        check_reads(world, alloc)
        assert counter.beyond_streaming() < len(LOG) // 10, counter.on_loop
        assert store.fallback.recent_bytes() == 0


def test_logs_and_files_of_a_node_are_encoded_by_threads(tmp_path, monkeypatch):
    with world_of(tmp_path, {}, is_started=False) as world:
        [alloc] = world.finish(batch("long", "seq 300000"))
        counter = LoopBytes(world.cluster.loop, monkeypatch)
        assert world.log(alloc) == LOG
        assert b"".join(base64.b64decode(frame.get("Data", "")) for frame in frames(world, alloc)) == LOG
        with closing(world.client.connect(60)) as connection:
            connection.request("GET", f"/v1/client/fs/cat/{alloc}?path=alloc/logs/main.stdout.0")
            assert connection.getresponse().read() == LOG
        assert counter.beyond_streaming() < len(LOG) // 10, counter.on_loop
