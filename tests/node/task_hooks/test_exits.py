"""What the node stores when a task exits, and when the task fails because of its run data."""

import os

from msgspec.structs import replace

from orch.core.lifecycle.events import STORE_FAILURE
from orch.core.lifecycle.restart import ExitResult
from orch.core.run_data import protocol
from orch.core.run_data.manifest import LEFT_ON_NODE, FileRole
from orch.model.errors import BadRequest, ChunksMissing, Unavailable
from orch.model.run_data.stored import FINAL_NUMBER
from orch.node.run_data.tasks import publishing
from orch.node.run_data.tasks.storer import FINAL_TRIES
from orch.node.run_data.tasks.uploader import Uploader
from orch.node.task_hooks.run_data import ending_of, gives_up_storing
from tests.node.task_hooks.runs import CHECKPOINT, OUTPUT, before_each_call
from tests.support.cases import cases
from tests.support.manifests import paths_in
from tests.support.store_world import noise
from tests.support.thread_calls import calls_of

AWAY = Unavailable("the store is away")
PUBLISHED = {"Publish": ["model:local/code/model"]}


@cases(
    "result, is_watching, ending",
    exit_code=(ExitResult(exit_code=1), True, "failed"),
    code_below_the_signals=(ExitResult(exit_code=128), True, "failed"),
    code_above_the_signals=(ExitResult(exit_code=193), True, "failed"),
    signal=(ExitResult(signal=15), True, "signalled"),
    first_signal_in_a_shell=(ExitResult(exit_code=129), True, "signalled"),
    last_signal_in_a_shell=(ExitResult(exit_code=192), True, "signalled"),
    kill=(ExitResult(signal=9), True, "killed"),
    kill_in_a_shell=(ExitResult(exit_code=137), True, "killed"),
    error_of_the_driver=(ExitResult(error="lost"), True, "killed"),
    kill_without_an_agent=(ExitResult(signal=9), False, "unobserved"),
)
def test_ending(result, is_watching, ending):
    assert ending_of(result, is_watching=is_watching) == ending


@cases(
    "reason, fills_disk, limit",
    stop_that_the_servers_have_not_recorded=("", False, 10),
    requested_stop=("stopped", False, 10),
    drain=("drained", False, 600),
    eviction_for_disk_space=("disk pressure", True, 10),
)
def test_how_long_an_exited_task_waits_for_the_store_after_a(runs, reason, fills_disk, limit):
    task = runs.start()
    task.alloc.fills_disk = fills_disk
    if reason:
        task.alloc.alloc = replace(task.alloc.alloc, desired_status="stop", termination_reason=reason)
    assert not gives_up_storing(task.context, 10**6)
    task.alloc.cancellation.set()
    assert [gives_up_storing(task.context, seconds) for seconds in (limit - 0.1, limit)] == [False, True]


@cases(
    "fields, origin, suspicion",
    success=({}, "exit", ""),
    requeue_code=({"code": 75}, "exit", ""),
    requeue_code_of_a_signal=({"code": 143}, "failure", "the task failed after it had changed c/model"),
    failure=({"code": 1}, "failure", "the task failed after it had changed c/model"),
    stop=({"signal": 15, "was_stopped": True}, "failure", "the task was stopped after it had changed c/model"),
    kill_during_the_write=({"signal": 9}, "failure", "c/model may be incomplete"),
)
def test_the_last_generation_after_a(runs, fields, origin, suspicion):
    task = runs.start(Orch={"RequeueOnExitCodes": [75, 143]})
    task.save({"c/model": "1"})
    task.write({"c/model": "2"})
    assert not task.exit(**fields).error
    part = runs.parts()[-1]
    assert (runs.saves()[-1], part.is_final, part.origin, part.suspicion) == ({"c/model": "2"}, True, origin, suspicion)
    assert ("The task ended during a save" in task.stderr()) == part.is_torn == ("incomplete" in suspicion)
    assert task.timers.pending == {}


def test_a_file_that_was_open_at_the_stop_signal_and_stays_short_is_cut_off(runs):
    task = runs.start()
    task.save({"c/model": "whole"})
    task.write({"c/model": "x"})
    with (task.code / "c/model").open("a"):
        task.hook.stopping(30)
    task.exit(signal=15, was_stopped=True)
    assert runs.parts()[-1].suspicion == "c/model is incomplete"


