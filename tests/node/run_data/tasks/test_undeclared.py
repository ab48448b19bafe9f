"""Which files outside the checkpoint and outputs are stored, and which are only named."""

import os

import pytest

from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import LEFT_ON_NODE, Entry, Kind, Manifest
from orch.core.run_data.tree import Baseline, Status, shown
from orch.node.run_data.tasks import undeclared
from orch.node.run_data.tasks.undeclared import Undeclared, find_undeclared, watched_uploads
from tests.support.cases import cases
from tests.support.manifests import paths_in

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

    def found(self, scratch=(), **facts):
        result = find_undeclared(self.root, [b"local/code/out"], self.baseline, scratch, **facts)._asdict()
        self.listing_error = result.pop("listing_error")
        return {field: sorted(map(shown, paths)) for field, paths in result.items() if paths}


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
    home=({"../home/runs/.done": "x"}, {"created": ["local/home/runs/.done"]}),
    hidden_in_the_home=(
        dict.fromkeys(("../home/.netrc", "../home/.aws/x", "../home/ray_bootstrap_config.yaml"), ""),
        {},
    ),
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


def test_a_deleted_or_replaced_upload_is_only_named(project):
    (project.code / "main.py").unlink()
    (project.code / "uv.lock").unlink()
    (project.code / "uv.lock").mkdir()
    assert project.found() == {"deleted": ["main.py", "uv.lock"]}


def test_a_shorter_file_with_the_uploads_time_is_an_edit_unless_the_host_has_rebooted(project):
    os.truncate(project.code / "lib/util.py", 2)
    os.utime(project.code / "lib/util.py", ns=(7, 7))
    assert project.found() == {"edited": ["lib/util.py"]}
    assert project.found(has_rebooted=True) == {"deleted": ["lib/util.py"]}


def test_scratch_paths_hide_new_and_changed_files(project):
    project.write({"lib/util.py": "x", "lib/new": "x", "lib2": "x", "../home/a.b": "x", "../home/a_b": "x"})
    assert project.found(["local/code/lib", "local/home/a.b"]) == {"created": ["lib2", "local/home/a_b"]}


def test_the_largest_files_give_way_first():
    created = {b"plot": Status(size=10), b"model": Status(size=9000)}
    once = Undeclared({b"notes": Status(size=3000)}, created).halved()
    assert (once.kept.keys(), once.left, once.unstored) == ({b"notes", b"plot"}, (b"model",), ())
    assert once.halved().shortfall == "the store lacks model, notes"
    assert not once.halved().halved().kept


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
    assert project.listing_error.startswith("not all files can be listed")


def test_each_file_that_is_not_stored_is_named():
    names = tuple(b"%d" % number for number in range(2000))
    manifest = Manifest(files=Undeclared(left=names, deleted=names).names())
    assert paths_in(manifest, *LEFT_ON_NODE) == (*names, *sorted(names))
