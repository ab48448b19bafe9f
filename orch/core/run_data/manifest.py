"""A manifest: files, directories and links in terms of chunks.

Paths are relative to the task directory, with `/` between components. They are bytes, because a file's name need not
be UTF-8. A manifest comes from a user or a task, so `decode` checks all of it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import Enum, IntEnum, StrEnum, auto
from itertools import batched
from typing import Final, TypeAlias

import msgspec
from msgspec.structs import force_setattr, replace

from orch.core.run_data.chunks import CHUNK_BYTES, digest_of
from orch.model.errors import BadRequest
from orch.model.run_data.stored import DIGEST_BYTES, split_digests

VERSION: Final = 1
MAX_MANIFEST_BYTES: Final = 512 << 20
"""Nodes and servers read no larger manifest of an upload or a version, which has about 3.9 million files."""
PACKED_BYTES: Final = 1 << 20
"""Files below this size share chunks."""
JOURNALS: Final = (b"-wal", b"-shm")
"""What SQLite appends to a database's name in WAL mode. Only a rank that writes gets a rollback journal."""
_BAD_PARTS: Final = (b"//", b"/./", b"/../", b"\0")
_CHECKED_AT_ONCE: Final = 1000

Awaited: TypeAlias = tuple[tuple[bytes, ...], ...]
"""Groups of paths with `N` for each number. A new save writes a file of each group."""


class Kind(IntEnum):
    FILE = 0
    DIRECTORY = 1
    SYMLINK = 2


class Role(StrEnum):
    """What a stored tree is to its owner."""

    UPLOAD = "upload"
    """What a client has sent: the code of a run, or a version of named data."""
    CHECKPOINT = "checkpoint"
    OUTPUTS = "outputs"
    """The declared outputs. A run that declares none has all its new and changed files in this role."""
    CHANGES = "changes"
    """The other new and changed files of a run that declares outputs."""
    ITEM = "item"
    """The outputs of an array's items or a map's calls, each below its index."""


class FileRole(Enum):
    """What an entry is to its manifest. The tree of each `Role` is made of these entries."""

    WRITTEN = auto()
    """All of an upload. In a generation: what the run wrote below `checkpoint` and `outputs`, in any attempt."""
    UNCHANGED = auto()
    """Still as uploaded below `checkpoint` and `outputs`, for a download to a directory that lacks the entry."""
    DELETED = auto()
    """Uploaded or restored, and then deleted by the run."""
    UNDECLARED = auto()
    """Created or changed outside `checkpoint` and `outputs`."""
    LEFT_NEW = auto()
    """The path of a new file that only the node has."""
    LEFT_CHANGED = auto()
    """The path of an undeclared, uploaded file that was deleted or changed only on the node."""


WITH_CONTENT: Final = (FileRole.WRITTEN, FileRole.UNCHANGED, FileRole.UNDECLARED)
LEFT_ON_NODE: Final = (FileRole.LEFT_NEW, FileRole.LEFT_CHANGED)


class Entry(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True, gc=False):
    """One path. A file's content is `size` bytes from `offset` of the concatenated `chunks`.

    `target` is where a symlink points. Files with the same `target` are hard links of each other.
    """

    path: bytes
    kind: Kind = Kind.FILE
    mode: int = 0o644
    mtime_ns: int = 0
    size: int = 0
    digest: bytes = b""
    """See `file_digest`."""
    chunks: bytes = b""
    offset: int = 0
    uid: int = 0
    gid: int = 0
    target: bytes = b""
    uploaded_digest: bytes = b""
    """In a generation: the digest of the file that the run's upload had at this path."""
    is_restored: bool = False
    """In a generation: an earlier attempt wrote the entry, and this attempt has not changed the entry."""
    creator: int = 0
    """In a gang's generation: 1 more than the rank whose file an earlier attempt left at this path; otherwise 0."""


