"""The node's copies of inputs: one tree for each version, which all tasks that read the version share.

A tree is written as a draft, and gets its final name when it is complete. Nothing is synced, so that name has the
host's boot ID: after a reboot the tree is a draft again, and is verified before its next use.

The trees of one name share the inodes of equal files (`donors.py`), so each tree has a *listing* of its files. Evicting
a tree never harms another tree, but frees only the files that no other tree has.

The trees of uploads (`tasks/upload_tree.py`) are kept here too, under the key `UPLOAD`. They share no inodes.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple, final

from orch.common.platform import users
from orch.core.run_data.chunks import digest_of
from orch.model.run_data.data_refs import NODE_ATTRIBUTE
from orch.model.run_data.names import NodeCache
from orch.model.tenants.shares import furthest_over
from orch.node.fs.confined import Confined
from orch.node.fs.disk_space import Use, measure
from orch.node.run_data.host.donors import Donor

PREFIX: Final = "inputs."
LEASE: Final = "inputs"
"""The kind of a task's state file that lists the trees which the task has mounted, for this agent and the next."""
UPLOAD: Final = "upload"
UPLOADS_OF_A_NAMESPACE: Final = 8
"""How many trees of uploads a namespace keeps. A task compares its upload with each."""
IDLE_SECONDS: Final = 7 * 24 * 3600
ADVERTISED: Final = 64
"""How many of the last used trees the scheduler knows of."""
READER: Final = "reader="
"""Starts the line of a lease that has the create index and the name of the task's namespace."""
_LISTINGS: Final = "listings"
"""The directory with the file `SPACE.TREE.FAMILY` for each tree."""
_DRAFT: Final = "draft"
_DELETED: Final = ".deleted-"


class TreeID(NamedTuple):
    """`space` is that of the owner's chunks, `key` is the source's `cache_key`, and `content` hashes the manifests.

    `family` is the `cache_key` of the source without its version.
    """

    space: str
    key: str
    content: str
    family: str = "none"

    def __str__(self) -> str:
        return f"{PREFIX}{self.space}/{self.key}-{self.content}"


