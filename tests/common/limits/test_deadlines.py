"""Calls that a file system does not answer."""

import errno
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from types import SimpleNamespace

import pytest

from orch.common.limits import deadlines, prepare_lock
from orch.common.limits.deadlines import PathHangs, responds, which, within_deadline
from orch.common.limits.prepare_lock import hold_prepare_lock
from orch.common.limits.threads import SharedThreads
from tests.support.cases import cases
from tests.support.hung_path import hung_path
from tests.support.wait import wait_until


def test_the_caller_gets_the_result_or_the_error(tmp_path):
    assert within_deadline(tmp_path, lambda: threading.current_thread().daemon) is True
    with pytest.raises(FileNotFoundError):
        within_deadline(tmp_path, (tmp_path / "absent").stat)
    assert responds(tmp_path / "absent") and responds("\0")


def test_a_hung_path_fails_later_calls_at_once_until_the_first_call_returns(tmp_path, monkeypatch):
    monkeypatch.setattr(deadlines, "TICK", 0.002)
    released = threading.Event()
    with pytest.raises(PathHangs, match=r"^the file system of .* does not respond") as raised:
        within_deadline(tmp_path, released.wait, seconds=0.005)
    assert (raised.value.errno, raised.value.filename) == (errno.ETIMEDOUT, str(tmp_path))
    with pytest.raises(PathHangs):
        within_deadline(tmp_path, pytest.fail, seconds=10**6)
    assert not responds(tmp_path) and responds(tmp_path / "other")
    released.set()
    wait_until(lambda: responds(tmp_path))


def test_a_file_system_that_responds_only_from_its_cache_counts_as_hung(tmp_path, monkeypatch):
    released, hung = threading.Event(), str(tmp_path)

    def within_short_deadline(path, work):
        return within_deadline(path, work, seconds=deadlines.TICK if path == hung else 0)

    monkeypatch.setattr(deadlines, "within_deadline", within_short_deadline)
    monkeypatch.setattr(deadlines, "shutil", SimpleNamespace(disk_usage=lambda path: path == hung and released.wait()))
    try:
        assert not responds(tmp_path)
    finally:
        released.set()


def test_work_that_waits_for_a_path_leaves_its_seat_to_other_work(tmp_path):
    released = threading.Event()
    with SharedThreads(1, "test", blocked=1) as pool:
        waiting = pool.submit(within_deadline, tmp_path, released.wait, seconds=60)
        pool.submit(released.set)
        assert waiting.result() is True


def test_the_deadline_counts_from_the_last_progress(tmp_path, monkeypatch):
    monkeypatch.setattr(deadlines, "TICK", 1 / 512)
    monkeypatch.setattr(deadlines, "_waits_for_cpu", lambda _: False)
    released, values = threading.Event(), iter([None, None, 2, 2, 2, 1, 1, 1, 1, "unread"])
    with pytest.raises(PathHangs):
        within_deadline(tmp_path, released.wait, seconds=3 / 512, progress=values.__next__)
    released.set()
    assert list(values) == ["unread"]


def test_the_caller_does_the_work_if_no_thread_can_start(tmp_path, monkeypatch):
    def fail(_):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(deadlines, "threading", SimpleNamespace(**vars(threading)))
    deadlines.threading.Thread = type("Failing", (threading.Thread,), {"start": fail})
    assert [within_deadline(tmp_path, threading.get_ident) for _ in range(2)] == [threading.get_ident()] * 2


def test_a_response_is_trusted_briefly(monkeypatch):
    probed, clock = [], SimpleNamespace()
    monkeypatch.setattr(deadlines, "time", clock)
    monkeypatch.setattr(deadlines, "_responded", {})
    monkeypatch.setattr(deadlines, "probe", probed.append)
    for passed, path in ((0, "a"), (0.5, "b"), (0.9, "a"), (1, "a"), (1.4, "b"), (2, "b")):
        clock.monotonic = lambda passed=passed: 100 + passed * deadlines.RECENT
        assert responds(path)
    assert [path for path in probed if path in "ab"] == ["a", "b", "a", "b"]


def test_a_probe_that_has_failed_is_no_response(tmp_path):
    with hung_path(tmp_path):
        assert [responds(tmp_path) for _ in range(2)] == [False, False]


def test_only_recent_responses_are_remembered(monkeypatch):
    monkeypatch.setattr(deadlines, "_responded", {"expired": 0.0, "recent": float("inf")})
    assert responds("probed")
    assert {"expired", "recent", "probed"} & deadlines._responded.keys() == {"recent", "probed"}


def test_the_wait_for_a_cpu_does_not_count(tmp_path, monkeypatch):
    released, checks = threading.Event(), count()

    def waits_for_cpu(_):
        if next(checks) == 5:
            released.set()
        return True

    monkeypatch.setattr(deadlines, "TICK", 0.001)
    monkeypatch.setattr(deadlines, "_waits_for_cpu", waits_for_cpu)
    assert within_deadline(tmp_path, lambda: released.wait(60), seconds=0.001)


def test_work_that_waits_for_a_path_releases_the_prepare_lock(tmp_path, monkeypatch):
    monkeypatch.setattr(deadlines, "TICK", 0.001)
    monkeypatch.setattr(prepare_lock, "_lock", lock := threading.Lock())
    with hold_prepare_lock():
        assert within_deadline(tmp_path, lambda: lock.acquire(timeout=20), seconds=60)


def test_the_callers_of_one_path_take_turns(tmp_path, monkeypatch):
    first_runs, second_waits, order = threading.Event(), threading.Event(), []

    def first():
        first_runs.set()
        order.append(second_waits.wait(20))

    monkeypatch.setattr(deadlines, "TICK", 0.001)
    caller = threading.current_thread()
    monkeypatch.setattr(deadlines, "give_way", lambda: threading.current_thread() is caller and second_waits.set())
    with ThreadPoolExecutor(1) as pool:
        pool.submit(within_deadline, tmp_path, first, seconds=60)
        assert first_runs.wait(60)
        assert within_deadline(tmp_path, order.copy) == [True]


@pytest.fixture
def programs(tmp_path, monkeypatch):
    """The program `tool` is in the current directory and in `bin`. The directory `hung` does not respond."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(deadlines, "RECENT", 0.0)
    (tmp_path / "bin").mkdir()
    for name in ("tool", "bin/tool"):
        (tmp_path / name).touch(0o755)
    with hung_path("hung"), hung_path("hung/tool"):
        yield


@cases(
    "command, given, own, found",
    a_directory_before_the_hung_directory=("tool", "absent:bin:hung", "", "bin/tool"),
    the_own_path=("tool", None, "bin", "bin/tool"),
    an_empty_entry_of_the_own_path=("tool", None, ":bin", "./tool"),
    an_empty_entry_of_a_given_path=("tool", ":bin", "", "bin/tool"),
    an_empty_given_path=("tool", "", "bin", None),
    a_program_with_a_directory=("./tool", "hung", "", "./tool"),
)
def test_which_with(programs, monkeypatch, command, given, own, found):
    monkeypatch.setenv("PATH", own)
    assert which(command, given) == found


@pytest.mark.parametrize(("command", "hung"), [("tool", "hung"), ("hung/tool", "hung/tool")])
def test_which_names_a_hung_place_that_comes_first(programs, command, hung):
    with pytest.raises(PathHangs, match=f"of {hung} does"):
        which(command, os.pathsep.join(["hung", "bin"]))
