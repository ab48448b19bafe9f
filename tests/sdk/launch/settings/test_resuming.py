"""Where a run that resumes from an earlier run starts."""

from types import SimpleNamespace

import pytest

import orch
from orch.common.run_data.remote import Remote
from orch.core.run_data.manifest import Entry, Kind
from orch.model.errors import BadRequest, DataLost, Forbidden, NotFound
from orch.model.run_data.generations import generation_id
from orch.model.runs.calls import ITEM_WORK
from orch.sdk.launch.regions import Whereabouts
from orch.sdk.launch.settings import resuming
from orch.sdk.launch.settings.resuming import Start, find_start
from tests.sdk.spaces import texts_below
from tests.support import run_blocks
from tests.support.cases import cases

CHECKPOINT = "local/code/ckpt"
SAVE = {"ckpt/state": "state"}
SUSPECT = {"origin": "failure", "suspicion": "the task failed"}
EMPTY_DIRECTORY = (Entry(CHECKPOINT.encode(), Kind.DIRECTORY),)


def start(space, outputs=(), wanted="", **settings):
    return find_start(space.client, space.key, outputs, wanted, **settings)[1]


def test_the_servers_choose_the_default_generation_and_the_user_any_other(space):
    space.register()
    first, second = space.store(SAVE), space.store(SAVE)
    assert start(space) == Start(CHECKPOINT, "")
    assert [start(space, wanted=wanted) for wanted in (first, second)] == [
        Start(CHECKPOINT, first),
        Start(CHECKPOINT, second),
    ]


def test_a_generation_without_files_is_passed_over(space):
    space.register()
    with_files = space.store(SAVE)
    space.store(entries=EMPTY_DIRECTORY)
    assert start(space) == Start(CHECKPOINT, with_files)


def test_outputs_are_enough_if_the_new_run_names_them(space):
    space.register()
    space.store({"out/model": "weights"})
    assert start(space, ["local/code/out"]) == Start(CHECKPOINT, "")
    with pytest.raises(NotFound, match="has stored only outputs"):
        start(space, ["local/code/other"])


def test_a_start_from_suspect_files_names_the_last_good_generation(space):
    space.register()
    good, suspect = space.store(SAVE), space.store(SAVE, part=SUSPECT)
    assert f"`-generation {good}` takes the last good files" in start(space).note
    assert start(space, wanted=suspect).note == ""


def test_a_start_says_why_it_passes_over_the_newest_files(space):
    space.register()
    good = space.store(SAVE)
    space.store(SAVE, part={**SUSPECT, "is_torn": True})
    assert start(space).note.startswith("The newest files are not restored, because the task failed")
    assert start(space, wanted=good).note == ""


@cases(
    "parts, wanted, error, message",
    nothing_is_stored=([], "", NotFound, "it has no stored checkpoint"),
    an_unknown_generation=([{}], "0123abcd", NotFound, "has no generation '0123abcd'"),
    an_array=([{"work": ITEM_WORK}], "", BadRequest, "belong to its items"),
    two_tasks=([{}, {"slot": "1" * 8}], "", BadRequest, "2 of its tasks have stored files"),
)
def test_a_run_does_not_start_from_nothing(space, parts, wanted, error, message):
    space.register()
    for part in parts:
        space.store(SAVE, part=part)
    with pytest.raises(error, match=message):
        start(space, wanted=wanted)


@pytest.mark.parametrize("is_awaited", [False, True])
def test_an_unknown_job_is_named(space, is_awaited):
    with pytest.raises(NotFound, match=f"namespace {space.name} has no such job"):
        start(space, is_awaited=is_awaited)


def test_a_denial_names_the_capability(space, monkeypatch):
    def deny(_):
        raise Forbidden("denied")

    monkeypatch.setattr(Remote, "describe", deny)
    with pytest.raises(Forbidden, match="needs the capability read-logs"):
        start(space)


def test_a_dependency_needs_files_only_once_it_has_finished(space):
    job = space.register(task={"Orch": {"Checkpoint": "local/code/state"}})
    assert start(space, is_awaited=True) == Start("local/code/state", "")
    space.stop(job)
    with pytest.raises(NotFound, match="no stored checkpoint"):
        start(space, is_awaited=True)


def test_an_unfinished_array_is_rejected_as_a_dependency(space):
    space.register(Orch=run_blocks.array(2))
    with pytest.raises(BadRequest, match="belong to its items"):
        start(space, is_awaited=True)


@cases(
    "where, message",
    still_waiting=(Whereabouts(waiting="no region has room", is_overflow=True), "has not run: no region has room"),
    a_job_of_several_regions=(Whereabouts(region="west"), "has no such job"),
)
def test_a_job_without_one_other_region_has_no_checkpoint(space, monkeypatch, where, message):
    monkeypatch.setattr(resuming, "whereabouts", lambda *_: where)
    with pytest.raises(NotFound, match=message):
        start(space)


def test_a_run_starts_in_the_region_to_which_the_earlier_run_overflowed(space, monkeypatch):
    def overflowed(*_):
        """The only region stands for the other one, so the job appears there only now."""
        space.register()
        space.store(SAVE)
        return Whereabouts(region="global", is_overflow=True)

    monkeypatch.setattr(resuming, "whereabouts", overflowed)
    client, found = find_start(space.client, space.key, ())
    assert (client.region, found.checkpoint) == ("global", CHECKPOINT)
    assert 'is in region "global", so this run starts there' in found.note


