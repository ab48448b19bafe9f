"""Pins whose producer is gone or runs again, the outputs that a job may read, and how an input is described."""

import pytest
from msgspec.structs import replace

from orch.core.state.run_data import explanations, input_pins, named_data
from orch.model.command import DeploymentStatusUpdateRequest, HistoryUpdate, JobRegister
from orch.model.errors import BadRequest, Conflict
from orch.model.run_data.data_refs import DataRef, all_inputs
from orch.model.run_data.named_data import DataVersionCreate
from orch.model.run_data.segments import STRIDE
from orch.model.run_data.spans import pack_spans
from orch.model.run_data.stored import FINAL_NUMBER, INPUT_NAME, DataRecord, Part
from orch.model.scheduling.deployment import DeploymentStatusUpdate
from tests.core.state.run_data.name_log import Log, job_of
from tests.core.state.run_data.name_world import NamedDataLog
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.given_state import after, deployment, group, store_of, version


def register(name, *dependencies, **fields):
    return "register", name, {"after": dependencies, **fields}


TRAIN = register("train", publish=["model"])
TRAINED = [TRAIN, ("run", "train", "model"), ("put", "model")]
"""`train` has published version 4, and the newest version is 5."""
DEPENDANT = [register("a", "train"), ("run", "a")]
AGAIN = register("train", publish=["model"], Meta={"run": "2"})
OUTPUT = "job:train:out/model"
STORED = [TRAIN, ("store_files", "train"), ("run", "train", "model")]


@cases(
    "steps, dependencies, pin",
    rerun_that_the_first_path_awaits=([*TRAINED, *DEPENDANT, AGAIN, register("b", "train")], "b a", "model"),
    rerun_that_the_last_path_awaits=([*TRAINED, *DEPENDANT, AGAIN, register("b", "train")], "a b", "model"),
    namesake_that_publishes_nothing=([*TRAINED, *DEPENDANT, ("purge", "train"), register("train")], "train", "model@5"),
    rerun_that_no_longer_publishes=([*TRAINED, register("train")], "train", "model@4"),
    collected_dependency=([*TRAINED, ("collect", "train")], "train", "model@4"),
    chain_through_a_collected_job=([*TRAINED, *DEPENDANT, ("collect", "a", "train")], "a", "model@4"),
    chain_through_a_collected_publisher=(
        [*TRAINED, register("a", "train", publish=["corpus"]), ("run", "a", "corpus"), ("collect", "a", "train")],
        *("a", "model@4"),
    ),
    dependencies_in_a_cycle=([register("a"), register("b", "a"), register("a", "b")], "a", "model@3"),
)
def test_pin_after_a(steps, dependencies, pin):
    assert NamedDataLog().play(*steps, register("j", *dependencies.split(), inputs=["model"])).inputs("j") == [pin]


def test_a_job_that_was_purged_at_level_5_is_found_by_its_newest_version():
    log = Log(level=5)
    for run in "12":
        log.register("train", publish=["corpus", "model"] if run == "2" else ["corpus"], Meta={"run": run})
        log.run("train", "corpus", "model")
    log.register("a", after=["train"])
    log.run("a")
    log.purge("train")
    log.put("model")
    log.put("corpus")
    log.register("j", inputs=["model", "corpus"], after=["a"])
    assert log.inputs("j") == ["model@1", "corpus@2"]


def test_a_pin_changes_only_the_tasks_and_the_inputs_that_name_its_source():
    reader = group(task={"Orch": {"Inputs": ["model:local/a", "corpus@1:local/b"]}})
    job = version(0, group("plain"), group("saves", task={"Orch": {"Outputs": ["local/o"]}}), reader)
    pinned = input_pins.with_sources(job, {DataRef("model"): DataRef("model", 3)})
    assert pinned.task_groups[:2] == job.task_groups[:2]
    assert list(map(str, all_inputs(pinned))) == ["model@3:local/a", "corpus@1:local/b"]


def test_a_template_that_waits_for_its_producer_uses_no_version():
    world = NamedDataLog().play(TRAIN, register("j", "train", inputs=["model"], ParameterizedJob={}))
    assert world.play(("delete", "model", 1, 2, 3)).numbers("model") == ()


def test_a_pruned_job_version_that_still_runs_keeps_its_input():
    world = NamedDataLog().play(register("j", inputs=["model@1"], Type="service"), ("start", "j"))
    world.play(*(register("j", Type="service", Priority=priority) for priority in range(1, 8)))
    assert world.state.kept_versions("default", "j")
    with pytest.raises(Conflict, match="model@1 is in use by j"):
        world.delete("model", 1)


@cases(
    "steps, message",
    array=([register("train", publish=["model"], Orch=run_blocks.array(3))], "is an array"),
    job_without_outputs=([register("train")], "it has no outputs"),
    collected_failure=([*STORED, ("collect", "train", {"outcome": "failed", "output_bytes": 1})], "has not succeeded"),
)
def test_no_output_is_read_from_a(steps, message):
    with pytest.raises(BadRequest, match=message):
        NamedDataLog().play(*steps, register("j", inputs=[OUTPUT]))


