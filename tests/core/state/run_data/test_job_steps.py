"""What the registration, the success and the purge of a job do to publications and to starting points."""

import pytest

from orch.core.state.run_data import named_data, stored
from orch.model.command import ApplyPlanResults, HistoryUpdate, JobRegister, StateRestore
from orch.model.errors import BadRequest
from orch.model.run_data.named_data import PUBLICATIONS, DataVersionCreate, candidate_name, items_writer
from orch.model.run_data.stored import INPUT_NAME, RESUME_AFTER, Content, Part
from tests.core.state.run_data.name_log import Log, job_of
from tests.core.state.run_data.name_world import NamedDataLog
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.snapshots import saved, upload
from tests.support.state_commands import make_alloc, make_eval

TRAIN = "register", "train", {"publish": ["model"]}
TRAINED = [TRAIN, ("run", "train", "model")]
DEPENDANT = [("register", "b", {"after": ["train"]}), ("run", "b")]


def publications(world):
    """For each job: whether its row is a former publication, the versions, and the jobs that the row leads to."""
    return {key[1]: (row.is_former, row.versions, row.after) for key, row in world.state.rows(PUBLICATIONS).items()}


MODEL = (("model", 4),)


@cases(
    "steps, expected",
    success=(TRAINED, {"train": (False, MODEL, ())}),
    purge_without_dependants=([*TRAINED, ("purge", "train")], {}),
    purge_with_a_dependant=([*TRAINED, *DEPENDANT, ("purge", "train")], {"train": (True, MODEL, ())}),
    purge_of_the_last_dependant=([*TRAINED, *DEPENDANT, ("purge", "train"), ("purge", "b")], {}),
    purge_of_only_the_dependant=([*TRAINED, *DEPENDANT, ("purge", "b")], {"train": (False, MODEL, ())}),
    dependant_that_drops_its_dependency=([*TRAINED, *DEPENDANT, ("purge", "train"), ("register", "b")], {}),
    new_version_with_a_dependant=(
        [*TRAINED, *DEPENDANT, ("register", "train", {"publish": ["model"], "Meta": {"run": "2"}})],
        {"train": (False, MODEL, ())},
    ),
    purge_of_a_chain=(
        [*TRAINED, *DEPENDANT, ("register", "c", {"after": ["b"]}), ("purge", "b"), ("purge", "train")],
        {"train": (True, MODEL, ()), "b": (True, (), ("train",))},
    ),
    purge_of_the_end_of_a_chain=(
        [*TRAINED, *DEPENDANT, ("register", "c", {"after": ["b"]}), ("purge", "b"), ("purge", "train"), ("purge", "c")],
        {},
    ),
    namesake_in_a_chain=(
        [
            *(*TRAINED, *DEPENDANT, ("register", "c", {"after": ["b"]})),
            *(("purge", "b"), ("purge", "train"), ("register", "b")),
        ],
        {"b": (True, (), ())},
    ),
    success_of_a_namesake=([*TRAINED, *DEPENDANT, ("purge", "train"), ("register", "train"), ("run", "train")], {}),
)
def test_publications_after(steps, expected):
    assert publications(NamedDataLog().play(*steps)) == expected


def test_level_5_publishes_and_pins_and_a_purge_leaves_nothing():
    log = Log(level=5)
    log.register("train", publish=["model"])
    log.register("b", inputs=["model"], after=["train"])
    log.run("train", "model")
    assert log.inputs("b") == ["model@1"]
    log.purge("train")
    assert publications(log) == {}


def test_a_job_publishes_although_another_of_its_tasks_does_not():
    world, job = NamedDataLog(), job_of("train", publish=["model"])
    (group,) = job.task_groups
    tasks = (group.tasks[0].changed(name="helper", orch=None), *group.tasks)
    world.apply(JobRegister(job=job.changed(task_groups=(group.changed(tasks=tasks),)), eval=make_eval("e", "train")))
    world.run("train", "model")
    assert world.numbers("model") == (1, 2, 3, 4)


def test_a_job_without_allocations_and_a_job_without_names_publish_nothing():
    world = NamedDataLog().play(
        ("register_idle", "idle", {"publish": ["model"]}), ("register", "j", {"inputs": ["model"]})
    )
    world.run("j")
    assert (publications(world), world.outcome("idle").status) == ({}, "complete")


