"""What a worker gets through its sockets, and what the node stores of an item by itself."""

import json
import os
import socket
from contextlib import closing, nullcontext
from types import SimpleNamespace

import pytest

from orch.common.platform import handles
from orch.core.lifecycle.restart import ExitResult
from orch.core.run_data import protocol
from orch.core.run_data.item_manifests import changes_by_item
from orch.core.run_data.lineage import UNDECLARED
from orch.core.run_data.manifest import FileRole
from orch.model.errors import Unavailable
from orch.model.run_data.generations import id_of
from orch.model.run_data.stored import INPUT_NAME
from orch.model.values import SECOND
from orch.node.run_data.tasks.transfers import Notices
from orch.node.task_hooks import items
from orch.node.task_hooks.blobs import BlobsHook
from orch.node.task_hooks.items import ItemsHook
from orch.node.task_hooks.results import ResultsHook
from orch.task import node_api
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.manifests import paths_in
from tests.support.store_world import noise

ARRAY = run_blocks.array(9)
SAVED = "local/checkpoint/item-7/step"


@pytest.fixture
def start(runs):
    tasks = []

    def start(hook=ItemsHook, block=ARRAY, options=None, upload=()):
        tasks.append(runs.start(options, {"main.py": "code", **dict(upload)}, hook=hook, Orch=block))
        return tasks[-1]

    yield start
    for task in tasks:
        task.hook.close()


@pytest.fixture
def ask(monkeypatch):
    def ask(task, body):
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        with socket.socket(socket.AF_UNIX) as connection, monkeypatch.context() as patch:
            patch.chdir(task.context.directory)  # the whole path may be too long for a socket's address
            connection.connect(task.hook.SOCKET)
            connection.sendall(len(content).to_bytes(8) + content)
            return connection.recv(1 << 16).decode()

    return ask


def run_item(task, position=2):
    paths = json.dumps({"checkpoint": "local/code/c", "outputs": []})
    task.write({"../items/running": f"R {position} 7 0\n{paths}"})


@cases(
    "hook, block, listens",
    results_of_a_function=(ResultsHook, run_blocks.function(1), True),
    results_of_a_command=(ResultsHook, {}, False),
    blobs_of_a_script=(BlobsHook, run_blocks.script(), True),
    blobs_of_a_kept_worker=(BlobsHook, run_blocks.kept_worker(1000), True),
    blobs_of_an_array=(BlobsHook, ARRAY, False),
    items_of_an_array=(ItemsHook, ARRAY, True),
    items_of_a_single_call=(ItemsHook, run_blocks.function(1), False),
)
def test_only_a_worker_gets_a_socket(start, hook, block, listens):
    task = start(hook, block)
    has_items = listens and hook is ItemsHook
    assert (task.context.directory / hook.SOCKET).exists() == listens
    assert (bool(task.context.hook_env), task.requests.exists(), task.watch is not None) == (has_items,) * 3


def test_a_result_is_acknowledged_only_after_its_commit(runs, start, ask):
    task = start(ResultsHook)
    assert ask(task, b"value") == f"200 {runs.committed[0].name}"

    def fail_commit(method):
        if method is protocol.COMMIT:
            raise Unavailable("away")

    runs.before_request = fail_commit
    task.context.cancellation.set()
    assert ask(task, b"other") == f"{Unavailable.status} away"


def test_a_task_gets_the_blobs_of_its_job_up_to_the_first_that_is_missing(runs, start, monkeypatch):
    task = start(BlobsHook, run_blocks.script())
    blobs = {"inline": b"a", "empty": b"", "first": noise(9000), "second": noise(5000), "late": b"b"}
    for name, data in blobs.items():
        runs.world.do(runs.world.parts.server.run_data.write((runs.namespace, "run"), name, data))
    monkeypatch.setenv("NOMAD_SECRETS_DIR", str(task.context.directory / "secrets"))
    names = ["first", "inline", "empty", "second"]
    assert list(node_api.find_large([*names, "missing", "late"])) == [*map(blobs.get, names), None]
    assert list(node_api.find_large([INPUT_NAME])) == [None]


def free_room_after_a_wait(runs, task, size):
    """The limit goes once the task's status has said why the task waits."""
    runs.limit(size)

    def raise_limit(_):
        if any("max_stored_bytes" in text for text in task.messages()):
            runs.limit(0)

    runs.before_request = raise_limit


def test_a_result_waits_for_room(runs, start, ask):
    task = start(ResultsHook)
    free_room_after_a_wait(runs, task, 5000)
    assert ask(task, noise(9000)).startswith("200 ")
    assert task.messages()[-1] == "The worker has stored its results"


