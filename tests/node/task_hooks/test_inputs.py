"""How a task gets its inputs: as mounts of the node's trees, or as copies."""

import errno
import os
import stat
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from orch.common.platform import users
from orch.core.run_data import protocol
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.protocol import InputFiles
from orch.core.run_data.tracker import topic_of
from orch.model.errors import DataLost, NotFound, Unavailable
from orch.node.fs import mounts
from orch.node.fs.disk_space import Space
from orch.node.run_data.tasks import input_room, input_views
from orch.node.run_data.tasks.declared import state_file
from orch.node.state.context import SetupFailed
from orch.node.task_hooks import inputs
from orch.node.task_hooks.inputs import InputsHook
from tests.node.task_hooks.runs import OUTPUT, before_each_call, record_sharing, text_files
from tests.support.cases import cases
from tests.support.thread_calls import calls_of

FILES = {"train/a": "rows", "run.sh": "#!/bin/sh"}
COPIES = {f"in/{path}": text for path, text in FILES.items()}


class Host:
    """The mounts of a host. `table` has the kind and the tree of each mount point, and `denied` the kinds that fail."""

    def __init__(self, monkeypatch):
        self.is_root, self.denied, self.table = True, (), {}
        monkeypatch.setattr(inputs, "LINUX", True)
        monkeypatch.setattr(inputs, "users", SimpleNamespace(is_root=lambda: self.is_root, current=users.current))
        for name in ("mount_overlay", "bind", "bind_read_only", "unbind"):
            monkeypatch.setattr(mounts, name, getattr(self, name))

    def _add(self, point, kind, tree):
        assert point not in self.table
        self.table[point] = kind, tree
        if kind in self.denied:
            raise OSError(errno.EPERM, "denied")

    def mount_overlay(self, lower, _upper, _work, target, source):
        self._add(target, source, lower)

    def bind(self, source, target):
        self._add(Path(f"/proc/self/fd/{target.fd}").resolve(), *self.table[source])

    def bind_read_only(self, source, target, _pins):
        self._add(Path(f"/proc/self/fd/{target.fd}").resolve(), "read-only", source)

    def unbind(self, directory, of):
        for point, (kind, tree) in list(self.table.items()):
            if point.is_relative_to(directory) and (of == kind or (kind == "read-only" and of in str(tree))):
                del self.table[point]

    def at(self, point):
        kind, tree = self.table[Path(point)]
        return kind, text_files(tree)


@pytest.fixture
def host(monkeypatch):
    return Host(monkeypatch)


@pytest.fixture
def task(runs, host):
    runs.put("images", FILES)
    runs.submit({"Inputs": ["images:local/code/in"]})
    return runs.place(InputsHook)[0]


def is_evictable(runs):
    runs.trees.free_space(lambda: True)
    return not runs.trees.attributes()


@cases(
    "denied, kind, notes",
    overlay=((), input_views.SOURCE, 0),
    host_without_overlays=((input_views.SOURCE,), "read-only", 2),
)
def test_an_input_is_mounted_at_each_start_and_kept_until_the_end(runs, host, task, denied, kind, notes):
    host.denied = denied
    task.write({"in/uploaded": "1"})
    task.start()
    runs.fail_requests(AssertionError("a restart needs no request"))
    del host.table[task.code / "in"]
    host.table[task.code / "moved"] = kind, runs.directory / "inputs/inputs.moved"
    task.start()
    assert (host.at(task.code / "in"), task.code / "moved" in host.table) == ((kind, FILES), False)
    assert (task.files(), len(task.events), is_evictable(runs)) == ({}, notes, False)
    task.restart_agent()
    task.hook.close()
    assert (host.table, is_evictable(runs)) == ({}, True)


@cases("is_root, kind", root=(True, input_views.SOURCE), another_user=(False, None))
def test_a_driver_with_its_own_root_gets_a_writable_mount_only_of_a_private_layer(runs, host, task, is_root, kind):
    host.is_root, runs.driver.has_own_root = is_root, True
    (mount,) = task.start().context.grants["inputs"].mounts
    seen = host.at(mount.host_path) if kind else (None, text_files(Path(mount.host_path)))
    assert (mount.task_path, mount.read_only, seen) == ("/local/code/in", kind is None, (kind, FILES))
    assert (task.code / "in").is_dir() and not is_evictable(runs)
    runs.fail_requests(AssertionError("a restart needs no request"))
    task.start()
    assert (task.context.grants["inputs"].mounts, task.code / "in" in host.table) == ((mount,), False)
    task.hook.close()
    assert (host.table, is_evictable(runs)) == ({}, True)


