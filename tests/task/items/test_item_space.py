"""What a worker resets between items, and what the worker tells its node. `test_items.py` has real items."""

import json
import os
import shutil
from pathlib import Path

import pytest

from orch.task.items import item_space, leftovers
from orch.task.items.item_space import ItemSpace
from orch.task.node_api import Rejected
from orch.task.packages.package_reset import RECORD
from orch.task.processes import kernel
from tests.support.cases import cases
from tests.support.projects import write
from tests.task.this_process import entries


class Node:
    """Responds to a worker's requests, and notes what the worker cleans up besides files."""

    def __init__(self, local):
        self.local = local
        self.description = {}
        self.requests = []
        self.rejected = ()
        self.cleanups = []

    def ask(self, action, **arguments):
        if action == "describe":
            return self.description
        self.requests.append({"action": action, "mark": mark(self.local)[0], **arguments})
        if action in self.rejected:
            raise Rejected("over the quota")
        if action == "restore_upload":
            write(self.local.parent, dict.fromkeys(arguments["paths"], "uploaded"))
        return None

    def segments(self, namespace):
        self.namespace = namespace
        return self

    def remove_all(self):
        self.cleanups.append("segments")


@pytest.fixture
def node(local, monkeypatch):
    """The test's process has other children and shares its memory, so neither is really cleaned up."""
    made = Node(local)
    (local / "home").mkdir()
    monkeypatch.setattr(item_space, "ask_node", made.ask)
    monkeypatch.setattr(item_space, "SHARED_MEMORY", str(local.parent / "shm"))
    monkeypatch.setattr(kernel, "adopt_orphans", lambda: made.cleanups.append("adoption"))
    monkeypatch.setattr(leftovers, "end_descendants", lambda: made.cleanups.append("processes"))
    monkeypatch.setattr(leftovers, "Segments", made.segments)
    return made


def mark(local):
    return (local / "items/running").read_text().splitlines()[0].split()


def finish(space, *, has_failed=False):
    """The names of the item's outputs."""
    taken = []
    space.finish(taken.append, has_failed=has_failed, was_killed=False)
    [outputs] = taken
    return sorted(outputs)


def run_item(space, root, files):
    space.begin(0, 0, has_checkpoint=False)
    write(root, files)
    return finish(space)


def test_processes_and_segments_end_after_each_attempt(node, local):
    node.description = {"ipc_namespace": "ipc:[1]"}
    space = ItemSpace(str(local))
    space.prepare_retry(was_killed=False)
    assert (finish(space), node.requests) == ([], [])
    assert (node.cleanups, node.namespace) == (["adoption", *["processes", "segments"] * 2], "ipc:[1]")


def test_the_mark_names_the_item_until_its_checkpoint_is_stored(node, local):
    space = ItemSpace(str(local), outputs=["out"], checkpoint="ckpt")
    paths = json.loads((local / "items/running").read_text().splitlines()[1])
    assert paths == {"checkpoint": "local/code/ckpt", "outputs": ["local/code/out"], "takes_all": True}
    assert os.environ["ORCH_CHECKPOINT_DIR"] == f"{local}/code/ckpt"
    space.begin(2, 70, has_checkpoint=True)
    assert mark(local) == ["R", "2", "70", "0"]
    write(local, {"code/ckpt/step": ""})
    finish(space)
    item = {"position": 2, "index": 70, "paths": ["local/code/ckpt"]}
    assert node.requests == [
        {"action": "restore_checkpoint", "mark": "-", **item},
        {"action": "store_checkpoint", "mark": "R", **item, "ending": "deliberate", "is_optional": False},
    ]
    assert mark(local)[0] == "-"
    node.requests.clear()
    run_item(space, local, {"code/other": ""})
    assert node.requests == [], "the next item has restored no checkpoint"


def test_a_failed_item_that_has_deleted_its_uploaded_checkpoint_stores_that_state(node, local):
    write(local, {"code/ckpt/step": ""})
    space = ItemSpace(str(local), checkpoint="ckpt")
    (local / "code/ckpt/step").unlink()
    write(local, {"code/notes": ""})
    finish(space, has_failed=True)
    assert [request["is_optional"] for request in node.requests] == [False]


