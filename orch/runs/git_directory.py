"""The `.git` directory of a run: the commit, its tags and the changed state, without the history.

Version tools and experiment trackers ask git, so the run gets a repository that gives the same responses. Only the
commit object is real. A replacement (git-replace(1)) gives the commit a tree of placeholders, and a line of empty
ancestors on which each tag has its true distance. Unchanged files are marked skip-worktree, so git reads none of them.
"""

from __future__ import annotations

import hashlib
import itertools
import os
import re
import struct
import zlib
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from orch.runs.git_state import GitState, git, git_text
from orch.runs.project_files import Tree

PLACEHOLDER: Final = b"orch does not upload the committed content of this file\n"
OTHER_CHANGES: Final = b"changes-that-were-not-uploaded"
"""A file that seems deleted, in place of the changed files that the run lacks."""
_DESCRIPTIONS: Final = ((), ("--tags",), ("--tags", "--match", "*[0-9]*"), ("--tags", "--match", "v[0-9]*"))
"""The usual ways to ask `git describe` for the nearest tag."""
_KINDS: Final = {"commit": 1, "tree": 2, "blob": 3, "tag": 4}
_NOBODY: Final = b"orch <> "
_EXTENDED: Final = 0x4000
_SKIP_WORKTREE: Final = 0x4000
_FILE_MODE: Final = 0o100644


class _Tag(NamedTuple):
    name: str
    distance: int
    date: str
    """Empty for a lightweight tag."""


class _Objects:
    """Git objects, written as one pack (gitformat-pack(5))."""

    def __init__(self, algorithm: str) -> None:
        self._algorithm = algorithm
        self._packed: dict[bytes, bytes] = {}

    def digest(self, data: bytes) -> bytes:
        return hashlib.new(self._algorithm, data, usedforsecurity=False).digest()

    def add(self, kind: str, content: bytes) -> bytes:
        """Returns the object's ID."""
        header = bytearray([_KINDS[kind] << 4 | len(content) & 0xF])
        rest = len(content) >> 4
        while rest:
            header[-1] |= 0x80
            header.append(rest & 0x7F)
            rest >>= 7
        object_id = self.digest(f"{kind} {len(content)}\0".encode() + content)
        self._packed[object_id] = bytes(header) + zlib.compress(content, 1)
        return object_id

    def add_tree(self, paths: Iterable[bytes], blob: bytes) -> bytes:
        """`paths` are sorted."""
        entries = []
        for (name, slash), group in itertools.groupby(paths, lambda path: path.partition(b"/")[:2]):
            if slash:
                subtree = self.add_tree((path[len(name) + 1 :] for path in group), blob)
                entries.append(b"40000 %s\0%s" % (name, subtree))
            else:
                entries.append(b"%o %s\0%s" % (_FILE_MODE, name, blob))
        return self.add("tree", b"".join(entries))

    def files(self) -> dict[str, bytes]:
        pack = bytearray(struct.pack(">4sII", b"PACK", 2, len(self._packed)))
        offsets = {}
        for object_id, packed in self._packed.items():
            offsets[object_id] = len(pack)
            pack += packed
        checksum = self.digest(bytes(pack))
        ids = sorted(self._packed)
        counts = [0] * 256
        for object_id in ids:
            counts[object_id[0]] += 1
        index = struct.pack(">4sI256I", b"\xfftOc", 2, *itertools.accumulate(counts)) + b"".join(ids)
        index += b"".join(struct.pack(">I", zlib.crc32(self._packed[object_id])) for object_id in ids)
        index += b"".join(struct.pack(">I", offsets[object_id]) for object_id in ids) + checksum
        name = f"objects/pack/pack-{checksum.hex()}"
        return {f"{name}.pack": bytes(pack) + checksum, f"{name}.idx": index + self.digest(index)}


