"""Arrays of commands on a cluster: each item has one outcome, its own log, and its outputs."""

import os
import random
import re
import signal
from functools import partial
from urllib.parse import urlencode
from urllib.request import Request, urlopen

import pytest

import orch
from orch.common.run_data.remote import Remote
from orch.core.run_data.chunks import CHUNK_BYTES
from orch.core.watchers.calls import CallQueue
from orch.task.items.item_outcomes import BLOB_BYTES
from tests.support.arrays import files, worker_in
from tests.support.projects import cli, write
from tests.support.sdk_cluster import Running
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
TIMEOUT = 180


@pytest.fixture
def project(tmp_path):
    (tmp_path / "project").mkdir()
    return tmp_path / "project"


def start(running, project, script, **settings):
    settings = {"cpu": 100, "memory": "200MiB", "max_parallel": 2, **settings}
    return orch.run_command("sh", "-c", script, cluster=running.cluster, working_dir=project, **settings)


@pytest.fixture
def array(running, project):
    return partial(start, running, project)


def test_the_command_line_runs_lists_and_retries_an_array(running, project):
    script = """\
        #!/bin/sh
        echo "$ORCH_ARRAY_INDEX/$ORCH_ARRAY_SIZE $ORCH_ARRAY_LINE"
        test $NOMAD_MEMORY_LIMIT = 210 || case $ORCH_ARRAY_LINE in bad) echo "no good" >/dev/stderr; exit 3;; esac
        mkdir out && echo "$ORCH_ARRAY_LINE" > "out/$ORCH_ARRAY_INDEX.txt"
        touch stray
    """
    write(project, {"simulate": script})
    (project / "list").write_bytes(b"\xef\xbb\xbf$(id) 'a'\r\n\r\nbad\r\nlast")
    run = partial(cli, running, project)
    done = run("run", "-each", "list", "-max-parallel", "1", "-timeout", "5m", "-output", "out", "--", "./simulate")
    job_id = done.stderr.split()[3]
    assert (done.returncode, done.stdout) == (3, "0/3 $(id) 'a'\n1/3 bad\n2/3 last\n"), done.stderr
    assert "Item 1 failed: exit code 3: no good" in done.stderr and "2 of 3 items done, 1 failed" in done.stderr
    assert "no -output names them: stray" in done.stderr
    assert files(project / "out") == {"0.txt": b"$(id) 'a'\n", "2.txt": b"last\n"}
    status = run("job", "status", job_id).stdout
    assert re.search(r"Items += 2 of 3 done, 1 failed", status) and "Failed Items" in status and "Calls" not in status
    assert "5 B  out/2.txt  (item 2)" in status and "To download 2 files (15 B)" in status
    assert run("job", "items", "-failed", job_id).stdout == "1\t3\texit code 3: no good\n"
    assert run("job", "logs", "-item", "1", job_id).stdout == "1/3 bad\nno good\n"
    assert "Retrying" in run("job", "retry", "-memory", "210MiB", job_id).stdout
    job = running.cluster.job(job_id)
    assert [item.exit_code for item in job.results(TIMEOUT)] == [0, 0, 0]
    assert sorted(path.name for path in job.download(project, timeout=TIMEOUT)) == ["0.txt", "1.txt", "2.txt"]

    jobs = len(running.cluster.client.get("/v1/jobs").data)
    rejected = run("run", "-array", "9-1", "--", "./simulate")
    assert (rejected.returncode, "ends before its start" in rejected.stderr) == (125, True)
    assert len(running.cluster.client.get("/v1/jobs").data) == jobs


def test_each_item_has_its_own_retries_timeout_and_exit_code(running, array):
    script = """
        echo try; yes | head -1 >/dev/null
        case $ORCH_ARRAY_INDEX in
            10) test -e $NOMAD_ALLOC_DIR/once || { touch $NOMAD_ALLOC_DIR/once; exit 1; };;
            20) sleep 600;;
            30) kill -SEGV $$;;
            40) exit 42;;
            50) sleep 600 & ;;
        esac
    """
    run = array(script, array="10-50:10", retries=1, timeout="3s", fail_on_exit_codes=[42])
    errors = [value for value in run.results(TIMEOUT, return_errors=True) if isinstance(value, orch.RemoteError)]
    assert [error.call for error in errors] == [1, 2, 3] and "item 20 of job" in str(errors[0])
    ends = [(item.index, item.exit_code, item.log().count("try")) for item in run.items()]
    assert ends == [(10, 0, 2), (20, 124, 2), (30, 139, 2), (40, 42, 1), (50, 0, 1)]
    assert run.items()[0].log(stderr=True) == ""  # `yes` has died of SIGPIPE
    calls = running.cluster.client.get("/v1/runs/summary", job=run.id).data["Calls"]
    groups = {group["Exception"]: group["Calls"] for group in calls["Groups"]}
    assert (groups["timed out after 3 s"], groups["exit code 42"]) == ([20], [40])


