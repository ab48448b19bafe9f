"""What the next attempt of a run finds after a drain, a preemption, a retry or a requeue."""

import pytest

import orch
from tests.sdk.run_logs import TIMEOUT, lines
from tests.support.marks import needs_isolation
from tests.support.projects import cli, write
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def running(two_nodes):
    return two_nodes


RESUMING = """
    import os, pathlib, signal, sys
    saved = pathlib.Path(os.environ["ORCH_CHECKPOINT_DIR"], "step")
    step = int(saved.read_text()) if saved.exists() else 0
    signal.signal(signal.SIGTERM, lambda *_: (saved.write_text("8"), sys.exit(0)))
    pathlib.Path("out").mkdir(exist_ok=True)
    pathlib.Path(f"out/from-{step}").touch()
    saved.write_text("3")
    print("starts at", step)
    if not step:
        signal.pause()
"""


def test_a_drained_script_resumes_on_another_node_with_its_checkpoint_and_outputs(running, start, tmp_path):
    job = start(RESUMING, outputs=["out"], kill_signal="SIGTERM", kill_timeout="20s")
    assert next(job.logs(follow=True)) == "starts at 0"
    node, client = job.allocations()[0]["NodeID"], running.cluster.client
    client.put(f"/v1/node/{node}/drain", {"DrainSpec": {"Deadline": -1}})
    try:
        assert lines(job) == ["starts at 0", "starts at 8"]
    finally:
        client.put(f"/v1/node/{node}/drain", {"MarkEligible": True})
    assert job.allocations()[0]["NodeID"] != node
    assert sorted(path.name for path in job.download(tmp_path / "got")) == ["from-0", "from-8"]
    assert next(job.rerun().logs(follow=True)) == "starts at 0"
    job.stop()


@needs_isolation
def test_a_preempted_script_resumes_only_when_its_last_checkpoint_is_stored(running, start, volume):
    client = running.cluster.client
    client.put("/v1/operator/scheduler/configuration", {"PreemptionConfig": {"BatchSchedulerEnabled": True}})
    slow = RESUMING.replace("lambda *_: (", "lambda *_: (os.system('until [ -e /data/go ]; do sleep 0.1; done'), ")
    job = start(slow, priority=10, cpu=15000, volumes=["data:/data"], kill_signal="SIGTERM", kill_timeout="30s")
    assert next(job.logs(follow=True)) == "starts at 0"
    there = [orch.Constraint("${node.unique.id}", "=", job.allocations()[0]["NodeID"])]
    urgent = start("pass", priority=90, cpu=15000, constraint=there)
    wait_until(lambda: len(job.allocations()) == 2, "the next attempt", timeout=TIMEOUT)
    assert sorted(one["ClientStatus"] for one in job.allocations()) == ["pending", "running"]
    (volume / "go").touch()
    assert lines(job) == ["starts at 0", "starts at 8"]
    lines(urgent)


@pytest.mark.parametrize("saves", [False, True])
def test_a_retry_keeps_the_files_that_the_first_attempt_changed_only_with_a_checkpoint(start, tmp_path, saves):
    write(tmp_path, {"state": "uploaded"})
    code = f"""
        import os, pathlib
        print(open("state").read())
        open("state", "w").write("changed")
        mark = pathlib.Path(os.environ["ORCH_CHECKPOINT_DIR" if {saves} else "NOMAD_ALLOC_DIR"], "tried")
        if not mark.exists():
            mark.touch()
            exit(1)
    """
    assert lines(start(code, retries=1)) == ["uploaded", "changed" if saves else "uploaded"]


def test_a_requeued_script_continues_from_its_checkpoint_without_a_retry(running, tmp_path):
    write(
        tmp_path,
        {"m.py": "import os; n = len(os.listdir('saved')); open(f'saved/{n}', 'w'); print(n); exit(75 * (n < 2))"},
    )
    done = cli(running, tmp_path, "run", "-memory=200MiB", "-checkpoint=saved", "-requeue-on-exit-code=75", "m.py")
    assert (done.returncode, done.stdout) == (0, "0\n1\n2\n"), done.stderr
    assert [line[:10] for line in done.stderr.splitlines() if "Requeue" in line] == ["Requeue 1:", "Requeue 2:"]


