"""Whose shared memory a worker removes, and which processes it ends."""

import ctypes
import signal
from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.task.items import leftovers
from orch.task.items.leftovers import Segments
from orch.task.processes import kernel
from tests.support.cases import cases


@pytest.fixture
def segment(local):
    libc = ctypes.CDLL(None)
    made = libc.shmget(0, 4096, 0o600)
    assert made >= 0
    yield made
    libc.shmctl(made, 0, None)


def exists(segment):
    return any(row.split()[1] == str(segment) for row in Path("/proc/sysvipc/shm").read_text().splitlines())


@cases(
    "node_namespace, is_removed",
    own_namespace=(lambda: "ipc:[1]", True),
    namespace_of_the_node=(lambda: str(Path("/proc/self/ns/ipc").readlink()), False),
    unknown_namespace=(lambda: "", False),
)
def test_removal_of_a_segment_in_the(segment, monkeypatch, node_namespace, is_removed):
    remove = kernel.remove_segment
    monkeypatch.setattr(kernel, "remove_segment", lambda number: number == segment and remove(number))  # no other's
    Segments(node_namespace()).remove_all()
    assert exists(segment) != is_removed


def test_a_process_of_another_user_does_not_hold_up_the_worker(monkeypatch):
    signalled = []

    def kill(pid, number):
        signalled.append((pid, number))
        assert len(signalled) < 10, "the worker waits forever"
        raise PermissionError

    monkeypatch.setattr(leftovers, "EXIT_SECONDS", 0)
    monkeypatch.setattr(leftovers, "descendants", lambda pid: [7, 8])
    system = SimpleNamespace(waitpid=lambda *_: (0, 0), WNOHANG=1, getpid=lambda: 6, kill=kill)
    monkeypatch.setattr(leftovers, "os", system)
    leftovers.end_descendants()
    assert signalled == [(7, signal.SIGKILL), (8, signal.SIGKILL)]
