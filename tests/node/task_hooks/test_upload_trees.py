"""A task whose upload lies in a shared tree has the files and the results of a task with a copy. Mounts are real."""

import errno
import mmap
import os
import stat
import subprocess
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from orch.common.run_data.packing import Packer
from orch.core.run_data import upload_trees
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import FileRole
from orch.model.errors import NotFound, UserError
from orch.node.fs import mounts, task_overlay
from orch.node.fs.disk_space import deleted_bytes, measure
from orch.node.fs.files import AllocFiles
from orch.node.fs.task_overlay import TaskOverlay
from orch.node.run_data.host import input_trees
from orch.node.run_data.host.cache import UploadCache
from orch.node.run_data.host.scanner import Scanner
from orch.node.run_data.tasks import restore
from orch.node.state.context import SetupFailed
from orch.node.watchers.disk.scratch import clear_scratch
from tests.node.task_hooks.runs import CHECKPOINT, OUTPUT, text_files
from tests.support.cases import cases
from tests.support.disk import unmount_all
from tests.support.marks import needs_root

pytestmark = needs_root

ISOLATED = {"Driver": "exec"}
LONG = "/".join(["long" * 20] * 4)
UPLOAD = {
    **{f"many/{number}": str(number) for number in range(100)},
    **dict.fromkeys(("main.py", "a/one", "a/b/two", "d/three", "out/config", f"{LONG}/file"), "uploaded"),
}


class Node:
    """Starts isolated tasks, each of a new job."""

    def __init__(self, runs, monkeypatch):
        self.runs, self.monkeypatch = runs, monkeypatch
        runs.driver.has_own_root = True

    def place(self, upload=UPLOAD, options=CHECKPOINT, *, shares=True, **fields):
        self.monkeypatch.setattr(upload_trees, "MIN_PATHS", 100 if shares else 1000)
        self.runs.submit(options, upload, name=os.urandom(4).hex(), task=ISOLATED, **fields)
        return self.with_secrets(self.runs.place()[0])

    def with_secrets(self, task):
        task.alloc.directories.keep_secrets_in_memory("main", 1)
        return task

    def start(self, *arguments, **settings):
        return self.place(*arguments, **settings).start()

    def trees(self):
        return sorted((self.runs.directory / "inputs").glob("inputs.*/*"))

    def results(self):
        manifest = self.runs.manifest(self.runs.committed[-1])
        names = {role: sorted((entry.path, entry.mode) for entry in manifest.of(role)) for role in FileRole}
        return names, self.runs.files_of(manifest.stored_entries)


@pytest.fixture
def node(runs, monkeypatch):
    if not task_overlay.works_in(runs.directory):
        pytest.skip("this disk can have no overlay")
    yield Node(runs, monkeypatch)
    unmount_all(runs.directory)


def is_shared(task):
    return TaskOverlay(task.context.directory).upper is not None


def shell(task, script):
    subprocess.run(["sh", "-ec", script], cwd=task.code, check=True)


def seen_by(task):
    """All that a program can tell of its files, except for times that the node does not set."""
    seen = {}
    for path in task.code.rglob("*"):
        status = path.lstat()
        details = (status.st_nlink, status.st_mtime_ns, path.read_bytes()) if stat.S_ISREG(status.st_mode) else ()
        seen[str(path.relative_to(task.code))] = (status.st_mode, status.st_uid, status.st_gid, details)
    return seen


def rename(source, target):
    """`mv` would copy where a rename fails."""
    return f"perl -e 'rename q({source}), q({target}) or die $!'"


