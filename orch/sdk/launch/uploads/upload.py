"""The input of a Python run: a manifest of its plan, its files and the code that starts it."""

from __future__ import annotations

import dataclasses
import functools
import heapq
import io
import json
import os
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeAlias, final

from msgspec.structs import replace

from orch.common.imported_files import SourceFile
from orch.common.platform import WINDOWS
from orch.common.run_data.packing import MIN_PACK_BYTES, FileShrank, Packer
from orch.common.run_data.transfer import BATCH_BYTES, Sender, Sink
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import Entry, Kind, Manifest, chunks_of
from orch.model.errors import BadRequest, ChunksMissing, DiskFull
from orch.model.run_data.stored import DataRecord, JobKey, split_digests, upload_name
from orch.sdk.client.sync_client import Client
from orch.sdk.launch.retries import RETRY_SECONDS
from orch.sdk.launch.transfers import BINARY, OUTAGE_SECONDS, Meter, listed, open_store, parents, shown
from orch.sdk.launch.uploads import libraries, upload_index
from orch.sdk.launch.uploads.project_files import MODE_BITS, Stamp, Tree, link_target, mode_of, stamp_of
from orch.task import entry as task_entry
from orch.task import repository
from orch.task.layout import OWN

TRIES: Final = 3
_CODE: Final = b"local/code/"
_STABLE: Final = (
    f"lib/{task_entry.PACKAGE}",
    "lib/cloudpickle/",
    f"{repository.DIRECTORY}/objects/",
    f"{repository.DIRECTORY}/",
)
"""Each has a pack of its own, which is the same in many runs, and so is stored once."""

Files: TypeAlias = Mapping[str, bytes | Path]
"""Contents or local files, by their paths below the task's `local`."""


@final
class Upload:
    """A working directory's tree, and further files.

    The tree decides about the paths that it has or excludes, except that a module's source replaces the tree's file.
    """

    def __init__(self, plan: Mapping[str, object], files: Files, tree: Tree, command: str = "") -> None:
        self._command = command
        self._tree = tree = without_sources(tree, sources_in_tree(files))
        self._files: dict[str, bytes | Path] = {
            **libraries.task_package(),
            task_entry.PLAN: json.dumps(plan).encode(),
        }
        for path, content in files.items():
            top, _, name = path.partition("/")
            if top != "code" or not (name in tree or tree.excludes(name)):
                self._files[path] = content
        self._tree_bytes = sum(stamp[0] for stamp in tree.files.values())
        self._bytes = self._tree_bytes + sum(map(size_of, self._files.values()))

    @property
    def is_large(self) -> bool:
        """Whether the changes since the last upload take long enough to first check all that could reject the run."""
        known_bytes = sum(entry.size for group in self._unchanged_groups for entry, _ in group)
        return self._bytes - known_bytes > BATCH_BYTES

    @functools.cached_property
    def _stamps(self) -> Mapping[bytes, Stamp]:
        return {_CODE + os.fsencode(name): stamp for name, stamp in self._tree.files.items()}

    @functools.cached_property
    def _unchanged_groups(self) -> list[upload_index.Group]:
        groups = upload_index.load(self._tree.root) if self._tree_bytes >= MIN_PACK_BYTES else []
        stamps = self._stamps
        return [group for group in groups if all(stamps.get(entry.path) == stamp for entry, stamp in group)]

    def store(self, client: Client, job: JobKey, release: str = "") -> None:
        """Send what the store lacks, and commit the input of the run, or of a service's release. Raises: OrchError."""
        may_take_long = self._bytes > BATCH_BYTES  # the store may have lost the last upload
        try:
            with open_store(client, job, OUTAGE_SECONDS if may_take_long else RETRY_SECONDS) as remote:
                if may_take_long:
                    self._check_room(remote)
                for _ in range(TRIES - 1):
                    with suppress(ChunksMissing, FileShrank):
                        return remote.commit(self.send(remote, release=release))
                remote.commit(self.send(remote, release=release))
        except OSError as error:
            path = shown(os.fsdecode(error.filename or self._tree.root))
            reason = error.strerror or error.args[0]
            raise BadRequest(f"cannot upload {path}: {reason}; omit the file with -exclude or exclude=") from None
        except (BadRequest, DiskFull) as error:
            if self._tree_bytes < MIN_PACK_BYTES:
                raise
            largest = listed(heapq.nlargest(3, self._tree.files, key=self._tree.files.__getitem__))
            raise type(error)(
                f"{error}. The upload has {self._bytes / 2**20:.1f} MiB (largest: {largest}); -exclude omits files"
            ) from None

    def _check_room(self, sink: Sink) -> None:
        """Reject an upload that cannot fit before any of it is sent. Only content that the store lacks counts."""
        try:
            sink.reserve((), self._bytes)
        except BadRequest, DiskFull:
            self.send(_DryRun(sink), "Checking the upload's size")

    def send(self, sink: Sink, action: str = "Uploading", *, release: str = "") -> DataRecord:
        """Send the chunks, and return the record to commit. Raises: OSError, OrchError."""
        with Meter(action, self._bytes) as meter, Sender(sink, meter.advance) as sender:
            entries = (*self._directories_and_links(), *self._pack_files(sender), *self._pack_tree(sender, meter))
            manifest = Manifest.plain(sorted(entries, key=lambda entry: entry.path))
            return replace(sender.finish(manifest, "input", upload_name(release)), command=self._command)

    def _directories_and_links(self) -> Collection[Entry]:
        root = self._tree.root
        implied = {"code", OWN, *(parent for name in self._files for parent in parents(name))}
        entries = [Entry(os.fsencode(f"local/{name}"), Kind.DIRECTORY, 0o755, time.time_ns()) for name in implied]
        for name in self._tree.directories:
            status = os.stat(f"{root}/{name}")
            mode = status.st_mode & MODE_BITS
            entries.append(Entry(_CODE + os.fsencode(name), Kind.DIRECTORY, mode, status.st_mtime_ns))
        for name in self._tree.links:
            link = root / name
            target = os.fsencode(link_target(self._tree, name))
            digest = digest_of(os.fsencode(os.readlink(link)))  # by which a download knows that the link is unchanged
            modified = link.lstat().st_mtime_ns
            entries.append(Entry(_CODE + os.fsencode(name), Kind.SYMLINK, 0o777, modified, 0, digest, target=target))
        return {entry.path: entry for entry in entries}.values()

    def _pack_files(self, sender: Sender) -> Sequence[Entry]:
        packer = Packer(sender)
        remaining = dict(self._files)
        now = time.time_ns()
        for prefix in (*_STABLE, ""):
            for name in sorted(name for name in remaining if name.startswith(prefix)):
                path = os.fsencode(f"local/{name}")
                content = remaining.pop(name)
                if isinstance(content, Path):
                    pack_file(packer, path, os.fsencode(content))
                elif isinstance(content, SourceFile):
                    mode = 0o644 if WINDOWS else content.mode & MODE_BITS
                    entry = Entry(path, Kind.FILE, mode, content.mtime_ns, len(content))
                    packer.add_file(entry, io.BytesIO(content).read)
                else:
                    packer.add_file(Entry(path, mtime_ns=now, size=len(content)), io.BytesIO(content).read)
            packer.end_pack()
        return packer.entries()

    def _pack_tree(self, sender: Sender, meter: Meter) -> Sequence[Entry]:
        root = self._tree.root
        unread = dict(self._stamps)
        groups = self._unchanged_groups
        missing = sender.keep(chunks_of(group[0][0] for group in groups))
        groups = [group for group in groups if missing.isdisjoint(split_digests(group[0][0].chunks))]
        unchanged = [entry for group in groups for entry, _ in group]
        for entry in unchanged:
            del unread[entry.path]
        meter.advance(sum(entry.size for entry in unchanged))
        packer = Packer(sender)
        directory = os.fsencode(f"{root}/")
        settled = {}
        for path in unread:
            now = time.time_ns()
            stamp = pack_file(packer, path, directory + path[len(_CODE) :])
            if upload_index.is_settled(stamp, now):
                settled[path] = stamp
        entries = packer.entries()
        if new_groups := upload_index.groups_of(entries, settled):
            upload_index.save(root, groups + new_groups)
            del self._unchanged_groups
        return [*unchanged, *entries]