Files: TypeAlias = Mapping[FileRole, tuple[Entry, ...]]


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """An upload, a version of named data, or one rank's part of a generation. `encode` gives the stored form."""

    files: Files = {}
    omitted: Mapping[FileRole, int] = {}
    """How many more files each role has. The API hides some from a reader, and a node of 0.6.0 has not named all."""
    checkpoint: bytes = b""
    outputs: tuple[bytes, ...] = ()
    local_directories: tuple[bytes, ...] = ()
    """The absolute paths at which the task saw `local`, which give absolute links their meaning."""
    declares: bool = False
    """Whether the program declares its saves."""
    awaited: Awaited = ()
    """Of suspect files: what a new save replaces."""
    has_only_published: bool = False
    """Whether `outputs` are the published paths of a run that declares no outputs."""

    def __post_init__(self) -> None:
        # An empty role equals an absent role.
        force_setattr(self, "files", {role: entries for role, entries in self.files.items() if entries})
        force_setattr(self, "omitted", {role: count for role, count in self.omitted.items() if count > 0})

    @classmethod
    def plain(cls, entries: Iterable[Entry]) -> Manifest:
        """A manifest with only written entries, such as an upload."""
        return cls(files={FileRole.WRITTEN: tuple(entries)})

    def of(self, *roles: FileRole) -> tuple[Entry, ...]:
        """The entries of these roles, in this order."""
        return sum((self.files.get(role, ()) for role in roles), ())

    @property
    def entries(self) -> tuple[Entry, ...]:
        """The written entries, which are all that a plain manifest has."""
        return self.of(FileRole.WRITTEN)

    def with_files(self, files: Files) -> Manifest:
        """The manifest with other entries in these roles."""
        return replace(self, files={**self.files, **files})

    def where(self, is_kept: Callable[[Entry], bool], *roles: FileRole) -> Manifest:
        """The manifest with only some of the entries of these roles."""
        return self.with_files({role: tuple(filter(is_kept, self.of(role))) for role in roles})

    @property
    def keeps_all(self) -> bool:
        """Whether the run declares no outputs, so that all its new and changed files are outputs."""
        return self.has_only_published or not self.outputs

    def left_alone(self, role: Role) -> list[Entry]:
        """What is still as uploaded in a role's tree."""
        return entries_below(self.of(FileRole.UNCHANGED), self._roots(role))

    def written(self, role: Role) -> list[Entry]:
        """What the owner wrote in a role's tree."""
        if role in (Role.UPLOAD, Role.ITEM):
            return list(self.entries)
        role_of_others = Role.OUTPUTS if self.keeps_all else Role.CHANGES
        return [*self.below(self._roots(role)), *(self.of(FileRole.UNDECLARED) if role is role_of_others else ())]

    def deleted(self, role: Role) -> list[Entry]:
        """The uploaded or restored entries that the run has deleted in a role's tree."""
        return entries_below(self.of(FileRole.DELETED), self._roots(role))

    def _roots(self, role: Role) -> tuple[bytes, ...]:
        if role is Role.CHECKPOINT and self.checkpoint:
            return (self.checkpoint,)
        return self.outputs if role is Role.OUTPUTS else ()

    def without_checkpoint(self) -> Manifest:
        """The results of a generation: its outputs and its changes."""
        roles = FileRole.WRITTEN, FileRole.UNCHANGED
        results = self.with_files({role: tuple(entries_below(self.of(role), self.outputs)) for role in roles})
        return replace(results, checkpoint=b"")

    @property
    def stored_entries(self) -> tuple[Entry, ...]:
        """All entries whose chunks the manifest needs."""
        return self.of(*WITH_CONTENT)

    @property
    def file_bytes(self) -> int:
        return sum(entry.size for entry in self.entries)

    def below(self, paths: Iterable[bytes]) -> list[Entry]:
        """The entries of these paths, and of all that is below them."""
        return entries_below(self.entries, paths)

    def tree_below(self, paths: Iterable[bytes]) -> list[Entry]:
        """As `below`, with the unchanged uploads."""
        return entries_below(self.of(FileRole.WRITTEN, FileRole.UNCHANGED), paths)

    def linked_path(self, entry: Entry) -> bytes:
        """For an absolute link into the task's `local`, the target from the task directory; otherwise empty."""
        if entry.kind is Kind.SYMLINK and b".." not in entry.target.split(b"/"):
            for directory in self.local_directories:
                if entry.target.startswith(directory + b"/"):
                    return b"local" + entry.target.removeprefix(directory)
        return b""


def entries_below(entries: Iterable[Entry], paths: Iterable[bytes]) -> list[Entry]:
    """See `Manifest.below`."""
    prefixes = tuple(path + b"/" for path in paths)
    return [entry for entry in entries if (entry.path + b"/").startswith(prefixes)]


def local_path(path: bytes, home: bytes = b"home") -> bytes:
    """A run's files are named from its working directory, and those of a job file from `local/`."""
    if (path + b"/").startswith(b"local/home/"):
        return home + path.removeprefix(b"local/home")
    for top in (b"local/code/", b"local/"):
        if path.startswith(top):
            return path[len(top) :]
    return path.rpartition(b"/")[2]


def file_digest(block_digests: Sequence[bytes]) -> bytes:
    """A file's digest, given the digest of each block of `CHUNK_BYTES`. Packing does not change a file's digest."""
    return block_digests[0] if len(block_digests) == 1 else digest_of(b"".join(block_digests))


def chunks_of(entries: Iterable[Entry]) -> list[bytes]:
    """The digests of the chunks that these entries use, each once."""
    lists = dict.fromkeys(entry.chunks for entry in entries)
    return list(dict.fromkeys(split_digests(b"".join(lists))))


