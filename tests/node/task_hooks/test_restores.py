"""Which files a task gets at its first start, at a restart on its node, and in a later attempt."""

import os
from contextlib import nullcontext

import pytest

from orch.common.run_data.remote import Remote
from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.lineage import Lineage
from orch.core.run_data.manifest import PACKED_BYTES, FileRole
from orch.core.run_data.protocol import JobData
from orch.core.run_data.saves import GoodFiles
from orch.core.run_data.tracker import topic_of
from orch.model.errors import DataLost, NotFound, Unavailable
from orch.model.run_data.generations import resume_records
from orch.node.run_data.tasks import baseline, restore
from orch.node.run_data.tasks.declared import state_file, works_of
from orch.node.state.context import SetupFailed
from tests.node.task_hooks.runs import CHECKPOINT, before_each_call, record_sharing
from tests.support.cases import cases


def test_the_next_attempt_gets_the_upload_with_the_last_save_on_top(runs):
    task = runs.start(CHECKPOINT, {"main.py": "code", "c/model": "uploaded", "c/deleted": "uploaded"})
    (task.code / "c/deleted").unlink()
    task.save({"c/model": "saved"})
    task.write({"c/model": "lost with the node"})
    (task,) = runs.replace(task)
    assert task.files() == {"main.py": "code", "c/model": "saved"}
    assert task.messages() == ["Restored the checkpoint and outputs of the previous attempt"]
    task.poll(after=61)
    assert len(runs.saves()) == 1


def test_an_absolute_link_leads_into_the_directory_of_the_next_attempt(runs):
    task = runs.start()
    (task.code / "c/latest").symlink_to(task.code / "c/model")
    task.save({"c/model": "1"})
    (task,) = runs.replace(task)
    assert (task.code / "c/latest").readlink() == task.code / "c/model"


def test_suspect_files_get_one_chance_and_then_the_task_goes_back(runs):
    task = runs.start(CHECKPOINT, {"main.py": "code"})
    task.save({"c/model": "good"})
    task.write({"c/model": "half", "c/draft/part": "half", "main.py": "edited"})
    task.exit(1)
    assert task.start().files()["c/model"] == "half"
    task.exit(1)
    assert task.start().files() == {"c/model": "good", "main.py": "edited"}
    assert "the next start failed without a new save" in task.stderr()
    task.save({"c/model": "better"})
    assert [(part.restarts, bool(part.suspicion)) for part in runs.parts()] == [
        (0, False),
        (0, True),
        (1, True),
        (2, False),
    ]


@pytest.mark.parametrize("has_new_agent", [False, True])
def test_a_new_save_ends_the_suspicion(runs, has_new_agent):
    task = runs.start()
    task.save({"c/model": "good"})
    task.write({"c/model": "half"})
    task.exit(1)
    if has_new_agent:
        task.restart_agent()
    task.start().save({"c/settings": "1"})
    task.save({"c/model": "next"})
    assert [bool(part.suspicion) for part in runs.parts()] == [False, True, True, False]


def test_a_save_just_before_a_clean_exit_ends_the_suspicion_too(runs):
    task = runs.start()
    task.write({"c/model": "half"})
    task.exit(1)
    (task,) = runs.replace(task)
    assert "Warning: the restored checkpoint is suspect" in task.stderr()
    task.write({"c/model": "next"})
    task.exit()
    assert runs.parts()[-1].suspicion == ""


@cases("is_restart", restart=True, next_attempt=False)
def test_after_a_cut_off_first_save_the_upload_is_the_start_of_the(runs, is_restart):
    task = runs.start(CHECKPOINT, {"c/model": "uploaded"})
    task.write({"c/other": "1", "c/model": "half"})
    task.exit(signal=9)
    task = task.start() if is_restart else runs.replace(task)[0]
    assert task.files() == {"c/model": "uploaded"}
    assert "starts from its upload" in task.stderr()


@cases("limit", stored_exit=0, exit_beyond_the_limit=7000)
def test_a_restart_gets_the_declared_save_after_a(runs, limit):
    runs.limit(limit)
    task = runs.start()
    task.write({"c/model": "x" * 5000})
    task.declare()
    task.poll()
    task.write({"c/model": "y" * 5000, "c/other": "1"})
    task.exit(1)
    assert task.start().files() == {"c/model": "x" * 5000}
    assert "has not declared these files complete" in task.stderr()


def test_a_system_job_restarts_without_going_back(runs):
    task = runs.start()
    task.save({"c/model": "good"})
    task.write({"c/model": "half"})
    task.exit(signal=9)
    task.alloc.job = task.alloc.job.model_copy(update={"type": "system"})
    assert task.start().files() == {"c/model": "half"}


