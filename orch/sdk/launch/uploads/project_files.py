"""Which files of a working directory are uploaded: those that git would show, adjusted by `include` and `exclude`.

A name is a path from the working directory, with `/`. Names are strings, because a `Path` costs more than a `stat`.
"""

from __future__ import annotations

import glob
import os
import re
import stat
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatch, translate
from pathlib import Path
from typing import Final, TypeAlias

from orch.common.platform import WINDOWS
from orch.model.errors import BadRequest
from orch.sdk.launch.settings.run_inputs import inside
from orch.sdk.launch.transfers import KEPT, PARTIAL, listed, parents
from orch.sdk.launch.uploads.credentials import (
    CREDENTIALS,
    ENV_FILES,
    INVITATIONS,
    is_invitation,
    is_named_like_credentials,
    not_uploaded,
    untracked,
)
from orch.sdk.launch.uploads.ignored import IGNORE_FILE, Ignored
from orch.task.pasting import shell_word

MODE_BITS: Final = 0o755 if WINDOWS else 0o777
_NEVER: Final = frozenset({".git", "__pycache__", KEPT})
PLACEHOLDERS: Final = (".gitkeep", ".gitignore", ".keep")
"""Files that only keep a directory in git."""
LOOSE_LINKS: Final = "links to what is not uploaded"
_IGNORED: Final = "ignored by git"
_LEAVING: Final = "links that leave the directory"
_WRITTEN: Final = "in what the run publishes or checkpoints"
_INCLUDING: Final = "; to upload a path, use -include PATH or include=[PATH]"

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
    excluded_anywhere: dict[str, re.Pattern[str]] = field(default_factory=dict)
    """The patterns without a slash, each of which is compared with every part of a name."""
    unused_excludes: list[str] = field(default_factory=list)
    overruled_excludes: list[str] = field(default_factory=list)
    """Excluded paths that the run needs."""
    named: set[str] = field(default_factory=set)
    """The files that the user has named, or that the run needs. They travel even if they hold credentials."""
    written: frozenset[str] = frozenset()
    """The published paths and the checkpoint directory. Of their content, only what `include` names travels."""
    env_files: frozenset[Stamp] = frozenset()
    """The files whose values are the run's secrets. A stamp finds such a file under any name."""

    def __contains__(self, name: str) -> bool:
        return name in self.files or name in self.directories or name in self.links

    def excludes(self, name: str) -> bool:
        if not self.excluded.isdisjoint((name, *parents(name))):
            return True
        return any(rule.match(part) for rule in self.excluded_anywhere.values() for part in name.split("/"))

    def exclude_matching(self, name: str) -> bool:
        """Exclude the name if a pattern without a slash matches its last part."""
        last, is_excluded = name.rpartition("/")[2], False
        for pattern, rule in self.excluded_anywhere.items():
            if rule.match(last):
                is_excluded = True
                self.excluded.add(name)
                self.unused_excludes = [unused for unused in self.unused_excludes if unused != pattern]
        return is_excluded

    def check_unwritten(self, name: str) -> None:
        """For a path that the run needs, and that `include` has not added. Raises: BadRequest."""
        if places := self.written.intersection((name, *parents(name))):
            raise BadRequest(
                f"the run starts without the files of {min(places)}, which it publishes or checkpoints, but needs "
                f"{name}: let the run write to another directory, or add -include {shell_word(name)}"
            )

    def would_exclude(self, name: str) -> bool:
        """Whether a file that no longer exists would be excluded."""
        places = (name, *parents(name))
        is_excluded = any(
            place == pattern or _is_match(place.split("/"), pattern.split("/"))
            for pattern in self.exclude_patterns
            for place in places
        )
        return is_excluded or self.excludes(name) or "." in self.exclude_patterns

    def would_omit(self, name: str) -> bool:
        """Whether a file that no longer exists would be excluded or skipped, or looks like credentials."""
        is_skipped = any(place in self.skipped or place in self.written for place in (name, *parents(name)))
        return self.would_exclude(name) or is_skipped or is_named_like_credentials(name)

    def notes(self) -> list[str]:
        """A line for each reason why something is not uploaded, and warnings about `exclude`."""
        by_reason: dict[str, list[str]] = {}
        for name, reason in self.skipped.items():
            path = f"{self.root}/{name}"
            is_directory = os.path.isdir(path) and not os.path.islink(path)
            by_reason.setdefault(reason, []).append(f"{name}/" if is_directory else name)
        lines = []
        for reason, names in by_reason.items():
            advice = _INCLUDING if reason in (_IGNORED, _LEAVING, _WRITTEN) else ""
            lines.append(not_uploaded(reason, names, suggests_env_file=not self.env_files) + advice)
        if self.unused_excludes:
            lines.append(f"Warning: nothing to exclude matches {listed(self.unused_excludes)}")
        if self.overruled_excludes:
            lines.append(f"Warning: excluded, but uploaded because the run needs it: {listed(self.overruled_excludes)}")
        return lines


