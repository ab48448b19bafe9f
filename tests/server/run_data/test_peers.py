"""Nodes fetch from each other, through real ports and a real leader."""

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from random import Random

import msgspec
import pytest
from msgspec.structs import replace

from orch.common.run_data import wire
from orch.common.run_data.packing import unpack
from orch.common.run_data.transfer import THREADS, read_generation
from orch.core.run_data import protocol, swarm, tracker
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import Entry, chunks_of
from orch.core.run_data.protocol import Access, Announce
from orch.core.run_data.swarm import Swarm
from orch.core.run_data.tracker import Tracker, topic_of
from orch.model.run_data.stored import DataRecord
from orch.node.run_data.host.peers import requests
from orch.node.run_data.host.peers.node import PeerNode
from orch.node.run_data.tasks.shared_tree import SharedTree
from tests.support.store_world import MIB, noise
from tests.support.wait import wait_until

SHARD_BYTES = 2000
FILES = {"a": b"packed", "b": b"too", **{f"shard{n}": noise(SHARD_BYTES, n + 1) for n in range(20)}}


class Hosts:
    """Nodes without tasks, which write the job's generation into directories."""

    def __init__(self, world, root, stack):
        self.world, self.root, self.stack = world, root, stack
        world.store(FILES)
        self.remote = stack.enter_context(world.node())
        self.generation = self.remote.describe().generations[0]
        self.topic = topic_of(self.generation)
        self.entries = read_generation(self.remote, self.generation).entries
        self.from_store = Counter()
        self.may_load = lambda: True
        self.nodes = {}

    def call(self, method, request):
        return self.world.do(self.world.parts.server.rpc.call_server(1, method, request))

    def prepare(self, digests):
        pass

    def get(self, digest):
        wait_until(self.may_load, interval=0.05)
        self.from_store[digest] += 1
        return self.remote.get(digest)

    def tracked(self):
        return self.world.parts.server.run_data._tracker._topics.get(self.topic) or tracker._Topic()

    def fetch(self, name, directory="task"):
        if name not in self.nodes:
            node = PeerNode(name, self.call, ("127.0.0.1", 0))
            self.nodes[name] = self.stack.enter_context(closing(node))
        root = self.root / name / directory
        (root / "local/out").mkdir(parents=True)
        with self.nodes[name].sharing(self.topic, SharedTree(self.entries, root), self, lambda: None) as source:
            for entry, parts in unpack(source, self.entries):
                with (root / entry.path.decode()).open("wb", buffering=0) as file:
                    for part in parts:
                        file.write(part)
        assert not [name for name, data in FILES.items() if (root / "local/out" / name).read_bytes() != data]

    def hold(self, name):
        self.fetch(name)
        wait_until(lambda: name in self.tracked().holders)
        self.from_store.clear()
        return self.nodes[name]

    def copies(self):
        return self.from_store.total() / len(chunks_of(self.entries))


@pytest.fixture
def hosts(single, tmp_path, monkeypatch):
    monkeypatch.setattr("orch.common.run_data.packing.PACKED_BYTES", SHARD_BYTES)
    with ExitStack() as stack:
        yield Hosts(single, tmp_path / "hosts", stack)


def test_nodes_that_start_together_share_the_reads_from_the_store(hosts):
    def know_each_other():
        topics = [node._topics.get(hosts.topic) for node in list(hosts.nodes.values())]
        return hosts.from_store or [len(topic.swarm.view) for topic in topics if topic] == [6] * 6

    hosts.may_load = know_each_other
    with ThreadPoolExecutor(6) as pool:
        list(pool.map(hosts.fetch, [f"n{number}" for number in range(6)]))
    assert 1 <= hosts.copies() <= 2


def test_a_later_node_reads_only_changed_files_from_the_store(hosts):
    hosts.hold("first")
    files = hosts.root / "first/task/local/out"
    (files / "shard1").write_bytes(noise(SHARD_BYTES, 99))
    (files / "shard2").rename(hosts.root / "outside")
    (files / "shard2").symlink_to(hosts.root / "outside")
    hosts.fetch("second")
    assert hosts.from_store == {digest_of(FILES["shard1"]): 1, digest_of(FILES["shard2"]): 1}


def test_a_lone_fetch_keeps_few_chunks_in_memory_and_none_afterwards(hosts):
    node = hosts.stack.enter_context(closing(PeerNode("alone", hosts.call, ("127.0.0.1", 0))))
    with node.sharing(hosts.topic, SharedTree(hosts.entries), hosts, lambda: None) as source:
        most = max(len(source.unwritten) for _ in unpack(source, hosts.entries))
    assert (most <= THREADS + 1, len(source.unwritten)) == (True, 0)


def test_each_chunk_of_a_large_file_is_read_from_its_place(tmp_path):
    blocks = [bytes(CHUNK_BYTES), b"tail"]
    (tmp_path / "weights").write_bytes(b"".join(blocks))
    entry = Entry(b"weights", size=CHUNK_BYTES + 4, chunks=b"".join(map(digest_of, blocks)))
    tree = SharedTree([entry], tmp_path / "draft", tmp_path)
    assert [len(tree.read(digest_of(block))) for block in blocks] == [CHUNK_BYTES, 4]


