"""Which results of a test write make a node's disk faulty."""

import errno
import os
import tempfile
from types import SimpleNamespace

import pytest

from orch.common.limits.deadlines import PathHangs
from orch.node.fs import disk_health
from orch.node.fs.disk_health import DiskHealth
from tests.support.cases import cases


@pytest.mark.parametrize("directory", [".", "alloc"])
@cases(
    "error, message, evicts",
    read_only_disk=(OSError(errno.EROFS, "read-only"), "cannot write to {}: read-only", False),
    broken_disk=(OSError(errno.EIO, "broken"), "cannot write to {}: broken", False),
    stale_mount=(OSError(errno.ESTALE, "stale"), "cannot write to {}: stale", False),
    lost_mount=(OSError(errno.ENOTCONN, "lost"), "cannot write to {}: lost", False),
    stall=(PathHangs("path"), "writes to {} are stalled", True),
    full_disk=(OSError(errno.ENOSPC, "full"), "", False),
)
def test_fault_of_a(tmp_path, monkeypatch, directory, error, message, evicts):
    def create(*, dir, buffering, real=tempfile.TemporaryFile):
        if dir == tmp_path / directory:
            raise error
        return real(dir=dir, buffering=buffering)

    (tmp_path / "alloc").mkdir()
    message = message.format(tmp_path / directory)
    checked, asked = DiskHealth(), DiskHealth()
    with monkeypatch.context() as patch:
        patch.setattr(tempfile, "TemporaryFile", create)
        checked.check(tmp_path)
        assert asked.cause_of_failure(tmp_path) == message
    for health in (checked, asked):
        assert health.cause_of_failure(tmp_path) == message, "a fault lasts until the next check"
        assert not message or (health.fault.evicts, health.fault.exempt) == (evicts, not evicts)
        health.check(tmp_path)
        assert health.fault is None


@cases("counters, seconds", known_device=("1 2 3 4 55 6", 30), unknown_device=(None, 60))
def test_only_the_periodic_check_syncs_and_other_writes_extend_its_deadline(tmp_path, monkeypatch, counters, seconds):
    def within_deadline(name, work, *, seconds, progress=None):
        if progress:
            waits.append((name, seconds, progress()))
        return work()

    waits, syncs, file = [], [], tmp_path / "stat"
    monkeypatch.setattr(disk_health, "os", SimpleNamespace(**vars(os) | {"fsync": syncs.append}))
    if counters:
        file.write_text(counters)
    monkeypatch.setattr(disk_health, "Path", lambda _: file)
    monkeypatch.setattr(disk_health, "within_deadline", within_deadline)
    DiskHealth().cause_of_failure(tmp_path)
    assert syncs == []
    DiskHealth().check(tmp_path)
    (quick, *_), (durable, *deadline) = waits
    assert (len(syncs), deadline) == (1, [seconds, "55" if counters else ""])
    assert quick != durable, "a failed task would wait for the periodic sync"
