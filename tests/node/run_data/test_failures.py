"""What the next attempt finds after a failure, and which generations a user can still choose."""

import json
import os
import threading
from pathlib import Path

import pytest

import orch
from orch.common.platform import LINUX
from orch.common.run_data.packing import unpack
from orch.common.run_data.transfer import read_generation
from orch.core.run_data.pacing import Timing
from orch.core.run_data.saves import KILL_SECONDS
from orch.node.allocs.task_runner import TaskRunner
from orch.sdk.client.run_data import resume
from orch.sdk.launch.settings.resuming import start_of
from tests.support.history import cli
from tests.support.steered_run import GANG, PINNED
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

TEARS_ITS_SAVE = """
    write("c/settings", str(time.time()))
    if os.path.exists("c/last"):
        print(len(read("c/last")))
        sys.exit(len(read("c/last")) != 40_000)
    write("c/last", "x" * 40_000)
    wait("next")
    write("c/last", "y" * 20_000)
    wait("exit")
    sys.exit(1)
"""


def retries(count):
    return {"RestartPolicy": {"Attempts": count, "Delay": 10**7, "Mode": "fail"}}


def reschedules(count):
    policy = {
        "Attempts": count,
        "Interval": 10**12,
        "Delay": 5 * 10**9,
        "DelayFunction": "constant",
        "Unlimited": False,
    }
    return {"ReschedulePolicy": policy}


def resumed(run, code, generation=""):
    start = start_of(run.client, (run.namespace, run.name), (), generation)
    source, run.name = run.name, f"resumed-{os.urandom(2).hex()}"
    resume(run.client, (run.namespace, run.name), source, start.generation)
    run.start(code)
    run.end()
    output, run.name = run.log(), source
    return output


@pytest.mark.parametrize("has_new_agent", [False, True])
def test_a_retry_gets_the_newest_files_and_the_next_retry_goes_back(run, has_new_agent):
    run.start(TEARS_ITS_SAVE, group=retries(2))
    wait_until(lambda: "c/last" in run.files() and (run.runner().folders.root / ".main.good-files").exists())
    if has_new_agent:
        run.restart_agent()
    run.release("next")
    assert "c/last is shorter than in the earlier saves" in run.problem()  # the exit is slow
    run.release("exit")
    run.end()
    assert run.log() == "20000\n40000\n"
    assert "the next start failed without a new save" in run.log("stderr")


def test_resume_goes_back_after_a_failed_retry_and_any_generation_can_be_chosen(run, tmp_path):
    run.start(TEARS_ITS_SAVE, group=retries(1))
    wait_until(lambda: "c/last" in run.files())
    run.release("exit")
    run.release("next")
    run.end("failed")
    rows = run.generations()
    assert (rows[0].origin, rows[0].is_default, rows[-1].origin) == ("failure", False, "running")
    assert "had changed c/" in rows[0].suspicion
    assert resumed(run, "print(len(read('c/last')))") == "40000\n"
    assert resumed(run, "print(len(read('c/last')))", rows[0].id) == "20000\n"
    with pytest.raises(orch.NotFound, match="has no generation 'other': `orch job generations run`"):
        resumed(run, "", "other")

    good = next(row.id for row in rows if row.is_default)
    job = ("-namespace", run.namespace, "run")
    assert good in next(line for line in cli(run.world, "job", "generations", *job).splitlines() if " yes " in line)
    assert json.loads(cli(run.world, "job", "generations", "-json", *job))[0]["ID"] == rows[0].id
    cli(run.world, "job", "outputs", "-checkpoint", "-generation", good, "-o", str(tmp_path / "good"), *job)
    assert (tmp_path / "good/c/last").read_text() == "x" * 40_000

    run.world.collect("run", run.namespace)
    assert resumed(run, "print(len(read('c/last')))") == "40000\n"


