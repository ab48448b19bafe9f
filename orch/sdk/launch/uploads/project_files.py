"""Which files of a working directory are uploaded: those that git would show, adjusted by `include` and `exclude`.

A name is a path from the working directory, with `/`. Names are strings, because a `Path` costs more than a `stat`.
"""

from __future__ import annotations

import glob
import os
import re
import stat
from collections.abc import Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias

from orch.model.errors import BadRequest
from orch.sdk.client.contexts import INVITATION_BEGIN
from orch.sdk.launch.settings.run_inputs import inside
from orch.sdk.launch.transfers import KEPT, PARTIAL, listed, parents
from orch.sdk.launch.uploads.git_state import git_names
from orch.task.user_text import NotText, decode_text

if TYPE_CHECKING:
    from pathspec import GitIgnoreSpec

_NEVER: Final = frozenset({".git", "__pycache__", KEPT})
_IGNORED: Final = "ignored by git"
_LEAVING: Final = "links that leave the directory"
_CREDENTIALS: Final = re.compile(
    r"\.env(\.(?!example|sample|template|dist).+)?|id_(rsa|dsa|ecdsa|ed25519)|[._]netrc|\.pypirc|\.pgpass"
    r"|\.git-credentials|credentials(\.json)?|kaggle\.json|kubeconfig|service[-_]account.*\.json"
)
_KEY_SUFFIXES: Final = (".pem", ".key")
_CREDENTIAL_SUFFIXES: Final = (".env", ".p12", ".pfx", *_KEY_SUFFIXES)
_KEY_BYTES: Final = 64 << 10

Rules: TypeAlias = list[tuple[str, "GitIgnoreSpec"]]
Stamp: TypeAlias = tuple[int, int, int, int]
"""A file's size, modification time, change time and inode."""


def stamp_of(status: os.stat_result) -> Stamp:
    return status.st_size, status.st_mtime_ns, status.st_ctime_ns, status.st_ino % 2**64


@dataclass
class Tree:
    """The content of a directory, by name."""

    root: Path
    files: dict[str, Stamp] = field(default_factory=dict)
    directories: set[str] = field(default_factory=set)
    links: dict[str, Path] = field(default_factory=dict)
    """Symlinks, with their final targets."""
    skipped: dict[str, str] = field(default_factory=dict)
    """With the reasons."""
    excluded: set[str] = field(default_factory=set)
    exclude_patterns: list[str] = field(default_factory=list)
    """As names, which may be globs."""
    unused_excludes: list[str] = field(default_factory=list)
    overruled_excludes: list[str] = field(default_factory=list)
    """Excluded paths that the run needs."""

    def __contains__(self, name: str) -> bool:
        return name in self.files or name in self.directories or name in self.links

    def excludes(self, name: str) -> bool:
        return not self.excluded.isdisjoint((name, *parents(name)))

    def would_omit(self, name: str) -> bool:
        """Whether a file that no longer exists would be excluded or skipped, or looks like credentials."""
        places = (name, *parents(name))
        is_excluded = any(
            place == pattern or _is_match(place.split("/"), pattern.split("/"))
            for pattern in self.exclude_patterns
            for place in places
        )
        is_skipped = any(place in self.skipped for place in places)
        return is_excluded or is_skipped or "." in self.exclude_patterns or _is_named_like_credentials(name)

    def notes(self) -> list[str]:
        """A line for each reason why something is not uploaded, and warnings about what is uploaded."""
        by_reason: dict[str, list[str]] = {}
        for name, reason in self.skipped.items():
            path = f"{self.root}/{name}"
            is_directory = os.path.isdir(path) and not os.path.islink(path)
            by_reason.setdefault(reason, []).append(name + "/" * is_directory)
        lines = []
        for reason, names in by_reason.items():
            advice = "; to upload a path, use -include PATH or include=[PATH]" * (reason in (_IGNORED, _LEAVING))
            lines.append(f"Not uploaded ({reason}): {listed(names)}{advice}")
        if self.unused_excludes:
            lines.append(f"Warning: nothing to exclude matches {listed(self.unused_excludes)}; **/ matches any depth")
        if self.overruled_excludes:
            lines.append(f"Warning: excluded, but uploaded because the run needs it: {listed(self.overruled_excludes)}")
        if credentials := self._credentials():
            lines.append(
                f"Warning: the upload has untracked files that look like credentials: {listed(credentials)}. Other "
                "users of the namespace may read uploads: omit the files with -exclude, and pass values with -secret"
            )
        return lines

    def _credentials(self) -> list[str]:
        names = list(filter(_is_named_like_credentials, self.files))
        names = [name for name in names if not name.endswith(_KEY_SUFFIXES) or _has_private_key(self.root / name)]
        if not names:
            return []
        tracked = set(git_names(self.root, "ls-files", "-z", "--recurse-submodules") or ())
        return [name for name in names if os.fsencode(name) not in tracked]


