"""What a worker gets through its sockets, and what the node stores of an item by itself."""

import json
import socket

import pytest

from orch.core.run_data import protocol
from orch.model.errors import Unavailable
from orch.model.runs.calls import ARRAY_KEY, CALLS_KEY
from orch.node.task_hooks import items
from orch.node.task_hooks.items import ItemsHook
from orch.node.task_hooks.results import ResultsHook
from tests.support.cases import cases

ARRAY = {CALLS_KEY: "9", ARRAY_KEY: "true"}
SAVED = "local/checkpoint/item-7/step"


@pytest.fixture
def start(runs):
    tasks = []

    def start(hook=ItemsHook, meta=ARRAY, options=None):
        tasks.append(runs.start(options, {"main.py": "code"}, hook=hook, Meta=meta))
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
    "hook, meta, listens",
    results_of_a_function=(ResultsHook, {CALLS_KEY: "1"}, True),
    results_of_a_command=(ResultsHook, {}, False),
    items_of_an_array=(ItemsHook, ARRAY, True),
    items_of_a_single_call=(ItemsHook, {CALLS_KEY: "1"}, False),
)
def test_only_a_worker_gets_a_socket(start, hook, meta, listens):
    task = start(hook, meta)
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
    assert ask(task, b"other") == f"{Unavailable.status} away"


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


def test_a_published_link_of_an_item_becomes_the_file_of_the_input(runs, start, ask):
    runs.put("base", {"weights": "base"})
    task = start(options={"Inputs": ["base:local/code/in"], "Publish": ["model:items/out"]})
    task.write({"../spool/7/out/own": "1"})
    (task.code / "../spool/7/out/linked").symlink_to("../in/weights")
    assert ask(task, {"action": "store_outputs", "paths": ["local/spool"]}).startswith("200 ")
    assert runs.files_of(runs.manifest(runs.committed[-1]).entries) == {"7/out/own": "1", "7/out/linked": "base"}
