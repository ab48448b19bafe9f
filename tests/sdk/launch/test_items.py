"""On a cluster, an item starts as if it were alone, and is stopped, saved and retried as a run is."""

import os
import subprocess
import sys
import time
from io import StringIO
from pathlib import Path

import pytest

import orch
from orch.cli.command import Call, load
from orch.cli.display.terminal import Output
from orch.cli.flags import parse
from orch.core.run_data.pacing import Timing
from orch.model.volumes.volume import ClientHostVolume
from tests.support.marks import needs_isolation
from tests.support.packages import make_wheel
from tests.support.threaded_cluster import threaded_cluster
from tests.support.transfer_progress import without_progress
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
TIMEOUT = 60
OPTIONS = {"cpu_total_compute": "20000", "network_interface": "lo"}
FOREVER = "while :; do sleep 0.05; done"


@pytest.fixture(scope="module")
def volume(tmp_path_factory):
    path = tmp_path_factory.mktemp("volume")
    path.chmod(0o777)
    return path


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, volume):
    volumes = (ClientHostVolume(name="data", path=str(volume)),)
    with threaded_cluster(tmp_path_factory.mktemp("items"), options=OPTIONS, host_volumes=volumes) as running:
        yield orch.Cluster(orch.Client(running.address))


@pytest.fixture
def array(cluster, tmp_path):
    def start(script, **settings):
        settings = {"cpu": 100, "memory": "200MiB", "max_parallel": 1, "array": "0-2", "cluster": cluster, **settings}
        return orch.run_command("sh", "-c", f"i=$ORCH_ARRAY_INDEX; {script}", working_dir=tmp_path, **settings)

    return start


@pytest.fixture
def cli(cluster, tmp_path):
    def run(*words):
        env = {**os.environ, "ORCH_ADDR": cluster.client.address}
        command = [Path(sys.executable).with_name("orch"), *words]
        return subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, input="", timeout=TIMEOUT)

    return run


def logs(run):
    return [item.log() for item in run.results(TIMEOUT)]


def exit_codes(run):
    run.results(TIMEOUT, return_errors=True)
    return [item.exit_code for item in run.items()]


def downloaded(run, root, **options):
    return {str(path.relative_to(root)): path.read_text() for path in run.download(root, timeout=TIMEOUT, **options)}


def test_each_item_finds_the_upload(array, tmp_path):
    (tmp_path / "model").mkdir()
    (tmp_path / "model/w").write_text("base")
    (tmp_path / "large").write_bytes(bytes(2 << 20))
    (tmp_path / "link").symlink_to("model")
    script = """
        ls -lRn --time-style=+ . | grep -v total; cksum large model/w
        printf $i >> model/w; echo >> large; rm link; mkdir -p new/deep; touch last.ckpt new/deep/a; chmod 0 new model
    """
    run = array(script, outputs=["model"])
    assert len(set(logs(run))) == 1
    assert all(item._head.manifest for item in run.items())
    assert downloaded(run, tmp_path / "got") == {f"model/w.item-{index}": f"base{index}" for index in range(3)}
    assert run.client.get("/v1/runs/summary", job=run.id).data["Outputs"]["Size"] == 15


@needs_isolation
def test_no_process_temporary_file_or_shared_memory_reaches_the_next_item(array):
    script = """
        find /tmp /dev/shm ~/own -type f -writable; tail -n +2 /proc/sysvipc/shm; grep -lx sleep /proc/[0-9]*/comm
        setsid sleep 600 >/dev/null 2>&1 &
        touch /tmp/a /dev/shm/a ~/own && ipcmk -M 4096 >/dev/null
    """
    assert logs(array(script)) == [""] * 3


@needs_isolation
@pytest.mark.parametrize("place", ["/data", "/tmp", "/dev/shm", "/local/code/out"])
def test_a_volume_is_never_reset(array, volume, place, tmp_path):
    if any(Path(prefix).is_relative_to(place) for prefix in (sys.prefix, sys.base_prefix)):
        pytest.skip(f"a volume at {place} would hide this checkout's Python")
    name = tmp_path.name
    script = f"ln -s {place} runs; mkdir -p runs/{name}; touch runs/{name}/$i"
    logs(array(script, volumes=[f"data:{place}"], outputs=[f"runs/{name}", "out"]))
    assert sorted(path.name for path in (volume / name).iterdir()) == ["0", "1", "2"]


