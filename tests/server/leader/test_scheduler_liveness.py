"""The leader detects a scheduler's death and redelivers its evaluations immediately."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from orch.common.protocols.messages import Dequeue, Work
from orch.common.rpc.transport import LIVENESS_METHOD
from orch.core.state.store import StateStore
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import Timeout
from orch.model.scheduling.evaluation import Evaluation
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import JOB

SOON = 15.0
"""Far less than the nack timeout for an unresponsive scheduler (60 s)."""


class Mortal:
    """A fake scheduler that does nothing until its process dies."""

    def __init__(self, end: Exception | None = None) -> None:
        self.end = end or Timeout("it went away")
        self.dies = asyncio.Event()
        self.is_held = self.is_stopped = False

    async def handle(self, method: str, payload: bytes) -> bytes:
        if method == LIVENESS_METHOD and not self.is_stopped:
            return b""
        self.is_held = True
        await self.dies.wait()
        raise self.end


@pytest.mark.parametrize("end", [Timeout("it went away"), RuntimeError("nobody expected this")], ids=["dies", "breaks"])
def test_evaluations_of_a_dead_scheduler_go_to_another_scheduler(tmp_path: Path, end: Exception) -> None:
    async def run() -> None:
        async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
            mortal = Mortal(end)
            cluster.peers.add("mortal", mortal)
            response = await ask(cluster.server, "job.register", {"Job": JOB})
            request = Dequeue(scheduler="mortal", types=("service",), view_index=1, wait_ms=5_000, run="first")
            work = unpack(await cluster.server.handle("eval.dequeue", pack(request)), Work)
            assert [bundle.eval.id for bundle in work.bundles] == [response["EvalID"]]
            cluster.start_scheduler("other")
            mortal.dies.set()
            await until(lambda: _is_complete(cluster.server.state().eval(response["EvalID"])), timeout=SOON)

    asyncio.run(run())


def test_evaluations_of_a_stopped_scheduler_go_to_another_scheduler(tmp_path: Path) -> None:
    async def run() -> None:
        async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
            stopped = Mortal()
            cluster.peers.add("stopped", stopped)
            response = await ask(cluster.server, "job.register", {"Job": JOB})
            request = Dequeue(scheduler="stopped", types=("service",), view_index=1, wait_ms=5_000, run="first")
            work = unpack(await cluster.server.handle("eval.dequeue", pack(request)), Work)
            assert [bundle.eval.id for bundle in work.bundles] == [response["EvalID"]]
            cluster.start_scheduler("other")
            stopped.is_stopped = True
            await until(lambda: _is_complete(cluster.server.state().eval(response["EvalID"])), timeout=SOON)

    asyncio.run(run())


def test_a_scheduler_that_is_not_yet_reachable_keeps_its_evaluations(tmp_path: Path) -> None:
    async def run() -> None:
        async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
            response = await ask(cluster.server, "job.register", {"Job": JOB})
            request = Dequeue(scheduler="late", types=("service",), view_index=1, wait_ms=5_000, run="first")
            work = unpack(await cluster.server.handle("eval.dequeue", pack(request)), Work)
            assert [bundle.eval.id for bundle in work.bundles] == [response["EvalID"]]
            late = Mortal()
            cluster.peers.add("late", late)  # the leader's first lookup found no such actor
            await until(lambda: late.is_held)
            assert [one.token for one in cluster.server.deliveries()] == [work.bundles[0].token]
            late.dies.set()

    asyncio.run(run())


def test_a_pending_dequeue_of_a_dead_scheduler_gets_no_evaluation(tmp_path: Path) -> None:
    async def run() -> None:
        async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
            mortal = Mortal()
            cluster.peers.add("mortal", mortal)
            request = Dequeue(scheduler="mortal", types=("service",), view_index=1, wait_ms=60_000, run="first")
            asks = asyncio.create_task(cluster.server.handle("eval.dequeue", pack(request)))
            await until(lambda: mortal.is_held)
            mortal.dies.set()
            await until(asks.done, timeout=SOON)
            response = await ask(cluster.server, "job.register", {"Job": JOB})
            cluster.start_scheduler("other")
            await until(lambda: _is_complete(cluster.server.state().eval(response["EvalID"])), timeout=SOON)

    asyncio.run(run())


def test_an_evaluation_is_redelivered_when_the_dequeue_response_is_lost(tmp_path: Path) -> None:
    async def run() -> None:
        async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
            lonely = cluster.start_scheduler("lonely")
            await until(lambda: lonely._view.index)
            cluster.peers.cut.add(("server-1", "lonely"))
            response = await ask(cluster.server, "job.register", {"Job": JOB})
            await until(cluster.server.deliveries)
            cluster.peers.cut.clear()
            await until(lambda: _is_complete(cluster.server.state().eval(response["EvalID"])), timeout=SOON)

    asyncio.run(run())


def test_a_scheduler_reloads_its_view_after_a_checksum_mismatch(tmp_path: Path) -> None:
    async def run() -> None:
        async with local_cluster(tmp_path, nodes=1, schedulers=1) as cluster:
            (scheduler,) = cluster.schedulers.values()
            await until(lambda: scheduler._view.size)
            drifted = scheduler._view
            drifted.checksum += 1
            response = await ask(cluster.server, "job.register", {"Job": JOB})
            await until(lambda: _is_complete(cluster.server.state().eval(response["EvalID"])), timeout=SOON)
            await until(lambda: scheduler._view is not drifted and scheduler._view.size == 1, timeout=SOON)

    asyncio.run(run())


def test_schedulers_keep_their_view_when_the_leader_changes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Reloading the view of a large cluster takes many seconds, during which nothing would be placed."""
    loads: list[int] = []
    load = StateStore.view_parts
    monkeypatch.setattr(StateStore, "view_parts", lambda store: (loads.append(store.index), load(store))[1])

    async def run() -> None:
        async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=1) as cluster:
            await _place(cluster, "before")
            first = cluster.server
            others = [server for server in cluster.servers.values() if server is not first]
            first.replica.core.transfer_leader(others[0].id)
            first.replica.wake()
            await until(lambda: any(server.replica.is_leader for server in others))
            await _place(cluster, "after")
        assert len(loads) == 1

    asyncio.run(run())


async def _place(cluster: LocalCluster, name: str) -> None:
    response = await ask(cluster.server, "job.register", {"Job": JOB | {"ID": name}})
    await until(lambda: _is_complete(cluster.server.state().eval(response["EvalID"])), timeout=SOON)


def _is_complete(evaluation: Evaluation | None) -> bool:
    return evaluation is not None and evaluation.status == "complete"