def test_a_retry_goes_on_if_the_node_rejects_its_checkpoint(node, local, capsys):
    node.rejected = ["retry_checkpoint"]
    space = ItemSpace(str(local))
    space.begin(0, 7, has_checkpoint=False)
    write(local, {"items/checkpoint/step": ""})
    space.prepare_retry(was_killed=False)
    assert "the checkpoint of item 7 is not stored: over the quota" in capsys.readouterr().err


@cases("has_checkpoint", at_first=False, after_a_generation_without_a_save=True)
def test_a_retry_starts_over_even_if_the_node_rejects_the_failed_attempts_files(node, local, capsys, has_checkpoint):
    node.rejected = ["store_attempt"]
    space = ItemSpace(str(local))
    space.begin(0, 7, has_checkpoint=has_checkpoint)
    write(local, {"code/deep/rows": "", "code/.cache/x": ""})
    space.prepare_retry(was_killed=False)
    assert node.requests[-1]["files"] == ["local/code/deep/rows"] and not list((local / "code").iterdir())
    assert "a failed attempt of item 7 are not stored: over the quota" in capsys.readouterr().err


@cases("moves, left", writes_a_file=(False, ["earlier"]), moves_an_earlier_items_file=(True, ["own"]))
def test_with_reuse_a_retry_finds_what_earlier_items_left_if_its_failed_attempt(node, local, moves, left):
    space = ItemSpace(str(local), reuse=True)
    run_item(space, local, {"code/earlier": "result"})
    space.begin(1, 1, has_checkpoint=False)
    write(local, {"code/own": ""})
    if moves:
        (local / "code/earlier").replace(local / "code/own")
    space.prepare_retry(was_killed=False)
    assert {path.name: path.read_text() for path in (local / "code").iterdir()} == dict.fromkeys(left, "result")


@pytest.mark.parametrize(("state", "interrupted"), [(b"R", [3]), (b"K", [3]), (b"-", [])])
def test_only_the_marked_item_is_blamed_for_kills_of_its_worker(node, local, state, interrupted):
    write(local, {"items/running": (item_space.MARK % (state, 3, 30, 1)).decode()})
    space = ItemSpace(str(local))
    assert (space.interrupted, mark(local)[0]) == (interrupted, "-")
    assert [position for position in (3, 4) if space.reason_not_to_start(position, 0)] == interrupted
    assert space.reason_not_to_start(3, 1) == ""
    space.begin(4, 40, has_checkpoint=False)
    assert mark(local) == ["R", "4", "40", "0"]


@cases(
    "path, settings, is_kept",
    module=("local/lib/own/new", {}, False),
    file_above_the_upload=("local/results/new", {}, False),
    own_file=("local/.orch-starts", {}, True),
    file_with_a_similar_name=("local/.orchard", {}, False),
    temporary_file=("tmp/new", {}, False),
    own_shared_memory=("shm/new", {"owns_shared_memory": True}, False),
    shared_memory_of_others=("shm/new", {}, True),
    volume=("local/home/new", {"mounts": ["local/home"]}, True),
    directory_on_a_volume=("local/lib/own/new", {"mounts": ["local/lib"]}, True),
    task_on_a_mount=("local/code/new", {"mounts": ["local"]}, False),
)
def test_reset_of_a_file_in(node, local, monkeypatch, path, settings, is_kept):
    write(local.parent, {"local/lib/own/a": "", "shm/a": ""})
    node.description = settings
    mounts = {"/", *(f"{local.parent}/{name}" for name in settings.get("mounts", ()))}
    monkeypatch.setattr(kernel, "mount_points", lambda: mounts)
    run_item(ItemSpace(str(local)), local.parent, {path: ""})
    assert (local.parent / path).exists() == is_kept
    assert (local.parent / "tmp").is_dir()


def test_an_item_that_writes_nothing_makes_the_worker_list_nothing(node, local, monkeypatch):
    space = ItemSpace(str(local))
    monkeypatch.setattr(os, "listdir", None)
    assert run_item(space, local, {".orch/item-stdout": "printed"}) == []


def test_a_tmp_beside_a_directory_of_another_name_is_not_the_tasks(node, local):
    other = local.rename(local.with_name("other"))
    write(other.parent, {"tmp/a": ""})
    run_item(ItemSpace(str(other)), other.parent, {"tmp/new": ""})
    assert (other.parent / "tmp/new").exists()