def test_without_isolation_processes_end_and_the_hosts_directories_stay(array, tmp_path_factory):
    directory = tmp_path_factory.mktemp("host")
    shared = Path(f"/dev/shm/orch-test-{os.getpid()}")
    script = f"""
        kill -0 $(cat {directory}/pid) && echo alive; echo $i >> {shared}
        setsid sleep 600 >/dev/null 2>&1 &
        echo $! > {directory}/pid
    """
    with threaded_cluster(directory / "cluster", options={**OPTIONS, "python.isolate": "0"}) as running:
        try:
            assert logs(array(script, cluster=orch.Cluster(orch.Client(running.address)))) == [""] * 3
            assert shared.read_text() == "0\n1\n2\n" and (directory / "pid").exists()
        finally:
            shared.unlink(missing_ok=True)


@pytest.mark.parametrize("is_copied", [False, True])
def test_an_installation_does_not_reach_the_next_item(array, tmp_path, monkeypatch, is_copied):
    if is_copied:
        monkeypatch.setattr("orch.drivers.processes.python.LINUX", False)
    for version in ("1.0", "2.0"):
        make_wheel(tmp_path / "wheels", "kit", version)
    env = {"UV_OFFLINE": "1", "UV_FIND_LINKS": "wheels"}
    run = array("kit; $ORCH_UV pip install -q kit==2.0; kit", pip=["kit==1.0"], env=env)
    assert logs(run) == ["1.0\n2.0\n"] * 3


@needs_isolation
def test_an_item_that_kills_its_worker_fails_and_is_retried_with_more_memory(array, cli):
    script = "echo try; test $((i % 2)) = 0 || head -c 100M /dev/zero > /dev/shm/cache"
    run = array(script, array="0-4", memory="60MiB", restart={"attempts": 1, "mode": "fail", "delay": "1s"})
    assert exit_codes(run) == [0, 137, 0, 137, 0]
    assert "its worker was killed 2 times" in run.items()[1].error and run.items()[1].log() == "try\n"
    assert "memory" in cli("job", "retry", "-memory", "much", run.id).stderr
    assert "Retrying" in cli("job", "retry", "-memory", "200MiB", run.id).stdout
    assert exit_codes(run) == [0] * 5


def test_an_item_saves_at_its_timeout_and_continues_in_every_retry(array, tmp_path):
    script = f"""
        trap 'sleep 0.1; printf $i >> ckpt/steps; exit' USR1
        test $i = 7 && test "$(cat ckpt/steps)" != 77 && {FOREVER}
        ls ckpt
    """
    run = array(script, array="7-8", checkpoint="ckpt", timeout="1s", retries=1, kill_signal="SIGUSR1")
    assert exit_codes(run) == [124, 0]
    assert downloaded(run, tmp_path / "got", checkpoint=True) == {"checkpoint/item-7/steps": "77"}
    with pytest.raises(orch.OrchError, match="belong to its items"):
        array("true", array=None, max_parallel=None, resume=run)
    assert logs(run.retry_failed(TIMEOUT)) == ["steps\n", ""]


def test_an_item_that_ignores_the_signal_is_killed_after_the_grace(array):
    assert exit_codes(array(f"trap '' INT; {FOREVER}", array="0", timeout=0.3, kill_timeout="200ms")) == [124]


def test_the_files_of_an_interrupted_item_are_stored(array, tmp_path, caplog):
    script = f"""
        cat $ORCH_CHECKPOINT_DIR/a && echo final > out && exit
        trap 'echo saved | tee out > $ORCH_CHECKPOINT_DIR/a; exit' INT; echo up; {FOREVER}
    """
    run = array(script, array="4", outputs=["out"])
    wait_until(lambda: list(run.logs()), "the item's start", timeout=TIMEOUT)
    run.stop()
    assert downloaded(run, tmp_path / "got") == {"out": "saved\n"}
    assert "interrupted items are not final: 4" in caplog.text
    assert logs(run.retry_failed(TIMEOUT)) == ["saved\n"]
    assert downloaded(run, tmp_path / "got") == {"out": "final\n"}


@pytest.fixture
def quick_saves(monkeypatch):
    monkeypatch.setattr("orch.node.run_data.tasks.storer.TIMING", Timing(poll=0.1, quick_poll=0.1, quiet=0.2))
    monkeypatch.setattr("orch.core.run_data.saves.KILL_SECONDS", TIMEOUT)


