"""Schedulers, the broker and the leader die while they work, on real Ray: each job gets what it asked for, once.

The nodes are pretended. The simulator tries the same in thousands of ways (`orch sim`).
"""

from __future__ import annotations

import os
import signal
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from orch.actors.hosts.running import call_actor
from orch.common.protocols.to_any import PING
from orch.model.values import MILLISECOND, SECOND
from tests.support.place import CAPACITY, NODES, SCHEDULERS, TIMEOUT, Place, fake_node_cluster
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def place() -> Iterator[Place]:
    with fake_node_cluster() as place:
        yield place


def strike(actor: str, number: signal.Signals) -> None:
    """Send a signal to the process of an actor, once it runs."""

    def pid() -> int:
        try:
            return int(call_actor(actor, PING, None)["pid"])
        except Exception:  # Ray raises a different error for each kind of actor unavailability
            return 0

    os.kill(wait_until(pid, f"{actor} to run", TIMEOUT), number)


def test_schedulers_are_killed_and_paused_and_every_job_is_placed_once(place: Place) -> None:
    jobs, count = 40, 50  # 2000 allocations where 2400 fit: schedulers collide all the time
    with ThreadPoolExecutor(8) as users:
        submitted = users.map(lambda number: place.submit(f"crowd-{number}", count=count), range(jobs))
        for victim in range(1, SCHEDULERS):
            strike(f"scheduler-1-{victim}", signal.SIGKILL)
            sleeper = f"scheduler-1-{victim % SCHEDULERS + 1}"
            strike(sleeper, signal.SIGSTOP)  # this scheduler later resumes with a stale view
            wait_for_more(lambda: _completed(place), upto=jobs)
            _wake_all()
        evals = set(submitted)
    wait_until(lambda: all(len(place.live(f"crowd-{number}")) == count for number in range(jobs)), "all jobs", TIMEOUT)
    assert Counter(one["Status"] for one in place.ask("/v1/evaluations") if one["ID"] in evals) == {"complete": jobs}
    found = [one for number in range(jobs) for one in place.live(f"crowd-{number}")]
    assert len({one["Name"] for one in found}) == jobs * count
    assert max(Counter(one["NodeID"] for one in found).values()) <= CAPACITY
    for number in range(jobs):
        place.client.delete(f"/v1/job/crowd-{number}", purge=True)


@pytest.mark.parametrize(
    "fault", [signal.SIGKILL, pytest.param(signal.SIGSTOP, marks=pytest.mark.extended)], ids=["dies", "hangs"]
)
def test_the_broker_fails_and_is_replaced_and_every_job_is_placed_once(place: Place, fault: signal.Signals) -> None:
    names = [f"brokered-{fault}-{number}" for number in range(60)]
    first = wait_until(_active_broker, "the leader to use its broker", TIMEOUT)
    with ThreadPoolExecutor(8) as users:
        submitted = users.map(lambda name: place.submit(name, count=3), names)
        evals = {next(submitted) for _ in range(10)}
        os.kill(first["pid"], fault)
        evals |= set(submitted)
    wait_until(lambda: evals <= _completed(place), "all evaluations to complete", TIMEOUT)
    assert [len(place.ask(f"/v1/job/{name}/allocations")) for name in names] == [3] * len(names)

    def delivers() -> bool:
        place.client.put(f"/v1/job/{names[0]}/evaluate", {"JobID": names[0]})
        status = _active_broker()
        return bool(status and status["pid"] != first["pid"] and status["deliveries"])

    wait_until(delivers, "a new broker to deliver evaluations", TIMEOUT)
    for name in names:
        place.client.delete(f"/v1/job/{name}", purge=True)


def _active_broker() -> dict[str, Any] | None:
    try:
        status = call_actor("broker-1", PING, None, timeout=1.0)
    except Exception:  # Ray raises a different error for each kind of actor unavailability
        return None
    return status if status.get("is_active") else None


def wait_for_more(found: Callable[[], Collection[Any]], *, upto: int) -> None:
    """Wait until `found` returns more items than now, unless it already returns `upto` items."""
    now = len(found())
    wait_until(lambda: len(found()) > now or now >= upto, "progress", TIMEOUT)