def test_stored_files_do_not_end_the_problem_of_a_result_that_still_waits(runs, start, ask):
    task = start(ResultsHook)
    runs.limit(5000)

    def store_files_and_raise_limit(_):
        if any("max_stored_bytes" in text for text in task.messages()):
            runs.before_request = lambda _: None
            Notices(task.context).resolve("The files are stored")
            runs.limit(0)

    runs.before_request = store_files_and_raise_limit
    assert ask(task, noise(9000)).startswith("200 ")
    assert "The files are stored" not in task.messages()
    assert task.messages()[-1] == "The worker has stored its results"


STORE = {"action": "store_outputs", "paths": ["local/spool"]}


def test_the_files_of_items_wait_for_room(runs, start, ask):
    task = start()
    task.write({"../spool/7/model": (model := noise(9000).hex())})
    free_room_after_a_wait(runs, task, 5000)
    assert ask(task, STORE).startswith("200 ")
    assert runs.files_of(runs.manifest(runs.committed[-1]).entries) == {"7/model": model}


def test_a_stopped_worker_at_the_limit_gets_no_rejection_that_would_fail_its_items(runs, start, ask):
    task = start()
    task.write({"../spool/7/model": noise(9000).hex()})
    runs.limit(5000)
    task.alloc.cancellation.set()
    assert ask(task, STORE).startswith(f"{Unavailable.status} ")


def test_the_other_files_of_items_are_kept_where_they_fit(runs, start, ask):
    task = start(block=run_blocks.array(9, Outputs=["out"]))
    task.write({"../spool/7/out/a": "1", "../spool/7/plot": "2", "../spool/7/model": noise(9000).hex()})
    runs.limit(5000)
    assert ask(task, STORE).startswith("200 ")
    manifest = runs.manifest(runs.committed[-1])
    assert (runs.files_of(manifest.entries), paths_in(manifest, FileRole.LEFT_NEW)) == (
        {"7/out/a": "1", "7/plot": "2"},
        (b"7/model",),
    )
    assert [entry.path for entry in changes_by_item(manifest, ["out"])[7]] == [b"plot"]


def test_an_interrupted_item_keeps_all_that_it_wrote(runs, start):
    task = start()
    mark = json.dumps({"checkpoint": "local/code/c", "outputs": [], "takes_all": True})
    task.write({"../items/running": f"R 2 7 0\n{mark}", "c/step": "1", "model": "2", "../home/log": "3"})
    task.exit(was_stopped=True)
    assert {SAVED: "1", "interrupted/7/model": "2", "interrupted/7/home/log": "3"}.items() <= runs.saves()[-1].items()


def test_a_worker_does_not_repeat_a_request_that_would_fail_again(runs, start, ask, monkeypatch):
    task = start()
    runs.before_request = lambda method: protocol.JobData() if method is protocol.DESCRIBE else None
    assert ask(task, {"action": "describe"}).startswith("400 the servers have no upload")
    monkeypatch.setattr(items, "MAX_REQUEST_BYTES", 1)
    assert ask(task, b"{}").startswith("400 the worker's request has more than")


def test_the_saves_of_each_running_item_go_to_its_own_slot(runs, start):
    task = start()
    for position in (2, 3):
        run_item(task, position)
        task.run(5)
        task.write({"c/step": str(position)})
        task.run(70)
    last = dict(zip((part.slot for part in runs.parts()), runs.saves(), strict=True))
    assert last == {"item-2": {SAVED: "2"}, "item-3": {SAVED: "3"}}


def test_only_a_running_item_can_declare_a_save(runs, start):
    task = start()
    task.declare("1")
    task.run(5)
    run_item(task)
    task.write({"c/step": "1"})
    task.declare("2")
    task.run(1)
    assert task.answers() == {"1": "skipped this call has no checkpoint", "2": "ok"}
    assert [part.origin for part in runs.parts()] == ["declared"]


def test_an_item_that_starts_and_declares_during_a_poll_keeps_its_save(runs, start, monkeypatch):
    task = start()
    read_mark = task.hook._running

    def read_mark_and_start_item():
        monkeypatch.setattr(task.hook, "_running", read_mark)
        idle = read_mark()
        run_item(task)
        task.write({"c/step": "1"})
        task.declare("1")
        return idle

    monkeypatch.setattr(task.hook, "_running", read_mark_and_start_item)
    task.run(15)
    assert task.answers() == {"1": "ok"}


