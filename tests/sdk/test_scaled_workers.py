"""Scaling leaves no item without a worker, whenever the other workers exit."""

import asyncio
import os
import time
from contextlib import contextmanager
from pathlib import Path

import pytest

import orch
from orch.actors.node import NodeAgent
from orch.actors.scheduler import Scheduler
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
TIMEOUT = 60


class Workers:
    """A run each of whose items waits on its own worker until that worker is released."""

    def __init__(self, running, run):
        self.run, self._directory = run, running.directory
        self.until(lambda: run.progress().running == run.progress().total)
        *self.early, self.last = (one["ID"] for one in sorted(run.allocations(), key=lambda one: one["Name"]))

    def until(self, condition):
        wait_until(condition, timeout=TIMEOUT, interval=0.05)

    def alloc(self, worker):
        return next(one for one in self.run.allocations() if one["ID"] == worker)

    def release(self, worker):
        for directory in self._directory.glob(f"*/alloc/{worker}/alloc"):
            (directory / "go").touch()

    def finish_early(self):
        for worker in self.early:
            self.release(worker)
        self.until(lambda: self.run.progress().succeeded == len(self.early))

    def end_early(self):
        self.finish_early()
        self.until(lambda: all(self.alloc(worker)["ClientStatus"] == "complete" for worker in self.early))

    def scale(self, count):
        self.run.client.put(f"/v1/job/{self.run.id}/scale", {"Target": {"Group": "main"}, "Count": count})

    def await_plan(self):
        self.until(lambda: (one := self.alloc(self.last))["JobVersion"] or one["DesiredStatus"] == "stop")

    def status(self):
        return self.run.outcome()["Status"]

    def finish(self):
        """The job's outcome and its successes, once all wanted workers were released."""

        def has_ended():
            for alloc in self.run.allocations():
                if alloc["DesiredStatus"] == "run":
                    self.release(alloc["ID"])
            return self.status() != "unfinished"

        self.until(has_ended)
        return self.status(), self.run.progress().succeeded


@pytest.fixture
def size():
    return 2


@pytest.fixture(params=["array", pytest.param("map", marks=pytest.mark.extended)])
def workers(request, running, tmp_path, size):
    settings = {"cluster": running.cluster, "cpu": 100, "memory": 200, "kill_timeout": "1s"}
    if request.param == "array":
        script = 'until [ -e "$NOMAD_ALLOC_DIR/go" ]; do sleep 0.05; done'
        run = orch.run_command(
            "sh", "-c", script, array=range(size), max_parallel=size, working_dir=tmp_path, **settings
        )
        return Workers(running, run)

    @orch.function(**settings)
    def call(_):
        while not Path(os.environ["NOMAD_ALLOC_DIR"], "go").exists():
            time.sleep(0.05)

    return Workers(running, call.map(range(size), max_parallel=size))


@contextmanager
def held(owner, name):
    """Calls of the method wait until the block ends."""
    method = getattr(owner, name)

    async def waiting(*args):
        while getattr(owner, name) is waiting:
            await asyncio.sleep(0.01)
        return await method(*args)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, name, waiting)
        yield


def test_a_worker_runs_out_of_items_between_the_scaling_and_its_plan(workers):
    with held(Scheduler, "_ask_leader"):
        workers.scale(1)
        workers.finish_early()
    workers.await_plan()
    assert workers.finish() == ("complete", 2)


def test_a_worker_has_completed_before_the_scaling(workers):
    workers.end_early()
    workers.scale(1)
    workers.await_plan()
    assert workers.finish() == ("complete", 2)
    assert len(workers.run.allocations()) == 2


def test_a_workers_exit_is_reported_after_the_plan(workers):
    with held(NodeAgent, "_report"):
        workers.finish_early()
        workers.scale(1)
        workers.await_plan()
    assert workers.finish() == ("complete", 2)


def test_a_run_is_scaled_to_zero_and_up_at_once(workers):
    workers.end_early()
    with held(Scheduler, "_ask_leader"):
        workers.scale(0)
        workers.scale(1)
    workers.await_plan()
    assert workers.finish() == ("complete", 2)


def test_a_run_without_workers_is_stopped_and_continues_when_scaled_up(workers):
    workers.end_early()
    workers.scale(0)
    workers.await_plan()
    assert workers.finish() == ("stopped", 1)
    with pytest.raises(orch.RemoteError, match="scaled to 0 workers"):
        workers.run.results(TIMEOUT)
    workers.scale(1)
    assert workers.finish() == ("complete", 2)


@pytest.mark.parametrize("size", [3])
def test_a_worker_beyond_the_count_is_replaced_after_a_preemption(running, workers):
    workers.end_early()
    workers.scale(2)
    workers.await_plan()
    preemption = {"PreemptionConfig": {"BatchSchedulerEnabled": True}}
    running.cluster.client.put("/v1/operator/scheduler/configuration", preemption)
    whole_node = orch.Task("main", orch.raw_exec("/bin/true"), cpu=20000, memory=16)
    urgent = orch.Job(f"before-{workers.run.id}", whole_node, type="batch", priority=90)
    running.cluster.submit(urgent).wait("complete", TIMEOUT)
    assert workers.finish() == ("complete", 3)