def git_directory(root: Path, state: GitState, uploaded: Tree) -> dict[str, bytes]:
    """The files of `.git`, by their paths below the task's `local`."""
    commit = git(root, "--no-replace-objects", "cat-file", "commit", state.commit)
    if not commit:
        return {}
    algorithm = "sha1" if len(state.commit) == 40 else "sha256"
    objects = _Objects(algorithm)
    objects.add("commit", commit)
    is_changed = {os.fsencode(name): name in state.changed for name in state.tracked if name in uploaded}
    if sum(is_changed.values()) < len(state.changed):
        is_changed[OTHER_CHANGES] = True
    blob = objects.add("blob", PLACEHOLDER)
    tags = _tags(root)
    # Without a tag, version tools count all commits.
    depth = max(tag.distance for tag in tags) if tags else int(git_text(root, "rev-list", "--count", "HEAD") or 1) - 1
    line = _ancestors(objects, depth)
    replacement = objects.add("commit", _rewritten(commit, objects.add_tree(sorted(is_changed), blob), line[:1]))
    line.insert(0, bytes.fromhex(state.commit))
    refs = {f"refs/tags/{tag.name}": _tag_target(objects, tag, line[tag.distance]).hex() for tag in tags}
    if branch := git_text(root, "symbolic-ref", "--quiet", "HEAD"):
        refs[branch] = state.commit
    index = _index(is_changed, blob)
    files = {
        "HEAD": os.fsencode(f"ref: {branch}\n" if branch else f"{state.commit}\n"),
        "config": os.fsencode(_configuration(root, algorithm)),
        "index": index + objects.digest(index),
        "packed-refs": os.fsencode("".join(f"{refs[name]} {name}\n" for name in sorted(refs))),
        f"refs/replace/{state.commit}": f"{replacement.hex()}\n".encode(),
        **objects.files(),
    }
    return {f"code/.git/{name}": content for name, content in files.items()}


def _tags(root: Path) -> list[_Tag]:
    """The tags of the commit, and the nearest tags before the commit."""
    lines = git_text(root, "for-each-ref", "--format=%(refname:strip=2) %(taggerdate:raw)", "refs/tags").split("\n")
    dates = {name: date for name, _, date in (line.partition(" ") for line in lines if line)}
    if not dates:
        return []
    distances = dict.fromkeys(git_text(root, "tag", "--no-column", "--points-at", "HEAD").split("\n"), 0)
    for options in _DESCRIPTIONS:
        if described := re.fullmatch(r"(.+)-(\d+)-g[0-9a-f]+", git_text(root, "describe", "--long", *options)):
            distances[described[1]] = int(described[2])
    return [_Tag(name, distance, dates[name]) for name, distance in distances.items() if name in dates]


def _ancestors(objects: _Objects, count: int) -> list[bytes]:
    """Empty commits, newest first."""
    tree = objects.add("tree", b"")
    body = b"\nauthor %s1 +0000\ncommitter %s1 +0000\n\nNot uploaded\n" % (_NOBODY, _NOBODY)
    line: list[bytes] = []
    for _ in range(count):
        line.append(objects.add("commit", _rewritten(body, tree, line[-1:])))
    return line[::-1]


def _rewritten(commit: bytes, tree: bytes, parents: Iterable[bytes]) -> bytes:
    links = f"tree {tree.hex()}" + "".join(f"\nparent {parent.hex()}" for parent in parents)
    return links.encode() + commit[commit.index(b"\nauthor ") :]


def _tag_target(objects: _Objects, tag: _Tag, commit: bytes) -> bytes:
    if not tag.date:
        return commit
    text = f"object {commit.hex()}\ntype commit\ntag {tag.name}\ntagger {_NOBODY.decode()}{tag.date}\n\n{tag.name}\n"
    return objects.add("tag", os.fsencode(text))


def _index(is_changed: Mapping[bytes, bool], blob: bytes) -> bytes:
    """Version 3 of gitformat-index(5), without the checksum."""
    parts = [struct.pack(">4sII", b"DIRC", 3, len(is_changed))]
    status = struct.pack(">24xI12x", _FILE_MODE)
    for path in sorted(is_changed):
        length = min(len(path), 0xFFF)
        flags = (
            struct.pack(">H", length) if is_changed[path] else struct.pack(">HH", length | _EXTENDED, _SKIP_WORKTREE)
        )
        entry = status + blob + flags + path
        parts.append(entry + bytes(8 - len(entry) % 8))
    return b"".join(parts)


def _configuration(root: Path, algorithm: str) -> str:
    digits = len(git_text(root, "rev-parse", "--short", "HEAD"))
    text = f"[core]\nrepositoryformatversion = {int(algorithm != 'sha1')}\nfilemode = false\nabbrev = {digits}\n"
    if algorithm != "sha1":
        text += f"[extensions]\nobjectformat = {algorithm}\n"
    if url := public_url(git_text(root, "config", "--local", "--get", "remote.origin.url")):
        text += f'[remote "origin"]\nurl = {url}\n'
    return text


def public_url(url: str) -> str:
    """A remote's address without its user, password and query. Empty for a local path, and for an unusual form."""
    place = r"[\w.-]+(?::\d+)?/[\w./~%+-]*"
    if parts := re.fullmatch(rf"((?:https?|ssh|git)://)(?:[^/?#]*@)?({place})(?:\?[^@]*)?", url):
        return parts[1] + "git@" * url.startswith("ssh://git@") + parts[2]
    return url if re.fullmatch(r"git@[\w.-]+:[\w./~+-]+", url) else ""