def test_a_restart_keeps_the_files_without_asking_the_servers(runs):
    task = runs.start(CHECKPOINT, {"main.py": "code"})
    task.write({"main.py": "edited", "c/model": "1"})
    task.exit(1)
    runs.fail_requests(AssertionError("no request is needed"))
    task.restart_agent()
    assert task.start().files() == {"main.py": "edited", "c/model": "1"}


@cases(
    "is_exit_stored, job_type, expected",
    stored_exit=(True, "batch", {"main.py": "code", "c/model": "saved"}),
    exit_that_the_store_lacks=(False, "batch", {"main.py": "code", "c/model": "on the node"}),
    system_job=(True, "system", {"main.py": "", "c/model": "on the node"}),
)
def test_what_is_written_again_after_a_reboot(runs, is_exit_stored, job_type, expected):
    task = runs.start(CHECKPOINT, {"main.py": "code", "c/model": "uploaded"})
    task.save({"c/model": "saved"})
    if is_exit_stored:
        task.exit()
    task.write({"main.py": "", "c/model": "on the node"})
    task.alloc.job = task.alloc.job.model_copy(update={"type": job_type})
    task.restart_agent(has_rebooted=True)
    assert task.start().files() == expected


def test_a_python_task_without_run_data_learns_its_namespace(runs):
    runs.submit(None)
    (task,) = runs.place()
    assert task.start().context.namespace_index is None
    task.context.task = task.context.task.model_copy(update={"driver": "python"})
    expected = runs.world.cluster.read(lambda state: state.namespace(runs.namespace).create_index)
    assert (task.start().context.namespace_index, task.context.hook_env, task.watch) == (expected, {}, None)
    runs.fail_requests(AssertionError("a restart needs no request"))
    task.start()


@cases("lost, found", newest=({b"2"}, "1"), all=({b"1", b"2"}, None))
def test_lost_generations(runs, monkeypatch, lost, found):
    def get(remote, digest, get=Remote.get):
        if bytes(content := get(remote, digest)) in lost:
            raise DataLost("no server has the chunk")
        return content

    task = runs.start()
    task.save({"c/model": "1"})
    task.save({"c/model": "2"})
    monkeypatch.setattr(Remote, "get", get)
    if found:
        (task,) = runs.replace(task)
        assert (task.files(), "The newest checkpoint is lost" in task.stderr()) == ({"c/model": found}, True)
    else:
        with pytest.raises(SetupFailed, match="no server has the chunk") as failure:
            runs.replace(task)
        assert not failure.value.recoverable


def test_a_start_waits_for_the_previous_attempt_and_repeats_a_superseded_lookup(runs):
    runs.submit(CHECKPOINT, {"main.py": "code"})
    (task,) = runs.place()
    steps = [Unavailable("away"), NotFound("superseded"), JobData(is_final=False), JobData(is_final=False)]

    def respond(method):
        step = steps.pop(0) if method is protocol.DESCRIBE and steps else None
        if isinstance(step, Exception):
            raise step
        return step

    runs.before_request = respond
    assert task.start().files() == {"main.py": "code"}
    assert ["previous attempt is still stopping" in message for message in task.messages()] == [True]


def test_a_task_of_other_work_starts_without_the_checkpoint(runs):
    task = runs.start()
    task.save({"c/model": "1"})
    runs.submit(task={"Env": {"RATE": "2"}})
    (task,) = runs.replace(task)
    assert (task.files(), "without the checkpoint and outputs of version 0" in task.stderr()) == ({}, True)


def test_another_version_of_an_input_is_other_work(runs):
    works = []
    for number in "12":
        runs.put("images", {"file": number})
        runs.submit({**CHECKPOINT, "Inputs": [f"images@{number}:local/in"]})
        works.append(works_of(runs.place()[0].context))
    assert works[0] != works[1]


@pytest.mark.parametrize("fact", ["", "is changed", "is gone", "has another name", "has a writer", "has run"])
def test_a_large_file_of_the_predecessor_is_moved_unless_it(runs, fact):
    old = runs.start()
    old.save({"c/model": "1" * PACKED_BYTES})
    (task,) = runs.place_after(old)
    task.alloc.has_run = fact == "has run"
    with (old.code / "c/model").open("a" if fact == "has a writer" else "r") as original:
        if fact == "is changed":
            old.write({"c/model": "2" * PACKED_BYTES})
        elif fact == "is gone":
            (old.code / "c/model").unlink()
        elif fact == "has another name":
            (old.code / "other").hardlink_to(old.code / "c/model")
        is_whole = task.start().files() == {"c/model": "1" * PACKED_BYTES}
        is_moved = os.path.samestat(os.fstat(original.fileno()), (task.code / "c/model").stat())
    assert (is_whole, is_moved, (old.code / "c/model").exists()) == (True, not fact, fact not in ("", "is gone"))


