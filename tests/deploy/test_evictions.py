"""A team's work on pods without privileges, under Ray's real autoscaler and through evictions.

The variables `EVICTIONS` and `EVICTION_SEED` choose another number of evictions, and other moments.
"""

from __future__ import annotations

import json
import os
import random
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from http.client import HTTPException
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest

from orch.cli.teams.plan import policy_name
from orch.sdk.client.sync_client import Client
from tests.deploy.autoscaled_pods import IDLE_SECONDS, UID, Pod, Pods, autoscaled_pods
from tests.support.owner import OWNER
from tests.support.ports import free_port
from tests.support.ray_cluster import BIN
from tests.support.wait import wait_until

pytestmark = [
    pytest.mark.extended,
    pytest.mark.timeout(1100),
    pytest.mark.skipif(sys.platform != "linux", reason="needs namespaces and cgroups"),
]

PROGRAMS = Path(__file__).with_name("evicted")
TEAM = "vision"
ITEMS = 200
EVICTIONS = int(os.environ.get("EVICTIONS", "10"))
SEED = int(os.environ.get("EVICTION_SEED", "1"))
LONGEST_CALM = 10.0
"""Seconds before an eviction."""
RECOVERIES = 0.6
"""The part of the evictions that wait for the gang to run. The others hit a cluster that is still recovering."""
wait_for = partial(wait_until, timeout=300, interval=0.5)


class Team:
    """A member of a team without isolation, who works outside the cluster."""

    def __init__(self, pods: Pods, directory: Path) -> None:
        self.pods, self.directory = pods, shutil.copytree(PROGRAMS, directory)
        started = pods.orch(pods.head, "up", f"-option=ray.idle_timeout={IDLE_SECONDS}s")
        assert started.returncode == 0, started.stdout + started.stderr
        self._address = f"http://{pods.net.address('head')}:4646"
        self.admin_token = Client(self._address, OWNER).put("/v1/acl/bootstrap").data["SecretID"]
        self.admin = Client(self._address, self.admin_token)
        created = pods.orch(pods.head, "team", "create", TEAM, "-unisolated", "-memory=4GiB", token=self.admin_token)
        assert created.returncode == 0 and "not protected from each other" in created.stderr, created.stderr
        member = {"Type": "client", "Policies": [policy_name(TEAM)]}
        self._token = self.admin.put("/v1/acl/token", member).data["SecretID"]

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        environment = {**os.environ, "ORCH_ADDR": self._address, "ORCH_TOKEN": self._token, "ORCH_NAMESPACE": TEAM}
        command = [BIN / "orch", *arguments]
        return subprocess.run(
            command, env=environment, cwd=self.directory, capture_output=True, text=True, check=False, timeout=180
        )

    def orch(self, *arguments: str) -> str:
        done = self.attempt(*arguments)
        print("orch", *arguments, "\n", done.stdout[-2000:], done.stderr[-2000:])
        assert done.returncode == 0
        return done.stdout.strip()

    def get(self, path: str) -> Any:
        return self.admin.get(f"/v1/{path}?namespace={TEAM}").data

    def busy_pods(self) -> list[Pod]:
        names = {alloc["NodeName"] for alloc in self.get("allocations") if alloc["ClientStatus"] == "running"}
        return [pod for pod in self.pods.workers() if pod.name in names]

    def print_allocations(self) -> None:
        """pytest shows the output after a failure."""
        for alloc in sorted(self.get("allocations"), key=lambda alloc: alloc["CreateIndex"]):
            print(*(alloc[key] for key in ("Name", "NodeName", "DesiredStatus", "ClientStatus", "DesiredDescription")))
            for state in (alloc["TaskStates"] or {}).values():
                for event in state["Events"] or ():
                    print(f"    {event['Time'] / 1e9:.1f} {event['Type']}: {event['DisplayMessage']}")


@pytest.fixture
def team(tmp_path: Path) -> Iterator[Team]:
    with autoscaled_pods() as pods:
        member = Team(pods, tmp_path / "project")
        yield member
        member.print_allocations()


@contextmanager
def calling(url: str, token: str) -> Iterator[list[str]]:
    """Call an endpoint from three threads without a pause. The list gets each response's body, or the error."""
    results: list[str] = []
    is_over = threading.Event()

    def call() -> None:
        while not is_over.is_set():
            try:
                with urlopen(Request(url, headers={"Authorization": f"Bearer {token}"}), timeout=180) as response:
                    results.append(response.read().decode())
            except (OSError, HTTPException) as error:
                results.append(f"at {time.time():.1f}: {error!r}")
                is_over.wait(0.3)

    with ThreadPoolExecutor() as threads:
        callers = [threads.submit(call) for _ in range(3)]
        try:
            yield results
        finally:
            is_over.set()
        for caller in callers:
            caller.result()


def finished_steps(shared: Path, rank: int) -> list[list[str]]:
    """The step, the host and the uid of each step that a rank has finished."""
    path = shared / f"steps-{rank}"
    return [line.split() for line in path.read_text().splitlines()] if path.exists() else []


def await_a_step(shared: Path) -> None:
    steps = len(finished_steps(shared, 0))
    wait_for(lambda: len(finished_steps(shared, 0)) > steps, "a step of the gang")


def undisturbed_model(directory: Path, steps: int) -> Any:
    directory.mkdir()
    master = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(free_port())}
    command = [sys.executable, str(PROGRAMS / "train.py"), str(directory), str(steps)]
    ranks = [subprocess.Popen(command, cwd=directory, env={**master, "RANK": rank}) for rank in "01"]
    assert [rank.wait() for rank in ranks] == [0, 0]
    return json.loads((directory / "model.json").read_text())


