"""The life of an ingress, with the test as its server."""

import asyncio
import logging
import ssl
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec import msgpack
from msgspec.structs import replace

from orch.model.errors import UserError
from orch.model.serving.routes import Route, Update
from orch.server.serving.ingress import __main__ as entry
from orch.server.serving.ingress import process
from orch.server.serving.ingress.control import connect, retire
from orch.server.serving.ingress.messages import SOCKET, Config, Done, Measured, receive, send
from tests.server.serving.ingress.replicas import Held, says
from tests.support import certificates
from tests.support.cluster import until
from tests.support.ports import free_port

GET = b"GET /team/chat/ HTTP/1.1\r\nHost: x\r\n\r\n"


class Server:
    def __init__(self, stack, directory):
        self.stack, self.config = stack, Config(str(directory), "127.0.0.1", free_port())

    async def start(self, **changes):
        self.running = asyncio.create_task(process.Ingress(replace(self.config, **changes)).run())
        self.stack.push_async_callback(until, self.running.done)
        self.stack.push_async_callback(retire, self.config.directory)
        await until(Path(self.config.directory, SOCKET).exists)
        self.reader, self.writer = await connect(self.config.directory)
        self.stack.callback(self.writer.close)

    async def next(self, kind):
        while not isinstance(message := await receive(self.reader), kind):
            pass
        return message

    async def route(self, *targets):
        send(self.writer, Update((Route("/team/chat", 10, 100, 600, targets=targets),), is_whole=True))
        await self.next(Done)

    async def call(self, data=GET, **options):
        reader, writer = await asyncio.open_connection("127.0.0.1", self.config.port, **options)
        self.stack.callback(writer.close)
        writer.write(data)
        return reader


@pytest.fixture(autouse=True)
def short_rounds(monkeypatch):
    monkeypatch.setattr(process, "REPORT_SECONDS", 0.01)


@pytest.fixture
def server(rig, tmp_path):
    return Server(rig.stack, tmp_path)


async def test_a_caller_waits_for_the_first_routes(rig, server):
    await server.start()
    reader = await server.call()
    await server.route(await rig.replica(says("hello")))
    assert b" 200 " in await reader.readline()


async def test_a_retired_ingress_closes_idle_connections_and_finishes_open_requests(rig, server):
    await server.start()
    await server.route(await rig.replica(held := Held()))
    idle, busy = await server.call(b""), await server.call()
    await until(lambda: held.open)
    await retire(server.config.directory)
    assert (await idle.read(), server.running.done()) == (b"", False)
    held.release.set()
    assert b"last" in await busy.read()
    await server.running


async def test_a_head_that_never_ends_is_rejected(server, monkeypatch):
    monkeypatch.setattr("orch.server.serving.ingress.connections.HEAD_SECONDS", 0)
    await server.start()
    await server.route()
    assert b" 408 " in await (await server.call(GET[:-2])).readline()


async def test_an_ingress_without_its_server_stays_while_a_replica_is_ready(rig, server, monkeypatch):
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(process, "time", clock)
    await server.start()
    await server.route(await rig.replica(says("hello")))
    await (await server.call()).readuntil(b"hello")
    server.writer.close()
    counts, count_ready = [], process.Front.count_ready

    def count_after_half_an_hour(front):
        clock.now += process.ORPHAN_SECONDS / 2
        counts.append(front.is_retiring)
        return count_ready(front)

    monkeypatch.setattr(process.Front, "count_ready", count_after_half_an_hour)
    await until(lambda: len(counts) > 6 or server.running.done())
    assert counts[:7] == [False] * 7


async def test_a_report_covers_the_time_since_the_last_report_and_counts_the_ready_replicas(rig, server, monkeypatch):
    clock = SimpleNamespace(now=100.0, monotonic=lambda: clock.now)
    monkeypatch.setattr(process, "time", clock)
    await server.start()
    await server.route(await rig.replica(says("hello")))
    while (await server.next(Measured)).report.ready != {"/team/chat": 1}:
        pass
    for seconds in (2, 3):
        clock.now += seconds
        while not (covered := (await server.next(Measured)).report.seconds):
            pass
        assert covered == seconds


async def test_the_first_routes_and_a_request_for_a_sleeping_endpoint_are_reported_at_once(server, monkeypatch):
    timeout = asyncio.timeout
    monkeypatch.setattr(asyncio, "timeout", lambda delay: timeout(None if delay == process.REPORT_SECONDS else delay))
    await server.start()
    await server.route()
    await asyncio.wait_for(server.next(Measured), 60)
    await server.call()
    report = (await asyncio.wait_for(server.next(Measured), 60)).report
    assert report.loads["/team/chat"].waiting == 1


async def test_an_ingress_with_a_client_ca_serves_only_callers_with_a_certificate(server, tmp_path):
    for role in ("-server", "-cli"):
        certificates.make(tmp_path / "tls", role)
    cert, key, ca = (
        certificates.server_options(tmp_path / "tls")[f"tls.{name}_file"] for name in ("cert", "key", "ca")
    )
    await server.start(cert_file=cert, key_file=key, client_ca_file=ca)
    await server.route()

    async def status_line():
        return await (await server.call(GET.replace(b"/team/chat/", b"/healthz"), ssl=trust)).readline()

    trust, own = ssl.create_default_context(cafile=ca), certificates.client_tls(tmp_path / "tls")
    (anonymous,) = await asyncio.gather(status_line(), return_exceptions=True)
    assert anonymous == b"" or isinstance(anonymous, OSError)
    trust.load_cert_chain(own.cert, own.key)
    assert b" 200 " in await status_line()


def test_the_log_has_an_errors_type_but_no_byte_of_the_request(tmp_path, monkeypatch, caplog):
    async def serve(config):
        logging.getLogger("aiohttp.server").error("Bearer secret", exc_info=ValueError("Bearer secret"))
        raise UserError("the port is in use")

    monkeypatch.setattr(entry, "detach", lambda: msgpack.encode(Config(str(tmp_path), "127.0.0.1", 0)))
    monkeypatch.setattr(entry, "_serve", serve)
    monkeypatch.setattr(entry, "calm_ingress", lambda: None)
    monkeypatch.setattr(entry, "RotatingFileHandler", lambda *_, **__: logging.NullHandler())
    monkeypatch.setattr(logging.getLogger("aiohttp.server"), "filters", [])
    with pytest.raises(SystemExit, match="the port is in use"):
        entry.main()
    assert [record.getMessage() for record in caplog.records] == ["a request from a caller failed"]