@cases(
    "script",
    nothing="true",
    edits="echo more >> main.py; echo new > a/b/new; mkdir e; echo new > e/new; echo new > ../home",
    an_edit_of_equal_size_and_time="cp -p a/one ../../tmp; printf modified 1<> a/one; touch -r ../../tmp/one a/one",
    opening_for_writing="true 1<> main.py; chmod 600 a/one; touch d/three",
    deletions="rm -r main.py a/b out/config",
    a_directory_that_is_made_again="rm -r a; mkdir -p a/b; echo new > a/b/new",
    a_file_for_a_directory="rm -r a main.py; echo new > a; mkdir main.py; echo new > main.py/new",
    a_link_for_a_directory="rm -r a; ln -s d a",
    renamed_directories=f"{rename('a/b', 'd/b')}; {rename('a', 'out/a')}; {rename(LONG, 'short')}",
    swapped_directories=f"{rename('a', 'x')}; {rename('d', 'a')}; {rename('x', 'd')}",
    a_replaced_working_directory=f"{rename('../code', '../old')}; mkdir ../code",
    hard_links="ln main.py a/second; echo more >> a/second; ln d/three ../../tmp/three; echo more >> ../../tmp/three",
    a_rename_from_tmp=f"echo new > ../../tmp/draft; {rename('../../tmp/draft', 'a/one')}",
)
def test_the_results_are_those_of_a_copy_and_reach_no_other_task_after(node, script):
    results = []
    for shares in (False, True):
        task = node.start(options={**CHECKPOINT, "Outputs": ["local/code/out"]}, shares=shares)
        assert is_shared(task) == shares
        before = seen_by(task)
        shell(task, f"echo result > out/result; {script}")
        results.append((before, task.files(), task.exit(), node.results()))
    assert results[0] == results[1]
    later = node.start(options={**CHECKPOINT, **OUTPUT})
    assert (seen_by(later), len(node.trees())) == (before, 1)


@cases(
    "removed, added",
    an_edit=((), {"main.py": "modified"}),
    deletions=(("main.py", "a/b/two"), {}),
    new_files=((), {"a/new": "new", "e/f/new": "new"}),
    a_file_for_a_directory=(("a/one", "a/b/two"), {"a": "file"}),
    a_directory_for_a_file=(("main.py",), {"main.py/new": "new"}),
    a_large_file=((), {"a/one": "large" * (1 << 18)}),
)
def test_a_tree_serves_an_upload_that_differs_by(node, removed, added):
    running = node.start()
    before = seen_by(running), (running.code / "d/three").stat().st_ctime_ns
    upload = {path: text for path, text in UPLOAD.items() if path not in removed} | added
    task = node.start(upload)
    assert (is_shared(task), len(node.trees())) == (True, 1)
    assert seen_by(task) == seen_by(node.start(upload, shares=False))
    assert (seen_by(running), (running.code / "d/three").stat().st_ctime_ns) == before
    assert not (TaskOverlay(task.context.directory).upper / "local/code/many").exists()
    task.write({"result": "1"})
    task.exit()
    assert (node.results()[1], node.results()[0][FileRole.LEFT_CHANGED]) == ({"result": "1"}, [])


def test_the_deletion_of_a_file_that_the_tree_lacks_is_noticed(node):
    node.start()
    task = node.start({**UPLOAD, "a/new": "new", "e/new": "new"})
    shell(task, "rm -r a/new e")
    task.exit()
    assert [path for path, _ in node.results()[0][FileRole.LEFT_CHANGED]] == [b"local/code/a/new", b"local/code/e/new"]


def test_another_project_team_or_user_has_a_tree_of_its_own(node, runs, monkeypatch):
    node.start()
    node.start({f"other/{path}": text for path, text in UPLOAD.items()})
    runs.namespace = runs.new_namespace()
    node.start()
    monkeypatch.setattr(restore, "owner_of", lambda _: (1234, 1234))
    assert (node.start().code / "many/1").stat().st_uid == 1234
    assert (len(node.trees()), runs.trees.attributes(), runs.trees.mounted()) == (4, {}, ())


