"""Which files are spared a `stat`."""

import mmap
import os
from contextlib import ExitStack

import pytest

from orch.common.platform.linux import untouched_files
from orch.common.platform.linux.untouched_files import UntouchedFiles
from tests.support.cases import cases


@pytest.fixture
def paths(tmp_path, monkeypatch):
    monkeypatch.setattr(untouched_files, "_file_system", lambda _: min(untouched_files.LOCAL))  # CI may have an overlay
    for name in "ab":
        (tmp_path / name).write_text(name)
    return str(tmp_path / "a"), str(tmp_path / "b")


def watch(paths):
    return UntouchedFiles(paths, lambda *_: True)


@cases(
    "touch",
    an_open=lambda path: os.close(os.open(path, os.O_RDONLY)),
    a_truncation=lambda path: os.truncate(path, 0),
    a_new_link=lambda path: os.link(path, f"{path}.link"),
    a_move=lambda path: os.replace(path, f"{path}.moved"),  # noqa: PTH105
)
def test_a_file_stays_touched_after(paths, touch):
    files = watch(paths)
    assert not files.touched()
    touch(paths[0])
    assert files.touched() == files.touched() == {paths[0]}


def test_all_files_are_touched_after_the_kernel_has_dropped_events(paths):
    """A real overflow needs over 16,000 watches, so a pipe stands for the kernel's queue."""
    files, (reader, writer) = watch(paths), os.pipe2(os.O_NONBLOCK)
    os.write(writer, untouched_files.EVENT.pack(untouched_files.OVERFLOW))
    os.dup2(reader, files._queue)
    try:
        assert files.touched() == set(paths)
    finally:
        os.close(reader)
        os.close(writer)


def test_a_file_with_an_earlier_memory_map_is_not_watched(paths):
    with ExitStack() as stack:
        with open(paths[0], "r+b") as file:
            stack.enter_context(mmap.mmap(file.fileno(), 0, trackfd=False))
        assert watch(paths).touched() == {paths[0]}


def test_a_link_and_a_file_that_has_changed_already_are_not_watched(paths, tmp_path):
    (link := tmp_path / "link").symlink_to(paths[1])
    assert UntouchedFiles([paths[0], str(link)], lambda path, _: path != paths[0]).touched() == {paths[0], str(link)}


@cases("name, value", another_file_system=("_file_system", lambda _: 0x6969), no_watches=("_watch_limit", lambda: 3))
def test_nothing_is_watched_with(paths, monkeypatch, name, value):
    monkeypatch.setattr(untouched_files, name, value)
    assert watch(paths).touched() == set(paths)


def test_all_files_are_touched_after_an_interrupted_read(paths, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    files = watch(paths)
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(os, "read", interrupt)
        files.touched()
    assert files.touched() == set(paths)
