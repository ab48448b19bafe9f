"""Programs that say when a save is complete."""

import threading

import pytest

from orch.common.run_data.transfer import Sender
from orch.core.run_data.pacing import Timing
from orch.core.state.run_data.stored import records
from orch.model.errors import SystemFailure
from orch.node.run_data.tasks.capture import Capture
from orch.node.run_data.tasks.declarations import DIRECTORY
from orch.node.run_data.tasks.transfers import Transfer
from tests.support.steered_run import GANG
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

DECLARE = "def declare(*flags):\n    return os.system(' '.join(['sh $ORCH_SAVE_COMPLETE', *flags]))\n"
ONE_RETRY = {"RestartPolicy": {"Attempts": 1, "Delay": 10**7, "Mode": "fail"}}


def program(code):
    return DECLARE + "if True:" + code


@pytest.mark.parametrize("is_gang", [False, True])
def test_the_next_attempt_gets_the_declared_save_and_nothing_later(run, is_gang):
    code = """
        if os.path.exists(f"c/{rank}"):
            sys.exit(print(*map(read, sorted(f"c/{name}" for name in os.listdir("c")))))
        write(f"c/{rank}", "whole")
        declare()
        write(f"c/{rank}", "later"), write("c/other")
        sys.exit(1)
    """
    run.start(program(code), **({**GANG, "group": GANG["group"] | ONE_RETRY} if is_gang else {"group": ONE_RETRY}))
    run.end()
    assert run.log().split() == ["whole"] * (1 + is_gang)
    assert "has not declared these files complete" in run.log("stderr")
    assert "declared" in {row.origin for row in run.generations()}


def test_waiting_ends_only_when_every_rank_has_stored_its_part(run, monkeypatch):
    finish, may_finish, calls = Sender.finish, threading.Event(), []

    def slow_on_rank_1(sender, manifest, kind, name, part=None):
        if part and part.rank and part.origin == "declared":
            calls.append(part)
            assert may_finish.wait(60)
        return finish(sender, manifest, kind, name, part)

    def has_part_of_rank_0(state):
        return any(record.part and record.part.number == calls[0].number for record in records(state).values())

    monkeypatch.setattr(Sender, "finish", slow_on_rank_1)
    run.start(program("\n write(f'c/{rank}'); print(declare('-wait')); wait('never')"), **GANG)
    try:
        wait_until(lambda: calls)
        wait_until(lambda: run.world.cluster.read(has_part_of_rank_0))
        assert run.log() == ""
    finally:
        may_finish.set()
    wait_until(run.log)
    assert (run.log(), run.generations()[0].origin, len(run.files())) == ("0\n", "declared", 2)


def test_all_processes_of_a_node_declare_together(run):
    code = """
        os.environ.update(LOCAL_RANK="0", LOCAL_WORLD_SIZE="2")
        if is_parent := os.fork():
            wait("next")
        write(f"c/{bool(is_parent)}"), declare("-wait"), print("declared"), wait("never")
    """
    run.start(program(code))
    wait_until(lambda: run.allocs() and run.allocs()[0]["ClientStatus"] == "running")
    wait_until(lambda: list(run.runner().folders.task("main").glob(f"{DIRECTORY}/beat")))
    assert run.log() == ""
    run.release("next")
    wait_until(lambda: run.log().count("declared") == 2)
    assert (run.generations()[0].origin, len(run.files())) == ("declared", 2)


def test_a_rank_that_never_declares_holds_the_others_up_only_for_a_time(run, monkeypatch):
    timing = Timing(poll=0.1, quick_poll=0.05, quiet=0.3, interval=0.3, declared_wait=0.5)
    monkeypatch.setattr("orch.node.run_data.tasks.storer.TIMING", timing)
    run.start(program("\n write(f'c/{rank}'); rank or print(declare()); wait('never')"), **GANG)
    wait_until(lambda: run.allocs() and run.allocs()[0]["ClientStatus"] == "running" and run.log())
    assert (run.log(), "not stored: rank 1 has not declared it" in run.log("stderr")) == ("0\n", True)
    wait_until(lambda: len(run.files()) == 2)