def test_a_kill_that_the_agent_learns_of_late_is_judged_at_its_own_time(runs):
    task = runs.start()
    task.save({"c/model": "1"})
    task.write({"c/model": "2"})
    task.hook.stopping(0.5)
    runs.clock.now += 30
    task.exit(signal=9, was_stopped=True)
    assert runs.parts()[-1].suspicion == "c/model may be incomplete"


def test_a_later_agent_compares_the_files_with_the_last_good_generation(runs):
    task = runs.start()
    task.save({"c/model": "whole"})
    task.write({"c/model": "x"})
    runs.clock.now += 30
    task.restart_agent()
    task.exit(signal=9)
    assert runs.parts()[-1].suspicion == "c/model is incomplete"


@cases(
    "saves_at_stop, fields, has_answered",
    save_and_exit_code=(True, {"code": 143}, True),
    save_and_death_by_the_signal=(True, {"signal": 15}, False),
    exit_without_a_save=(False, {"code": 143}, False),
)
def test_whether_a_rank_has_answered_the_stop(runs, saves_at_stop, fields, has_answered):
    task, _ = runs.start_gang()
    task.write({"c/model": "1"})
    task.hook.stopping(30)
    task.write({"c/model": "2"} if saves_at_stop else {})
    task.exit(was_stopped=True, **fields)
    assert [(part.number, part.has_answered_stop) for part in runs.parts()] == [(FINAL_NUMBER, has_answered)]


def test_a_task_that_wrote_nothing_has_no_generation_unless_an_earlier_agent_may_have_stored_files(runs):
    runs.start().exit()
    assert runs.saves() == []
    task = runs.start(name="adopted")
    task.restart_agent(is_running=True)
    task.exit()
    assert runs.saves() == [{}]


def test_a_checkpoint_that_the_task_has_deleted_is_stored_as_empty(runs):
    task = runs.start()
    task.save({"c/model": "1"})
    (task.code / "c/model").unlink()
    task.exit()
    assert runs.saves() == [{"c/model": "1"}, {}]


@cases(
    "options, written, fields, error, cannot_publish",
    written_output=(OUTPUT, {"out": "new"}, {}, "", False),
    output_that_is_only_uploaded=(OUTPUT, {}, {}, "the task did not write its output out", False),
    stop_without_the_output=(OUTPUT, {}, {"was_stopped": True}, "", False),
    failure_without_the_output=(OUTPUT, {}, {"code": 1}, "", False),
    missing_published_path=(PUBLISHED, {}, {}, "the task did not write its output model", True),
    missing_output_beside_published_files=(
        *(OUTPUT | PUBLISHED, {"model/w": "1"}, {}),
        *("the task did not write its output out", False),
    ),
    published_path_without_data=(PUBLISHED, {"model/empty": ""}, {}, "cannot publish: the task wrote no data", True),
    failure_with_published_files=(PUBLISHED, {"model/w": "1"}, {"code": 1}, "", False),
    stop_with_published_files=(PUBLISHED, {"model/w": "1"}, {"was_stopped": True}, "", False),
)
def test_the_result_of_a(runs, options, written, fields, error, cannot_publish):
    task = runs.start(options, {"out": "uploaded"})
    task.write(written)
    result = task.exit(**fields)
    assert (result.error.partition(" to ")[0], result.cannot_publish) == (error, cannot_publish)
    assert {record.kind for record in runs.committed} <= {"generation"}


def test_of_a_gang_only_the_first_rank_must_have_the_outputs_and_uploads_count(runs):
    ranks = runs.start_gang({"Outputs": ["local/code/uploaded", "local/code/out"]}, {"uploaded": "1"})
    assert [task.exit().error for task in ranks] == ["the task did not write its output out", ""]


def test_only_the_first_rank_stores_the_uploads_in_an_output_directory(runs):
    for task in runs.start_gang(OUTPUT, {"out/uploaded": "1"}):
        task.exit()
    assert [runs.files_of(runs.manifest(record).of(FileRole.UNCHANGED)) for record in runs.committed] == [
        {"out/uploaded": "1"},
        {},
    ]


def test_published_files_become_a_candidate_and_are_no_part_of_a_download_of_the_outputs(runs):
    task = runs.start(OUTPUT | PUBLISHED)
    task.write({"out": "small", "model/weights": "large"})
    assert task.exit() == ExitResult()
    generation, candidate = map(runs.manifest, runs.committed)
    assert (generation.outputs, runs.files_of(candidate.entries)) == ((b"local/code/out",), {"weights": "large"})