class _Stored(msgspec.Struct, frozen=True, kw_only=True):
    """The form in which every release stores and sends a manifest: a list for each role."""

    version: int = VERSION
    entries: tuple[Entry, ...] = ()
    removed: tuple[Entry, ...] = ()
    checkpoint: bytes = b""
    outputs: tuple[bytes, ...] = ()
    left: tuple[bytes, ...] = ()
    left_count: int = 0
    unchanged: tuple[Entry, ...] = ()
    edited: tuple[Entry, ...] = ()
    hidden_edits: int = 0
    unstored: tuple[bytes, ...] = ()
    unstored_count: int = 0
    local_directories: tuple[bytes, ...] = ()
    declares: bool = False
    awaited: Awaited = ()
    has_only_published: bool = False


READABLE_LISTS: Final = ("entries", "unchanged")
"""The keys of the stored form that have what a reader of a version gets."""


def encode(manifest: Manifest) -> bytes:
    left = tuple(entry.path for entry in manifest.of(FileRole.LEFT_NEW))
    unstored = tuple(entry.path for entry in manifest.of(FileRole.LEFT_CHANGED))
    stored = _Stored(
        entries=manifest.of(FileRole.WRITTEN),
        removed=manifest.of(FileRole.DELETED),
        unchanged=manifest.of(FileRole.UNCHANGED),
        edited=manifest.of(FileRole.UNDECLARED),
        hidden_edits=manifest.omitted.get(FileRole.UNDECLARED, 0),
        left=left,
        left_count=len(left) + manifest.omitted.get(FileRole.LEFT_NEW, 0),
        unstored=unstored,
        unstored_count=len(unstored) + manifest.omitted.get(FileRole.LEFT_CHANGED, 0),
        checkpoint=manifest.checkpoint,
        outputs=manifest.outputs,
        local_directories=manifest.local_directories,
        declares=manifest.declares,
        awaited=manifest.awaited,
        has_only_published=manifest.has_only_published,
    )
    return msgspec.msgpack.encode(stored)


def decode(data: bytes) -> Manifest:
    """Raises: BadRequest if the manifest is malformed, or names a path outside its directory."""
    try:
        stored = msgspec.msgpack.decode(data, type=_Stored)
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise BadRequest(f"the manifest is malformed: {error}") from None
    if stored.version != VERSION:
        raise BadRequest(f"the manifest has format {stored.version}, and this orch reads {VERSION}: upgrade orch")
    manifest = Manifest(
        files={
            FileRole.WRITTEN: stored.entries,
            FileRole.DELETED: stored.removed,
            FileRole.UNCHANGED: stored.unchanged,
            FileRole.UNDECLARED: stored.edited,
            FileRole.LEFT_NEW: tuple(map(Entry, stored.left)),
            FileRole.LEFT_CHANGED: tuple(map(Entry, stored.unstored)),
        },
        omitted={
            FileRole.UNDECLARED: stored.hidden_edits,
            FileRole.LEFT_NEW: stored.left_count - len(stored.left),
            FileRole.LEFT_CHANGED: stored.unstored_count - len(stored.unstored),
        },
        checkpoint=stored.checkpoint,
        outputs=stored.outputs,
        local_directories=stored.local_directories,
        declares=stored.declares,
        awaited=stored.awaited,
        has_only_published=stored.has_only_published,
    )
    _check(manifest)
    return manifest