@cases(
    "declared, output",
    output_of_a_job_file=("local/out", "out"),
    output_of_a_run=("local/code/out", "out"),
    directory_with_a_slash=("local/out/", "out"),
    file_in_a_directory=("local/out", "out/best.pt"),
)
def test_a_reader_may_wait_for_the(declared, output):
    world = NamedDataLog()
    producer = version(0, group("plain"), group(task={"Orch": {"Outputs": [declared]}}), job_id="train", kind="batch")
    world.apply(JobRegister(job=producer))
    reader = job_of("j", inputs=[f"job:train:{output}"], after=["train"])
    assert input_pins.pin_inputs(world.state, reader).producers == ("train",)


@cases(
    "steps, is_exact",
    finished_job=([], False),
    its_last_commit=([], True),
    collected_job=([("collect", "train", {"outcome": "complete", "output_bytes": 1})], False),
)
def test_a_reader_gets_every_rank_of_the_output_of(steps, is_exact):
    world = NamedDataLog().play(TRAIN)
    for rank in (1, 0):
        part = Part(slot="s", number=FINAL_NUMBER, rank=rank, ranks=2, is_final=True, origin="exit")
        world.store_record("train", part.name, kind="generation", part=part, file_bytes=rank, time=9 - rank)
    pin = f"job:train@{world.store.index}:out/model"
    world.play(("run", "train", "model"), *steps, register("j", inputs=[pin if is_exact else OUTPUT]))
    world.store_record("j", "result", kind="blob", time=99)
    assert [(info.ref, info.origin, info.time) for info in world.described("j")] == [(pin, "stored by job train", 9)]
    job = world.state.job("default", "j")
    kept = input_pins.kept_output(world.state, ("default", "j", job.create_index), all_inputs(job)[0].source)
    assert [(one.file_bytes, one.kind, one.part, one.is_history) for one in kept] == [
        (rank, "input", None, False) for rank in (0, 1)
    ]


def test_a_reader_keeps_an_output_beyond_the_history_of_its_producer():
    world = NamedDataLog().play(*STORED, register("j", inputs=[OUTPUT]))
    world.apply(HistoryUpdate(purged=(world.collect("train", outcome="complete", output_bytes=1),)))
    world.register("j", inputs=world.inputs("j"), Priority=60)
    owner = "default", "j", world.state.job("default", "j").create_index
    assert len(world.state.data_records(owner)) == 1


PUT_BY_OWNER = "apply", DataVersionCreate(namespace="default", name="model", upload="u", owner="ana")


@cases(
    "steps, origin",
    owner=([("commit", "u", INPUT_NAME), PUT_BY_OWNER, register("j", inputs=["model"])], "put by ana"),
    deleted_version=([register("j", inputs=["model"]), ("run", "j"), ("delete", "model", 3)], "deleted, or no longer"),
    template=([register("j", inputs=["model"], ParameterizedJob={})], "pinned for each child at its launch"),
    launch_without_the_name=([register("j", inputs=["corpus"], ParentID="p")], "not pinned, because it did not exist"),
    name_that_came_too_late=([register("j", inputs=["corpus"], ParentID="p"), ("put", "corpus")], "not pinned"),
)
def test_origin_of_an_input_with_a(steps, origin):
    (info,) = NamedDataLog().play(*steps).described("j")
    assert info.origin.startswith(origin)


def test_a_deletion_names_an_endpoint_as_such():
    world = NamedDataLog()
    for number in (2, 3):
        job = job_of("chat", inputs=[f"model@{number}"], Type="service")
        world.apply(JobRegister(job=job.changed(orch=version(0, Orch={"Endpoint": {}}).orch)))
    notes = explanations.deletion_notes(
        world.state, named_data.names(world.state)["default", "model"], [world.version(2)]
    )
    assert list(notes) == ["Endpoint chat can no longer be reverted to its version 0"]


@cases("address, shares", same_member=(STRIDE, True), next_member=(STRIDE + 1, False), next_segment=(2 * STRIDE, False))
def test_a_folded_record_keeps_the_bytes_of_a_deleted_version_with_the(address, shares):
    deleted = DataRecord(name="r", job_id="data model@1", space="s", spans=pack_spans([(STRIDE, 1)]))
    other = replace(deleted, job_id="train", spans=pack_spans([(address, 1)]))
    assert len(list(explanations.holder_notes([deleted], [other]))) == shares


def test_a_service_that_has_ended_uses_no_version():
    world = NamedDataLog().play(register("j", inputs=["model@1"], Type="service"), ("run", "j"))
    assert world.play(("delete", "model", 1)).numbers("model") == (2, 3)


def test_a_missing_input_does_not_reject_the_failure_of_a_deployment_that_reverts():
    failure = DeploymentStatusUpdate(deployment_id="d", status="failed")
    revert = DeploymentStatusUpdateRequest(deployment_update=failure, job=job_of("web", inputs=["a@1"], Type="service"))
    state = after(store_of(version(0), deployment()), revert)
    assert (state.deployment("d").status, state.job("default", "web").version) == ("failed", 1)
