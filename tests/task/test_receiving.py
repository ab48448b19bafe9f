"""Sending changed files to a working directory: the client's messages, and the task's side, without a cluster."""

import io
import json
import os
import random
import shutil
from pathlib import Path

import pytest

from orch.sdk.launch.uploads import changed_files
from orch.sdk.launch.uploads.project_files import survey
from orch.task import layout, receiving
from tests.support.projects import write

NAMES = ("a", "b.py", "d", "d/a", "d/e", "d/e/a", "é \n")


class Pair:
    """A project, and a task that has its upload."""

    def __init__(self, local, project):
        self.local, self.project, self.code = local, project, local / "code"
        shutil.copytree(project, self.code, symlinks=True, dirs_exist_ok=True)
        tree = survey(project)
        self.uploaded = {name: {"version": version} for name, version in changed_files.versions_of(tree).items()}
        for name, (size, mtime, *_) in tree.files.items():
            self.uploaded[name] |= {"size": size, "mtime": mtime}
        write(local, {layout.SENT_SINCE: ""})

    def messages(self):
        tree = survey(self.project)
        remote = {name: known["version"] for name, known in self.uploaded.items()} | self.exchange(b"")[0]["sent"]
        self.changed = changed_files.changes(tree, changed_files.versions_of(tree), remote)
        return b"".join(changed_files.messages(tree, self.changed, self.uploaded, "replaced", lambda _: None))

    def exchange(self, data):
        replies = io.BytesIO()
        receiving.receive(str(self.local), io.BytesIO(data), replies)
        return [json.loads(line) for line in replies.getvalue().splitlines()]

    def send(self):
        report = self.exchange(self.messages())[-1]
        assert not report["error"]
        return report["kept"]


def contents(top):
    def content(path):
        if path.is_symlink():
            return ("link", path.resolve().relative_to(top.resolve()))
        return "directory" if path.is_dir() else (path.read_bytes(), os.access(path, os.X_OK))

    return {str(path.relative_to(top)): content(path) for path in top.rglob("*")}


@pytest.fixture
def pair(local, tmp_path):
    write(tmp_path / "project", {"a": "1", "b.py": "2", "d/a": "3", "same": "4"})
    return Pair(local, tmp_path / "project")


def test_only_changes_travel(pair):
    write(pair.project, {"a": "9", "new/empty": ""})
    (pair.project / "b.py").chmod(0o755)
    (pair.project / "link").symlink_to(pair.project / "same")
    shutil.rmtree(pair.project / "d")
    assert pair.send() == {} and contents(pair.code) == contents(pair.project)
    assert sorted(pair.changed) == ["a", "b.py", "d", "d/a", "link", "new", "new/empty"]
    assert pair.send() == pair.changed == {}
    write(pair.project, {"a": "1"})  # as uploaded again
    assert pair.send() == {} and (pair.code / "a").read_text() == "1"


def test_an_edit_in_the_run_stays_or_is_kept(pair):
    write(pair.code, {"a": "edited", "b.py": "edited too", "same": "stays", "made": "result"})
    write(pair.project, {"a": "mine", "made": "mine"})
    (pair.project / "b.py").unlink()
    kept = pair.send()
    assert {name: Path(path).read_text() for name, path in kept.items()} == {
        "a": "edited",
        "b.py": "edited too",
        "made": "result",
    }
    assert kept["a"] == f"{pair.local}/replaced/1/a" and (pair.code / "same").read_text() == "stays"
    write(pair.code, {"a": "mien"})
    write(pair.project, {"a": "last"})
    assert pair.send() == {"a": f"{pair.local}/replaced/2/a"}


def test_an_edit_with_the_uploads_size_and_time_is_kept(pair):
    path, since = pair.code / "a", (pair.local / layout.SENT_SINCE).stat().st_mtime_ns
    before = path.stat()
    while path.stat().st_ctime_ns <= since:
        path.write_text("7")
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    write(pair.project, {"a": "8"})
    assert Path(pair.send()["a"]).read_text() == "7"