def size_of(content: bytes | Path) -> int:
    return content.stat().st_size if isinstance(content, Path) else len(content)


def sources_in_tree(files: Files) -> dict[str, SourceFile]:
    """The sources of modules, by their names in the working directory."""
    below = ((path.removeprefix("code/"), content) for path, content in files.items() if path.startswith("code/"))
    return {name: content for name, content in below if isinstance(content, SourceFile)}


def without_sources(tree: Tree, names: Collection[str]) -> Tree:
    """The tree without the sources of these modules, and without packages that would hide those."""
    if not names:
        return tree
    replaced = {*names, *(f"{name.removesuffix('.py')}/__init__.py" for name in names)}
    return dataclasses.replace(
        tree,
        files={name: stamp for name, stamp in tree.files.items() if name not in replaced},
        links={name: target for name, target in tree.links.items() if name not in replaced},
    )


def differing_sources(root: Path, files: Files) -> Iterator[str]:
    """The names of the modules whose files in the working directory are not what is uploaded."""
    for name, source in sources_in_tree(files).items():
        try:
            is_same = (root / name).read_bytes() == source
        except OSError:
            is_same = False
        if not is_same:
            yield name


def pack_file(packer: Packer, path: bytes, source: bytes) -> Stamp:
    """Returns the stamp from before the file was read."""
    descriptor = os.open(source, os.O_RDONLY | BINARY)
    try:
        status = os.fstat(descriptor)
        entry = Entry(path, Kind.FILE, mode_of(descriptor, status), status.st_mtime_ns, status.st_size)
        packer.add_file(entry, functools.partial(os.read, descriptor))
    except OSError as error:
        error.filename = source
        raise
    finally:
        os.close(descriptor)
    return stamp_of(status)


@final
class _DryRun:
    """A `Sink` that stores nothing, and asks whether the missing chunks would fit."""

    def __init__(self, sink: Sink) -> None:
        self._sink = sink

    def reserve(self, chunks: Sequence[tuple[bytes, int]], sent_bytes: int) -> Collection[bytes]:
        missing = set(self._sink.reserve([(digest, 0) for digest, _ in chunks], 0))
        self._sink.reserve((), sent_bytes + sum(size for digest, size in chunks if digest in missing))
        return missing

    def put(self, digest: bytes, content: bytes) -> None:
        """The chunk is only counted."""