def evict_at_random(team: Team) -> list[Pod]:
    """Evict pods that run tasks, one after the other."""
    chance = random.Random(SEED)
    evicted = []
    for _ in range(EVICTIONS):
        if chance.random() < RECOVERIES:
            await_a_step(team.pods.shared)
        time.sleep(chance.uniform(0, LONGEST_CALM))
        busy = wait_for(team.busy_pods, "a pod with a task")
        pod = busy[int(chance.random() * len(busy))]
        noticed = time.time()
        team.pods.evict(pod)
        pod.process.wait()
        print(f"{pod.name} got notice at {noticed:.1f}, and ended {time.time() - noticed:.1f} s later")
        evicted.append(pod)
    return evicted


def test_a_gang_an_array_and_an_endpoint_lose_nothing_in_ten_evictions(team: Team, tmp_path: Path) -> None:
    pods, shared = team.pods, team.pods.shared
    # A pod has memory for one member of the gang, and its port for one replica.
    gang = team.orch(
        "run", "-detach", "-nodes=2", "-memory=450MiB", "-cpus=0.2", "-checkpoint=checkpoints", "-output=model.json",
        "train.py", str(shared),
    )  # fmt: skip
    await_a_step(shared)
    small = ("-memory=100MiB", "-cpus=0.1")
    url = team.orch("serve", "-name=hosts", "-replicas=2..2", "-network=host", "-port=8000", *small, "serve.py")
    array = team.orch(
        "run", "-detach", f"-array=0-{ITEMS - 1}", "-max-parallel=2", "-output=squares", *small,
        "--", "sh", "item.sh", str(shared),
    )  # fmt: skip

    with calling(url, team.orch("endpoint", "token", "hosts", "test")) as responses:
        evicted = evict_at_random(team)
        calls = len(responses)
        await_a_step(shared)
        wait_for(lambda: len(set(responses[calls:][-20:])) >= 2, "responses of two replicas")
    (shared / "finish").touch()
    for job in (gang, array):
        wait_for(lambda job=job: team.get(f"job/{job}")["Status"] == "dead", f"the end of {job}")
        team.orch("job", "outputs", job)
    allocations = team.get("allocations")
    team.orch("job", "stop", "hosts")

    assert set(responses) - {pod.name for pod in pods.started} == set()

    model = json.loads((team.directory / "model.json").read_text())
    print(f"{model['step']} steps, {len(responses)} requests, {len(allocations)} allocations, {len(pods.started)} pods")
    assert model == undisturbed_model(tmp_path / "undisturbed", model["step"])
    for rank in (0, 1):
        numbers, _, users = zip(*finished_steps(shared, rank), strict=True)
        assert list(map(int, numbers)) == list(range(1, model["step"] + 1))
        assert set(users) == {str(UID)}

    squares = {path.name: path.read_text() for path in (team.directory / "squares").iterdir()}
    assert squares == {str(index): f"{index * index}\n" for index in range(ITEMS)}
    items = [line.split("\t")[:2] for line in team.orch("job", "items", array).splitlines()]
    assert sorted(items) == sorted([str(index), "0"] for index in range(ITEMS))

    assert [alloc["Name"] for alloc in allocations if has_used_an_attempt(alloc)] == []
    moved = {alloc["JobID"] for alloc in allocations if alloc["NodeName"] in {pod.name for pod in evicted}}
    assert moved == {gang, array, "hosts"}
    assert [pod.name for pod in evicted if pod.has_outlasted_notice] == []

    wait_for(lambda: not pods.workers(), "the autoscaler to remove all workers")
    count = len(pods.started)
    wait_for(lambda: {node["Status"] for node in team.admin.nodes()} <= {"down"}, "all nodes to be down")
    assert len(pods.started) == count, "leftover demand has started another pod"


def has_used_an_attempt(alloc: Any) -> bool:
    has_restarted = any(state["Restarts"] for state in (alloc["TaskStates"] or {}).values())
    was_rescheduled = bool((alloc["RescheduleTracker"] or {}).get("Events"))
    return has_restarted or was_rescheduled or alloc["ClientStatus"] in ("failed", "lost")


def test_self_names_the_callers_pod_and_a_run_over_its_memory_is_stopped_before_its_pod(team: Team) -> None:
    pods = team.pods
    team.orch("run", "-detach", "-nodes=2", "-memory=450MiB", "-cpus=0.2", "train.py", str(pods.shared))
    await_a_step(pods.shared)
    first, second = team.busy_pods()

    def in_pod(pod: Pod, *arguments: str) -> subprocess.CompletedProcess[str]:
        return pods.orch(pod, "node", *arguments, token=team.admin_token)

    for pod in (first, second):
        assert json.loads(in_pod(pod, "status", "-self", "-json").stdout)["Name"] == pod.name
    without_node = in_pod(pods.head, "drain", "-enable", "-self", "-yes", "-detach")
    assert without_node.returncode == 1 and "no node of this cluster runs on head" in without_node.stderr

    growing = "import time\nheld = []\nwhile True: held.append(b'x' * (20 << 20)); time.sleep(0.1)"
    greedy = team.attempt("run", "-memory=100MiB", "-cpus=0.1", "--", "python", "-c", growing)
    assert greedy.returncode == 137 and "The run needs more than its 100MiB memory" in greedy.stderr
    assert "The node ran out of memory" in json.dumps(team.get("allocations"))  # orch's kill, not the kernel's
    assert team.busy_pods() == [first, second]
    assert [alloc["ClientStatus"] for alloc in team.get("allocations")].count("running") == 2

    assert in_pod(second, "drain", "-enable", "-self", "-yes", "-detach").returncode == 0
    assert [node["Name"] for node in team.admin.nodes() if node["Drain"]] == [second.name]
