"""Schedulers with stale views of the cluster, and a node that only the leader knows to be bad."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from orch.actors import supervisor
from orch.actors.hosts.running import call_actor
from orch.common.protocols.to_any import PING
from tests.support.faults import ENTRIES, REJECTED
from tests.support.place import CAPACITY, SCHEDULERS, TIMEOUT, Place, fake_node_cluster
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]

REJECTIONS = 5


@pytest.fixture
def place() -> Iterator[Place]:
    start = supervisor.ensure_actor

    def start_with_fault(name: str, host: supervisor.Host, entry: str, config: bytes) -> Any:
        return start(name, host, ENTRIES.get(entry, entry), config)

    options = {"plan_rejection_tracker.enabled": "1", "plan_rejection_tracker.node_threshold": str(REJECTIONS)}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(supervisor, "ensure_actor", start_with_fault)
        with fake_node_cluster(**options) as place:
            yield place


def _rejected_plans() -> int:
    """Count the rejected plans that the schedulers had to retry."""
    return sum(call_actor(f"scheduler-1-{number + 1}", PING, None)["refused_plans"] for number in range(SCHEDULERS))


def test_no_node_is_overcommitted_and_a_node_that_rejects_all_plans_becomes_ineligible(place: Place) -> None:
    jobs, count = 40, 50  # 2000 allocations where 2360 fit
    with ThreadPoolExecutor(8) as users:
        evals = set(users.map(lambda number: place.submit(f"crowd-{number}", count=count), range(jobs)))
    wait_until(lambda: all(len(place.live(f"crowd-{number}")) == count for number in range(jobs)), "all jobs", TIMEOUT)
    assert Counter(one["Status"] for one in place.ask("/v1/evaluations") if one["ID"] in evals) == {"complete": jobs}
    found = [one for number in range(jobs) for one in place.live(f"crowd-{number}")]
    assert len({one["Name"] for one in found}) == jobs * count
    assert max(Counter(one["NodeID"] for one in found).values()) <= CAPACITY
    assert REJECTED not in {one["NodeName"] for one in found}
    assert _rejected_plans() > REJECTIONS, "schedulers collided on other nodes, too"

    # Those jobs picked the bad node a random number of times; these jobs always bring it to the threshold.
    only_there = [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": REJECTED}]
    for number in range(REJECTIONS):
        place.submit(f"pinned-{number}", count=1, Constraints=only_there)

    def eligibility() -> list[str]:
        return [one["SchedulingEligibility"] for one in place.ask("/v1/nodes") if one["Name"] == REJECTED]

    wait_until(lambda: eligibility() == ["ineligible"], "the node to become ineligible", TIMEOUT)