def test_an_array_publishes_the_files_of_its_items_once():
    world = NamedDataLog().play(("register", "train", {"publish": ["model"], "Orch": run_blocks.array(3)}))
    world.commit("train", candidate_name("model", items_writer(0), 1))
    world.run("train")
    world.register("train", publish=["model"], Orch=run_blocks.array(3), Priority=60)
    world.commit("train", candidate_name("model", items_writer(1), 1))
    world.run("train")
    assert (world.numbers("model"), world.outcome("train").status) == ((1, 2, 3, 4), "complete")


def test_a_stopped_reader_is_not_pinned():
    world = NamedDataLog().play(TRAIN, ("register", "b", {"inputs": ["model"], "after": ["train"]}), ("stop", "b"))
    world.play(("finish_evals", "b"), ("run", "train", "model"))
    assert world.inputs("b") == ["model"]


def test_a_version_is_found_by_its_job_and_by_its_input():
    world = NamedDataLog().play(
        ("register", "train", {"publish": ["model"], "inputs": ["model@2"]}), ("run", "train", "model")
    )
    assert list(world.state.versions_published_by("default", "train")) == [world.version(4)]
    assert world.state.versions_made_from("default", "model@2") == [world.version(4)]
    assert world.state.versions_made_from("team", "model@2") == []


def test_a_name_without_versions_is_not_listed():
    world = NamedDataLog().play(("put", "corpus"), ("delete", "model", 1, 2, 3))
    assert [name.name for name in world.state.data_names("default")] == ["corpus"]


def test_a_restore_does_not_free_the_numbers_of_the_undone_versions():
    world = NamedDataLog()
    snapshot = saved(world.store)
    world.put("model")
    world.apply(StateRestore(upload_id="u", parts=upload(snapshot, into=world.store, size=1 << 20)))
    world.put("model")
    assert named_data.names(world.state)["default", "model"].numbers == (1, 2, 3, 5)


def resuming_world(*steps, has_own_start=False):
    """The job `b` asks to resume from `train`, and is not registered yet."""
    world = NamedDataLog().play(("register", "train"), *steps)
    world.store_record("b", RESUME_AFTER, kind="blob", content=Content(size=5, inline=b"train"))
    if has_own_start:
        world.store_record("b", "resume.0", kind="resume", part=Part(slot="own"))
    return world


def starting_point(world):
    owner = stored.owner_of(world.state, ("default", "b"))
    return [(record.name, record.part and record.part.slot) for record in world.state.data_records(owner)]


SAVES, SUCCEEDS = ("store_files", "train"), ("run", "train")


@cases(
    "before, later, has_own_start, expected",
    finished_dependency=([SAVES, SUCCEEDS], [], False, [("resume.0", "s")]),
    running_dependency=([SAVES], [], False, [(RESUME_AFTER, None)]),
    dependency_that_finishes_later=([], [SAVES, SUCCEEDS], False, [("resume.0", "s")]),
    last_files_replace_an_earlier_checkpoint=([], [SAVES, SUCCEEDS], True, [("resume.0", "s")]),
    earlier_checkpoint_stays_without_last_files=([], [SUCCEEDS], True, [("resume.0", "own")]),
)
def test_starting_point_with(before, later, has_own_start, expected):
    world = resuming_world(*before, has_own_start=has_own_start).play(("register", "b", {"after": ["train"]}), *later)
    assert starting_point(world) == expected


@cases(
    "steps, message",
    no_files=([], "it has no stored checkpoint"),
    files_of_two_tasks=([SAVES, ("store_files", "train", "other")], "several of its tasks have stored files"),
)
def test_a_run_never_starts_from_nothing_or_from_a_guess(steps, message):
    with pytest.raises(BadRequest, match=message):
        resuming_world(*steps, SUCCEEDS).register("b", after=["train"])
    world = resuming_world(*steps).play(("register", "b", {"after": ["train"]}), SUCCEEDS)
    assert world.outcome("b").status == "failed" and message in world.outcome("b").message


@cases("level", level_5=5, level_6=6)
def test_a_publication_lasts_as_long_as_the_history_of_its_job(level):
    log = Log(level=level)
    log.register("train", publish=["model"])
    log.run("train", "model")
    key = log.collect("train")
    assert publications(log) == {"train": (False, (("model", 1),), ())}
    log.apply(HistoryUpdate(purged=(key,)))
    assert publications(log) == {}