def test_a_false_digest_gives_no_other_upload_the_content(node, monkeypatch):
    def with_false_digest(packer):
        false = {b"local/code/main.py": digest_of(b"uploaded")}
        return [msgspec.structs.replace(one, digest=false.get(one.path, one.digest)) for one in entries(packer)]

    entries = Packer.entries
    with monkeypatch.context() as patch:
        patch.setattr(Packer, "entries", with_false_digest)
        assert node.start({**UPLOAD, "main.py": "modified"}).files()["main.py"] == "modified"
    assert (node.start().files(), len(node.trees())) == (UPLOAD, 1)


@cases("is_restart", a_restart=True, the_next_attempt=False)
@pytest.mark.parametrize("has_save", [False, True])
def test_the_files_are_those_of_a_copy_at(node, runs, is_restart, has_save):
    files = []
    for shares in (False, True):
        task = node.start(options={**CHECKPOINT, **OUTPUT}, shares=shares)
        task.write({"main.py": "edited", "new": "new", "out/rows": "1", **({"c/step": "1"} if has_save else {})})
        shell(task, f"rm d/three out/config; {rename('a', 'moved')}")
        task.exit(1)
        task = task.start() if is_restart else node.with_secrets(runs.place_after(task)[0]).start()
        assert is_shared(task) == shares
        files.append(task.files())
    assert files[0] == files[1]
    assert (files[0] == UPLOAD) != has_save


@cases("loses_mounts", with_the_mounts=False, in_another_mount_namespace=True)
def test_a_new_agent_stores_the_results_and_ends_the_mounts(node, runs, loses_mounts):
    task = node.start()
    task.write({"main.py": "edited"})
    shell(task, rename("d", "e"))
    if loses_mounts:
        TaskOverlay(task.context.directory).unmount()
    task.restart_agent(is_running=True)
    assert task.exit().is_successful
    assert node.results()[1] == {"main.py": "edited", "e/three": "uploaded"}
    task.hook.close()
    assert [Path(point).name for point in mounts.mount_points(runs.directory)] == ["private", "secrets"]


def test_an_interrupted_restore_is_repeated(node, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, "full")

    node.start({**UPLOAD, "gone": "of another upload"})
    task = node.place()
    with monkeypatch.context() as patch, pytest.raises(SetupFailed):
        patch.setattr(restore, "save_baseline", fail)
        task.start()
    assert (seen_by(task.start()), is_shared(task)) == (seen_by(node.start(shares=False)), True)


def test_a_task_whose_secrets_are_on_disk_gets_a_copy(node):
    node.start({**UPLOAD, "gone": "of another upload"})
    task = node.place()
    task.alloc.directories.forget_secrets(["main"])
    assert (seen_by(task.start()), is_shared(task)) == (seen_by(node.start(shares=False)), False)
    assert "The task gets a copy of its upload" in task.messages()[0]


@cases(
    "has_own_root, fields",
    a_task_without_isolation=(False, {}),
    a_sticky_disk=(True, {"group": {"EphemeralDisk": {"Sticky": True}}}),
)
def test_a_copy_serves(node, runs, has_own_root, fields):
    runs.driver.has_own_root = has_own_root
    assert (node.start(**fields).files(), node.trees()) == (UPLOAD, [])


def test_a_disk_that_is_itself_an_overlay_can_have_none(node, tmp_path):
    for name in ("lower", "upper", "work", "disk"):
        (tmp_path / name).mkdir()
    mounts.mount_overlay(*(tmp_path / name for name in ("lower", "upper", "work", "disk")))
    assert (task_overlay.works_in(tmp_path / "disk"), list((tmp_path / "disk").iterdir())) == (False, [])


