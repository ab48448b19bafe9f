"""What an attempt finds if the attempt before has left no checkpoint."""

import re

import pytest

from orch.core.run_data.manifest import FileRole
from orch.model.errors import Forbidden
from orch.model.run_data.generations import find_generation, resume_records
from tests.node.task_hooks.runs import CHECKPOINT, OUTPUT, text_files
from tests.support.cases import cases

UPLOAD = {"main.py": "code", "notes": "uploaded", "gone": "uploaded", "out/config": "{}"}
either_way = cases("is_restart", a_restart=True, the_next_attempt=False)


def again(runs, task, is_restart):
    return task.start() if is_restart else runs.replace(task)[0]


@either_way
@pytest.mark.parametrize("code", [0, 1])
def test_the_upload_is_the_start_and_the_earlier_files_are_stored_for(runs, is_restart, code):
    task = runs.start({**CHECKPOINT, **OUTPUT}, UPLOAD)
    written = {"out/rows": "50", "out/config": "changed", "notes": "edited", "new/deep/file": "new"}
    task.write(written)
    (task.code / "gone").unlink()
    task.exit(code)
    task = again(runs, task, is_restart)
    assert (task.files(), (task.code / "new").exists()) == (UPLOAD, False)
    (wanted,) = re.findall(r"starts from its upload\. `orch job outputs -generation (\w+) run`", task.stderr())
    task.write({"out/rows": "100"})
    assert task.exit().is_successful
    last = runs.manifest(runs.committed[-1])
    assert (runs.files_of((*last.entries, *last.of(FileRole.UNDECLARED))), last.of(FileRole.LEFT_CHANGED)) == (
        {"out/rows": "100"},
        (),
    )
    with runs.remote() as remote:
        (record,) = find_generation(remote.describe().generations, wanted, "run")
    assert runs.files_of(runs.manifest(record).stored_entries) == written


@either_way
def test_a_checkpoint_keeps_the_outputs_for(runs, is_restart):
    task = runs.start({**CHECKPOINT, **OUTPUT})
    task.save({"c/step": "50", "out/rows": "50"})
    task.exit(1)
    task = again(runs, task, is_restart)
    assert (task.files(), task.stderr()) == ({"c/step": "50", "out/rows": "50"}, "")


@either_way
def test_an_uploaded_checkpoint_is_no_progress_for(runs, is_restart):
    task = runs.start({**CHECKPOINT, **OUTPUT}, {"c/seed": "0"})
    task.write({"out/rows": "50"})
    task.exit(1)
    assert again(runs, task, is_restart).files() == {"c/seed": "0"}


@either_way
def test_a_save_that_was_deleted_just_before_a_failure_comes_back_for(runs, is_restart):
    task = runs.start({**CHECKPOINT, **OUTPUT})
    task.save({"c/step": "50", "out/rows": "50"})
    (task.code / "c/step").unlink()
    task.write({"out/rows": "60"})
    task.exit(1)
    assert again(runs, task, is_restart).files() == {"c/step": "50", "out/rows": "50"}


@either_way
def test_an_exit_without_files_replaces_the_earlier_files_after(runs, is_restart):
    task = runs.start(OUTPUT, {"out/config": "{}"})
    task.write({"out/rows": "50"})
    task.exit(1)
    again(runs, task, is_restart).exit()
    assert runs.saves() == [{"out/rows": "50"}, {}]


@either_way
def test_the_resumed_outputs_are_the_start_of(runs, is_restart):
    task = runs.start(OUTPUT)
    task.write({"out/rows": "50"})
    task.exit()
    with runs.remote() as earlier, runs.remote("next") as later:
        later.commit(*resume_records(earlier.describe().generations[0]))
    task = runs.start(OUTPUT, name="next")
    task.write({"out/rows": "75", "out/more": "1"})
    task.exit(1)
    task = again(runs, task, is_restart)
    assert (task.files(), "starts from the resumed run's files" in task.stderr()) == ({"out/rows": "50"}, True)


@pytest.mark.parametrize("has_rebooted", [False, True])
def test_files_that_the_store_lacks_are_set_aside(runs, has_rebooted):
    task = runs.start(OUTPUT, UPLOAD)
    task.write({"out/rows": "50", "notes": "edited"})
    if has_rebooted:
        task.restart_agent(has_rebooted=True)
    else:
        runs.fail_requests(Forbidden("rejected"))
        task.exit(1)
        runs.fail_requests(None, seconds=0)
    assert task.start().files() == UPLOAD
    assert text_files(task.context.directory / "earlier-attempts/1") == {"out/rows": "50", "notes": "edited"}
    assert "are in earlier-attempts/1/" in task.stderr()


def test_artifacts_inputs_and_volumes_stay(runs):
    runs.put("corpus", {"rows": "1"})
    mounts = [{"Volume": "v", "Destination": "/local/code/out/volume"}]
    task = {"Artifacts": [{"GetterSource": "http://127.0.0.1/a"}], "VolumeMounts": mounts}
    group = {"Volumes": {"v": {"Name": "v", "Type": "host", "Source": "v"}}}
    runs.submit(OUTPUT, task=task, group=group)
    (task,) = runs.place()
    task.write({"out/artifact": "1"})
    task.start().write({"out/rows": "50", "out/volume/data": "1"})
    task.exit(1)
    assert task.start().files() == {"out/artifact": "1", "out/volume/data": "1"}
    task = runs.start({**OUTPUT, "Inputs": ["corpus:local/code/in/data"]}, {}, name="reader")
    task.write({"in/data/rows": "1", "in/new": "1"})
    task.exit(1)
    assert task.start().files() == {"in/data/rows": "1"}


def test_an_attempt_after_a_lost_node_says_that_it_starts_over(runs):
    task = runs.start()
    assert task.stderr() == ""
    assert runs.replace(task)[0].stderr().endswith("no checkpoint, so the task starts from its upload\n")


def test_a_service_keeps_its_outputs(runs):
    task = runs.start(OUTPUT, Type="service")
    task.write({"out/log": "1"})
    task.exit(1)
    assert task.start().files() == runs.replace(task)[0].files() == {"out/log": "1"}
