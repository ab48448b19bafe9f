"""A replica with its real relay. The replica's task is a mock, and its program is a web server of the test."""

import socket
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from orch.model.serving.endpoints import PROGRAM_PORT, RELAY_PORT, relay_key
from orch.model.spec.intake.endpoints import port_of
from orch.model.values import HOUR, MILLISECOND
from orch.node.alloc_hooks import endpoint
from orch.node.serving.relay import wire
from orch.node.serving.relay.wire import Order, State
from tests.node.mock_node import messages, mock_job, outcome
from tests.node.mock_node import node as node
from tests.support.wait import TIMEOUT, wait_until


class Program(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.paths.append(self.path)
        self.send_response_only(self.server.status)
        self.end_headers()


class Replica:
    def __init__(self, node, delay=0, **settings):
        wanted = mock_job(
            type="service",
            orch={"Endpoint": {"Check": "/ready", "StartTimeout": HOUR, **settings}},
            Networks=[{"DynamicPorts": [{"Label": RELAY_PORT}, {"Label": PROGRAM_PORT}]}],
            Update={"MinHealthyTime": 1, "HealthyDeadline": HOUR, "HealthCheck": "checks"},
            ShutdownDelay=delay,
        )
        self.alloc = node.submit(wanted, deployment_id="release")
        self.runner = node.client.runner(self.alloc.id)
        self.address = ("127.0.0.1", port_of(self.alloc, RELAY_PORT).value)
        self.key = relay_key(node.client.secret_id, self.alloc.id)

    def state(self):
        """None if no relay responds."""
        with suppress(OSError):
            return wire.ask(self.address, self.key, Order.WATCH, TIMEOUT)
        return None

    def is_healthy(self):
        status = self.runner.report().deployment_status
        return status is not None and status.healthy

    @contextmanager
    def program(self, status=200):
        wait_until(self.runner.running_tasks, "the task")
        with ThreadingHTTPServer(("127.0.0.1", port_of(self.alloc, PROGRAM_PORT).value), Program) as server:
            server.status, server.paths = status, []
            threading.Thread(target=server.serve_forever, args=(0.01,)).start()
            try:
                yield server
            finally:
                server.shutdown()


@pytest.fixture(autouse=True)
def quick_polls(monkeypatch):
    monkeypatch.setattr(endpoint, "POLL_READY", 10 * MILLISECOND)
    monkeypatch.setattr(endpoint, "POLL_UNREADY", 10 * MILLISECOND)


def test_a_replica_is_healthy_once_its_check_passes_and_stops_after_its_last_request(node):
    replica = Replica(node, delay=HOUR)
    with replica.program(status=503) as program:
        wait_until(lambda: len(program.paths) > 1, "two checks")
        assert (set(program.paths), replica.is_healthy()) == ({"/ready"}, False)
        program.status = 200
        wait_until(replica.is_healthy, "the replica's health")
        with socket.create_connection(replica.address) as request:
            request.sendall(wire.greeting(replica.key, Order.CONNECT))
            assert wire.state_in(request.recv(wire.GREETING_BYTES), replica.key) is State.READY
            node.stop(replica.alloc)
            wait_until(lambda: replica.runner._hooks._endpoint.status == "failure", "a poll during the stop")
            assert (replica.state(), replica.runner.state.is_delayed) == (State.BUSY, True)
        assert outcome(replica.runner) == "complete"
    wait_until(lambda: replica.state() is None, "the relay's exit")


def test_a_relay_that_has_exited_is_replaced_or_else_fails_the_replica(node, monkeypatch):
    def fail(*_):
        raise OSError("cannot fork")

    replica = Replica(node)
    with replica.program():
        wait_until(lambda: replica.state() is State.READY)
        wire.ask(replica.address, replica.key, Order.QUIT, TIMEOUT)
        wait_until(lambda: "relay had exited, and was started again" in messages(replica.runner))
        wait_until(lambda: replica.state() is State.READY)
        monkeypatch.setattr(endpoint, "start_detached", fail)
        wire.ask(replica.address, replica.key, Order.QUIT, TIMEOUT)
        assert outcome(replica.runner) == "failed"
    assert "The replica is unreachable: cannot fork" in messages(replica.runner)


def test_a_program_that_does_not_become_ready_in_time_uses_an_attempt(node):
    replica = Replica(node, StartTimeout=MILLISECOND)
    assert outcome(replica.runner) == "failed"
    port = port_of(replica.alloc, PROGRAM_PORT).value
    assert f"has not passed the check /ready on port {port} for 1ms (start_timeout)" in messages(replica.runner)
