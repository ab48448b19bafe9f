"""The stacks of real processes. A script stands for py-spy, which needs root."""

import json
import signal
import subprocess
import sys
from contextlib import ExitStack
from types import SimpleNamespace

import psutil
import pytest

from orch.common.interfaces import TaskStatus
from orch.common.limits.deadlines import PathHangs
from orch.drivers.mock import MockDriver
from orch.model.errors import DriverError, Forbidden, NotFound
from orch.node.allocs import stacks
from orch.node.allocs.stacks import read_stacks
from tests.node.mock_node import exit_task, mock_job, mock_node, outcome, start
from tests.node.mock_node import node as node
from tests.support.cases import cases
from tests.support.wait import wait_until

PYTHON = [sys.executable, "-S", "-c", "print(flush=True); import sys; sys.stdin.read()"]
SHELL = ["/bin/sh", "-c", "echo; read line"]


def thread(name, *functions):
    """In py-spy's format, which lists the innermost frame first."""
    return {"thread_name": name, "frames": [{"name": one, "filename": "/alloc/a.py", "line": 7} for one in functions]}


@pytest.fixture
def py_spy(tmp_path, monkeypatch):
    """Installs a py-spy that prints these threads or runs this script. The file `calls` has its arguments."""
    monkeypatch.setattr(stacks, "sysconfig", SimpleNamespace(get_path=lambda _: str(tmp_path)))
    monkeypatch.setenv("PATH", str(tmp_path))

    def install(*threads, script=""):
        script = script or f"printf %s '{json.dumps(threads)}'"
        (tmp_path / "py-spy").write_text(f'#!/bin/sh\necho "$@" >>{tmp_path}/calls\n{script}\n')
        (tmp_path / "py-spy").chmod(0o755)

    return install


@pytest.fixture
def spawn(monkeypatch):
    """Starts a process, which the mock driver then names as the process of every task."""
    with ExitStack() as stack:

        def spawn(command, *, is_stopped=False):
            process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            stack.callback(process.kill)
            process.stdout.readline()
            if is_stopped:
                process.send_signal(signal.SIGSTOP)
                wait_until(lambda: psutil.Process(process.pid).status() == psutil.STATUS_STOPPED)
            status = TaskStatus(state="running", started_at=1, attributes={"pid": str(process.pid)})
            monkeypatch.setattr(MockDriver, "inspect", lambda *_: status)
            return process.pid

        yield spawn


@pytest.mark.parametrize("is_stopped", [False, True])
def test_each_thread_is_shown_from_its_outermost_frame_without_a_pause(node, py_spy, spawn, tmp_path, is_stopped):
    runner, pid = start(node, mock_job({}, {"Name": "other"})), spawn(PYTHON, is_stopped=is_stopped)
    py_spy(thread("loader\x1b", "read", "run"), thread("native"), thread(None, "f" * 500))
    found = read_stacks(runner, "main")
    assert [(one.task, one.pid, one.is_stopped, one.thread, one.frames) for one in found.threads] == [
        ("main", pid, is_stopped, "loader?", ("run (a.py:7)", "read (a.py:7)")),
        ("main", pid, is_stopped, "without a name", ("f" * stacks.MAX_TEXT,)),
    ]
    assert found.problems == ()
    assert (tmp_path / "calls").read_text() == f"dump --nonblocking --json --pid {pid}\n"
    assert [one.task for one in read_stacks(runner).threads] == ["main", "main", "other", "other"]


def test_long_dumps_are_cut_and_the_oldest_unnamed_thread_is_the_main_thread(node, py_spy, spawn, monkeypatch):
    runner = start(node, mock_job())
    spawn(PYTHON)
    py_spy(thread(None, "c", "b", "a"), thread(None, "b", "a"))
    monkeypatch.setattr(stacks, "MAX_FRAMES", 2)
    monkeypatch.setattr(stacks, "MAX_THREADS", 2)
    found = read_stacks(runner)
    assert [(one.thread, one.frames) for one in found.threads] == [
        ("without a name", ("...", "b (a.py:7)", "c (a.py:7)")),
        ("MainThread", ("a (a.py:7)", "b (a.py:7)")),
    ]
    assert found.problems == ()
    monkeypatch.setattr(stacks, "MAX_THREADS", 1)
    cut = read_stacks(runner)
    assert (cut.threads, cut.problems) == (found.threads[:1], ("only the first 1 threads are shown",))


