"""The simulated users survive the start of a cluster, and an error that no user expects fails the run."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from contextlib import closing
from dataclasses import replace

import pytest

from orch.common.protocols import to_server
from orch.common.protocols.messages import Ask
from orch.model.encoding.codec import pack
from orch.model.errors import BadRequest
from orch.server.server import Server
from orch.sim.checkers import Violation
from orch.sim.cluster.load import Users
from orch.sim.cluster.memory import shared_memory
from orch.sim.cluster.options import draw_cluster_options
from orch.sim.cluster.run import ClusterRun
from orch.sim.cluster.upgrades import UpgradeOperator
from orch.sim.cluster.world import Cluster
from tests.support.asking import ask

SMALL = replace(draw_cluster_options(0), nodes=1, faults=("crash_scheduler",), loss=0.0, duration=20.0)
DISK_QUOTA = {"Quota": {"Name": "team", "Limits": [{"RegionLimit": {"DiskMB": 900}}]}}


async def reject(*_: object) -> None:
    raise BadRequest("unforeseen")


@pytest.mark.parametrize(("actor", "step"), [(Users, "_read"), (UpgradeOperator, "_upgrade")])
def test_an_unexpected_error_fails_the_run(actor: type, step: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(actor, step, reject)
    with pytest.raises(Violation, match=r"unexpected error: .*BadRequest.*unforeseen"):
        ClusterRun(replace(SMALL, upgrades=True, request_every=0.1)).run()


def test_an_unexpected_error_among_concurrent_requests_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    async def work(users: Users, name: str) -> None:
        await users._register_many(name, users._cluster.ask_from(name))

    monkeypatch.setattr(Users, "_work", work)
    monkeypatch.setattr(Users, "_register", reject)
    with pytest.raises(Violation, match=r"unexpected error: .*BadRequest.*unforeseen"):
        ClusterRun(SMALL).run()


async def ask_the_leader(server: Server) -> None:
    request = Ask(operation="quota.upsert", arguments=pack(DISK_QUOTA), request_id=server.ids())
    await server.rpc.call(to_server.EXECUTE, request)


async def ask_as_the_api_does(server: Server) -> None:
    await ask(server, "quota.upsert", DISK_QUOTA)


@pytest.mark.parametrize("ask", [ask_the_leader, ask_as_the_api_does])
def test_a_new_cluster_takes_a_field_of_its_newest_level_from_its_first_election(
    ask: Callable[[Server], Coroutine[None, None, None]],
) -> None:
    with shared_memory(), closing(Cluster(replace(SMALL, disk_seconds=0.03))) as cluster:
        loop, requests = cluster.loop, []
        loop.call_soon(cluster.begin)
        while cluster.leader() is None:
            loop.run_until(loop.time() + 0.001)
        while not all(server.state().cluster_id for server in cluster.servers()):
            for server in cluster.servers():
                requests.append(loop.create_task(ask(server), context=cluster.process(f"server-{server.id}").context))
            loop.run_until(loop.time() + 0.02)
        while not all(request.done() for request in requests):
            loop.run_until(loop.time() + 0.1)
        assert {request.exception() for request in requests} == {None}
