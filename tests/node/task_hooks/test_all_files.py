"""A run that declares no outputs keeps all that it writes, and succeeds only then."""

import pytest

from orch.core.lifecycle.restart import ExitResult
from orch.core.run_data.manifest import LEFT_ON_NODE, FileRole, Role
from orch.model.run_data.generations import by_slot
from orch.node.run_data.host.scanner import Cursor
from tests.node.task_hooks.runs import CHECKPOINT, OUTPUT, text_files
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.manifests import paths_in
from tests.support.store_world import noise

UPLOAD = {"main.py": "uploaded"}
LARGE = noise(9000).hex()


def stored(runs, role=Role.OUTPUTS):
    record = [record for record in runs.committed if record.part][-1]
    manifest = runs.manifest(record)
    return runs.files_of([*manifest.written(role), *manifest.left_alone(role)])


@cases(
    "options, block",
    a_script=(CHECKPOINT, run_blocks.script()),
    a_shell=(CHECKPOINT, run_blocks.shell()),
    a_function=(CHECKPOINT, run_blocks.function(1)),
    a_map_with_reuse=(None, run_blocks.function(9)),
    a_kept_worker=(None, run_blocks.kept_worker()),
)
def test_all_new_and_changed_files_are_the_outputs_of(runs, options, block):
    task = runs.start(options, {**UPLOAD, "same.py": "uploaded"}, Orch=block)
    task.write({"main.py": "edited", "runs/model": "1", "../home/score": "2", "../home/.netrc": "login"})
    assert task.exit() == ExitResult()
    assert stored(runs) == {"main.py": "edited", "runs/model": "1", "local/home/score": "2"}


def test_the_number_of_files_has_no_limit(runs):
    task = runs.start(CHECKPOINT, UPLOAD)
    for number in range(10_001):
        (task.code / str(number)).touch()
    assert task.exit() == ExitResult()
    assert len(runs.manifest(runs.committed[-1]).written(Role.OUTPUTS)) == 10_001


def test_a_run_that_only_publishes_keeps_its_other_files_as_outputs(runs):
    task = runs.start({"Publish": ["model:local/code/model"]}, UPLOAD)
    task.write({"model/weights": "1", "plot": "2"})
    assert (task.exit(), stored(runs)) == (ExitResult(), {"model/weights": "1", "plot": "2"})


def test_at_the_limit_the_files_wait_on_the_node_until_there_is_room(runs):
    def raise_limit(_):
        if any("max_stored_bytes" in text for text in task.messages()):
            runs.limit(0)

    task = runs.start(CHECKPOINT, UPLOAD)
    task.write({"model": LARGE})
    runs.limit(5000)
    runs.before_request = raise_limit
    assert (task.exit(), stored(runs)) == (ExitResult(), {"model": LARGE})
    assert task.messages()[-1] == "The checkpoint and outputs are stored"


def test_a_task_that_must_leave_at_the_limit_stores_what_fits_and_does_not_succeed(runs):
    task = runs.start(CHECKPOINT, UPLOAD)
    task.write({"model": LARGE, "plot": "1", "c/step": "2"})
    runs.limit(5000)
    task.alloc.cancellation.set()
    assert task.exit().error.startswith("Cannot store all outputs: the store lacks model.")
    assert (stored(runs), stored(runs, Role.CHECKPOINT)) == ({"plot": "1"}, {"c/step": "2"})


@cases("options, succeeds", without_declared_outputs=({}, False), with_declared_outputs=(OUTPUT, True))
def test_an_unreadable_file_is_named_and_costs_no_other_file(runs, monkeypatch, options, succeeds):
    """The tests may run as root, who can read any file."""

    def descriptor(cursor, path, *flags):
        if path.endswith(b"closed"):
            raise PermissionError
        return original(cursor, path, *flags)

    task = runs.start(CHECKPOINT | options, UPLOAD)
    task.write({"closed": "1", "plot": "2", "out": "3"})
    original = Cursor.descriptor
    monkeypatch.setattr(Cursor, "descriptor", descriptor)
    assert task.exit().is_successful == succeeds
    assert stored(runs) | stored(runs, Role.CHANGES) == {"plot": "2", "out": "3"}
    assert "the store lacks closed" in task.stderr()


def test_with_declared_outputs_the_other_files_are_kept_where_they_fit(runs):
    task = runs.start(OUTPUT, UPLOAD)
    task.write({"model": LARGE, "plot": "1", "out": "2"})
    runs.limit(5000)
    assert (task.exit(), stored(runs), stored(runs, Role.CHANGES)) == (ExitResult(), {"out": "2"}, {"plot": "1"})
    assert paths_in(runs.manifest(runs.committed[-1]), *LEFT_ON_NODE) == (b"local/code/model",)


def test_an_attempt_that_continues_from_a_checkpoint_finds_the_earlier_outputs(runs):
    task = runs.start(CHECKPOINT, UPLOAD)
    task.write({"c/step": "1", "epoch-1": "1", "old": "1", "main.py": "edited", "../home/log": "1"})
    task.exit(was_stopped=True)
    (lost,) = runs.replace(task)
    lost.save({"c/step": "2"})
    (task,) = runs.replace(lost)
    assert task.files() == {"c/step": "2", "epoch-1": "1", "old": "1", "main.py": "edited"}
    (task.code / "old").unlink()
    task.write({"epoch-2": "2"})
    task.exit()
    assert stored(runs) == {"epoch-1": "1", "epoch-2": "2", "main.py": "edited", "local/home/log": "1"}


def test_a_restart_without_a_checkpoint_finds_only_the_hidden_files_of_its_home(runs):
    task = runs.start(CHECKPOINT, UPLOAD)
    task.write({"../home/runs/rows": "50", "../home/.cache/model": "1"})
    task.exit(1)
    assert stored(runs) == {"local/home/runs/rows": "50"}
    assert text_files(task.start().code / "../home") == {".cache/model": "1"}


@pytest.mark.parametrize("is_same", [True, False])
def test_ranks_must_not_write_different_contents_to_one_path(runs, is_same):
    first, second = runs.start_gang(CHECKPOINT, UPLOAD)
    first.write({"result": "0"})
    second.write({"result": "0" if is_same else "1"})
    assert first.exit() == ExitResult()
    assert ("different contents to result" in second.exit().error) != is_same


def test_each_rank_continues_with_its_own_outputs(runs):
    tasks = runs.start_gang(CHECKPOINT, UPLOAD)
    for rank, task in enumerate(tasks):
        task.write({"c/step": "1", f"log-{rank}": "1"})
        task.exit()
    assert [task.files().keys() - {"c/step", "main.py"} for task in runs.replace(*tasks)] == [{"log-0"}, {"log-1"}]


def test_the_files_of_a_worker_outlast_its_restart_and_its_replacement(runs):
    task = runs.start(None, UPLOAD, Orch=run_blocks.function(9))
    for name in ("first", "second"):
        task.write({name: "1"})
        task.exit(1)
        task.start()
    (task,) = runs.replace(task)
    task.write({"third": "1"})
    task.exit()
    with runs.remote() as remote:
        newest = [generations[0][0] for generations in by_slot(remote.describe().generations)]
    assert {name for record in newest for name in runs.files_of(runs.manifest(record).of(FileRole.UNDECLARED))} == {
        "first",
        "second",
        "third",
    }