def test_a_program_that_saves_before_each_failure_never_goes_back(run):
    code = """
        count = int(read("c/count")) if os.path.exists("c/count") else 0
        write("c/count", str(count + 1)), write(f"c/draft-{os.urandom(4).hex()}"), print(count)
        count or (wait("next"), write("c/count", "2"))
        sys.exit(count < 5)
    """
    run.start(code, group=retries(4))
    wait_until(run.files)
    run.release("next")
    run.end()
    assert run.log().split() == ["0", "2", "3", "4", "5"]


def test_the_only_whole_save_outlasts_the_retries_that_cannot_load_a_later_save(run):
    """The node cannot tell that a retry, which writes its settings, has made no new save."""
    code = """
        draft = open("c/draft", "w")  # no moment is good for a generation
        write("c/settings", str(time.time()))
        if not os.path.exists("c/last"):
            write("c/last", "whole")
        elif read("c/last") == "whole":
            write("c/last", "mixed")
        os._exit(1)
    """
    run.start(code, group=retries(3))
    run.end("failed")
    saves = [resumed(run, 'print(read("c/last"))', row.id) for row in run.generations()]
    assert saves == ["mixed\n"] * 3 + ["whole\n"]


def test_a_save_that_was_deleted_before_a_failure_comes_back(run):
    code = """
        if os.path.exists("c/config"):
            write("c/started", str(time.time())), print(os.path.exists("c/model"))
            sys.exit(not os.path.exists("c/model"))
        write("c/model", "x" * 400), write("c/config"), wait("next"), os.remove("c/model"), sys.exit(1)
    """
    run.start(code, group=retries(2))
    wait_until(lambda: len(run.files()) == 2)
    run.release("next")
    run.end()
    assert run.log().split() == ["False", "True"]


def test_a_program_that_always_looks_unfinished_continues_from_recent_files(run, monkeypatch):
    timing = Timing(poll=0.1, quick_poll=0.05, quiet=0.1, interval=0.1, forced=0.5)
    monkeypatch.setattr("orch.node.run_data.tasks.storer.TIMING", timing)
    code = """
        write("c/trial-0/params"), write("c/trial-0/result"), wait("next")
        for trial in range(1, 1000):
            write(f"c/trial-{trial}/params"), trial > 1 and write(f"c/trial-{trial - 1}/result"), time.sleep(0.3)
    """
    run.start(code)
    wait_until(lambda: len(run.files()) == 2)
    run.release("next")
    first = run.generations()[0].id
    wait_until(lambda: next(row.id for row in run.generations() if row.is_default) != first)


def test_an_unchanged_tree_makes_no_generation(run):
    run.start("os.listdir('c') or write('c/last'); wait('next'); sys.exit(1)", group=retries(3))
    wait_until(run.files)
    before = run.generations()
    run.release("next")
    run.end("failed")
    assert run.generations() == before


def test_a_failure_does_not_take_the_room_of_the_good_generation(run):
    run.limit(60_000)
    run.start("write('c/last', 'x' * 50_000); wait('next'); write('c/last', 'y' * 30_000); sys.exit(1)")
    wait_until(run.files)
    run.release("next")
    run.end("failed")
    assert run.files() == {"c/last": b"x" * 50_000}
    assert "max_stored_bytes" in run.log("stderr")


def test_retries_that_write_bad_saves_displace_no_whole_save_and_history_keeps_all(run):
    code = """
        count = pathlib.Path(sys.argv[1], "starts")
        with count.open("a") as starts:
            starts.write("x")
        start = count.stat().st_size
        write(f"c/args-{start}.json")
        if start > 1:
            write("c/model.pt", "whole" if start == 2 else f"torn {start}")
        sys.exit(1)
    """

    def models():
        with run.remote() as remote:
            manifests = [read_generation(remote, generation) for generation in remote.describe().generations]
            saves = [entry for manifest in manifests for entry in manifest.entries if entry.path.endswith(b".pt")]
            return {b"".join(parts).decode() for save in saves for _, parts in unpack(remote, [save])}

    run.start(code, group=retries(5))
    run.end("failed")
    assert models() == {"whole", "torn 3", "torn 4", "torn 5", "torn 6"}
    listed = run.generations()
    run.world.collect("run", run.namespace)
    assert [row.id for row in run.generations()] == [row.id for row in listed]
    assert "whole" in models()


