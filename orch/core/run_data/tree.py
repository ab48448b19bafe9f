"""A task's files as a node lists them, and what a restore and a generation make of those files."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

import msgspec
from msgspec.structs import replace

from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest, entries_below
from orch.model.errors import BadRequest

MAX_NAMED: Final = 3
IMPLIED_BYTES: Final = 16 << 20
"""The paths of the directories that an upload does not list may take this much more than its own paths."""
NUMBER: Final = re.compile(rb"\d+")


class Status(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """What the file system says about a path. A task cannot set `ctime_ns`, so an equal status means equal content."""

    kind: Kind = Kind.FILE
    mode: int = 0o644
    size: int = 0
    mtime_ns: int = 0
    ctime_ns: int = 0
    inode: int = 0
    links: int = 1
    uid: int = 0
    gid: int = 0
    target: bytes = b""


Listing: TypeAlias = Mapping[bytes, Status]
Watched: TypeAlias = Mapping[bytes, tuple[bytes, Status]]


class Paths(NamedTuple):
    """What a task declares, relative to the task directory."""

    checkpoint: bytes = b""
    outputs: tuple[bytes, ...] = ()

    @property
    def roots(self) -> tuple[bytes, ...]:
        """The declared paths that are not below another declared path."""
        paths = {self.checkpoint, *self.outputs} - {b""}
        return tuple(sorted(path for path in paths if not is_within(path, paths - {path})))

    def in_checkpoint(self, path: bytes) -> bool:
        return (path + b"/").startswith(self.checkpoint + b"/")


class Baseline(msgspec.Struct, frozen=True, kw_only=True):
    """The checkpoint and outputs before the task's first start, with the entries that they were written from."""

    listing: Listing = {}
    uploaded: Mapping[bytes, Entry] = {}
    restored: Mapping[bytes, Entry] = {}
    other_uploads: tuple[bytes, ...] = ()
    """The uploaded files and links outside the checkpoint and outputs. A file in a directory's place is new."""
    recyclable: tuple[tuple[Entry, Status], ...] = ()
    """The uploaded files that the node's cache takes back if the task leaves them unchanged."""
    watched: Watched = {}
    """The digest and the status of those `other_uploads` whose change would be a result."""
    edited: tuple[Entry, ...] = ()
    """The undeclared files that earlier attempts have stored."""
    has_edits_on_disk: bool = False
    """Whether the node has restored those files. A node of 0.6.0 has only carried them to the next generation."""

    def is_untouched(self, path: bytes, status: Status) -> bool:
        """New or deleted files do not count as a change of their directory."""
        before = self.listing.get(path)
        if before is not None and before.kind is status.kind is Kind.DIRECTORY:
            return before.mode == status.mode
        return before == status

    def written(self, listing: Listing) -> dict[bytes, Status]:
        """The listing without what is still as it was uploaded."""
        return {
            path: status
            for path, status in listing.items()
            if path not in self.uploaded or path in self.restored or not self.is_untouched(path, status)
        }


def is_within(path: bytes, roots: Iterable[bytes]) -> bool:
    """Whether the path is one of the roots, or is below one of the roots."""
    return any(path == root or path.startswith(root + b"/") for root in roots)


def parent_of(path: bytes) -> bytes:
    return path.rpartition(b"/")[0]


def pattern_of(path: bytes) -> bytes:
    """What the paths of successive numbered saves have in common."""
    return NUMBER.sub(b"N", path)


def companion_prefixes(paths: Iterable[bytes]) -> tuple[bytes, ...]:
    """How the paths of a database's journals start, such as `runs.db-wal`."""
    return tuple(path + separator for path in paths for separator in (b"-", b"."))


def shown(path: bytes) -> str:
    """A path for a message, as the user of `orch run` knows the path."""
    return repr(path.removeprefix(b"local/code/").decode(errors="replace")[:200])[1:-1]


def listed(paths: Sequence[bytes]) -> str:
    """Some of the paths, for a message."""
    more = f" and {len(paths) - MAX_NAMED} more" if len(paths) > MAX_NAMED else ""
    return ", ".join(map(shown, paths[:MAX_NAMED])) + more


def ancestors(paths: Iterable[bytes]) -> set[bytes]:
    """All directories above these paths."""
    directories: set[bytes] = set()
    for parent in {path.rpartition(b"/")[0] for path in paths}:
        while parent and parent not in directories:
            directories.add(parent)
            parent = parent_of(parent)
    return directories


# --- restoring -------------------------------------------------------------------------------------------------------


def check_depth(upload: Manifest) -> None:
    """A deep path implies many directories, whose paths would fill a node's memory. Raises: BadRequest."""
    known = {entry.path for entry in upload.entries if entry.kind is Kind.DIRECTORY}
    budget = IMPLIED_BYTES + sum(len(entry.path) for entry in upload.entries)
    for entry in upload.entries:
        parent = parent_of(entry.path)
        while parent and parent not in known:
            known.add(parent)
            budget -= len(parent)
            parent = parent_of(parent)
        if budget < 0:
            raise BadRequest(
                f"the upload implies too many directories that it does not list, such as above {shown(entry.path)}"
            )