def link_target(tree: Tree, name: str) -> str:
    """Where a link of the tree points in the run."""
    return os.path.relpath(tree.links[name], (tree.root / name).parent).replace(os.sep, "/")


def mode_of(descriptor: int, status: os.stat_result) -> int:
    """The mode that a newly opened file gets in the run."""
    mode = status.st_mode & MODE_BITS
    if WINDOWS:  # which has no execute bit
        if os.read(descriptor, 4).startswith((b"#!", b"\x7fELF")):
            mode |= 0o111
        os.lseek(descriptor, 0, os.SEEK_SET)
    return mode


def _is_match(parts: Sequence[str], pattern: Sequence[str]) -> bool:
    """As `glob` would decide if the path existed."""
    if not pattern:
        return not parts
    if pattern[0] == "**":
        return any(_is_match(parts[skipped:], pattern[1:]) for skipped in range(len(parts) + 1))
    return bool(parts) and fnmatch(parts[0], pattern[0]) and _is_match(parts[1:], pattern[1:])


def is_bare_name(pattern: str | Path) -> bool:
    """Whether an excluded pattern matches at any depth."""
    text = str(pattern)
    return "/" not in text and os.sep not in text and text not in ("", ".", "..")


def survey_package(root: Path) -> Tree:
    """What git would show of a package. Its files must pass `further_files`.

    Outside a checkout, the `.gitignore` files from the current directory down apply. Raises: BadRequest, OSError.
    """
    tree = Tree(root.resolve())
    _add_directory("", Ignored(tree.root, "", Path.cwd().resolve()), into=tree)
    _drop_loose_links(tree)
    return tree


def files_of(package: Path) -> list[Path]:
    """As `survey_package`."""
    return paths_in(survey_package(package))


def paths_in(tree: Tree) -> list[Path]:
    """The paths of the files, links to files included."""
    links = [name for name, target in tree.links.items() if target.is_file()]
    return [tree.root / name for name in (*tree.files, *links)]


def further_files(files: Mapping[str, bytes | Path], *, into: Tree) -> dict[str, bytes | Path]:
    """The files that travel beside the tree, such as a function's modules, without untracked credential files.

    The keys are paths below the task's `local`. The tree notes what is left out. Raises: BadRequest.
    """
    local = {key: content for key, content in files.items() if isinstance(content, Path)}
    names = {key: key.removeprefix("code/") for key in local if key.startswith("code/")}
    if into.excluded_anywhere:
        for place in {place for name in names.values() for place in (name, *parents(name))}:
            into.exclude_matching(place)
    decided = {key for key, name in names.items() if name in into or into.excludes(name)}
    for key in sorted(names.keys() - decided):
        into.check_unwritten(names[key])
    undecided = {key: path for key, path in local.items() if key not in decided}
    suspects = {key: path for key, path in undecided.items() if _holds_credentials(path)}
    withheld = dict.fromkeys(untracked(suspects), CREDENTIALS)
    withheld |= {key: ENV_FILES for key, path in undecided.items() if _is_env_file(path, into)}
    into.skipped.update({names.get(key, str(local[key])): reason for key, reason in withheld.items()})
    return {key: content for key, content in files.items() if key not in withheld}


