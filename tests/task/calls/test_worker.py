"""The rules of a function's worker, each with a real worker."""

import signal
from pathlib import Path

import pytest

from orch.model.runs.item_records import files_of
from tests.support.cases import cases
from tests.support.projects import write
from tests.support.wait import wait_until
from tests.task.small_functions import counted, function


@pytest.mark.parametrize(
    ("ending", "plan", "attempts", "error"),
    [
        ("1", {"retries": 2}, 1, ""),
        ("fail()", {}, 1, "ValueError: diverged"),
        ("fail()", {"retries": 2}, 3, "ValueError: diverged"),
        ("count('other') == 2 or fail()", {"retries": 2}, 2, ""),
        ("os._exit(3)", {"retries": 1, "reuse": True}, 2, "exited with status 3"),
        ("forever()", {"timeout": 0.3}, 1, "exceeded its timeout of 0.3 s"),
    ],
)
def test_a_calls_outcome_is_that_of_its_last_attempt(bench, ending, plan, attempts, error):
    call = function(f"number or count('attempts') and ({ending})")
    assert bench.start_calls(call, 2, **plan).finish() == bool(error)
    assert (counted(bench, "attempts"), bench.outcomes[0].is_error) == (attempts, bool(error))
    assert error in bench.value() if error else bench.value() == 1
    assert ("call 0 has failed" in bench.stderr) == ("orch job logs -stderr job" in bench.stderr) == bool(error)


def test_each_attempt_at_a_single_call_is_a_start_of_the_task(bench):
    """The node resets the files between two starts."""
    call = function("count('attempts') and fail()")
    for attempts in (1, 2, 3):
        assert bench.start_calls(call, retries=2).finish() == 1
        assert (counted(bench, "attempts"), bool(bench.outcomes)) == (attempts, attempts == 3)
    assert "ValueError: diverged" in bench.value()


def test_the_retry_of_a_maps_call_starts_from_the_upload(bench):
    call = function("number or [open('rows', 'a').write('row'), count('attempts') == 2 or fail()]")
    assert bench.start_calls(call, 2, retries=1).finish() == 0
    assert bench.stored_files() == {"0/rows": "row"}


def test_the_outcome_of_a_maps_call_names_its_files(bench):
    call = function("number and open('model', 'w').write(str(number)) and [bytes(9000), number == 2 and fail()]")
    bench.start_calls(call, 3).finish()
    assert (bench.value(0), bench.value(1)[0], "diverged" in bench.value(2)) == (0, bytes(9000), True)
    assert files_of(bench.outcomes[0]) == (0, "")
    for index, blob in map(files_of, (bench.outcomes[1], bench.outcomes[2])):
        assert bench.manifests[int(blob.removeprefix("manifest-")) - 1][f"{index}/model"] == str(index)


def test_a_maps_call_fails_if_its_files_are_rejected(bench):
    bench.rejected = {"store_outputs"}
    assert bench.start_calls(function("number and open('model', 'w').close()"), 2).finish() == 1
    assert bench.value(0) == 0 and "the call's files cannot be stored" in bench.value(1)


@pytest.mark.parametrize("reuse", [False, True])
def test_calls_share_a_process_and_files_only_with_reuse(bench, reuse):
    call = function("os.getpid(), os.listdir(), open('new', 'w').close()")
    assert bench.start_calls(call, 2, reuse=reuse).finish() == 0
    (first_pid, _, _), (second_pid, found, _) = bench.value(0), bench.value(1)
    assert (first_pid == second_pid, found) == (reuse, ["new"] * reuse)
    assert {exchange["SkipsCheckpoints"] for exchange in bench.exchanges if "Want" in exchange} == {reuse}


def test_a_failed_call_of_a_map_keeps_its_checkpoint(bench):
    call = function("number or open(os.environ['ORCH_CHECKPOINT_DIR'] + '/step', 'w').close() or fail()")
    bench.start_calls(call, 2, retries=1).finish()
    assert bench.requests == [("retry", 0, "failed"), ("store", 0, "failed", False)]


def test_a_call_whose_checkpoint_cannot_be_restored_fails(bench):
    bench.grant["Checkpointed"] = [0]
    bench.rejected = {"restore_checkpoint"}
    assert bench.start_calls(function("number"), 2).finish() == 1
    assert "over the quota" in bench.value(0) and bench.value(1) == 1


