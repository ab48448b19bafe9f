"""A task's memory counts the pages that its processes share once."""

import subprocess
import sys
from types import SimpleNamespace

import psutil
import pytest

from orch.node.metering.usage import Meter, _resident_bytes
from tests.support.cases import cases

MIB = 1 << 20
LOADER = "import os; data = b'x' * (100 << 20); os.fork(); os.fork(); os.fork(); os.write(1, b'.'); os.read(0, 1)"


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
def test_forked_workers_share_their_memory():
    with subprocess.Popen(
        [sys.executable, "-S", "-c", LOADER], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as loader:
        assert loader.stdout.read(8) == b"." * 8
        usage = Meter().measure("task", loader.pid, 0)
    assert usage.pids == 8
    assert 100 * MIB < usage.memory_rss <= usage.memory_max < 160 * MIB


@cases(
    "sizes, shares, expected",
    shared_pages=({1: 100, 2: 100}, {1: 60, 2: 60}, 120),
    small_helper=({1: 100, 2: 5}, {}, 105),
    pages_that_other_tasks_share=({1: 100, 2: 50}, {1: 20, 2: 20}, 100),
    exited_process=({1: 100, 2: 90, 3: 90}, {1: 60, 2: 60, 3: psutil.NoSuchProcess(3)}, 120),
    unreadable_process=({1: 100, 2: 90}, {1: 60, 2: psutil.AccessDenied()}, 150),
)
def test_the_memory_of_processes_with(monkeypatch, sizes, shares, expected):
    def process(pid):
        if isinstance(shares[pid], Exception):
            raise shares[pid]
        return SimpleNamespace(memory_full_info=lambda: SimpleNamespace(pss=shares[pid]))

    monkeypatch.setattr("orch.node.metering.usage.sys", SimpleNamespace(platform="linux"))
    monkeypatch.setattr(psutil, "Process", process)
    assert _resident_bytes(sizes) == expected