def test_no_output_is_lost_to_another_item(running, array, project, tmp_path):
    large = random.Random(1).randbytes(BLOB_BYTES + 5)
    (project / "large").write_bytes(large)
    write(project, {"out/uploaded": "old"})
    script = """
        i=$ORCH_ARRAY_INDEX; echo $i > out/same.txt; seq $((i * 2000)); printf end$i >&2
        case $i in
            0) cp large out/copy; echo file > out/clash;;
            1) mkdir out/clash; echo inner > out/clash/inner; ln -s inner out/clash/link;;
            2) echo own > out/same.item-0.txt; exit 1;;
        esac
    """
    run = array(script, array=range(3), outputs=["out"], max_parallel=1)
    expected = {
        "out/copy": large,
        "out/clash.item-0": b"file\n",
        "out/clash/inner": b"inner\n",
        "out/clash/link": b"inner\n",
        "out/same.item-0.txt": b"own\n",
        "out/same.item-0-2.txt": b"0\n",
        "out/same.item-1.txt": b"1\n",
        "out/same.item-2.txt": b"2\n",
    }
    logs = [(" ".join(map(str, range(1, index * 2000 + 1))).split(), f"end{index}") for index in range(3)]
    run.results(TIMEOUT, return_errors=True)
    done = cli(running, project, "job", "outputs", "-o", str(tmp_path / "got"), run.id)
    assert "Several items wrote out/clash, out/same.txt" in done.stderr
    assert files(tmp_path / "got") == expected
    assert [(item.log().split(), item.log(stderr=True)) for item in run.items()] == logs


def test_a_download_continues_within_a_file_and_stages_nothing_twice(running, array, project, tmp_path, monkeypatch):
    large = random.Random(2).randbytes(2 * CHUNK_BYTES + 5)
    (project / "large").write_bytes(large)
    script = (
        "mkdir out; echo log; case $ORCH_ARRAY_INDEX in 0) seq 300 | split -l 1 -d -a 3 - out/;; 1) cp large out;; esac"
    )
    run = array(script, array=range(2), outputs=["out"], max_parallel=1).wait("complete", TIMEOUT)
    expected = {"out/large": large, **{f"out/{number:03}": b"%d\n" % (number + 1) for number in range(300)}}
    got = tmp_path / "got"
    fetched = []
    get = Remote.get

    def get_or_fail(blocks, name):
        content = get(blocks, name)
        if content == large[CHUNK_BYTES : 2 * CHUNK_BYTES] and is_interrupted:
            raise orch.OrchError("interrupted")
        if b"entries" not in content[:100]:  # not a manifest
            fetched.append(len(content))
        return content

    monkeypatch.setattr(Remote, "get", get_or_fail)
    is_interrupted = True
    with pytest.raises(orch.OrchError, match="interrupted"):
        run.download(got)
    assert not (got / "out").exists()
    assert CHUNK_BYTES < sum(map(len, files(got).values())) < CHUNK_BYTES + 2000

    is_interrupted = False
    fetched.clear()
    run.download(got)
    assert files(got) == expected
    assert 5 in fetched and fetched.count(CHUNK_BYTES) == 1

    fetched.clear()
    (got / "out/000").write_bytes(b"x\n")
    run.download(got)
    assert (fetched, (got / "out/000").read_bytes()) == ([sum(map(len, expected.values())) - len(large)], b"1\n")
    assert [path.read_bytes() for path in got.glob(".orch-kept/*/out/*")] == [b"x\n"]

    client = running.cluster.client
    outputs = client.get("/v1/runs/summary", job=run.id).data["Outputs"]
    assert (outputs["FileCount"], outputs["Size"]) == (301, sum(map(len, expected.values())))
    assert (len(outputs["Files"]), outputs["Files"][9]) == (100, {"Name": "out/009", "Size": 3, "Item": 0})
    query = urlencode({"job": run.id, "name": "out/009", "item": 0})
    with urlopen(Request(f"{running.address}/v1/runs/output?{query}", headers={"X-Nomad-Token": client.token})) as file:
        assert file.read() == b"10\n"