@pytest.mark.parametrize(
    ("ending", "expected"),
    [("kill -9 $$", "first"), ("kill -9 $PPID $$", "first"), ("exit 1", "second"), ("exit 0", "second")],
)
def test_a_running_item_is_stored_and_no_torn_save_is_restored(array, tmp_path, quick_saves, ending, expected):
    script = f"""
        cd $ORCH_CHECKPOINT_DIR; cat state && exit
        trap 'printf second > state; {ending}' USR1; printf first > state; {FOREVER}
    """
    run = array(script, array="7")
    wait_until(lambda: run.health()["Stored"], "the first generation", timeout=TIMEOUT)
    assert downloaded(run, tmp_path / "early", checkpoint=True, wait=False) == {"checkpoint/item-7/state": "first"}
    run.client.put(f"/v1/client/allocation/{run.allocations()[0]['ID']}/signal", {"Signal": "SIGUSR1"})
    run.retry_failed(TIMEOUT)
    assert downloaded(run, tmp_path / "got", checkpoint=True) == {"checkpoint/item-7/state": expected}


def test_a_save_that_a_stop_interrupts_is_not_restored(array, quick_saves):
    script = f"""
        cd $ORCH_CHECKPOINT_DIR; cat state && exit
        trap 'exec 3> state; echo saving' USR1; printf first > state; {FOREVER}
    """
    run = array(script, array="7")
    wait_until(lambda: run.health()["Stored"], "the first generation", timeout=TIMEOUT)
    run.client.put(f"/v1/client/allocation/{run.allocations()[0]['ID']}/signal", {"Signal": "SIGUSR1"})
    wait_until(lambda: list(run.logs()), "the second save", timeout=TIMEOUT)
    run.stop()
    assert logs(run.retry_failed(TIMEOUT)) == ["first"]


@needs_isolation
@pytest.mark.parametrize(
    ("place", "prepare"), [("/local/code/ckpt/v", "true"), ("/data", "ln -sfn /data ckpt/v")], ids=["mount", "link"]
)
def test_restoring_a_checkpoint_keeps_a_volume_inside_it(array, volume, tmp_path, place, prepare):
    (tmp_path / "ckpt").mkdir()
    (tmp_path / "ckpt/config").touch()
    script = f"{prepare}; echo ran >> ckpt/v/{tmp_path.name}; cat ckpt/state || ! touch ckpt/state"
    logs(array(script, array="0", checkpoint="ckpt", volumes=[f"data:{place}"]).retry_failed(TIMEOUT))
    assert (volume / tmp_path.name).read_text() == "ran\n" * 2


def test_running_and_waiting_items_are_cancelled(array, cli):
    run = array(f"trap 'echo saved; exit' INT; echo up; test $i != 20 || {FOREVER}", array="10-40:10")
    wait_until(lambda: "[item 20] up" in run.logs(), "the item's start", timeout=TIMEOUT)
    assert "has no item 11" in cli("job", "cancel", run.id, "11,40").stderr
    assert run.cancel_items([10, 20, 30]) == [20, 30]
    assert exit_codes(run) == [0, 130, 130, 0]
    assert list(run.logs()) == ["[item 10] up", "[item 20] up", "[item 20] saved", "[item 40] up"]


@pytest.mark.parametrize(("priority", "workers"), [(90, 3), (50, 2)])
def test_one_worker_gives_way_to_a_job_that_is_ahead(array, cluster, priority, workers):
    run = array("echo ran; sleep 0.1", array="0-9999", cpu=9000, max_parallel=2)
    wait_until(lambda: run.progress().succeeded, "the first item", timeout=TIMEOUT)
    task = orch.Task("main", orch.raw_exec("/bin/true"), cpu=9000, memory=16)
    other = cluster.submit(orch.Job(f"other-{priority}", task, type="batch", priority=priority))
    if priority > 50:
        other.wait("complete", TIMEOUT)
    done = run.progress().succeeded
    wait_until(lambda: run.progress().succeeded > done + 20, "further items", timeout=TIMEOUT)
    wait_until(lambda: len(run.allocations()) == workers, "the replacement", timeout=TIMEOUT)
    lines = list(run.logs())
    assert len(lines) == len(set(lines))
    run.stop()
    other.wait("complete", TIMEOUT)


