"""`Cluster.data` on a real server. `tests/named_data` has the runs that read and publish data."""

import itertools
import os
from types import SimpleNamespace

import pytest
from msgspec.structs import asdict, replace

import orch
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Sender
from orch.model.errors import BadRequest, ChunksMissing, DataLost, Forbidden, NotFound, OrchError
from orch.model.run_data.data_refs import LIST_ADVICE, DataRef
from orch.model.run_data.owners import UploadOwner, key_of
from orch.sdk.data import bucket_import, named_data
from orch.sdk.jobs import pinned_inputs
from orch.sdk.launch.downloads import versions
from orch.sdk.launch.imports.copy_objects import ERROR
from orch.sdk.launch.settings.nearest_names import suggesting_names
from orch.sdk.launch.transfers import KEPT, PARTIAL
from orch.sdk.launch.uploads.data_upload import DataUpload
from orch.sdk.launch.uploads.upload import TRIES
from tests.sdk.scripted_client import ScriptedClient
from tests.sdk.spaces import Space, packed, texts_below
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
    an_empty_output=({"out/a": ""}, "job:run:out", BadRequest, "wrote no data"),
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
    monkeypatch.setattr("orch.sdk.data.bucket_import.submit_import", pytest.fail)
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


def test_a_deletion_takes_one_version_or_all_but_none_with_a_tag(data):
    data.tag("corpus@1", "best")
    with pytest.raises(orch.Conflict, match='has the tag "best"'):
        data.delete("corpus@1")
    data.tag("corpus", "best", delete=True)
    data.delete("corpus@1")
    assert [version.number for version in data.show("corpus").versions] == [2]
    data.delete("corpus", all=True)
    assert data.list() == []


def test_sharing_can_be_revoked(data, space):
    other = Space(space.world)
    data.share("corpus", other.name)
    data.share("corpus", other.name, revoke=True)
    with pytest.raises(NotFound):
        other.cluster.data.show(f"{space.name}/corpus")


def test_an_import_that_fails_without_a_reason_of_its_own_gives_the_runs_error(node_space):
    """The run may fail before the import has seen it running."""
    with pytest.raises(OrchError, match=r"(?s)will not be (running|complete).*killed"):
        bucket_import.follow_import(node_space.register(script="echo killed >&2; exit 9"))


def test_the_inputs_of_a_job_without_a_namespace_are_found_in_the_clients(data, space):
    job = space.register(task={"Orch": {"Inputs": ["corpus:local/data"]}}).describe()
    assert [given.ref for given in pinned_inputs.inputs_of(space.cluster.client, job, None)] == ["corpus@2"]


def raising(error):
    def fail(*_, **__):
        raise error

    return fail


def test_an_import_onto_an_unknown_base_leaves_no_run(data, space):
    with pytest.raises(NotFound, match="the nearest name is corpus"):
        data.put("corpus", "s3://bucket", base="corpse", anonymous=True)
    assert space.cluster.jobs() == []


def test_a_failed_import_gives_the_reason_of_its_last_attempt(node_space):
    run = node_space.register(script=f"(echo '{ERROR}first'; echo '{ERROR}last'; echo noise) >&2; exit 1")
    with pytest.raises(OrchError, match=r"^last \(run run\)$"):
        bucket_import.follow_import(run)


def test_a_wrong_name_is_rejected_before_the_upload(space, tmp_path, monkeypatch):
    write(tmp_path, {"rows": "a"})
    monkeypatch.setattr(DataUpload, "store", raising(AssertionError("the upload has begun")))
    with pytest.raises(BadRequest, match="name"):
        space.cluster.data.put("a b", tmp_path)


@cases("error, remains", a_rejection=(BadRequest("rejected"), False), an_unknown_result=(OrchError("lost"), True))
def test_the_upload_of_a_rejected_version_is_removed(space, tmp_path, monkeypatch, error, remains):
    write(tmp_path, {"rows": "a"})
    monkeypatch.setattr(named_data, "secrets", SimpleNamespace(token_hex=lambda _: "0" * 32))
    monkeypatch.setattr(named_data.api, "put_data_name", raising(error))
    with pytest.raises(type(error)):
        space.cluster.data.put("corpus", tmp_path)
    owner = (space.name, key_of(UploadOwner(upload_id="0" * 32)), 0)
    assert space.world.cluster.read(lambda state: bool(list(state.data_records(owner)))) == remains


def test_an_upload_is_sent_again_if_its_chunks_were_collected(space, tmp_path, monkeypatch):
    def commit(remote, record, commit=Remote.commit):
        if errors:
            raise errors.pop()
        commit(remote, record)

    write(tmp_path, {"rows": "a"})
    errors = [ChunksMissing("collected")] * (TRIES - 1)
    monkeypatch.setattr(Remote, "commit", commit)
    assert space.cluster.data.put("corpus", tmp_path).size == 1


def test_a_file_that_vanishes_before_its_upload_is_named(space, tmp_path):
    write(tmp_path, {"rows": "a"})
    files = DataUpload(tmp_path)
    (tmp_path / "rows").unlink()
    with pytest.raises(BadRequest, match=r"cannot read .*rows: No such file"):
        files.store(space.client, space.key)


