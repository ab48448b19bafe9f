"""Copies of files are whole, whether or not the kernel can make them."""

import errno
import os

import pytest

from orch.common.platform import disk
from orch.node.fs.clones import clone
from tests.support.cases import cases

DATA = b"0123456789"
KERNELS = cases("error", full_copy=None, other_file_system=errno.EXDEV, not_supported=errno.EOPNOTSUPP)


def kernel_copies(patch, error):
    """The kernel copies four bytes a call, and its second call fails with `error`."""
    calls = []

    def copy_file_range(source, target, size, start=None, offset=None):
        calls.append(size)
        if error and len(calls) > 1:
            raise OSError(error, os.strerror(error))
        if start is None:
            return os.write(target, os.read(source, min(size, 4)))
        return os.pwrite(target, os.pread(source, min(size, 4), start), offset)

    patch.setattr(os, "copy_file_range", copy_file_range, raising=False)


@pytest.fixture
def files(tmp_path):
    (tmp_path / "original").write_bytes(DATA)
    with (tmp_path / "original").open("rb", buffering=0) as original, (tmp_path / "copy").open("wb") as copy:
        yield original, copy


@KERNELS
def test_a_clone_is_whole_and_reports_each_byte_once(tmp_path, monkeypatch, files, error):
    kernel_copies(monkeypatch, error)
    steps = []
    clone(*files, len(DATA), steps.append)
    files[1].flush()
    assert ((tmp_path / "copy").read_bytes(), steps) == (DATA, [4, 6] if error else [4, 4, 2])


@KERNELS
def test_a_range_is_copied_to_its_offset(tmp_path, monkeypatch, files, error):
    kernel_copies(monkeypatch, error)
    source, target = (file.fileno() for file in files)
    assert (disk.copy_at(source, 7, target, 0, 2), disk.copy_at(source, 1, target, 2, 3)) == (2, 3)
    assert (tmp_path / "copy").read_bytes() == b"78123"


def test_a_failure_of_the_disk_is_not_hidden(monkeypatch, files):
    kernel_copies(monkeypatch, errno.EIO)
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        clone(*files, len(DATA), lambda _: None)


def test_a_kernel_that_copies_nothing_leaves_the_copy_to_reads(tmp_path, monkeypatch, files):
    counts = iter([0])
    monkeypatch.setattr(os, "copy_file_range", lambda *_: next(counts), raising=False)
    clone(*files, len(DATA), lambda _: None)
    files[1].flush()
    assert (tmp_path / "copy").read_bytes() == DATA
