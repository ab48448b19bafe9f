"""A node's port, and a fetch that asks such a port."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from types import SimpleNamespace

import pytest

from orch.common.run_data import wire
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.protocol import Access, Peer
from orch.core.run_data.swarm import Ask, Failure
from orch.model.errors import Unavailable
from orch.node.run_data.host.peers import port as ports
from orch.node.run_data.host.peers.port import Admission
from orch.node.run_data.host.peers.requests import Requests
from orch.node.run_data.host.peers.topic import Fetch, Topic
from tests.support.memory_store import Memory
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until

CONTENT = b"content"
DIGEST = digest_of(CONTENT)


class Holder:
    """A node with one chunk. Its ticket expires at the time 1000."""

    def __init__(self):
        self.now, self.files, self.topic = 1000, {DIGEST: CONTENT}, Topic("holder")
        self.topic.add_tree(SimpleNamespace(read=self.files.get))
        self.port = ports.Port(("127.0.0.1", 0), {b"ticket": Admission(self.topic, b"key", 1000)}.get)
        self.peer = Peer(node_id="0123456789", host="127.0.0.1", port=self.port.number, ticket=b"ticket", key=b"key")
        self.requests = Requests()

    def ask(self, digest=DIGEST, **how):
        return self.requests.send(Ask(self.peer, **how), digest, lambda _: False)[:2]


@pytest.fixture
def holder(monkeypatch):
    made = Holder()
    monkeypatch.setattr(ports, "PENDING_SECONDS", 0.001)
    monkeypatch.setattr(ports, "time", SimpleNamespace(monotonic=lambda: made.now, sleep=time.sleep))
    with closing(made.port), closing(made.requests):
        yield made


@pytest.fixture
def topic(holder):
    own = Topic("own")
    own.see((Peer(node_id="own", cohort=0), holder.peer))
    with closing(own.requests):
        yield own


def fetch_of(topic, store=None, check=lambda: None):
    fetch = Fetch(topic, store or Memory({DIGEST: b"from the store"}), check, lambda: None)
    topic.fetches.append(fetch)
    return fetch


def test_a_port_has_lacks_or_expects_a_chunk(holder):
    holder.topic.loading.add(b"later")
    assert [holder.ask(digest) for digest in (DIGEST, b"other", b"later")] == [
        (CONTENT, False),
        (b"", False),
        (b"", True),
    ]
    assert holder.ask(b"later", awaits_turn=False) == (b"", False)


@pytest.mark.parametrize("end", ["expiry", "close"])
def test_an_open_connection_ends_with_the_ticket_or_the_port(holder, end):
    assert holder.ask()[0] == CONTENT
    if end == "expiry":
        holder.now += 1
    else:
        holder.port.close()
    with pytest.raises(ConnectionError):
        holder.ask()


def test_a_port_limits_its_connections_and_takes_no_body(holder, monkeypatch):
    monkeypatch.setattr(ports, "MAX_CONNECTIONS", 1)
    first = wire.connect(("127.0.0.1", holder.port.number), Access(ticket=b"ticket", key=b"key"))
    with first.socket:
        with pytest.raises(ConnectionError):
            holder.ask()
        with pytest.raises(ConnectionError):
            first.send(wire.Header(DIGEST), b"1")
            first.receive_header()
    assert holder.ask()[0] == CONTENT


def test_no_thread_of_a_port_keeps_the_agent_alive(holder):
    holder.ask()
    assert {thread.daemon for thread in threading.enumerate() if thread.name.startswith("orch-peer")} == {True}


def test_a_fetch_asks_again_while_the_peer_expects_the_chunk(holder, topic, monkeypatch):
    expected = [False, True, True]
    monkeypatch.setattr(holder.topic, "await_chunk", lambda *_, **__: expected.pop())
    assert (fetch_of(topic).get(DIGEST), expected) == (CONTENT, [])


@pytest.mark.parametrize("failure", [None, *Failure])
def test_a_peer_is_shunned_for_its_kind_of_failure_but_not_for_lacking_a_chunk(
    holder, topic, monkeypatch, caplog, failure
):
    holder.files[DIGEST] = failure and b"wrong"
    if failure is Failure.SLOW:
        topic.swarm.transfer_timeout = -1
    elif failure is Failure.GONE:
        holder.port.close()
    shunned = calls_of(monkeypatch, topic.swarm, "shun")
    assert fetch_of(topic).get(DIGEST) == b"from the store"
    assert (
        [call[1] for call in shunned] == [failure] * caplog.text.count("node 01234567 at") == [failure] * bool(failure)
    )
    assert (f"chunk {DIGEST.hex()[:16]}\n" in caplog.text) == (failure is Failure.WRONG)


@pytest.mark.parametrize(("full_size", "is_held", "timed"), [(7, True, [False]), (8, True, []), (8, False, [True])])
def test_reads_from_the_store_and_whole_chunks_from_peers_are_timed(
    holder, topic, monkeypatch, full_size, is_held, timed
):
    monkeypatch.setattr("orch.core.run_data.chunks.CHUNK_BYTES", full_size)
    holder.files[DIGEST], times = CONTENT * is_held, {}
    monkeypatch.setattr(
        topic.swarm, "note_transfer", lambda seconds, is_from_store: times.update({is_from_store: seconds})
    )
    began = time.monotonic()
    fetch_of(topic).get(DIGEST)
    assert list(times) == timed and 0 <= sum(times.values()) <= time.monotonic() - began


def test_a_fetch_that_has_ended_stops_waiting(topic, monkeypatch):
    monkeypatch.setattr("orch.node.run_data.host.peers.topic.CHECK_SECONDS", 0)
    fetch = fetch_of(topic, check=lambda: fetch.end())
    topic.loading.add(DIGEST)
    with pytest.raises(Unavailable, match="the fetch has ended"):
        fetch.get(DIGEST)


def test_chunks_wait_for_the_store_in_order_and_ask_a_node_that_arrives_meanwhile(holder, topic, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.swarm.STORE_REQUESTS", 1)
    store, view = Memory({b"a": b"1", b"b": b"2"}), topic.swarm.view
    reads, fetch = calls_of(monkeypatch, store, "get"), fetch_of(topic, store)
    topic.see(view[:1])
    fetch.prepare([DIGEST, b"a", b"b"])
    topic.in_store.add(b"busy")
    with ThreadPoolExecutor(3) as pool:
        try:
            *others, held = (pool.submit(fetch.get, digest) for digest in (b"b", b"a", DIGEST))
            wait_until(lambda: len(topic.store_queue) == 3)
            responses = calls_of(monkeypatch, topic.swarm, "note_response")
            topic.see(view)
            assert held.result(60) == CONTENT
            wait_until(lambda: len(responses) == 3 and len(topic.store_queue) == 2)
            topic.in_store.clear()
            topic.see(view)
            assert ([one.result(60) for one in others], reads) == ([b"2", b"1"], [(b"a",), (b"b",)])
        finally:
            fetch.end()


def test_a_port_that_sends_its_most_chunks_says_pending_until_a_send_has_ended_or_failed(holder, monkeypatch):
    def find(digest):
        if digest == b"fails":
            meanwhile.append(holder.ask())
            raise OSError("unreadable")
        return CONTENT

    meanwhile = []
    monkeypatch.setattr(holder.port, "_sends", threading.Semaphore(1))
    monkeypatch.setattr(holder.topic, "find", find)
    with pytest.raises(ConnectionError):
        holder.ask(b"fails")
    assert meanwhile == [(b"", True)]
    for _ in range(2):
        assert holder.ask() == (CONTENT, False)


def test_an_expired_ticket_gets_no_greeting(holder):
    holder.now += 1
    with pytest.raises(ConnectionError):
        wire.connect(("127.0.0.1", holder.port.number), Access(ticket=b"ticket", key=b"key"))


def test_a_chunk_that_arrives_after_the_end_of_its_fetch_leaves_no_connection_open(holder, topic, monkeypatch):
    fetch = fetch_of(topic)
    monkeypatch.setattr(topic.swarm, "note_response", fetch.end)
    assert fetch.get(DIGEST) == CONTENT
    wait_until(lambda: not holder.port._connections, timeout=10)
