"""A run's `.git` gives the responses of the submitter's repository, and has none of its content or history."""

import subprocess

import pytest

from orch.runs.git_directory import git_directory, public_url
from orch.runs.git_state import state_of
from orch.runs.project_files import survey
from tests.sdk.projects import git, write, write_upload

QUERIES = (
    "rev-parse HEAD",
    "rev-parse --short HEAD",
    "rev-parse --abbrev-ref HEAD",
    "describe --always --dirty",
    "describe --always --tags --dirty",
    "describe --always --dirty --tags --long --match *[0-9]*",
    "tag --points-at HEAD",
    "status --porcelain",
    "diff --name-only HEAD",
    "ls-files",
    "log -1 --format=%H%an%cI%s",
)


def commit(root, message, files):
    write(root, files)
    git(root, "add", "-A")
    git(root, "commit", "-qm", message)


def as_in_a_run(root, target, exclude=()):
    tree = survey(root, exclude=exclude)
    files = git_directory(root, state_of(root), tree)
    write_upload(tree, target)
    for name, content in files.items():  # a download, which `write_upload` uses, writes nothing into .git
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        (target / name).write_bytes(content)
    return target / "code"


@pytest.fixture
def repository(tmp_path, request):
    root = tmp_path / "repository"
    root.mkdir()
    git(root, "init", "-q", f"--object-format={getattr(request, 'param', 'sha1')}")
    commit(root, "old message", {"a.py": "old content", "a/b c.py": "", "a-b/ü.py": "", "a0": ""})
    return root


@pytest.mark.parametrize("repository", ["sha1", "sha256"], indirect=True)
def test_git_responds_as_in_the_repository(repository, tmp_path):
    def compare(name, *more):
        run = as_in_a_run(repository, tmp_path / name)
        for query in (*QUERIES, *more):
            assert git(run, *query.split()) == git(repository, *query.split()), (name, query)
        return run

    commit(repository, "second", {"a.py": "2"})
    compare("untagged", "rev-list --count HEAD")
    git(repository, "tag", "-am", "release", "v1.2.0")
    compare("tagged")
    commit(repository, "third", {"a.py": "3"})
    git(repository, "tag", "best")
    commit(repository, "fourth", {"a.py": "4"})
    git(repository, "checkout", "-q", "--detach")
    write(repository, {"a.py": "edited", "new.py": ""})
    run = compare("changed")
    assert git(run, "describe", "--dirty").startswith("v1.2.0-2-g")
    assert state_of(repository).label == git(repository, "rev-parse", "HEAD") + "-dirty"
    stored = subprocess.check_output(["git", "cat-file", "--batch-all-objects", "--batch"], cwd=run)
    assert b"fourth" in stored
    assert not any(text in stored for text in (b"old content", b"old message", b"third", b"edited"))


def test_only_a_real_change_makes_a_partial_upload_dirty(repository, tmp_path):
    assert git(as_in_a_run(repository, tmp_path / "excluded", ["a.py"]), "status", "--porcelain") == ""
    assert git(as_in_a_run(repository / "a", tmp_path / "clean"), "status", "--porcelain") == ""
    (repository / "a0").unlink()
    assert git(as_in_a_run(repository / "a", tmp_path / "dirty"), "describe", "--always", "--dirty").endswith("-dirty")


def test_an_untracked_directory_has_no_commit(repository):
    write(repository, {"scratch/x.py": ""})
    assert state_of(repository / "scratch") is None


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("https://me:se@cret@example.com/a/b.git", "https://example.com/a/b.git"),
        ("https://token@example.com:8443/a?private_token=x", "https://example.com:8443/a"),
        ("https://me:12/cret@example.com/a", ""),
        ("ssh://git@example.com/a", "ssh://git@example.com/a"),
        ("git@example.com:a/b.git", "git@example.com:a/b.git"),
        ("ext::helper --token x", ""),
        ("/home/me/repository", ""),
    ],
)
def test_a_remote_loses_its_credentials(url, expected):
    assert public_url(url) == expected