def test_workers_without_capacity_are_neither_awaited_nor_started_afterwards(running, array, monkeypatch, caplog):
    run = array("until test -e ../.orch/go; do sleep 0.05; done", array="0-99", max_parallel=64, cpu=9000)
    wait_until(lambda: run.progress().running == 2, "two workers", timeout=TIMEOUT)
    monkeypatch.setattr("orch.sdk.jobs.handle.QUIET_SECONDS", 0)
    with pytest.raises(orch.OrchError, match="62 unplaced"):
        run.wait("complete", 0.3)
    assert "is waiting" not in caplog.text
    assert running.cluster.client.get("/v1/ui/job", job=run.id).data["Status"] == "running"
    exchanges = []
    decide = CallQueue.decide
    monkeypatch.setattr(CallQueue, "decide", lambda *args: exchanges.append(args) or decide(*args))
    for alloc in run.allocations():
        (next(running.directory.glob(f"*/alloc/{alloc['ID']}/main/local/.orch")) / "go").touch()
    assert [item.index for item in run.results(TIMEOUT)] == list(range(100))
    assert max(workers for _, request, workers, _ in exchanges if request.outcomes) == 2  # no share for the other 62
    run.wait("complete", TIMEOUT)
    assert len(run.allocations()) == 2


def test_a_preempted_worker_is_replaced_after_the_others_have_finished(running, array):
    client = running.cluster.client
    client.put("/v1/operator/scheduler/configuration", {"PreemptionConfig": {"BatchSchedulerEnabled": True}})
    run = array(
        "test $ORCH_ARRAY_INDEX = 0 || until test -e ../.orch/go; do sleep 0.05; done", array="0-1", priority=10
    )

    def statuses():
        return sorted(alloc["ClientStatus"] for alloc in run.allocations())

    wait_until(lambda: statuses() == ["complete", "running"], "the first worker's exit", timeout=TIMEOUT)
    whole_node = orch.Task("main", orch.raw_exec("/bin/true"), cpu=20000, memory=16)
    running.cluster.submit(orch.Job("urgent", whole_node, type="batch", priority=90)).wait("complete", TIMEOUT)
    wait_until(lambda: statuses() == ["complete", "complete", "running"], "the replacement", timeout=TIMEOUT)
    for local in running.directory.glob(f"*/alloc/{run.allocations()[0]['ID']}/main/local/.orch"):
        (local / "go").touch()
    assert [item.index for item in run.results(TIMEOUT)] == [0, 1]


def test_a_missing_program_ends_the_array(running, project):
    run = orch.run_command("./none", array="0-99", cpu=15000, cluster=running.cluster, working_dir=project)
    with pytest.raises(orch.RemoteError, match="command not found"):
        run.results(TIMEOUT)
    assert len(run.allocations()) == 1


def test_a_stopped_item_gets_the_signal_and_has_no_outcome(array):
    run = array("trap 'echo saved; exit 0' INT; echo up; while :; do sleep 0.1; done", array="5", kill_timeout="25s")
    wait_until(lambda: list(run.logs()) == ["[item 5] up"], "the item's start", timeout=TIMEOUT)
    run.stop()
    with pytest.raises(orch.RemoteError, match="did not finish"):
        run.results(TIMEOUT)
    assert (run.items(), list(run.logs())) == ([], ["[item 5] up", "[item 5] saved"])
    events = run.allocations()[0]["TaskStates"]["main"]["Events"]
    assert [event["ExitCode"] for event in events if event["Type"] == "Terminated"] == [128 + signal.SIGINT]


def test_each_item_has_one_outcome_after_a_killed_worker_and_a_lost_leader(tmp_path, project):
    running = Running(tmp_path / "cluster")
    script = """
        echo $ORCH_ARRAY_INDEX | tee -a out.txt
        test $((ORCH_ARRAY_INDEX % 100)) = 50 || exit 0
        while ! test -e ../.orch/go$ORCH_ARRAY_INDEX; do touch waits$ORCH_ARRAY_INDEX; sleep 0.05; done
    """
    try:
        run = start(running, project, script, array="0-199", outputs=["out.txt"], max_parallel=1)

        def reached(index):
            marks = partial(running.directory.glob, f"*/alloc/*/main/local/code/waits{index}")
            return wait_until(lambda: next(marks(), None), f"item {index}", timeout=TIMEOUT).parent

        code = reached(50)
        os.kill(worker_in(code), signal.SIGKILL)
        wait_until(lambda: run.allocations()[0]["TaskStates"]["main"]["Restarts"], "the restart", timeout=TIMEOUT)
        (code / "../.orch/go50").touch()
        reached(150)
        running.do(running.local.end_server(running.local.server.id))
        (code / "../.orch/go150").touch()
        finished = [(item.index, item.log()) for _, item in run.as_completed(TIMEOUT)]
        assert sorted(finished) == [(index, f"{index}\n") for index in range(200)]
        run.wait("complete", TIMEOUT).download(tmp_path / "got")
        assert files(tmp_path / "got") == {f"out.item-{index}.txt": b"%d\n" % index for index in range(200)}
        assert len(run.client.get("/v1/calls", job=run.id).data["Outcomes"]) == 200
    finally:
        running.close()
