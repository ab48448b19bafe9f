"""Which commits and tags of a long history a run gets."""

import subprocess

import pytest

from orch.sdk.launch.uploads import git_history
from tests.support.cases import cases
from tests.support.projects import git

COMMITS = 9


@pytest.fixture
def repository(tmp_path, monkeypatch):
    """The branch `line` has one commit for each second."""
    monkeypatch.setattr(git_history, "RECENT_COMMITS", 1)
    git(tmp_path, "init", "-q")
    commit = "commit refs/heads/line\ncommitter test <test@example.com> {} +0000\ndata 0\n\n"
    stream = "".join(commit.format(10**9 + second) for second in range(COMMITS))
    subprocess.run(["git", "fast-import", "--quiet"], cwd=tmp_path, input=stream, text=True, check=True)
    return tmp_path


@cases(
    "tags, commits, sent",
    a_tag_of_the_commit=({"-am. v1": 0}, 2, "v1"),
    any_tag=({"best": 3, "worse": 5}, 4, "best"),
    a_tag_with_a_digit=({"best": 1, "r2": 3, "r1": 5}, 4, "best r2"),
    a_version=({"r2": 1, "v2": 3, "v1": 5}, 4, "r2 v2"),
    an_annotated_tag=({"v2": 1, "-am. release": 3, "v1": 5}, 4, "release v2"),
    a_tag_of_the_first_commit=({"v1": COMMITS - 1}, COMMITS, "v1"),
)
def test_the_history_reaches_the_nearest_tag_of_each_kind(repository, tags, commits, sent):
    for words, distance in tags.items():
        git(repository, "tag", *words.split(), f"line~{distance}")
    history = git_history.history_of(repository, git(repository, "rev-parse", "line"))
    assert (len(history.commits), history.is_partial) == (commits, commits < COMMITS)
    assert sorted(history.tags) == [f"refs/tags/{name}" for name in sent.split()]


def test_a_replaced_commit_keeps_its_original_parents(repository):
    git(repository, "replace", "--graft", "line~1")
    assert len(git_history.history_of(repository, git(repository, "rev-parse", "line")).commits) == COMMITS
