"""What a node that is fetching offers to its peers."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from types import SimpleNamespace

import pytest

from orch.common.run_data.transfer import THREADS
from orch.core.run_data.protocol import WINDOW, Peer
from orch.model.errors import DataLost
from orch.node.run_data.host.peers.topic import Fetch, Topic
from tests.support.memory_store import Memory
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until


def fetching(store):
    topic = Topic("own")
    fetch = Fetch(topic, store, lambda: None, lambda: topic.see(None))
    topic.fetches.append(fetch)
    return topic, fetch, fetch.prepare([b"a", b"b"])


def expected(topic, digest):
    return [topic.await_chunk(digest, 0, awaits_turn=awaits_turn) for awaits_turn in (True, False)]


def test_a_peer_waits_for_a_turn_or_for_the_store_until_the_chunk_has_arrived_or_failed():
    class Store(Memory):
        def get(self, digest):
            assert expected(topic, digest) == [True, True]
            return super().get(digest)

    topic, fetch, _ = fetching(Store({b"a": b"content"}))
    assert (expected(topic, b"a"), expected(topic, b"other")) == ([True, False], [False, False])
    assert fetch.get(b"a") == topic.find(b"a") == b"content"
    with pytest.raises(DataLost):
        fetch.get(b"b")
    assert expected(topic, b"a") == expected(topic, b"b") == [False, False]
    fetch.end()
    assert fetch.get(b"a") and topic.find(b"a") is None


def test_the_window_widens_with_a_second_fetcher_and_outlasts_a_failed_announcement():
    topic, _, window = fetching(Memory())
    assert topic.has_view and window() == THREADS
    for view in ((Peer(node_id="own", cohort=0), Peer(node_id="other", cohort=0)), None):
        topic.see(view)
        assert window() == WINDOW


def test_a_fetch_without_chunks_announces_nothing():
    assert Fetch(Topic("own"), Memory(), None, lambda: pytest.fail("an announcement")).prepare([]) is None


def test_a_peer_does_not_wait_for_a_second_fetch_of_a_chunk_that_is_in_memory():
    topic, fetch, _ = fetching(Memory({b"a": b"content"}))
    fetch.get(b"a")
    topic.loading.add(b"a")
    assert expected(topic, b"a") == [False, False]


def test_a_topic_reads_from_its_four_newest_trees_before_the_store():
    topic, fetch, _ = fetching(Memory())
    for name in (b"1", b"2", b"3", b"4", b"5"):
        topic.add_tree(SimpleNamespace(read={name: name, b"a": name}.get))
    assert (topic.find(b"1"), topic.find(b"2"), fetch.get(b"a")) == (None, b"2", b"5")


def test_the_store_learns_the_order_of_the_chunks(monkeypatch):
    store = Memory()
    prepared = calls_of(monkeypatch, store, "prepare")
    fetching(store)
    assert prepared == [([b"a", b"b"],)]


@pytest.mark.parametrize("digest", [b"a", b"b"], ids=["arrival", "failure"])
def test_a_waiting_peer_is_woken_at_a_chunks(digest):
    topic, fetch, _ = fetching(Memory({b"a": b"content"}))
    with ThreadPoolExecutor(1) as pool:
        is_expected = pool.submit(topic.await_chunk, digest, 20, awaits_turn=True)
        wait_until(lambda: topic._awaited)
        with suppress(DataLost):
            fetch.get(digest)
        assert not is_expected.result()
