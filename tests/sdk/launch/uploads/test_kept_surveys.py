"""A kept survey is repeated after each change that could alter it, and only then."""

import mmap
import os
import subprocess

import pytest

from orch.sdk.launch.uploads import kept_surveys
from orch.sdk.launch.uploads.project_files import survey
from tests.support.cases import cases
from tests.support.projects import backdate, write


@pytest.fixture(params=[1, 1000], ids=["watched", "looked at"])
def root(tmp_path, monkeypatch, request):
    """The directory `app` of a checkout."""
    files = {"app/src/a.py": "a", "app/table": "x", "app/run.log": "", "app/linked": "", ".gitignore": "*.log\n"}
    write(tmp_path, files | {"rules": ""})
    os.link(tmp_path / "app/linked", tmp_path / "other name")
    git(tmp_path, "init", "-q")
    git(tmp_path, "config", "core.excludesFile", str(tmp_path / "rules"))
    monkeypatch.setattr(kept_surveys, "is_settled", lambda *_: True)
    monkeypatch.setattr(kept_surveys, "WATCHED_FILES", request.param)
    monkeypatch.setattr(kept_surveys, "WATCHED_AT_CHECK", 1)
    backdate(tmp_path)
    return tmp_path / "app"


def git(directory, *words):
    subprocess.run(["git", *words], cwd=directory, check=True)


def surveyed(root):
    """A new object for each survey."""
    return kept_surveys.from_survey(root, lambda: survey(root), lambda _: object())


@cases(
    "change, is_repeated",
    nothing=(lambda root: None, False),
    a_read=(lambda root: (root / "src/a.py").read_text(), False),
    a_write_to_an_ignored_file=(lambda root: (root / "run.log").write_text("epoch 1"), False),
    an_edit=(lambda root: (root / "src/a.py").write_text("b"), True),
    a_new_file=(lambda root: (root / "src/b.py").touch(), True),
    a_deletion=(lambda root: (root / "src/a.py").unlink(), True),
    a_write_through_another_name=(lambda root: (root.parent / "other name").write_text("b"), True),
    a_truncation_by_name=(lambda root: os.truncate(root / "table", 0), True),
    a_new_mode=(lambda root: (root / "table").chmod(0o700), True),
    a_replaced_directory=(
        lambda root: [(root / "src").rename(root / "../a"), write(root, {"src/a.py": ""})],
        True,
    ),
    a_rule_above=(lambda root: (root.parent / ".gitignore").write_text(""), True),
    a_rule_of_the_checkout=(lambda root: write(root.parent, {".git/info/exclude": "src"}), True),
    a_rule_of_the_user=(lambda root: (root.parent / "rules").write_text("src"), True),
    an_ignored_file_that_gets_tracked=(lambda root: git(root, "add", "-f", "run.log"), True),
)
def test_a_survey_after(root, change, is_repeated):
    first = surveyed(root)
    assert surveyed(root) is first
    change(root)
    assert (surveyed(root) is not first) == is_repeated


def test_a_write_to_a_memory_map_is_seen(root):
    with (root / "table").open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
        first = surveyed(root)
        assert surveyed(root) is first
        memory[0] = ord("y")
        memory.flush()
        assert surveyed(root) is not first


def test_a_write_to_a_later_memory_map_is_seen(root):
    first = surveyed(root)
    assert surveyed(root) is first
    with (root / "table").open("r+b") as file:
        memory = mmap.mmap(file.fileno(), 0, trackfd=False)
    with memory:
        assert surveyed(root) is first
        memory[0] = ord("y")
        assert surveyed(root) is not first


def test_a_survey_right_after_a_write_is_not_kept(root, monkeypatch):
    monkeypatch.setattr(kept_surveys, "is_settled", lambda stamp, _: stamp[0] != len("just saved"))
    (root / "src/a.py").write_text("just saved")
    assert surveyed(root) is not surveyed(root)