@cases("is_open, signal", open_at_the_stop_signal=(True, 15), written_just_before_a_late_kill=(False, 9))
def test_the_next_attempt_passes_over_a_save_that_was(runs, start, ask, is_open, signal):
    task = start()
    run_item(task)
    task.write({"c/step": "whole"})
    task.run(12)
    task.write({"c/step": "x"})
    with (task.code / "c/step").open("a" if is_open else "r"):
        task.hook.stopping(0.5)
    runs.clock.now += 30
    task.exit(signal=signal, was_stopped=True)
    assert (
        ask(task, {"action": "restore_checkpoint", "position": 2, "index": 7, "paths": ["local/code/c"]}) == "200 null"
    )
    assert task.files()["c/step"] == "whole"
    assert "Item 7: The newest files are not restored" in task.stderr()


def test_a_stopped_worker_names_the_item_whose_files_it_cannot_store(runs, start):
    task = start()
    run_item(task)
    task.write({"c/step": "1"})
    task.alloc.cancellation.set()
    runs.fail_requests(Unavailable("away"))
    task.exit(1, was_stopped=True)
    assert task.messages()[-1] == "Cannot store the checkpoint and outputs of item 7: away"


@cases("is_shared", own_input=False, input_of_another_namespace=True)
def test_a_published_link_of_an_item_becomes_the_file_of_an(runs, start, ask, is_shared):
    def fail_lookup(method):
        if method is protocol.FIND_INPUTS:
            raise Unavailable("away")

    owner = runs.new_namespace() if is_shared else runs.namespace
    data = runs.put("base", {"weights": "base"}, owner)
    if is_shared:
        data.share("base", runs.namespace)
    task = start(options={"Inputs": [f"{owner}/base:local/code/in"], "Publish": ["model:items/out"]})
    task.write({"../spool/7/out/own": "1"})
    (task.code / "../spool/7/out/linked").symlink_to("../in/weights")
    request = {"action": "store_outputs", "paths": ["local/spool"]}
    runs.before_request = fail_lookup
    assert ask(task, request) == f"{Unavailable.status} away"
    runs.before_request = lambda _: None
    assert ask(task, request).startswith("200 ")
    assert runs.files_of(runs.manifest(runs.committed[-1]).entries) == {"7/out/own": "1", "7/out/linked": "base"}


@pytest.fixture
def act(ask):
    def act(task, action, **details):
        request = {"action": f"{action}_checkpoint", "position": 2, "index": 7, "paths": ["local/code/c"], **details}
        assert ask(task, request) == "200 null"

    return act


def poll(task, after=0):
    task.runs.clock.now += after
    task.timers.fire(task.context.timer("item data"))


def with_save(task, text="whole"):
    """The task, whose running item has a stored save."""
    run_item(task)
    task.write({"c/step": text})
    poll(task, after=61)
    return task


def test_a_new_agent_serves_a_running_worker_and_keeps_its_declaration(runs, start, ask):
    task = start()
    run_item(task)
    task.write({"c/step": "1"})
    task.declare()
    task.hook.close()
    task.restart_agent(is_running=True)
    poll(task)
    assert (task.answers(), list(task.context.hook_env)) == ({"1": "ok"}, ["ORCH_SAVE_COMPLETE"])
    assert ask(task, {"action": "describe"}).startswith("200 ")


@pytest.mark.parametrize(
    "mark", ["", "R 2 7\n{}", "R 2 7 0\n{", 'R 2 7 0\n{"checkpoint": "secrets", "outputs": []}', None]
)
def test_without_a_valid_mark_a_kill_counts_against_the_worker_and_stores_nothing(runs, start, mark):
    task = start()
    task.write({"c/step": "1"} | ({} if mark is None else {"../items/running": mark}))
    task.hook.stopping(30)
    assert (task.hook.works_at_exit, task.exit(signal=9), runs.saves()) == (True, ExitResult(signal=9), [])


def test_a_kill_counts_against_the_worker_if_the_mark_cannot_be_written(runs, start):
    task = start()
    run_item(task)
    task.write({"c/step": "1"})
    runs.before_request = lambda _: (task.code / "../items/running").unlink(missing_ok=True)
    assert (task.exit(signal=9), runs.saves()) == (ExitResult(signal=9), [{SAVED: "1"}])


def test_uploaded_and_restored_files_are_no_save_of_an_item(runs, start, ask, act):
    task = start(upload={"c/base": "uploaded"})
    task.write({"c/base": "uploaded"})
    os.utime(task.code / "c/base", ns=(SECOND, SECOND))
    ask(task, {"action": "describe"})
    run_item(task)
    poll(task, after=61)
    assert runs.saves() == []
    task.write({"c/step": "1"})
    act(task, "store")
    (task,) = runs.replace(task)
    task.code.mkdir()
    with closing(task.hook):
        act(task, "restore")
        run_item(task)
        poll(task, after=61)
        act(task, "store")
    stored, repeat = runs.parts()
    assert (repeat.repeats, repeat.attempt) == (id_of(stored), task.alloc.alloc.create_index)


