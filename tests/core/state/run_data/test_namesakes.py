"""Two namespaces with the same job IDs and the same names share nothing. `default` has `model@1` to `model@3`."""

import pytest

from orch.core.state.run_data import explanations, named_data
from orch.model.command import NamespaceDelete
from orch.model.errors import BadRequest, Conflict
from orch.model.run_data.named_data import PUBLICATIONS, DataNoteUpdate
from orch.model.run_data.stored import RESUME_AFTER, Content
from tests.core.state.run_data.name_world import NamedDataLog
from tests.support.cases import cases

TEAM, DEFAULT = ("enter", "team"), ("enter", "default")
TRAIN = "register", "train", {"publish": ["model"]}
TRAINS = "run", "train", "model"
READER = "register", "b", {"inputs": ["model"], "after": ["train"]}


def model_of(world, namespace):
    return named_data.names(world.state)[namespace, "model"]


def test_a_success_publishes_and_pins_only_in_its_namespace():
    world = NamedDataLog().play(TRAIN, READER, TEAM, TRAIN, READER, TRAINS)
    assert (world.numbers("model"), world.inputs("b")) == ((1,), ["model@1"])
    assert (world.play(DEFAULT).numbers("model"), world.inputs("b")) == ((1, 2, 3), ["model"])
    assert world.play(TRAINS).inputs("b") == ["model@4"]


@cases(
    "steps, pin",
    unfinished=([TRAIN], "model"),
    finished=([TRAIN, TRAINS, ("put", "model")], "model@1"),
    behind_a_purged_job=(
        [
            ("register", "a", {"publish": ["model"]}),
            ("run", "a", "model"),
            ("put", "model"),
            ("register", "train", {"after": ["a"]}),
            ("run", "train"),
            ("purge", "a"),
        ],
        "model@1",
    ),
)
def test_a_reader_follows_its_own_dependency_that_is(steps, pin):
    assert NamedDataLog().play(TRAIN, TRAINS, TEAM, *steps, READER).inputs("b") == [pin]


@cases("steps", unfinished=[TRAIN], finished=[TRAIN, TRAINS])
def test_another_teams_name_ignores_a_publishing_dependency_that_is(steps):
    world = NamedDataLog().play(("share", "team"), TEAM, *steps)
    world.submit("j", inputs=["default/model"], after=["train"])
    (info,) = world.described("j")
    assert info.ref == "default/model@3" and info.origin.endswith("shared by namespace default")


@cases("reference, is_in_use", own_name=("model@1", False), shared_name=("default/model@1", True))
def test_a_team_uses_a_version_only_through_the(reference, is_in_use):
    world = NamedDataLog().play(("share", "team"), TEAM, ("put", "model"), ("register", "j", {"inputs": [reference]}))
    used, unused = ("default", "team") if is_in_use else ("team", "default")
    with pytest.raises(Conflict):
        world.play(("enter", used), ("delete", "model", 1))
    assert 1 not in world.play(("enter", unused), ("delete", "model", 1)).numbers("model")


def test_the_commands_of_a_name_leave_its_namesake_alone():
    world = NamedDataLog()
    before = model_of(world, "default"), named_data.versions_of(world.state, model_of(world, "default"))
    world.play(TEAM, ("put", "model"), ("put", "model"), ("tag", "model", "best", 2), ("share", "default"))
    world.apply(DataNoteUpdate(namespace="team", name="model", number=2, note="good"))
    world.delete("model", 1)
    own = model_of(world, "team")
    assert (own.numbers, own.tags, world.version(2).note) == ((2,), (("best", 2),), "good")
    assert named_data.readers_of(world.state, own) == ["default"]
    assert (model_of(world, "default"), named_data.versions_of(world.state, before[0])) == before


def test_a_deletion_names_no_service_of_another_namespace():
    versions = (("register", "j", {"inputs": [f"model@{number}"], "Type": "service"}) for number in (1, 2))
    world = NamedDataLog().play(TEAM, ("put", "model"), ("put", "model"), *versions)
    notes = {
        namespace: list(explanations.deletion_notes(world.state, model_of(world, namespace), [world.version(1)]))
        for namespace in ("default", "team")
    }
    assert notes == {
        "default": [],
        "team": ["Job j can no longer be reverted to its version 0"],
    }


@cases("dependant, kept", own=(TEAM, {"default", "team"}), of_the_namesake=(DEFAULT, {"default"}))
def test_a_purged_job_leaves_its_publication_only_to_a_dependant_that_is(dependant, kept):
    world = NamedDataLog().play(TRAIN, TRAINS, TEAM, TRAIN, TRAINS, dependant, READER, TEAM, ("purge", "train"))
    assert {namespace for namespace, _ in world.state.rows(PUBLICATIONS)} == kept
    world.play(dependant, ("purge", "b"))
    assert list(world.state.rows(PUBLICATIONS)) == [("default", "train")]


def test_an_output_comes_from_the_job_of_the_readers_namespace():
    reader = "register", "j", {"inputs": ["job:train:out/model"]}
    world = NamedDataLog().play(TRAIN, ("store_files", "train", "foreign"), TRAINS, TEAM)
    with pytest.raises(BadRequest, match='namespace "team" has no job "train"'):
        world.play(reader)
    world.play(TRAIN, ("store_files", "train"))
    commit = world.store.index
    assert world.play(TRAINS, reader).inputs("j") == [f"job:train@{commit}:out/model"]
    assert world.play(("purge", "train"), ("register", "j", {"inputs": world.inputs("j")})).described("j")


def test_a_run_resumes_from_the_dependency_of_its_own_namespace():
    world = NamedDataLog()
    for namespace in ("default", "team"):
        world.play(("enter", namespace), ("register", "train"), ("store_files", "train", namespace), ("run", "train"))
    world.store_record("b", RESUME_AFTER, kind="blob", content=Content(size=5, inline=b"train"))
    world.register("b", after=["train"])
    owner = "team", "b", world.state.job("team", "b").create_index
    assert [record.part.slot for record in world.state.data_records(owner)] == ["team"]


def test_a_deleted_namespace_is_no_longer_a_reader():
    world = NamedDataLog().play(("share", "team"))
    world.apply(NamespaceDelete(namespaces=("team",), purges=True))
    assert named_data.readers_of(world.state, model_of(world, "default")) == []