@cases(
    "is_root, reasons",
    without_root=(False, ["that needs root on Linux"]),
    in_a_container=(True, ["[Errno 1] denied", "Operation not permitted"]),
)
def test_a_task_gets_a_new_read_only_copy_at_each_start(runs, host, task, is_root, reasons):
    host.is_root, host.denied = is_root, ("read-only", input_views.SOURCE)
    task.start()
    assert (task.files(), host.table) == (COPIES, {})
    assert [message.rpartition(": ")[2] for message in task.messages()] == reasons
    statuses = [(task.code / path).stat() for path in COPIES]
    assert [(stat.S_IMODE(status.st_mode), status.st_nlink) for status in statuses] == [(0o444, 1), (0o555, 1)]
    (original,) = runs.directory.glob("inputs/inputs.*/*/run.sh")
    assert original.stat().st_mtime_ns == statuses[1].st_mtime_ns
    (task.code / "in/run.sh").unlink()
    assert task.start().files() == COPIES
    assert is_evictable(runs)
    (draft := state_file(task.context, inputs.COPY)).mkdir()
    task.hook.close()
    assert (task.files(), draft.exists()) == ({}, False)


def test_all_users_can_read_a_tree_and_a_mounted_tree_counts_for_the_reader(runs, host, task):
    host.denied = (input_views.SOURCE,)
    _, tree = host.table[task.start().code / "in"]
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in tree.rglob("*")}
    assert modes == {"train": 0o1777, "a": 0o644, "run.sh": 0o755}
    assert [cache.namespace for cache in runs.trees.mounted()] == [runs.namespace]


def test_each_input_comes_from_its_own_version_and_namespace(runs, host):
    other = runs.new_namespace()
    runs.put("images", {"a": "shared"}, other).share("images", runs.namespace)
    for text in ("first", "second"):
        runs.put("images", {"a": text})
    sources = {"first": "images@1", "second": "images", "shared": f"{other}/images"}
    task = runs.start({"Inputs": [f"{source}:local/code/{path}" for path, source in sources.items()]}, hook=InputsHook)
    assert [host.at(task.code / path)[1] for path in sources] == [{"a": path} for path in sources]


def test_a_version_with_the_same_number_and_other_files_gets_a_tree_of_its_own(runs, host, task):
    task.start()
    runs.put("other", {"a": "restored"})
    request = protocol.FindInputs(job=(runs.namespace, "run"), sources=("other@1",))
    found = runs.ask_store(protocol.FIND_INPUTS, request)
    runs.before_request = lambda method: found if method is protocol.FIND_INPUTS else None
    assert host.at(runs.place(InputsHook)[0].start().code / "in")[1] == {"a": "restored"}


def test_a_reader_learns_of_a_path_that_several_ranks_have_published(runs, task):
    runs.put("images", {"train/a": "other rows"})
    request = protocol.FindInputs(job=(runs.namespace, "run"), sources=("images@1", "images@2"))
    first, second = runs.ask_store(protocol.FIND_INPUTS, request)
    found = [InputFiles(records=first.records + second.records)]
    runs.before_request = lambda method: found if method is protocol.FIND_INPUTS else None
    assert "different versions of train/a" in task.start().stderr()


def test_a_task_that_waits_for_another_tasks_fetch_is_active_and_can_be_cancelled(runs, task, monkeypatch):
    def obtain(_tree, _fill, wait):
        wait()
        assert task.context.transfer_steps == 1
        task.context.cancellation.set()
        wait()

    monkeypatch.setattr(runs.trees, "obtain", obtain)
    with pytest.raises(SetupFailed, match="cancelled"):
        task.start()


def reader_of_output(runs, commit_index):
    """A task that reads the output `out` of the job's newest generation, and the records of that generation."""
    (task,) = runs.place(InputsHook)
    options = task.context.task.orch.model_copy(update={"inputs": (f"job:run@{commit_index}:out:local/code/in",)})
    task.context.task = task.context.task.model_copy(update={"orch": options})
    with runs.remote() as remote:
        found = [InputFiles(records=remote.describe().generations[0])]
    runs.before_request = lambda method: found if method is protocol.FIND_INPUTS else None
    return task, found[0].records


def test_the_output_of_a_job_is_only_that_output_also_for_other_nodes(runs, host, monkeypatch):
    producer = runs.start({"Checkpoint": "local/code/c", **OUTPUT})
    producer.write({"out/a": "1", "c/model": ""})
    producer.exit()
    task, records = reader_of_output(runs, 5)
    offered = record_sharing(task, monkeypatch)
    assert host.at(task.start().code / "in")[1] == {"a": "1"}
    assert [(topic, tree.read(digest_of(b"1"))) for topic, tree in offered] == [(topic_of(records, "out"), b"1")]