def mapped(generation: Manifest, paths: Paths) -> Manifest:
    """What a task with these paths gets of a generation, whose checkpoint directory may have had another name."""
    source = Paths(generation.checkpoint)

    def move(entries: Iterable[Entry]) -> Iterator[Entry]:
        for entry in entries:
            if paths.checkpoint and source.in_checkpoint(entry.path):
                yield replace(entry, path=paths.checkpoint + entry.path.removeprefix(source.checkpoint))
            elif paths.in_checkpoint(entry.path) or is_within(entry.path, paths.outputs):
                yield entry

    old, new = (pattern_of(checkpoint) + b"/" for checkpoint in (source.checkpoint, paths.checkpoint))
    return Manifest(
        files={
            FileRole.WRITTEN: tuple(move(generation.entries)),
            FileRole.DELETED: tuple(move(generation.of(FileRole.DELETED))),
            FileRole.UNDECLARED: generation.of(FileRole.UNDECLARED),
        },
        checkpoint=paths.checkpoint,
        declares=generation.declares,
        awaited=tuple(
            tuple(new + name.removeprefix(old) if name.startswith(old) else name for name in group)
            for group in generation.awaited
        ),
    )


def with_uploaded_checkpoint(generation: Manifest) -> Manifest:
    """The generation for another run, which gets the whole checkpoint although its own upload has none of that."""
    uploaded = entries_below(generation.of(FileRole.UNCHANGED), [generation.checkpoint])
    return generation.with_files({FileRole.WRITTEN: (*uploaded, *generation.entries)})


def relinked(generation: Manifest, local_directory: bytes) -> Manifest:
    """The generation with its absolute links into `local` adapted to a task that sees `local` at this path."""

    def relink(entry: Entry) -> Entry:
        path = generation.linked_path(entry)
        return replace(entry, target=local_directory + path.removeprefix(b"local")) if path else entry

    return generation.with_files({FileRole.WRITTEN: tuple(map(relink, generation.entries))})


def overlay(upload: Manifest, generation: Manifest) -> dict[bytes, Entry]:
    """The upload, without what the run has deleted, and with the generation on top. Raises: BadRequest."""
    entries = {entry.path: entry for entry in upload.entries if entry.path != b"local"}
    for path in entries:
        if not path.startswith(b"local/"):
            raise BadRequest(f"the upload has the path {shown(path)}, which is not below local/")
    for entry in generation.of(FileRole.DELETED):
        if entry.path in entries and entries[entry.path].digest == entry.uploaded_digest:
            del entries[entry.path]
    directories = ancestors(entries)
    replaced = [
        entry.path for entry in generation.entries if entry.kind != Kind.DIRECTORY and entry.path in directories
    ]
    if replaced:
        entries = {path: entry for path, entry in entries.items() if not is_within(path, replaced)}
    entries.update((entry.path, entry) for entry in generation.entries)
    return entries


# --- storing ---------------------------------------------------------------------------------------------------------


def generation_entries(written: Listing, contents: Mapping[bytes, Entry], baseline: Baseline) -> Iterator[Entry]:
    """The entries for what the run wrote. `contents` has the digest and the chunks of each file."""
    first_names: dict[int, bytes] = {}
    no_content = Entry(b"")
    for path in sorted(written):
        status = written[path]
        content = contents.get(path, no_content)
        origin = baseline.restored.get(path) or baseline.uploaded.get(path)
        is_untouched = baseline.is_untouched(path, status)
        mode = status.mode
        before = baseline.listing.get(path)
        if origin is not None and before is not None and (before.kind, before.mode) == (status.kind, mode):
            mode = origin.mode  # the node may have widened the mode for a container
            if status.kind is Kind.FILE and (before.mtime_ns, origin.digest) == (status.mtime_ns, content.digest):
                is_untouched = True  # only the ctime differs, as after a new hard link
        if is_untouched and origin is not None and path not in baseline.restored:
            continue
        target = status.target
        if status.kind is Kind.FILE and status.links > 1:
            target = first_names.setdefault(status.inode, path)
        yield Entry(
            path=path,
            kind=status.kind,
            mode=mode,
            mtime_ns=status.mtime_ns,
            size=status.size,
            digest=content.digest,
            chunks=content.chunks,
            offset=content.offset,
            uid=status.uid,
            gid=status.gid,
            target=target,
            uploaded_digest=baseline.uploaded.get(path, no_content).digest,
            is_restored=is_untouched,
            creator=baseline.restored.get(path, no_content).creator,
        )


def unchanged_entries(paths: Iterable[bytes], contents: Mapping[bytes, Entry], baseline: Baseline) -> Iterator[Entry]:
    """The upload's entries with the chunks of `contents`, because a pack of the upload holds other files too."""
    for path in sorted(paths):
        entry = baseline.uploaded[path]
        content = contents.get(path, entry)
        yield replace(entry, size=content.size, digest=content.digest, chunks=content.chunks, offset=content.offset)


def edited_entries(edited: Listing, contents: Mapping[bytes, Entry], baseline: Baseline) -> Iterator[Entry]:
    """The entries for changed files of `baseline.watched`, and for new files, which have no `uploaded_digest`."""
    for entry in generation_entries(edited, contents, Baseline()):
        yield (
            replace(entry, uploaded_digest=baseline.watched[entry.path][0]) if entry.path in baseline.watched else entry
        )


def removed_entries(listing: Listing, baseline: Baseline) -> Iterator[Entry]:
    """What the run has deleted. The entries name no chunks, because a pack of the upload holds other files too."""
    for path in sorted((baseline.uploaded.keys() | baseline.listing.keys()) - listing.keys()):
        if (entry := baseline.uploaded.get(path)) is not None:
            yield replace(entry, chunks=b"", offset=0, uploaded_digest=entry.digest)
        else:
            entry = baseline.restored.get(path) or Entry(path, baseline.listing[path].kind)
            yield replace(entry, chunks=b"", offset=0, uploaded_digest=b"", is_restored=True)