def test_spare_generations_make_way_for_another_jobs_upload(run):
    run.start("for step in 'abc': write('c/last', step * 30_000); wait(step)")
    for step in "abc":
        wait_until(lambda step=step: run.files() == {"c/last": step.encode() * 30_000})
        run.release(step)
    run.end()
    assert len(run.generations()) == 3
    run.limit(100_000)
    run.name = "other"
    run.start("", {"data": b"d" * 30_000})
    run.end()
    run.name = "run"
    assert len(run.generations()) == 2


def test_spare_generations_make_way_before_a_result_in_history(run):
    run.name = "earlier"
    run.start("write('out', os.urandom(15_000).hex())", outputs=["out"])
    run.end()
    run.world.collect("earlier", run.namespace)
    run.name = "run"
    code = """
        save = open("c/last", "wb", buffering=0)  # stays open, so that only the failures make generations
        save.write(os.urandom(30_000))
        os._exit(1)
    """
    run.start(code, group=retries(3))
    run.end("failed")
    assert len(run.generations()) == 4
    run.limit(160_000)
    run.name = "other"
    run.start("", {"data": os.urandom(30_000)})
    run.end()
    run.name = "run"
    assert (len(run.generations()), run.world.row("earlier").has_result) == (2, True)


def report_exits_late(monkeypatch):
    """As with a busy agent, or a slow container daemon."""
    exited = TaskRunner._exited
    monkeypatch.setattr(TaskRunner, "_exited", lambda *given: threading.Timer(2 * KILL_SECONDS, exited, given).start())


def test_a_kill_during_a_save_counts_although_the_agent_learns_of_the_kill_late(run, monkeypatch):
    report_exits_late(monkeypatch)
    run.start("write('c/model', 'xxxx'); wait('next'); write('c/model', 'y'); os.kill(os.getpid(), 9)")
    wait_until(run.files)
    run.release("next")
    run.end("failed")
    assert "c/model is incomplete" in run.log("stderr")
    assert resumed(run, "print(read('c/model'))") == "xxxx\n"


@pytest.mark.skipif(not LINUX, reason="opens the task's output through /proc")
def test_no_generation_is_taken_while_the_supervisor_cleans_up_after_a_kill(run):
    run.start("""
        print(os.getpid()), write("c/model", "xxxx"), wait("next")
        with open("c/model", "r+b", 0) as file:
            file.write(b"y"), os.kill(os.getpid(), 9)
    """)
    wait_until(lambda: run.files() and run.log())
    with Path(f"/proc/{int(run.log())}/fd/1").open("wb"):  # delays the supervisor, like a child that is slow to die
        run.release("next")
        run.end("failed")
    assert resumed(run, "print(read('c/model'))") == "xxxx\n"


@pytest.mark.parametrize("late", ["nothing", "exit", "looks"])
def test_a_save_that_the_kill_timeout_cuts_off_is_not_resumed(run, monkeypatch, late):
    if late == "exit":
        report_exits_late(monkeypatch)
    elif late == "looks":
        monkeypatch.setattr("orch.node.run_data.tasks.polls.LOOK_SHARE", 1e-9)
    code = """
        def save_slowly(*_):
            os.mkdir("c/step-200")
            with open("c/step-200/model", "wb", 0) as file:
                file.write(b"y"), wait("never")
        signal.signal(signal.SIGTERM, save_slowly)
        write("c/step-100/model", "xxxx")
        wait("never")
    """
    job = run.job(code)
    job["TaskGroups"][0]["Tasks"][0] |= {"KillSignal": "SIGTERM", "KillTimeout": 3 * 10**9}
    run.world.submit(job)
    wait_until(run.files)
    run.stop()
    assert "c/step-200/model is incomplete" in run.log("stderr")
    assert resumed(run, "print(os.listdir('c'))") == "['step-100']\n"


