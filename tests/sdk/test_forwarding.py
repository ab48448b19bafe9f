"""Port forwarding and `orch shell`, through a follower of a cluster with ACLs."""

from __future__ import annotations

import hashlib
import json
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import time
import tracemalloc
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
import requests
import websocket

import orch
from orch.cli.websocket import WebSocket
from orch.model.errors import Conflict, Forbidden, NotFound
from orch.sdk.jobs.forwarding import forward
from orch.sdk.jobs.handle import JobHandle, register
from tests.support.ports import free_port
from tests.support.sdk_cluster import Running
from tests.support.secured import secured
from tests.support.transfer_progress import without_progress
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

MIB = 1 << 20
ECHO = """
import hashlib, os, socketserver, sys

class Echo(socketserver.BaseRequestHandler):
    def handle(self):
        digest = hashlib.sha256()
        while data := self.request.recv(1 << 16):
            digest.update(data)
            self.request.sendall(data)
        self.request.sendall(digest.digest())

socketserver.ThreadingTCPServer.request_queue_size = 64
server = socketserver.ThreadingTCPServer((os.path.expandvars(sys.argv[1]), int(os.path.expandvars(sys.argv[2]))), Echo)
print("listening", flush=True)
server.serve_forever()
"""


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    made = Running(tmp_path_factory.mktemp("forwarding"))
    yield made
    made.close()


def echo_job(host: str, mode: str = "host") -> dict[str, Any]:
    config = {"command": sys.executable, "args": ["-c", ECHO, host, "${NOMAD_PORT_echo}"]}
    task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 20, "MemoryMB": 64}}
    network = {"Mode": mode, "DynamicPorts": [{"Label": "echo"}, {"Label": "unused"}]}
    group = {"Name": "g", "Tasks": [task], "Networks": [network]}
    return {"ID": f"echo-{free_port()}", "Type": "batch", "TaskGroups": [group]}


@contextmanager
def echo(running: Running, host: str = "127.0.0.1", mode: str = "host") -> Iterator[JobHandle]:
    job = register(running.cluster.client, echo_job(host, mode))[0]
    try:
        next(job.wait("running", 60).logs(follow=True))
        yield job
    finally:
        job.stop()


@pytest.fixture(scope="module")
def job(running: Running) -> Iterator[JobHandle]:
    with echo(running) as started:
        yield started


def connect(address: str) -> socket.socket:
    return socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2])), 60)


def exchange(address: str, data: bytes = b"hello") -> bool:
    """Whether the data comes back, followed by the hash that the task sends after the half-close."""
    with connect(address) as connection, connection.makefile("rb") as response:
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        return response.read() == data + hashlib.sha256(data).digest()


def test_100_mib_arrive_unchanged_and_a_slow_reader_stops_the_writer(job: JobHandle) -> None:
    sent, received, count = hashlib.sha256(), hashlib.sha256(), [0]

    def write() -> None:
        source = random.Random(1)
        for _ in range(100):
            sent.update(data := source.randbytes(MIB))
            connection.sendall(data)
            count[0] += 1
        connection.shutdown(socket.SHUT_WR)

    def has_stalled() -> bool:
        before = count[0]
        time.sleep(1)
        return count[0] == before > 0

    with job.forward("echo") as address, connect(address) as connection, ThreadPoolExecutor(1) as thread:
        tracemalloc.start()  # the client, the server and the agent are all in this process
        try:
            writing = thread.submit(write)
            wait_until(has_stalled)
            peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
        with connection.makefile("rb") as response:
            for _ in range(100):
                received.update(response.read(MIB))
            assert response.read() == sent.digest() == received.digest()
        writing.result()
    assert peak < 24 * MIB


def check_every_address(directory: str) -> None:
    """Runs in a network namespace, where the node's address is not on loopback."""
    running = Running(Path(directory), {"network_interface": "host0"})
    try:
        for mode, host in (
            ("host", "198.18.9.1"),
            ("host", "localhost"),
            ("bridge", "localhost"),
            ("bridge", "172.26.64.2"),
        )[::-1]:  # the first lease has that address
            with echo(running, host, mode) as started, started.forward("echo") as address:
                assert exchange(address), (mode, host)
    finally:
        running.close()