def _is_env_file(path: Path, tree: Tree) -> bool:
    return bool(tree.env_files) and os.path.isfile(path) and stamp_of(path.stat()) in tree.env_files


def _holds_credentials(path: Path) -> bool:
    """A link among the further files travels as the content of its target."""
    return is_named_like_credentials(path.as_posix()) or (
        path.is_symlink() and is_named_like_credentials(path.resolve().as_posix())
    )


def survey(
    root: Path,
    needed: tuple[Path, ...] = (),
    *,
    whole: bool = True,
    include: Sequence[str | Path] = (),
    exclude: Sequence[str | Path] = (),
    written: Collection[str] = (),
    env_files: Sequence[Path] = (),
) -> Tree:
    """The content to upload. `needed` are files and directories to upload even if they are ignored or excluded, or if
    the `whole` directory is not wanted. Of `include` and `exclude` the longer path decides, and `exclude` wins a tie.
    An untracked credential file, or one of the `env_files`, is uploaded only if `include` or `needed` has the file
    itself. The `written` directories travel empty, unless `include` names such a directory or its files.

    Raises: BadRequest, OSError.
    """
    if not root.is_dir():
        raise BadRequest(f"the working directory {root} does not exist")
    stamps = frozenset(stamp_of(path.stat()) for path in env_files if path.exists())
    tree = Tree(root.resolve(), written=frozenset(written), env_files=stamps)
    for pattern in exclude:
        _exclude(pattern, into=tree)
    if whole or tree.root in needed:
        _add_directory("", Ignored(tree.root, "", tree.root), into=tree)
    for pattern in include:
        _include(pattern, into=tree)
    for path in needed:
        name = path.relative_to(tree.root).as_posix()
        if name in tree.files:
            tree.named.add(name)
        elif name != "." and name not in tree and path.exists():
            tree.check_unwritten(name)
            if tree.excludes(name):
                tree.overruled_excludes.append(name)
            _add_named(name, Ignored(path, f"{name}/", tree.root) if path.is_dir() else None, into=tree)
    _withhold_secrets(tree)
    _drop_loose_links(tree)
    tree.skipped = {name: reason for name, reason in tree.skipped.items() if name not in tree}
    return tree


def _withhold_secrets(tree: Tree) -> None:
    if tree.env_files:
        for name in [name for name, stamp in tree.files.items() if stamp in tree.env_files and name not in tree.named]:
            del tree.files[name]
            tree.skipped[name] = ENV_FILES
        tree.skipped |= {name: ENV_FILES for name in tree.skipped if _is_env_file(tree.root / name, tree)}
    suspects = [name for name in tree.files if is_named_like_credentials(name) and name not in tree.named]
    for name in untracked({name: tree.root / name for name in suspects}):
        del tree.files[name]
        tree.skipped[name] = CREDENTIALS


def _drop_loose_links(tree: Tree) -> None:
    for name, target in list(tree.links.items()):
        is_inside = target.is_relative_to(tree.root)
        target_name = target.relative_to(tree.root).as_posix() if is_inside else ""
        if target_name != "." and target_name not in tree.files and target_name not in tree.directories:
            del tree.links[name]
            tree.skipped[name] = LOOSE_LINKS if is_inside else _LEAVING


def _exclude(pattern: str | Path, *, into: Tree) -> None:
    names = matching_names(into.root, pattern, "the excluded path")
    into.exclude_patterns.append(inside(into.root, pattern, "the excluded path"))
    into.excluded.update(os.listdir(into.root) if "." in names else names)
    text = str(pattern)
    if not names and text != ".git":  # which also means the repository of a subdirectory
        into.unused_excludes.append(text)
    if is_bare_name(text):
        literal = re.escape(text) + r"\Z"
        rule = literal if names == [text] else f"{literal}|{translate(text)}"
        into.excluded_anywhere[text] = re.compile(rule, re.IGNORECASE if WINDOWS else re.NOFLAG)