def test_waiting_fails_at_the_namespaces_limit(run):
    run.limit(10_000)
    run.start(program("\n write('c/model', 'x' * 50_000); print(declare('-wait') != 0); os.remove('c/model')"))
    run.end()
    assert (run.log(), "this save is not stored: namespace" in run.log("stderr")) == ("True\n", True)


def test_waiting_fails_on_every_rank_if_one_ranks_part_does_not_fit(run):
    run.limit(10_000)
    code = """
        write(f"c/{rank}", "x" * 50_000 * rank)
        write(os.path.join(sys.argv[1], f"result-{rank}"), str(declare("-wait") != 0)), wait("never")
    """
    run.start(program(code), **GANG)
    wait_until(lambda: [path.read_text() for path in run.directory.glob("result-*")] == ["True"] * 2)


def test_a_retry_gets_the_declared_save_even_if_the_failures_files_do_not_fit(run):
    run.limit(60_000)
    code = """
        if os.listdir("c"):
            sys.exit(print(len(read("c/last"))))
        write("c/last", "x" * 50_000), declare("-wait"), write("c/last", "y" * 30_000), sys.exit(1)
    """
    run.start(program(code), group=ONE_RETRY)
    run.end()
    assert (run.log(), "has not declared these files complete" in run.log("stderr")) == ("50000\n", True)


def test_a_declared_save_outlasts_a_long_outage(run, monkeypatch):
    failures = iter(range(5))  # those take longer than `Timing.interval`
    retry = Transfer._retry

    def unreachable_at_first(transfer, step):
        def attempt():
            if (run.directory / "outage").exists() and next(failures, None) is not None:
                raise SystemFailure("the store is away")
            return step()

        return retry(transfer, attempt)

    monkeypatch.setattr(Transfer, "_retry", unreachable_at_first)
    code = """
        write("c/step", "1"), declare("-wait"), write("c/step", "2")
        write(os.path.join(sys.argv[1], "outage")), declare(), wait("never")
    """
    run.start(program(code))
    wait_until(lambda: run.files() == {"c/step": b"2"})
    assert (run.generations()[0].origin, run.generations()[0].is_default) == ("declared", True)


def test_a_request_that_is_withdrawn_during_the_capture_declares_nothing(run, monkeypatch):
    hold = Capture.hold

    def withdrawn_meanwhile(capture, *arguments, is_declared):
        if is_declared:
            run.release("withdraw")
            wait_until(run.log)
        return hold(capture, *arguments, is_declared=is_declared)

    monkeypatch.setattr(Capture, "hold", withdrawn_meanwhile)
    code = """
        import subprocess
        write("c/model", "whole")
        request = subprocess.Popen(["sh", os.environ["ORCH_SAVE_COMPLETE"]])
        wait("withdraw"), request.terminate(), request.wait(), write("c/model", "half"), print("went on"), wait("never")
    """
    run.start(code)
    wait_until(lambda: run.files() == {"c/model": b"half"})
    assert "declared" not in {row.origin for row in run.generations()}


def test_a_save_on_the_stop_signal_can_be_declared_and_an_undeclared_exit_is_no_default(run):
    code = """
        def save(*_):
            write("c/step", "2"), declare(), write("c/step", "3"), sys.exit()
        signal.signal(signal.SIGTERM, save)
        write("c/step", "1"), print("ready"), wait("never")
    """
    job = run.job(program(code))
    job["TaskGroups"][0]["Tasks"][0] |= {"KillSignal": "SIGTERM", "KillTimeout": 30 * 10**9}
    run.world.submit(job)
    wait_until(lambda: run.allocs() and run.allocs()[0]["ClientStatus"] == "running" and run.log())
    run.stop()
    assert [(row.origin, row.is_default) for row in run.generations()[:2]] == [("exit", False), ("declared", True)]


def test_a_finished_program_need_not_declare_its_last_files(run):
    run.start(program("\n write('c/step', '1'); declare(); write('c/step', '2')"))
    run.end()
    assert [(row.origin, row.is_default) for row in run.generations()[:2]] == [("exit", True), ("declared", False)]
