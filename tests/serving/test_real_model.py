"""A member serves a real model from a named version, under `ray start` and `orch up -secure`."""

import json
import shlex
import shutil
import subprocess
from contextlib import contextmanager, suppress

import pytest

from orch.model.serving.endpoints import RELAY_PORT
from tests.support import smollm
from tests.support.programs import program
from tests.support.serving import PROGRAM, status_of
from tests.support.team_cluster import INGRESS, RELAY, team_cluster
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]

PROBE = r"""
import json, socket, sys

def outcome(host, port):
    try:
        connection = socket.create_connection((host, int(port)), 3)
    except OSError:
        return "no connection"
    try:
        connection.settimeout(60)
        connection.sendall(b"GET /health HTTP/1.0\r\n\r\n")
        return connection.recv(12).decode() or "closed"
    except ConnectionError:
        return "closed"

print(json.dumps([outcome(*address.split(":")) for address in sys.argv[1:]]))
"""


@pytest.fixture(scope="module")
def team():
    for package in ("openai", "gguf", "huggingface_hub"):
        pytest.importorskip(package, reason=f"{package} is not installed: run scripts/setup.sh --lane serving")
    program("llama-server")
    with team_cluster("a", others=("dev",)) as team:
        yield team


def streamed(url, token="unused", trust=True):
    """The pieces of a greedy completion. The client repeats no request."""
    import openai

    http = openai.DefaultHttpxClient(verify=trust, trust_env=False)
    with openai.OpenAI(base_url=f"{url}/v1", api_key=token, http_client=http, max_retries=0, timeout=200) as client:
        messages = [{"role": "user", "content": "What is the capital of France? Describe the city."}]
        options = {"temperature": 0, "max_tokens": 16, "extra_body": {"cache_prompt": False}}
        chunks = client.chat.completions.create(model="chat", messages=messages, stream=True, **options)
        return [choice.delta.content for chunk in chunks for choice in chunk.choices if choice.delta.content]


@contextmanager
def directly(team, command):
    """The URL of the program on the laptop, without orch."""
    url = f"http://{team.net.address('laptop')}:8000"

    def is_ready():
        assert process.poll() is None
        with suppress(OSError):
            return status_of(f"{url}/health") == 200

    with subprocess.Popen([*team.net.inside("laptop"), *command], cwd=team.project.parent) as process:
        try:
            wait_until(is_ready, "the model to load", interval=0.1)
            yield url
        finally:
            process.kill()


def check_other_team(team):
    """The relay's port is open for the ingresses of other hosts, but passes nothing without the key."""
    (stub,) = (one for one in team.api("job/chat/allocations") if one["ClientStatus"] == "running")
    alloc = team.api(f"allocation/{stub['ID']}")
    (port,) = (one for one in alloc["AllocatedResources"]["Shared"]["Ports"] if one["Label"] == RELAY_PORT)
    replica, relay = f"{alloc['NetworkStatus']['Address']}:8000", f"{port['HostIP']}:{port['Value']}"
    (probe := team.project / "probe.py").write_text(PROBE)
    (process,) = team.running(RELAY)
    assert json.loads(team.operator(f"nsenter -t {process.pid} --net python {probe} {replica}")) == ["HTTP/1.1 200"]
    team.join("speech")
    outcomes = json.loads(team.member(f"orch run probe.py {replica} {port['HostIP']}:8000 {relay}"))
    assert outcomes == ["no connection", "no connection", "closed"]
    assert process.is_running()


def test_the_openai_client_streams_the_same_text_as_directly(team):
    command = smollm.install_server(team.hosts, "a")
    smollm.write_model(team.project.with_name("weights"))
    with directly(team, command) as url:
        expected = streamed(url)
    assert len(expected) > 5 and "Paris" in "".join(expected), expected

    assert team.member("orch data put model ../weights") == "model@1"
    serve = "orch serve -name chat -memory 1GiB -port 8000 -check /health -input model@1:weights"
    url = team.member(f"{serve} -replicas 0..1 -idle-timeout 2s -- {shlex.join(command)}")
    token, trust = team.access("chat")
    assert url == f"https://{team.net.address('a')}:4656/vision/chat"
    assert status_of(f"{url}/health", "", trust) == 401
    wait_until(lambda: not team.running("llama-server") + team.running(RELAY), "the endpoint to sleep", interval=0.5)
    assert streamed(url, token, trust) == expected

    assert team.member(f"{serve} -replicas 1 -- {shlex.join(command)}") == url
    assert streamed(url, token, trust) == expected
    wait_until(lambda: len(team.running(RELAY)) == team.api("job/chat/summary")["Summary"]["main"]["Running"] == 1)
    check_other_team(team)

    assert team.running(INGRESS)
    team.operator("orch down -stop-tasks")
    for name in (INGRESS, RELAY, "llama-server"):
        wait_until(lambda name=name: not team.running(name), f"{name} to exit", timeout=30, interval=0.2)


def test_orch_dev_leaves_no_ingress_and_no_relay(team):
    home = team.hosts.root / "dev/home"
    (home / "project").mkdir()
    shutil.copy(PROGRAM, home / "project")
    team.run("dev", "pip install --no-deps orch-*.whl && touch log")
    team.run("dev", "orch dev -temporary -option=cloud.metadata_url=off > log 2>&1 & echo $! > pid")
    wait_until(lambda: "ready after" in (home / "log").read_text(), "orch dev to start", interval=0.2)
    team.run("dev", f"cd project; orch serve -name facts {PROGRAM.name} 2>&1 | grep '^  curl' > ../call")
    team.run("dev", 'set -e; eval "$(cat call) --fail --output /dev/null"')
    assert team.running(INGRESS, "dev") and team.running(RELAY, "dev")
    team.run("dev", "kill $(cat pid)")
    for name in ("orch dev", INGRESS, RELAY):
        wait_until(lambda name=name: not team.running(name, "dev"), f"{name} to exit", interval=0.2)
