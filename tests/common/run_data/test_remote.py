"""The path of a chunk when the bucket or the chunk port fails."""

import socket
from types import SimpleNamespace

import pytest

from orch.common.run_data.bucket import Bucket
from orch.common.run_data.remote import Remote
from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.detour import FIRST_SECONDS
from orch.model.errors import StorageError
from tests.support.store_world import world_of


def test_a_node_leaves_a_failing_bucket_alone_during_a_detour_without_any_chunk_port(tmp_path, monkeypatch, caplog):
    now, reads, digest = 100, [], digest_of(b"content")

    def fail(*_):
        reads.append(now)
        raise StorageError("no route")

    monkeypatch.setattr(Bucket, "view", fail)
    monkeypatch.setattr("orch.common.run_data.remote.time", SimpleNamespace(monotonic=lambda: now))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        options = {"run_data.url": str(tmp_path / "shared"), "run_data.port": str(taken.getsockname()[1])}
        with world_of(tmp_path / "cluster", options=options) as world, world.node() as remote:
            remote.reserve([(digest, 7)], 0)
            remote.put(digest, b"content")
            for seconds in (0, FIRST_SECONDS - 1, 1):
                now += seconds
                assert remote.get(digest) == b"content"
    assert reads == [100, now]
    assert caplog.text.count("because no route") == 2 and "run_data.port cannot be opened" in caplog.text


@pytest.mark.parametrize("direction", ["put", "get"])
def test_a_direct_transfer_that_succeeds_makes_the_next_detour_short_again(tmp_path, monkeypatch, caplog, direction):
    settings, digest, now = protocol.BucketSettings(url=str(tmp_path), owner="a"), digest_of(b"content"), 0
    responses = {
        protocol.ACCESS.name: protocol.Access(bucket=settings),
        protocol.LOCATE.name: ["chunk"],
        protocol.GET.name: b"content",
    }
    Bucket(settings).claim()
    Bucket(settings).put("chunk", b"content")
    monkeypatch.setattr("orch.common.run_data.remote.time", SimpleNamespace(monotonic=lambda: now))
    with Remote(lambda method, _: responses.get(method.name), ("default", "run"), is_node=True) as remote:
        remote.prepare([digest])
        for is_mounted in (False, False, True, False):
            now += 1000
            away = None if is_mounted else tmp_path.rename(f"{tmp_path}-away")
            remote.put(digest, b"content") if direction == "put" else remote.get(digest)
            if away:
                away.rename(tmp_path)
    assert [record.args[0] for record in caplog.records] == [FIRST_SECONDS, 2 * FIRST_SECONDS, FIRST_SECONDS]
