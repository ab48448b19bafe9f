"""Which generation a new job gets from another job, and what the records say about their origin."""

import pytest
from msgspec.structs import replace

from orch.core.state.run_data import stored
from orch.model.command import ApplyPlanResults
from orch.model.errors import NotFound
from orch.model.run_data.generations import id_of
from orch.model.run_data.stored import RESUME_AFTER, DataRecord, Part
from orch.server.run_data.commits import MAX_WARNING_LENGTH
from tests.support.cases import cases
from tests.support.state_commands import make_alloc
from tests.support.store_world import send

FIRST = Part(slot="0" * 8, attempt=1, number=1)


def resumed(world, *arguments, **settings):
    """The number of the generation that the job `next` gets, and the job whose last files it may get instead."""
    world.do(world.parts.server.run_data.resume(("default", "next"), "run", *arguments, **settings))
    records = world.cluster.read(lambda state: state.data_records(("default", "next", 0)))
    numbers = [record.part.number for record in records if record.kind == "resume"]
    return numbers, [record.content.inline for record in records if record.name == RESUME_AFTER and record.is_upload]


@cases(
    "wanted, has_after, expected",
    best_generation=("", False, ([2], [])),
    possible_dependency=("", True, ([2], [b"run"])),
    chosen_generation_of_a_dependency=(id_of(FIRST), True, ([1], [])),
)
def test_a_job_resumes_from_a(single, wanted, has_after, expected):
    for number in (1, 2):
        single.store({"step": b"%d" % number}, number)
    assert resumed(single, wanted, has_after=has_after) == expected


def test_only_a_dependency_may_have_no_checkpoint_yet(single):
    with pytest.raises(NotFound, match="has no stored checkpoint"):
        resumed(single)
    assert resumed(single, has_after=True) == ([], [b"run"])


def test_origins_and_warnings_are_stored_and_passed_on(single):
    with single.node() as remote:
        record, _ = send(remote, {"step": b"1"}, FIRST)
        remote.commit(replace(record, inputs=("images@1",), warning="w" * 5000))
        ((stored,),) = remote.describe().generations
    assert (stored.inputs, len(stored.warning)) == (("images@1",), MAX_WARNING_LENGTH)
    resumed(single)
    (inherited,) = single.cluster.read(lambda state: state.data_records(("default", "next", 0)))
    assert inherited.inputs == stored.inputs


def test_a_generation_without_inputs_gets_those_of_its_run(single):
    def inputs(job):
        records = single.cluster.read(lambda state: state.data_records(stored.owner_of(state, ("default", job))))
        return {record.name: record.inputs for record in records}

    with single.node() as remote:
        remote.commit(DataRecord(name="g", kind="generation", part=FIRST, inputs=("images@1",)))
    resumed(single)
    single.register("next")
    job = single.cluster.read(lambda state: state.job("default", "next"))
    alloc = make_alloc("a", "next", task_group="g")
    single.do(single.parts.server.replica.propose(ApplyPlanResults(job=job, allocs_updated=(alloc,))))
    with single.node("next") as remote:
        remote.commit(DataRecord(name="blob"), DataRecord(name="new", kind="generation", part=FIRST), alloc_id="a")
        remote.commit(DataRecord(name="old", kind="generation", part=replace(FIRST, number=2)))
    assert inputs("next") == {"resume.0": ("images@1",), "new": ("images@1",), "blob": (), "old": ()}
    single.do(single.parts.server.run_data.resume(("default", "third"), "next"))
    assert inputs("third") == {"resume.0": ("images@1",)}