def resume(runs, options, upload):
    with runs.remote() as earlier, runs.remote("next") as later:
        later.commit(*resume_records(earlier.describe().generations[0]))
    return runs.start(options, upload, name="next")


def test_a_resumed_run_gets_the_whole_checkpoint_at_its_own_path(runs):
    task = runs.start(CHECKPOINT, {"c/base": "1", "main.py": "code"})
    task.write({"c/model": "saved", "main.py": "edited"})
    task.exit()
    task = resume(runs, {"Checkpoint": "local/code/d"}, {"d/base": "2", "d/added": "1", "main.py": "code"})
    assert task.files() == {"d/model": "saved", "d/base": "1", "d/added": "1", "main.py": "code"}
    assert task.messages() == ["Restored the checkpoint and outputs of the earlier run"]
    task.exit()
    assert (runs.parts()[-1].repeats, runs.manifest(runs.committed[-1]).of(FileRole.UNDECLARED)) == ("", ())


def test_a_resume_that_would_restore_nothing_fails_for_good(runs):
    task = runs.start()
    task.save({"c/model": "1"})
    with pytest.raises(SetupFailed, match="stored nothing for this task") as failure:
        resume(runs, {"Outputs": ["local/code/out"]}, None)
    assert not failure.value.recoverable


@cases(
    "own_files, expected",
    all_files=(False, [["c/0", "c/1"]] * 2),
    own_files=(True, [["c/0"], ["c/1"]]),
)
def test_each_rank_restores(runs, own_files, expected):
    ranks = runs.start_gang(RestoreOwnFiles=own_files)
    for rank, task in enumerate(ranks):
        task.write({f"c/{rank}": "1"})
        task.exit()
    assert [sorted(task.files()) for task in runs.replace(*ranks)] == expected


@pytest.mark.parametrize("own_files", [False, True])
def test_ranks_that_wrote_one_path_each_get_their_own_version_in_all_later_attempts(runs, own_files):
    ranks = runs.start_gang(RestoreOwnFiles=own_files)
    for rank, task in enumerate(ranks):
        task.write({"c/state": str(rank)})
    for attempt in "ab":
        for rank, task in enumerate(ranks):
            task.write({f"c/step-{rank}": attempt})
            task.exit()
        ranks = runs.replace(*ranks)
        assert [task.files()["c/state"] for task in ranks] == ["0", "1"]
        assert "Warning" not in ranks[0].stderr()


def test_after_a_change_of_the_number_of_ranks_each_rank_gets_all_files(runs):
    ranks = runs.start_gang(RestoreOwnFiles=True)
    for rank, task in enumerate(ranks):
        task.write({f"c/{rank}": "1"})
        task.exit()
    runs.submit(group={"Count": 3}, Orch={"Nodes": 3, "RestoreOwnFiles": True})
    ranks = runs.replace(*ranks)
    assert [sorted(task.files()) for task in ranks] == [["c/0", "c/1"]] * 3
    assert "the number of ranks has changed from 2 to 3" in ranks[0].stderr()


def test_a_task_without_run_data_in_a_resumed_job_gets_only_the_upload(runs):
    runs.start().save({"c/model": "1"})
    assert resume(runs, None, {"main.py": "code"}).files() == {"main.py": "code"}


@cases("is_resume, mode", next_attempt=(False, 0o600), resumed_run=(True, 0o666))
def test_only_the_files_of_another_run_are_opened_to_the_unknown_user_of_a_container(runs, is_resume, mode):
    runs.driver.has_own_root = True
    task = runs.start()
    (task.code / "c/model").touch(0o600)
    task.save({"c/model": "1"})
    task = resume(runs, CHECKPOINT, None) if is_resume else runs.replace(task)[0]
    assert (task.code / "c/model").stat().st_mode & 0o777 == mode


def test_a_link_that_a_container_has_made_is_redirected_for_a_task_of_the_host(runs):
    runs.driver.has_own_root = True
    task = runs.start()
    (task.code / "c/latest").symlink_to("/local/code/c/model")
    task.save({"c/model": "1"})
    runs.driver.has_own_root = False
    (task,) = runs.replace(task)
    assert (task.code / "c/latest").readlink() == task.code / "c/model"