def test_the_only_files_are_used_with_a_warning(run):
    run.start("write('c/model'); write('c/model.tmp', ''); os.kill(os.getpid(), 9)")
    run.end("failed")
    assert resumed(run, "print(read('c/model'))") == "x\n"
    run.name = next(job["ID"] for job in run.get("jobs") if job["ID"] != "run")
    assert "Warning: the restored checkpoint is suspect" in run.log("stderr")


def test_a_gang_resumes_from_what_all_ranks_took_together_and_reuses_its_files(run):
    code = """
        size = 1 << 20
        if os.listdir("c"):
            sys.exit(print(*sorted(os.listdir("c")), os.stat(f"c/100-{rank}").st_ino == int(read(f"c/inode-{rank}"))))
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(write(f"c/200-{rank}")))
        write(f"c/100-{rank}", str(rank) * size), write(f"c/inode-{rank}", str(os.stat(f"c/100-{rank}").st_ino))
        wait("next" if rank else "never")
        sys.exit(1)
    """
    job = run.job(code, **{**GANG, "group": GANG["group"] | retries(1)})
    job["TaskGroups"][0]["Tasks"][0]["KillSignal"] = "SIGTERM"
    run.world.submit(job)
    wait_until(lambda: len(run.files()) == 4)
    run.release("next")
    wait_until(lambda: len(run.allocs()) == 4)
    run.end()
    assert run.log() == "100-0 100-1 inode-0 inode-1 True\n"
    assert "may be of different steps" in run.log("stderr")


def test_a_changed_file_of_the_previous_attempt_is_fetched_instead(run):
    code = """
        if os.listdir("c"):
            sys.exit(print(set(read("c/model"))))
        write("c/model", "x" * (1 << 20)), os.system("sh $ORCH_SAVE_COMPLETE -wait"), wait("next")
        open("c/model", "r+").write("y"), os.kill(os.getpid(), 9)
    """
    run.start(code, group=reschedules(1), **PINNED)
    wait_until(run.files)
    run.release("next")
    wait_until(lambda: len(run.allocs()) == 2)
    run.end()
    assert run.log() == "{'x'}\n"


def test_a_reverted_job_finds_its_checkpoint(run):
    code = (
        "print(os.listdir('c')); level = os.environ['LEVEL']\nfor n in 'abc': write(f'c/{level}', n); wait(level + n)\n"
    )

    def submit(level):
        job = run.job(code + "wait('never')")
        job["TaskGroups"][0]["Tasks"][0]["Env"] = {"LEVEL": level}
        run.world.submit(job)

    for level in ("info", "debug"):
        submit(level)
        for step in "abc":
            wait_until(lambda level=level, step=step: run.files() == {f"c/{level}": step.encode()})
            run.release(level + step)
    assert "starts without the checkpoint and outputs of version 0" in run.log("stderr")
    submit("info")
    wait_until(lambda: len(run.allocs()) == 3 and run.allocs()[0]["ClientStatus"] == "running" and run.log())
    assert run.log() == "['info']\n"


TEARS_ITS_FIRST_SAVE = """
    print(sorted(os.listdir("c")))
    if not os.path.exists(os.path.join(sys.argv[1], "tried")):
        open(os.path.join(sys.argv[1], "tried"), "w").close()
        write("c/checkpoint-500/training_args.bin"), os.kill(os.getpid(), 9)
"""


@pytest.mark.parametrize("policy", [retries, reschedules])
def test_a_retry_after_a_torn_first_save_starts_from_the_upload(run, policy):
    run.start(TEARS_ITS_FIRST_SAVE, {"c/base": b"uploaded"}, group=policy(1))
    wait_until(lambda: run.allocs() and run.allocs()[0]["ClientStatus"] == "complete")
    assert run.log().splitlines()[-1] == "['base']"
    assert "so the task starts from its upload" in run.log("stderr")