def test_a_restarted_worker_that_runs_a_finished_item_again_gets_its_saves_stored(runs, start, act):
    task = with_save(start())
    act(task, "store")
    task.exit(signal=9)
    with_save(task.start(), "again")
    assert (runs.saves()[-1], runs.parts()[-1].origin) == ({SAVED: "again"}, "running")
    task.exit(1)
    assert runs.parts()[-1].origin == "failure"


def test_a_retry_gets_suspect_files_once_and_then_goes_back(runs, start, act):
    task = with_save(start())
    task.write({"c/step": "half"})
    found = []
    for _ in range(2):
        act(task, "retry", ending="failed")
        found.append(task.files()["c/step"])
    assert found == ["half", "whole"]


def test_a_later_worker_knows_what_a_new_save_must_replace(runs, start, act):
    task = with_save(start())
    task.write({"c/step": "half"})
    act(task, "store", ending="failed")
    assert runs.parts()[-1].suspicion == "the task failed after it had changed c/step"
    act(task, "restore")
    act(task, "retry", ending="failed")
    assert task.files()["c/step"] == "whole"


def test_a_later_worker_knows_that_the_item_declares_its_saves(runs, start, act):
    task = start()
    task.declare()
    with_save(task).write({"c/step": "later"})
    act(task, "store")
    act(task, "restore")
    task.write({"c/step": "undeclared"})
    task.exit(1)
    assert runs.parts()[-1].suspicion == UNDECLARED


@cases(
    "has_new_agent, fields, suspicion",
    stop=(False, {"signal": 15, "was_stopped": True}, "the task was stopped after it had changed c/step"),
    kill_long_after_the_write=(False, {"signal": 9}, "the task failed after it had changed c/step"),
    kill_that_no_agent_has_seen=(True, {"signal": 9}, "the task failed after it had changed c/step"),
)
def test_the_files_of_an_item_after_a(runs, start, has_new_agent, fields, suspicion):
    task = with_save(start())
    task.write({"c/step": "x"})
    runs.clock.now += 30
    if has_new_agent:
        task.hook.close()
        task.restart_agent()
    task.exit(**fields)
    assert [(part.is_final, part.suspicion) for part in runs.parts()[1:]] == [(True, suspicion)]


def test_the_exit_of_a_worker_waits_through_an_outage(runs, start):
    task = start()
    run_item(task)
    task.write({"c/step": "1"})
    runs.fail_requests(Unavailable("away"), 700)
    task.exit(1)
    assert (runs.saves(), task.messages()[-1]) == ([{SAVED: "1"}], "The files of item 7 are stored")


def test_a_restore_keeps_the_directories_and_redirects_absolute_links(runs, start, act):
    old = start()
    old.write({"c/volume/step": "1"})
    (old.code / "c/volume").chmod(0o750)
    (old.code / "c/latest").symlink_to(old.code / "c/volume/step")
    act(old, "store")
    (task,) = runs.replace(old)
    task.write({"c/volume/other": "1"})
    with closing(task.hook), handles.Handle.directory(str(task.code / "c/volume")) as volume:
        act(task, "restore")
        assert (volume.names(), volume.stat().st_mode & 0o777) == (["step"], 0o750)
    assert (task.code / "c/latest").readlink() == task.code / "c/volume/step"


def test_the_open_database_of_an_item_is_copied_in_a_pause(runs, start, monkeypatch):
    pauses = []
    freezer = SimpleNamespace(
        is_frozen=True, frozen=lambda _: pauses.append(True) or nullcontext(runs.clock.now - 0.01)
    )
    monkeypatch.setattr("orch.node.run_data.tasks.polls.freezer_of", lambda *_: freezer)
    task = start()
    run_item(task)
    task.write({"c/step": "1"})
    with (task.code / "c/step").open("a"):
        poll(task)
        poll(task, after=61)
    assert (runs.saves(), pauses) == ([{SAVED: "1"}], [True])


def test_the_retry_of_a_short_item_needs_no_server(runs, start, act):
    task = start()
    task.write({"c/step": "1"})
    runs.fail_requests(Unavailable("away"))
    act(task, "retry", ending="failed")
    assert task.files() == {"c/step": "1"}


def test_a_mark_does_not_hinder_the_stop_of_a_task_that_is_no_worker(start):
    task = start(block={})
    run_item(task)
    task.hook.stopping(30)
    assert task.timers.pending == {}