def test_a_retry_finds_no_shared_memory(node, local):
    write(local.parent, {"shm/a": ""})
    node.description = {"owns_shared_memory": True}
    space = ItemSpace(str(local))
    write(local.parent, {"shm/new": ""})
    space.prepare_retry(was_killed=False)
    assert entries(local.parent / "shm") == ["a"]


def test_the_node_restores_only_unchanged_uploads_and_in_batches(node, local, monkeypatch):
    monkeypatch.setattr(item_space, "FETCHED_FILES", 2)
    names = [f"local/code/{name}" for name in "abcd"]
    write(local.parent, dict.fromkeys(names, "uploaded"))
    node.description = {"uploaded": {name: [8, (local.parent / name).stat().st_mtime_ns] for name in names}}
    write(local, {"code/d": "repaired before the first item"})
    run_item(ItemSpace(str(local)), local.parent, dict.fromkeys(names, "edited"))
    assert [len(request["paths"]) for request in node.requests] == [2, 1]
    assert [(local.parent / name).read_text() for name in names] == [
        *["uploaded"] * 3,
        "repaired before the first item",
    ]


def test_outputs_are_named_from_the_working_directory_even_after_its_replacement(node, local):
    write(local, {"code/train.py": ""})
    space = ItemSpace(str(local), outputs=["out"])
    shutil.rmtree(local / "code")
    write(local, {"code/out/a": "result", "code/outside": ""})
    found = {}

    def take(outputs):
        found.update({name: Path(name).exists() for name in outputs})

    space.finish(take, has_failed=False, was_killed=False)
    assert found == {"out": True, "out/a": True, "outside": True}
    shutil.rmtree(local / "code")
    finish(space)
    assert str(Path.cwd()) == f"{local}/code"


def test_an_items_files_are_all_but_its_checkpoint_and_the_by_products(node, local):
    space = ItemSpace(str(local), outputs=["out"], checkpoint="ckpt")
    (local / "code/link").symlink_to("a")
    written = ("code/runs/a", "code/out/a", "code/ckpt/a", "code/__pycache__/a.pyc", "home/a", "home/.a", "../tmp/a")
    assert run_item(space, local, dict.fromkeys(written, "")) == ["../home/a", "link", "out", "out/a", "runs/a"]
    assert entries() == ["ckpt"]


@cases("saved, found", without_a_save=({}, []), after_a_save=({"code/ckpt/step": ""}, ["code/rows", "home/rows"]))
def test_what_a_retry_finds(node, local, saved, found):
    space = ItemSpace(str(local), checkpoint="ckpt")
    write(local, {"code/rows": "", "home/rows": "", **saved})
    space.prepare_retry(was_killed=False)
    assert [name for name in ("code/rows", "home/rows") if (local / name).exists()] == found


@pytest.mark.parametrize("reuse", [False, True])
@pytest.mark.parametrize("written", ["own", "upper"])
def test_each_installation_is_undone_unless_items_reuse_the_worker(node, local, reuse, written):
    """On an overlay, the changes of the environment show in the directory `upper`."""
    write(local, {"own/lib/kit.py": "1", "original/lib/kit.py": "1", "upper/a": ""})
    record = {"environment": f"{local}/own", "written": f"{local}/{written}", "originals": [f"{local}/original"]}
    write(local, {RECORD: json.dumps(record)})
    space = ItemSpace(str(local), reuse=reuse)
    shutil.rmtree(local / "own/lib")
    for version in ("22", "333", "4444"):
        run_item(space, local, {"own/lib/kit.py": version, f"{written}/lib/kit.py": version})
        assert (local / "own/lib/kit.py").read_text() == (version if reuse else "1")


def test_the_mark_is_idle_while_the_node_restores_uploads(node, local):
    write(local, {"code/ckpt/step": "uploaded"})
    node.description = {"uploaded": {"local/code/ckpt/step": [8, (local / "code/ckpt/step").stat().st_mtime_ns]}}
    run_item(ItemSpace(str(local), checkpoint="ckpt"), local, {"code/ckpt/step": "saved"})
    marks = [(request["action"], request["mark"]) for request in node.requests]
    assert marks == [("store_checkpoint", "R"), ("restore_upload", "-")]