@pytest.mark.parametrize("needed", [1, 2])
def test_workers_give_their_quota_to_a_run_of_higher_priority(array, cluster, cli, tmp_path, needed):
    name = f"team-{needed}"
    (tmp_path / "quota.hcl").write_text(f'name = "{name}"\nlimit {{\n region_limit {{\n cpu = 300\n }}\n}}\n')
    cli("quota", "apply", "quota.hcl").check_returncode()
    cli("namespace", "apply", "-quota", name, name).check_returncode()
    team = orch.Cluster(orch.Client(cluster.client.address, namespace=name))
    run = array("echo ran; sleep 0.2", array="0-9999", max_parallel=3, priority=30, cluster=team)

    def statuses():
        return [alloc["ClientStatus"] for alloc in run.allocations()]

    try:
        wait_until(lambda: statuses().count("running") == 3, "all workers", timeout=TIMEOUT)
        task = orch.Task("main", orch.raw_exec("/bin/true"), cpu=100 * needed, memory=16)
        team.submit(orch.Job("urgent", task, type="batch", priority=50)).wait("complete", TIMEOUT)
        wait_until(lambda: statuses().count("running") == 3, "the replacements", timeout=TIMEOUT)
        assert len(run.allocations()) == 3 + needed
        lines = list(run.logs())
        assert len(lines) == len(set(lines))
    finally:
        run.stop()


def test_an_urgent_array_takes_over_from_an_array_with_waiting_workers(array):
    run = array("sleep 0.1", array="0-9999", cpu=9000, max_parallel=10)
    wait_until(lambda: run.progress().succeeded, "the first item", timeout=TIMEOUT)
    urgent = array(FOREVER, cpu=9000, max_parallel=2, priority=90)
    try:
        wait_until(lambda: urgent.progress().running == 2, "both urgent workers", timeout=TIMEOUT)
    finally:
        urgent.stop()
        run.stop()


def test_lists_count_items_and_the_items_fail_the_job(array, monkeypatch):
    run = array("test $i -gt 2", array="0-19", max_parallel=5)
    wait_until(lambda: run.status() == "dead", "the array's end", timeout=TIMEOUT)
    assert (run.outcome()["Status"], run.outcome()["Message"]) == ("failed", "3 of 20 items have failed")
    health = run.client.get(f"/v1/health/job/{run.id}").data
    assert health["Items"] == run.health()["Items"] == {"Succeeded": 17, "Failed": 3}
    printed = StringIO()
    monkeypatch.setattr(Call, "is_terminal", True)
    for name in ("job status", "status"):
        call = Call(name, parse(load(name).flags, ()), stdout=Output(printed))
        call.client = run.client
        load(name).run(call)
    status = " ".join(printed.getvalue().split())
    assert status.count("(17 of 20 items done, 3 failed)") >= 2 and " (and 2 more): " in status


def test_each_item_can_have_a_directory(cli, tmp_path):
    script = "mkdir model; echo $ORCH_ARRAY_INDEX > model/e1; ln -s e1 model/last; ln -s $PWD/model/e1 model/best"
    words = ("-array", "0-1", "-output", "model", "--", "sh", "-c", script)
    cli("run", "-item-directories", *words)
    job_id = without_progress(cli("run", *words).stderr).split()[3]
    cli("job", "outputs", "-item-directories", "-o", "later", job_id)
    for pattern in ("item-{}/model/last", "later/item-{}/model/best", "model/last.item-{}"):
        assert [(tmp_path / pattern.format(index)).read_text() for index in range(2)] == ["0\n", "1\n"]


@pytest.mark.parametrize(("reuse", "expected"), [(False, ["a", "a", "a"]), (True, ["a", "a0", "a01"])])
def test_only_a_map_with_reuse_shares_files(cluster, tmp_path, reuse, expected):
    def append(number):
        text = Path("data").read_text()
        Path("data").write_text(f"{text}{number}")
        return text

    (tmp_path / "data").write_text("a")
    function = orch.function(append, cluster=cluster, working_dir=tmp_path, reuse=reuse)
    assert function.map(range(3), max_parallel=1).results(TIMEOUT) == expected


def test_a_call_of_a_map_saves_when_it_is_cancelled(cluster):
    def train(number):
        saved = Path(os.environ["ORCH_CHECKPOINT_DIR"], "saved")
        try:
            while number == 0 and not saved.exists():
                print("up")
                time.sleep(1)
        except KeyboardInterrupt:
            saved.touch()
        return saved.exists()

    run = orch.function(train, cluster=cluster).map(range(2), max_parallel=1)
    wait_until(lambda: list(run.logs()), "the call's start", timeout=TIMEOUT)
    assert run.cancel_items(0) == [0]
    with pytest.raises(orch.RemoteError, match="cancelled"):
        run.results(TIMEOUT)
    assert run.retry_failed(TIMEOUT, memory="2GiB").results(TIMEOUT) == [True, False]