@final
class InputTrees:
    """No size limits a tree. Trees that no task uses make way on a low disk, and expire. Thread-safe."""

    def __init__(self, root: Path, allocs: Path, boot_id: str) -> None:
        self.on_change: Callable[[], None] = lambda: None
        """Called when `attributes` may have changed."""
        self._root = root
        self._allocs = allocs
        self._boot = digest_of(boot_id.encode() or os.urandom(8)).hex()[:8]
        self._lock = threading.Lock()
        self._holders: Counter[str] = Counter()
        self._builders: dict[str, threading.Lock] = {}
        self._sizes: dict[tuple[str, ...], list[int]] = {}
        """For each group of mounted trees that may share files."""
        self._upload_bytes: dict[Path, int] = {}

    @contextmanager
    def holding(self, tree: TreeID) -> Iterator[None]:
        """Protect a tree or its draft from eviction, until the task has its copy or its lease."""
        with self._lock:
            self._holders[str(tree)] += 1
            self._builders.setdefault(str(tree), threading.Lock())
        try:
            yield
        finally:
            with self._lock:
                self._holders[str(tree)] -= 1
                if not self._holders[str(tree)]:
                    del self._holders[str(tree)], self._builders[str(tree)]

    def path(self, tree: TreeID) -> Path:
        """Where the complete tree is."""
        return self._path_of(str(tree))

    def listing(self, tree: TreeID) -> Path:
        """Where the list of the tree's files is."""
        return self._root / _LISTINGS / f"{tree.space}.{tree.key}-{tree.content}.{tree.family}"

    def donors(self, tree: TreeID) -> list[Donor]:
        """The other complete trees of the tree's family, the most recently used first."""
        donors = []
        for path in reversed(self._by_age()):
            listing = self.listing(tree).with_name(f"{_listing_stem(path)}.{tree.family}")
            is_complete = path.suffix != f".{_DRAFT}"
            if is_complete and path.parent == self.path(tree).parent and listing.exists():
                donors.append(Donor(path, listing, is_verified=path.suffix == f".{self._boot}"))
        return donors

    def relatives(self, tree: TreeID) -> list[TreeID]:
        """The `donors` that have the tree's key."""
        return [tree._replace(content=donor.directory.stem.partition("-")[2]) for donor in self.donors(tree)]

    def _listings_of(self, path: Path) -> list[Path]:
        """At most one."""
        return list((self._root / _LISTINGS).glob(f"{_listing_stem(path)}.*"))

    def obtain(self, tree: TreeID, fill: Callable[[Path], None], wait: Callable[[], None]) -> Path:
        """The complete tree, which the caller is `holding`. Raises: OSError, and what the callbacks raise.

        `fill` completes a draft, which may have earlier content. `wait` is called while another task does that.
        """
        path = self.path(tree)
        builder = self._builders[str(tree)]
        while not builder.acquire(timeout=0.2):
            wait()
        try:
            if is_new := not path.exists():
                draft = self._draft(path)
                fill(draft)
                draft.rename(path)
            self.touch(tree)
        finally:
            builder.release()
        if is_new:
            self.on_change()
        return path

    def _draft(self, path: Path) -> Path:
        draft = path.with_suffix(f".{_DRAFT}")
        self._root.mkdir(exist_ok=True)
        users.make_private(self._root)
        path.parent.mkdir(exist_ok=True)
        for earlier in [] if draft.exists() else list(path.parent.glob(f"{path.stem}.*"))[:1]:
            earlier.rename(draft)
        draft.mkdir(exist_ok=True)
        draft.chmod(0o755)
        return draft

    def touch(self, tree: TreeID) -> None:
        """Note a use."""
        with suppress(OSError):
            os.utime(self.path(tree))

    def attributes(self) -> dict[str, str]:
        """The node attribute by which the scheduler prefers this node."""
        complete = [path for path in self._by_age() if path.suffix != f".{_DRAFT}" and not _is_upload(path)]
        keys = sorted({path.name.partition("-")[0] for path in complete[-ADVERTISED:]})
        return {NODE_ATTRIBUTE: ",".join(keys)} if keys else {}

    def mounted(self) -> tuple[NodeCache, ...]:
        """Each mounted tree, once for each namespace that reads the tree. A shared file counts in one tree."""
        mounts: set[tuple[str, str]] = set()
        for _, lines in self._leases():
            if lines and lines[0].startswith(READER):
                mounts.update((lines[0].removeprefix(READER), tree) for tree in lines[1:])
        families: dict[tuple[str, str], tuple[str, ...]] = {}
        for reader, tree in sorted(mounts):
            family = next((listing.suffix for listing in self._listings_of(self._path_of(tree))), tree)
            families[reader, family] = (*families.get((reader, family), ()), tree)
        self._sizes = {trees: self._sizes_of(trees) for trees in set(families.values())}
        return tuple(
            _as_cache(reader, tree, size)
            for (reader, _), trees in families.items()
            for tree, size in zip(trees, self._sizes[trees], strict=True)
        )

    def measure_mounted(self) -> list[tuple[Use, frozenset[str]]]:
        """What each mounted tree takes of the disk, and the IDs of its allocations. A shared file counts once."""
        readers: dict[str, set[str]] = {}
        for alloc_id, lines in self._leases():
            for tree in lines:
                if tree.startswith(PREFIX):
                    readers.setdefault(tree, set()).add(alloc_id)
        counted: set[int] = set()
        return [
            (measure(str(self._path_of(tree)), sys.maxsize, into=counted), frozenset(readers[tree]))
            for tree in sorted(readers)
        ]

    def _sizes_of(self, trees: tuple[str, ...]) -> list[int]:
        """What each tree adds to the trees before. A complete tree never changes, so one scan is enough."""
        if any(self._sizes.get(trees, ())):
            return self._sizes[trees]
        counted: set[int] = set()
        return [measure(str(self._path_of(tree)), sys.maxsize, into=counted).apparent_bytes for tree in trees]

    def _path_of(self, tree: str) -> Path:
        return self._root / f"{tree}.{self._boot}"

    # --- eviction --------------------------------------------------------------------------------------------------

    def free_space(self, is_low: Callable[[], bool]) -> None:
        """Evict unused trees while the disk is low. The namespace with the most trees loses its oldest first."""

        def choose(idle: list[Path]) -> list[Path]:
            largest = furthest_over(Counter(path.parent for path in idle)) if idle else None
            return [path for path in idle if path.parent == largest][:1]

        while self._root.exists() and is_low() and self._evict(choose):
            continue

    def trim(self, now: float) -> tuple[NodeCache, ...]:
        """Delete expired trees. Returns the namespaces, whose sizes are 0 because only `mounted` trees count."""
        if any(_used_at(path) < now - IDLE_SECONDS for path in self._by_age()):
            self._evict(lambda idle: [path for path in idle if _used_at(path) < now - IDLE_SECONDS])
        for path in self._root.glob(f"{_DELETED}*"):  # of an agent that died while it deleted
            Confined(self._root).remove(path.name)
        spaces = {path.parent.name: path.parent.name.removeprefix(PREFIX).partition("-") for path in self._by_age()}
        return tuple(
            NodeCache(name=name, namespace=namespace, namespace_index=int(index), size=0)
            for name, (index, _, namespace) in sorted(spaces.items())
        )

    def limit_uploads(self, budget: int) -> int:
        """Evict unused trees of uploads that are too many or too large. Returns what the rest takes of the budget."""
        known = self._upload_bytes
        sizes = self._upload_bytes = {
            path: known[path] if path in known and path.suffix != f".{_DRAFT}" else measure(str(path)).bytes
            for path in filter(_is_upload, self._by_age())
        }

        def choose(idle: list[Path]) -> list[Path]:
            idle = [path for path in idle if path in sizes]
            counts = Counter(path.parent for path in sizes)
            chosen = [path for path in idle if counts[path.parent] > UPLOADS_OF_A_NAMESPACE][:1]
            if not chosen and idle and sum(sizes.values()) > budget:
                used: Counter[Path] = Counter()
                for path in idle:
                    used[path.parent] += sizes[path]
                chosen = [next(path for path in idle if path.parent == furthest_over(used))]
            for path in chosen:
                del sizes[path]
            return chosen

        while sizes and self._evict(choose):
            continue
        return min(sum(sizes.values()), budget)

    def retire(self, names: Collection[str]) -> None:
        """Delete the unused trees of these namespaces of `trim`."""
        if any(name.startswith(PREFIX) for name in names):
            self._evict(lambda idle: [path for path in idle if path.parent.name in names])

    def _by_age(self) -> list[Path]:
        """All trees and drafts, the least recently used first."""
        return sorted(self._root.glob(f"{PREFIX}*/*"), key=_used_at)

    def _evict(self, choose: Callable[[list[Path]], list[Path]]) -> bool:
        """A tree loses its name before its first file. Returns whether any tree was deleted."""
        deleted = []
        with self._lock, suppress(OSError):  # a lease that cannot be read may name any tree
            used = self._holders.keys() | self._leased()
            for path in choose([path for path in self._by_age() if f"{path.parent.name}/{path.stem}" not in used]):
                deleted.append(path.rename(self._root / f"{_DELETED}{os.urandom(8).hex()}"))
                for listing in self._listings_of(path):
                    listing.unlink()
        for path in deleted:
            Confined(self._root).remove(path.name)
        if deleted:
            self.on_change()
        return bool(deleted)

    def _leased(self) -> set[str]:
        return {line for _, lines in self._leases() for line in lines}

    def _leases(self) -> list[tuple[str, list[str]]]:
        """The allocation's ID and the lines of each lease. Raises: OSError."""
        leases = []
        for lease in self._allocs.glob(f"*/.*.{LEASE}"):
            with suppress(FileNotFoundError):
                leases.append((lease.parent.name, lease.read_text().split()))
        return leases


def _is_upload(tree: Path) -> bool:
    return tree.name.startswith(f"{UPLOAD}-")


def _listing_stem(tree: Path) -> str:
    return f"{tree.parent.name.removeprefix(PREFIX)}.{tree.stem}"


def _as_cache(reader: str, tree: str, size: int) -> NodeCache:
    """A retired and unused cache shows in the namespace's usage, but takes no room under `max_stored_bytes`.

    A team with a small limit may read a large shared version, and a gang mounts a version on every node.
    """
    index, _, namespace = reader.partition("-")
    name = f"mounted.{reader}/{tree}"
    return NodeCache(name=name, namespace=namespace, namespace_index=int(index), size=size, is_retired=True)


def _used_at(path: Path) -> float:
    try:
        return path.stat().st_mtime
    except OSError:
        return time.time()
