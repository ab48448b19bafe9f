"""The requests that change named data, from the decision to the state."""

from types import SimpleNamespace

import pytest

from orch.core.operations.context import Context
from orch.core.operations.named_data import (
    MAX_NOTE_LENGTH,
    CreateDataVersion,
    DeleteData,
    NoteData,
    ShareData,
    TagData,
)
from orch.core.state.run_data import named_data
from orch.model.errors import BadRequest, Conflict, NotFound
from orch.model.run_data.stored import INPUT_NAME
from tests.core.state.run_data.name_log import Log
from tests.core.state.run_data.name_world import NamedDataLog
from tests.support import run_blocks
from tests.support.cases import cases

OWN = "default"


def decide(world, *requests):
    for request in requests:
        for command in request.decide(world.state, Context(now=9, ids=str)).commands:
            world.apply(command)
    return named_data.names(world.state)[OWN, "model"]


@cases(
    "change, numbers, tags",
    deletion_by_number=(DeleteData(OWN, "model@2"), (1, 3), {"best": 1}),
    tag_of_the_newest=(TagData(OWN, "model", "last"), (1, 2, 3), {"best": 1, "last": 3}),
    moved_tag=(TagData(OWN, "model@2", "best"), (1, 2, 3), {"best": 2}),
    removed_tag_of_the_name=(TagData(OWN, "model", "best", removes=True), (1, 2, 3), {}),
    removed_tag_of_its_version=(TagData(OWN, "model@1", "best", removes=True), (1, 2, 3), {}),
)
def test_name_after_a(change, numbers, tags):
    name = decide(NamedDataLog(), change)
    assert (name.numbers, dict(name.tags)) == (numbers, tags)


@cases(
    "deletion, left",
    by_number=(DeleteData(OWN, "model@1"), (2, 3)),
    of_all=(DeleteData(OWN, "model", all_versions=True), ()),
)
def test_a_tag_prevents_a_deletion(deletion, left):
    world = NamedDataLog()
    for rejected in (deletion, DeleteData(OWN, "default/model@best")):
        with pytest.raises(Conflict, match=r"model@1 has the tag .*`orch data tag -delete model best`"):
            decide(world, rejected)
    assert decide(world, TagData(OWN, "model", "best", removes=True), deletion).numbers == left


@cases(
    "change, message",
    deletion_of_a_bare_name=(DeleteData(OWN, "model"), "such as model@3"),
    deletion_of_all_and_one=(DeleteData(OWN, "model@1", all_versions=True), "either one version"),
    other_teams_deletion=(DeleteData("team", "default/model@1"), 'only namespace "default"'),
    other_teams_note=(NoteData("team", "default/model", "x"), 'only namespace "default"'),
    other_teams_tag=(TagData("team", "default/model", "x"), 'only namespace "default"'),
    other_teams_sharing=(ShareData("team", "default/model", "x"), 'only namespace "default"'),
    other_teams_base=(CreateDataVersion("team", "m", "1", base="default/model"), 'only namespace "default"'),
    invalid_name=(CreateDataVersion(OWN, "a b", "1"), "a b"),
    number_as_a_tag=(TagData(OWN, "model", "7"), "7"),
    removal_of_another_versions_tag=(TagData(OWN, "model@2", "best", removes=True), "is on model@1"),
    sharing_of_one_version=(ShareData(OWN, "model@best", "team"), "all of its versions"),
    sharing_with_the_owner=(ShareData(OWN, "model", OWN), "name another namespace"),
    empty_key=(NoteData(OWN, "model", meta=(("", "1"),)), "cannot be empty"),
    long_note=(NoteData(OWN, "model", "x" * (MAX_NOTE_LENGTH - 1), (("k", "v"),)), "characters together"),
)
def test_request_is_rejected_for(change, message):
    with pytest.raises(BadRequest, match=message):
        decide(NamedDataLog().play(("share", "team")), change)


def test_limit_of_tags_still_lets_a_tag_move(monkeypatch):
    monkeypatch.setattr("orch.core.operations.named_data.MAX_TAGS", 1)
    assert decide(NamedDataLog(), TagData(OWN, "model", "best")).tags == (("best", 3),)
    with pytest.raises(BadRequest, match="the limit"):
        decide(NamedDataLog(), TagData(OWN, "model", "other"))


def test_sharing_starts_and_ends():
    world = NamedDataLog()
    assert decide(world, ShareData(OWN, "model", "team")).readers
    assert not decide(world, ShareData(OWN, "model", "team", removes=True)).readers


@cases(
    "note, meta, expected",
    only_a_key=(None, (("b", "2"),), ("first", (("a", "1"), ("b", "2")))),
    changed_key=(None, (("a", "3"),), ("first", (("a", "3"),))),
    removed_key=("second", (("a", ""),), ("second", ())),
    removed_note=("", (), ("", (("a", "1"),))),
)
def test_second_note_with(note, meta, expected):
    world = NamedDataLog()
    decide(world, NoteData(OWN, "model@best", "first", (("a", "1"),)), NoteData(OWN, "model@1", note, meta))
    assert (world.version(1).note, world.version(1).meta) == expected


@cases(
    "origin, warning, lineage",
    upload=({}, "", ("", "", ())),
    base=({"base": "model@best"}, "", ("", "", ("model@1",))),
    output=({"job_id": "j"}, "stale", ("j", "abc", ("model@2",))),
    output_and_base=({"job_id": "j", "base": "model"}, "", ("j", "abc", ("model@3", "model@2"))),
)
def test_new_version_from_an(origin, warning, lineage):
    job = {"inputs": ["model@2"], "Orch": run_blocks.script(Commit="abc")}
    world = NamedDataLog().play(("register", "j", job), ("store_files", "j"), ("run", "j"))
    world.store_record("upload 2", INPUT_NAME, file_bytes=5, warning=warning)
    request = CreateDataVersion(OWN, "model", "2", **origin)
    decide(world, request)
    version = world.version(4)
    assert (version.job_id, version.commit, version.inputs) == lineage
    assert (version.size, version.time, version.warnings) == (5, 9, (warning,) if warning else ())
    assert [record.file_bytes for record in named_data.records_of(world.state, version)] == [5]
    with pytest.raises(NotFound, match="no upload"):  # an upload makes only one version
        decide(world, request)


def test_output_of_a_failed_run_makes_no_version():
    world = NamedDataLog().play(("register", "j"), ("store_files", "j"), ("fail", "j"))
    with pytest.raises(BadRequest, match="has not succeeded"):
        decide(world, CreateDataVersion(OWN, "model", "2", job_id="j"))


@cases("level, follows", today=(7, 2), during_an_upgrade=(6, 0))
def test_an_addition_must_build_on_the_newest_version(level, follows):
    log = Log(level)
    log.put("model")
    log.put("model")
    context = SimpleNamespace(now=9)
    with pytest.raises(Conflict, match="the newest version is now model@2"):
        CreateDataVersion(OWN, "model", "2", base="model@1", base_is_newest=True).decide(log.state, context)
    request = CreateDataVersion(OWN, "model", "2", base="model@2", base_is_newest=True)
    assert [command.follows for command in request.decide(log.state, context).commands] == [follows]
