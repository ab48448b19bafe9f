"""Requests and streams through changes and failures of a secure cluster of three hosts. No caller repeats a request."""

from __future__ import annotations

import asyncio
import re
import shutil
import time
from argparse import Namespace
from collections import Counter
from contextlib import suppress
from itertools import cycle
from typing import Any, Final, final

import aiohttp
import psutil

from benchmarks import serving_program
from benchmarks.serving_parts import caller, judge
from benchmarks.serving_program import BODY, CHUNK
from benchmarks.support import note
from tests.support.team_cluster import RELAY, Team, team_cluster
from tests.support.wait import wait_until

HOSTS: Final = ("a", "b", "c")
CALLERS: Final = 3
STREAMS: Final = 6
"""Both are for each ingress."""
PAUSE_SECONDS: Final = 0.05
OUTAGE_SECONDS: Final = 10
SERVE: Final = "orch serve -name chat -cpus 0.1 -memory 128MiB -port 8000 -check /health"
SCALING: Final = "-replicas 2..3 -concurrency 1000 -idle-timeout 1h"


@final
class Callers:
    """Counts the finished `requests` and `streams`, and the `failures`."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self.counts: Counter[str] = Counter()
        self.replicas: set[str] = set()
        self.slowest = 0.0
        self.is_done = False
        self._session = session

    async def keep_calling(self, url: str, chunks: int) -> None:
        """aiohttp would repeat a GET, but not a POST."""
        path, expected = (f"/stream/{chunks}/0.2", CHUNK * chunks) if chunks else ("/", BODY)
        while not self.is_done:
            began = time.monotonic()
            try:
                async with self._session.post(url + path, data=BODY) as response:
                    self.slowest = max(self.slowest, time.monotonic() - began)
                    assert await response.read() == expected, "the body differs"
                    self.replicas.add(response.headers["X-Replica"])
            except (aiohttp.ClientError, OSError, AssertionError) as error:
                note(f"{url}{path} failed: {type(error).__name__}: {error}")
                self.counts["failures"] += 1
            self.counts["streams" if chunks else "requests"] += 1
            await asyncio.sleep(PAUSE_SECONDS)

    def conclude(self, step: str) -> bool:
        """Report the counts since the previous step."""
        failures = self.counts.pop("failures", 0)
        config = {**self.counts, "replicas": len(self.replicas), "slowest_seconds": round(self.slowest, 2)}
        self.counts, self.replicas, self.slowest = Counter(), set(), 0.0
        return judge(f"faults.{step}", failures, "failures", 0, **config)


def wait_for_replicas(team: Team, count: int) -> list[dict[str, Any]]:
    """The allocations, once exactly so many run and are healthy."""

    def settled() -> list[dict[str, Any]]:
        if len(team.running(RELAY)) != count:
            return []
        live = [one for one in team.api("job/chat/allocations") if one["ClientStatus"] in ("pending", "running")]
        healthy = [
            one for one in live if one["DesiredStatus"] == "run" and (one["DeploymentStatus"] or {}).get("Healthy")
        ]
        return live if len(live) == len(healthy) == count else []

    return wait_until(settled, f"{count} replicas", interval=1)


def update(team: Team) -> None:
    old = team.running(RELAY)
    team.member(f"{SERVE} {SCALING} -env RELEASE={time.time_ns()} app.py")
    wait_for_replicas(team, 2)
    assert set(old).isdisjoint(team.running(RELAY))


def scale_down(team: Team) -> None:
    for count in (3, 2):
        team.member(f"orch job scale -detach chat {count}")
        wait_for_replicas(team, count)


def drain(team: Team) -> None:
    node = wait_for_replicas(team, 2)[0]["NodeID"]
    team.operator(f"orch node drain -enable -yes {node}")
    assert node not in [one["NodeID"] for one in wait_for_replicas(team, 2)]
    team.operator(f"orch node eligibility -enable {node}")


def leader_of(team: Team) -> str:
    """The leader's host as the first host sees it; empty during an election."""
    text = team.operator("timeout 10 orch operator api /v1/status/leader || true")
    return next((one for one in HOSTS if text.startswith(f'"{team.net.address(one)}:')), "")


def server_on(team: Team, host: str) -> psutil.Process | None:
    found = re.search(r"pid=(\d+)", team.run(host, "ss -Hltnp sport = :4646"))
    return psutil.Process(int(found[1])) if found else None


def election(team: Team) -> None:
    """The leader's process hangs until another server leads, and is then killed. The first host's server watches."""
    for host in HOSTS:  # without a route to this documentation range, every server gives its address as 127.0.0.1
        team.run(host, "ip route add 192.0.2.0/24 dev eth0")
    peers = cycle((2, 3, 1))
    while (old := wait_until(lambda: leader_of(team), "a leader", interval=1)) == HOSTS[0]:
        team.operator(f"orch operator raft transfer-leadership -peer-id={next(peers)}")
    leader = server_on(team, old)
    assert leader is not None
    leader.suspend()
    wait_until(lambda: leader_of(team) not in ("", old), "another leader", interval=1)
    with suppress(psutil.NoSuchProcess):
        leader.kill()
    wait_until(lambda: not leader.is_running() and server_on(team, old), "the server to return", interval=1)


def loss_of_ray(team: Team) -> None:
    """Ray's daemons and workers are killed on all hosts. The new control plane adopts the replicas."""
    relays = set(team.running(RELAY))

    def is_gone() -> bool:
        victims = team.running("/ray/session_") + team.running("ray::")
        for process in victims:
            with suppress(psutil.NoSuchProcess):
                process.kill()
        return not victims

    wait_until(is_gone, "Ray to exit", interval=0.1)
    time.sleep(OUTAGE_SECONDS)
    assert not any(server_on(team, host) for host in HOSTS)
    team.start()
    wait_for_replicas(team, 2)
    assert relays == set(team.running(RELAY))


STEPS: Final = (update, scale_down, drain, election, loss_of_ray)


async def disturb(team: Team, requests: int) -> bool:
    """Each step gets at least its share of the requests."""
    urls = [f"https://{team.net.address(host)}:4656/vision/chat" for host in HOSTS]
    lengths = [0] * CALLERS + [10 + 3 * number for number in range(STREAMS)]
    verdicts = []
    async with caller(*team.access("chat")) as session, asyncio.TaskGroup() as group:
        callers = Callers(session)
        tasks = [group.create_task(callers.keep_calling(url, chunks)) for url in urls for chunks in lengths]
        for step in STEPS:
            await asyncio.to_thread(step, team)
            while callers.counts["requests"] < requests / len(STEPS):
                await asyncio.sleep(PAUSE_SECONDS)
            if step is STEPS[-1]:
                callers.is_done = True
                await asyncio.wait(tasks)
            verdicts.append(callers.conclude(step.__name__))
    return all(verdicts)


def measure(options: Namespace) -> bool:
    with team_cluster(*HOSTS) as team:
        shutil.copy(serving_program.__file__, team.project / "app.py")
        team.member(f"{SERVE} {SCALING} app.py")
        wait_until(lambda: all(team.run(host, "ss -Hltn sport = :4656") for host in HOSTS), "the ingresses", interval=1)
        return asyncio.run(disturb(team, options.requests))
