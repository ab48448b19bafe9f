"""What an item leaves in its worker's directories is undone, and nothing else."""

import os
import py_compile
import random
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from orch.task.items.file_reset import FileReset
from orch.task.processes import kernel
from tests.support.marks import needs_root

NAMES = ("a", "b/a", "b/b/a", "b/b/c", "c/m.py")


def contents(root):
    paths = [root, *(Path(top, name) for top, directories, files in os.walk(root) for name in directories + files)]
    return {
        path: path.readlink() if path.is_symlink() else (path.stat().st_mode, path.is_file() and path.read_bytes())
        for path in paths
    }


@pytest.fixture(params=["inotify", "stat"])
def start(request, tmp_path, monkeypatch):
    """Starts a worker's reset of `code`, beside a `volume` with the same names."""
    if request.param == "stat":
        monkeypatch.setattr(kernel, "_libc", None)
    for path in (tmp_path / root / name for root in ("code", "volume") for name in NAMES):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"# {path}")
    (tmp_path / "code/link").symlink_to("b")
    return lambda: FileReset([str(tmp_path / "code")], [], str(tmp_path / "state"), {}, pytest.fail)


def damage(code, volume, rng):
    path, other = rng.choices(sorted(contents(code)), k=2)
    action = rng.choice(["edit", "mode", "move", "hard link", "delete", "link", "directory", "file"])
    if action in ("edit", "mode", "hard link") and path.is_symlink():
        return
    if action == "edit":
        (path / "new" if path.is_dir() else path).write_text("edited")
    elif action == "mode":
        path.chmod(0o711)
    elif action == "move":
        path.rename(other if other == code else other.with_name(rng.choice("abcd")))
    elif action == "hard link":
        (code / "hard").hardlink_to(path)
        (code / "hard").write_text("edited")
        if rng.random() < 0.5:
            (code / "hard").rename(code / "moved")
    else:
        shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()
        if action == "link":
            path.symlink_to(volume)
        elif action == "directory":
            (path / "b").mkdir(parents=True)
        elif action == "file":
            path.touch()


def test_any_changes_are_undone_without_following_a_link(start, tmp_path):
    code, volume = tmp_path / "code", tmp_path / "volume"
    expected = contents(code), contents(volume)
    reset = start()
    rng = random.Random(1)
    for number in range(400):
        for _ in range(rng.randint(1, 4)):
            with suppress(OSError):
                if not code.is_symlink():
                    damage(code, volume, rng)
        if number % 50 == 0:
            reset = start()
        if number % 3 == 0 and (changes := reset.changes()):
            reset.undo_part(changes, lambda path: path.startswith(f"{code}/b/b"))
        if changes := reset.changes():
            reset.undo(changes)
        assert (contents(code), contents(volume)) == expected, number


@pytest.mark.parametrize("start", ["inotify"], indirect=True)
def test_only_changed_directories_are_listed(start, tmp_path):
    reset = start()
    contents(tmp_path / "code")
    assert reset.changes() is None
    (tmp_path / "code/b/b/a").write_text("edited")
    assert reset.changes().opened == [str(tmp_path / "code/b/b")]


@needs_root
def test_no_mount_is_entered(start, tmp_path):
    reset = start()
    expected = contents(tmp_path / "volume")
    point = tmp_path / "code/new/é \\ data"
    point.mkdir(parents=True)
    subprocess.run(["mount", "--bind", tmp_path / "volume", point], check=True)
    try:
        reset.undo(reset.changes())
    finally:
        subprocess.run(["umount", point], check=True)
    assert contents(tmp_path / "volume") == expected


def test_bytecode_stays_only_while_its_source_is_unchanged(start, tmp_path):
    reset = start()
    source = tmp_path / "code/c/m.py"
    bytecode = Path(py_compile.compile(source))
    reset.undo(reset.changes())
    assert bytecode.exists()
    source.write_text("edited = 1")
    reset.undo(reset.changes())
    assert not bytecode.parent.exists()
