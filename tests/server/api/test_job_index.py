"""The index of finished jobs gives the lists that a visit to every job gives, and visits only the changed jobs."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from orch.core.state.rows.steps import finish
from orch.core.state.snapshot import Snapshot
from orch.server.api.http.pagination import Page
from orch.server.api.http.query import Query
from orch.server.api.routes.evals import list_evals
from orch.server.api.summaries import alloc_lists, job_index, job_lists, paging
from orch.server.api.summaries.activity import activity
from orch.server.api.summaries.jobs import job_condition
from tests.support.batch_world import BatchWorld, group


def page(world, **values):
    return finish(job_lists.job_page(world.store.snapshot(), Query(values=values), world.now))


def alloc_page(world, **values):
    return finish(alloc_lists.alloc_page(world.store.snapshot(), Query(values=values), world.now))


def newest_evals(world, **values):
    """The items of the first page, and the token of the next page."""
    query = Query(values={"reverse": "true", "per_page": "2", **values})
    body = list_evals(world.store.snapshot(), query).body()
    listed, items = body if isinstance(body, Page) else finish(body), []
    try:
        while True:
            items += next(listed.batches)
    except StopIteration as end:
        return items, end.value


def check(world):
    state = world.store.snapshot()
    healths = [finish(job_condition(state, job, world.now)) for job in state.jobs()]
    overview = finish(job_lists.job_overview(state, Query(), world.now))
    assert overview["Jobs"] == Counter(one.state for one in healths)
    assert overview["Allocations"] == sum(
        (one.tally.counts + Counter(unplaced=one.unplaced) for one in healths), Counter()
    )
    counted = finish(activity(state, world.now))
    assert counted["Jobs"] == Counter(job.status for job in state.jobs())
    assert counted["Allocations"] == Counter(alloc.client_status for alloc in state.allocs())
    for values in ({}, {"page": "2"}, {"page": "9"}, {"status": "failed"}, {"sort": "submitted"}):
        assert page(world, **values) == page(world, search="job", **values), values  # a search visits every job
        if "sort" not in values:
            assert alloc_page(world, **values) == alloc_page(world, search="job", **values), values
    for values in ({}, {"status": "complete"}, {"status": "pending"}):
        assert newest_evals(world, **values) == newest_evals(world, next_token=f"{2**63}.", **values), values


@pytest.mark.parametrize("seed", range(2))
def test_the_index_follows_submissions_failures_stops_and_purges(seed, monkeypatch):
    for module in (paging, job_lists, alloc_lists):
        monkeypatch.setattr(module, "PAGE_SIZE", 2)
    chance, world = random.Random(seed), BatchWorld(2)
    for step in range(40):
        job_id = f"job-{chance.randrange(7)}"
        action = chance.choice(("submit", "submit", "fail", "stop", "purge", "wait"))
        if action == "submit" or world.job(job_id) is None:
            world.submit(job_id, group(chance.randint(1, 2)), more={"Meta": {"step": str(step)}})
        elif action == "fail" and world.live(job_id):
            world.fail(world.live(job_id)[0])
        elif action in ("stop", "purge"):
            world.ask("job.deregister", Namespace="default", JobID=job_id, Purge=action == "purge")
        check(world)
        world.wait(chance.choice((1, 12)))
        check(world)


def test_finished_jobs_are_classified_once_and_sort_below_live_work(monkeypatch):
    world = BatchWorld(1)
    for job_id in ("failed", "complete"):
        world.submit(job_id)
        world.wait(1)
    world.fail(world.live("failed")[0])
    world.wait(15)
    world.submit("running")
    world.wait(3)
    assert [row["Status"] for row in page(world)["Items"]] == ["running", "succeeded", "failed"]
    visited = []
    monkeypatch.setattr(job_index, "job_condition", lambda *args: visited.append(args[1].id) or job_condition(*args))
    page(world)
    assert visited == ["running"]


def test_a_page_of_allocations_or_evaluations_reads_only_the_newest_finished_jobs(monkeypatch):
    for module in (paging, alloc_lists):
        monkeypatch.setattr(module, "PAGE_SIZE", 2)
    world = BatchWorld(1)
    for number in range(6):
        world.submit(f"job-{number}")
        world.wait(15)
    assert alloc_page(world)["Statuses"] == {"complete": 6}
    read = set()

    def record_reads(name):
        plain = getattr(Snapshot, name)
        monkeypatch.setattr(Snapshot, name, lambda state, *key: read.add(key[1]) or plain(state, *key))

    for name in ("allocs", "evals"):
        monkeypatch.delattr(Snapshot, name)
        record_reads(f"{name}_by_job")
    assert [row["JobID"] for row in alloc_page(world)["Items"]] == ["job-5", "job-4"]
    assert read == {"job-5", "job-4"}
    assert len(newest_evals(world)[0]) == 2
    assert read == {"job-5", "job-4", "job-3"}