def test_a_script_that_is_requeued_at_its_time_limit_saves_and_continues(running, tmp_path):
    code = """if 1:
        import os, signal
        if len(os.listdir("saved")) == 2:
            exit(print("continued"))
        try:
            signal.pause()
        except KeyboardInterrupt:
            open(f"saved/{os.urandom(4).hex()}", "w").close()
    """
    write(tmp_path, {"m.py": code})
    flags = ("-memory=200MiB", "-checkpoint=saved", "-requeue-at-time-limit")
    done = cli(running, tmp_path, "run", *flags, "-time-limit=2s", "m.py")
    # On a busy host, the limit can also fall between the print and the exit.
    assert (done.returncode, set(done.stdout.splitlines())) == (0, {"continued"}), done.stderr
    assert "Requeue 1: the run has reached its time limit" in done.stderr
    assert "needs a time limit" in cli(running, tmp_path, "run", *flags, "m.py").stderr


def test_a_gang_can_restore_only_each_ranks_own_files(running, tmp_path):
    code = """if 1:
        import os
        rank = os.environ["PET_NODE_RANK"]
        if os.environ["ORCH_GANG_ATTEMPT"] == "2":
            exit(print(os.listdir("saved")))
        open(f"saved/shard{rank}", "w").close()
        os.system('sh "$ORCH_SAVE_COMPLETE" -wait')
        exit(rank == "1")
    """
    write(tmp_path, {"m.py": code})
    flags = ("-memory=200MiB", "-nodes=2", "-retries=1", "-checkpoint=saved", "-restore-own-files")
    done = cli(running, tmp_path, "run", *flags, "m.py")
    assert sorted(done.stdout.splitlines()) == [f"[rank {rank}] ['shard{rank}']" for rank in (0, 1)], done.stderr


def test_nodes_find_each_other_share_their_shards_after_a_failure_and_are_warned_when_alone(running, start):
    code = """
        import os, pathlib, socket, sys, time
        rank, attempt = os.environ["PET_NODE_RANK"], os.environ["ORCH_GANG_ATTEMPT"]
        saved = pathlib.Path(os.environ["ORCH_CHECKPOINT_DIR"])
        print(attempt, sorted(os.listdir(saved)), os.environ["LOCAL_RANK"], os.environ["PET_NNODES"])
        (saved / f"shard-{attempt}-{rank}").touch()
        address = os.environ["MASTER_ADDR"], int(os.environ["MASTER_PORT"])
        if rank == "0":
            socket.create_server(address).accept()[0].recv(1)
        else:
            while socket.socket().connect_ex(address):
                time.sleep(0.05)
            sys.exit(attempt == "1")
    """
    job = start(code, nodes=2, retries=1)
    assert sorted(lines(job)) == [
        f"[rank {rank}] {state} 0 2" for rank in (0, 1) for state in ("1 []", "2 ['shard-1-0', 'shard-1-1']")
    ]
    assert len({one["NodeID"] for one in job.allocations()[:2]}) == 2
    assert not any("working alone" in line for line in job.logs(stderr=True))
    assert any("may be working alone" in line for line in lines(start("pass", nodes=2), stderr=True))


def test_no_rank_replaces_a_new_file_with_its_restored_or_uploaded_copy(start, tmp_path):
    write(tmp_path, {"out/0": "uploaded", "out/1": "uploaded"})
    code = """
        import os, pathlib, sys, time
        rank, attempt = os.environ["RANK"], os.environ["ORCH_GANG_ATTEMPT"]
        pathlib.Path("out", rank).write_text(f"attempt {attempt}")
        sys.exit(attempt == rank == "1")
    """
    start(code, nodes=2, retries=1, outputs=["out"]).wait("complete", TIMEOUT).download(tmp_path)
    assert [(tmp_path / "out" / rank).read_text() for rank in "01"] == ["attempt 2"] * 2
