"""A server starts its ingress, keeps the routes current, and hears the reports. The endpoints here have no replica."""

import asyncio
import socket
from pathlib import Path

import aiohttp
import pytest
from msgspec.structs import replace

from orch.actors.wiring.duties import serve_endpoints, start_duties
from orch.common.protocols import to_server
from orch.model.errors import Timeout
from orch.model.serving.endpoints import token_digest
from orch.server.serving import ingress_keeper
from orch.server.serving.ingress import process
from orch.server.serving.ingress.messages import SOCKET
from orch.server.serving.ingress_settings import config_of
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.ports import free_port
from tests.support.secured import secured
from tests.support.serving import endpoint_job, stop_ingresses

CHAT = "/default/chat"
TOKEN = "/v1/endpoint/chat/token/laptop"


@pytest.fixture(autouse=True)
def short_rounds(monkeypatch):
    monkeypatch.setattr(process, "REPORT_SECONDS", 0.01)
    monkeypatch.setattr(ingress_keeper, "RETRY_SECONDS", 0.01)
    monkeypatch.setattr(ingress_keeper, "POLL_SECONDS", 0.05)


class Host:
    """A server, and the ingresses that the test runs in its own process."""

    def __init__(self, server):
        server.settings["ingress.port"] = str(free_port())
        self.server, self.tasks = server, []
        self.config = config_of(server.settings, server.replica.release.version)
        self.url = f"http://127.0.0.1:{self.config.port}"

    async def start_ingress(self, **changes):
        Path(self.config.directory).mkdir(exist_ok=True)
        self.tasks.append(asyncio.create_task(process.Ingress(replace(self.config, **changes)).run()))
        await until(Path(self.config.directory, SOCKET).exists)
        return self.tasks[-1]

    async def get(self, path, token="secret"):
        async with (
            aiohttp.ClientSession(headers={"Authorization": f"Bearer {token}"}) as session,
            session.get(self.url + path) as response,
        ):
            return response.status

    async def waiting_request(self):
        request = asyncio.create_task(self.get(f"{CHAT}/"))
        await until(lambda: request.done() or self.waiting())
        assert not request.done()
        return request

    def waiting(self):
        return sum(load.waiting for load in (self.server.endpoints.own_loads() or {}).values())

    def problem(self):
        report = self.server.endpoints.reports.get(self.server.id)
        return report and report.problem

    def is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.config.port)) == 0


@pytest.fixture
async def api(tmp_path):
    async with secured(tmp_path) as made:
        await made.ok("PUT", "/v1/jobs", {"Job": endpoint_job("chat")})
        yield made


@pytest.fixture
async def host(api):
    made = Host(api.cluster.server)
    yield made
    await stop_ingresses(api.cluster)
    await asyncio.gather(*made.tasks)


@pytest.fixture
def launches(monkeypatch):
    """No process starts, and each attempt looks like a process that was killed."""
    attempts = []
    monkeypatch.setattr(ingress_keeper, "start_detached", lambda *args: attempts.append(args[2].touch()))
    return attempts


async def create_token(api):
    return await api.ok("PUT", TOKEN, {"Digest": token_digest("secret")})


async def test_a_token_works_and_stops_working_when_its_change_is_confirmed(api, host, launches):
    await host.start_ingress()
    start_duties(host.server, [serve_endpoints])
    assert await host.get(f"{CHAT}/") == 401
    assert (await create_token(api))["Unconfirmed"] == []
    request = await host.waiting_request()
    status = await api.ok("GET", "/v1/endpoint/chat")
    assert (status["URLs"], status["Waiting"], status["NeedsToken"]) == ([host.url + CHAT], 1, True)
    assert (await api.ok("DELETE", TOKEN))["Unconfirmed"] == []
    assert await host.get(f"{CHAT}/") == 401
    (end,) = await asyncio.gather(request, return_exceptions=True)
    assert isinstance(end, aiohttp.ClientError) or end == 401  # a client may repeat a request that was cut
    assert not launches, "the running ingress was adopted"


async def test_a_change_is_not_confirmed_before_the_ingress_has_applied_it(api, host, launches, monkeypatch):
    await host.start_ingress()
    start_duties(host.server, [serve_endpoints])
    await create_token(api)
    send = process.send
    monkeypatch.setattr(process, "send", lambda to, what: isinstance(what, process.Done) or send(to, what))
    monkeypatch.setattr(ingress_keeper, "SYNC_SECONDS", 0.1)
    assert (await api.ok("DELETE", TOKEN))["Unconfirmed"] == [1]
    monkeypatch.setattr(process, "send", send)


