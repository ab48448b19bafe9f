"""A download changes only what the run wrote, and nothing outside its directory."""

import io
import os
import random
import time
from contextlib import suppress
from pathlib import Path

import pytest
from msgspec.structs import replace

from orch.common.run_data.packing import Packer
from orch.common.run_data.transfer import Sender
from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.core.run_data.manifest import Entry, Kind
from orch.model.errors import DataLost, OrchError
from orch.model.run_data.owners import VersionOwner
from orch.sdk.launch.downloads.checkout import Checkout, why_unwritable
from orch.sdk.launch.downloads.mirror import update_directory
from orch.sdk.launch.transfers import MAX_NAMED
from tests.support.memory_store import Memory
from tests.support.projects import Chunks, write


def entries_of(store, files, uploads=None):
    """Bytes are the content of a file, and a string is the target of a link."""
    with Sender(store) as sender:
        packer = Packer(sender)
        for name, content in files.items():
            before = digest_of(uploads[name]) if name in (uploads or {}) else b""
            if isinstance(content, str):
                packer.add(Entry(name.encode(), Kind.SYMLINK, target=content.encode()))
            else:
                entry = Entry(name.encode(), size=len(content), uploaded_digest=before)
                packer.add_file(entry, io.BytesIO(content).read)
        entries = packer.entries()
        sender.flush()
    return {entry.path.decode(): entry for entry in entries}


def download(root, files, uploads=None, removed=None):
    store = Chunks()
    checkout = Checkout(root, "job")
    checkout.apply(store, entries_of(store, files, uploads), entries_of(store, removed or {}))
    return "\n".join(checkout.notes())


def texts(root):
    return {path.relative_to(root).as_posix(): path.read_text() for path in root.rglob("[!.]*") if path.is_file()}


def test_only_files_that_the_run_saw_are_replaced_without_a_copy(tmp_path):
    write(tmp_path, {"seen": "old", "edited": "mine", "unseen": "mine", "equal": "new", "gone": "old", "stays": "mine"})
    written = dict.fromkeys(["seen", "edited", "unseen", "equal"], b"new")
    notes = download(tmp_path, written, {"seen": b"old", "edited": b"old"}, {"gone": b"old", "stays": b"old"})
    mine = dict.fromkeys([".orch-kept/job-1/edited", ".orch-kept/job-1/unseen", "stays"], "mine")
    assert texts(tmp_path) == {**dict.fromkeys(written, "new"), **mine, ".orch-kept/job-1/gone": "old"}
    assert "job-1: edited, unseen" in notes
    assert "not deleted: stays" in notes
    assert download(tmp_path, written) == ""


def test_a_directory_that_became_a_file_is_kept_with_its_deleted_and_its_local_files(tmp_path):
    write(tmp_path, {"out/uploaded": "old", "out/local": "mine"})
    download(tmp_path, {"out": b"new"}, removed={"out/uploaded": b"old"})
    kept = {".orch-kept/job-1/out/uploaded": "old", ".orch-kept/job-1/out.2/local": "mine"}
    assert texts(tmp_path) == {"out": "new", **kept}


def test_unchanged_uploads_are_written_only_where_nothing_is(tmp_path):
    local = {"equal": "old", "edited": "new", "now-a-file": "mine"}
    write(tmp_path, local)
    store = Chunks()
    unchanged = entries_of(store, dict.fromkeys(["equal", "edited", "now-a-file/a", "new/absent"], b"old"))
    checkout = Checkout(tmp_path, "job")
    assert checkout.apply(store, {}, {}, unchanged) == ["new/absent"]
    assert texts(tmp_path) == {**local, "new/absent": "old"}
    assert checkout.notes() == ["Unchanged by the run, but different here and so not replaced: edited"]


def test_a_link_may_be_hundreds_of_directories_deep(tmp_path):
    assert download(tmp_path, {"d/" * 600 + "link": "file"}) == ""
    assert (tmp_path / ("d/" * 600 + "link")).readlink().name == "file"


