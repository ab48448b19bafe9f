"""One region's responses to the messages of both protocols, on the production cores."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest
from msgspec.structs import replace

from orch.core.operations.multiregion import documents, driver, offers, parts
from orch.core.operations.multiregion.messages import Call
from orch.core.state.snapshots.archive import digest, dump, load
from orch.model.encoding.codec import pack
from orch.model.regions import multiregion as states
from orch.model.regions.multiregion import Message, Report
from orch.model.values import DAY, SECOND
from orch.sim.regions import jobs
from orch.sim.regions.region import Region
from orch.sim.regions.run import START


class One:
    """The region `us`, which has two nodes of 4000 MHz, as `eu` calls it."""

    def __init__(self) -> None:
        self.now = START
        self.region = Region("us", lambda: self.now, lambda _: None)

    def call(self, operation: str, job: dict[str, Any], stamp: int = 1, **fields: Any) -> Report:
        request = pack({"Job": documents.spanning(job)})
        message = Message(namespace="default", job_id=job["ID"], origin="eu", stamp=(stamp, "eu"), request=request)
        responses: list[Any] = []
        self.region.receive(Call("us", operation, replace(message, **fields)), responses.append)
        self.region.commit()
        return responses[0]

    def run(self, seconds: int) -> None:
        for _ in range(seconds * 4):
            self.now += SECOND // 4
            self.region.work()


def batch(number: int, count: int, **options: Any) -> dict[str, Any]:
    job = jobs.batch(Random(1), number)
    job["TaskGroups"][0]["Count"] = count
    job["TaskGroups"][0]["Tasks"][0]["Config"] = {"run_for": "5s"}
    return {**job, "Orch": {"Regions": ["us"], **options}}


def service(**config: str) -> dict[str, Any]:
    job = jobs.service(Random(1), 1)
    job["TaskGroups"][0]["Tasks"][0]["Config"] = config
    job["TaskGroups"][0]["ReschedulePolicy"] = {"Delay": 5 * SECOND, "DelayFunction": "constant", "Unlimited": True}
    update = {**job["Update"], "ProgressDeadline": 60 * SECOND}
    return {**job, "Update": update, "Multiregion": {"Regions": [{"Name": "us", "NodePool": "all"}]}}


@pytest.mark.parametrize(
    ("job", "fit"),
    [
        (batch(1, 2), offers.FULL_FIT),
        (batch(1, 3), offers.PARTIAL_FIT),
        (batch(1, 3, MaxParallel=2), offers.FULL_FIT),
        (batch(1, 2, Gang=True), offers.FULL_FIT),
        (batch(1, 3, Gang=True), offers.NO_FIT),
    ],
)
def test_a_probe_reports_full_partial_or_no_fit(job: dict[str, Any], fit: int) -> None:
    assert One().call(offers.PROBE, job).fit == fit


def test_a_declined_offer_stays_declined_when_capacity_returns() -> None:
    one = One()
    assert one.call(offers.OFFER, batch(1, 2), need=offers.FULL_FIT).state == offers.ACCEPTED
    one.run(1)
    assert one.call(offers.OFFER, batch(2, 2), need=offers.FULL_FIT).state == offers.DECLINED
    one.run(10)
    assert one.call(offers.OFFER, batch(2, 2), need=offers.FULL_FIT).state == offers.DECLINED
    assert one.call(offers.OFFER, batch(2, 2), 2, need=offers.FULL_FIT).state == offers.ACCEPTED


def test_a_stop_fences_off_an_offer_that_arrives_later() -> None:
    one = One()
    one.call(offers.REVOKE, batch(1, 1), 2, stop=states.StopOptions())
    assert one.call(offers.OFFER, batch(1, 1), 1, need=offers.FULL_FIT).state == states.SUPERSEDED
    assert not list(one.region.state.jobs())


def test_an_acceptance_is_kept_until_the_home_region_has_it() -> None:
    one, job = One(), batch(1, 1)
    one.call(offers.OFFER, job, need=offers.FULL_FIT)
    one.call(parts.STEP, job, goal=states.STOP, stop=states.StopOptions(purge=True))
    one.now += 30 * DAY
    one.call(driver.COLLECT, job)
    assert one.call(offers.OFFER, job, need=offers.FULL_FIT).state == offers.ACCEPTED
    assert not list(one.region.state.jobs()), "the job does not run again"
    assert one.call(offers.POLL, job).state == offers.GONE
    one.now += 30 * DAY
    one.call(driver.COLLECT, job)
    assert not any(one.region.state.rows(table) for table in states.TABLES)


def test_a_blocked_region_replaces_a_failed_allocation() -> None:
    one, job = One(), service(run_for="10s", exit_code="1")
    for goal in (states.STAGE, states.RUN):
        one.call(parts.STEP, job, goal=goal)
    one.run(22)
    allocs = one.region.state.allocs_by_job("default", job["ID"])
    assert [alloc.client_status for alloc in allocs] == ["failed", "running"]
    assert one.call(parts.STEP, job, goal=states.RUN).state == states.BLOCKED
    assert one.region.state.job("default", job["ID"]).node_pool == "all"
    assert digest(load(dump(one.region.store)())) == digest(one.region.store)


def test_an_aborted_or_superseded_rollout_does_not_start() -> None:
    one, job = One(), service()
    one.call(parts.STEP, job, goal=states.STAGE)
    one.call(parts.STEP, job, goal=states.ABORT)
    assert one.call(parts.STEP, job, goal=states.RUN).state == states.CANCELLED
    one.call(parts.STEP, job, 3, goal=states.STAGE)
    assert one.call(parts.STEP, job, 2, goal=states.RUN).state == states.SUPERSEDED
    assert not list(one.region.state.jobs())


def test_a_region_marks_the_job_with_the_time_of_its_rollout() -> None:
    one, job = One(), service()
    for goal in (states.STAGE, states.RUN):
        one.call(parts.STEP, job, 7, goal=goal)
    assert one.region.state.job("default", job["ID"]).rollout_time == 7
