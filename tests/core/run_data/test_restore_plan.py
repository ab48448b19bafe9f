"""What a node restores before a start, and what the user learns about that."""

from orch.core.run_data import restore_plan
from orch.core.run_data.lineage import Lineage
from orch.model.run_data.generations import generation_id
from orch.model.run_data.stored import DataRecord, Part
from tests.support.cases import cases


def generation(number, **fields):
    return (DataRecord(name="g", job_id="run", part=Part(number=number, **fields)),)


GOOD, INHERITED = generation(1, origin="running"), generation(9, origin="exit")
TORN = generation(2, origin="failure", is_torn=True, suspicion="cut off")
UPLOAD = ()


def on_node(files, *, is_stored=True):
    return Lineage(base=generation_id(files), is_exit_stored=is_stored)


@cases(
    "own, inherited, files, candidates, note",
    first_attempt_gets_the_upload=([], (), None, [UPLOAD], ""),
    resumed_run_gets_the_earlier_run=([], INHERITED, None, [INHERITED], ""),
    retry_tries_the_best_first=([TORN, GOOD], INHERITED, None, [GOOD, INHERITED, TORN], ""),
    torn_first_save_gives_way_to_the_upload=([TORN], (), None, [UPLOAD], "starts from its upload"),
    torn_first_save_is_replaced_at_a_restart=([TORN], (), on_node(TORN), [UPLOAD], "starts from its upload"),
    restart_keeps_the_best_files=([GOOD], (), on_node(GOOD), [], ""),
    restart_replaces_worse_files=([TORN, GOOD], (), on_node(TORN), [GOOD, TORN], ""),
    restart_without_own_generations_keeps_its_files=([], INHERITED, on_node(TORN), [], ""),
    unstored_files_are_replaced_with_a_note=([GOOD], (), on_node(GOOD, is_stored=False), [GOOD], "replaces the node's"),
)
def test_plan(own, inherited, files, candidates, note):
    plan = restore_plan.plan_restore(own, inherited, files, has_artifacts=False)
    assert list(plan.candidates) == candidates
    assert note in plan.note and bool(plan.note) == bool(note)
    assert plan.starts_over == (own == [TORN])


def test_plan_of_a_task_with_artifacts_never_starts_over():
    assert restore_plan.plan_restore([TORN], (), None, has_artifacts=True) == ([TORN], False, "")


@cases(
    "stored, own, version_in_note",
    nothing_stored=([], [], None),
    same_work=([("s", "new"), ("s", "alias")], [0, 1], None),
    other_slot=([("other", "new")], [], None),
    other_work_is_named=([("other", "old"), ("s", "old"), ("s", "older")], [], 1),
    revert_gets_its_earlier_files=([("s", "old"), ("s", "new")], [1], None),
)
def test_own_generations(stored, own, version_in_note):
    generations = [generation(at, slot=slot, work=work, job_version=at) for at, (slot, work) in enumerate(stored)]
    found, note = restore_plan.own_generations(generations, "s", {"new", "alias"})
    assert found == [generations[at] for at in own]
    assert f"of version {version_in_note}," in note if version_in_note else not note
