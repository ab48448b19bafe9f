"""Gives a task the small files of a large upload from a tree that the namespace's tasks share.

Only a process with a root of its own gets a tree. Any other task can rename files between its directory and the rest
of the disk, and a container's engine need not see the agent's mounts.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias, final

import msgspec

from orch.common.run_data.transfer import Source
from orch.core.run_data import upload_trees
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import Entry, Kind
from orch.core.run_data.tree import Watched
from orch.core.run_data.upload_trees import Contents, Version
from orch.model.jobs.job import BATCH
from orch.model.run_data.stored import DataRecord
from orch.node.fs import task_overlay
from orch.node.fs.confined import Confined
from orch.node.fs.disk_space import is_same_disk
from orch.node.fs.task_overlay import TaskOverlay
from orch.node.run_data.host.input_trees import LEASE, UPLOAD, TreeID
from orch.node.run_data.host.scanner import Cursor
from orch.node.run_data.host.writer import Ownership, Writer
from orch.node.run_data.tasks.declared import state_file
from orch.node.run_data.tasks.transfers import Transfer
from orch.node.run_data.tasks.undeclared import CODE, LOCAL, watched_uploads
from orch.node.state.context import TaskContext
from orch.task import layout

_LEASE: Final = f"{UPLOAD}.{LEASE}"

Fetch: TypeAlias = Callable[[Sequence[Entry], Sequence[Path]], AbstractContextManager[Source]]
"""The source for writing files into the first of some directories, which is later renamed to the others."""


class _Listing(msgspec.Struct, frozen=True, gc=False):
    """What a tree has. The submitter chooses an entry's digest, so `contents` has those that the node has computed."""

    contents: dict[bytes, Version]
    watched: Watched


class Match(NamedTuple):
    """A tree that serves an upload. `watched` is as `Baseline.watched`, for all of the tree."""

    tree: TreeID
    contents: Contents
    watched: Watched
    equal: set[bytes]


def may_have_tree(context: TaskContext) -> bool:
    """Whether nothing but this task uses its directory, and nothing has filled that directory yet.

    An overlay does not sync, which only a batch task can afford: after a reboot such a task starts from the store.
    """
    group = context.alloc.group
    disk = group.ephemeral_disk
    is_inherited = disk is not None and (disk.sticky or disk.migrate)
    is_alone = len(group.tasks) == 1 and context.alloc.job.type == BATCH and not is_inherited
    return is_alone and context.is_isolated_process and not os.path.lexists(context.directory / layout.CODE)


def attach(context: TaskContext, tree: TreeID, hidden: Iterable[bytes]) -> None:
    """Mount a tree that the caller holds under the task's files. Raises: OSError."""
    state_file(context, _LEASE).write_text(str(tree))
    TaskOverlay(context.directory).create(context.shared.inputs.path(tree), hidden)


def discard(context: TaskContext) -> None:
    """Undo `attach`, and remove the working directory, which is incomplete without the tree. Raises: OSError."""
    overlay = TaskOverlay(context.directory)
    if overlay.exists:
        release(context)
        context.files.remove(layout.CODE)
        overlay.remove()


def release(context: TaskContext) -> None:
    """End the mount, and let the node evict the tree. Raises: OSError."""
    TaskOverlay(context.directory).unmount()
    state_file(context, _LEASE).unlink(missing_ok=True)


@final
class UploadTrees:
    """Finds or builds the tree for one task. Methods raise OrchError, OSError, and what cancels the transfer."""

    def __init__(self, context: TaskContext, transfer: Transfer, ownership: Ownership, fetch: Fetch) -> None:
        self._context = context
        self._transfer = transfer
        self._ownership = ownership
        self._fetch = fetch
        self._trees = context.shared.inputs

    @contextmanager
    def holding(self, record: DataRecord, upload: Mapping[bytes, Entry]) -> Iterator[Match | None]:
        """The tree for an upload, which is not evicted meanwhile; None if the task gets a copy."""
        wanted = upload_trees.contents_of(upload)
        if not self._is_worthwhile(wanted):
            yield None
            return
        own = self._tree_id(record)
        for tree in self._trees.relatives(own):
            with self._trees.holding(tree):
                match = self._match(tree, wanted)
                if match and upload_trees.is_close(wanted, match.contents, match.equal):
                    self._trees.touch(tree)
                    yield match
                    return
        with self._trees.holding(own):
            self._trees.obtain(own, partial(self._fill, own, upload, wanted), self._wait)
            yield self._match(own, wanted)

    def _is_worthwhile(self, wanted: Contents) -> bool:
        shared = self._context.shared
        allocs = self._context.alloc.directories.root.parent
        size = sum(version[3] for version in wanted.values())
        is_suitable = len(wanted) >= upload_trees.MIN_PATHS and size < shared.uploads.tree_budget
        return is_suitable and is_same_disk(allocs, shared.config.data_dir) and task_overlay.works_in(allocs.parent)

    def _tree_id(self, record: DataRecord) -> TreeID:
        """The files belong to the task's user. No tree is used again after a reboot, which may have cost it writes."""
        context = self._context
        family = digest_of(msgspec.msgpack.encode((self._ownership, context.shared.boot_id))).hex()[:16]
        content = digest_of(msgspec.msgpack.encode((record.content, family))).hex()[:24]
        return TreeID(f"{context.namespace_index}-{context.alloc.alloc.namespace}", UPLOAD, content, family)

    def _match(self, tree: TreeID, wanted: Contents) -> Match | None:
        with suppress(OSError, msgspec.DecodeError):
            listing = msgspec.msgpack.decode(self._trees.listing(tree).read_bytes(), type=_Listing)
            if self._trees.path(tree).exists():
                equal = upload_trees.equal_paths(wanted, listing.contents)
                return Match(tree, listing.contents, listing.watched, equal)
        return None

    def _wait(self) -> None:
        """The task is not stuck while another task builds the tree."""
        self._transfer.advance(0)
        self._context.transfer_steps += 1

    def _fill(self, tree: TreeID, upload: Mapping[bytes, Entry], wanted: Contents, draft: Path) -> None:
        assert self._ownership.owner is not None
        directories = {path for path, version in wanted.items() if version[0] == Kind.DIRECTORY}
        files = [upload[path] for path in wanted if path not in directories]
        contents = dict(wanted)

        def note_digest(entry: Entry, content: bytes) -> None:
            contents[entry.path] = (*wanted[entry.path][:4], digest_of(content))

        self._transfer.begin("Fetching the run's files", sum(entry.size for entry in files))
        with Cursor(draft) as cursor, self._fetch(files, (draft, self._trees.path(tree))) as source:
            writer = Writer(Confined(draft, follow=False), cursor, self._transfer.advance)
            writer.make_directories({LOCAL, CODE, *directories}, self._ownership.owner)
            writer.write_small(source, files, self._ownership, note_digest)
            for path in sorted(directories & upload.keys(), reverse=True):
                if upload[path].kind is Kind.DIRECTORY:
                    writer.finish_directory(upload[path], self._ownership)
        listing = self._trees.listing(tree)
        listing.parent.mkdir(exist_ok=True)
        listing.write_bytes(msgspec.msgpack.encode(_Listing(contents, watched_uploads(draft, files))))
