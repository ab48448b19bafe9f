"""The keeper's side of the link to its ingress. The test is the ingress, and the server is a leader without Raft."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.common.platform import sockets
from orch.common.tasks import end_tasks
from orch.model.errors import NoLeader, Timeout
from orch.model.serving.endpoint_load import Load, LoadReport
from orch.server.serving import ingress_keeper
from orch.server.serving.ingress.messages import SOCKET, Done, Measured, Retire, receive, send
from orch.server.serving.ingress_settings import config_of
from tests.server.lone_replica import LoneReplica
from tests.support.cluster import until
from tests.support.serving import endpoint_job

BUSY = Measured(LoadReport(loads={"/default/chat": Load(open=1)}))


class Host(LoneReplica):
    """Server 1, whose peer 2 is down and whose peer 3 notes the reports in `heard`."""

    def __init__(self, stack, directory):
        super().__init__()
        self.stack, self.release = stack, SimpleNamespace(version="1")
        self.heard, self.launches, self.barrier_errors, self.links = [], [], [], asyncio.Queue()
        settings = {"data_dir": directory, "http_host": "127.0.0.1", "http_port": 4646, "http_advertise": ""}
        self.config = config_of(settings, "1")
        server = SimpleNamespace(id=1, settings=settings, replica=self, rpc=self, state=lambda: self.state)
        server.owner_secret, server.clock = "", SimpleNamespace(now=lambda: self.now)
        server.endpoints = SimpleNamespace(servers=[2, 3])
        server.run_data = SimpleNamespace(gateway=SimpleNamespace(host=""))
        self.keeper = ingress_keeper.IngressKeeper(server)

    async def read_barrier(self):
        if self.barrier_errors:
            raise self.barrier_errors.pop()

    async def changed(self, timeout):
        index = self.state.index
        await until(lambda: self.state.index != index)

    async def call_server(self, server, method, report):
        if server == 2:
            raise Timeout("server 2 is down")
        self.heard.append(report)

    def keep(self):
        self.stack.push_async_callback(end_tasks, [keeping := asyncio.create_task(self.keeper.run())])
        return keeping

    async def listen(self):
        def accept(reader, writer):
            self.stack.callback(writer.close)
            self.links.put_nowait((reader, writer))

        Path(self.config.directory).mkdir(exist_ok=True)
        listener = await asyncio.start_server(accept, sock=sockets.listen(f"{self.config.directory}/{SOCKET}"))
        self.stack.callback(listener.close)

    async def link(self):
        """Greet the keeper's next connection, and return the keeper's first message."""
        self.reader, self.writer = await self.links.get()
        send(self.writer, self.config)
        return await receive(self.reader)

    async def measure(self):
        known = len(self.heard)
        send(self.writer, BUSY)
        await until(lambda: len(self.heard) > known)
        return self.heard[-1]


@pytest.fixture
async def host(tmp_path, monkeypatch):
    async with AsyncExitStack() as stack:
        made = Host(stack, tmp_path)

        def launch(module, settings, errors, files):
            errors.write_text("Traceback\nthe port is in use\n")
            made.launches.append(module)

        monkeypatch.setattr(ingress_keeper, "start_detached", launch)
        for name in ("POLL_SECONDS", "RETRY_SECONDS", "SCAN_SECONDS"):
            monkeypatch.setattr(ingress_keeper, name, 0.001)
        yield made


@pytest.fixture
async def linked(host):
    host.submit(endpoint_job("chat"))
    await host.listen()
    host.keep()
    await host.link()
    return host


async def test_an_ingress_starts_with_the_first_endpoint_and_its_last_error_is_reported(host, monkeypatch):
    polls, is_needed = [], host.keeper._is_needed
    monkeypatch.setattr(host.keeper, "_is_needed", lambda: polls.append(True) or is_needed())
    host.keep()
    await until(lambda: len(polls) > 1 or host.launches)
    assert host.launches == []
    host.submit(endpoint_job("chat"))
    await until(lambda: host.heard)
    assert (host.heard[0].server, host.heard[0].problem) == (1, "the port is in use")


async def test_an_ingress_from_before_a_restart_learns_that_no_endpoint_is_left(host):
    await host.listen()
    host.keep()
    update = await asyncio.wait_for(host.link(), 60)
    assert (update.is_whole, update.routes) == (True, ())


async def test_a_broken_link_is_renewed_with_all_routes_and_a_gap_in_the_reports(linked):
    first, second = await linked.measure(), await linked.measure()
    for _ in range(2):
        linked.writer.close()
        update = await linked.link()
        assert (update.is_whole, len(update.routes)) == (True, 1)
    assert second.number == first.number + 1 < (await linked.measure()).number - 1
    assert linked.launches == []


async def test_the_keeper_outlasts_an_election(linked):
    linked.barrier_errors.append(NoLeader())
    linked.writer.close()
    with pytest.raises(ConnectionResetError):
        await linked.link()
    assert (await asyncio.wait_for(linked.link(), 60)).is_whole


async def test_only_the_applied_routes_are_confirmed_and_neither_a_report_nor_a_later_change(linked, monkeypatch):
    async def is_confirmed(index):
        with monkeypatch.context() as patch:
            patch.setattr(ingress_keeper, "SYNC_SECONDS", -1)
            return await asyncio.gather(linked.keeper._sync(index), return_exceptions=True) == [None]

    sent = linked.state.index
    await linked.measure()
    assert not await is_confirmed(sent)
    linked.submit(endpoint_job("embed"))
    send(linked.writer, Done())
    assert [route.path for route in (await receive(linked.reader)).routes] == ["/default/embed"]
    await linked.measure()
    assert (await is_confirmed(sent), await is_confirmed(sent + 1)) == (True, False)


async def test_an_ingress_that_comes_up_after_the_stop_is_retired(host):
    await host.keeper._stop(None)
    await host.listen()
    keeping = host.keep()
    _, writer = await host.links.get()
    send(writer, host.config)
    assert await asyncio.wait_for(host.link(), 60) == Retire()
    send(host.writer, Done())
    await keeping