@cases(
    "settings, checkpoint",
    the_earlier_directory=({}, CHECKPOINT),
    an_own_directory=({"checkpoint": "mine"}, "local/code/mine"),
)
def test_a_submitted_run_inherits_the_chosen_generation(space, tmp_path, settings, checkpoint):
    earlier = space.register()
    chosen = space.store(SAVE)
    space.store(SAVE)
    settings = {"resume": earlier, "generation": chosen, "cluster": space.cluster, "working_dir": tmp_path, **settings}
    job = orch.run_command("true", **settings)
    assert job.describe()["TaskGroups"][0]["Tasks"][0]["Orch"]["Checkpoint"] == checkpoint
    with space.world.node(job.id, space.name) as remote:
        assert generation_id(remote.describe().resume) == chosen
    assert find_start(space.client, (space.name, job.id), (), chosen)[1] == Start(CHECKPOINT, chosen)


@cases("settings", an_output={"outputs": ["out"]}, a_published_path={"publish": ["model:out"]})
def test_a_submitted_run_resumes_from_the_outputs_that_it_names(space, tmp_path, caplog, settings):
    space.register()
    good = space.store({"out/model": "weights"})
    space.store({"out/model": "torn"}, part=SUSPECT)
    common = {"resume": "run", "cluster": space.cluster, "working_dir": tmp_path}
    orch.run_command("true", **common, **settings)
    assert f"-generation {good}" in caplog.text
    with pytest.raises(NotFound, match="has stored only outputs"):
        orch.run_command("true", **common, publish=["model:other"])


def test_a_run_is_submitted_before_the_dependency_that_it_resumes_from_has_files(space, tmp_path):
    space.register(task={"Orch": {"Checkpoint": CHECKPOINT}})
    settings = {"resume": "run", "cluster": space.cluster, "working_dir": tmp_path}
    job = orch.run_command("true", after=["run"], **settings)
    assert job.describe()["TaskGroups"][0]["Tasks"][0]["Orch"]["Checkpoint"] == CHECKPOINT
    with pytest.raises(NotFound, match="no stored checkpoint"):
        orch.run_command("true", **settings)
    with pytest.raises(NotFound, match="has no generation"):
        orch.run_command("true", after=["run"], generation="0123abcd", **settings)


@pytest.mark.parametrize("is_elsewhere", [False, True])
def test_a_job_that_only_another_region_has_is_named_with_that_region(space, monkeypatch, is_elsewhere):
    """The job appears when the other region is asked, for which the only region stands."""

    def in_region(client, region):
        if region == "west" and is_elsewhere:
            space.register()
        return client

    monkeypatch.setattr(resuming.api, "get_regions", lambda: SimpleNamespace(send=lambda _: ["global", "west"]))
    monkeypatch.setattr(resuming, "in_region", in_region)
    with pytest.raises(NotFound, match="has no such job") as caught:
        start(space)
    assert str(caught.value).endswith("add -region west") == is_elsewhere
    with pytest.raises(NotFound) as caught:
        start(space)
    assert "-region" not in str(caught.value)


def test_a_chosen_generation_without_files_is_not_replaced_by_another(space):
    space.register()
    space.store(SAVE)
    with pytest.raises(NotFound, match="it has no stored checkpoint"):
        start(space, wanted=space.store(entries=EMPTY_DIRECTORY))


def test_only_a_start_from_suspect_files_beside_good_files_gets_advice(space):
    space.register()
    space.store(SAVE, part=SUSPECT)
    assert "-generation" not in start(space).note


def test_a_lost_checkpoint_names_its_job(space, monkeypatch):
    def lost(*_):
        raise DataLost("a chunk is gone")

    space.register()
    space.store(SAVE)
    monkeypatch.setattr(resuming, "read_generation", lost)
    with pytest.raises(DataLost, match="cannot resume from job 'run': a chunk is gone"):
        start(space)


def test_a_run_that_has_stored_nothing_passes_on_the_checkpoint_that_it_has_inherited(space, tmp_path):
    space.register()
    inherited = space.store(SAVE)
    settings = {"cluster": orch.Cluster(space.client), "namespace": space.name, "working_dir": tmp_path}
    job = orch.run_command("true", resume="run", **settings)
    job.download(tmp_path, wait=False, checkpoint=True, generation=inherited)
    assert texts_below(tmp_path) == SAVE
    assert find_start(space.client, (space.name, job.id), ())[1] == Start(CHECKPOINT, "")


def test_a_checkpoint_outside_the_working_directory_is_not_inherited_as_a_path(space, tmp_path):
    space.register(task={"Orch": {"Checkpoint": "local/state"}})
    job = orch.run_command("true", resume="run", after=["run"], cluster=space.cluster, working_dir=tmp_path)
    assert job.describe()["TaskGroups"][0]["Tasks"][0]["Orch"]["Checkpoint"] == "local/checkpoint"


def test_a_token_that_cannot_read_jobs_resumes_from_the_stored_files(space, monkeypatch):
    def deny(*_, **__):
        raise Forbidden("denied")

    monkeypatch.setattr(resuming, "whereabouts", deny)
    monkeypatch.setattr(resuming.api, "get_job", deny)
    space.register()
    with pytest.raises(NotFound, match="no stored checkpoint"):
        start(space, is_awaited=True)
    space.store(SAVE)
    assert start(space, is_awaited=True) == Start(CHECKPOINT, "")