def test_a_loop_through_two_outer_directories_is_rejected(tmp_path):
    for name, target in (("data", "first"), ("first", "second"), ("second", "first")):
        write(tmp_path, {f"{name}/rows": "a"})
        (tmp_path / name / "next").symlink_to(tmp_path / target)
    with pytest.raises(BadRequest, match="leads to a directory that contains it"):
        DataUpload(tmp_path / "data")


def test_a_link_from_an_outer_directory_back_into_the_data_stays_valid(space, tmp_path):
    write(tmp_path, {"data/rows": "a", "far/outer/own": "b"})
    (tmp_path / "data/outer").symlink_to(tmp_path / "far/outer")
    (tmp_path / "far/outer/back").symlink_to(tmp_path / "data/rows")
    space.cluster.data.get(space.cluster.data.put("corpus", tmp_path / "data").ref, tmp_path / "copy")
    assert texts_below(tmp_path / "copy") == {"rows": "a", "outer/own": "b", "outer/back": "a"}


def test_an_added_directory_or_link_replaces_its_namesake_in_the_base(data, tmp_path):
    write(tmp_path, {"directory/deep/rows/part": "abc", "link/other": "a"})
    (tmp_path / "link/deep").symlink_to("other")
    assert data.files(data.put("corpus", tmp_path / "directory", base="corpus@1").ref) == {"deep/rows/part": 3}
    assert data.files(data.put("corpus", tmp_path / "link", base="corpus@1").ref) == {"deep": 0, "other": 1}


@pytest.mark.parametrize("error", [DataLost, BadRequest])
def test_a_version_can_follow_a_version_that_cannot_be_read(data, tmp_path, monkeypatch, error):
    monkeypatch.setattr(versions, "own_manifests", raising(error("unreadable")))
    assert data.put("corpus", tmp_path / "corpus").number == 3


def test_a_named_output_has_the_newest_files(node_space, tmp_path):
    script = "mkdir -p local/code/out; echo a > local/code/out/first"
    node_space.register(script=script, task={"Orch": {"Outputs": ["local/code/out"]}}).wait("complete", 60)
    with node_space.world.node("run", node_space.name) as remote, Sender(remote) as sender:
        first = remote.describe().generations[0][0].part
        restored = tuple(replace(entry, is_restored=True) for entry in packed(sender, {"out/restored": "abc"}))
        sender.flush()
    node_space.store(entries=restored, part={**asdict(first), "number": first.number + 1})
    data = node_space.cluster.data
    write(tmp_path, {"added": "a"})
    data.put("model", tmp_path, base=data.put("model", "job:run:out").ref)
    assert data.files("model") == {"restored": 3, "added": 1}


def test_a_download_leaves_the_files_of_another_teams_namesake(data, space, tmp_path, caplog):
    other = Space(space.world)
    write(tmp_path, {"theirs/deep/theirs": "b"})
    other.cluster.data.put("corpus", tmp_path / "theirs")
    other.cluster.data.share("corpus", space.name)
    for ref in ("corpus", f"{other.name}/corpus"):
        data.get(ref, tmp_path / "both")
    assert texts_below(tmp_path / "both") == {"deep/rows": "ab", "deep/theirs": "b"}
    assert caplog.messages[-1].endswith("/corpus: deep/rows")


def test_the_list_of_a_shared_version_may_arrive_in_any_parts(data, space, monkeypatch):
    def read(client, path, read=orch.Client.read, **query):
        return (bytes([byte]) for byte in itertools.chain(*read(client, path, **query)))

    other = Space(space.world)
    data.share("corpus", other.name)
    monkeypatch.setattr(orch.Client, "read", read)
    assert other.cluster.data.files(f"{space.name}/corpus") == {"deep/rows": 2}


def test_a_reader_is_warned_of_files_on_which_the_ranks_differ(data, monkeypatch, caplog):
    monkeypatch.setattr(versions, "contest_warning", lambda ref, ranks: f"{ref} has only one")
    data.files("corpus")
    assert caplog.messages == ["corpus@2 has only one"]


def test_a_job_has_published_nothing_that_was_put(data):
    assert (len(data.list()), data.list(job="run")) == (1, [])


def test_a_deletion_needs_no_permission_to_read(data, monkeypatch):
    monkeypatch.setattr(named_data.api, "get_data_deletion", raising(Forbidden("denied")))
    data.delete("corpus", all=True)
    assert data.list() == []


@cases(
    "names, advice",
    namesakes_of_other_teams=(
        [{"Ref": ref} for ref in ("models", "b/model", "a/model", "c/model")],
        "the nearest names are a/model, b/model, c/model",
    ),
    a_list_that_is_denied=(Forbidden("denied"), LIST_ADVICE),
)
def test_at_most_three_of_the_names_that_the_token_can_list_are_suggested(names, advice):
    with pytest.raises(NotFound) as caught, suggesting_names(ScriptedClient(names), DataRef("model")):
        raise NotFound(LIST_ADVICE)
    assert str(caught.value) == advice


def test_a_client_without_a_namespace_puts_a_single_file_under_the_name_of_its_link(space, tmp_path, caplog):
    write(tmp_path, {"blobs/0123": "weights"})
    (tmp_path / "model.bin").symlink_to("blobs/0123")
    data = orch.Cluster(space.client).data
    data.get(data.put(space.name, tmp_path / "model.bin").ref, tmp_path / "copy")
    assert (texts_below(tmp_path / "copy"), caplog.messages) == ({"model.bin": "weights"}, [])
