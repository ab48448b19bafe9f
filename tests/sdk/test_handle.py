"""`wait` and `logs` report what really became of a submission."""

import pytest

import orch
from orch.model.errors import Timeout
from tests.support.cli import address as address
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
ONCE = {"restart": {"attempts": 0, "mode": "fail"}, "reschedule": {"attempts": 0, "unlimited": False}}


@pytest.fixture
def cluster(address):
    return orch.Cluster(orch.Client(address))


def shell(name, script, *, type="batch", count=1, memory=32, **group):
    task = orch.Task("t", orch.raw_exec("/bin/sh", "-c", script), cpu=20, memory=memory)
    return orch.Job(name, orch.Group("g", task, count=count, **{**ONCE, **group}), type=type)


def test_a_service_that_crashes_is_never_healthy(cluster):
    job = cluster.submit(shell("crashes", "echo no config >&2; exit 3", type="service"))
    with pytest.raises(orch.OrchError):
        job.wait("healthy", timeout=1)
    wait_until(lambda: any(alloc["ClientStatus"] == "failed" for alloc in job.allocations()), "the crash")
    with pytest.raises(orch.OrchError, match=r"(?s)exited with code 3.*no config"):
        job.wait("healthy", timeout=3)
    job.stop(purge=True)


def test_one_failed_allocation_ends_the_wait_while_others_run(cluster):
    job = cluster.submit(shell("half", "[ $NOMAD_ALLOC_INDEX = 0 ] && exec sleep 600; echo oops >&2; exit 2", count=2))
    with pytest.raises(orch.OrchError, match=r"(?s)half.g\[1\] will not be rescheduled.*exited with code 2.*oops"):
        job.wait("complete", timeout=120)
    job.stop()
    with pytest.raises(orch.OrchError, match="it was stopped"):
        job.wait("complete", timeout=120)


def test_a_failure_that_is_rescheduled_is_waited_for(cluster, tmp_path):
    again = {"attempts": 1, "interval": "1h", "delay": "5s", "delay_function": "constant", "unlimited": False}
    job = cluster.submit(shell("flaky", f"echo try; mkdir {tmp_path}/once && exit 1; echo done", reschedule=again))
    job.wait("complete", timeout=120)
    assert list(job.logs(follow=True)).count("try") == 2


def test_a_time_limit_is_a_failure(cluster):
    job = cluster.submit(shell("limited", "exec sleep 600", max_run_duration="1s"))
    with pytest.raises(orch.OrchError, match="time limit"):
        job.wait("complete", timeout=120)


def test_an_unplaceable_job_reports_the_reason_and_a_suggestion(cluster):
    job = cluster.submit(shell("huge", "true", memory="900TiB"))
    path = "/v1/job/huge/evaluations"
    wait_until(lambda: any(one.get("FailedTGAllocs") for one in cluster.client.get(path).data), "the evaluation")
    with pytest.raises(Timeout, match=r"(?s)1 unplaced.*memory.*To fix"):
        job.wait("healthy", timeout=2)
    job.stop(purge=True)


def test_output_and_outcome_belong_to_this_submission(cluster, caplog):
    first = cluster.submit(shell("twice", "echo a"))
    assert list(first.logs(follow=True)) == ["a"]
    same = cluster.submit(shell("twice", "echo a"))
    assert "call rerun()" in caplog.text
    again = same.rerun().wait("complete", timeout=120)
    assert (len(again.allocations()), list(again.logs())) == (2, ["a"])
    second = cluster.submit(shell("twice", "echo b"))
    assert list(second.logs(follow=True)) == ["b"]
    with pytest.raises(orch.OrchError, match="version 2 replaced it"):
        again.wait("complete")
    assert list(cluster.job("twice").logs()) == ["a", "a", "b"]
    with pytest.raises(orch.OrchError, match="no task or group 'x'"):
        list(second.logs("x", follow=True))


def test_scaling_does_not_count_as_replacement(cluster):
    job = cluster.submit(shell("scaled", "exec sleep 600", type="service", update={"min_healthy_time": "1ms"}))
    job.wait("healthy", timeout=120)
    cluster.client.put("/v1/job/scaled/scale", {"Target": {"Group": "g"}, "Count": 2})
    job.wait("running", timeout=120)
    assert [one["ClientStatus"] for one in job.allocations()] == ["running"] * 2
    job.stop(purge=True)
