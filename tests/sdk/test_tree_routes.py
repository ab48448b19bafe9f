"""`/v1/tree` and `/v1/tree/file` list and read the same files that a download takes."""

import pytest

import orch
from orch.model.errors import BadRequest, NotFound
from tests.sdk.spaces import Space
from tests.support.cases import cases
from tests.support.projects import write

FILES = {"out/a": "output", "out/deep/b": "deep", "ckpt/c": "state"}


def listed(space, **params):
    page = space.client.request("GET", "/v1/tree", None, {"namespace": space.name, **params}).data
    return [row["Name"] for row in page["Items"]]


def read(space, name, **params):
    return b"".join(space.client.read("/v1/tree/file", **{"namespace": space.name, "name": name, **params}))


@cases(
    "role, names, content",
    outputs=(None, ["out/a", "out/deep/b"], b"output"),
    checkpoint=("checkpoint", ["ckpt/c"], b"state"),
    changes=("changes", ["book", "plot"], b"edit"),
)
def test_each_role_of_a_job(space, role, names, content):
    space.register()
    first = space.store({"out/a": "first", "ckpt/c": "first"}, edits={"book": "first"})
    space.store(FILES, edits={"book": "edit"}, new={"plot": "new"}, part={"attempt": 2})
    assert listed(space, job="run", role=role) == names
    assert read(space, names[0], job="run", role=role) == content
    assert read(space, names[0], job="run", role=role, generation=first) == b"first"


def test_pages_and_the_path_filter(space):
    space.register()
    space.store({**FILES, "out/deeper": "x"}, outputs=(b"local/code/out",))
    page = space.client.get("/v1/tree", namespace=space.name, job="run", per_page=2, page=2).data
    assert page == {"Items": [{"Name": "out/deeper", "Size": 1}], "Total": 3, "Page": 2, "Pages": 2}
    assert listed(space, job="run", path="./out/deep/") == ["out/deep/b"]
    assert listed(space, job="run", path="absent") == []


def test_the_files_of_all_tasks_are_one_tree(space):
    space.register()
    for number in "01":
        space.store({f"out/{number}": number}, part={"slot": number * 8})
    assert listed(space, job="run") == ["out/0", "out/1"]


def test_an_upload_and_a_version(space, tmp_path):
    write(tmp_path, {"d/rows": "rows", "other": "other"})
    job = orch.run_command("true", working_dir=tmp_path, cluster=space.cluster)
    space.cluster.data.put("corpus", tmp_path)
    for tree in ({"job": job.id, "role": "upload"}, {"data": "corpus@1"}):
        assert listed(space, path="d", **tree) == ["d/rows"] and "other" in listed(space, **tree)
        assert read(space, "d/rows", **tree) == b"rows"


def test_another_team_reads_only_listed_files_of_a_shared_version(space, tmp_path):
    other = Space(space.world)
    write(tmp_path, {"rows": "rows" * 100, "secret": "secret"})
    space.cluster.data.put("corpus", tmp_path)
    (tmp_path / "secret").unlink()
    space.cluster.data.put("corpus", tmp_path)
    ref = f"{space.name}/corpus@2"
    space.cluster.data.share("corpus", other.name)
    assert (listed(other, data=ref), read(other, "rows", data=ref)) == (["rows"], b"rows" * 100)
    with pytest.raises(NotFound, match="no stored file 'secret'"):
        read(other, "secret", data=ref)
    space.cluster.data.share("corpus", other.name, revoke=True)
    with pytest.raises(NotFound, match="shares no data"):
        read(other, "rows", data=ref)


@cases(
    "params, error, message",
    no_owner=({}, BadRequest, "either"),
    two_owners=({"job": "run", "data": "corpus"}, BadRequest, "either"),
    an_unknown_job=({"job": "absent"}, NotFound, "job not found"),
    a_versions_key_as_a_job=({"job": "data corpus@1"}, BadRequest, "no space"),
    an_unknown_role=({"job": "run", "role": "logs"}, BadRequest, "upload, checkpoint, outputs, changes, item"),
    a_role_of_a_version=({"data": "corpus", "role": "outputs"}, BadRequest, "only to a job"),
    an_unknown_generation=({"job": "run", "generation": "ff"}, NotFound, "no generation"),
    a_huge_page=({"job": "run", "per_page": 10_001}, BadRequest, "per_page"),
)
def test_a_wrong_request(space, params, error, message):
    space.register()
    with pytest.raises(error, match=message):
        listed(space, **params)
