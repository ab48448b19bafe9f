"""The stored tree of one role, under the names that users see. Servers list such trees, and clients download them."""

from __future__ import annotations

import posixpath
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple, TypeAlias

from msgspec.structs import replace

from orch.core.run_data.manifest import WITH_CONTENT, Entry, FileRole, Kind, Manifest, Role
from orch.core.run_data.places import Places, places_for

Decode: TypeAlias = Callable[[bytes], str]
"""Makes a name of a stored path, which need not be UTF-8."""

MAX_LINKS: Final = 40
"""As on Linux, a longer chain of links leads nowhere."""
NEAREST: Final = 3
MAX_COMPARED: Final = 20_000
"""The names that are compared with a missing path for a misspelling."""
_NONE: Final[Mapping[str, Entry]] = MappingProxyType({})


class Tree(NamedTuple):
    """Entries by name. Names are relative, with `/` between components."""

    written: Mapping[str, Entry] = _NONE
    unchanged: Mapping[str, Entry] = _NONE
    """What is still as the run uploaded it. A download only adds these entries to a directory that lacks them."""
    deleted: Mapping[str, Entry] = _NONE

    @property
    def is_empty(self) -> bool:
        return not (self.written or self.unchanged or self.deleted)

    def files(self) -> dict[str, Entry]:
        """The files and the links."""
        entries = {**self.unchanged, **self.written}
        return {name: entry for name, entry in entries.items() if entry.kind is not Kind.DIRECTORY}

    def where(self, is_kept: Callable[[str, Entry], bool]) -> Tree:
        return Tree(*({name: entry for name, entry in part.items() if is_kept(name, entry)} for part in self))


def overlay(trees: Iterable[Tree]) -> Tree:
    """One tree with the entries of all. Of two entries with one name, that of the later tree counts."""
    filled = [tree for tree in trees if not tree.is_empty]
    if len(filled) == 1:
        return filled[0]
    parts = zip(*filled, strict=True)
    return Tree(*({name: entry for part in alike for name, entry in part.items()} for alike in parts))


def tree_of(manifests: Iterable[Manifest], role: Role, decode: Decode) -> Tree:
    """A role's tree in the manifests of a job's tasks, oldest first."""
    manifests = list(manifests)
    entries = (entry for manifest in manifests for entry in manifest.of(*WITH_CONTENT, FileRole.DELETED))
    places = places_for(entries, (entry for manifest in manifests for entry in manifest.of(FileRole.UNDECLARED)))
    return overlay(_tree_in(manifest, role, decode, places) for manifest in manifests)


def _tree_in(manifest: Manifest, role: Role, decode: Decode, places: Places) -> Tree:
    def placed(entry: Entry) -> Entry:
        if entry.kind is not Kind.SYMLINK:
            return entry
        return replace(entry, target=places.link_target(entry, manifest.linked_path(entry)))

    def by_name(entries: Iterable[Entry]) -> dict[str, Entry]:
        return {decode(places.name(entry.path)): placed(entry) for entry in entries}

    return Tree(by_name(manifest.written(role)), by_name(manifest.left_alone(role)), by_name(manifest.deleted(role)))


def without_edits(manifest: Manifest) -> Manifest:
    """For a reader who may not see the upload: only the declared files, since the others may be edited uploads."""
    if not (hidden := manifest.of(FileRole.UNDECLARED)):
        return manifest
    declared = manifest.with_files({FileRole.UNDECLARED: ()})
    return replace(declared, omitted={**manifest.omitted, FileRole.UNDECLARED: len(hidden)})


def normal_path(path: str) -> str:
    """A user's path in the form of a tree's names; empty for the whole tree."""
    normal = posixpath.normpath(path)
    return "" if normal == "." else normal


def is_at_or_below(name: str, path: str) -> bool:
    """`path` is a `normal_path`."""
    return not path or name == path or name.startswith(path + "/")


class PathIndex:
    """Finds the entries that a user's paths mean.

    `written_as` has the name under which an item wrote each renamed entry. That name finds the entry too.
    """

    def __init__(self, tree: Tree, decode: Decode, written_as: Mapping[str, str] = MappingProxyType({})) -> None:
        self._tree = tree
        self._decode = decode
        self._entries = {**tree.unchanged, **tree.written}
        self._keys = [(name, name) for name in self._entries]
        self._keys += [(written_as[name], name) for name in self._entries if name in written_as]
        self._keys.sort()

    def has(self, path: str) -> bool:
        return next(self._below(self._resolved(path)[0]), None) is not None or path in self._entries

    def select(self, paths: Sequence[str]) -> Tree:
        """The part of the tree at and below these paths, with all that its links lead to."""
        names: set[str] = set()
        pending = list(paths)
        seen = set(paths)
        while pending:
            path, links = self._resolved(pending.pop())
            names.update(links)
            for name in self._below(path):
                names.add(name)
                if self._entries[name].kind is Kind.SYMLINK and name not in seen:
                    seen.add(name)
                    pending.append(name)
        chosen = self._tree.where(lambda name, _: name in names)
        deleted = self._tree.deleted.items()
        return chosen._replace(
            deleted={name: entry for name, entry in deleted if any(is_at_or_below(name, path) for path in paths)}
        )

    def nearest(self, path: str) -> list[str]:
        """The names that the user may have meant: the same name in another directory, or else similar names."""
        from difflib import get_close_matches  # only needed for errors

        known = set(self._entries).union(*map(_parents, self._entries))
        names = sorted(known, key=lambda name: (name.count("/"), name))
        base = posixpath.basename(path).casefold()
        if namesakes := [name for name in names if posixpath.basename(name).casefold() == base]:
            return namesakes[:NEAREST]
        siblings_first = sorted(names, key=lambda name: posixpath.dirname(name) != posixpath.dirname(path))
        return get_close_matches(path, siblings_first[:MAX_COMPARED], NEAREST)

    def _resolved(self, path: str) -> tuple[str, list[str]]:
        """Where a path leads, and the links on the way."""
        links: list[str] = []
        while len(links) < MAX_LINKS and (link := self._first_link(path)):
            links.append(link)
            target = posixpath.join(posixpath.dirname(link), self._decode(self._entries[link].target))
            path = normal_path(target + path.removeprefix(link))
        return path, links

    def _first_link(self, path: str) -> str:
        for name in (*reversed(_parents(path)), path):
            if name in self._entries and self._entries[name].kind is Kind.SYMLINK:
                return name
        return ""

    def _below(self, path: str) -> Iterator[str]:
        """Only a NUL sorts between a name and longer names, and `0` follows `/`."""
        ranges = [(path, path + "\0"), (path + "/", path + "0")]
        bounds = [[bisect_left(self._keys, (key,)) for key in keys] for keys in ranges] if path else [[len(self._keys)]]
        return (self._keys[position][1] for limits in bounds for position in range(*limits))


def _parents(name: str) -> list[str]:
    """Innermost first."""
    parents = []
    while name := name.rpartition("/")[0]:
        parents.append(name)
    return parents
