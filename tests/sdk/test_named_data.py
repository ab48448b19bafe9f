"""`Cluster.data` on a real server. `tests/named_data` has the runs that read and publish data."""

import os

import pytest

from orch.common.run_data.transfer import Sender
from orch.model.errors import BadRequest, DataLost, NotFound, OrchError
from orch.model.run_data.named_data import ORIGINS_FROM_LEVEL
from orch.sdk import bucket_import, pinned_inputs
from orch.sdk.launch.transfers import KEPT, PARTIAL
from tests.sdk.spaces import Space, texts_below
from tests.support.cases import cases
from tests.support.projects import write


@pytest.fixture
def data(space, tmp_path):
    """Has two versions of `corpus`."""
    for text in ("a", "ab"):
        write(tmp_path / "corpus", {"deep/rows": text})
        space.cluster.data.put("corpus", tmp_path / "corpus")
    return space.cluster.data


def test_a_tag_names_a_version_until_it_is_deleted(data):
    data.tag("corpus@1", "best")
    assert (data.files("corpus@best"), data.files("corpus")) == ({"deep/rows": 1}, {"deep/rows": 2})
    data.tag("corpus", "best", delete=True)
    with pytest.raises(NotFound):
        data.files("corpus@best")


def test_a_note_and_metadata_change_separately(data):
    data.note("corpus@1", "cleaned")
    data.note("corpus@1", meta={"rows": 3})
    versions = [(version.note, version.meta or {}) for version in data.show("corpus").versions]
    assert versions == [("", {}), ("cleaned", {"rows": "3"})]


def test_shared_data_can_be_read_but_is_no_base(data, space, tmp_path):
    other, ref = Space(space.world), f"{space.name}/corpus"
    data.share("corpus", other.name)
    assert other.cluster.data.files(ref) == {"deep/rows": 2}
    with pytest.raises(BadRequest, match="is another team's data"):
        other.cluster.data.put("mine", tmp_path / "corpus", base=ref)


@cases(
    "name, advice",
    one_near_name=("modle", "the nearest name is model$"),
    several_near_names=("corpus2", "the nearest names are corpus, corpus10$"),
    no_near_name=("x", "shows the names$"),
)
def test_an_unknown_name_gets_the_nearest_names(data, tmp_path, name, advice):
    for other in ("model", "corpus10"):
        data.put(other, tmp_path / "corpus")
    with pytest.raises(NotFound, match=advice):
        data.show(name)


@cases(
    "files, source, error, message",
    nothing_is_stored=(None, "job:run:out", NotFound, "has stored no outputs"),
    an_empty_output=({"out/a": ""}, "job:run:out", BadRequest, "has no data"),
    a_pinned_output=({"out/a": "a"}, "job:run@3:out", BadRequest, "without @3"),
)
def test_an_output_without_data_gets_no_name(space, files, source, error, message):
    space.register()
    if files:
        space.store(files)
    with pytest.raises(error, match=message):
        space.cluster.data.put("model", source)


