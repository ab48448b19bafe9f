"""What the ranks of a gang, or the allocations of a group, publish together."""

import pytest

from orch.core.lifecycle.restart import ExitResult
from tests.node.task_hooks.runs import CHECKPOINT, OUTPUT
from tests.support.cases import cases
from tests.support.history import batch


def start_groups(runs, workers):
    """The ranks of two groups with a checkpoint, and between those the ranks that publish `model`."""
    groups = {"head": (1, CHECKPOINT), "g": (workers, {"Publish": ["model:local/code/model"]}), "tail": (1, CHECKPOINT)}
    documents = [
        batch("run", "true", task={"Orch": options}, group={"Name": name, "Count": count})["TaskGroups"][0]
        for name, (count, options) in groups.items()
    ]
    (plain,) = batch("run", "true", group={"Name": "without-run-data"})["TaskGroups"]
    documents[0]["Tasks"].append({**plain["Tasks"][0], "Name": "helper"})
    runs.submit(TaskGroups=[plain, *documents], Orch={"Gang": True})
    return [task.start() for task in runs.place()[1:]]


@pytest.mark.parametrize("workers", [1, 2])
def test_the_last_rank_of_the_group_fails_if_no_rank_has_written_data(runs, workers):
    _, *publishers, _ = start_groups(runs, workers)
    *earlier, last = (task.exit() for task in publishers)
    assert earlier == [ExitResult()] * (workers - 1)
    assert (last.cannot_publish, "wrote no data to model" in last.error) == (True, True)


@cases("have_others_exited", other_groups_that_still_run=False, other_groups_that_have_exited=True)
def test_the_last_rank_of_the_group_states_the_size_beside(runs, have_others_exited):
    head, first, second, tail = start_groups(runs, 2)
    for task in (head, tail) if have_others_exited else ():
        task.exit()
    for task, text in ((second, "2222"), (first, "1111")):
        task.write({"model/weights": "same", f"model/{text}": "x"})
        assert task.exit() == ExitResult()
    candidates = [record for record in runs.committed if record.kind == "input"]
    assert [record.file_bytes for record in candidates] == [5, 5, 6]


@cases(
    "options, job_options, path, fails",
    a_published_directory=({"Publish": ["model:local/code/out"]}, {}, "out/rows", True),
    a_published_directory_beside_an_output=({"Publish": ["a:local/code/a"], **OUTPUT}, {}, "a/rows", True),
    an_output=(OUTPUT, {}, "out/rows", True),
    a_checkpoint=({**CHECKPOINT, **OUTPUT}, {}, "c/state", True),
    a_checkpoint_of_each_rank=({**CHECKPOINT, **OUTPUT}, {"RestoreOwnFiles": True}, "c/state", False),
    an_output_that_is_the_checkpoint=({"Checkpoint": "local/code/out", **OUTPUT}, {}, "out/state", True),
    own_checkpoints=({"Checkpoint": "local/code/out", **OUTPUT}, {"RestoreOwnFiles": True}, "out/state", False),
)
def test_the_last_rank_fails_for_good_if_ranks_differ_in(runs, options, job_options, path, fails):
    results = []
    for rank, task in enumerate(runs.start_gang(options, **job_options)):
        task.write({path: str(rank), "out/same": "equal"})
        results.append(task.exit())
    first, last = results
    assert first == ExitResult()
    assert (f"different contents to {path}: " in last.error, last.cannot_publish) == (fails, fails)
    assert last.is_successful != fails


@cases("is_same", other_targets=False, the_same_file_by_each_ranks_absolute_path=True)
def test_ranks_differ_in_a_link_with(runs, is_same):
    tasks = runs.start_gang(OUTPUT)
    for rank, task in enumerate(tasks):
        task.write({f"out/{rank}": "weights"})
        (task.code / "out/best").symlink_to(task.code / "out/0" if is_same else str(rank))
    assert [task.exit().is_successful for task in tasks] == [True, is_same]


def start_group(runs, options):
    runs.submit(options, group={"Count": 2})
    return [task.start() for task in runs.place(is_gang=False)]


@cases(
    "options, path, fails",
    a_published_directory=({"Publish": ["model:local/code/out"]}, "out/rows", True),
    an_output=(OUTPUT, "out/rows", True),
    the_checkpoint_of_each=({"Checkpoint": "local/code/out/c", **OUTPUT}, "out/c/state", False),
)
def test_the_last_allocation_of_a_group_without_a_gang_fails_for_good_if_they_differ_in(runs, options, path, fails):
    results = []
    for index, task in enumerate(start_group(runs, options)):
        task.write({path: str(index), "out/same": "equal", f"out/{index}": "own"})
        results.append(task.exit())
    first, last = results
    assert first == ExitResult()
    assert (f"different contents to {path}: " in last.error, last.cannot_publish) == (fails, fails)


def test_the_files_of_a_failed_attempt_do_not_fail_another_allocation(runs):
    failing, other = start_group(runs, OUTPUT)
    failing.write({"out/vocabulary": "ha"})
    failing.exit(1)
    for task in (other, failing.start()):
        task.write({"out/vocabulary": "half and half"})
        assert task.exit() == ExitResult()
