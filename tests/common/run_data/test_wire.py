"""Frames and links, against a port that echoes."""

import hmac
import socket
import socketserver
import threading
from contextlib import closing, suppress
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from orch.common.run_data import wire
from orch.common.run_data.wire import Connection, Header, Link, TooSlow, Unreachable
from orch.core.run_data.protocol import Access, Peer
from orch.core.run_data.swarm import Ask
from orch.model.errors import NotFound, Unavailable
from orch.node.run_data.host.peers.requests import Requests


class Echo(socketserver.BaseRequestHandler):
    def handle(self):
        self.server.accepted.append(self.request)
        with suppress(OSError):
            connection = wire.return_greeting(self.request, wire.receive_greeting(self.request)[0], b"key")
            self.request.settimeout(None)
            while (header := connection.receive_header()).digest != b"hang up":
                connection.send(header, connection.receive_body() or header.digest)


class Port(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Echo)
        self.accepted, self.tickets, self.key, self.now = [], 0, b"key", 1000.0

    def ticket(self):
        self.tickets += 1
        return Access(host="127.0.0.1", port=self.server_address[1], key=self.key, seconds=600)


@pytest.fixture
def port(monkeypatch):
    with Port() as server:
        monkeypatch.setattr(wire, "time", SimpleNamespace(monotonic=lambda: server.now))
        threading.Thread(target=server.serve_forever, args=(0.005,)).start()
        yield server
        server.shutdown()


@pytest.fixture
def link(port):
    with closing(Link(port.ticket)) as opened:
        yield opened


@pytest.fixture
def ends():
    near, far = socket.socketpair()
    with near, far:
        yield Connection(near, b"key", b"", is_server=False), Connection(far, b"key", b"", is_server=True)


def test_a_ticket_is_renewed_after_half_of_its_time(port, link):
    for seconds, tickets in ((0, 1), (299, 1), (1, 2), (301, 3)):
        port.now += seconds
        link.access()
        assert port.tickets == tickets


def test_a_connection_is_used_again_unless_idle_for_long(port, link):
    for seconds, connections in ((0, 1), (wire.IDLE_SECONDS - 1, 1), (wire.IDLE_SECONDS, 2), (1000, 3)):
        port.now += seconds
        assert (link.exchange(Header(), b"x"), len(port.accepted)) == (b"x", connections)


def test_a_broken_connection_is_replaced_once(port, link):
    with pytest.raises(NotFound, match="no chunk"):
        link.exchange(Header(error="NotFound", message="no chunk"))
    port.accepted[0].shutdown(socket.SHUT_RDWR)
    assert link.exchange(Header(), b"x") == b"x"
    with pytest.raises(Unavailable, match="interrupted"):
        link.exchange(Header(b"hang up"))
    link.access()
    assert (len(port.accepted), port.tickets) == (3, 2)


def test_a_port_that_fails_with_two_tickets_is_left_alone_for_a_while(port, link):
    port.key = b"wrong"
    with pytest.raises(Unreachable, match=f"127.0.0.1:{port.server_address[1]}: a frame failed authentication"):
        link.exchange(Header())
    port.key = b"key"
    port.now += wire.UNREACHABLE_SECONDS - 1
    with pytest.raises(Unreachable):
        link.exchange(Header())
    assert port.tickets == 2
    port.now += 1
    assert link.exchange(Header(), b"x") == b"x"


def test_a_request_to_a_peer_is_repeated_after_a_broken_connection_but_not_after_a_timeout(port):
    ask = Ask(Peer(node_id="a", host="127.0.0.1", port=port.server_address[1], key=b"key"))
    with closing(Requests()) as requests:
        assert requests.send(ask, b"1", lambda _: False)[:2] == (b"1", False)
        port.accepted[0].shutdown(socket.SHUT_RDWR)
        assert 0 <= requests.send(ask, b"2", lambda seconds: seconds > 60).seconds < 60
        with pytest.raises(TooSlow):
            requests.send(ask, b"3", lambda _: True)
        assert len(port.accepted) == 2
        with pytest.raises(ConnectionError):
            requests.send(ask, b"hang up", lambda _: False)


def test_a_body_has_a_limit(ends):
    caller, server = ends
    for body in (b"123", b"1234"):
        caller.send(Header(), body)
    assert (server.receive_header(), server.receive_body(3), server.receive_header()) == (Header(), b"123", Header())
    with pytest.raises(ConnectionError, match="too long"):
        server.receive_body(3)


def test_a_frame_cannot_be_reflected_to_its_sender(ends):
    caller, server = ends
    caller.send(Header())
    server.socket.sendall(server.socket.recv(4096))
    with pytest.raises(ConnectionError, match="failed authentication"):
        caller.receive_header()


@pytest.mark.parametrize("received", [0, 5, 30])
def test_a_greeting_is_read_to_its_end_and_no_further(ends, received):
    caller, server = ends
    greeting = b"\x00orch-chunks/1\r\n\r\n" + b"s" * 16 + b"\x00\x06ticket"
    caller.socket.sendall(greeting[received:] + b"next")
    assert wire.receive_greeting(server.socket, greeting[:received]) == (b"s" * 16, b"ticket")
    assert server.socket.recv(9) == b"next"
    for other in (bytes(99), b"G" + bytes(99)):
        with pytest.raises(ConnectionError):
            wire.receive_greeting(server.socket, other)


@pytest.mark.parametrize(("header", "is_valid"), [(b"\x80", True), (b"\xc1", False), (b"\x81\xa5error\xa1\xff", False)])
def test_frames_keep_their_form_and_a_malformed_header_ends_the_connection(ends, header, is_valid):
    caller, server = ends
    frame = AESGCM(hmac.digest(b"key", b"up", "sha256")).encrypt(bytes(12), header, None)
    caller.socket.sendall(len(frame).to_bytes(4) + frame)
    if is_valid:
        assert server.receive_header() == Header(awaits_turn=False)
    else:
        with pytest.raises(ConnectionError, match="malformed"):
            server.receive_header()


def test_a_link_falls_back_to_another_address_and_sends_without_delay(port):
    with closing(Link(lambda: Access(key=b"key"), [port.server_address])) as link:
        assert link.exchange(Header(), b"x") == b"x"
        assert port.accepted[0].getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


def test_the_whole_greeting_has_one_deadline(ends, monkeypatch):
    caller, server = ends
    monkeypatch.setattr(wire, "time", SimpleNamespace(monotonic=iter([1000, 1001, 1002, 1099]).__next__))
    caller.socket.sendall(wire.PREFACE + bytes(wire.SALT_BYTES))
    with pytest.raises(BlockingIOError):
        wire.receive_greeting(server.socket)


def test_a_late_transfer_ends_within_a_frame_in_both_directions(ends):
    caller, server = ends
    caller.send(Header())
    server.is_late = iter([False, True]).__next__  # after the frame's length
    caller.is_late = lambda: True
    for transfer in (server.receive_header, lambda: caller.send(Header(), b"body")):
        with pytest.raises(TooSlow):
            transfer()


def test_a_port_listens_in_the_family_of_its_address(monkeypatch):
    monkeypatch.setattr(socket, "create_server", lambda _, family, backlog: (family, backlog))
    assert [wire.listen((host, 0), 7) for host in ("::1", "127.0.0.1")] == [(socket.AF_INET6, 7), (socket.AF_INET, 7)]
