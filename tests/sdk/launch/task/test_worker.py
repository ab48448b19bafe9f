"""The rules of a function's worker, each with a real worker."""

import signal

import pytest

from tests.sdk.launch.task.small_functions import counted, function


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
    assert bench.start_calls(function(f"count('attempts') and ({ending})"), **plan).finish() == bool(error)
    assert (counted(bench, "attempts"), bench.outcomes[0].is_error) == (attempts, bool(error))
    assert error in bench.value() if error else bench.value() == 1
    assert ("call 0 has failed" in bench.stderr) == ("orch job logs -stderr job" in bench.stderr) == bool(error)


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


@pytest.mark.parametrize(("reuse", "claims"), [(False, (0,)), (True, ())])
def test_a_stopped_call_has_no_outcome_and_keeps_its_claim_for_its_checkpoint(bench, reuse, claims):
    bench.start_calls(function("forever()"), 2, reuse=reuse, retries=1).await_file("started")
    bench.process.send_signal(signal.SIGINT)
    assert bench.finish() == 128 + signal.SIGINT
    assert (bench.outcomes, bench.claims(), counted(bench, "runs")) == ({}, claims, 1)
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
