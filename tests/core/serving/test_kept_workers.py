"""Which idle kept workers yield to a waiting job."""

import pytest
from msgspec.structs import replace

from orch.core.scheduling.views.view import ClusterView
from orch.core.serving import kept_workers
from orch.core.serving.kept_workers import Searches
from orch.core.serving.yielding import choose_victims
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.quota_world import QuotaWorld, gpu_node

TASK = {"Driver": "mock_driver", "Config": {"run_for": "10h"}}
KEPT = {"Orch": run_blocks.kept_worker()}


def submit(world, name, gpus=1, namespace="default", count=1, **job):
    devices = [{"Name": "gpu", "Count": gpus}] if gpus else []
    world.submit(namespace, name, count, task=TASK, job={"Type": "batch", **job}, Devices=devices, CPU=100)


@pytest.fixture
def world():
    """Of four GPUs, a run has one, and two idle workers have one each. A third worker has none."""
    world = QuotaWorld(gpu_node(1, count=4))
    world.limit("ml", device={"name": "gpu", "count": 2})
    world.limit("small", device={"name": "gpu", "count": 1})
    submit(world, "run")
    for name, gpus in (("none", 0), ("a", 1), ("b", 1)):
        submit(world, name, gpus, "ml", **KEPT)
    return world


def spare(world):
    return [worker for name in ("none", "a", "b") for worker in world.live(name)]


def yielding(world):
    view = ClusterView()
    for part in world.store.view_parts():
        view.apply(part)
    searches = Searches().take(world.state, spare(world))
    found = (choose_victims(search.bundle, view, search.spare, now=world.now) for search in searches)
    return sorted(victim.job_id for victims in found for victim in victims)


@cases(
    "job, victims",
    job_that_fits=({"gpus": 1}, []),
    job_that_lacks_one_gpu=({"gpus": 2, "Priority": 1}, ["a"]),
    job_that_lacks_two_gpus=({"gpus": 3}, ["a", "b"]),
    job_that_also_lacks_the_runs_gpu=({"gpus": 4}, []),
    gang=({"count": 3, "Orch": {"Gang": True}}, ["a", "b"]),
    gang_that_would_not_fit=({"count": 4, "Orch": {"Gang": True}}, []),
    system_job=({"gpus": 2, "Type": "sysbatch"}, ["a"]),
    job_that_lacks_the_workers_quota=({"namespace": "ml"}, ["a"]),
    job_that_lacks_another_quota=({"gpus": 2, "namespace": "small"}, []),
    job_of_another_datacenter=({"Datacenters": ["elsewhere"]}, []),
)
def test_the_workers_that_yield_to(world, job, victims):
    submit(world, "waiting", **job)
    assert yielding(world) == victims


def test_no_worker_yields_to_a_job_of_another_node_pool_or_to_its_own_job(world):
    world.add(replace(gpu_node(2, count=1), node_pool="other"))
    submit(world, "waiting", count=2, NodePool="other")
    assert yielding(world) == []
    submit(world, "a", 1, "ml", count=2, **KEPT)
    world.want_workers("ml", "a", 2)
    assert yielding(world) == ["b"]


def test_the_jobs_take_turns_and_a_search_is_repeated_only_after_a_change(world, monkeypatch):
    monkeypatch.setattr(kept_workers, "SEARCHES_AT_ONCE", 1)
    searches = Searches()

    def searched(workers):
        return [search.bundle.job.id for search in searches.take(world.state, workers)]

    for name in ("first", "second"):
        submit(world, name, 4)
    assert [searched(spare(world)) for _ in range(3)] == [["first"], ["second"], []]
    (search,) = searches.take(world.state, spare(world)[1:])
    searches.repeat(search)
    assert [searched(spare(world)[1:]) for _ in range(3)] == [["second"], ["first"], []]
    submit(world, "third", 4)
    assert [searched(spare(world)[1:]) for _ in range(3)] == [["third"], ["second"], ["first"]]
