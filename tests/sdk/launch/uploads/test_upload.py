"""What an upload contains, reads and sends."""

import os
import random

import pytest

from orch.model.errors import BadRequest
from orch.model.values import SECOND
from orch.sdk.launch import transfers
from orch.sdk.launch.uploads import upload, upload_index
from orch.sdk.launch.uploads.project_files import survey
from tests.support.projects import Chunks, uploaded, write


@pytest.fixture(autouse=True)
def cache(tmp_path_factory, monkeypatch):
    """The directory of the upload indexes, apart from the user's."""
    path = tmp_path_factory.mktemp("cache")
    monkeypatch.setenv("XDG_CACHE_HOME", str(path))
    return path / "orch/uploads"


@pytest.fixture
def opened(tmp_path, monkeypatch):
    """A data set in `tmp_path`, and the names of the files that uploads read."""
    generator = random.Random(1)
    (tmp_path / "large").write_bytes(generator.randbytes(9 << 20))
    for name in ("a", "b"):
        (tmp_path / name).write_bytes(generator.randbytes(400_000))
    names = []
    pack_file = upload.pack_file

    def counting(packer, path, source):
        names.append(path.decode().rpartition("/")[2])
        return pack_file(packer, path, source)

    monkeypatch.setattr(upload, "pack_file", counting)
    monkeypatch.setattr(upload_index, "FINE_TICK", -1)
    return names


def test_unchanged_files_are_neither_read_nor_sent_again(tmp_path, opened):
    store = Chunks()
    first = uploaded(survey(tmp_path), store)
    opened.clear()
    store.put_bytes = 0
    assert uploaded(survey(tmp_path), store) == first
    assert opened == []
    assert store.put_bytes < 20_000


def test_only_changed_files_make_an_upload_large(tmp_path, opened, monkeypatch):
    monkeypatch.setattr(upload, "BATCH_BYTES", 8 << 20)
    assert upload.Upload({}, {}, survey(tmp_path)).is_large
    uploaded(survey(tmp_path), Chunks())
    assert not upload.Upload({}, {}, survey(tmp_path)).is_large
    (tmp_path / "large").write_bytes(bytes(9 << 20))
    assert upload.Upload({}, {}, survey(tmp_path)).is_large


def test_an_edit_that_keeps_the_size_and_the_time_is_uploaded(tmp_path, opened):
    store = Chunks()
    before = uploaded(survey(tmp_path), store)["large"]
    with (tmp_path / "large").open("r+b") as file:
        file.write(b"edited")
    os.utime(tmp_path / "large", ns=(0, before.mtime_ns))
    opened.clear()
    assert uploaded(survey(tmp_path), store)["large"].digest != before.digest
    assert opened == ["large"]


def test_a_pack_is_not_used_again_with_a_file_that_is_now_excluded(tmp_path, opened):
    store = Chunks()
    uploaded(survey(tmp_path), store)
    pack = uploaded(survey(tmp_path, exclude=["b"]), store)["a"].chunks
    assert store.contents[pack] == (tmp_path / "a").read_bytes()


@pytest.mark.parametrize("fault", ["flipped bit", "cut", "unwritable", "other store", "same tick"])
def test_files_are_read_if_the_index_cannot_be_trusted(tmp_path, opened, cache, monkeypatch, fault):
    if fault == "same tick":
        monkeypatch.setattr(upload_index, "FINE_TICK", 3600 * SECOND)
    if fault == "unwritable":
        cache.parent.touch()
    store = Chunks()
    first = uploaded(survey(tmp_path), store)
    if fault in ("flipped bit", "cut"):
        (index,) = cache.iterdir()
        data = bytearray(index.read_bytes())
        data[100] ^= 1
        index.write_bytes(data[:20] if fault == "cut" else data)
    opened.clear()
    assert uploaded(survey(tmp_path), Chunks() if fault == "other store" else store) == first
    assert opened == ["a", "b", "large"]


@pytest.mark.parametrize(
    ("include", "exclude", "files"),
    [
        (["data/"], [], "data/raw/r.bin data/t.bin main.py notes/n.md"),
        (["data"], ["data/raw", "**/*.md"], "data/t.bin main.py"),
        (["data/raw/r.bin"], ["data", "notes"], "data/raw/r.bin main.py"),
        (["data/**/*.bin"], ["data/raw", "notes"], "data/t.bin main.py"),
        (["disk"], ["notes", "*.py"], "disk/far main.py"),
    ],
)
def test_include_and_exclude_adjust_the_upload(tmp_path, include, exclude, files):
    root = tmp_path / "project"
    write(root, dict.fromkeys(["main.py", "notes/n.md", "data/t.bin", "data/raw/r.bin", "../disk/far"], ""))
    write(root, {".gitignore": "data/\n*.bin\n.gitignore\n"})
    (root / "disk").symlink_to(tmp_path / "disk")
    assert sorted(survey(root, (root / "main.py",), include=include, exclude=exclude).files) == files.split()


def test_a_pattern_without_a_match_is_reported(tmp_path):
    with pytest.raises(BadRequest, match="matches the included path dtaa"):
        survey(tmp_path, include=["dtaa"])
    with pytest.raises(BadRequest, match="outside the working directory"):
        survey(tmp_path, include=["../other"])
    assert "nothing to exclude matches *.pt" in survey(tmp_path, exclude=["*.pt"]).notes()[0]


@pytest.mark.parametrize("is_terminal", [False, True])
def test_a_long_upload_shows_its_progress(tmp_path, opened, monkeypatch, capsys, is_terminal):
    monkeypatch.setattr(transfers, "QUIET_SECONDS", 0)
    monkeypatch.setattr("sys.stderr.isatty", lambda: is_terminal)
    monkeypatch.delitem(transfers.sys.modules, "ipykernel", raising=False)
    uploaded(survey(tmp_path), Chunks())
    text = capsys.readouterr().err
    assert text.startswith("\rUploading:   0%|" if is_terminal else "Uploading:   0% ")
    assert text.splitlines()[-1].startswith("Uploading: 100%") and text.endswith("\n")


def test_the_objects_of_a_repository_are_stored_once_although_the_other_files_change(tmp_path):
    def packs(index, stdin):
        files = {".orch/repository/objects/pack": b"objects", ".orch/repository/index": index, "stdin": stdin}
        entries = uploaded(survey(tmp_path), Chunks(), files, b"local/")
        return [entries[name].chunks for name in (".orch/repository/objects/pack", ".orch/repository/index")]

    first = packs(b"index", b"rows")
    assert packs(b"index", b"other rows") == first and packs(b"other index", b"rows")[0] == first[0]