def test_a_node_loads_each_chunk_once_for_all_of_its_tasks(hosts):
    hosts.nodes["one"] = hosts.stack.enter_context(closing(PeerNode("one", hosts.call, None)))
    hosts.may_load = lambda: hosts.from_store or len(hosts.nodes["one"]._topics[hosts.topic].fetches) == 3
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda directory: hosts.fetch("one", directory), "abc"))
    assert hosts.copies() == 1


@pytest.mark.parametrize(
    ("fault", "reason"),
    [("gone", "refused"), ("hung", "timed out"), ("slow", "too slow"), ("wrong", "other content"), ("pending", "")],
)
def test_the_store_replaces_a_bad_peer(hosts, monkeypatch, caplog, fault, reason):
    port = hosts.hold("bad")._port
    ended = threading.Event()
    hosts.stack.callback(ended.set)

    def respond(connection, topic, request):
        if fault == "wrong":
            connection.send(wire.Header(), b"other")
        elif fault == "pending":
            ended.wait(0.02)
            connection.send(wire.Header(error=requests.PENDING))
        elif fault == "slow":
            header = connection.cipher.encrypt(msgspec.msgpack.encode(wire.Header()))
            connection.socket.sendall(len(header).to_bytes(4) + header + MIB.to_bytes(4))
            while not ended.wait(0.01):
                connection.socket.sendall(b"x")
        else:
            ended.wait()

    monkeypatch.setattr(port, "_respond", respond)
    if fault == "gone":
        port.close()
    elif fault == "hung":
        monkeypatch.setattr(requests, "SILENT_SECONDS", 0.1)
    monkeypatch.setattr(swarm, "MAX_SECONDS", 0.1)
    monkeypatch.setattr(Swarm, "pending_timeout", 0.05)
    hosts.fetch("good")
    assert hosts.copies() == 1
    assert [reason in line for line in caplog.messages if "without node bad" in line] == [True] * bool(reason)


def test_a_leader_without_a_tracker_costs_nothing_but_the_peers(hosts):
    del hosts.world.parts.server.rpc.dispatcher.bindings[protocol.ANNOUNCE.name]
    hosts.fetch("one")
    assert hosts.copies() == 1


def test_a_ticket_opens_one_topic_on_one_node_for_a_while(hosts, monkeypatch):
    first = hosts.hold("first")
    hosts.hold("second")

    def ticket(topic):
        hosts.call(protocol.ANNOUNCE, Announce(node_id="first", host="", port=1, held=(topic,)))
        (view,) = hosts.call(protocol.ANNOUNCE, Announce(node_id="me", host="", port=1, fetching=(topic,))).views
        return next(Access(ticket=peer.ticket, key=peer.key) for peer in view if peer.node_id == "first")

    def read(node, access):
        connection = wire.connect(("127.0.0.1", node._port.number), access)
        with connection.socket:
            connection.send(wire.Header(digest_of(FILES["shard1"])))
            connection.receive_header()
            return connection.receive_body()

    own = ticket(hosts.topic)
    foreign = ticket(topic_of(replace(record, space="9-team") for record in hosts.generation))
    assert (len(read(first, own)), len(read(first, foreign))) == (SHARD_BYTES, 0)
    monkeypatch.setattr(tracker, "TICKET_SECONDS", -60)
    rejected = [(hosts.nodes["second"], own), (first, replace(own, key=foreign.key)), (first, ticket(hosts.topic))]
    for node, access in rejected:
        with pytest.raises(OSError):
            read(node, access)


def test_hundreds_of_nodes_have_small_views_and_one_reader_of_the_store():
    leader = Tracker(b"secret")
    topic = topic_of([DataRecord(name="")])
    swarms = {f"n{number}": Swarm(f"n{number}") for number in range(200)}
    announcements = [Announce(node_id=name, host="", port=1, fetching=(topic,)) for name in swarms]
    for request in (*announcements, *announcements):
        (swarms[request.node_id].view,) = leader.announce(request, 0).views
    assert max(len(one.view) for one in swarms.values()) == 2 * tracker.COHORT
    digest = Random(0).randbytes(32)
    asks = {name: one.next_ask(digest, (), 0) for name, one in swarms.items()}
    parents = {name: ask.peer.node_id for name, ask in asks.items() if ask and ask.awaits_turn}
    assert len(parents) == 199
    for name in swarms:
        for _ in range(15):
            name = parents.get(name, name)
        assert name not in parents
    leader.announce(Announce(node_id="late", host="", port=1), 1000)
    assert not leader._nodes and not leader._topics


def test_a_node_behind_a_firewall_soon_stops_trying_the_nodes_of_a_large_cluster():
    leader, node = Tracker(b"secret"), Swarm("new")
    topic = topic_of([DataRecord(name="")])
    for number in range(200):
        leader.announce(Announce(node_id=f"n{number}", host="", port=1, held=(topic,)), 0)

    def next_ask(now):
        (node.view,) = leader.announce(Announce(node_id="new", host="", port=1, fetching=(topic,)), now).views
        return node.next_ask(b"chunk", (), now)

    now = 0
    while ask := next_ask(now):
        now += wire.CONNECT_SECONDS
        node.shun(ask.peer.node_id, swarm.Failure.GONE, now)
    assert now <= 20
    assert next_ask(now + swarm.SHUNNED_SECONDS[swarm.Failure.GONE])