@pytest.mark.parametrize("lost", [["out/model"], ["out/a", "out/b"]])
def test_intact_files_are_saved_and_lost_files_are_named(tmp_path, lost):
    write(tmp_path, {"earlier": "old"})
    files = {"out/model": b"w" * CHUNK_BYTES + b"end", "out/a": b"1", "out/b": b"2"}
    store = Chunks()
    entries = entries_of(store, files)

    def get(digest):
        if entries[lost[0]].chunks.startswith(digest):
            raise DataLost("gone")
        return store.contents[digest]

    store.get = get
    with pytest.raises(DataLost, match=f"but not {', '.join(lost)}: gone"):
        Checkout(tmp_path, "job").apply(store, entries, entries_of(store, {"earlier": b"old"}))
    assert texts(tmp_path) == {"earlier": "old", **{name: files[name].decode() for name in files.keys() - lost}}


def test_a_file_that_is_edited_during_the_download_is_kept(tmp_path):
    write(tmp_path, {"a": "old"})
    store = Chunks()
    store.prepare = lambda _: write(tmp_path, {"a": "edited"})
    Checkout(tmp_path, "job").apply(store, entries_of(store, {"a": b"new"}, {"a": b"old"}), {})
    assert texts(tmp_path) == {"a": "new", ".orch-kept/job-1/a": "edited"}


def test_hard_links_of_a_replaced_file_keep_their_content(tmp_path):
    write(tmp_path, {"best": "old"})
    for name in ("last", "backup"):
        os.link(tmp_path / "best", tmp_path / name)
    download(tmp_path, {"best": b"1", "last": b"2"}, {"best": b"old", "last": b"old"})
    assert texts(tmp_path) == {"best": "1", "last": "2", "backup": "old"}


def test_a_link_of_an_earlier_download_is_not_followed(tmp_path):
    write(tmp_path, {"src/a": "source", "src/b": "source"})
    download(tmp_path, {"out/code": "../src"})
    download(tmp_path, {"out/code/a": b"output"}, removed={"out/code/b": b"source"})
    assert texts(tmp_path / "src") == {"a": "source", "b": "source"}
    assert texts(tmp_path / "out") == {"code/a": "output"}


def test_a_local_link_to_another_disk_is_rejected_before_any_change(tmp_path):
    write(tmp_path, {"disk/latest": "there", "project/a": "here"})
    (tmp_path / "project/out").symlink_to(tmp_path / "disk")
    with pytest.raises(OrchError, match="is a link that leaves"):
        download(tmp_path / "project", {"a": b"new", "out/latest": b"new"})
    assert texts(tmp_path) == {"disk/latest": "there", "project/a": "here"}


def test_git_and_links_that_leave_are_skipped_and_named_with_escapes(tmp_path):
    files = {".git/hooks/x": b"x", "out/self": ".", "out/up": "self/self/../..", "out/\x1b[2J": "/x", "g": ".git"}
    notes = download(tmp_path, files)
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["out", "self"]
    assert "(paths of git or orch): .git/hooks/x" in notes
    assert r"'out/\x1b[2J' links to /x" in notes


@pytest.mark.parametrize(
    "name", ["a/.GIT/x", "git~1/x", ".git./x", ".g\u200cit", "a\\..\\b", "C:x", "a/nul.txt", "a /b"]
)
def test_names_with_another_meaning_on_windows_or_macos_are_not_written(name):
    assert why_unwritable(name, is_windows=True)
    assert not why_unwritable("out/.gitignore/console.txt", is_windows=True)


def test_no_sequence_of_downloads_reaches_outside(tmp_path):
    generator = random.Random(0)

    def path(*steps):
        return "/".join(generator.choices(["a", "b", "disk", *steps], k=generator.randint(1, 3)))

    for case in range(100):
        base = tmp_path / str(case)
        root = base / "project"
        write(base, {"a/a": "mine", "project/.git/a": "mine"})
        (root / "disk").symlink_to(base / "a")
        for _ in range(3):
            files = {path(".git"): generator.choice([b"run", path("..", ".", ".git")]) for _ in range(4)}
            with suppress(OrchError):
                download(root, files, removed={path(".git"): b"mine"})
        assert sorted(child.name for child in base.iterdir()) == ["a", "project"]
        assert texts(base / "a") == texts(root / ".git") == {"a": "mine"}