@cases(
    "script, problem",
    not_installed=("", stacks.NOT_INSTALLED),
    no_permission=("echo 'Permission Denied' >&2", stacks.NOT_PERMITTED),
    other_error=("echo 'Error: no version' >&2; echo trace >&2", "py-spy cannot read a Python process: no version"),
)
def test_a_failure_of_py_spy_is_named_once(node, py_spy, spawn, script, problem):
    runner = start(node, mock_job({}, {"Name": "other"}))
    spawn(PYTHON)
    if script:
        py_spy(script=script)
    found = read_stacks(runner)
    assert (found.threads, found.problems) == ((), (problem,))


def test_a_read_of_a_changing_stack_is_repeated(node, py_spy, spawn, tmp_path):
    runner = start(node, mock_job())
    spawn(PYTHON)
    py_spy(script=f"[ -e {tmp_path}/tried ] && echo '{json.dumps([thread('t', 'f')])}'; : >{tmp_path}/tried")
    assert [one.thread for one in read_stacks(runner).threads] == ["t"]


def test_no_process_is_read_after_the_deadline(node, py_spy, spawn, tmp_path, monkeypatch):
    runner = start(node, mock_job())
    spawn(PYTHON)
    py_spy(thread("t", "f"))
    monkeypatch.setattr(stacks, "SECONDS", 0)
    assert (read_stacks(runner).problems, (tmp_path / "calls").exists()) == ((stacks.TOO_SLOW,), False)


@cases("is_stopped, first", running=(False, ()), stopped=(True, ("process sh is stopped, and is not Python",)))
def test_another_program_is_not_read(node, py_spy, spawn, is_stopped, first):
    runner = start(node, mock_job())
    spawn(SHELL, is_stopped=is_stopped)
    py_spy(thread("t", "f"))
    assert read_stacks(runner).problems == (*first, 'task "main" has no Python process, and py-spy reads only Python')


def test_a_task_without_a_process_has_a_problem_and_an_unknown_task_is_an_error(node):
    runner = start(node, mock_job())
    assert read_stacks(runner).problems == ('the driver of task "main" names no process on the host',)
    with pytest.raises(NotFound, match='no task "typo"'):
        read_stacks(runner, "typo")
    exit_task(runner)
    outcome(runner)
    assert read_stacks(runner).problems == ("no task is running",)


def test_a_node_without_remote_exec_shows_no_stacks(tmp_path):
    with mock_node(tmp_path, options={"disable_remote_exec": "true"}) as node, pytest.raises(Forbidden):
        read_stacks(start(node, mock_job()))


@cases(
    "owner, name, error, problem",
    unreachable_driver=(MockDriver, "inspect", DriverError("the daemon is down"), "the daemon is down"),
    stuck_process=(psutil.Process, "exe", PathHangs("/proc"), "may be stuck in a driver or on a mount"),
    process_of_another_user=(psutil.Process, "exe", psutil.AccessDenied(), stacks.NOT_PERMITTED),
    unreadable_process=(psutil.Process, "exe", OSError(5, "Input/output error"), "Input/output error"),
    slow_py_spy=(stacks, "_run", subprocess.TimeoutExpired("py-spy", 1), stacks.TOO_SLOW),
    broken_py_spy=(stacks, "_run", OSError("Exec format error"), "py-spy: Exec format error"),
)
def test_an_error_becomes_the_only_problem_of_a_read(node, py_spy, spawn, monkeypatch, owner, name, error, problem):
    def fail(*_):
        raise error

    runner = start(node, mock_job())
    spawn(PYTHON)
    py_spy()
    with monkeypatch.context() as patch:
        patch.setattr(owner, name, fail)
        (found,) = read_stacks(runner).problems
    assert problem in found


@cases(
    "program, library",
    embedded_interpreter=("/bin/trainer", "/lib/libpython3.12.so.1.0"),
    upgraded_interpreter=("/bin/python3.12 (deleted)", "/lib/libc.so"),
)
def test_python_is_recognized_as_an(node, py_spy, spawn, monkeypatch, program, library):
    runner = start(node, mock_job())
    spawn(SHELL)
    py_spy(thread("t", "f"))
    monkeypatch.setattr(psutil.Process, "exe", lambda _: program)
    monkeypatch.setattr(psutil.Process, "memory_maps", lambda _: [SimpleNamespace(path=library)], raising=False)
    assert [one.thread for one in read_stacks(runner).threads] == ["t"]


def test_a_problem_shows_no_secret(node, py_spy, spawn, monkeypatch):
    runner = start(node, mock_job())
    spawn(PYTHON)
    py_spy(script="echo 'near hunter2' >&2")
    monkeypatch.setattr(type(runner.context.redactor), "text", lambda _, text: text.replace("hunter2", "[secret]"))
    assert read_stacks(runner).problems == ("py-spy cannot read a Python process: near [secret]",)