async def test_an_ingress_gets_no_routes_from_a_server_that_is_still_catching_up(api, host, launches, monkeypatch):
    await create_token(api)
    replica, asked, caught_up = host.server.replica, asyncio.Event(), asyncio.Event()

    async def read_barrier(*_):
        asked.set()
        await caught_up.wait()

    await host.start_ingress()
    monkeypatch.setattr(replica, "read_barrier", read_barrier)
    monkeypatch.setattr(ingress_keeper, "SYNC_SECONDS", 0.1)
    start_duties(host.server, [serve_endpoints])
    await until(asked.is_set)
    with pytest.raises(Timeout):
        await host.server.rpc.call(to_server.SYNC_INGRESS, api.state.index)
    caught_up.set()
    assert await host.get(f"{CHAT}/", "wrong") == 401


async def test_a_stop_rejects_the_waiting_requests_and_frees_the_port(api, host, launches):
    ingress = await host.start_ingress()
    keeper = ingress_keeper.IngressKeeper(host.server)
    host.server.rpc.dispatcher.add(keeper.bindings())
    keeping = asyncio.create_task(keeper.run())
    await create_token(api)
    request = await host.waiting_request()
    await stop_ingresses(api.cluster)
    assert not host.is_listening()
    assert await request == 503
    await until(lambda: ingress.done() and keeping.done())
    assert not launches


async def test_a_process_replaces_an_outdated_ingress_once_its_port_is_free(api, host, monkeypatch):
    outdated = await host.start_ingress(port=free_port())
    with socket.create_server(("127.0.0.1", host.config.port)):
        start_duties(host.server, [serve_endpoints])
        await until(host.problem)
        assert host.problem().startswith(f"cannot listen on 127.0.0.1:{host.config.port}")
    await outdated
    await until(lambda: not host.problem())
    assert await host.get(f"{CHAT}/", "wrong") == 401
    monkeypatch.setattr(ingress_keeper, "SYNC_SECONDS", 0)
    with pytest.raises(Timeout):  # only a host without an ingress confirms every index
        await host.server.rpc.call(to_server.SYNC_INGRESS, api.state.index + 1000)


async def test_an_outdated_ingress_ends_even_if_no_successor_starts(api, host, launches):
    outdated = await host.start_ingress(needs_token=False)
    start_duties(host.server, [serve_endpoints])
    await until(outdated.done)
    await until(host.problem)
    assert host.problem() == "the process was killed"
    assert (await create_token(api))["Unconfirmed"] == [], "no ingress has old routes"
    await until(lambda: len(launches) > 1)


async def test_an_ingress_ends_when_its_directory_is_removed(host, launches):
    ingress = await host.start_ingress()
    start_duties(host.server, [serve_endpoints])
    await until(lambda: host.server.endpoints.reports)
    Path(host.config.directory, SOCKET).unlink()
    await until(ingress.done)
    assert not host.is_listening()


async def test_an_ingress_that_reaches_neither_server_nor_replica_ends(tmp_path, monkeypatch):
    monkeypatch.setattr(process, "ORPHAN_SECONDS", 0.05)
    ingress = process.Ingress(process.Config(str(tmp_path), "127.0.0.1", free_port()))
    running = asyncio.create_task(ingress.run())
    await until(running.done)
    assert running.exception() is None


async def test_all_servers_hear_numbered_reports_and_without_acls_nobody_needs_a_token(tmp_path, launches):
    async with local_cluster(tmp_path, servers=2, nodes=0, schedulers=0) as cluster:
        host = Host(next(server for server in cluster.servers.values() if server is not cluster.server))
        await host.start_ingress()
        start_duties(host.server, [serve_endpoints])
        assert await host.get(f"{CHAT}/") == 404
        await ask(cluster.server, "job.register", {"Job": endpoint_job("chat")})
        await host.server.rpc.call(to_server.SYNC_INGRESS, cluster.server.state().index)
        request = await host.waiting_request()
        heard = [server.endpoints.reports for server in cluster.servers.values()]
        await until(lambda: all(host.server.id in reports and reports[host.server.id].loads for reports in heard))
        first = heard[0][host.server.id].number
        await until(lambda: heard[0][host.server.id].number > first)
        await ask(cluster.server, "job.deregister", {"JobID": "chat", "Namespace": "default", "Purge": True})
        assert await request == 503
        assert await host.get(f"{CHAT}/") == 404
        await host.server.rpc.call(to_server.STOP_INGRESS, None)
        await asyncio.gather(*host.tasks)
