"""KubeRay's head with Redis, without Kubernetes: each pod is a raylet with a loopback address of its own."""

import json
import os
import re
import secrets
import signal
import socket
import subprocess
import tempfile
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import pytest
import yaml

from orch.model.errors import Timeout
from orch.sdk.client.sync_client import Client
from tests.deploy.provisioning import DEPLOY
from tests.support.owner import OWNER, RAY_TOKEN
from tests.support.ports import free_port
from tests.support.programs import program
from tests.support.ray_cluster import RayCluster, worker_of
from tests.support.shared_host import eventually
from tests.support.wait import wait_until

pytestmark = pytest.mark.extended

RECIPE = DEPLOY / "kuberay"
SPEC = next(yaml.safe_load_all((RECIPE / "raycluster.yaml").read_text()))["spec"]
SPEC |= yaml.safe_load((RECIPE / "head-redis.yaml").read_text())["spec"]
GROUPS = {"head": SPEC["headGroupSpec"]} | {group["groupName"]: group for group in SPEC["workerGroupSpecs"]}
SERVERS = [name for name, group in GROUPS.items() if group["labels"].get("orch/server") == "true"]
NODES = len(GROUPS) - 1
SECRETS = {("orch-ray-token", "token"): RAY_TOKEN, ("orch-redis", "password"): secrets.token_hex(16)}
"""What the commands in the headers of the two files create."""


def value_of(variable: dict) -> str:
    if "value" in variable:
        return variable["value"]
    secret = variable["valueFrom"]["secretKeyRef"]
    return SECRETS[secret["name"], secret["key"]]


REDIS_PASSWORD = value_of(SPEC["gcsFaultToleranceOptions"]["redisPassword"])


class Pods:
    """One pod of each group. The address of `ray` stands for the head's Service, and outlasts the head's pod."""

    def __init__(self, ray: RayCluster, volumes: Path, redis_port: int) -> None:
        self.ray, self._volumes, self._redis_port = ray, volumes, redis_port
        self._free_addresses = (f"127.0.0.{number}" for number in range(10, 255))
        self._api_port = free_port()
        self._addresses: dict[str, str] = {}

    def start(self, name: str) -> None:
        """Run `ray start` with the flags and variables that KubeRay derives, at a new address."""
        group, is_head = GROUPS[name], name == "head"
        (container,) = group["template"]["spec"]["containers"]
        limits = container["resources"]["limits"]
        self._addresses[name] = next(self._free_addresses)
        given = {"num-cpus": limits["cpu"], "memory": int(limits["memory"].removesuffix("Gi")) << 30}
        given |= group["rayStartParams"]
        given["resources"] = json.loads(given.get("resources", '"{}"'))
        given["labels"] = ",".join(f"{label}={value}" for label, value in group["labels"].items())
        given["node-ip-address"] = self._addresses[name]
        variables = {variable["name"]: value_of(variable) for variable in container["env"]}
        if is_head:
            given["redis-password"] = variables["REDIS_PASSWORD"] = REDIS_PASSWORD
            variables["RAY_REDIS_ADDRESS"] = f"127.0.0.1:{self._redis_port}"
            variables["RAY_external_storage_namespace"] = "uid-of-the-raycluster"
        flags = [f"--{flag}={value}" for flag, value in given.items()]
        variables |= {
            "KUBERAY_GEN_RAY_START_CMD": " ".join(("ray", "start", *flags)),
            "RAY_ADDRESS": self.ray.address,
            "RAY_NODE_TYPE_NAME": group.get("groupName", "headgroup"),
            "ORCH_CONFIG": str(self._configure(name)),
        }
        if name == SERVERS[0]:  # `kubectl exec service/orch-api` runs commands in a server's pod
            self.ray.environment |= {key: variables[key] for key in ("RAY_AUTH_TOKEN", "ORCH_CONFIG")}
            self.ray.environment["ORCH_ADDR"] = self.url(name)
        self.ray.start_with(name, flags, variables, is_head=is_head)

    def _configure(self, name: str) -> Path:
        """The image's configuration, with the pod's own volume and address."""
        text = (RECIPE / "pod.hcl").read_text().replace('"/data/', f'"{self._volumes / name}/')
        text = text.replace('"0.0.0.0"', f'"{self._addresses[name]}"')
        path = self._volumes / f"{name}.hcl"
        path.write_text(f"{text}\nports {{ http = {self._api_port} }}\n")
        return path

    def url(self, name: str) -> str:
        return f"http://{self._addresses[name]}:{self._api_port}"

    def orch(self, *arguments: str) -> str:
        done = self.ray.orch(*arguments, timeout=120)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr


def is_listening(port: int) -> bool:
    with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False


@pytest.fixture
def pods(tmp_path):
    port = free_port()
    command = [program("redis-server"), "--bind", "127.0.0.1", "--port", str(port), "--requirepass", REDIS_PASSWORD]
    with ExitStack() as stack:
        redis = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.DEVNULL))
        stack.callback(redis.kill)
        wait_until(lambda: is_listening(port), "Redis")
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="kube", dir="/tmp"))
        ray = RayCluster(Path(directory), hosts=len(GROUPS))
        stack.callback(ray.kill)
        made = Pods(ray, tmp_path, port)
        for name in GROUPS:
            made.start(name)
        yield made


@pytest.fixture
def gates(tmp_path):
    """A directory whose files keep tasks running. Tasks outlive Ray, and `orch down` needs the head."""
    with tempfile.TemporaryDirectory(dir=tmp_path) as directory:
        yield Path(directory)


def submit(api: Client, job_id: str, kind: str, gates: Path) -> None:
    """Each node gets a task, which prints the job's ID, and runs while `gates` has a file of that name."""
    script = f"echo {job_id}; while [ -e {gates / job_id} ]; do sleep 0.5; done"
    config = {"command": "/bin/sh", "args": ["-c", script]}
    task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 20, "MemoryMB": 32}}
    group = {"Name": "g", "Count": NODES, "Tasks": [task], "Constraints": [{"Operand": "distinct_hosts"}]}
    api.register_job({"ID": job_id, "Type": kind, "TaskGroups": [group]})


def wait_for(api: Client, job_id: str, status: str) -> list[str]:
    """The IDs of the job's allocations, once all have the status. No task may have been restarted or replaced."""
    eventually(lambda: [one["ClientStatus"] for one in api.job_allocations(job_id)] == [status] * NODES, job_id)
    allocations = api.job_allocations(job_id)
    assert [one["TaskStates"]["t"]["Restarts"] for one in allocations] == [0] * NODES
    return sorted(one["ID"] for one in allocations)


def logs_of(api: Client, allocations: list[str]) -> list[str]:
    logs = (api.read(f"/v1/client/fs/logs/{one}", task="t", type="stdout", plain="true") for one in allocations)
    return [b"".join(log).decode().strip() for log in logs]


def test_orch_works_without_the_head_and_needs_no_command_when_the_head_is_replaced(gates, pods):
    assert "WARNING" not in pods.orch("up", "-servers", "3")
    token = pods.ray.environment["ORCH_TOKEN"] = OWNER
    api, *other_servers = (Client(pods.url(name), token) for name in SERVERS)
    for kind in ("service", "batch"):
        (gates / kind).touch()
        submit(api, kind, kind, gates)
    service, batch = wait_for(api, "service", "running"), wait_for(api, "batch", "running")
    wait_until(lambda: logs_of(api, service) == ["service"] * NODES, "the service's output")

    pods.ray.kill("head")
    assert logs_of(api, service) == ["service"] * NODES
    assert pods.orch("alloc", "exec", "-i=false", service[0], "/bin/echo", "inside").split() == ["inside"]
    for server in other_servers:  # the nodes are new, so these servers may not have looked them up yet
        try:
            assert logs_of(server, service) == ["service"] * NODES
        except Timeout as error:
            assert re.search(r"did not locate node-\S+ within [13] s: the head is down", str(error))
    (gates / "batch").unlink()
    assert wait_for(api, "batch", "complete") == batch
    submit(api, "without-head", "batch", gates)
    assert logs_of(api, wait_for(api, "without-head", "complete")) == ["without-head"] * NODES
    wait_until(lambda: "Redis" in pods.orch("status"), "the advice for the lost head")

    pods.start("head")
    wait_until(lambda: "Ray's head" not in pods.orch("status"), "the end of the report")
    submit(api, "new-head", "batch", gates)
    finished = wait_for(api, "new-head", "complete")
    for server in (api, *other_servers):
        assert eventually(partial(logs_of, server, finished), "logs through each server") == ["new-head"] * NODES

    before = wait_until(lambda: worker_of(pods.ray, "server-2"), "the server's process")
    os.kill(before, signal.SIGKILL)
    wait_until(lambda: worker_of(pods.ray, "server-2") not in (0, before), "the new head to restart an actor")
    assert wait_for(api, "service", "running") == service
    assert [node["Status"] for node in api.nodes()] == ["ready"] * NODES
