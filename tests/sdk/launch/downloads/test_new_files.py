"""The files that a run created outside its outputs come from the store, or else from the run's node."""

import os

import pytest

from orch.core.run_data.chunks import CHUNK_BYTES
from orch.model.errors import DataLost
from orch.sdk.launch.downloads import new_files
from tests.sdk.spaces import in_code, texts_below

SCRIPT = "mkdir -p local/code; cd local/code; printf abcdefghij > 'a&b'; printf tool > tool; chmod +x tool"


@pytest.fixture
def attempt(node_space):
    """The part of a generation of a run whose files are still on its node."""
    job = node_space.register(script=SCRIPT).wait("complete", 60)
    return {"attempt": job.allocations()[0]["CreateIndex"]}


def download(space, directory, warn=pytest.fail, **settings):
    return new_files.download_new_files(space.client, space.key, directory, warn=warn, **settings)


def test_stored_files_and_large_files_are_downloaded_together(node_space, attempt, tmp_path):
    left = in_code("a&b", "tool")
    node_space.store({"out/a": "a"}, edits={"b": "b"}, new={"plot": "plot"}, left=left, left_count=5, part=attempt)
    warnings = []
    done = download(node_space, tmp_path / "new", warnings.append)
    assert texts_below(tmp_path / "new") == {"plot": "plot", "a&b": "abcdefghij", "tool": "tool"}
    assert (done.names, done.has_changes) == (["plot", "a&b", "tool"], True)
    assert [os.access(tmp_path / "new" / name, os.X_OK) for name in ("a&b", "tool")] == [False, True]
    assert [warning.partition(".")[0] for warning in warnings] == ["Not downloaded: 3 more new files"]


def test_a_file_that_the_node_has_lost_is_an_error_after_the_other_files(node_space, attempt, tmp_path):
    node_space.store(new={"plot": "plot"}, left=in_code("gone", "tool"), left_count=2, part=attempt)
    with pytest.raises(DataLost, match=r"downloaded 2 new file\(s\), but not gone,"):
        download(node_space, tmp_path)
    assert texts_below(tmp_path) == {"plot": "plot", "tool": "tool"}


def test_a_transfer_that_is_cut_short_writes_no_file(node_space, attempt, tmp_path, monkeypatch):
    node_space.store(left=in_code("tool"), left_count=1, part=attempt)
    read = node_space.client.read
    monkeypatch.setattr(node_space.client, "read", lambda path, **params: [b"".join(read(path, **params))[:-1]])
    with pytest.raises(DataLost, match="sent 3 of 4 bytes"):
        download(node_space, tmp_path)
    assert texts_below(tmp_path) == {}


def test_a_large_file_comes_from_the_attempt_of_the_chosen_generation(node_space, attempt, tmp_path):
    first = node_space.store(left=in_code("tool"), left_count=1, part=attempt)
    job = node_space.register(script=SCRIPT.replace("printf tool", "printf later")).wait("complete", 60)
    later = {"attempt": job.allocations()[0]["CreateIndex"], "job_version": 1}
    second = node_space.store(left=in_code("tool"), left_count=1, part=later)
    assert download(node_space, tmp_path / "first", generation=first).has_changes
    download(node_space, tmp_path / "second", generation=second)
    assert texts_below(tmp_path) == {"first/tool": "tool", "second/tool": "later"}


def test_a_run_without_new_files_has_no_changes(node_space, attempt, tmp_path):
    node_space.store({"out/a": "a"}, part=attempt)
    assert download(node_space, tmp_path)[:2] == ([], False)


def test_each_file_comes_from_the_allocation_that_has_it_and_a_long_file_is_announced(
    node_space, tmp_path, monkeypatch
):
    """No allocation is the generation's attempt, so all are asked."""
    script = (
        f"(printf start; head -c $((NOMAD_ALLOC_INDEX * {CHUNK_BYTES})) /dev/zero; printf end) > $NOMAD_ALLOC_INDEX"
    )
    node_space.register(script=f"mkdir -p local/code; cd local/code; {script}", group={"Count": 2}).wait("complete", 60)
    node_space.store(left=in_code("0", "1"), left_count=2)
    monkeypatch.setattr(new_files, "ANNOUNCED_BYTES", CHUNK_BYTES)
    warnings = []
    download(node_space, tmp_path, warnings.append)
    for rank in (0, 1):
        content = (tmp_path / str(rank)).read_bytes()
        assert (len(content), content[:5], content[-3:]) == (8 + rank * CHUNK_BYTES, b"start", b"end")
    assert warnings == ["Downloading 1 from the node: 8 MiB"]