def _wake_all() -> None:
    for process in _ours():
        os.kill(process, signal.SIGCONT)


def _ours() -> list[int]:
    import psutil

    return [child.pid for child in psutil.Process().children(recursive=True)]


@pytest.mark.extended
def test_a_rolling_update_continues_while_the_leader_is_killed_repeatedly(place: Place) -> None:
    count, parallel = 10, 2
    update = {"MaxParallel": parallel, "MinHealthyTime": 100 * MILLISECOND, "HealthyDeadline": 60 * SECOND,
              "ProgressDeadline": 600 * SECOND}  # fmt: skip
    place.submit("rolling", count=count, Update=update)
    wait_until(lambda: place.deployment("rolling", 0).get("Status") == "successful", "the first version", TIMEOUT)
    place.submit("rolling", count=count, command="second", Update=update)
    kills, fewest = 0, count
    while _healthy(place) < count:
        strike("server-1", signal.SIGKILL)
        kills += 1
        wait_for_more(lambda: range(_healthy(place)), upto=count)
        fewest = min(fewest, len(place.live("rolling")))
    wait_until(lambda: place.deployment("rolling", 1)["Status"] == "successful", "the second version", TIMEOUT)
    assert kills > 1
    assert fewest >= count - parallel
    assert {one["JobVersion"] for one in place.live("rolling")} == {1}


def _healthy(place: Place) -> int:
    groups = place.deployment("rolling", 1).get("TaskGroups") or {"g": {"HealthyAllocs": 0}}
    return int(groups["g"]["HealthyAllocs"])


def test_a_drain_of_canaries_completes_in_time_although_the_leader_dies(place: Place) -> None:
    update = {"MaxParallel": 1, "Canary": 2, "MinHealthyTime": 100 * MILLISECOND, "ProgressDeadline": 600 * SECOND}
    place.submit("trial", count=4, Update=update)
    wait_until(lambda: place.deployment("trial", 0).get("Status") == "successful", "the first version", TIMEOUT)
    place.submit("trial", count=4, command="second", Update=update)

    def canaries() -> list[dict[str, Any]]:
        return [one for one in place.live("trial") if one["JobVersion"] == 1 and one["ClientStatus"] == "running"]

    wait_until(lambda: len(canaries()) == 2, "two canaries", TIMEOUT)
    node = canaries()[0]["NodeID"]
    place.client.put(f"/v1/node/{node}/drain", {"DrainSpec": {"Deadline": 30 * SECOND}})
    strike("server-1", signal.SIGKILL)
    wait_until(lambda: place.ask(f"/v1/node/{node}")["DrainStrategy"] is None, "the drain to end", 60 + TIMEOUT)
    assert place.ask(f"/v1/node/{node}")["SchedulingEligibility"] == "ineligible"
    wait_until(lambda: node not in {one["NodeID"] for one in place.live("trial")}, "the last to leave", TIMEOUT)
    wait_until(lambda: len(canaries()) == 2, "canaries elsewhere", TIMEOUT)
    assert len([one for one in place.live("trial") if one["JobVersion"] == 0]) == 4


def test_a_burst_of_jobs_causes_no_node_to_be_marked_down(place: Place) -> None:
    jobs = 1_000
    with ThreadPoolExecutor(16) as users:
        evals = set(users.map(lambda number: place.submit(f"storm-{number}", count=1), range(jobs)))
    wait_until(lambda: len(_completed(place) & evals) == jobs, "all evaluations to complete", TIMEOUT)
    nodes = [one for one in place.ask("/v1/nodes") if one["NodePool"] == "pretended"]
    assert Counter(one["Status"] for one in nodes) == {"ready": NODES}
    assert not [one["ID"] for one in nodes if _was_lost(place, one["ID"])]


def _completed(place: Place) -> set[str]:
    return {one["ID"] for one in place.ask("/v1/evaluations") if one["Status"] == "complete"}


def _was_lost(place: Place, node_id: str) -> bool:
    return any("missed" in event["Message"] for event in place.ask(f"/v1/node/{node_id}")["Events"])
