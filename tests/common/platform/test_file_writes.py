"""What is read of Linux's reports on written files. A pipe stands for the fanotify group, which needs root."""

import importlib
import os
from pathlib import Path
from types import SimpleNamespace

import pytest


@pytest.fixture
def module():
    return importlib.import_module("orch.common.platform.linux.file_writes")


@pytest.fixture
def watch(module):
    made = module.MountWatch()
    made._group, writer = os.pipe2(os.O_NONBLOCK)
    yield made, writer
    os.close(made._group)
    os.close(writer)


def test_all_events_are_taken_and_their_descriptors_closed(module, watch, tmp_path):
    watch, events = watch
    (file := tmp_path / "written").write_text("abc")
    descriptors = [os.open(file, os.O_RDONLY) for _ in range(module.EVENTS_PER_READ + 1)]
    overflow = -1
    os.write(events, b"".join(map(module.EVENT.pack, [overflow, *descriptors])))
    assert watch.take() == [module.describe(file)] * len(descriptors)
    assert (watch.take(), module.describe(file).status.st_size) == ([], 3)
    assert str(file) not in [os.path.realpath(link) for link in Path("/proc/self/fd").iterdir()]


def test_only_the_mounts_of_the_directory_and_of_its_parts_are_watched(module, watch, tmp_path, monkeypatch):
    watch, _ = watch
    for name in ("shared/a part", "other/shared", "shared2"):
        (tmp_path / name).mkdir(parents=True)
    places = ("shared", "shared/a\\040part", "other/shared", "shared2", "shared/removed")
    table = "".join(f"1 1 0:1 {tmp_path}/{place} {tmp_path}/{place} rw\n" for place in places).encode()
    marked, read_bytes, mount_id = [], Path.read_bytes, module.describe(tmp_path).mount_id

    def fanotify_mark(group, flags, events, mount, _):
        marked.append((Path(f"/proc/self/fd/{mount}").readlink().name, flags, events.value))

    monkeypatch.setattr(Path, "read_bytes", lambda path: table if path.name == "mountinfo" else read_bytes(path))
    monkeypatch.setattr(module, "LIBC", SimpleNamespace(fanotify_mark=fanotify_mark))
    assert list(watch.add(os.getpid(), tmp_path / "shared")) == [mount_id] * 2
    flags, events = module.FAN_MARK_ADD | module.FAN_MARK_MOUNT, module.FAN_MODIFY | module.FAN_CLOSE_WRITE
    assert marked == [("shared", flags, events), ("a part", flags, events)]


def test_only_files_that_are_open_for_writing_are_listed(module, watch, tmp_path):
    (tmp_path / "read").touch()
    _, pipe = watch
    with (tmp_path / "read").open() as read, (tmp_path / "written").open("w") as written:
        listed = {int(link.name) for link, _ in module.open_for_writing(os.getpid())}
        assert listed & {read.fileno(), written.fileno(), pipe} == {written.fileno()}


@pytest.mark.parametrize("is_recorded", [True, False])
def test_a_file_has_its_mount_and_its_birth_time_if_that_is_recorded(module, tmp_path, monkeypatch, is_recorded):
    def statx(_, __, ___, mask, result):
        module.STATX.pack_into(result, 0, mask * is_recorded, 3, 7)

    monkeypatch.setattr(module, "LIBC", SimpleNamespace(statx=statx))
    file = module.describe(tmp_path)
    assert file.created == 3_000_000_007 * is_recorded
    assert f"\n{file.mount_id} " in "\n" + Path("/proc/self/mountinfo").read_text()


def test_a_watch_never_blocks_and_closes_its_group(module, monkeypatch):
    given, group = [], os.open(os.devnull, os.O_RDONLY)
    monkeypatch.setattr(module, "LIBC", SimpleNamespace(fanotify_init=lambda *flags: given.extend(flags) or group))
    monkeypatch.setattr(module, "os", SimpleNamespace(**{**vars(os), "close": given.append}))
    module.MountWatch()
    os.close(group)
    assert given == [module.FAN_CLOEXEC | module.FAN_NONBLOCK, os.O_NONBLOCK | os.O_CLOEXEC, group]
