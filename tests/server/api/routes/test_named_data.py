"""What the routes of named data show to the owner and to another team, and what their writes change."""

import pytest

import orch
from orch.cli.teams.plan import RULES
from orch.model.errors import Forbidden, NotFound
from orch.sdk.client.sync_client import Client
from orch.sdk.data.named_data import NamedData
from tests.support.cases import cases
from tests.support.history import batch, world_of


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    """`raw@1` is the base of `clean@1`, and that of `final@1`. The namespace `other` may read `clean`."""
    with world_of(tmp_path_factory.mktemp("data"), {"acl_enabled": "1"}, is_started=False, nodes=0) as made:
        made.client.put("/v1/namespace/other", {"Name": "other"})
        made.other = Client(made.address, token=made.client_with("other", RULES % "other").token, namespace="other")
        made.data = NamedData(lambda: made.client)
        for name, base in (("raw", ""), ("clean", "raw"), ("final", "clean"), ("raw", "")):
            (files := tmp_path_factory.mktemp(name)).joinpath(files.name).write_text(name)
            made.data.put(name, files, base=base)
        made.data.share("clean", "other")
        yield made


def lineage(client, ref):
    return [(version["Ref"], *(version.get("Inputs") or ())) for version in client.get(f"/v1/data/lineage/{ref}").data]


@cases(
    "ref, expected",
    ancestors_nearest_first=("final", [("final@1", "clean@1"), ("clean@1", "raw@1"), ("raw@1",)]),
    ancestors_before_descendants=("clean", [("clean@1", "raw@1"), ("raw@1",), ("final@1", "clean@1")]),
    descendants=("raw@1", [("raw@1",), ("clean@1", "raw@1"), ("final@1", "clean@1")]),
    not_those_of_another_version=("raw@2", [("raw@2",)]),
)
def test_the_lineage_of_a_version(world, ref, expected):
    assert lineage(world.client, ref) == expected


def test_a_long_lineage_keeps_the_nearest_versions_and_names_their_inputs(world, monkeypatch):
    monkeypatch.setattr("orch.server.api.routes.named_data.MAX_LINEAGE", 1)
    assert lineage(world.client, "final") == [("final@1", "clean@1"), ("clean@1",)]


def test_another_team_learns_only_of_the_shared_name_and_nothing_of_its_origin(world):
    assert lineage(world.other, "default/clean") == [("default/clean@1",)]
    assert [info["Ref"] for info in world.other.get("/v1/data").data] == ["default/clean"]
    assert world.other.get("/v1/data", namespace="*").data == []
    assert world.data.show("clean").shared_with == ("other",)
    assert NamedData(lambda: world.other).show("default/clean").shared_with == ()
    assert world.other.get("/v1/data/deletion/default/clean").data == []
    for path in ("data/name", "data/lineage", "data/deletion", "run-data/version"):
        with pytest.raises(NotFound):
            world.other.get(f"/v1/{path}/default/raw@1")
    with pytest.raises(NotFound):
        world.other.get("/v1/tree", data="default/raw@1")


def test_sharing_needs_the_permission_to_read(world):
    submitter = world.client_with("submitter", 'namespace "default" { capabilities = ["submit-job"] }')
    with pytest.raises(Forbidden):
        submitter.put("/v1/data/share/raw", reader="other")


def test_a_tag_and_a_note_belong_to_one_version(world):
    def versions():
        return [(one.number, one.tags, one.note, one.meta or {}) for one in world.data.show("raw").versions]

    world.data.tag("raw@1", "best")
    world.data.note("raw@best", "first try", meta={"loss": 0.5, "seed": 1})
    world.data.note("raw@1", meta={"seed": ""})
    assert versions() == [(2, (), "", {}), (1, ("best",), "first try", {"loss": "0.5"})]
    assert [version.number for version in world.data.show("raw@best").versions] == [1]
    with pytest.raises(orch.OrchError, match="best"):
        world.data.delete("raw@1")
    world.data.tag("raw", "best", delete=True)
    assert [tags for _, tags, _, _ in versions()] == [(), ()]


def test_the_pages_of_a_versions_files(world):
    def page(ref, number):
        found = world.client.get("/v1/tree", data=ref, page=number, per_page=2).data
        return [row["Size"] for row in found["Items"]], found["Page"], found["Pages"], found["Total"]

    assert page("final", 1) == ([len("clean"), len("final")], 1, 2, 3)
    assert page("final", 2) == ([len("raw")], 2, 2, 3)
    assert page("raw@1", 1) == ([len("raw")], 1, 1, 1)


def test_a_job_is_listed_with_its_pinned_inputs_and_as_their_user(world):
    world.submit(batch("train", "true", task={"Orch": {"Inputs": ["clean:local/data"]}}))
    assert [one["Ref"] for one in world.client.get("/v1/data/inputs", job="train").data] == ["clean@1"]
    assert world.data.show("clean").versions[0].users == ("train",)
    world.submit(batch("eval", "true", task={"Orch": {"Inputs": ["default/clean:local/data"]}}, Namespace="other"))
    assert NamedData(lambda: world.other).show("default/clean").versions[0].users == ("eval",)
    with pytest.raises(NotFound):
        world.other.get("/v1/data/inputs", job="train")


def test_a_token_that_reads_only_logs_gets_no_tree_that_may_hold_uploaded_files(world):
    reader = world.client_with("logs", 'namespace "default" { capabilities = ["read-logs"] }')
    world.submit(batch("plain", "true"))
    assert reader.get("/v1/tree", job="plain").data["Items"] == []
    for route in ("/v1/tree", "/v1/tree/file"):
        for tree in ({"data": "raw@1"}, {"job": "plain", "role": "upload"}, {"job": "plain", "role": "changes"}):
            with pytest.raises(Forbidden):
                reader.get(route, **tree)