def _is_named_like_credentials(name: str) -> bool:
    return name.endswith(_CREDENTIAL_SUFFIXES) or bool(_CREDENTIALS.fullmatch(name, name.rfind("/") + 1))


def _is_match(parts: Sequence[str], pattern: Sequence[str]) -> bool:
    """As `glob` would decide if the path existed."""
    if not pattern:
        return not parts
    if pattern[0] == "**":
        return any(_is_match(parts[skipped:], pattern[1:]) for skipped in range(len(parts) + 1))
    return bool(parts) and fnmatch(parts[0], pattern[0]) and _is_match(parts[1:], pattern[1:])


def _has_private_key(path: Path) -> bool:
    with path.open("rb") as file:
        return b"PRIVATE KEY" in file.read(_KEY_BYTES)


def _is_invitation(path: str, name: str) -> bool:
    if not (name.endswith(".orch") or name.startswith("invit")):
        return False
    with Path(path).open("rb") as file:
        return INVITATION_BEGIN.encode() in file.read(_KEY_BYTES).replace(b"\0", b"")  # also in UTF-16


def files_of(root: Path) -> list[Path]:
    """The files of a directory that are uploaded, links to such files included. Raises: BadRequest, OSError."""
    tree = survey(root)
    links = [name for name, target in tree.links.items() if target.is_file()]
    return [tree.root / name for name in (*tree.files, *links)]


def survey(
    root: Path,
    needed: tuple[Path, ...] = (),
    *,
    whole: bool = True,
    include: Sequence[str | Path] = (),
    exclude: Sequence[str | Path] = (),
) -> Tree:
    """The content to upload. `needed` are files and directories to upload even if they are ignored or excluded, or if
    the `whole` directory is not wanted. Of `include` and `exclude` the longer path decides, and `exclude` wins a tie.

    Raises: BadRequest, OSError.
    """
    if not root.is_dir():
        raise BadRequest(f"the working directory {root} does not exist")
    tree = Tree(root.resolve())
    for pattern in exclude:
        names = _matches(tree.root, pattern, "the excluded path")
        tree.exclude_patterns.append(inside(tree.root, pattern, "the excluded path"))
        tree.excluded.update(os.listdir(root) if "." in names else names)
        if not names:
            tree.unused_excludes.append(str(pattern))
    if whole or tree.root in needed:
        _add_directory("", _Ignored(tree.root, ""), into=tree)
    for pattern in include:
        _include(pattern, into=tree)
    for path in needed:
        name = path.relative_to(tree.root).as_posix()
        if name != "." and name not in tree and path.exists():
            if tree.excludes(name):
                tree.overruled_excludes.append(name)
            _add_named(name, _Ignored(tree.root, f"{name}/") if path.is_dir() else None, into=tree)
    for name, target in list(tree.links.items()):
        is_inside = target.is_relative_to(tree.root)
        target_name = target.relative_to(tree.root).as_posix() if is_inside else ""
        if target_name != "." and target_name not in tree.files and target_name not in tree.directories:
            del tree.links[name]
            tree.skipped[name] = "links to what is not uploaded" if is_inside else _LEAVING
    tree.skipped = {name: reason for name, reason in tree.skipped.items() if name not in tree}
    return tree


def _matches(root: Path, pattern: str | Path, what: str) -> list[str]:
    if not str(pattern) or "\0" in str(pattern):
        raise BadRequest(f"{what} {str(pattern)!r} is not a path")
    name = inside(root, pattern, what)
    if os.path.lexists(root / name):
        return [name]
    names = glob.iglob(name, root_dir=root, recursive=True, include_hidden=True)
    return sorted(match.replace(os.sep, "/").rstrip("/") for match in names)


def _include(pattern: str | Path, *, into: Tree) -> None:
    names = [name for name in _matches(into.root, pattern, "the included path") if _NEVER.isdisjoint(name.split("/"))]
    if not names:
        raise BadRequest(
            f"nothing that can be uploaded from {into.root} matches the included path {pattern}; **/ matches any depth"
        )
    is_glob = not os.path.lexists(into.root / pattern)
    for name in names:
        if name == ".":
            _add_directory("", None, into=into)
        elif name in into.excluded or (is_glob and into.excludes(name)):
            continue
        elif os.path.exists(into.root / name) or not os.path.islink(into.root / name):
            _add_named(name, None, into=into)
        elif is_glob:
            into.links.pop(name, None)
            into.skipped[name] = "broken links"
        else:
            raise BadRequest(
                f"the included path {name} is a broken link to {os.readlink(into.root / name)}: "
                "restore the target, or do not include the path"
            )


