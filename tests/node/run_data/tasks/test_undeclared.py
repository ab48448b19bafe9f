"""Which changes outside the checkpoint and outputs are stored, and which are only named."""

import os

import pytest

from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import Entry, Kind
from orch.core.run_data.tree import Baseline, Status, shown
from orch.node.run_data.tasks import undeclared
from orch.node.run_data.tasks.undeclared import Undeclared, find_undeclared, watched_uploads
from tests.support.cases import cases

UPLOAD = dict.fromkeys(("main.py", "lib/util.py", "uv.lock", "__pycache__/main.pyc"), "code")


class Project:
    def __init__(self, root):
        self.root, self.code = root, root / "local/code"
        self.write(UPLOAD)
        for path in UPLOAD:
            os.utime(self.code / path, ns=(7, 7))
        entries = [Entry(f"local/code/{path}".encode(), size=4, digest=digest_of(b"code")) for path in UPLOAD]
        paths = tuple(entry.path for entry in entries)
        self.baseline = Baseline(other_uploads=paths, watched=watched_uploads(root, entries))

    def write(self, files):
        for path, text in files.items():
            (self.code / path).parent.mkdir(parents=True, exist_ok=True)
            (self.code / path).write_text(text)

    def found(self):
        result = find_undeclared(self.root, [b"local/code/out"], self.baseline)
        return {field: sorted(map(shown, paths)) for field, paths in result._asdict().items() if paths}


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


@cases(
    "written, expected",
    nothing=({}, {}),
    same_content=({"main.py": "code"}, {}),
    other_content_of_the_same_size=({"main.py": "edit"}, {"edited": ["main.py"]}),
    shorter_content=({"lib/util.py": "x"}, {"edited": ["lib/util.py"]}),
    uploaded_lock_file=({"uv.lock": "more packages"}, {"edited": ["uv.lock"]}),
    new_file=({"plots/loss.png": "x"}, {"created": ["plots/loss.png"]}),
    declared_output=({"out/result": "x"}, {}),
    by_products=(dict.fromkeys(("__pycache__/main.pyc", ".cache/x", "lib/uv.lock", "a.egg-info/x"), "other"), {}),
)
def test_a_run_that_writes(project, written, expected):
    project.write(written)
    assert project.found() == expected


def test_only_the_projects_files_are_watched(project):
    (project.root / "local/code-runner").write_text("code")
    entries = [Entry(b"local/code/lib", Kind.DIRECTORY), Entry(b"local/code-runner"), Entry(b"local/code/gone")]
    assert watched_uploads(project.root, [*entries, Entry(b"local/code/main.py")]).keys() == {b"local/code/main.py"}


def test_an_upload_that_has_become_a_link_is_an_edit(project):
    (project.code / "main.py").unlink()
    (project.code / "main.py").symlink_to("uv.lock")
    assert project.found() == {"edited": ["main.py"]}


def test_a_deleted_replaced_or_cut_off_upload_is_only_named(project):
    (project.code / "main.py").unlink()
    (project.code / "uv.lock").unlink()
    (project.code / "uv.lock").mkdir()
    os.truncate(project.code / "lib/util.py", 2)
    os.utime(project.code / "lib/util.py", ns=(7, 7))
    assert project.found() == {"unstored": ["lib/util.py", "main.py", "uv.lock"]}


def test_the_smallest_edits_get_the_room_first_and_new_files_get_the_rest(project, monkeypatch):
    monkeypatch.setattr(undeclared, "EDITED_BYTES", 10)
    project.write({"lib/util.py": "x" * 6, "main.py": "x" * 5, "a": "x" * 4, "b": "x" * 3, "c": "x" * 2})
    assert project.found() == {"edited": ["main.py"], "unstored": ["lib/util.py"], "created": ["b", "c"], "new": ["a"]}
    monkeypatch.setattr(undeclared, "KEPT_NEW_FILES", 1)
    assert project.found()["created"] == ["c"]


def test_new_files_beside_uploaded_files_are_named_first(project, monkeypatch):
    monkeypatch.setattr(undeclared, "KEPT_NEW_FILES", 0)
    monkeypatch.setattr(undeclared, "NAMED_NEW_FILES", 1)
    project.write({"data/1": "x", "lib/result": "x"})
    names = find_undeclared(project.root, [], project.baseline).names()
    assert (names.left, names.left_count) == ((b"local/code/lib/result",), 2)


def test_after_failures_the_new_files_give_way_before_the_edits():
    edited = {b"edited": Status()}
    once = Undeclared((b"new",), edited, (b"deleted",), {b"created": Status()}).reduced()
    assert once == Undeclared((b"new", b"created"), edited, (b"deleted",), {})
    assert once.reduced() == Undeclared((b"new", b"created"), {}, (b"edited", b"deleted"), {})


@cases("target, expected", same_target=("main.py", {}), other_target=("uv.lock", {"edited": ["link"]}))
def test_an_uploaded_link_that_is_made_again_with_the(project, target, expected):
    link, path = project.code / "link", b"local/code/link"
    link.symlink_to("main.py")
    watched = watched_uploads(project.root, [Entry(path, Kind.SYMLINK)])
    project.baseline = Baseline(other_uploads=(*project.baseline.other_uploads, path), watched=watched)
    (project.code / "new").symlink_to(target)
    (project.code / "new").replace(link)
    assert project.found() == expected


def test_what_cannot_be_listed_or_read_is_only_named(project, monkeypatch):
    def deny(*_):
        raise PermissionError

    project.write({"main.py": "edit", "uv.lock": "more packages"})
    monkeypatch.setattr(undeclared, "walk", deny)
    monkeypatch.setattr(undeclared.Cursor, "open", deny)
    assert project.found() == {"edited": ["uv.lock"], "unstored": ["main.py"]}


def test_all_unstored_changes_are_counted_and_twenty_are_named():
    names = Undeclared(unstored=(b"deleted",) * 21).names()
    assert (len(names.unstored), names.unstored_count) == (20, 21)
