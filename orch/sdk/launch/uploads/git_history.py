"""The commits and tags that a run's repository gets. Version tools count the commits since a tag, or else all."""

from __future__ import annotations

from pathlib import Path
from typing import Final, NamedTuple

from orch.sdk.launch.uploads.git_state import git_text

RECENT_COMMITS: Final = 5000
_PEELED: Final = "^{}"
_DESCRIPTIONS: Final = ((), ("--tags",), ("--tags", "--match", "*[0-9]*"), ("--tags", "--match", "v[0-9]*"))
"""The usual ways to ask `git describe` for the nearest tag."""


class History(NamedTuple):
    """The end of a partial history is not marked as shallow: git would count up to such a mark, and succeed."""

    commits: list[str]
    tags: dict[str, str]
    """The object of each reference."""
    is_partial: bool


def history_of(root: Path, commit: str) -> History:
    commits = _revisions(root, f"--max-count={RECENT_COMMITS + 1}", commit)
    is_partial = False
    if len(commits) > RECENT_COMMITS:
        commits = list(dict.fromkeys([*commits, *_since_nearest_tags(root, commit)]))
        is_partial = bool(_revisions(root, f"--skip={len(commits)}", "--max-count=1", commit))
    known = set(commits)
    lines = filter(None, git_text(root, "show-ref", "--tags", "--dereference").split("\n"))
    objects = {name: target for target, _, name in (line.partition(" ") for line in lines)}
    names = [name for name in objects if not name.endswith(_PEELED)]
    tags = {name: objects[name] for name in names if objects.get(name + _PEELED, objects[name]) in known}
    return History(commits, tags, is_partial)


def _since_nearest_tags(root: Path, commit: str) -> list[str]:
    """With all commits of that period, which tell git what the tags contain. Without a tag, the whole history."""
    tags = {git_text(root, "describe", "--always", "--abbrev=0", *options, commit) for options in _DESCRIPTIONS}
    tags.discard(commit)  # the description where no tag fits
    if not tags:
        return _revisions(root, commit)
    lines = [line for tag in tags for line in _revisions(root, "--boundary", "--timestamp", f"tags/{tag}..{commit}")]
    times = [int(line.split()[0]) for line in lines]
    return _revisions(root, f"--since=@{min(times)} +0000", commit) if times else []


def _revisions(root: Path, *words: str) -> list[str]:
    return git_text(root, "--no-replace-objects", "rev-list", *words, "--").splitlines()