def test_two_commits_of_an_output_share_their_equal_files(runs, host):
    producer = runs.start(OUTPUT)
    producer.save({"out/a": "1"})
    first, _ = reader_of_output(runs, 5)
    first.start()
    second, _ = reader_of_output(runs, 6)
    trees = [host.table[task.code / "in"][1] for task in (first, second.start())]
    assert trees[0] != trees[1] and (trees[0] / "a").samefile(trees[1] / "a")


@cases(
    "error, is_recoverable",
    deleted_version=(NotFound("gone"), False),
    lost_data=(DataLost("gone"), False),
    error_of_the_node=(OSError("gone"), True),
)
def test_only_an_error_of_the_node_is_worth_another_start(runs, task, error, is_recoverable):
    runs.fail_requests(error)
    with pytest.raises(SetupFailed, match="cannot get the task's inputs: gone") as failure:
        task.start()
    assert failure.value.recoverable == is_recoverable


def test_a_start_waits_through_an_outage(runs, host, task):
    runs.fail_requests(Unavailable("away"), 700)
    assert host.at(task.start().code / "in")[1] == FILES
    assert task.messages() == ["The task waits for its inputs: away", "The task has its inputs"]


@pytest.mark.parametrize("error", [Unavailable("away"), OSError("closed")])
def test_a_cancelled_start_is_no_failure(runs, task, error):
    def cancel(_):
        task.context.cancellation.set()
        raise error

    runs.before_request = cancel
    with pytest.raises(SetupFailed) as failure:
        task.start()
    assert failure.value.event is None


@cases("limit, message", manifest=("MAX_MANIFEST_BYTES", "too many files"), path=("MAX_PATH_BYTES", "path train/a of"))
def test_an_input_beyond_a_limit_fails_for_good(task, monkeypatch, limit, message):
    monkeypatch.setattr(inputs, limit, len("run.sh"))
    with pytest.raises(SetupFailed, match=message) as failure:
        task.start()
    assert not failure.value.recoverable


@cases("has_tree", fetch=False, copy=True)
def test_a_full_disk_stops_a(host, task, monkeypatch, has_tree):
    host.is_root = False
    if has_tree:
        task.start()
    monkeypatch.setattr(input_room, "free_bytes", lambda *_: Space(total=1000, free=5, margin=0))
    with pytest.raises(SetupFailed, match="more of the node's disk") as failure:
        task.start()
    assert (failure.value.recoverable, task.files()) == (True, {})


@cases("is_linked, written", own_file=(False, 4), file_of_another_tree=(True, 0))
def test_a_continued_fetch_needs_no_room_again_for_its(runs, task, monkeypatch, is_linked, written):
    task.start().hook.close()
    (tree,) = runs.directory.glob("inputs/inputs.*/*")
    (tree / "run.sh").unlink()
    if is_linked:
        (runs.directory / "other").hardlink_to(tree / "train/a")
    tree.rename(tree.with_suffix(".draft"))
    rooms = calls_of(monkeypatch, inputs, "InputRoom")
    task.start()
    assert [room[2:] for room in rooms] == [(sum(map(len, FILES.values())), written)]


def test_the_idle_time_of_a_tree_counts_from_the_end_of_its_last_reader(runs, task):
    task.start()
    (tree,) = runs.directory.glob("inputs/inputs.*/*")
    os.utime(tree, (0, 0))
    task.hook.close()
    runs.trees.trim(time.time())
    assert tree.exists()


def test_a_copy_keeps_links_and_replaces_the_draft_of_an_interrupted_copy(runs, host, task):
    host.is_root = False
    task.start()
    (tree,) = runs.directory.glob("inputs/inputs.*/*")
    (tree / "latest").symlink_to("run.sh")
    (state_file(task.context, inputs.COPY) / "half").mkdir(parents=True)
    found = {path.name: path.is_symlink() for path in (task.start().code / "in").iterdir()}
    assert found == {"train": False, "run.sh": False, "latest": True}


def test_an_input_with_too_many_implied_directories_fails_for_good(task, monkeypatch):
    monkeypatch.setattr("orch.core.run_data.tree.IMPLIED_BYTES", -1000)
    with pytest.raises(SetupFailed, match="too many directories") as failure:
        task.start()
    assert not failure.value.recoverable


def test_a_fetched_input_is_not_evicted_while_the_next_input_is_fetched(runs, host, monkeypatch):
    for name in "ab":
        runs.put(name, {"file": name})
    before_each_call(monkeypatch, inputs, "write_listing", lambda: runs.trees.free_space(lambda: True))
    task = runs.start({"Inputs": ["a:local/code/a", "b:local/code/b"]}, hook=InputsHook)
    assert [host.at(task.code / name)[1] for name in "ab"] == [{"file": "a"}, {"file": "b"}]
