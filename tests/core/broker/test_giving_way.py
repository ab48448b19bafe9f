"""Workers give their quota to a job of higher priority."""

import pytest

from orch.core.broker.giving_way import should_give_way
from orch.model.allocs.alloc import DesiredTransition
from orch.model.allocs.termination import Reason
from orch.model.command import AllocUpdateDesiredTransition
from tests.support import run_blocks
from tests.support.quota_world import QuotaWorld, gpu_node

TASK = {"Driver": "mock_driver", "Config": {"run_for": "10h"}}
ITEMS = run_blocks.function(1000)


def submit(world, name, count=1, gpus=1, namespace="ml", **job):
    devices = [{"Name": "gpu", "Count": gpus}] if gpus else []
    world.submit(namespace, name, count, task=TASK, job={"Type": "batch", **job}, Devices=devices, CPU=100)


def filled(*nodes, count=4, borrow=False, options=ITEMS):
    world = QuotaWorld(*(nodes or [gpu_node(1, count=8)]))
    world.limit("ml", borrow=borrow, device={"name": "gpu", "count": 4})
    submit(world, "array", count, Priority=30, Orch=options)
    world.want_workers("ml", "array", count)
    return world


def finish_items(world, most=10):
    """Let workers give way one after another, and return their number."""
    for number in range(most):
        job = world.state.job("ml", "array")
        chosen = [worker for worker in world.live("array") if should_give_way(world.state, job, worker, now=world.now)]
        if not chosen:
            return number
        transition = DesiredTransition(migrate=True, reason=Reason.PREEMPTED.value, reschedule=False)
        world.write((AllocUpdateDesiredTransition(allocs={chosen[-1].id: transition}),))
        world.act("job.evaluate", Namespace="ml", JobID="array")
    return most


@pytest.mark.parametrize("workers", [4, 20])
@pytest.mark.parametrize(
    ("count", "gpus", "job"), [(1, 1, {}), (1, 4, {}), (3, 1, {"Orch": ITEMS}), (3, 1, {"Orch": {"Gang": True}})]
)
def test_only_the_needed_workers_leave_and_they_return(workers, count, gpus, job):
    world = filled(count=workers)
    submit(world, "run", count, gpus, **job)
    assert finish_items(world) == count * gpus
    assert len(world.live("run")) == count
    world.stop("ml", "run")
    assert len(world.live("array")) == 4


@pytest.mark.parametrize("borrow", [False, True])
def test_the_workers_leave_one_node_of_a_full_cluster(borrow):
    world = filled(gpu_node(1), gpu_node(2), borrow=borrow)
    submit(world, "run", gpus=2)
    assert finish_items(world) == 2
    assert world.live("run")


@pytest.mark.parametrize("job", [{"gpus": 5}, {"Datacenters": ["elsewhere"]}, {"Priority": 30}, {"Priority": 20}])
def test_no_worker_leaves_for_a_job_that_cannot_run_or_is_behind(job):
    world = filled()
    submit(world, "run", **job)
    assert finish_items(world) == 0


def test_a_job_without_items_keeps_its_quota():
    world = filled(options={})
    submit(world, "run")
    assert world.blocked("run").waiting.keys == ("quota:ml",)


def test_workers_leave_only_once_there_is_capacity():
    world = filled(gpu_node(1), gpu_node(2))
    world.add(gpu_node(3, count=3))
    submit(world, "other", gpus=3, namespace="default")
    submit(world, "run", gpus=3)
    assert finish_items(world) == 0
    world.stop("default", "other")
    assert finish_items(world) == 3
    assert world.live("run")


@pytest.mark.parametrize("purge", [False, True])
def test_quota_is_kept_across_an_election_until_the_job_is_stopped(purge):
    world = filled()
    submit(world, "run", gpus=3)
    finish_items(world, 1)
    world.elect()
    submit(world, "without-gpus", gpus=0, Priority=30, Orch=ITEMS)
    assert world.live("without-gpus")
    assert world.reasons("array") == ("device gpu exhausted (kept for a job ahead in the queue)",)
    world.stop("ml", "run", purge=purge)
    assert (len(world.live("array")), finish_items(world)) == (4, 0)


def test_several_jobs_take_turns():
    world = filled()
    for name in "abc":
        submit(world, name)
    assert finish_items(world) == 3
    assert all(world.live(name) for name in "abc")


def test_fewer_of_many_workers_leave_once_the_limit_is_raised():
    world = filled(gpu_node(1, count=32), count=24)
    world.limit("ml", device={"name": "gpu", "count": 24})
    submit(world, "run", gpus=22)
    finish_items(world, 2)
    world.limit("ml", device={"name": "gpu", "count": 26})
    assert finish_items(world, 24) == 18
    assert world.live("run")