def test_a_call_that_kills_its_worker_fails_after_one_free_kill(bench):
    call = function("number or os.kill(os.getppid(), signal.SIGKILL) or os._exit(0)")
    assert [bench.start_calls(call, 2).finish() for _ in range(3)] == [-signal.SIGKILL, -signal.SIGKILL, 1]
    assert "killed 2 times" in bench.value(0) and bench.value(1) == 1


def test_a_set_up_that_fails_ends_the_worker_and_fails_no_call(bench):
    setup = function("count('setups') and fail()")
    assert bench.start_calls(function("1"), 2, setup=setup, reuse=True, retries=2).finish() == 1
    assert (bench.outcomes, bench.claims(), counted(bench, "setups")) == ({}, (), 1)
    assert "could not be loaded and set up" in bench.stderr


@pytest.mark.parametrize("reuse", [False, True])
def test_a_stopped_call_has_no_outcome_and_keeps_its_claim(bench, reuse):
    bench.start_calls(function("forever()"), 2, reuse=reuse, retries=1).await_file("started")
    bench.process.send_signal(signal.SIGINT)
    assert bench.finish() == 128 + signal.SIGINT
    assert (bench.outcomes, bench.claims(), counted(bench, "runs")) == ({}, (0,), 1)
    assert reuse or (bench.local / "items/running").read_bytes().startswith(b"R")


def test_a_cancelled_call_is_stopped_and_gets_neither_a_retry_nor_an_outcome(bench):
    bench.start_calls(function("number or forever()"), 2, retries=1).await_file("started")
    bench.cancel(0)
    bench.finish()
    assert counted(bench, "runs") == 1
    assert [row["Call"] for exchange in bench.exchanges for row in exchange.get("Outcomes", ())] == [1]


@pytest.mark.parametrize(
    ("rank", "ending", "reported"),
    [(0, "5", 5), (1, "5", None), (1, "fail()", "on rank 1:"), (0, "fail()", "on rank 0:")],
)
def test_a_gang_reports_the_value_of_rank_0_and_each_error(bench, rank, ending, reported):
    bench.environment = {"RANK": str(rank), "ORCH_GANG_ATTEMPT": "2"}
    assert bench.start_calls(function(ending), nodes=2).finish() == isinstance(reported, str)
    if reported is None:
        assert bench.outcomes == {}
    else:
        assert bench.outcomes[0].attempt == 2
        assert bench.value() == reported or bench.value().startswith(reported)


@cases(
    "ending, plan",
    at_the_memory_limit=("os.kill(os.getpid(), signal.SIGKILL)", {}),
    at_its_timeout=("forever()", {"timeout": 0.01}),
)
def test_the_node_learns_that_a_save_may_be_cut_off_if_a_call_is_killed(bench, ending, plan):
    bench.start_calls(function(ending), 2, setup=function("save()"), retries=1, **plan).finish()
    assert bench.requests[:2] == [("retry", 0, "killed"), ("store", 0, "killed", False)]


def test_a_call_that_succeeds_stores_its_checkpoint_only_if_the_node_has_a_save(bench):
    bench.start_calls(function("number or save()"), 2).finish()
    assert bench.requests == [("store", 0, "deliberate", True)]


def test_the_modules_of_a_map_are_reset_and_a_file_beside_them_is_a_result(bench):
    write(bench.local, {"lib/own/a.py": ""})
    call = function("os.listdir('../lib/own'), [open(name, 'w').close() for name in ('../lib/own/new', 'own')]")
    bench.start_calls(call, 2, paths=["lib/own"]).finish()
    assert bench.value(1)[0] == ["a.py"]
    assert bench.stored_files().keys() == {"0/own", "1/own", "0/parent/lib/own/new", "1/parent/lib/own/new"}


@pytest.mark.parametrize("reuse", [False, True])
def test_exit_handlers_run_before_the_worker_exits(bench, reuse):
    bench.start_calls(
        function("atexit.register(lambda: time.sleep(0.05) or count('exits')) and 1"), reuse=reuse
    ).finish()
    assert counted(bench, "exits") == 1


