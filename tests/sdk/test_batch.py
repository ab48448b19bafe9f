"""Gangs, dependencies and concurrency limits with real tasks, as the CLI and the SDK show them."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import orch
from orch.model.errors import OrchError, Timeout
from tests.sdk.batch_jobs import TIMEOUT, batch_job, until_exists
from tests.sdk.example_programs import output
from tests.support.paths import ROOT
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


def _cli(running, *words):
    environment = {**os.environ, "ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}
    program = Path(sys.executable).with_name("orch")
    return subprocess.run([program, *words], env=environment, cwd=ROOT, capture_output=True, text=True, timeout=600)


def _train(running, directory, *variables):
    """Run the example with rank 1 killed at step 10, and check that both ranks resume from the checkpoint."""
    flags = [f"-var={one}" for one in (f"checkpoints={directory}", "kill_at=10", *variables)]
    done = _cli(running, "job", "run", "-logs", *flags, "examples/gang/train.hcl")
    assert done.returncode == 0, done.stdout + done.stderr
    for rank in (0, 1):
        assert f"rank {rank} starts after step 9" in done.stdout
        assert f"rank {rank} finished with weight 3.000" in done.stdout
    assert len(running.cluster.job("train").wait("complete", TIMEOUT).allocations()) >= 4
    running.cluster.job("train").stop(purge=True)


def test_socket_gang_finishes_from_its_checkpoint_after_a_member_is_killed(running, tmp_path):
    _train(running, tmp_path, f"python={sys.executable}", "script=train_sockets.py")


@pytest.mark.extended
def test_torch_gang_finishes_from_its_checkpoint_after_a_member_is_killed(running, tmp_path):
    _train(running, tmp_path / "checkpoints", f"python={sys.executable}", 'env={"GLOO_SOCKET_IFNAME":"lo"}')


def test_preempted_gang_writes_its_checkpoint_before_the_preemptor_starts(running, tmp_path):
    client = running.cluster.client
    client.put("/v1/operator/scheduler/configuration", {"PreemptionConfig": {"BatchSchedulerEnabled": True}})
    save = f"sleep 1; touch {tmp_path}/saved-$RANK; exit 1"
    script = f"[ -e {tmp_path}/saved-$RANK ] && exit; trap '{save}' USR1; touch {tmp_path}/up-$RANK; "
    stopping = {"kill_signal": "SIGUSR1", "kill_timeout": "30s"}
    low = batch_job("low", script + until_exists("/never"), count=2, cpu=7000, task=stopping, gang=True, priority=20)
    gang = running.cluster.submit(low)
    wait_until(lambda: len(list(tmp_path.glob("up-*"))) == 2, "both members", timeout=TIMEOUT)
    urgent = running.cluster.submit(batch_job("urgent", f"ls {tmp_path} | grep -c saved", cpu=10000, priority=80))
    assert list(urgent.wait("complete", TIMEOUT).logs()) == ["2"]
    assert len(gang.wait("complete", TIMEOUT).allocations()) == 4


def test_restart_of_one_task_restarts_the_gang(running, tmp_path):
    script = f"echo $ORCH_GANG_ATTEMPT: $RANK/$WORLD_SIZE; {until_exists('/never')}"
    gang = running.cluster.submit(batch_job("again", script, count=2, gang=True)).wait("running", TIMEOUT)
    running.cluster.client.put(f"/v1/client/allocation/{gang.allocations()[0]['ID']}/restart", {})
    wait_until(lambda: len(gang.allocations()) == 4, "the second attempt", timeout=TIMEOUT)
    gang.wait("running", TIMEOUT)
    assert _cli(running, "job", "restart", "-yes", "again").returncode == 0
    gang.wait("running", TIMEOUT)
    assert len(gang.allocations()) == 6
    wait_until(lambda: set(gang.logs()) >= {"3: 0/2", "3: 1/2"}, "the third attempt's output", timeout=TIMEOUT)
    gang.stop()


def test_waiting_gang_and_failed_gang_report_the_reason(running):
    large = running.cluster.submit(batch_job("large", "true", count=3, cpu=9000, gang=True))
    wait_until(lambda: large.describe()["StatusDescription"], "the blocked evaluation", timeout=TIMEOUT)
    with pytest.raises(Timeout, match="waiting until all 3 gang members fit at once"):
        large.wait(timeout=0)
    assert "all 3 gang members fit at once" in _cli(running, "job", "status", "large").stdout
    assert large.allocations() == []
    assert json.loads(_cli(running, "job", "inspect", "large").stdout)["Job"]["Orch"]["Gang"]
    assert running.cluster.client.job("large")["Orch"]["Gang"]
    large.stop(purge=True)
    script = f'[ "$RANK" = 1 ] && echo broken >&2 && exit 7; {until_exists("/never")}'
    with pytest.raises(
        OrchError, match=r"(?s)gang will not be restarted after doomed.g\[1\].*exited with code 7.*broken"
    ):
        running.cluster.submit(batch_job("doomed", script, count=2, gang=True)).wait("complete", TIMEOUT)


def test_failed_dependency_is_reported_everywhere(running, tmp_path):
    first = running.cluster.submit(batch_job("first", f"{until_exists(tmp_path / 'go')}; exit 3"))
    (tmp_path / "second.hcl").write_text(batch_job("second", "true", after=[first]).to_hcl())
    held = _cli(running, "job", "run", str(tmp_path / "second.hcl"))
    assert held.returncode == 0 and 'waiting for job "first" to succeed' in held.stdout
    third = orch.function(cluster=running.cluster, after=["second"])(abs).submit(-1)
    with pytest.raises(Timeout, match='waiting for job "second" to succeed'):
        third.result(timeout=0)
    (tmp_path / "go").touch()
    why = 'job "first" failed: exited with code 3'
    with pytest.raises(OrchError) as raised:
        third.result(TIMEOUT)
    assert why in str(raised.value)
    status = _cli(running, "job", "status", third.id).stdout
    assert why in status and "dead (failed)" in status
    waited = _cli(running, "job", "run", "-wait", str(tmp_path / "second.hcl"))
    assert waited.returncode == 1 and 'dependency "first" failed' in waited.stderr
    with pytest.raises(OrchError, match='there is no job "nothing"'):
        running.cluster.submit(batch_job("fourth", "true", after=["nothing"]))


def test_max_parallel_keeps_allocations_and_children_from_overlapping(running, tmp_path):
    def exclusive(name):
        return f"mkdir {tmp_path}/{name} && sleep 0.1 && rmdir {tmp_path}/{name}"

    array = running.cluster.submit(batch_job("array", exclusive("a"), count=3, max_parallel=1))
    running.cluster.submit(batch_job("parent", exclusive("b"), max_parallel=1, parameterized={"payload": "optional"}))
    children = [running.cluster.client.put("/v1/job/parent/dispatch", {}).data["DispatchedJobID"] for _ in range(3)]
    assert len(array.wait("complete", TIMEOUT).allocations()) == 3
    for child in children:
        assert len(running.cluster.job(child).wait("complete", TIMEOUT).allocations()) == 1


def test_the_pipeline_example_computes_the_right_sum(running, tmp_path):
    assert output(running, "examples/pipeline.py", str(tmp_path)) == ["total: 5050"]