def test_an_interrupted_download_changes_nothing_and_continues_within_a_file(tmp_path):
    write(tmp_path, {"model": "old"})
    content = random.Random(0).randbytes(2 * CHUNK_BYTES + 5)
    store = Chunks()
    entries = entries_of(store, {"model": content}, {"model": b"old"})
    last = digest_of(content[-5:])
    del store.contents[last]
    with pytest.raises(KeyError):
        Checkout(tmp_path, "job").apply(store, entries, {})
    assert (tmp_path / "model").read_text() == "old"
    (staged,) = tmp_path.glob(".orch-partial-*/[!.]*")
    with staged.open("r+b") as file:
        file.seek(CHUNK_BYTES)
        file.write(b"damage")
    store.put(last, content[-5:])
    store.fetched.clear()
    Checkout(tmp_path, "job").apply(store, entries, {})
    assert len(store.fetched) == 2
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [content]


@pytest.mark.parametrize("meanwhile", ["nothing", "a newer generation", "a local file"])
def test_an_interrupted_download_of_a_new_directory_has_exactly_the_run_s_files(tmp_path, meanwhile):
    files = {"out/a": b"1", "out/A": b"2", "out/b": b"3", "out/c": b"4", "out/in/d": b"5", "out/in/e": b"6"}
    store = Chunks()
    unreadable = {"last": Entry(b"last", size=1, chunks=b"\xff" * 32)}
    with pytest.raises(KeyError):
        Checkout(tmp_path, "job").apply(store, entries_of(store, files) | unreadable, {})
    assert not (tmp_path / "out").exists()
    (staged,) = tmp_path.glob(".orch-partial-*/*/b")
    staged.write_text("damage")
    local = {"out/mine": "mine"} if meanwhile == "a local file" else {}
    if meanwhile == "a newer generation":
        del files["out/c"]
    store.prepare = lambda _: write(tmp_path, local)
    Checkout(tmp_path, "job").apply(store, entries_of(store, files), {})
    assert texts(tmp_path) == {name: content.decode() for name, content in files.items()} | local


