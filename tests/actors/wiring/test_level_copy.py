"""The copy of the feature level in a server's data directory."""

import asyncio

import pytest

from orch.actors.wiring import level_copy
from orch.model.command import EvalDelete
from tests.support.cluster import local_cluster, until


async def test_a_write_during_the_copy_is_no_fault(tmp_path, monkeypatch):
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        server, loop, copies = cluster.server, asyncio.get_running_loop(), []

        def store_during_a_write(_directory, level):
            write = server.replica.propose(EvalDelete())
            asyncio.run_coroutine_threadsafe(write, loop).result()
            copies.append(level)

        monkeypatch.setattr(level_copy, "store_level", store_during_a_write)
        copying = asyncio.create_task(level_copy.copy_level(server, tmp_path))
        await until(lambda: copies)
        await asyncio.to_thread(lambda: None)  # the task has its thread's result before this one's
        copying.cancel()
        with pytest.raises(asyncio.CancelledError):
            await copying
        assert copies == [server.state().level]
