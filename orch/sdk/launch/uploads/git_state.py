"""What git says about a working directory: its commit and its changed files."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from orch.model.errors import BadRequest
from orch.model.run_data.names import DIRTY_SUFFIX

_QUESTIONS: Final = frozenset({"check-ignore", "config", "rev-parse", "show-ref", "symbolic-ref"})
"""The commands that exit with 1 if they find nothing."""
_STATUS_FIELDS: Final = {"1": 8, "u": 10}
"""The fields before the path in `git status --porcelain=v2`, for a changed and for an unmerged file."""


def checkout_of(directory: Path) -> Path | None:
    """The nearest directory with a `.git`, which git may still reject. The search ends where that of git ends."""
    ceilings = os.environ.get("GIT_CEILING_DIRECTORIES", "").split(os.pathsep)
    crosses_mounts = "GIT_DISCOVERY_ACROSS_FILESYSTEM" in os.environ
    for above in (directory, *directory.parents):
        if above != directory and str(above) in ceilings:
            return None
        if os.access(above / ".git", os.F_OK):
            return above if crosses_mounts or above.stat().st_dev == directory.stat().st_dev else None
    return None


def run_git(directory: Path, *words: str, given: bytes = b"", environment: Mapping[str, str] | None = None) -> bytes:
    """What a command prints. Raises: BadRequest, since private files would travel if a failure meant "no rules"."""
    command = ["git", "--no-optional-locks", *words]
    try:
        done = subprocess.run(command, cwd=directory, input=given, env=environment, capture_output=True, check=False)
    except OSError as error:
        raise BadRequest(
            f"git decides which files of {directory} are uploaded, but cannot be started ({error}): "
            "install git, and put it on the PATH"
        ) from None
    if done.returncode == 0 or (done.returncode == 1 and not _QUESTIONS.isdisjoint(words)):
        return done.stdout
    message = done.stderr.decode(errors="replace").strip() or f"exit code {done.returncode}"
    raise BadRequest(f"git decides which files of {directory} are uploaded, but has failed:\n{message}")


def git(directory: Path, *words: str, given: bytes = b"") -> bytes | None:
    """What a command prints; None outside a checkout. Raises: BadRequest."""
    return run_git(directory, *words, given=given) if checkout_of(directory) else None


def git_names(directory: Path, *words: str, given: bytes = b"") -> list[bytes] | None:
    """The names that a command with `-z` prints."""
    output = git(directory, *words, given=given)
    return None if output is None else output.split(b"\0")[:-1]


def git_text(directory: Path, *words: str) -> str:
    return os.fsdecode(git(directory, *words) or b"").strip()


class GitState(NamedTuple):
    """Names are relative to the working directory."""

    commit: str
    prefix: str
    """The working directory's path in the repository: empty, or with a final slash."""
    tracked: list[str]
    """The names in the index. A submodule is one name."""
    changed: set[str]
    """Tracked files of the whole repository that differ from the commit. Untracked files do not count."""
    edited: dict[str, tuple[str, str]]
    """For each of those that is modified against the index, the mode and the object that the index has."""
    only_edited: set[str]
    """Those of `edited` that are in the index as in the commit."""

    @property
    def label(self) -> str:
        return self.commit + DIRTY_SUFFIX if self.changed else self.commit


@contextmanager
def asking(root: Path | None) -> Iterator[Future[GitState | None]]:
    """`state_of` in the background. Git looks at each file, and can do so on another core than the caller's scan."""
    with ThreadPoolExecutor(1) as pool:
        yield pool.submit(lambda: state_of(root) if root else None)


def state_of(root: Path) -> GitState | None:
    """None if git tracks nothing in the directory, or if nothing is committed yet. Raises: BadRequest."""
    commit = git_text(root, "rev-parse", "--verify", "--quiet", "HEAD")
    tracked = git_names(root, "ls-files", "-z") if commit else None
    if not tracked:
        return None
    status = git_names(root, "status", "--porcelain=v2", "-z", "--untracked-files=no", "--no-renames") or ()
    prefix = os.fsdecode(git(root, "rev-parse", "--show-prefix") or b"").removesuffix("\n")
    state = GitState(commit, prefix, os.fsdecode(b"\0".join(tracked)).split("\0"), set(), {}, set())
    for line in map(os.fsdecode, status):
        if count := _STATUS_FIELDS.get(line[0]):
            *fields, path = line.split(" ", count)
            name = path.removeprefix(prefix) if path.startswith(prefix) else f"../{path}"
            state.changed.add(name)
            if fields[1].endswith("M"):
                state.edited[name] = fields[4], fields[7]
            if fields[1] == ".M":
                state.only_edited.add(name)
    return state