def test_a_task_with_artifacts_does_not_start_over(runs):
    task = runs.start(CHECKPOINT, {"c/model": "uploaded"}, task={"Artifacts": [{"GetterSource": "http://127.0.0.1/a"}]})
    task.write({"c/artifact": "1", "c/model": "half"})
    task.exit(signal=9)
    assert task.start().files() == {"c/artifact": "1", "c/model": "half"}


def test_after_going_back_the_restored_files_are_no_change_and_an_edit_is_still_an_edit(runs):
    task = runs.start(CHECKPOINT, {"main.py": "code"})
    task.save({"c/model": "good"})
    task.write({"c/model": "x", "main.py": "edited"})
    task.exit(signal=9)
    task.start().exit(1)
    last = runs.manifest(runs.committed[-1])
    assert (runs.saves()[-1], runs.parts()[-1].suspicion) == ({"c/model": "good"}, "")
    assert [(entry.path, bool(entry.uploaded_digest)) for entry in last.of(FileRole.UNDECLARED)] == [
        (b"local/code/main.py", True)
    ]


def test_a_later_attempt_that_fails_on_suspect_files_sends_the_next_attempt_back(runs):
    task = runs.start()
    task.save({"c/model": "good"})
    task.write({"c/model": "half"})
    task.exit(1)
    (task,) = runs.replace(task)
    task.exit(1)
    assert runs.replace(task)[0].files() == {"c/model": "good"}


def test_a_lost_manifest_leaves_the_generation_before_it(runs, monkeypatch):
    def lose_the_first():
        if errors:
            raise errors.pop()

    task, errors = runs.start(), [DataLost("no server has the manifest")]
    task.save({"c/model": "1"})
    task.save({"c/model": "2"})
    before_each_call(monkeypatch, restore, "read_ranks", lose_the_first)
    assert runs.replace(task)[0].files() == {"c/model": "1"}


@cases("failures, starts", all_lookups_but_one=(restore.MAX_LOOKUPS - 1, True), all=(restore.MAX_LOOKUPS, False))
def test_superseded_lookups(runs, failures, starts):
    def supersede(_):
        if errors:
            raise errors.pop()

    runs.submit(CHECKPOINT, {"main.py": "code"})
    (task,), errors = runs.place(), [NotFound("superseded")] * failures
    runs.before_request = supersede
    with nullcontext() if starts else pytest.raises(SetupFailed, match="superseded"):
        task.start()
    assert task.files() == ({"main.py": "code"} if starts else {})


def test_an_upload_with_too_many_implied_directories_fails_for_good(runs, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.tree.IMPLIED_BYTES", 0)
    with pytest.raises(SetupFailed, match="too many directories") as failure:
        runs.start(CHECKPOINT, {"a/b/c/d/e": "1"})
    assert not failure.value.recoverable


def test_the_first_start_of_a_system_job_waits_for_its_upload(runs):
    runs.submit(CHECKPOINT, {"main.py": "code"})
    (task,) = runs.place()
    task.alloc.job = task.alloc.job.model_copy(update={"type": "system"})
    assert task.start().files() == {"main.py": "code"}


def test_other_nodes_get_the_upload_also_from_the_cache_and_the_checkpoint_from_its_files(runs, monkeypatch):
    old = runs.start(CHECKPOINT, {"main.py": "code"})
    old.save({"c/model": "saved"})
    (task,) = runs.place_after(old)
    offered = record_sharing(task, monkeypatch)
    (task.start().code / "main.py").unlink()
    with runs.remote() as remote:
        data = remote.describe()
    found = {topic: [tree.read(digest_of(text)) for text in (b"code", b"saved")] for topic, tree in offered}
    assert found == {topic_of([data.input]): [b"code", None], topic_of(data.generations[0]): [None, b"saved"]}


@pytest.mark.parametrize("damage", [b"", b"\xc1", None])
def test_a_damaged_or_unwritable_state_file_counts_as_unknown(runs, damage):
    context = runs.start().context
    for name in (baseline.LINEAGE, baseline.GOOD_FILES):
        path = state_file(context, name)
        path.mkdir() if damage is None else path.write_bytes(damage)
    if damage is None:
        baseline.save_lineage(context, Lineage(base="new"))
        baseline.save_good_files(context, GoodFiles({}))
    loaded = [load(context) for load in (baseline.load_lineage, baseline.load_good_files)]
    assert loaded == [Lineage(), None]


def test_a_new_baseline_replaces_the_good_files(runs):
    task = runs.start()
    task.save({"c/model": "1"})
    assert b"local/code/c/model" in baseline.load_good_files(task.context).listing
    baseline.save_baseline(task.context, baseline.load_baseline(task.context))
    assert baseline.load_good_files(task.context) is None
