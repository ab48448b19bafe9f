"""What the node stores and restores for a worker's items, with real files and a store in memory."""

import json
import os
import socket
import sys
import threading
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from orch.common.run_data.transfer import Sender, read_manifest
from orch.core.lifecycle.restart import ExitResult
from orch.core.run_data.items import Item
from orch.core.run_data.manifest import Kind, Manifest
from orch.core.run_data.protocol import JobData
from orch.model.errors import BadRequest
from orch.model.jobs.job import Job
from orch.node.fs.confined import Confined
from orch.node.run_data.tasks import item_data
from orch.node.run_data.tasks.item_data import ItemData
from orch.node.run_data.tasks.snapshot import FileChanged
from orch.node.task_hooks import items
from orch.node.task_hooks.items import ItemsHook
from tests.support import run_blocks
from tests.support.memory_store import Memory

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
CHECKPOINT = "local/code/ckpt"


class Node(Memory):
    """The hook of one worker, whose upload has `ckpt/base` and `out/old`. Also the hook's `Remote`."""

    def __init__(self, root):
        self.root = root
        self.code = root / "local/code"
        self.records = []
        self.told = []
        self.write({"ckpt/base": "uploaded", "out/old": "uploaded"})
        (root / "local/items").mkdir()
        alloc = SimpleNamespace(id="worker", namespace="default", job_id="job", create_index=1)
        job = Job.trusted({"Orch": run_blocks.array(9)})
        self.context = SimpleNamespace(
            alloc=SimpleNamespace(alloc=alloc, job=job, directories=SimpleNamespace(root=root)),
            shared=SimpleNamespace(uploads=SimpleNamespace(directory=lambda *_: root)),
            task=SimpleNamespace(config={}, driver="python", orch=None),
            name="main",
            directory=root,
            files=Confined(root, follow=False),
            has_own_root=True,
            is_isolated_process=True,
            user="",
            effective_user="",
            grants={},
        )
        data = ItemData(self.context, self)
        with Sender(self) as sender:
            entries = data._pack(sender, data._list([b"local/code"]))
            self.upload = sender.finish(Manifest.plain(entries), "input", "input")
        self.hook = ItemsHook(self.context)
        self.hook._notices = SimpleNamespace(tell=self.told.append, print=self.told.append, resolve=lambda _: None)
        transfer = SimpleNamespace(remote=self, begin=lambda *_: None, advance=lambda _: None)
        self.hook._storing = lambda *_, **__: nullcontext(transfer)
        self.hook._is_watching = True
        self.description = self.ask("describe", paths=[])

    def describe(self):
        generations = [(record,) for record in reversed(self.records) if record.kind == "generation"]
        return JobData(input=self.upload, generations=tuple(generations))

    def commit(self, record, alloc_id):
        self.records.append(record)

    def write(self, files):
        for name, text in files.items():
            (self.code / name).parent.mkdir(parents=True, exist_ok=True)
            (self.code / name).write_text(text)

    def mark(self, state, position=2):
        paths = json.dumps({"checkpoint": CHECKPOINT, "outputs": ["local/code/out"]})
        (self.root / "local/items/running").write_text(f"{state} {position} 7 0\n{paths}")

    def ask(self, action, **details):
        body = json.dumps({"action": action, "position": 2, "index": 7, "paths": [CHECKPOINT], **details}).encode()
        ours, theirs = socket.socketpair()
        with ours, theirs:
            ours.sendall(body)
            return json.loads(self.hook.respond(theirs, len(body), self))

    def stored(self):
        """The files of each record."""
        manifests = (read_manifest(self, record) for record in self.records)
        return [sorted(os.fsdecode(e.path) for e in manifest.entries if e.kind is Kind.FILE) for manifest in manifests]

    def checkpoint(self):
        return {path.name: path.read_text() for path in (self.code / "ckpt").iterdir()}


@pytest.fixture
def node(tmp_path, monkeypatch):
    monkeypatch.setattr(item_data, "CachedSource", lambda remote, *_: remote)
    made = Node(tmp_path)
    monkeypatch.setattr(items, "Transfer", lambda *_, **__: nullcontext(SimpleNamespace(remote=made)))
    return made


SAVED = ["local/checkpoint/item-7/base", "local/checkpoint/item-7/step"]


def test_the_description_has_the_uploaded_files_and_the_private_memory(node):
    assert node.description["uploaded"].keys() == {"local/code/ckpt/base", "local/code/out/old"}
    assert node.description["owns_shared_memory"] and node.description["ipc_namespace"]
    node.context.grants = {"volumes": SimpleNamespace(mounts=[SimpleNamespace(task_path="/dev/shm")])}
    assert not node.ask("describe", paths=[])["owns_shared_memory"]
    node.context.task.config = {"ipc_mode": "host"}
    node.context.grants = {}
    shared = node.ask("describe", paths=[])
    assert not shared["ipc_namespace"] and not shared["owns_shared_memory"]