def _add_named(name: str, ignored: _Ignored | None, *, into: Tree) -> None:
    """Add a path that the user has named. A link on that path is uploaded as the content of its target."""
    status = os.stat(f"{into.root}/{name}")
    into.directories.update(parents(name))
    for followed in (name, *parents(name)):
        into.links.pop(followed, None)
    if stat.S_ISDIR(status.st_mode):
        into.directories.add(name)
        _add_directory(f"{name}/", ignored, into=into)
    elif stat.S_ISREG(status.st_mode):
        into.files[name] = stamp_of(status)
    else:
        into.skipped[name] = "special files"


def _add_directory(prefix: str, ignored: _Ignored | None, *, into: Tree) -> None:
    directory = f"{into.root}/{prefix}"
    for child in sorted(os.listdir(directory)):
        name = prefix + child
        if child in _NEVER or child.startswith(PARTIAL) or name in into.excluded:
            continue
        path = directory + child
        try:
            status = os.lstat(path)
        except FileNotFoundError:  # such as an editor's temporary file
            continue
        is_directory = stat.S_ISDIR(status.st_mode)
        if is_directory and os.path.exists(f"{path}/pyvenv.cfg"):
            into.skipped[name] = "virtual environments"
        elif ignored is not None and ignored.has(prefix, child, is_directory):
            into.skipped[name] = _IGNORED
        elif stat.S_ISREG(status.st_mode) and _is_invitation(path, child):
            into.skipped[name] = "invitations, which hold a token"
        elif stat.S_ISREG(status.st_mode):
            into.files[name] = stamp_of(status)
        elif is_directory:
            into.directories.add(name)
            has_own_rules = ignored is not None and os.path.exists(f"{path}/.git")
            _add_directory(f"{name}/", _Ignored(into.root, f"{name}/") if has_own_rules else ignored, into=into)
        elif not stat.S_ISLNK(status.st_mode):
            into.skipped[name] = "special files"
        elif name not in into:
            into.links[name] = Path(os.path.realpath(path))


class _Ignored:
    """The ignored paths below the prefix `top`. Git decides in a repository, and `.gitignore` files elsewhere."""

    def __init__(self, root: Path, top: str) -> None:
        self._root = root
        self._top = top
        self._by_git = _ignored_by_git(root / top)
        self._rules: dict[str, Rules] = {}

    def has(self, prefix: str, child: str, is_directory: bool) -> bool:
        if self._by_git is not None:
            return prefix[len(self._top) :] + child in self._by_git
        for base, spec in self._rules_for(prefix):
            is_ignored = spec.check_file(prefix[len(base) :] + child + "/" * is_directory).include
            if is_ignored is not None:
                return is_ignored
        return False

    def _rules_for(self, prefix: str) -> Rules:
        """Innermost first."""
        if prefix not in self._rules:
            path = self._root / prefix / ".gitignore"
            lines = ignore_lines(path) if path.is_file() else ()
            outer = [] if prefix == self._top else self._rules_for(prefix[: prefix.rfind("/", 0, -1) + 1])
            self._rules[prefix] = [(prefix, _ignore_rules(lines)), *outer] if lines else outer
        return self._rules[prefix]


def _ignored_by_git(directory: Path) -> set[str] | None:
    """None without git, outside a repository, and for a directory that is itself ignored."""
    names = git_names(directory, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory")
    if names is None or b"./" in names:
        return None
    # The list also has each directory whose content is all ignored; such a directory is uploaded empty.
    directories = b"".join(name[:-1] + b"\0" for name in names if name.endswith(b"/"))
    whole = git_names(directory, "check-ignore", "-z", "--stdin", given=directories) if directories else []
    return {os.fsdecode(name) for name in (*names, *(whole or ())) if not name.endswith(b"/")}


def ignore_lines(path: Path) -> list[str]:
    """The lines of a `.gitignore` file. Raises: BadRequest, OSError."""
    try:
        return decode_text(path.read_bytes(), path).splitlines()
    except NotText as error:
        raise BadRequest(str(error)) from None


def _ignore_rules(lines: Sequence[str]) -> GitIgnoreSpec:
    from pathspec import GitIgnoreSpec  # slow, and only a directory with a .gitignore needs it

    return GitIgnoreSpec.from_lines(lines)