def test_a_stop_during_publishing_leaves_room_for_another_attempt(runs):
    task = runs.start(PUBLISHED)
    task.write({"model/weights": "1"})
    task.alloc.cancellation.set()

    def fail_after_the_generation(_):
        if runs.committed:
            raise AWAY

    runs.before_request = fail_after_the_generation
    assert task.exit() == ExitResult(error="cannot publish: the store is away")


@cases("is_shared", own_input=False, input_of_another_namespace=True)
def test_a_published_link_becomes_the_files_of_an(runs, monkeypatch, is_shared):
    copies = calls_of(monkeypatch, publishing, "unpack")
    owner = runs.new_namespace() if is_shared else runs.namespace
    data = runs.put("base", {"sub/weights": "base", "other": "x"}, owner)
    if is_shared:
        data.share("base", runs.namespace)
    task = runs.start({**PUBLISHED, "Inputs": [f"{owner}/base:local/code/in"]})
    task.write({"model/own": "1"})
    (task.code / "model/linked").symlink_to("../in/sub")
    assert task.exit() == ExitResult()
    assert runs.files_of(runs.manifest(runs.committed[-1]).entries) == {"own": "1", "linked/weights": "base"}
    assert len(copies) == is_shared


def test_a_published_link_into_the_output_of_a_job_becomes_the_file_of_that_output(runs):
    producer = runs.start(OUTPUT, name="train")
    producer.write({"out/weights": "trained"})
    producer.exit()
    found = [protocol.InputFiles(records=tuple(runs.committed))]
    task = runs.start(PUBLISHED)
    options = task.context.task.orch.model_copy(update={"inputs": ("job:train@5:out:local/code/in",)})
    task.context.task = task.context.task.model_copy(update={"orch": options})
    runs.before_request = lambda method: found if method is protocol.FIND_INPUTS else None
    task.write({"model/own": "1"})
    (task.code / "model/linked").symlink_to("../in/weights")
    assert task.exit() == ExitResult()
    assert runs.files_of(runs.manifest(runs.committed[-1]).entries) == {"own": "1", "linked": "trained"}


def test_an_exit_waits_through_an_outage_unless_the_allocation_is_stopped(runs):
    task = runs.start(OUTPUT)
    task.write({"out": "1"})
    runs.fail_requests(AWAY, 700)
    assert (task.exit(), runs.saves()) == (ExitResult(), [{"out": "1"}])
    task.start().write({"out": "2"})
    runs.fail_requests(AWAY)
    task.alloc.cancellation.set()
    assert task.exit().error.startswith("Cannot store the checkpoint and outputs: the store is away")


@cases("failures, is_stored", all_tries_but_one=(FINAL_TRIES - 1, True), all_tries=(FINAL_TRIES, False))
def test_the_last_files_are_sent_again_if_the_store_lacks_chunks_in(runs, failures, is_stored):
    task = runs.start(OUTPUT)
    task.write({"out": "1"})
    errors = [ChunksMissing("lost")] * failures

    def lose_chunks(method):
        if method is protocol.COMMIT and errors:
            raise errors.pop()

    runs.before_request = lose_chunks
    assert (task.exit().is_successful, runs.saves()) == (is_stored, [{"out": "1"}] * is_stored)


@cases("has_save, code, waits", first_failure=(False, 1, True), later_failure=(True, 1, False), success=(True, 0, True))
def test_only_files_that_yield_to_an_earlier_save_do_not_wait_for_the_limit(runs, has_save, code, waits):
    task = runs.start()
    if has_save:
        task.save({"c/model": "1"})
    task.write({"c/model": "2"})
    runs.fail_requests(BadRequest("the limit"), 20)
    task.exit(code)
    assert (runs.saves()[-1] == {"c/model": "2"}) == waits


def test_a_job_without_an_upload_stores_only_its_declared_files(runs):
    task = runs.start(OUTPUT)
    task.write({"out": "1", "other": "1"})
    task.exit()
    assert undeclared_files(runs) == ({}, (), ())


def test_the_exit_sends_a_stored_file_again_whose_chunk_the_store_has_lost(runs):
    task = runs.start()
    before = set(runs.world.copies(1))
    task.save({"c/model": "x" * 5000})
    for path in set(runs.world.copies(1)) - before:
        path.unlink()
    task.exit()
    assert runs.saves()[-1] == {"c/model": "x" * 5000}


