"""Who hears which events, and from where on."""

from __future__ import annotations

import asyncio
import json
import socket
import urllib.parse
from pathlib import Path

import msgspec
import pytest

from orch.api.endpoints.event_stream import KEPT, PAUSE, Batch, Hub, Subscription, hub_of, is_wanted, read_topics
from orch.api.server.http import serve
from orch.api.server.node_proxy import unframed
from orch.client.sync_client import Client
from orch.model.alloc import Allocation
from orch.model.command import Event
from orch.model.errors import BadRequest
from tests.support.cluster import local_cluster, until

EVENT = Event(
    index=7,
    topic="Allocation",
    type="AllocationUpdated",
    key="a1",
    namespace="prod",
    filter_keys=("web", "d1"),
    payload=Allocation(id="a1"),
)
WISH = Subscription(read_topics(()), "*")
FIRST, LAST = 100_001, 101_500


@pytest.mark.parametrize(
    ("topics", "namespace", "wanted"),
    [
        ((), "prod", True),
        (("*",), "*", True),
        (("Allocation",), "prod", True),
        (("Allocation:a1",), "prod", True),
        (("Allocation:web",), "prod", True),
        (("*:web",), "prod", True),
        (("Allocation:other", "Allocation:d1"), "prod", True),
        (("Allocation:other",), "prod", False),
        (("Job",), "prod", False),
        (("Allocation",), "default", False),
    ],
)
def test_a_listener_gets_its_topics_keys_and_namespace(topics: tuple[str, ...], namespace: str, wanted: bool) -> None:
    assert is_wanted(EVENT, Subscription(read_topics(topics), namespace)) is wanted


def test_a_topic_with_two_keys_is_refused() -> None:
    with pytest.raises(BadRequest, match="Invalid key value pair for topic, topic: a:b:c"):
        read_topics(("a:b:c",))


def heard(hub: Hub, place: Batch) -> list[int]:
    """The indexes that follow a place."""
    found = []
    while place.next is not None and place.serial < hub.told.serial:
        place = place.next
        found.append(place.index)
    return found


async def test_listeners_begin_where_they_ask_and_miss_nothing_after_that() -> None:
    hub, lines = Hub(), list[bytes]()
    for index in range(1, KEPT + 50):
        hub.hear(index, (EVENT,))
    hub.hear(10_000, ())
    assert heard(hub, hub.start(0)) == list(range(50, 150))
    assert heard(hub, hub.start(140)) == list(range(140, 150))
    following = asyncio.create_task(hub.follow(hub.start(20_000), WISH, lambda text: bool(lines.append(text))))
    await asyncio.sleep(0)
    hub.hear(20_001, (EVENT,))
    assert (await following).index == 20_001
    assert [unframed(line)[:14] for line in lines] == [b'{"Index":20001']


async def test_listeners_who_keep_up_share_one_text() -> None:
    hub, texts = Hub(), (list[bytes](), list[bytes]())
    following = [
        asyncio.create_task(hub.follow(hub.start(9), WISH, lambda text, into=into: into.append(text) or True))
        for into in texts
    ]
    await asyncio.sleep(0)
    for index in range(1, 4):
        hub.hear(index, (EVENT,))
        await asyncio.sleep(0)
    await until(lambda: len(texts[0]) == 2)
    hub.close()
    await asyncio.gather(*following)
    assert [unframed(text).count(b"\n") for text in texts[0]] == [1, 2], "what follows the first is told together"
    assert all(one is other for one, other in zip(*texts, strict=True))


async def test_the_second_news_after_a_quiet_moment_does_not_wait_for_more() -> None:
    """Whoever submits a job hears first that it is stored, and soon after that it is placed."""
    hub, told = Hub(), list[int]()
    hub.hear(1, (EVENT,))
    await asyncio.sleep(0)
    hub.hear(2, (EVENT,))
    asyncio.get_running_loop().call_later(PAUSE / 2, lambda: told.append(hub.told.index))
    await until(lambda: told)
    assert told == [2]


async def test_everybody_hears_each_event_once_however_slowly_he_reads(tmp_path: Path) -> None:
    """Who cannot follow goes on alone, and comes back to the others; nothing is lost or told twice on the way."""
    async with local_cluster(tmp_path, nodes=0, http=True) as cluster:
        hub, port = hub_of(cluster.server), int(cluster.address.rpartition(":")[2])
        large = msgspec.structs.replace(EVENT, topic="Large", payload={"Text": "x" * 20_000})

        async def listen(pause: float) -> list[int]:
            reader, writer = await asyncio.open_connection("127.0.0.1", port, limit=1 << 16)
            writer.write(b"GET /v1/event/stream?topic=Large&namespace=* HTTP/1.0\r\nHost: x\r\n\r\n")
            await reader.readuntil(b"{}\n")
            ready.append(pause)
            indexes = []
            while not indexes or indexes[-1] < LAST:
                line = await reader.readuntil(b"\n")
                indexes += [json.loads(line)["Index"]] if line != b"{}\n" else []
                await asyncio.sleep(pause)
            writer.close()
            return indexes

        ready: list[float] = []
        listening = [asyncio.create_task(listen(pause)) for pause in (0, 0, 0.001, 0.002)]
        await until(lambda: len(ready) == len(listening))
        for index in range(FIRST, LAST + 1):
            hub.hear(index, (large,))
            if index % 50 == 0:
                await asyncio.sleep(0.001)
        for indexes in await asyncio.gather(*listening):
            assert indexes == list(range(FIRST, LAST + 1))


@pytest.mark.parametrize("version", ["1.1", "1.0"])
def test_events_arrive_whole_over_each_version_of_http(address: str, version: str) -> None:
    """Version 1.0 knows no parts with lengths of their own."""
    place = urllib.parse.urlsplit(address)
    with socket.create_connection((str(place.hostname), place.port or 0), timeout=30) as listener:
        listener.sendall(f"GET /v1/event/stream?topic=NodePool HTTP/{version}\r\nHost: x\r\n\r\n".encode())
        heard = listener.recv(65536)
        while b"{}\n" not in heard:
            heard += listener.recv(65536)
        Client(address).put("/v1/node/pool/heard", {"Name": "heard", "Description": version})
        while b"NodePoolUpserted" not in heard or not heard.rstrip().endswith(b"]}"):
            heard += listener.recv(65536)
    lines = heard.partition(b"\r\n\r\n")[2].split(b"\r\n")
    assert (len(lines) > 2) == (version == "1.1")
    if version == "1.1":
        assert int(lines[-3], 16) == len(lines[-2])


async def test_streams_work_after_the_api_failed_to_bind_a_port(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, http=True) as cluster:
        port = int(cluster.address.rpartition(":")[2])
        with pytest.raises(OSError):
            await serve(cluster.server, "127.0.0.1", port)
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET /v1/event/stream?topic=NodePool HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        await reader.readuntil(b"{}\n")
        await asyncio.to_thread(Client(cluster.address).put, "/v1/node/pools", {"Name": "after-the-conflict"})
        await asyncio.wait_for(reader.readuntil(b"after-the-conflict"), 60)
        writer.close()


async def test_listeners_are_sent_home_when_the_server_stops(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, http=True) as cluster:
        port = int(cluster.address.rpartition(":")[2])
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET /v1/event/stream HTTP/1.1\r\nHost: x\r\n\r\n")
        await reader.readuntil(b"{}\n")
    rest = await asyncio.wait_for(reader.read(), 10)
    writer.close()
    assert rest.endswith(b"0\r\n\r\n"), "the answer ends in order, not in the middle"