def matching_names(root: Path, pattern: str | Path, what: str) -> list[str]:
    """The names that a path or a glob means. Raises: BadRequest."""
    if not str(pattern) or "\0" in str(pattern):
        raise BadRequest(f"{what} {str(pattern)!r} is not a path")
    name = inside(root, pattern, what)
    if os.path.lexists(root / name):
        return [name]
    names = glob.iglob(name, root_dir=root, recursive=True, include_hidden=True)
    return sorted(match.replace(os.sep, "/").rstrip("/") for match in names)


def _include(pattern: str | Path, *, into: Tree) -> None:
    matches = matching_names(into.root, pattern, "the included path")
    names = [name for name in matches if _NEVER.isdisjoint(name.split("/"))]
    if not names:
        raise BadRequest(
            f"nothing that can be uploaded from {into.root} matches the included path {pattern}; **/ matches any depth"
        )
    is_glob = not os.path.lexists(into.root / pattern)
    for name in names:
        if name == ".":
            _add_directory("", None, into=into)
        elif into.excludes(name) if is_glob else _is_excluded_itself(name, into):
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


def _is_excluded_itself(name: str, tree: Tree) -> bool:
    """A path with a slash is longer than a pattern without, so only a pattern with a slash ties with that path."""
    if "/" not in name:
        return name in tree.excluded
    return any(name == pattern or _is_match(name.split("/"), pattern.split("/")) for pattern in tree.exclude_patterns)


def _add_named(name: str, ignored: Ignored | None, *, into: Tree) -> None:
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
        into.named.add(name)
    else:
        into.skipped[name] = "special files"


def _leave_to_run(name: str, *, is_directory: bool, into: Tree) -> None:
    """The directory itself travels, because a program may write there without creating that directory."""
    if is_directory:
        into.directories.add(name)
    names = [f"{name}/{child}" for child in sorted(os.listdir(into.root / name))] if is_directory else [name]
    into.skipped.update((one, _WRITTEN) for one in names if not one.endswith(PLACEHOLDERS) and not into.excludes(one))


def _add_directory(prefix: str, ignored: Ignored | None, *, into: Tree) -> None:
    directory = f"{into.root}/{prefix}"
    children = sorted(os.listdir(directory))
    if ignored is not None and IGNORE_FILE in children:
        ignored.notice(Path(directory, IGNORE_FILE))
    for child in children:
        name = prefix + child
        if child in _NEVER or child.startswith(PARTIAL) or name in into.excluded:
            continue
        if into.excluded_anywhere and into.exclude_matching(name):
            continue
        path = directory + child
        try:
            status = os.lstat(path)
        except FileNotFoundError:  # such as an editor's temporary file
            continue
        is_directory = stat.S_ISDIR(status.st_mode)
        if is_directory and os.path.exists(f"{path}/pyvenv.cfg"):
            into.skipped[name] = "virtual environments"
        elif ignored is not None and name in ignored.names:
            into.skipped[name] = CREDENTIALS if not is_directory and is_named_like_credentials(name) else _IGNORED
        elif stat.S_ISREG(status.st_mode) and is_invitation(path, child):
            into.skipped[name] = INVITATIONS
        elif name in into.written:
            _leave_to_run(name, is_directory=is_directory, into=into)
        elif stat.S_ISREG(status.st_mode):
            into.files[name] = stamp_of(status)
        elif is_directory:
            into.directories.add(name)
            has_own_rules = ignored is not None and os.path.exists(f"{path}/.git")
            _add_directory(
                f"{name}/", Ignored(Path(path), f"{name}/", into.root) if has_own_rules else ignored, into=into
            )
        elif not stat.S_ISLNK(status.st_mode):
            into.skipped[name] = "special files"
        elif name not in into:
            into.links[name] = Path(os.path.realpath(path))
