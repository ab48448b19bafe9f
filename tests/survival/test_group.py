"""Three servers on three raylets: no acknowledged write is lost or applied twice when servers are killed or paused.

`ORCH_TEST_KILLS` sets how often the leader is killed; 50 kills take several minutes.
"""

from __future__ import annotations

import json
import os
import signal
import statistics
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import psutil
import pytest

from orch.model.values import SECOND
from tests.support.group import Group, is_responding, three_servers
from tests.support.ray_cluster import worker_of
from tests.support.wait import wait_until
from tests.support.writes import Writers

pytestmark = [pytest.mark.slow, pytest.mark.extended]

KILLS = int(os.environ.get("ORCH_TEST_KILLS", "3"))
WRITES = 400 * KILLS
"""How many writes must be acknowledged between the first kill and the last."""


@pytest.fixture(scope="module")
def group(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Group]:
    with three_servers(tmp_path_factory.mktemp("data"), founders=2) as group:  # both must bootstrap one cluster
        yield group


def test_no_acknowledged_write_is_lost_when_leaders_are_killed(group: Group) -> None:
    writers = Writers(group.addresses)
    pauses = []
    try:
        for kill in range(1, KILLS + 1):
            wait_until(lambda kill=kill: len(writers.acks) > WRITES / KILLS * kill, "writes to go on", timeout=120)
            pauses.append(group.kill_leader(writers))
    finally:
        writers.stop()
    group.check(writers)
    ordered = sorted(pauses)
    facts = {"kills": KILLS, "acknowledged": len(writers.acks), "repeated": writers.repeated,
             "pause_p50_s": round(statistics.median(pauses), 2),
             "pause_p99_s": round(ordered[int(len(ordered) * 0.99)], 2)}  # fmt: skip
    print(json.dumps(facts))


def test_pausing_the_leader_with_sigstop_loses_no_write(group: Group) -> None:
    writers = Writers(group.addresses, prefix="s")
    try:
        wait_until(lambda: len(writers.acks) > 100, "writes", timeout=120)
        pid = group.pid(wait_until(group.leader, "a leader", timeout=60))
        os.kill(pid, signal.SIGSTOP)
        try:
            stopped = time.monotonic()
            wait_until(lambda: writers.first_after(stopped), "another leader to write", timeout=60)
            wait_until(lambda: time.monotonic() > stopped + 5, "the leader to have slept for long")
        finally:
            os.kill(pid, signal.SIGCONT)
        before = len(writers.acks)
        wait_until(lambda: len(writers.acks) > before + 100, "writes to go on", timeout=60)
    finally:
        writers.stop()
    group.check(writers)


def test_all_servers_recover_from_disk_after_being_killed(group: Group) -> None:
    writers = Writers(group.addresses, prefix="a")
    try:
        wait_until(lambda: len(writers.acks) > 100, "writes", timeout=120)
        for pid in [group.pid(place) for place in (1, 2, 3)]:
            os.kill(pid, signal.SIGKILL)
        killed = time.monotonic()
        wait_until(lambda: writers.first_after(killed), "the group to come back from its disks", timeout=120)
    finally:
        writers.stop()
    group.check(writers)


def test_tasks_keep_running_when_ray_dies_on_their_host(group: Group, tmp_path: Path) -> None:
    client = group.clients[0]

    def running() -> int:
        return [one["ClientStatus"] for one in client.get("/v1/job/everywhere/allocations").data].count("running")

    client.put("/v1/jobs", {"Job": one_on_each_host(tmp_path)})
    wait_until(lambda: running() == 3, "a task on each host")
    pids = wait_until(lambda: len(pids_in(tmp_path)) == 3 and pids_in(tmp_path), "their process ids")
    (raylet,) = [one for one in group.ray.processes("b") if one.name() == "raylet"]
    raylet.kill()
    wait_until(lambda: group.ray.hosts["b"].poll() is not None, "Ray to end there")
    group.ray.start("b")
    for actor in ("server-2", "node-b"):
        wait_until(partial(worker_of, group.ray, actor), f"{actor} to be back")
    wait_until(lambda: is_responding(client), "a leader")  # the lost server may have been the leader
    wait_until(lambda: running() == 3, "the node to reconnect, if its heartbeat expired")
    assert pids_in(tmp_path) == pids, "a task was started again"
    assert all(psutil.pid_exists(pid) for pid in pids)
    client.delete("/v1/job/everywhere")
    wait_until(lambda: not any(psutil.pid_exists(pid) for pid in pids), "all to be stopped, also by the new agent")


def one_on_each_host(directory: Path) -> dict[str, Any]:
    """A job whose tasks write their PIDs, and whose allocations are not replaced while their node is disconnected."""
    task = {
        "Name": "t",
        "Driver": "raw_exec",
        "Config": {"command": "/bin/sh", "args": ["-c", f"echo $$ >> {directory}/pids; exec sleep 3600"]},
        "Resources": {"CPU": 20, "MemoryMB": 16},
    }
    group = {"Name": "g", "Count": 3, "Tasks": [task], "Disconnect": {"LostAfter": 600 * SECOND, "Replace": False},
             "Constraints": [{"Operand": "distinct_hosts"}]}  # fmt: skip
    return {"ID": "everywhere", "Type": "service", "TaskGroups": [group]}


def pids_in(directory: Path) -> set[int]:
    """Return the PIDs that the tasks wrote."""
    file = directory / "pids"
    return set(map(int, file.read_text().split())) if file.exists() else set()