@pytest.mark.parametrize(
    ("action", "paths", "error"),
    [
        ("format", [], "malformed"),
        ("store_outputs", [], "does not take 0 paths"),
        ("store_outputs", ["secrets"], "no path below local/"),
        ("store_outputs", ["local/gone"], "was deleted"),
    ],
)
def test_a_wrong_request_is_rejected_for_good(node, action, paths, error):
    with pytest.raises(BadRequest, match=error):
        node.ask(action, paths=paths)


def test_only_the_named_uploads_are_written_again(node):
    (node.code / "out/old").unlink()
    node.write({"ckpt/base": "edited"})
    node.ask("restore_upload", paths=["local/code/out/old"])
    assert ((node.code / "out/old").read_text(), node.checkpoint()) == ("uploaded", {"base": "edited"})


def test_a_spool_is_a_manifest_that_is_named_by_its_content(node):
    node.write({"spool/7/out/a": "1"})
    names = [node.ask("store_outputs", paths=["local/code/spool"]) for _ in range(2)]
    assert names == [record.name for record in node.records] and names[0] == names[1]
    assert node.stored()[0] == ["7/out/a"]


@pytest.mark.parametrize(
    ("is_optional", "has_stored", "stored"), [(False, False, [SAVED]), (True, False, []), (True, True, [SAVED])]
)
def test_an_optional_checkpoint_only_replaces_a_stored_save(node, is_optional, has_stored, stored):
    node.write({"ckpt/step": "1"})
    node.mark("R")
    if has_stored:
        node.hook._saves_of(Item(2, 7, CHECKPOINT.encode()))._as_stored(Manifest())
    node.ask("store_checkpoint", is_optional=is_optional)
    assert node.stored() == stored


@pytest.mark.parametrize(("state", "position"), [("-", 2), ("R", 3)])
def test_a_save_is_abandoned_when_its_item_no_longer_runs(node, state, position):
    saves = node.hook._saves_of(Item(2, 7, CHECKPOINT.encode()))
    node.mark(state, position)
    with pytest.raises(FileChanged):
        saves._as_stored(Manifest())
    assert not saves.has_stored


@pytest.mark.parametrize(
    ("state", "is_finished", "is_polled"), [("R", False, True), ("R", True, False), ("-", False, False)]
)
def test_only_a_running_item_is_polled(node, monkeypatch, state, is_finished, is_polled):
    monkeypatch.setattr(items.ItemSaves, "poll", lambda *_: -1.0)
    node.mark(state)
    if is_finished:
        node.ask("store_checkpoint")
    assert (node.hook._poll(threading.Event(), lambda: False) == -1.0) == is_polled


@pytest.mark.parametrize(("position", "found"), [(2, {"base": "uploaded", "step": "2"}), (3, {"other": "x"})])
def test_an_item_gets_exactly_its_own_newest_checkpoint(node, position, found):
    for step in "12":
        node.write({"ckpt/step": step})
        node.ask("store_checkpoint")
    for path in (node.code / "ckpt").iterdir():
        path.unlink()
    node.write({"ckpt/other": "x"})
    node.ask("restore_checkpoint", position=position)
    assert node.checkpoint() == found


def test_the_retry_of_a_short_item_stores_nothing_and_keeps_its_files(node):
    node.write({"ckpt/step": "1"})
    node.ask("retry_checkpoint", ending="failed")
    assert (node.stored(), node.checkpoint()["step"]) == ([], "1")


def test_a_retry_after_a_kill_during_the_first_save_starts_from_the_upload(node):
    node.hook._saves_of(Item(2, 7, CHECKPOINT.encode()))
    node.write({"ckpt/base": "half", "ckpt/step": "1"})
    node.ask("retry_checkpoint", ending="killed")
    assert (node.stored(), node.checkpoint()) == ([SAVED], {"base": "uploaded"})
    assert "Item 7 ended during a save" in node.told[0] and "starts from its upload" in node.told[1]


@pytest.mark.parametrize(
    ("state", "result", "was_stopped", "new_state", "is_stored"),
    [
        ("R", ExitResult(signal=9), False, "K", True),
        ("R", ExitResult(exit_code=143), True, "-", True),
        ("R", ExitResult(exit_code=1), False, "-", True),
        ("-", ExitResult(signal=9), False, "-", False),
    ],
)
def test_a_workers_exit_stores_the_running_item_and_a_kill_is_charged(
    node, state, result, was_stopped, new_state, is_stored
):
    node.write({"ckpt/step": "1", "out/a": "1"})
    node.mark(state)
    assert node.hook.exited(result, was_stopped=was_stopped).is_charged_to_item == (new_state == "K")
    assert (node.root / "local/items/running").read_text()[0] == new_state
    assert node.stored() == [["interrupted/7/out/a", *SAVED]] * is_stored


def test_an_interrupted_item_without_files_has_no_generation(node):
    (node.code / "ckpt/base").unlink()
    node.mark("R")
    node.hook.exited(ExitResult(signal=9), was_stopped=False)
    assert node.stored() == []