@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("iptables"), reason="bridge mode needs root and iptables")
def test_the_server_may_listen_on_loopback_or_on_its_address(tmp_path: Path) -> None:
    links = "ip link add host0 type veth peer name host1; ip addr add 198.18.9.1/24 dev host0"
    script = f'{links}; for one in lo host0 host1; do ip link set $one up; done; exec "$@"'
    code = f"from {__name__} import check_every_address; check_every_address({str(tmp_path)!r})"
    command = ["unshare", "--net", "sh", "-ec", script, "sh", sys.executable, "-c", code]
    subprocess.run(command, check=True, cwd=Path(__file__).parents[2], timeout=200)


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
def test_a_forward_does_not_reach_the_listener_of_another_program(job: JobHandle, family: int) -> None:
    (stub,) = job.client.get(f"/v1/job/{job.id}/allocations").data
    ports = job.client.get(f"/v1/allocation/{stub['ID']}").data["AllocatedResources"]["Shared"]["Ports"]
    port = next(port["Value"] for port in ports if port["Label"] == "unused")
    try:
        other = socket.create_server(("127.0.0.1" if family == socket.AF_INET else "::1", port), family=family)
    except OSError:
        pytest.skip("this host lacks the loopback address")
    with other, pytest.raises(orch.OrchError, match="nothing listens"):
        WebSocket(job.client, f"/v1/client/allocation/{stub['ID']}/port-forward", port="unused")


def test_bad_input_says_what_is_wrong(running: Running, job: JobHandle, monkeypatch: pytest.MonkeyPatch) -> None:
    alloc = job.client.get(f"/v1/allocation/{job.allocations()[0]['ID']}").data
    with pytest.raises(NotFound, match="its labels: echo, unused"), job.forward("127.0.0.1:22"):
        pass
    with pytest.raises(NotFound, match="its labels: echo, unused"):
        job.client.get(f"/v1/client/allocation/{alloc['ID']}/port-forward", port="22")
    errors: list[str] = []
    with forward(job.client, alloc, "unused", 0, errors.append) as address:
        with pytest.raises(ConnectionResetError), connect(address) as connection:
            connection.recv(1)
        with pytest.raises(Conflict, match="choose another local port"), job.forward("echo", int(address[10:])):
            pass
    slots = running.local.nodes["n1"]._host_rpc.streams.forwards._slots
    wait_until(lambda: not slots, "earlier connections to close")
    monkeypatch.setattr(slots, "capacity", 0)
    with (
        forward(job.client, alloc, "echo", 0, errors.append) as address,
        pytest.raises(ConnectionResetError),
        connect(address) as connection,
    ):
        connection.recv(1)
    assert [text.split(" (")[0].split(":")[0].rstrip("0123456789") for text in errors] == [
        "nothing listens on port ",
        "too many forwarded connections",
    ]


def token(running: Running, name: str, rules: str) -> tuple[str, orch.Client]:
    client = running.cluster.client
    client.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules})
    made = client.put("/v1/acl/token", {"Type": "client", "Policies": [name]}).data
    return made["AccessorID"], orch.Client(running.address, token=made["SecretID"])


def test_forwarding_needs_its_capability_and_ends_with_its_token(running: Running, job: JobHandle) -> None:
    alloc = job.client.get(f"/v1/allocation/{job.allocations()[0]['ID']}").data
    for name, rules in (
        ("other", 'namespace "other" { policy = "write" }'),
        ("exec", 'namespace "default" { capabilities = ["read-job", "alloc-exec", "alloc-node-exec"] }'),
    ):
        with (
            pytest.raises(Forbidden, match="alloc-port-forward"),
            forward(token(running, name, rules)[1], alloc, "echo", 0, print),
        ):
            pass
    accessor, client = token(running, "only", 'namespace "default" { capabilities = ["alloc-port-forward"] }')
    client.get("/v1/acl/token/self")
    with forward(client, alloc, "echo", 0, print) as address, connect(address) as connection:
        connection.sendall(b"x")
        assert connection.recv(1) == b"x"
        job.client.delete(f"/v1/acl/token/{accessor}")
        with pytest.raises(ConnectionResetError):
            connection.recv(1)


async def test_a_connection_is_audited(tmp_path: Path) -> None:
    async with secured(tmp_path) as cluster:
        cluster.cluster.start_node("n1", options={"network_interface": "lo"})
        job = echo_job("127.0.0.1")
        await cluster.ok("PUT", "/v1/jobs", {"Job": job})
        alloc = await cluster.alloc(job["ID"])
        path = f"/v1/client/allocation/{alloc.id}/port-forward?port=echo"
        while (await cluster.raw("GET", path))[0] == 409:  # until the task listens
            pass
        async with cluster.session.ws_connect(path, headers={"X-Nomad-Token": cluster.root}):
            (line,) = [one for one in cluster.audit() if one["status"] == 101]
        assert (line["kind"], line["object"]["alloc_id"], line["object"]["port"]) == ("port-forward", alloc.id, "echo")
        assert line["accessor"]