def test_after_a_reboot_a_successful_task_fails_but_may_run_again(runs):
    task = runs.start(CHECKPOINT | PUBLISHED)
    task.write({"c/step": "1", "model/weights": "1"})
    task.restart_agent(has_rebooted=True)
    result = task.exit()
    assert result.error.startswith("the host rebooted") and not result.cannot_publish
    assert [(record.kind, record.part.origin) for record in runs.committed] == [("generation", "failure")]


def undeclared_files(runs):
    manifest = runs.manifest(runs.committed[-1])
    return runs.files_of(manifest.of(FileRole.UNDECLARED)), *(paths_in(manifest, role) for role in LEFT_ON_NODE)


EDITED, NEW = (b"local/code/main.py",), (b"local/code/plot",)


@cases(
    "fills_disk, expected",
    a_usual_exit=(False, ({"main.py": "edited", "plot": "x" * (10 << 20)}, (), ())),
    an_eviction_for_disk_space=(True, ({"main.py": "edited"}, NEW, ())),
)
def test_what_is_stored_or_named_outside_the_outputs_after(runs, fills_disk, expected):
    upload = {"main.py": "uploaded", "same.py": "uploaded"}
    logs = {"LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1}}
    task = runs.start(OUTPUT, upload, task=logs, group={"EphemeralDisk": {"SizeMB": 10}})
    task.write({"main.py": "edited", "plot": "x" * (10 << 20), "out": "1"})
    task.alloc.fills_disk = fills_disk
    assert (task.exit(), runs.saves(), undeclared_files(runs)) == (ExitResult(), [{"out": "1"}], expected)


def test_an_edit_beyond_the_limit_does_not_cost_the_outputs(runs):
    task = runs.start(OUTPUT, {"main.py": "uploaded"})
    runs.limit(5000)
    task.write({"main.py": noise(5000).hex(), "out": "1"})
    assert (task.exit(), runs.saves(), undeclared_files(runs)) == (ExitResult(), [{"out": "1"}], ({}, (), EDITED))


def test_an_attempt_that_continues_finds_and_still_stores_the_files_that_no_output_names(runs):
    task = runs.start(CHECKPOINT | OUTPUT, {"main.py": "uploaded"})
    task.write({"main.py": "edited", "plot": "new", "c/model": "1"})
    task.exit()
    (task,) = runs.replace(task)
    assert task.files() == {"main.py": "edited", "plot": "new", "c/model": "1"}
    task.exit()
    assert undeclared_files(runs)[0] == {"main.py": "edited", "plot": "new"}


def test_outputs_edits_and_new_files_never_share_a_chunk(runs):
    task = runs.start(OUTPUT, {"main.py": "uploaded"})
    task.write({"main.py": "main.py", "plot": "plot", "out": "out"})
    task.exit()
    manifest = runs.manifest(runs.committed[-1])
    assert len({entry.chunks for entry in (*manifest.entries, *manifest.of(FileRole.UNDECLARED))}) == 3


def test_a_task_without_outputs_succeeds_although_its_checkpoint_cannot_be_stored(runs):
    task = runs.start()
    task.write({"c/model": "1"})
    task.alloc.cancellation.set()
    runs.fail_requests(AWAY)
    assert (task.exit(), task.events[-1].type) == (ExitResult(), STORE_FAILURE)


def test_a_published_path_that_a_reboot_may_have_lost_leaves_room_for_another_attempt(runs):
    task = runs.start(PUBLISHED)
    task.restart_agent(has_rebooted=True)
    assert task.exit() == ExitResult(error="the task did not write its output model")


def test_without_other_outputs_a_download_gets_the_published_files(runs):
    task = runs.start(PUBLISHED)
    task.write({"model/weights": "1"})
    task.exit()
    assert runs.manifest(runs.committed[0]).outputs == (b"local/code/model",)


def test_a_part_records_that_the_servers_have_stopped_its_allocation(runs):
    task = runs.start()
    task.save({"c/model": "1"})
    task.alloc.alloc = replace(task.alloc.alloc, desired_status="stop")
    task.alloc.job = task.alloc.job.model_copy(update={"version": 3})
    task.exit(was_stopped=True)
    assert [(part.is_stopped, part.job_version) for part in runs.parts()] == [(False, 0), (True, 3)]


def test_a_later_agent_keeps_the_judgement_of_the_agent_that_saw_the_kill(runs):
    task = runs.start()
    task.save({"c/model": "1"})
    task.write({"c/model": "2"})
    task.alloc.cancellation.set()
    runs.fail_requests(AWAY)
    task.exit(signal=9)
    runs.fail_requests(AWAY, 0)
    task.restart_agent()
    task.exit(signal=9)
    assert [(part.is_torn, part.suspicion) for part in runs.parts()[1:]] == [(True, "c/model may be incomplete")]


def test_suspect_files_are_no_measure_for_the_size_of_a_whole_save(runs):
    task = runs.start()
    task.save({"c/model": "whole"})
    task.write({"c/model": "x"})
    task.exit(1)
    task.start().write({"c/model": "xy"})
    task.exit(signal=9)
    assert runs.parts()[-1].suspicion == "c/model is incomplete"


def test_an_attempt_that_only_deletes_the_restored_checkpoint_stores_that(runs):
    task = runs.start()
    task.save({"c/model": "1"})
    (task,) = runs.replace(task)
    (task.code / "c/model").unlink()
    task.exit()
    assert runs.saves() == [{"c/model": "1"}, {}]


def test_a_new_file_alone_is_stored_but_the_files_of_an_input_are_not(runs):
    runs.put("base", {"weights": "1"})
    task = runs.start({**CHECKPOINT, "Inputs": ["base:local/code/in"]}, {"main.py": "uploaded"})
    task.write({"plot": "new", "in/weights": "1"})
    task.exit()
    assert undeclared_files(runs) == ({"plot": "new"}, (), ())


def test_a_process_that_outlives_the_task_and_keeps_writing_does_not_cost_the_outputs(runs, monkeypatch):
    def write():
        log = (task.code / "out/run.log").read_text()
        task.write({"plot": log, "out/run.log": log + "x"})

    task = runs.start(OUTPUT, {"main.py": "uploaded"})
    task.write({"main.py": "edited", "plot": "new", "out/run.log": "x"})
    before_each_call(monkeypatch, Uploader, "commit", write)
    assert (task.exit(), runs.saves()) == (ExitResult(), [{"out/run.log": "x" * FINAL_TRIES}])
    assert undeclared_files(runs) == ({"main.py": "edited"}, NEW, ())


def test_a_later_edit_replaces_the_edit_of_an_earlier_attempt(runs):
    task = runs.start(CHECKPOINT, {"main.py": "uploaded"})
    task.write({"main.py": "first"})
    task.exit()
    (task,) = runs.replace(task)
    task.write({"main.py": "later edit"})
    task.exit()
    assert [entry.size for entry in runs.manifest(runs.committed[-1]).of(FileRole.UNDECLARED)] == [len("later edit")]


def test_a_lost_edit_of_an_earlier_attempt_does_not_cost_the_last_generation(runs):
    task = runs.start(CHECKPOINT, {"main.py": "uploaded"})
    before = set(runs.world.copies(1))
    task.write({"main.py": "x" * 5000})
    task.exit()
    (task,) = runs.replace(task)
    for path in set(runs.world.copies(1)) - before:
        path.unlink()
    task.write({"c/model": "1"})
    task.exit()
    assert (runs.saves()[-1], runs.manifest(runs.committed[-1]).of(FileRole.UNDECLARED)) == ({"c/model": "1"}, ())


def test_a_lost_file_that_no_output_names_does_not_cost_the_checkpoint(runs):
    task = runs.start(CHECKPOINT | OUTPUT, {"main.py": "uploaded"})
    task.write({"main.py": "x" * 5000, "c/model": "1"})
    task.exit()
    (edit,) = runs.manifest(runs.committed[-1]).of(FileRole.UNDECLARED)
    for path in runs.world.copies(1):
        if edit.chunks.hex()[-16:] in path.name:
            path.unlink()
    (task,) = runs.replace(task)
    assert task.files() == {"main.py": "uploaded", "c/model": "1"}


def test_a_later_rank_does_not_store_the_upload_that_an_earlier_sdk_has_unpacked(runs):
    _, task = runs.start_gang()
    task.write({"../input.zip": "", "c/uploaded": "1", "c/own": "1"})
    for path in ("../input.zip", "c/uploaded"):
        os.utime(task.code / path, ns=(7, 7))
    task.exit()
    assert runs.saves() == [{"c/own": "1"}]
