"""Which files `put` and `get` take, keep and remove, and what the user learns about those files."""

import inspect
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import orch
from orch.common.run_data.packing import Packer
from orch.core.state.run_data import stored
from orch.model.run_data.owners import UploadOwner
from orch.sdk.launch.uploads import data_upload
from orch.sdk.launch.uploads.data_upload import DataUpload


def test_an_output_that_is_named_afterwards_has_only_what_the_run_wrote(team, caplog):
    team.write({"out/old": "stale"})
    run = team.run("echo new > out/new", outputs=["out"]).wait("complete", 60)
    assert team.data.put("model", f"job:{run.id}:out").size == 4
    assert "the run did not write them: old" in caplog.text
    assert team.read("model") == {"new": b"new\n"}


@pytest.mark.parametrize(("base", "names"), [("corpus", "abc"), ("corpus@1", "ac")])
def test_an_addition_keeps_what_was_added_meanwhile_unless_its_base_has_a_number(team, world, monkeypatch, base, names):
    def let_a_colleague_finish_first(*arguments):
        monkeypatch.undo()
        DataUpload.store(*arguments)
        (team.directory / "mine/c").unlink()  # a second try reads no file
        team.data.put("corpus", team.write({"a": "changed", "b": "b", "c": "theirs"}, "theirs"), base="corpus")

    team.put("corpus", {"a": "a"})
    monkeypatch.setattr(DataUpload, "store", let_a_colleague_finish_first)
    version = team.data.put("corpus", team.write({"c": "c"}, "mine"), base=base)
    expected = {name: name.encode() for name in names} | ({"a": b"changed"} if base == "corpus" else {})
    assert (team.read("corpus"), version.ref) == (expected, "corpus@3")
    assert version.inputs == ("corpus@2" if base == "corpus" else base,)
    records = world.cluster.read(lambda state: list(stored.records(state).values()))
    assert not [one for one in records if one.namespace == team.name and isinstance(one.owned_by, UploadOwner)]


def test_concurrent_additions_lose_nothing(team):
    team.put("corpus", {"first": "1"})
    directories = [team.write({name: name}, name) for name in "abcdef"]
    with ThreadPoolExecutor(len(directories)) as pool:
        list(pool.map(lambda directory: team.data.put("corpus", directory, base="corpus"), directories))
    assert team.read("corpus@7").keys() == {"first", *"abcdef"}


@pytest.mark.parametrize("content", [b"new save", b"cut"])
def test_a_file_that_changes_while_it_is_read_makes_no_version(team, monkeypatch, content):
    path = team.write({"model.bin": "old save"}) / "model.bin"
    os.utime(path, (1, 1))
    add_file = Packer.add_file

    def save_meanwhile(packer, entry, read):
        path.write_bytes(content)
        add_file(packer, entry, read)

    monkeypatch.setattr(Packer, "add_file", save_meanwhile)
    with pytest.raises(orch.BadRequest, match=r"model\.bin changed while it was read"):
        team.data.put("model", team.directory)
    assert team.data.list() == []


def test_an_untouched_download_becomes_the_new_version_and_edits_move_beside_it(team, monkeypatch, tmp_path):
    def tree(top):
        return {path.relative_to(top).as_posix(): path.is_file() and path.read_text() for path in top.rglob("*")}

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    team.put("model", {"config": "1", "old/whole": "1", "a": "file", "b/c": "below"})
    team.put("model", {"config": "2", "sub/shard": "2", "a/c": "below", "b": "file"})
    target = team.directory / "model"
    for number in (1, 2):
        team.data.get(f"model@{number}", target)
    assert tree(target) == {"config": "2", "sub": False, "sub/shard": "2", "a": False, "a/c": "below", "b": "file"}
    assert list(team.directory.iterdir()) == [target]

    team.write({"config": "edited", "sub/shard": "edited too", "notes": "mine"}, "model")
    assert "model also has files that are not in model@1: notes\n" in team.cli("data", "get", "model@1")
    assert sorted(path.name for path in target.iterdir()) == ["a", "b", "config", "notes", "old"]
    assert tree(team.directory / ".orch-kept/model-1") == {"config": "edited", "sub": False, "sub/shard": "edited too"}


def test_a_download_names_the_files_that_it_removes(team, monkeypatch, tmp_path, caplog):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for files in ({"a": "1", "old": "1"}, {"a": "2"}):
        team.data.get(team.put("model", files), team.directory)
    assert caplog.messages == ["Removed from the earlier download: old"]
    assert [(path.name, path.read_text()) for path in team.directory.iterdir()] == [("a", "2")]


def test_the_work_of_listing_a_directory_grows_only_with_its_depth(tmp_path):
    def calls_at(depth):
        bottom = tmp_path.joinpath(str(depth), *"d" * depth)
        bottom.mkdir(parents=True)
        (bottom / "file").write_text("x")
        callers = []
        sys.setprofile(lambda frame, event, _: event == "call" and callers.append(frame.f_back.f_code.co_filename))
        try:
            DataUpload(tmp_path / str(depth))
        finally:
            sys.setprofile(None)
        return callers.count(inspect.getfile(data_upload))

    assert calls_at(100) < 5 * calls_at(25)


def test_a_version_has_ignored_data_but_no_repository_and_no_untracked_credentials(team, caplog):
    top = team.write({".gitignore": "data\n", "test.key": "1", "data/rows": "1", "data/.env": "1", "data/a.pem": "1"})
    subprocess.run("git init -q && git add test.key", shell=True, cwd=top, check=True)
    (top / "alias").symlink_to("data/.env")
    (top / "remote").symlink_to(".git/config")
    team.data.put("all", top)
    assert team.data.files("all").keys() == {".gitignore", "test.key", "data/rows"}
    assert "Not uploaded (untracked credential files): data/.env, data/a.pem; " in caplog.text
    assert "Not uploaded (links to what is not uploaded): alias, remote" in caplog.text
    for include in ("*.pem", "data/a.pem"):
        team.cli("data", "put", "-include", include, "corpus", "data")
        assert team.read("corpus").keys() == {"rows", "a.pem"}
    assert team.read(team.data.put("one", top / "data/.env").ref) == {".env": b"1"}
    with pytest.raises(orch.BadRequest, match="repository's own files"):
        team.data.put("git", top / ".git")
    with pytest.raises(orch.BadRequest, match="matches the included path absent"):
        team.data.put("all", top, include=["absent"])


def test_a_link_brings_the_data_of_git_annex_but_no_credential_file(team):
    top = team.write({".git/annex/objects/k": "1"}, "set")
    (top / "rows").symlink_to(".git/annex/objects/k")
    team.data.put("annexed", top)
    assert team.read("annexed") == {"rows": b"1"}
    plain = team.write({"rows": "1"}, "plain")
    (plain / "login").symlink_to(team.write({".netrc": "1"}, "home") / ".netrc")
    team.data.put("plain", plain)
    assert team.read("plain") == {"rows": b"1"}