def test_a_cancelled_call_gets_the_runs_signal_and_leaves_no_process(bench):
    leave = "open('child', 'w').write(str(subprocess.Popen(['sleep', '600'], stdout=-3, stderr=-3).pid))"
    save = "signal.signal(signal.SIGUSR1, lambda *_: time.sleep(0.05) or count('saves') and os._exit(0))"
    call = function(f"number or [{leave}, {save}, forever()]")
    bench.start_calls(call, 2, reuse=True, stop=("SIGUSR1", 60)).await_file("started")
    bench.cancel(0)
    bench.finish()
    assert (counted(bench, "saves"), bench.value(1)) == (1, 1)
    assert "the call was cancelled" in bench.stderr
    wait_until(lambda: not Path("/proc", (bench.code / "child").read_text(), "cwd").exists())


def test_a_stopped_call_has_the_time_to_exit(bench):
    call = function("atexit.register(lambda: time.sleep(0.05) or count('exits')) and forever()")
    bench.start_calls(call, reuse=True).await_file("started")
    bench.process.send_signal(signal.SIGINT)
    assert (bench.finish(), counted(bench, "exits")) == (128 + signal.SIGINT, 1)


def test_a_stop_during_the_exit_of_a_failed_attempt_is_no_failure(bench):
    call = function("atexit.register(forever) and fail()")
    bench.start_calls(call).await_file("started")
    bench.process.terminate()
    assert (bench.finish(), bench.outcomes) == (128 + signal.SIGTERM, {})


def test_a_stopped_member_of_a_gang_reports_nothing(bench):
    bench.start_calls(function("forever()"), nodes=2).await_file("started")
    bench.process.terminate()
    assert (bench.finish(), bench.outcomes) == (128 + signal.SIGTERM, {})


def test_a_failed_member_reports_its_error_before_its_process_exits(bench):
    bench.prelude = "from orch_task.calls import worker; worker.EXIT_SECONDS = 0.05"
    assert bench.start_calls(function("atexit.register(forever) and fail()"), nodes=2).finish() == 1
    assert "diverged" in bench.value()


def test_a_failure_on_a_broken_disk_is_no_outcome(bench):
    bench.break_disk()
    assert bench.start_calls(function("number and fail()"), 2).finish() == 1
    assert list(bench.outcomes) == [0] and "cannot write to its node's disk" in bench.stderr


def test_only_the_first_result_of_a_process_has_the_warnings(bench):
    setup = function("__import__('orch_task.calls.pickling').calls.pickling.WARNINGS.append('globals differ')")
    bench.start_calls(function("number"), 2, setup=setup, reuse=True).finish()
    assert [b"globals differ" in bench.outcomes[call].head for call in (0, 1)] == [True, False]


def test_a_call_that_ignores_the_runs_signal_is_killed_after_the_grace_period(bench):
    setup = function("signal.signal(signal.SIGUSR1, signal.SIG_IGN) or None")
    bench.start_calls(function("forever()"), setup=setup, timeout=0.01, stop=("SIGUSR1", 0.05)).finish()
    assert "exceeded its timeout" in bench.value()


def test_the_exit_of_an_orphan_is_not_that_of_the_call(bench):
    orphan = "subprocess.check_output('exit 9 & echo $!', shell=True, text=True).strip()"
    call = function(f"[all(iter(lambda: os.path.exists('/proc/' + pid), False)) for pid in [{orphan}]]")
    assert bench.start_calls(call, 2).finish() == 0
    assert bench.value() == [True]


@cases("plan", own_process={}, reused_process={"reuse": True})
def test_the_timeout_also_ends_the_exit_handlers_of_a(bench, plan):
    bench.start_calls(function("1"), setup=function("atexit.register(forever) and None"), timeout=0.2, **plan).finish()
    assert list(bench.outcomes) == [0]


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_member_that_has_not_failed_has_the_time_to_exit(bench, is_stopped):
    bench.prelude = "from orch_task.calls import worker; worker.EXIT_SECONDS = 0"
    ending = "forever()" if is_stopped else "1"
    bench.start_calls(function(f"atexit.register(lambda: time.sleep(0.05) or count('exits')) and {ending}"), nodes=2)
    if is_stopped:
        bench.await_file("started")
        bench.process.send_signal(signal.SIGINT)
    assert (bench.finish(), counted(bench, "exits")) == ((128 + signal.SIGINT) * is_stopped, 1)


def test_a_members_call_ends_at_its_timeout(bench):
    assert bench.start_calls(function("forever()"), nodes=2, timeout=0.01).finish() == 1
    assert "exceeded its timeout" in bench.value()


def test_a_result_may_be_more_than_plain_data(bench):
    bench.start_calls(function("lambda: number + 7")).finish()
    assert bench.value()() == 7
