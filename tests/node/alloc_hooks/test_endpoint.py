"""A replica with its relay. The replica's task is a mock, and its program is a web server of the test."""

import json
import socket
import threading
import time
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest

from orch.common.interfaces import NetworkSpec
from orch.model.serving.endpoints import PROGRAM_PORT, RELAY_PORT, relay_key
from orch.model.spec.intake.endpoints import port_of
from orch.model.values import HOUR, MILLISECOND, MINUTE
from orch.node.alloc_hooks import endpoint, network
from orch.node.networking.network import Made, Networks
from orch.node.serving.relay import wire
from orch.node.serving.relay.wire import Order, State
from tests.node.mock_node import exit_task, messages, mock_job, outcome
from tests.node.mock_node import node as node
from tests.support.cases import cases
from tests.support.wait import TIMEOUT, wait_until


class Program(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.paths.append(self.path)
        self.send_response_only(self.server.status)
        self.end_headers()


class Replica:
    def __init__(self, node, *tasks, delay=0, **settings):
        wanted = mock_job(
            *tasks,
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


# --- with a relay whose responses the test chooses -------------------------------------------------------------------


class ScriptedRelay:
    """Gives `response`, a state or an error, to every order. `starts` has the settings of each new process."""

    def __init__(self, patch):
        self.response, self.orders, self.starts, self.now = State.READY, [], [], 1
        patch.setattr(wire, "ask", self.ask)
        patch.setattr(endpoint, "start_detached", self.start)
        patch.setattr(endpoint, "time", SimpleNamespace(time_ns=time.time_ns, monotonic_ns=lambda: self.now))

    def start(self, module, settings, errors, files):
        self.starts.append(json.loads(settings))
        self.response = State.IDLE

    def ask(self, address, key, order, timeout):
        self.orders.append(order)
        response = self.response
        if not isinstance(response, State):
            raise response
        # A paused relay is never ready, or a replica could be healthy before the hook has opened its relay.
        return State.BUSY if response is State.READY and order is Order.PAUSE else response

    def respond(self, response, *, later=0):
        """Returns once the hook has acted on the response, or has ended the relay."""
        self.response = response
        self.now += later
        seen = len(self.orders)
        wait_until(lambda: len(self.orders) >= seen + 2 or Order.QUIT in self.orders, "a whole poll")


@pytest.fixture
def relay(monkeypatch):
    return ScriptedRelay(monkeypatch)


def healthy_replica(node, *tasks, **settings):
    replica = Replica(node, *tasks, **settings)
    wait_until(replica.is_healthy, "the replica's health")
    return replica


@cases(
    "response, is_drained",
    open_requests=(State.BUSY, False),
    slow_relay=(TimeoutError, False),
    broken_connection=(ConnectionResetError, False),
    no_request=(State.IDLE, True),
    exited_relay=(ConnectionRefusedError, True),
)
def test_a_drain_ends_only_when_no_request_can_be_open(relay, node, response, is_drained):
    replica = healthy_replica(node, delay=HOUR)
    node.stop(replica.alloc)
    relay.respond(response)
    assert replica.runner.state.is_delayed != is_drained


@cases("delay", of_the_group=({}, HOUR), of_the_task=({"ShutdownDelay": HOUR}, 0))
def test_a_stopping_replica_takes_no_new_request(relay, node, delay):
    replica = healthy_replica(node, delay[0], delay=delay[1])
    assert relay.orders[-1] is Order.OPEN
    node.stop(replica.alloc)
    relay.respond(State.BUSY)
    assert relay.orders[-1] is Order.PAUSE


def test_a_slow_poll_changes_no_readiness(relay, node):
    replica = healthy_replica(node)
    relay.respond(TimeoutError)
    assert (replica.runner._hooks._endpoint.status, relay.starts) == ("success", [])


@cases("response, is_restarted", idle=(State.IDLE, True), busy=(State.BUSY, False), slow=(TimeoutError, False))
def test_only_an_idle_program_that_is_not_ready_is_restarted(relay, node, response, is_restarted):
    replica = healthy_replica(node)
    relay.respond(response)
    relay.respond(response, later=HOUR + 1)
    assert ("(start_timeout)" in messages(replica.runner)) == is_restarted


def test_the_start_timeout_begins_anew_after_each_readiness(relay, node):
    replica = healthy_replica(node)
    for response in (State.IDLE, State.READY, State.IDLE):
        relay.respond(response)
        relay.respond(response, later=40 * MINUTE)
    assert "(start_timeout)" not in messages(replica.runner)


def test_the_relay_opens_and_the_start_timeout_counts_once_the_main_task_runs(relay, node):
    relay.response = State.IDLE
    replica = Replica(node, {"Name": "download", "Lifecycle": {"Hook": "prestart"}}, {})
    wait_until(replica.runner.running_tasks, "the first task")
    relay.respond(State.IDLE)
    relay.respond(State.IDLE, later=2 * HOUR)
    assert (set(relay.orders), "(start_timeout)" in messages(replica.runner, "download")) == ({Order.PAUSE}, False)
    exit_task(replica.runner, task="download")
    wait_until(lambda: replica.runner.running_tasks() == ("main",), "the main task")
    relay.respond(State.READY)
    assert relay.orders[-1] is Order.OPEN


def test_a_further_set_up_neither_replaces_the_relay_nor_pauses_a_running_program(relay, node):
    replica = healthy_replica(node)
    relay.respond(State.READY)
    relay.orders.clear()
    replica.runner._hooks._endpoint.prerun()
    assert (Order.PAUSE in relay.orders, relay.starts) == (False, [])


def test_no_poll_revives_the_relay_of_a_finished_replica(relay, node):
    replica = healthy_replica(node)
    node.stop(replica.alloc)
    outcome(replica.runner)
    relay.response = ConnectionRefusedError
    replica.runner._hooks._endpoint._poll()
    assert (relay.orders[-1], relay.starts) == (Order.QUIT, [])


def test_the_programs_port_must_be_free_but_an_earlier_agents_relay_may_hold_its_own(relay, node, monkeypatch):
    proved = []
    for module in (network, endpoint):
        monkeypatch.setattr(module, "prove_free", lambda ports, _: proved.append([port.label for port in ports]))
    healthy_replica(node)
    assert proved == [[PROGRAM_PORT]] * 2


def test_a_replicas_own_network_is_closed_before_its_relay_starts_there(relay, node, monkeypatch):
    steps, ports = [], {"metrics": ("127.0.0.1", 20_000, 9090)}
    bridged = NetworkSpec(mode="bridge", namespace="own", address="172.26.64.2", ports=ports)
    monkeypatch.setattr(Networks, "create", lambda *_: Made(bridged, None))
    monkeypatch.setattr(endpoint, "in_namespace", lambda namespace, work: (steps.append(namespace), work()))
    monkeypatch.setattr(network, "close", steps.append)
    relay.response = ConnectionRefusedError
    replica = Replica(node)
    (settings,) = wait_until(lambda: relay.starts, "the relay")
    assert steps == [bridged, "own"]
    assert settings["addresses"] == ["127.0.0.1", "::1", "172.26.64.2"]
    assert settings["directory"] == str(replica.runner.folders.root)
