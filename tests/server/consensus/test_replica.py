"""A server and its disk: restarts, snapshots, and followers that return after a long outage."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterable
from pathlib import Path

import pytest

from orch.actors.server import ELECTION_TICKS
from orch.common.storage.snapshots import SnapshotStore
from orch.core.raft.core import RaftCore
from orch.core.raft.messages import Rejection, SnapshotMeta
from orch.server.consensus import read_index, replica, snapshotter
from orch.server.rpc import router
from tests.support.asking import ask
from tests.support.cluster import TIMEOUT, LocalCluster, local_cluster, until
from tests.support.small_jobs import sleeper


async def test_a_server_recovers_its_state_after_a_restart(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        for number in range(5):
            await ask(cluster.server, "job.register", {"Job": sleeper(f"job-{number}")})
        await cluster.server.replica.need_snapshot()
        await ask(cluster.server, "job.register", {"Job": sleeper("after")})
        names = {job.id for job in cluster.server.state().jobs()}
    again = LocalCluster(tmp_path)
    server = again.start_server(1, (1,))
    try:
        await until(lambda: server.replica.is_leader and {job.id for job in server.state().jobs()} == names)
    finally:
        await again.close()


async def test_read_index_contexts_are_not_reused_after_a_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A late response to a read from before the restart would otherwise give a new read stale state."""
    names: list[bytes] = []
    ask = RaftCore.read_index

    def remember(core: RaftCore, name: bytes) -> Rejection | None:
        names.append(name)
        return ask(core, name)

    monkeypatch.setattr(RaftCore, "read_index", remember)
    for _ in range(2):
        async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
            await cluster.server.replica.read_barrier()
    assert len(names) >= 2 and len(set(names)) == len(names)


async def test_a_read_barrier_asks_a_new_leader_without_waiting_for_the_old(tmp_path, monkeypatch):
    monkeypatch.setattr(read_index, "READ_RETRY_SECONDS", 3600)
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await cluster.end_server(old := cluster.server.id)
        survivor = cluster.server.replica
        await asyncio.wait_for(survivor.read_barrier(60), 60)
        assert survivor.leader not in (0, old)


async def test_a_lagging_follower_catches_up_from_a_snapshot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshotter, "ENTRIES_KEPT", 2)
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        await ask(cluster.server, "job.register", {"Job": sleeper("before")})
        away = next(server for server in cluster.servers.values() if not server.replica.is_leader)
        cluster.peers.remove(f"server-{away.id}")
        del cluster.servers[away.id]
        await away.close()
        for number in range(8):
            await ask(cluster.server, "job.register", {"Job": sleeper(f"job-{number}")})
        for server in cluster.servers.values():
            await server.replica.need_snapshot()
        snapshots = Path(cluster.server_dir(away.id), "snapshots")
        before = set(snapshots.glob("*.snapshot"))
        back = cluster.start_server(away.id, (1, 2, 3))
        await until(lambda: len(list(back.state().jobs())) == 9)
        await until(lambda: set(snapshots.glob("*.snapshot")) - before)
        await ask(cluster.server, "job.register", {"Job": sleeper("last")})
        await until(lambda: back.state().job("default", "last") is not None)


