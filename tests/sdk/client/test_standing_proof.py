"""When a caller with many connections asks for the owner's proof again."""

import socket
import threading
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from orch.common.owner import proof_of
from orch.sdk.client.base import TOKEN_HEADER
from orch.sdk.client.standing_proof import StandingProof
from orch.sdk.client.sync_client import Client
from tests.support.owner import OWNER, RAY_TOKEN
from tests.support.wait import wait_until


@pytest.fixture(autouse=True)
def owner(monkeypatch):
    monkeypatch.setenv("RAY_AUTH_TOKEN", RAY_TOKEN)


@contextmanager
def prover(secret, port=0):
    """Yields the server's port, and the connection of each proof. Those connections outlast the listener."""
    connections = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            connections.append(self.connection)
            proof = proof_of(secret, self.path.rpartition("=")[2]).encode()
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(proof), proof))

    with ThreadingHTTPServer(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_port, connections
        finally:
            server.shutdown()


def standing(port):
    return closing(StandingProof(Client(f"http://127.0.0.1:{port}")))


def test_one_proof_serves_until_its_connection_ends():
    with prover(OWNER) as (port, connections), standing(port) as proof:
        assert [proof.headers()[TOKEN_HEADER] for _ in range(3)] == [OWNER] * 3
        (connection,) = connections
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)
        wait_until(lambda: proof.headers()[TOKEN_HEADER] == OWNER and len(connections) == 2)


def test_the_next_listener_on_the_port_needs_its_own_proof():
    with prover(OWNER) as (port, _):
        proof = StandingProof(Client(f"http://127.0.0.1:{port}"))
        assert proof.headers()[TOKEN_HEADER] == OWNER
    with closing(proof), prover("of another cluster", port):
        assert TOKEN_HEADER not in proof.headers()