def test_the_file_api_shows_a_finished_task_as_it_ended_and_never_its_secrets(node, runs):
    node.start({**UPLOAD, "gone": "of another upload"}).hook.close()
    task = node.place()
    (task.context.directory / "secrets/token").write_text("secret")
    task.start()
    files = AllocFiles(task.alloc.directories.root, ["main"])
    assert (task.context.directory / "secrets/token").read_text() == "secret"
    assert files.list(".main.layers/upper/secrets") == []
    shell(task, f"rm main.py; {rename('d', 'e')}; ln -s ../../secrets/token link; ln -s ../../../alloc/data data")
    names = sorted(path.name for path in task.code.iterdir())
    with pytest.raises(UserError, match="secrets"):
        list(files.read("main/local/code/link"))
    task.exit()
    task.hook.close()
    assert [one.name for one in files.list("main/local/code")] == names
    assert (b"".join(files.read("main/local/code/e/three")), files.list("main/local/code/data")) == (b"uploaded", [])
    with pytest.raises(NotFound):
        files.stat("main/local/code/gone")
    assert mounts.mount_points(runs.directory, of=task_overlay.SOURCE) == ()
    runs.trees.free_space(lambda: True)
    assert {one.name for one in files.list("main/local/code")}.isdisjoint({"gone", "main.py", "many"})


def test_a_tree_stays_until_its_tasks_end(node, runs):
    first, second = node.start(), node.start()
    first.hook.close()
    runs.trees.free_space(lambda: True)
    runs.trees.limit_uploads(0)
    assert second.files() == UPLOAD
    second.alloc.directories.destroy()
    assert (second.alloc.directories.root.exists(), text_files(node.trees()[0] / "local/code/d")) == (
        False,
        {"three": "uploaded"},
    )
    assert (runs.trees.limit_uploads(0), node.trees()) == (0, [])


def test_a_namespace_keeps_its_last_used_trees(node, runs, monkeypatch):
    monkeypatch.setattr(input_trees, "UPLOADS_OF_A_NAMESPACE", 2)
    for project in "abac":
        node.start({f"{project}/{path}": text for path, text in UPLOAD.items()}).hook.close()
    assert runs.trees.limit_uploads(1 << 30) == sum(measure(str(tree)).bytes for tree in node.trees())
    assert sorted(path.name for tree in node.trees() for path in tree.glob("local/code/*")) == ["a", "c"]


def test_the_trees_take_their_room_from_the_cache_of_chunks(tmp_path):
    cache, chunks = UploadCache(tmp_path, 3 << 12), [bytes([number]) * 4096 for number in range(3)]
    cache.tree_bytes = 1 << 12
    for chunk in chunks:
        cache.write(tmp_path / "team", digest_of(chunk), chunk)
    assert [cache.read(tmp_path / "team", digest_of(chunk)) for chunk in chunks] == [None, *chunks[1:]]


def test_a_task_that_has_lost_its_scratch_files_shows_no_file_of_the_tree(node):
    node.start({**UPLOAD, "gone": "of another upload"})
    task = node.start()
    task.hook.close()
    directories = task.alloc.directories
    clear_scratch(SimpleNamespace(context=task.alloc, folders=directories, tasks=["main"]))
    assert [one.name for one in AllocFiles(directories.root, ["main"]).list("main/local/code")] == ["c"]


def test_what_a_task_writes_counts_once_as_its_use_of_the_disk(node):
    task = node.start()
    root = task.alloc.directories.root
    before = measure(str(root)).apparent_bytes
    with (task.code / "large").open("wb", buffering=0) as file:
        file.write(bytes(1 << 20))
        assert measure(str(root)).apparent_bytes == before + (1 << 20)
        (task.code / "large").unlink()
        assert deleted_bytes(["self"], root, [task.context.directory]) >= deleted_bytes(["self"], root) + (1 << 20)


def test_a_memory_map_without_a_descriptor_is_a_writer(node):
    task = node.start()
    task.write({"c/weights": "0" * 100})
    scanner = Scanner(task.context.directory, [b"local/code/c"])
    with (task.code / "c/weights").open("r+b") as file:
        mapped = mmap.mmap(file.fileno(), 0, trackfd=False)
    with mapped:
        assert scanner.scan({}).probes[b"local/code/c/weights"].is_open
    assert not scanner.scan({}).probes[b"local/code/c/weights"].is_open
