"""The rules of named data, one row each: what is pinned, what is published, and what may be deleted."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.core.state.apply.named_data import keep_numbers
from orch.core.state.rows.tables import Tables
from orch.core.state.run_data import explanations, named_data, stored
from orch.model.command import (
    ApplyPlanResults,
    JobRegister,
)
from orch.model.errors import BadRequest, Conflict, NotFound
from orch.model.run_data.data_refs import DataRef
from orch.model.run_data.named_data import (
    DataName,
    DataNoteUpdate,
    DataVersionCreate,
    candidate_name,
    size_writer,
)
from orch.model.run_data.stored import DataRecord
from orch.model.tenants.security import Namespace
from tests.core.state.run_data.name_log import job_of
from tests.core.state.run_data.name_world import NamedDataLog
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.state_commands import make_alloc, make_eval


def reads(reference, name="j", **fields):
    return "register", name, {"inputs": [reference], **fields}


def serves(reference):
    return reads(reference, Type="service")


def after(name, *dependencies, **fields):
    return "register", name, {"after": dependencies, **fields}


TRAIN = "register", "train", {"publish": ["model"]}
TRAINED = [TRAIN, ("run", "train", "model"), ("put", "model")]
"""`train` has published version 4, and the newest version is 5."""
OUTPUT = "job:train:out/model"
STORED = [TRAIN, ("store_files", "train"), ("run", "train", "model")]


@cases(
    "steps, in_use",
    waiting_job=([reads("model@1")], {1}),
    running_job=([reads("model@2"), ("start", "j")], {2}),
    finished_job=([reads("model@1"), ("run", "j")], set()),
    purged_job=([reads("model@1"), ("purge", "j")], set()),
    stopped_job=([reads("model@1"), ("stop", "j")], set()),
    stopped_job_whose_task_still_runs=([reads("model@1"), ("start", "j"), ("stop", "j")], {1}),
    reader_of_another_name=([("put", "corpus"), reads("corpus@1")], set()),
    reader_of_an_output=([*STORED, reads(OUTPUT)], set()),
    reader_that_waits_for_its_producer=([TRAIN, reads("model", after=["train"])], set()),
    earlier_job_version_with_allocations=([serves("model@1"), ("start", "j"), serves("model@2")], {1, 2}),
    earlier_job_version_that_has_ended=([serves("model@1"), ("run", "j"), serves("model@2")], {2}),
    service_with_count_0=([("register_idle", "j", {"inputs": ["model@1"], "Type": "service"})], {1}),
    batch_job_with_count_0=([("register_idle", "j", {"inputs": ["model@1"]})], set()),
    stopped_service_with_count_0=(
        [("register_idle", "j", {"inputs": ["model@1"], "Type": "service"}), ("stop", "j"), ("finish_evals", "j")],
        set(),
    ),
    target_of_a_revert=([serves("model@1"), ("stabilize", "j", 0), serves("model@2"), serves("model@3")], {1, 3}),
    only_the_newest_stable_version=(
        [serves("model@1"), ("stabilize", "j", 0), serves("model@2"), ("stabilize", "j", 1), serves("model@3")],
        {2, 3},
    ),
    batch_job_never_reverts=([reads("model@1"), ("stabilize", "j", 0), reads("model@2")], {2}),
    stopped_service_never_reverts=(
        [serves("model@1"), ("stabilize", "j", 0), serves("model@2"), ("start", "j"), ("stop", "j")],
        {2},
    ),
    next_child_of_a_template=([reads("model", ParameterizedJob={})], {3}),
    next_child_of_a_template_with_a_tag=([reads("model@best", ParameterizedJob={})], {1}),
    template_whose_tag_is_gone=([reads("model@best", ParameterizedJob={}), ("tag", "model", "best", 0)], set()),
    job_of_a_team_that_may_read=([("share", "team"), reads("default/model@2", Namespace="team")], {2}),
)
def test_deletion_is_prevented_by(steps, in_use):
    world = NamedDataLog().play(*steps)
    for number in sorted(world.numbers("model"), key=lambda number: number not in in_use):
        if number in in_use:
            with pytest.raises(Conflict, match=f"model@{number} is in use") as error:
                world.delete("model", number)
            assert ("-revoke" in str(error.value)) == (("share", "team") in steps)
        else:
            world.delete("model", number)
    assert set(world.numbers("model")) == in_use


def test_deletion_of_the_last_version_ends_the_sharing():
    world = NamedDataLog().play(("share", "team"), ("delete", "model", 1, 2))
    assert named_data.find_version(world.state, "team", DataRef.parse("default/model")).number == 3
    world.play(("delete", "model", 3), ("put", "model"))
    with pytest.raises(NotFound, match="shares no data"):
        named_data.find_version(world.state, "team", DataRef.parse("default/model"))


@cases(
    "steps, numbers, notes",
    untagged_version=([], [2], []),
    batch_job=([reads("model@2"), reads("model@3")], [2], []),
    service_of_another_version=([serves("model@3")], [2], []),
    service=([serves("model@2"), serves("model@3")], [2], ["Job j can no longer be reverted to its version 0"]),
)
def test_deletion_notes(steps, numbers, notes):
    world = NamedDataLog().play(*steps)
    name = named_data.names(world.state)["default", "model"]
    assert list(explanations.deletion_notes(world.state, name, list(map(world.version, numbers)))) == notes


@cases(
    "holder, space, needs, note",
    other_version=("data model@2", "s", 1, "Bytes stay stored for other versions: model@2"),
    job=("train", "s", 1, "Bytes stay stored for these jobs, until `orch job stop -purge JOB`: train"),
    deleted_version_itself=("data model@1", "s", 1, ""),
    job_history=("\x00history", "s", 1, ""),
    unfinished_upload=("upload 1", "s", 1, ""),
    other_chunk=("train", "s", 2, ""),
    other_namespace=("train", "other", 1, ""),
)
def test_deletion_names_who_keeps_the_bytes(holder, space, needs, note):
    deleted = DataRecord(name="r", job_id="data model@1", space="s", needs=(1).to_bytes(32))
    other = replace(deleted, job_id=holder, space=space, needs=needs.to_bytes(32))
    assert "".join(explanations.holder_notes([deleted], [other])) == note


@cases(
    "steps, reference, dependencies, pin, origin",
    bare_name_is_the_newest=([], "model", [], "model@3", "put"),
    own_namespace_is_dropped=([], "default/model", [], "model@3", "put"),
    tag=([], "model@best", [], "model@1", "tagged best, put"),
    version_of_a_dependency=(TRAINED, "model", ["train"], "model@4", "published by job train"),
    version_of_a_dependency_with_namespace=(TRAINED, "default/model", ["train"], "model@4", "published by job train"),
    number_beats_a_dependency=(TRAINED, "model@2", ["train"], "model@2", "put"),
    tag_beats_a_dependency=(TRAINED, "model@best", ["train"], "model@1", "tagged best, put"),
    unfinished_dependency=([TRAIN], "model", ["train"], "model", "pinned when job train succeeds"),
    dependency_that_runs_again=(
        [*TRAINED, after("train", publish=["model"], Meta={"run": "2"})],
        *("model", ["train"], "model", "pinned when job train succeeds"),
    ),
    dependency_with_another_name=(
        [after("other", publish=["corpus"])],
        *("model", ["other"], "model@3", "not from a job in after, but put"),
    ),
    indirect_dependency=([TRAIN, after("b", "train")], "model", ["b"], "model", "pinned when job train succeeds"),
    nearest_dependency=(
        [*TRAINED, after("tune", "train", publish=["model"])],
        *("model", ["tune"], "model", "pinned when job tune succeeds"),
    ),
    dependency_on_two_paths=(
        [TRAIN, after("a", "train"), after("b", "train")],
        *("model", ["a", "b"], "model", "pinned when job train succeeds"),
    ),
    rerun_behind_a_released_dependency=(
        [*TRAINED, after("b", "train"), ("start", "b"), after("train", publish=["model"], Meta={"run": "2"})],
        *("model", ["b"], "model@4", "published by job train"),
    ),
    output_of_an_unfinished_dependency=([TRAIN], OUTPUT, ["train"], OUTPUT, "pinned when job train succeeds"),
)
def test_pin(steps, reference, dependencies, pin, origin):
    world = NamedDataLog().play(*steps)
    world.submit("j", inputs=[reference], after=dependencies)
    assert [(info.ref, info.origin) for info in world.described("j")] == [(pin, origin)]
    assert world.state.job_versions("default", "j") == (world.state.job("default", "j"),)


@cases(
    "steps, reference, message",
    unknown_name=([], "corpus", "has no data named"),
    name_of_a_job=([TRAIN], "train", "is the input job:train:OUTPUT:DIR"),
    unknown_number=([], "model@4", "model@4 does not exist"),
    deleted_number=([("delete", "model", 3)], "model@3", "model@3 was deleted"),
    name_without_versions=([("delete", "model", 1, 2, 3)], "model", "has no data named .*orch data list"),
    unknown_tag=([], "model@last", "its tags are best"),
    unknown_job=([], OUTPUT, 'has no job "train"'),
    unfinished_job=([TRAIN], OUTPUT, "has not finished"),
    failed_job=([TRAIN, ("store_files", "train"), ("fail", "train")], OUTPUT, "has not succeeded"),
    undeclared_output=(STORED, "job:train:out/models", "its outputs are out/model"),
    job_without_files=(TRAINED, OUTPUT, "the servers have no outputs"),
    files_of_several_tasks=([*STORED, ("store_files", "train", "t")], OUTPUT, "several tasks"),
    replaced_output=(STORED, "job:train@1:out/model", "has replaced these outputs"),
)
def test_pin_is_rejected_for(steps, reference, message):
    with pytest.raises(BadRequest, match=message):
        NamedDataLog().play(*steps, reads(reference))


@cases(
    "steps, fields, is_rejected",
    new_job=([], {}, True),
    dispatched_child=([], {"ParentID": "p", "Dispatched": True}, True),
    periodic_launch=([], {"ParentID": "p"}, False),
    running_job_with_the_same_inputs=([reads("default/model@1", Namespace="team"), ("place", "j", "team")], {}, False),
    running_job_with_other_inputs=([reads("default/model@2", Namespace="team"), ("place", "j", "team")], {}, True),
    waiting_job_with_the_same_inputs=([reads("default/model@1", Namespace="team")], {}, True),
)
def test_revoked_input_rejects_a(steps, fields, is_rejected):
    world = NamedDataLog()
    world.play(("share", "team"), *steps, ("share", "team", False))
    submission = reads("default/model@1", Namespace="team", Priority=60, **fields)
    if is_rejected:
        with pytest.raises(BadRequest, match="shares no data"):
            world.play(submission)
    else:
        assert world.play(submission).state.job("team", "j").priority == 60


def test_output_is_kept_by_its_reader_until_no_version_of_the_reader_needs_it():
    def kept():
        return [record.name for record in stored.records(world.state).values() if record.job_id == "j"]

    world = NamedDataLog().play(
        TRAIN, reads(OUTPUT, after=["train"]), ("store_files", "train"), ("run", "train", "model")
    )
    (pin,) = world.inputs("j")
    assert pin != OUTPUT and len(kept()) == 1 and not world.state.rows("data_input_waits")
    world.play(("purge", "train"), reads(pin, Priority=60), reads("model"))
    assert len(kept()) == 1
    for priority in range(1, 10):
        world.play(reads("model", Priority=priority))
    assert not kept()


@pytest.mark.parametrize("step", [("purge", "j"), reads("model@1"), ("register", "j", {})], ids=str)
def test_wait_for_a_producer_ends_with_the_input(step):
    world = NamedDataLog().play(TRAIN, reads("model", after=["train"]))
    assert world.state.rows("data_input_waits")
    assert not world.play(step).state.rows("data_input_waits")
    assert bool(world.state.rows("data_reading_jobs")) == (step[0] != "purge")


@cases(
    "offers, size, warnings",
    sizes_of_a_group_add_up=([("a", 1, ""), ("b", 2, "")], 3, ()),
    newest_offer_of_a_writer=([("a", 9, "old"), ("b", 2, ""), ("a", 1, "new")], 3, ("new",)),
    offer_of_a_failed_attempt=([("a", 1, ""), ("b", 2, ""), ("gone", 9, "old")], 3, ()),
    equal_warnings_appear_once=([("a", 1, "same"), ("b", 2, "same")], 3, ("same",)),
    last_rank_states_the_size=(
        [("a", 4, ""), ("b", 4, ""), (size_writer("b"), 6, ""), (size_writer("a"), 5, "w")],
        5,
        ("w",),
    ),
    writer_without_an_offer=([("a", 1, "")], None, ()),
    offers_without_data=([("a", 0, ""), ("b", 0, "")], None, ()),
)
def test_publication_of_two_allocations(offers, size, warnings):
    world = NamedDataLog()
    job = job_of("train", inputs=["model@2"], publish=["model"], Orch=run_blocks.script(Commit="abc"))
    job = job.changed(task_groups=(job.task_groups[0].changed(count=2),))
    world.apply(JobRegister(job=job, eval=make_eval("e", "train")))
    index = world.state.job("default", "train").create_index
    allocs = (
        make_alloc(name, "train", name=f"train.api[{at}]", job_create_index=index) for at, name in enumerate("ab")
    )
    world.apply(ApplyPlanResults(allocs_updated=tuple(allocs)))
    world.finish_evals("train")
    for number, (writer, file_bytes, warning) in enumerate(offers):
        name = candidate_name("model", writer, 99 - number)
        world.store_record("train", name, file_bytes=file_bytes, warning=warning)
    world.finish("train", "a")
    assert world.numbers("model") == (1, 2, 3)
    world.finish("train", "b")
    if size is None:
        assert (world.numbers("model"), world.outcome("train").status) == ((1, 2, 3), "failed")
        return
    version = world.version(4)
    assert (version.size, version.warnings) == (size, warnings)
    assert (version.job_id, version.commit, version.inputs) == ("train", "abc", ("model@2",))
    assert len(named_data.records_of(world.state, version)) == 2


@cases(
    "ending, numbers",
    success=([("finish", "train", "train-0")], [4]),
    failure=([("finish", "train", "train-0", {"has_failed": True})], []),
    stop=(
        [("stop", "train"), ("place", "train", "default", {"desired_status": "stop"}), ("finish", "train", "train-0")],
        [],
    ),
    second_run=(
        [
            ("finish", "train", "train-0"),
            after("train", publish=["model"], Meta={"run": "2"}),
            ("run", "train", "model"),
        ],
        [4, 5],
    ),
)
def test_publication_after_a(ending, numbers):
    world = NamedDataLog().play(TRAIN, ("start", "train"), ("commit", "train", candidate_name("model", "train-0", 1)))
    assert list(world.play(*ending).numbers("model")[3:]) == numbers


def test_reader_keeps_its_other_records_and_the_references_of_unchanged_inputs():
    world = NamedDataLog()
    world.submit("j", inputs=["model@best"])
    world.store_record("j", "result", kind="blob")
    assert world.play(reads("model@1", Priority=60)).described("j")[0].origin == "tagged best, put"
    assert world.play(reads("model@2")).described("j")[0].origin == "put"
    assert "result" in [record.name for record in stored.records(world.state).values()]


def test_tag_moves_and_is_removed_alone():
    world = NamedDataLog().play(("tag", "model", "best", 2), ("tag", "model", "a", 3))
    assert named_data.names(world.state)["default", "model"].tags == (("a", 3), ("best", 2))
    world.tag("model", "best", 0)
    assert named_data.names(world.state)["default", "model"].tags == (("a", 3),)


@cases(
    "step, message",
    expired_upload=(("apply", DataVersionCreate(namespace="default", name="a", upload="gone")), "put the files again"),
    tag_of_an_unknown_version=(("tag", "model", "best", 4), "does not exist"),
    removal_of_an_unknown_tag=(("tag", "model", "last", 0), "has no tag"),
    revocation_without_sharing=(("share", "team", False), "is not shared"),
    sharing_with_an_unknown_namespace=(("share", "nobody"), "not found"),
)
def test_command_is_rejected_for_a(step, message):
    with pytest.raises(NotFound, match=message):
        NamedDataLog().play(step)


@cases(
    "restored, cluster_id, has_namespace, kept",
    earlier_snapshot=(1, "c", True, (3, (1,))),
    snapshot_before_the_name=(0, "c", True, (3, ())),
    later_snapshot=(5, "c", True, (5, (5,))),
    snapshot_of_another_cluster=(1, "other", True, (1, (1,))),
    snapshot_without_the_namespace=(0, "c", False, None),
)
def test_last_number_after_the_restore_of_a(restored, cluster_id, has_namespace, kept):
    tables = Tables()
    if restored:
        tables.data_names.put(DataName(namespace="default", name="model", last_number=restored, numbers=(restored,)))
    view = SimpleNamespace(
        cluster_id=cluster_id, namespace=lambda name: Namespace(name=name) if has_namespace else None
    )
    keep_numbers(NamedDataLog().state, view, into=tables)
    name = tables.data_names.rows.get(("default", "model"))
    assert (name and (name.last_number, name.numbers)) == kept


def test_note_belongs_to_one_version():
    world = NamedDataLog()
    world.apply(DataNoteUpdate(namespace="default", name="model", number=2, note="good", meta=(("loss", "1"),)))
    assert (world.version(2).note, world.version(2).meta, world.version(3).note) == ("good", (("loss", "1"),), "")
