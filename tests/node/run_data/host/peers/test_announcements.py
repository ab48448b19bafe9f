"""When a node announces its topics, and whose tickets the node accepts."""

import threading
from concurrent.futures import CancelledError, ThreadPoolExecutor
from contextlib import closing, suppress
from types import SimpleNamespace

import pytest

from orch.common.run_data import wire
from orch.core.run_data.protocol import Access
from orch.core.run_data.tracker import Tracker
from orch.model.errors import Unavailable
from orch.node.run_data.host.peers import node as nodes
from tests.support.memory_store import Memory
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until

TREE = SimpleNamespace(exists=lambda: True, read=lambda _: None)


class Leader:
    """Its clock is far from the node's clock."""

    def __init__(self):
        self.tracker, self.requests, self.threads, self.error = Tracker(b"first"), [], set(), None

    def __call__(self, _, request):
        self.threads.add(threading.current_thread())
        try:
            if self.error:
                raise self.error
            self.response = self.tracker.announce(request, -(10.0**9))
            return self.response
        finally:
            self.requests.append(request)

    def await_announcements(self):
        count = len(self.requests)
        wait_until(lambda: len(self.requests) > count + 2)


@pytest.fixture
def leader(monkeypatch):
    monkeypatch.setattr(nodes, "FIRST_SECONDS", 0.002)
    monkeypatch.setattr(nodes, "FETCHING_SECONDS", 0.002)
    monkeypatch.setattr(nodes, "HOLDING_SECONDS", 3600)
    return Leader()


@pytest.fixture
def node(leader):
    with closing(nodes.PeerNode("own", leader, ("127.0.0.1", 0))) as opened:
        yield opened


def is_admitted(peer):
    with (
        suppress(ConnectionError),
        wire.connect((peer.host, peer.port), Access(ticket=peer.ticket, key=peer.key)).socket,
    ):
        return True
    return False


def test_the_tickets_of_the_last_two_leaders_open_the_port(leader, node):
    tickets = []
    with node.sharing(b"t", TREE, Memory(), lambda: None) as source:
        source.prepare([b"d"])
        for secret in (b"a", b"b", b"c"):
            leader.tracker = Tracker(secret)
            leader.await_announcements()
            tickets += leader.response.views[0]
        assert list(map(is_admitted, tickets)) == [False, True, True]


@pytest.mark.parametrize("error", [Unavailable("no leader"), RuntimeError(), CancelledError()])
def test_one_thread_announces_through_failures_until_the_node_closes(leader, node, error):
    leader.error = error
    with node.sharing(b"t", TREE, Memory(), lambda: None) as source:
        source.prepare([b"d"])
        leader.await_announcements()
    wait_until(lambda: not leader.requests[-1].fetching)
    (thread,) = leader.threads
    node.close()
    wait_until(lambda: not thread.is_alive())
    assert thread.daemon and sum(not request.fetching for request in leader.requests) == 1


def test_the_thread_ends_with_the_last_topic_and_returns_with_the_next_topic(leader, node):
    for count in (1, 2):
        with suppress(InterruptedError), node.sharing(b"t", TREE, Memory(), lambda: None) as source:
            source.prepare([b"d"])
            leader.await_announcements()
            raise InterruptedError
        wait_until(lambda: not any(thread.is_alive() for thread in leader.threads))
        assert len(leader.threads) == count


def test_a_ticket_that_overtakes_the_leaders_response_waits_for_its_secret(leader, monkeypatch):
    def control(method, request):
        response = leader(method, request)
        if not admitted:
            admitted.append(pool.submit(is_admitted, response.views[0][0]))
            wait_until(lambda: tickets_read)
        return response

    monkeypatch.setattr(nodes, "SECRET_SECONDS", 60)
    admitted, tickets_read = [], calls_of(monkeypatch, nodes.PeerNode, "_admit")
    with (
        ThreadPoolExecutor(1) as pool,
        closing(nodes.PeerNode("own", control, ("127.0.0.1", 0))) as node,
        node.sharing(b"t", TREE, Memory(), lambda: None) as source,
    ):
        source.prepare([b"d"])
        assert wait_until(lambda: admitted)[0].result()


def test_the_end_of_the_last_fetch_releases_waiting_peers_and_forgets_the_view(leader, node, monkeypatch):
    with ThreadPoolExecutor(1) as pool:
        with node.sharing(b"t", TREE, Memory(), lambda: None) as source:
            source.prepare([b"d"])
            topic = node._topics[b"t"]
            closed = calls_of(monkeypatch, topic.requests, "close")
            wait_until(lambda: topic.swarm.view)
            with node.sharing(b"t", TREE, Memory(), lambda: None):
                pass
            assert (topic.has_view, closed) == (True, [])
            monkeypatch.setattr(topic, "see", lambda _: None)  # a late response would bring the view back
            leader.await_announcements()
            is_expected = pool.submit(topic.await_chunk, b"d", 20, awaits_turn=True)
            wait_until(lambda: topic._awaited)
        assert (is_expected.result(), topic.has_view, topic.swarm.view, closed) == (False, False, (), [()])


def test_a_closed_node_fetches_alone_and_keeps_no_topic(leader, node):
    for _ in range(2):
        with node.sharing(b"t", TREE, Memory(), lambda: None) as source:
            source.prepare([b"d"])
            node.close()
        assert node._topics == {}