@contextmanager
def cli(running: Running, directory: Path, *words: str) -> Iterator[subprocess.Popen[str]]:
    """The command line, with both outputs in `stdout`. It gets Ctrl-C at the end."""
    env = {"PATH": os.environ["PATH"], "ORCH_ADDR": running.address, "ORCH_TOKEN": running.cluster.client.token}
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(
        [Path(sys.executable).with_name("orch"), *words], cwd=directory, env=env, text=True, **pipes
    ) as process:
        try:
            yield process
        finally:
            process.send_signal(2)
            process.wait(60)


def forwarded(process: subprocess.Popen[str], marker: str) -> str:
    """The local address, once the output also has the marker."""
    seen = ""
    for line in process.stdout or ():
        seen += line
        if marker in seen and (found := re.search(r"Forwarding (\S+)", seen)):
            return found[1]
    raise AssertionError(seen)


def test_the_command_forwards_until_the_allocation_ends(running: Running, tmp_path: Path) -> None:
    port = free_port()
    with ExitStack() as stack:
        with echo(running) as started:
            process = stack.enter_context(
                cli(running, tmp_path, "alloc", "port-forward", "-job", started.id, f"{port}:echo")
            )
            assert forwarded(process, "") == f"127.0.0.1:{port}"
            assert exchange(f":{port}")
        assert "The allocation is" in process.communicate(timeout=60)[0]


@pytest.mark.parametrize("is_number", [True, False])
def test_run_forwards_its_port(running: Running, tmp_path: Path, is_number: bool) -> None:
    (tmp_path / "echo.py").write_text(ECHO)
    label = str(free_port()) if is_number else "web"
    port = label if is_number else "$NOMAD_PORT_web"
    with cli(running, tmp_path, "run", "-port", label, "echo.py", "localhost", port) as process:
        assert exchange(forwarded(process, "listening"))


def test_a_shell_has_the_runs_environment_and_ends_its_job(running: Running, tmp_path: Path) -> None:
    (tmp_path / "note").write_text("uploaded\n")
    with cli(running, tmp_path, "shell", "-env", "WORD=it's", "-output", "out") as process:
        script = (
            "cat note; python -c \"import os; print(os.environ['WORD'], os.environ['OMP_NUM_THREADS'])\" >out; exit 7\n"
        )
        output = without_progress(process.communicate(script, timeout=120)[0])
    assert (process.returncode, output.splitlines()[2]) == (7, "uploaded"), output
    assert (tmp_path / "out").read_text() == "it's 1\n"
    assert output.endswith(": failed (exited with code 7)\n"), output


def test_a_shell_that_leaves_a_background_process_has_its_own_exit_code(running: Running, tmp_path: Path) -> None:
    with cli(running, tmp_path, "shell") as process:
        output = process.communicate("sleep 600 & echo last; exit 7\n", timeout=120)[0]
    assert (process.returncode, output.splitlines()[-2]) == (7, "last"), output


def test_a_shell_ends_at_the_time_limit_of_its_namespace(running: Running, tmp_path: Path) -> None:
    running.cluster.client.put("/v1/namespace", {"Name": "brief", "Policy": {"MaxRunDuration": 10 * 10**9}})
    with cli(running, tmp_path, "shell", "-namespace", "brief") as process:
        output = process.communicate("sleep 600\n", timeout=120)[0]
    assert "has a time limit of 10s" in output
    assert process.returncode == 124, output


@pytest.mark.extended
def test_jupyter_computes_through_the_forwarded_port(running: Running, tmp_path: Path) -> None:
    pytest.importorskip("jupyter_server")
    port = str(free_port())
    server = ("python", "-m", "jupyter_server", "--port", port, "--allow-root", "--IdentityProvider.token=test")
    with cli(running, tmp_path, "run", "-port", port, "--", *server) as process:
        address = forwarded(process, "is running at")
        headers = {"Authorization": "token test"}
        kernel = json.loads(requests.post(f"http://{address}/api/kernels", headers=headers, timeout=60).text)["id"]
        channels = websocket.create_connection(f"ws://{address}/api/kernels/{kernel}/channels", 60, header=headers)
        header = {"msg_id": "1", "msg_type": "execute_request", "session": "s", "username": "", "version": "5.3"}
        request = {"header": header, "parent_header": {}, "metadata": {}, "channel": "shell"}
        channels.send(json.dumps({**request, "content": {"code": "6 * 7", "silent": False}}))
        messages = (json.loads(text) for text in channels)
        result = next(one for one in messages if one["msg_type"] == "execute_result")
        channels.close()
    assert result["content"]["data"]["text/plain"] == "42"