def slow_disk(cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> threading.Event:
    """Block the leader's next disk sync until the returned event is set."""
    disk, is_free = cluster.server.replica._log, threading.Event()
    save = disk.sync

    def late() -> None:
        is_free.wait(timeout=60)
        save()

    monkeypatch.setattr(disk, "sync", late)
    return is_free


async def test_a_leader_with_a_slow_disk_keeps_its_leadership(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        leader, term = cluster.server, cluster.server.replica.core.status().term
        ticks: list[None] = []
        tick = leader.replica.core.tick
        monkeypatch.setattr(leader.replica.core, "tick", lambda: (ticks.append(None), tick()))
        is_free = slow_disk(cluster, monkeypatch)
        written = asyncio.create_task(ask(leader, "job.register", {"Job": sleeper("late")}))
        try:
            await until(lambda: len(ticks) > 3 * ELECTION_TICKS)  # election timeout: at most 2 * ELECTION_TICKS
        finally:
            is_free.set()
        await written
        terms = {one.replica.core.status().term for one in cluster.servers.values()}
        assert terms == {term}, "nobody called an election"


async def test_a_leader_whose_disk_hangs_is_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The hanging server cannot store a vote, so the other two may split their votes any number of times.

    Each round takes up to two seconds. The request must therefore wait for the election, and not for a fixed time.
    """
    monkeypatch.setattr(replica, "SLOW_DISK_SECONDS", 0.5)
    monkeypatch.setattr(router, "HOLD_SECONDS", TIMEOUT)
    monkeypatch.setattr(router, "RETRY_SECONDS", TIMEOUT)
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        stuck = cluster.server
        other = next(one for one in cluster.servers.values() if one is not stuck)
        is_free = slow_disk(cluster, monkeypatch)
        try:
            await ask(other, "job.register", {"Job": sleeper("elsewhere")}, request_id="asked once")
            assert other.replica.leader != stuck.id
        finally:
            is_free.set()


async def test_writes_continue_while_a_snapshot_is_saved(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Saving a snapshot of a large state takes many seconds."""
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        is_begun, may_end = threading.Event(), threading.Event()
        save = SnapshotStore.save

        def slow(store: SnapshotStore, meta: SnapshotMeta, parts: Iterable[bytes]) -> int:
            is_begun.set()
            may_end.wait(timeout=60)
            return save(store, meta, parts)

        monkeypatch.setattr(SnapshotStore, "save", slow)
        saved = cluster.server.replica.need_snapshot()
        try:
            await until(is_begun.is_set)
            await ask(cluster.server, "job.register", {"Job": sleeper("meanwhile")})
            assert not saved.done()
        finally:
            may_end.set()
        await saved


async def test_the_log_is_compacted_by_size_as_well_as_by_entry_count(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(snapshotter, "BYTES_PER_SNAPSHOT", 20_000)
    monkeypatch.setattr(snapshotter, "BYTES_KEPT", 5_000)
    monkeypatch.setattr(snapshotter, "PAUSE", 0)
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        log = cluster.server.replica.core.member.log
        for number in range(50):
            await ask(
                cluster.server, "job.register", {"Job": sleeper(f"job-{number}") | {"Meta": {"text": "x" * 1000}}}
            )
        await until(lambda: log.base > 0)
        kept = log.take(log.base + 1, log.offered.meta.index, 1 << 30)
        assert sum(len(entry.data) for entry in kept) <= 5_000


@pytest.mark.parametrize(("pause", "snapshots"), [(0, 2), (10**9, 1)])
async def test_snapshots_come_early_only_while_they_are_cheap(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pause: int, snapshots: int
) -> None:
    monkeypatch.setattr(snapshotter, "EARLY_ENTRIES", 10)
    monkeypatch.setattr(snapshotter, "EARLY_PAUSE", pause)
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        log, seen = cluster.server.replica.core.member.log, set()
        first = log.offered.meta.index
        for number in range(2000):
            await ask(cluster.server, "job.register", {"Job": sleeper(f"job-{number}")})
            seen |= {log.offered.meta.index} - {first}
            if len(seen) == 2 or (pause and seen and number > 60):
                break
        assert len(seen) == snapshots


async def test_a_read_is_confirmed_by_a_response_that_comes_after_the_next_attempt(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        replica, attempts = cluster.server.replica, []
        read_index = replica.core.read_index

        def delayed(context):
            attempts.append(context)
            return read_index(attempts[-2]) if len(attempts) > 1 else None

        with monkeypatch.context() as patch:
            patch.setattr(type(replica.core), "read_index", lambda core, context: delayed(context))
            await replica.read_barrier(timeout=30)
        assert len(attempts) > 1