def _check(manifest: Manifest) -> None:
    """The files that are left on a node are only shown, and never written."""
    for entries in batched(manifest.of(*WITH_CONTENT, FileRole.DELETED), _CHECKED_AT_ONCE, strict=False):
        if _has_invalid_path(entries):
            invalid = next(entry for entry in entries if _has_invalid_path([entry]))
            raise BadRequest(f"the manifest has the invalid path {invalid.path!r:.200}")
    for entry in manifest.stored_entries:
        blocks = -(-(entry.offset + entry.size) // CHUNK_BYTES)
        if entry.size < 0 or entry.offset < 0 or len(entry.chunks) != blocks * DIGEST_BYTES:
            raise BadRequest(f"the manifest's chunks do not match the size of {entry.path!r:.200}")
        if not 0 <= entry.mode <= 0o7777 or not 0 <= entry.uid | entry.gid < 1 << 32:
            raise BadRequest(f"the manifest has an invalid mode or owner for {entry.path!r:.200}")


def _has_invalid_path(entries: Sequence[Entry]) -> bool:
    paths = b"/%s/" % b"/".join([entry.path for entry in entries])
    return any(part in paths for part in _BAD_PARTS) or b"\0" in b"".join([entry.target for entry in entries])


def merge(ranks: Sequence[Manifest]) -> Manifest:
    """The tree of a generation, as if its ranks had shared one directory.

    A write of this attempt beats a deletion, which beats a restored copy. Among writes, that of the file's creator
    wins, because a rank may rewrite another rank's restored file just by opening it. Then the lowest rank above 0 wins.
    """
    if len(ranks) == 1:
        return ranks[0]
    removed = {entry.path: entry for manifest in ranks for entry in manifest.of(FileRole.DELETED)}
    ordered = [(rank + 1, entry) for rank in (0, *range(len(ranks) - 1, 0, -1)) for entry in ranks[rank].entries]
    entries = {entry.path: entry for _, entry in ordered if entry.is_restored and entry.path not in removed}
    written = [(writer, entry) for writer, entry in ordered if not entry.is_restored]
    entries.update((entry.path, replace(entry, creator=entry.creator or writer)) for writer, entry in written)
    entries.update((entry.path, entry) for writer, entry in written if entry.creator == writer)
    _unmix_databases(ranks, into=entries)
    undeclared = {entry.path: entry for manifest in reversed(ranks) for entry in manifest.of(FileRole.UNDECLARED)}
    unchanged = ranks[0].of(FileRole.UNCHANGED)
    files = {
        FileRole.WRITTEN: tuple(entries.values()),
        FileRole.DELETED: tuple(entry for path, entry in removed.items() if path not in entries),
        FileRole.UNCHANGED: tuple(
            entry for entry in unchanged if entry.path not in entries and entry.path not in removed
        ),
        FileRole.UNDECLARED: tuple(undeclared.values()),
    }
    files |= {role: _union(manifest.of(role) for manifest in ranks) for role in LEFT_ON_NODE}
    # The ranks share their uploaded files, and each has new files of its own.
    omitted = {role: max(manifest.omitted.get(role, 0) for manifest in ranks) for role in FileRole}
    omitted[FileRole.LEFT_NEW] = sum(manifest.omitted.get(FileRole.LEFT_NEW, 0) for manifest in ranks)
    return replace(
        ranks[0],
        files=files,
        omitted=omitted,
        outputs=_union(manifest.outputs for manifest in ranks),
        awaited=_union(manifest.awaited for manifest in ranks),
        local_directories=_union(manifest.local_directories for manifest in ranks),
    )


def _union[T](groups: Iterable[Iterable[T]]) -> tuple[T, ...]:
    return tuple(dict.fromkeys(item for group in groups for item in group))


def _unmix_databases(ranks: Sequence[Manifest], *, into: dict[bytes, Entry]) -> None:
    """Take a database and its journals from its creator alone, if that rank has written any of these files.

    A rank gets a journal of its own just by opening the database, and that journal would hide the creator's commits.
    """
    journals = (entry.path for manifest in ranks for entry in manifest.entries if entry.path.endswith(JOURNALS))
    databases = sorted({path.rpartition(b"-")[0] for path in journals} & into.keys())
    by_rank = [{entry.path: entry for entry in manifest.entries} for manifest in ranks] if databases else []
    for database in databases:
        creator = into[database].creator if database in into else 0
        files = by_rank[creator - 1] if 0 < creator <= len(ranks) else {}
        paths = [database, *(database + suffix for suffix in JOURNALS)]
        own = {path: replace(files[path], creator=creator) for path in paths if path in files}
        if database in own and own[database].kind is Kind.FILE and not all(one.is_restored for one in own.values()):
            for path in paths:
                into.pop(path, None)
            into.update(own)


def contested(ranks: Sequence[Manifest]) -> list[bytes]:
    """The files that several ranks have written with different contents. `merge` keeps one version of each."""
    written: dict[bytes, bytes] = {}
    owned: dict[bytes, bytes] = {}  # a rank keeps its own version through later attempts
    paths = set()
    for creator, manifest in enumerate(ranks, 1):
        for entry in manifest.entries:
            content = entry.digest
            if entry.kind is Kind.SYMLINK:
                content = manifest.linked_path(entry) or entry.target
            if not entry.is_restored and written.setdefault(entry.path, content) != content:
                paths.add(entry.path)
            if entry.creator == creator and owned.setdefault(entry.path, content) != content:
                paths.add(entry.path)
    return sorted(paths)


def conflicting(ranks: Sequence[Manifest]) -> list[bytes]:
    """The `contested` files, without restored databases that have journals: a reader changes those files too."""
    entries = [entry for manifest in ranks for entry in manifest.of(FileRole.WRITTEN, FileRole.DELETED)]
    of_earlier_attempts = {entry.path for entry in entries if entry.creator}
    databases = set()
    for journal in (entry.path for entry in entries if entry.path.endswith(JOURNALS)):
        database = journal.rpartition(b"-")[0]
        if of_earlier_attempts & {journal, database}:
            databases.add(database)
    restored = {database + suffix for database in databases for suffix in (b"", *JOURNALS)}
    return [path for path in contested(ranks) if path not in restored]
