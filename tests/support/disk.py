"""Small file systems for disk-full tests."""

from __future__ import annotations

import errno
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from orch.node.fs import mounts

PIECE = bytes(65536)


@contextmanager
def small_disk(directory: Path, mebibytes: int) -> Iterator[Path]:
    """A new directory with its own file system; the test is skipped if mounting is not possible."""
    if os.geteuid() != 0:
        pytest.skip("only root can mount a small disk")
    directory.mkdir()
    mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m", "orch-test", directory], check=False)
    if mounted.returncode:
        pytest.skip("nothing can be mounted here")
    try:
        yield directory
    finally:
        subprocess.run(["umount", "-l", directory], check=True)


def unmount_all(directory: Path) -> None:
    """Detach the mounts that killed processes left in a directory."""
    for _ in range(2):  # an overlay covers the mounts that its directory had before
        for point in reversed(mounts.mount_points(directory)):
            mounts.unmount(point)


def fill(directory: Path) -> Path:
    """Write a file until the disk is full; removing the file frees the space."""
    ballast = directory / "ballast"
    with ballast.open("wb", buffering=0) as file:
        while True:
            try:
                file.write(PIECE)
            except OSError as error:
                assert error.errno == errno.ENOSPC, error
                return ballast


@contextmanager
def ext4_disk(directory: Path) -> Iterator[Path]:
    """A new directory on a file system that `abort` can fail while its files are open."""
    if os.geteuid() != 0:
        pytest.skip("only root can mount a small disk")
    directory.mkdir()
    image = directory.with_suffix(".img")
    subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init,lazy_journal_init", image, "4G"], check=True)
    if subprocess.run(["mount", "-o", "loop,noinit_itable", image, directory], check=False).returncode:
        pytest.skip("nothing can be mounted here")
    image.unlink()
    try:
        yield directory
    finally:
        unmount_all(directory)


def abort(directory: Path) -> None:
    """Fail an `ext4_disk`, as an I/O error in its journal does."""
    subprocess.run(["mount", "-o", "remount,abort", directory], check=True)