def test_a_long_download_shows_its_progress(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr("orch.sdk.launch.transfers.QUIET_SECONDS", 0)
    download(tmp_path, {"model": bytes(CHUNK_BYTES + (1 << 20))})
    text = capsys.readouterr().err
    assert "Downloading:   0% 0.00/9.00M [" in text
    assert text.splitlines()[-1].startswith("Downloading: 100% 9.00M/9.00M [")


def test_a_later_download_keeps_its_copies_apart_from_the_earlier_copies(tmp_path):
    for text in ("first", "second"):
        write(tmp_path, {"a": text})
        notes = download(tmp_path, {}, removed={"a": text.encode()})
    assert texts(tmp_path) == {".orch-kept/job-1/a": "first", ".orch-kept/job-2/a": "second"}
    assert notes.endswith(f"Copies of the deleted files are in {tmp_path / '.orch-kept/job-2'}")
    assert (tmp_path / ".orch-kept/.gitignore").is_file()


def test_an_equal_file_is_not_fetched_again(tmp_path):
    write(tmp_path, {"a": "same"})
    store = Chunks()
    assert Checkout(tmp_path, "job").apply(store, entries_of(store, {"a": b"same"}), {}) == ["a"]
    assert store.fetched == []


def test_a_link_is_not_equal_to_a_file_with_its_target_as_the_content(tmp_path):
    (tmp_path / "a").symlink_to("target")
    download(tmp_path, {"a": b"target"})
    assert (tmp_path / "a").read_text() == "target"


def test_an_unchanged_upload_joins_a_local_directory_but_replaces_no_file_above(tmp_path):
    local = {"directory/mine": "mine", "directory/file": "mine", "resized": "longer"}
    write(tmp_path, local)
    store = Chunks()
    unchanged = entries_of(store, dict.fromkeys(["directory/a", "directory/file/a", "resized"], b"old"))
    unchanged["resized"] = replace(unchanged["resized"], mtime_ns=(tmp_path / "resized").stat().st_mtime_ns)
    checkout = Checkout(tmp_path, "job")
    assert checkout.apply(store, {}, {}, unchanged) == ["directory/a"]
    assert texts(tmp_path) == {**local, "directory/a": "old"}
    assert checkout.notes() == ["Unchanged by the run, but different here and so not replaced: resized"]


def test_an_uploaded_file_that_became_a_directory_counts_as_deleted(tmp_path):
    write(tmp_path, {"out": "old"})
    checkout = Checkout(tmp_path, "job")
    checkout.apply(Chunks(), {"out": Entry(b"out", Kind.DIRECTORY, uploaded_digest=digest_of(b"old"))}, {})
    assert (tmp_path / "out").is_dir() and checkout.notes()[0] == "Deleted, as the run did: out"


def test_a_mirror_that_is_a_mount_keeps_local_files_inside(tmp_path, monkeypatch):
    write(tmp_path, {"volume/a": "mine"})
    monkeypatch.setattr(os.path, "ismount", lambda path: path == tmp_path / "volume")
    store = Chunks()
    Checkout(tmp_path / "volume", "corpus", is_mirror=True).apply(store, entries_of(store, {"a": b"new"}), {})
    assert texts(tmp_path) == {"volume/a": "new", "volume/.orch-kept/corpus-1/a": "mine"}


def test_each_of_many_lost_files_is_named_and_the_intact_files_are_counted(tmp_path):
    lost = [f"lost{number}" for number in range(MAX_NAMED + 1)]
    store = Memory()
    entries = entries_of(Memory(), dict.fromkeys(lost, b"gone")) | entries_of(store, {"a": b"1", "b": "a", "c": "/"})
    checkout = Checkout(tmp_path, "job")
    with pytest.raises(DataLost, match=r"downloaded 2 intact file\(s\)"):
        checkout.apply(store, entries, {})
    assert checkout.notes()[1:] == [f"Not downloaded (lost): {name}" for name in lost]
    assert texts(tmp_path) == {"a": "1", "b": "1"}


def test_an_equal_file_gets_the_time_of_the_run(tmp_path):
    write(tmp_path, {"a": "same"})
    store = Chunks()
    entry = replace(entries_of(store, {"a": b"same"})["a"], mtime_ns=10**18)
    Checkout(tmp_path, "job").apply(store, {"a": entry}, {})
    assert (tmp_path / "a").stat().st_mtime_ns == 10**18


def test_an_unchanged_upload_is_compared_only_with_a_file_that_has_another_time(tmp_path):
    write(tmp_path, {"untouched": "new", "directory/mine": "", "link": "a file"})
    store = Chunks()
    unchanged = entries_of(store, {"untouched": b"old", "directory": b"old", "link": "untouched"})
    unchanged["untouched"] = replace(unchanged["untouched"], mtime_ns=(tmp_path / "untouched").stat().st_mtime_ns)
    checkout = Checkout(tmp_path, "job")
    assert (checkout.apply(store, {}, {}, unchanged), checkout.notes()) == ([], [])


def test_what_one_task_wrote_beats_what_another_task_left_unchanged(tmp_path):
    store = Chunks()
    Checkout(tmp_path, "job").apply(store, entries_of(store, {"a": b"new"}), {}, entries_of(store, {"a": b"old"}))
    assert texts(tmp_path) == {"a": "new"}


def test_a_link_that_the_run_deleted_is_deleted(tmp_path):
    (tmp_path / "last").symlink_to("step-1")
    assert download(tmp_path, {}, removed={"last": "step-1"}).startswith("Deleted, as the run did: last")


def test_a_copy_never_replaces_another_copy(tmp_path):
    write(tmp_path, {"out/uploaded": "old", "out/local": "mine", "out.2": "other"})
    download(tmp_path, {"out": b"new"}, removed={"out/uploaded": b"old", "out.2": b"other"})
    assert texts(tmp_path / ".orch-kept/job-1") == {"out/uploaded": "old", "out.2": "other", "out.3/local": "mine"}


def test_a_chain_of_links_that_cannot_be_resolved_counts_as_leaving(tmp_path, monkeypatch):
    def overflow(*_, **__):
        raise RecursionError

    store, checkout = Chunks(), Checkout(tmp_path, "job")
    links = entries_of(store, {"link": "target"})
    with monkeypatch.context() as patch:
        patch.setattr(os.path, "realpath", overflow)
        assert checkout.apply(store, links, {}) == []
    assert list(tmp_path.iterdir()) == []


def test_a_mirror_whose_parent_is_read_only_keeps_local_files_inside(tmp_path, monkeypatch):
    write(tmp_path, {"data/a": "mine"})
    monkeypatch.setattr(os, "access", lambda path, _: path != tmp_path)
    store, checkout = Chunks(), Checkout(tmp_path / "data", "corpus", is_mirror=True)
    checkout.apply(store, entries_of(store, {"a": b"new"}), {})
    assert texts(tmp_path) == {"data/a": "new", "data/.orch-kept/corpus-1/a": "mine"}
    assert checkout.notes() == [f"Local files with other content are in {tmp_path}/data/.orch-kept/corpus-1: a"]


def test_a_staged_file_is_not_used_for_a_file_with_another_mode(tmp_path):
    store = Chunks()
    tool = entries_of(store, {"tool": b"code"})["tool"]
    with pytest.raises(KeyError):
        Checkout(tmp_path, "job").apply(store, {"tool": tool, "z": Entry(b"z", size=1, chunks=b"\xff" * 32)}, {})
    Checkout(tmp_path, "job").apply(store, {"tool": replace(tool, mode=0o755)}, {})
    assert os.access(tmp_path / "tool", os.X_OK)


@pytest.fixture
def mirror(tmp_path_factory, monkeypatch):
    """Downloads a version of `corpus`."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))

    def mirror(directory, files):
        store = Chunks()
        update_directory(
            directory, "team", VersionOwner(name="corpus", number=1), store, entries_of(store, files), print
        )

    return mirror


def test_a_mirror_knows_the_earlier_download_of_its_own_directory_by_any_path(tmp_path, mirror):
    mirror(tmp_path / "first", {"a": b"old", "last": "a"})
    write(tmp_path, {"second/a": "old"})
    (tmp_path / "alias").symlink_to("first")
    for name in ("second", "alias"):
        mirror(tmp_path / name, {"b": b"new", "last": "b"})
    assert texts(tmp_path / "first") == {"b": "new", "last": "new"}
    assert texts(tmp_path / "second") == {"a": "old", "b": "new", "last": "new"}
    assert not (tmp_path / ".orch-kept").exists()


def test_a_mirror_remembers_a_download_for_more_than_a_year(tmp_path, mirror):
    mirror(tmp_path / "first", {"a": b"old"})
    (memory,) = Path(os.environ["XDG_CACHE_HOME"]).glob("*/*/*")
    os.utime(memory, (time.time() - 400 * 24 * 3600,) * 2)
    for name in ("second", "first"):
        mirror(tmp_path / name, {"b": b"new"})
    assert texts(tmp_path / "first") == {"b": "new"}


def test_a_mirror_removes_the_directories_of_the_earlier_version_and_moves_edits_beside_itself(
    tmp_path, mirror, capsys
):
    mirror(tmp_path / "data", {"old/deep/a": b"old", "edited": b"old", "shard": b"old"})
    write(tmp_path, {"data/edited": "mine"})
    mirror(tmp_path / "data", {"shard/0": b"new"})
    assert texts(tmp_path) == {"data/shard/0": "new", ".orch-kept/corpus-1/edited": "mine"}
    assert not (tmp_path / "data/old").exists()
    assert f"are in {tmp_path}/.orch-kept/corpus-1: edited" in capsys.readouterr().out


def test_the_note_names_the_copies_by_the_given_path(tmp_path, monkeypatch):
    write(tmp_path, {"a": "mine"})
    monkeypatch.chdir(tmp_path)
    assert download(Path(), {"a": b"new"}) == "Local versions that the run never saw are in .orch-kept/job-1: a"