def test_a_collected_dependant_keeps_a_publication_until_its_own_history_ends():
    world = NamedDataLog().play(*TRAINED, *DEPENDANT)
    train, dependant = world.collect("train"), world.collect("b", "train")
    world.apply(HistoryUpdate(purged=(train,)))
    assert publications(world) == {"train": (True, MODEL, ())}
    world.apply(HistoryUpdate(purged=(dependant,)))
    assert publications(world) == {}


def test_the_namesake_of_a_collected_job_starts_without_a_publication():
    world = NamedDataLog().play(*TRAINED)
    world.collect("train")
    assert publications(world.play(TRAIN)) == {}


def test_each_group_publishes_its_own_files():
    world, job = NamedDataLog(), job_of("train", publish=["model"])
    helpers = job_of("train").task_groups[0].changed(name="helpers")
    world.apply(JobRegister(job=job.changed(task_groups=(*job.task_groups, helpers)), eval=make_eval("e", "train")))
    index = world.state.job("default", "train").create_index
    helper = make_alloc("h", "train", task_group="helpers", name="train.helpers[0]", job_create_index=index)
    world.apply(ApplyPlanResults(allocs_updated=(helper,)))
    world.run("train", "model")
    assert world.numbers("model") == (1, 2, 3)
    world.finish("train", "h")
    assert world.numbers("model") == (1, 2, 3, 4)


def test_a_job_whose_input_is_no_longer_shared_can_be_stopped_but_not_started_again():
    world, job = NamedDataLog().play(("share", "team")), job_of("j", inputs=["default/model@1"], Namespace="team")
    world.apply(JobRegister(job=job))
    world.play(("place", "j", "team"), ("share", "team", False))
    world.apply(JobRegister(job=job.changed(stop=True)))
    with pytest.raises(BadRequest):
        world.apply(JobRegister(job=job))


@cases("order", oldest_first=1, newest_first=-1)
def test_the_history_of_an_earlier_namesake_does_not_change_where_a_former_publication_leads(order):
    world = NamedDataLog().play(("register", "train"), ("run", "train"))
    earlier = world.collect("train", "unrelated")
    later = world.play(*TRAINED, *DEPENDANT).collect("train")
    for key in (earlier, later)[::order]:
        world.apply(HistoryUpdate(purged=(key,)))
        assert publications(world) == {"train": (True, MODEL, ())}


def test_a_run_keeps_its_own_checkpoint_if_the_job_that_it_resumes_from_is_gone():
    steps = ("register", "a", {"after": ["train"]}), SAVES, SUCCEEDS, ("run", "a"), ("purge", "train")
    world = resuming_world(*steps, has_own_start=True).play(("register", "b", {"after": ["a"]}))
    assert starting_point(world) == [("resume.0", "own")]


def test_a_version_has_the_files_of_its_ranks_in_order_and_only_the_first_warnings():
    world, job = NamedDataLog(), job_of("train", publish=["model"]).changed(owner="ana")
    job = job.changed(task_groups=(job.task_groups[0].changed(count=11),))
    world.apply(JobRegister(job=job, eval=make_eval("e", "train")))
    index = world.state.job("default", "train").create_index
    ranks = [make_alloc(f"r{at}", "train", name=f"train.api[{at}]", job_create_index=index) for at in range(11)]
    world.apply(ApplyPlanResults(allocs_updated=tuple(ranks)))
    world.finish_evals("train")
    for at, rank in enumerate(ranks):
        world.store_record("train", candidate_name("model", rank.id, 1), file_bytes=at, warning=f"w{at}", time=at)
    world.finish("train", *(rank.id for rank in ranks))
    version = world.version(4)
    assert [record.file_bytes for record in named_data.records_of(world.state, version)] == list(range(11))
    assert (version.warnings, version.time, version.owner) == (("w0", "w1", "w2"), 10, "ana")


def test_a_version_that_is_put_has_its_origin_and_takes_the_place_of_its_upload():
    world, origin = (
        NamedDataLog(),
        {"owner": "ana", "time": 5, "job_id": "train", "commit": "abc", "inputs": ("model@1",)},
    )
    world.store_record("upload 1", INPUT_NAME, file_bytes=9, warning="old files", is_upload=True)
    world.apply(DataVersionCreate(namespace="default", name="model", upload="upload 1", **origin))
    version = world.version(4)
    assert {name: getattr(version, name) for name in origin} == origin
    assert (version.size, version.warnings) == (9, ("old files",))
    assert [record.is_upload for record in named_data.records_of(world.state, version)] == [False]
    assert not world.state.data_records(("default", "upload 1", 0))