def test_a_fetched_result_remains_the_runs_own(pair):
    for top in (pair.code, pair.project):
        write(top, {"model": "weights"})
    assert pair.send() == {}
    (pair.project / "model").unlink()
    assert Path(pair.send()["model"]).read_text() == "weights"


def test_nothing_is_changed_through_a_link_of_the_run(pair, tmp_path):
    write(tmp_path / "volume", {"a": "3"})
    shutil.rmtree(pair.code / "d")
    (pair.code / "d").symlink_to(tmp_path / "volume")
    (pair.project / "d/a").rename(pair.project / "d/b")
    assert list(pair.send()) == ["d"] and os.listdir(tmp_path / "volume") == ["a"]  # noqa: PTH208


def test_the_bytecode_of_a_changed_module_goes(pair):
    write(pair.code, {"__pycache__/b.cpython-314.pyc": "", "__pycache__/c.cpython-314.pyc": ""})
    write(pair.project, {"b.py": "5"})
    pair.send()
    assert [path.name for path in (pair.code / "__pycache__").iterdir()] == ["c.cpython-314.pyc"]


def test_a_broken_transfer_changes_nothing(pair):
    write(pair.project, {"a": "x" * 20, "new": "y"})
    (pair.project / "b.py").unlink()
    data, before = pair.messages(), contents(pair.code)
    for length in range(0, len(data) - 1, 7):
        assert "incomplete" in pair.exchange(data[:length])[-1]["error"]
        assert contents(pair.code) == before
    assert pair.send() == {} and contents(pair.code) == contents(pair.project)


@pytest.mark.parametrize("name", ["../x", "/x", "d/../../x", ""])
def test_a_name_outside_the_directory_is_rejected(pair, name):
    lines = [{"name": name, "version": "directory", "mode": 0, "uploaded": {}}, {"keep_in": "replaced"}]
    assert "no path inside" in pair.exchange("\n".join(map(json.dumps, lines)).encode())[-1]["error"]


def test_a_failure_midway_loses_no_edit_and_the_next_try_completes(pair, monkeypatch):
    def fail_at_the_second(source, target, replace=os.replace):
        if str(target).endswith("b.py"):
            raise OSError(28, "No space left on device", source, None, target)
        replace(source, target)

    write(pair.code, {"b.py": "edited"})
    write(pair.project, {"a": "new", "b.py": "new"})
    with monkeypatch.context() as patch:
        patch.setattr(os, "replace", fail_at_the_second)
        report = pair.exchange(pair.messages())[-1]
    assert report["error"] == "b.py: No space left on device" and Path(report["kept"]["b.py"]).read_text() == "edited"
    assert pair.send() == {} and contents(pair.code) == contents(pair.project)


def change(top, randomness, text):
    path = top / randomness.choice(NAMES)
    for place in (path, *list(path.relative_to(top).parents)[:-1]):
        place = top / place
        if place.is_symlink() or place.is_file():
            place.unlink()
        elif place == path and place.is_dir():
            shutil.rmtree(place)
    path.parent.mkdir(parents=True, exist_ok=True)
    action = randomness.choice(["write", "write", "directory", "link", "delete"])
    if action == "write":
        path.write_text(text)
    elif action == "directory":
        path.mkdir()
    elif action == "link":
        path.symlink_to(top / "same")


@pytest.mark.parametrize("seed", range(8))
def test_the_run_follows_any_local_changes(pair, seed):
    randomness = random.Random(seed)
    for step in range(12):
        for _ in range(randomness.randint(1, 3)):
            change(pair.project, randomness, f"local {step}")
        assert pair.send() == {} and contents(pair.code) == contents(pair.project)


@pytest.mark.parametrize("seed", range(8))
def test_no_sending_loses_what_the_run_wrote(pair, seed):
    def texts_of_the_run():
        files = (path for path in pair.local.rglob("*") if path.is_file() and not path.is_symlink())
        return {text for path in files if (text := path.read_bytes()).startswith(b"run")}

    randomness = random.Random(seed)
    for step in range(12):
        change(pair.code, randomness, f"run {step}")
        for _ in range(2):
            change(pair.project, randomness, f"local {step}")
        before = texts_of_the_run()
        pair.send()
        assert texts_of_the_run() == before
