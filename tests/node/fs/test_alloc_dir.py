"""Allocation directories, whose contents tasks can rearrange at will."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from orch.node.fs.alloc_dir import AllocDir
from tests.support.marks import needs_root

ME = (os.getuid(), os.getgid())


def linked_secrets(directory: Path, target: Path) -> AllocDir:
    """An allocation directory in which the task has replaced its secrets directory with a symlink to `target`."""
    made = AllocDir(directory / "alloc")
    made.build()
    made.build_task("main", ME)
    secrets = made.task("main") / "secrets"
    secrets.rmdir()
    secrets.symlink_to(target)
    return made


def test_a_symlink_made_by_a_task_does_not_change_the_mode_of_its_target(tmp_path: Path) -> None:
    outside = tmp_path / "outside"
    outside.mkdir(mode=0o755)
    directories = linked_secrets(tmp_path, outside)
    with pytest.raises(OSError, match="secrets"):
        directories.build_task("main", ME)
    assert outside.stat().st_mode & 0o777 == 0o755


def test_secrets_on_disk_end_with_their_allocation(tmp_path: Path) -> None:
    directories = AllocDir(tmp_path / "alloc")
    directories.build()
    directories.build_task("main", ME)
    for path in ("secrets/token", "secrets/nested/key", "private/lease", "local/result"):
        directories.files.write(f"main/{path}", "text")
    directories.forget_secrets(["main", "never-started"])
    task = directories.task("main")
    assert [path for path in task.rglob("*") if path.is_file()] == [task / "local/result"]


def test_a_symlink_made_by_a_task_deletes_nothing_with_the_secrets(tmp_path: Path) -> None:
    directories = linked_secrets(tmp_path, Path("local"))
    directories.files.write("main/local/result", "text")
    directories.forget_secrets(["main"])
    assert (directories.task("main") / "local/result").exists()


@pytest.mark.slow
@needs_root
def test_a_symlink_made_by_a_task_unmounts_nothing_on_the_host(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", disk], check=True)
    try:
        linked_secrets(tmp_path, disk).forget_secrets(["main"])
        assert disk.is_mount()
    finally:
        subprocess.run(["umount", disk], check=True)