@pytest.mark.parametrize("path", ["job:run:out", "s3://bucket"])
def test_a_local_path_beats_its_other_meaning(space, tmp_path, monkeypatch, path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("orch.sdk.bucket_import.submit_import", pytest.fail)
    write(tmp_path, {f"{path}/rows": "a"})
    assert space.cluster.data.files(space.cluster.data.put("local", path).ref) == {"rows": 1}


def test_inner_links_stay_outer_links_are_followed_and_leftovers_of_downloads_are_omitted(space, tmp_path):
    top = tmp_path / "data"
    write(tmp_path, {"outer/rows": "abc"})
    write(top, {"a/rows": "a", f"{KEPT}/old": "x", f"{PARTIAL}1/part": "x"})
    (top / "a/inner").symlink_to(top / "a/rows")
    (top / "b").symlink_to(tmp_path / "outer")
    space.cluster.data.put("corpus", top)
    assert space.cluster.data.files("corpus") == {"a/rows": 1, "a/inner": 0, "b/rows": 3}
    space.cluster.data.get("corpus", tmp_path / "copy")
    assert os.fspath((tmp_path / "copy/a/inner").readlink()) == "rows"
    (top / "loop").symlink_to(tmp_path)
    with pytest.raises(BadRequest, match="leads to a directory that contains it"):
        space.cluster.data.put("corpus", top)


def test_an_added_file_replaces_a_directory_of_the_base(data, tmp_path):
    write(tmp_path, {"added/deep": "abc", "more/other": "a"})
    assert data.files(data.put("corpus", tmp_path / "more", base="corpus@1").ref) == {"deep/rows": 1, "other": 1}
    assert data.files(data.put("corpus", tmp_path / "added", base="corpus").ref) == {"deep": 3, "other": 1}


def test_a_base_whose_content_is_lost_makes_no_version(data, tmp_path, monkeypatch):
    monkeypatch.setattr(Sender, "keep", lambda _, digests: set(digests))
    write(tmp_path, {"more/other": "a"})
    with pytest.raises(DataLost, match="no longer have all of the stored files"):
        data.put("corpus", tmp_path / "more", base="corpus")
    assert len(data.show("corpus").versions) == 2


@cases(
    "make, message",
    a_missing_path=(lambda path: None, "cannot read"),
    only_empty_files=(lambda path: path.touch(), "has no data"),
    a_pipe=(lambda path: os.mkfifo(path), "a socket, a pipe or a device"),
)
def test_a_path_without_data_is_rejected(space, tmp_path, make, message):
    make(tmp_path / "data")
    with pytest.raises(BadRequest, match=message):
        space.cluster.data.put("corpus", tmp_path / "data")


def test_a_download_removes_the_earlier_files_only_of_its_own_name(data, tmp_path, caplog):
    write(tmp_path, {"model/weights": "w", "file/deep": "file"})
    data.put("model", tmp_path / "model")
    data.put("corpus", tmp_path / "file")
    for ref in ("corpus@3", "corpus@1", "model"):
        data.get(ref, tmp_path / "downloads/both")
    assert texts_below(tmp_path / "downloads") == {"both/deep/rows": "a", "both/weights": "w"}
    assert caplog.messages[-1].endswith("also has files that are not in model: deep")


def test_a_deletion_takes_one_version_or_all_and_names_the_removed_tags(data, caplog):
    data.tag("corpus@1", "best")
    data.delete("corpus@1")
    assert [version.number for version in data.show("corpus").versions] == [2] and "best" in caplog.text
    data.delete("corpus", all=True)
    assert data.list() == []


def test_sharing_can_be_revoked(data, space):
    other = Space(space.world)
    data.share("corpus", other.name)
    data.share("corpus", other.name, revoke=True)
    with pytest.raises(NotFound):
        other.cluster.data.show(f"{space.name}/corpus")


@pytest.mark.parametrize("has_bases", [False, True])
def test_an_import_is_purged_if_the_cluster_would_reject_its_base(space, monkeypatch, has_bases):
    run = space.register()
    if has_bases:
        bucket_import.cancel_without_bases(run)
    else:
        monkeypatch.setattr(bucket_import, "ORIGINS_FROM_LEVEL", ORIGINS_FROM_LEVEL + 100)
        with pytest.raises(BadRequest, match="a base needs feature level"):
            bucket_import.cancel_without_bases(run)
    assert len(space.cluster.jobs()) == has_bases


def test_an_import_that_fails_without_a_reason_of_its_own_gives_the_runs_error(node_space):
    with pytest.raises(OrchError, match=r"(?s)will not be complete.*killed"):
        bucket_import.follow_import(node_space.register(script="echo killed >&2; exit 9"))


def test_the_inputs_of_a_job_without_a_namespace_are_found_in_the_clients(data, space):
    job = space.register(task={"Orch": {"Inputs": ["corpus:local/data"]}}).describe()
    assert [given.ref for given in pinned_inputs.inputs_of(space.cluster.client, job, None)] == ["corpus@2"]
