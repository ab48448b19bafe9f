"""Which slots of a map or an array the scheduler fills, and what the job then asks of the queue."""

import pytest
from msgspec.structs import replace

from orch.core.broker.demand import demand_of
from orch.core.state.workloads.outcome import job_outcome
from orch.model.allocs.alloc import DesiredTransition
from orch.model.command import AllocClientUpdate, AllocUpdateDesiredTransition
from orch.model.values import SECOND
from tests.support import run_blocks
from tests.support.quota_world import QuotaWorld, gpu_node

TASK = {"Driver": "mock_driver", "Config": {"run_for": "10h"}}


class WorkerWorld(QuotaWorld):
    """A node with ten GPUs."""

    def __init__(self, options):
        super().__init__(gpu_node(1, count=10))
        self._options = options

    def start(self, name="run", count=100):
        job = {"Type": "batch", "Orch": self._options if name == "run" else None}
        self.submit("default", name, count, task=TASK, job=job, Devices=[{"Name": "gpu", "Count": 1}], CPU=100)

    @property
    def job(self):
        return self.state.job("default", "run")

    @property
    def demand(self):
        blocked = self.state.blocked_evals_by_job("default", "run")
        return sum(demand_of(self.job, evaluation).allocations for evaluation in blocked)

    def want(self, slots):
        self.want_workers("default", "run", slots)

    def end(self, workers, status="complete"):
        self.write((AllocClientUpdate(alloc=tuple(replace(worker, client_status=status) for worker in workers)),))
        self.run(3 * SECOND)


@pytest.fixture(params=[run_blocks.function(1000), run_blocks.array(1000)], ids=["map", "array"])
def world(request):
    return WorkerWorld(request.param)


def test_a_run_starts_with_a_few_workers_and_follows_the_latest_request(world):
    world.start()
    assert (len(world.live("run")), world.demand) == (4, 0)
    for slots, expected in ((8, (8, 0)), (100, (10, 90)), (12, (10, 2)), (10, (10, 0))):
        world.want(slots)
        assert (len(world.live("run")), world.demand) == expected


def test_no_worker_follows_one_that_has_found_no_item_and_the_job_succeeds(world):
    world.start()
    world.want(100)
    world.end(world.live("run"))
    assert (len(world.state.allocs_by_job("default", "run")), world.demand) == (10, 0)
    assert job_outcome(world.state, world.job).status == "complete"


def test_a_later_request_adds_workers_again(world):
    world.start()
    world.end(world.live("run")[:1])
    world.want(6)
    assert len(world.live("run")) == 5


def test_a_run_that_has_waited_keeps_its_place_for_all_of_its_workers(world):
    world.start("earlier", 10)
    world.start(count=30)
    assert world.demand == 30
    world.start("later", 1)
    world.stop("default", "earlier")
    assert (len(world.live("run")), world.live("later")) == (10, [])


def test_a_run_that_has_waited_alone_starts_with_a_few_workers(world):
    world.start("earlier", 10)
    world.start(count=30)
    world.end(world.live("earlier")[:2])
    assert (len(world.live("run")), world.demand) == (2, 28)
    world.stop("default", "earlier")
    assert (len(world.live("run")), world.demand) == (4, 0)


def test_a_request_does_not_outlast_its_job_version(world):
    world.start(count=5)
    world.want(5)
    world.start(count=6)
    assert len(world.live("run")) == 6


def test_after_the_last_item_no_worker_is_replaced_and_the_job_succeeds(world):
    world.start()
    marked, stopped, *others = world.live("run")
    world.write((AllocUpdateDesiredTransition(allocs={marked.id: DesiredTransition(completes_job=True)}),))
    world.end([stopped], "lost")
    world.want(100)
    world.end([marked, *others], "failed")
    assert len(world.state.allocs_by_job("default", "run")) == 4
    assert job_outcome(world.state, world.job).status == "complete"
