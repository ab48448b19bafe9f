"""Moves the files of items between a worker's directory and the store: uploads, outputs and checkpoints.

Each item has a slot of generations for its checkpoint, from which no task starts. `core/run_data/items.py` shows the
paths in such a generation.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import final

from msgspec.structs import replace

from orch.common.run_data.packing import Packer
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import Sender, Source, read_generation, read_manifest
from orch.core.run_data import input_links, tree
from orch.core.run_data import lineage as lineages
from orch.core.run_data import manifest as manifests
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.items import Item, attempt_files, item_generation, moved, stamps_of, unchanged_paths
from orch.core.run_data.lineage import Lineage, Moment
from orch.core.run_data.manifest import Entry, FileRole, Kind, Manifest
from orch.model.errors import BadRequest, DataLost
from orch.model.run_data.generations import by_preference, id_of, notes_on_choice, parts_of, torn_first_save
from orch.model.run_data.stored import Generation, Part
from orch.model.runs.calls import ITEM_WORK, VALUES_PREFIX, item_slot
from orch.model.runs.item_records import CHECKPOINTS
from orch.model.runs.kinds import array_outputs
from orch.node.run_data.host.cache import CachedSource
from orch.node.run_data.host.scanner import Cursor, walk
from orch.node.run_data.host.writer import Writer
from orch.node.run_data.tasks.baseline import load_baseline
from orch.node.run_data.tasks.declared import (
    item_published_paths,
    local_directories,
    scratch_paths,
    supplied_paths,
)
from orch.node.run_data.tasks.item_mark import Mark
from orch.node.run_data.tasks.publishing import LinkedInputs
from orch.node.run_data.tasks.restore import ownership_of
from orch.node.run_data.tasks.snapshot import Snapshot
from orch.node.run_data.tasks.undeclared import CODE, LOCAL, Undeclared, find_undeclared
from orch.node.state.context import TaskContext


def item_part(context: TaskContext, item: Item) -> Part:
    """The part that identifies the item's generations, without a generation's number."""
    return Part(
        slot=item_slot(item.position),
        attempt=context.alloc.alloc.create_index,
        work=ITEM_WORK,
        job_version=context.alloc.job.version,
    )


def list_spool(context: TaskContext, directory: bytes) -> tuple[tree.Listing, Undeclared]:
    """The outputs in a directory with the files of several items, and the other files. Raises: BadRequest, OSError."""
    listing = dict(walk(context.directory, [directory]))
    if listing.pop(directory, None) is None:
        raise BadRequest(f"{tree.shown(directory)} was deleted")
    if not (declared := array_outputs(context.alloc.job)):
        return listing, Undeclared()
    roots = (*map(os.fsencode, declared), *item_published_paths(context.task))
    others = {
        path: status
        for path, status in listing.items()
        if status.kind is not Kind.DIRECTORY
        and not tree.is_within(path.removeprefix(directory + b"/").partition(b"/")[2], roots)
    }
    return {path: status for path, status in listing.items() if path not in others}, Undeclared(created=others)


def other_files(context: TaskContext, mark: Mark) -> Undeclared:
    """What the running item has written outside its checkpoint and outputs. Raises: OSError."""
    if not mark.takes_all:
        return Undeclared()
    declared = (*mark.paths, *supplied_paths(context.task))
    return find_undeclared(context.directory, declared, load_baseline(context), scratch_paths(context))


@final
class ItemData:
    """Restores and stores the files of one worker's items.

    Paths start at the task directory. Methods raise OrchError and OSError.
    """

    def __init__(self, context: TaskContext, remote: Remote, progress: Callable[[int], None] = lambda _: None) -> None:
        self._context = context
        self._progress = progress
        self._remote = remote

    def upload(self) -> tuple[Manifest, Source]:
        """The manifest of the run's upload, and the source of its chunks, which tries the node's cache first."""
        context = self._context
        data = self._remote.describe()
        if data.input is None:
            raise DataLost("the servers have no upload for this job: submit the run again")
        cache = context.shared.uploads
        cache_directory = cache.directory(context.alloc.alloc.namespace, data.namespace_index)
        source = CachedSource(self._remote, cache, cache_directory)
        return read_manifest(source, data.input), source

    def restore_upload(self, paths: Collection[bytes]) -> None:
        """Write these uploaded files again, after an item has changed or deleted them."""
        upload, source = self.upload()
        self._write(source, [entry for entry in upload.entries if entry.path in paths])

    def restore_checkpoint(self, item: Item, tell: Callable[[str], None]) -> Lineage:
        """Fill the checkpoint directory from the item's best generation. `tell` shows the user a note on the choice.

        With a save, the item also gets its other files back. If its only save was cut off, the item starts over.
        """
        slot = item_slot(item.position)
        stored = self._remote.describe().generations
        generations = [generation for generation in stored if parts_of(generation)[0].slot == slot]
        reason_to_start_over = torn_first_save(generations)
        if reason_to_start_over:
            self._restore_uploaded_checkpoint(item)
            tell(f"Item {item.number}: {reason_to_start_over}")
            return Lineage()
        candidates = by_preference(generations)
        if not candidates:
            return Lineage()
        chosen = candidates[0]
        manifest = self._read(chosen)
        entries = moved(manifest.entries, CHECKPOINTS % item.number, item.checkpoint)
        if entries:
            self._replace_tree(item.checkpoint, entries)
        if manifest.declares or any(entry.kind is not Kind.DIRECTORY for entry in entries):
            self._restore_files(item, generations[: generations.index(chosen) + 1])
        for note in notes_on_choice(generations, chosen):
            tell(f"Item {item.number}: {note}")
        files = replace(manifest.with_files({FileRole.WRITTEN: tuple(entries)}), checkpoint=item.checkpoint)
        return lineages.restored(chosen, files, is_own=True)

    def _read(self, generation: Generation) -> Manifest:
        return tree.relinked(read_generation(self._remote, generation), local_directories(self._context)[0])

    def _restore_files(self, item: Item, newest_first: Sequence[Generation]) -> None:
        """Write the files of the last attempt's end. They may be ahead of the checkpoint, as after any crash."""
        for generation in newest_first:
            if files := attempt_files(self._read(generation), item):
                self._write(self._remote, files)
                return

    def _restore_uploaded_checkpoint(self, item: Item) -> None:
        upload, _ = self.upload()
        entries = {entry.path: entry for entry in upload.below([item.checkpoint])}
        entries.setdefault(item.checkpoint, Entry(item.checkpoint, Kind.DIRECTORY, 0o755, time.time_ns()))
        self._replace_tree(item.checkpoint, list(entries.values()))

    def _replace_tree(self, directory: bytes, entries: Sequence[Entry]) -> None:
        """Make the directory hold these entries and nothing else.

        The stored directories stay in place: removing a directory would detach a volume that the task has there.
        """
        kept = {entry.path for entry in entries if entry.kind is Kind.DIRECTORY}
        for path in sorted(self._list([directory]).keys() - kept, reverse=True):
            self._context.files.remove(os.fsdecode(path))
        self._write(self._remote, entries)

    def _write(self, source: Source, entries: Sequence[Entry]) -> None:
        """Write the entries as the task's user. A directory gets its mode last, since that mode may forbid writes."""
        ownership = ownership_of(self._context)
        assert ownership.owner is not None
        directories = {entry.path: entry for entry in entries if entry.kind is Kind.DIRECTORY}
        with Cursor(self._context.directory) as cursor:
            writer = Writer(self._context.files, cursor, lambda _: None)
            parents = tree.ancestors(entry.path for entry in entries) - {LOCAL}
            writer.make_directories(parents.union(directories), ownership.owner)
            files = [entry for entry in entries if entry.path not in directories]
            writer.write(source, files, ownership, lambda _: False)
            for path in sorted(directories, reverse=True):
                writer.finish_directory(directories[path], ownership)

    def store_outputs(self, directory: bytes, outputs: tree.Listing, others: Undeclared, inputs: LinkedInputs) -> str:
        """Store what `list_spool` has found in a directory. Returns the name of the manifest's blob.

        A published link into an input is stored as the input's files.
        """
        prefix = directory + b"/"
        with Sender(self._remote, self._progress) as sender:
            packed = [*self._pack(sender, outputs), *self._pack(sender, others.kept)]
            manifest = self._manifest(replace(entry, path=entry.path.removeprefix(prefix)) for entry in packed)
            left = tuple(Entry(path.removeprefix(prefix)) for path in others.left)
            manifest = manifest.with_files({FileRole.LEFT_NEW: left})
            for path in item_published_paths(self._context.task):
                files_for = partial(inputs.linked_files, root=CODE + b"/" + path, sender=sender)
                manifest = input_links.with_item_files(manifest, CODE, files_for)
            # The name follows from the content, so a repeated request stores nothing twice.
            name = VALUES_PREFIX + digest_of(manifests.encode(manifest)).hex()[:32]
            record = sender.finish(manifest, "blob", name)
        self._remote.commit(record, alloc_id=self._context.alloc.alloc.id)
        return name

    def store_checkpoint(self, item: Item, lineage: Lineage, files: Iterable[bytes] = ()) -> Lineage:
        """Store the checkpoint and a failed attempt's `files` as the next generation. Returns the new lineage."""
        return self._commit_generation(item, self._list([item.checkpoint]), self._list(files), lineage)

    def store_interrupted(self, item: Item, mark: Mark, lineage: Lineage, others: Undeclared) -> None:
        """Store the checkpoint, the outputs and the `other_files` of an item whose worker has exited, if it has any."""
        saved = self._list([item.checkpoint])
        written = self._list(mark.outputs)
        if written:
            upload, _ = self.upload()
            for path in unchanged_paths(written, stamps_of(upload.below(mark.outputs))):
                del written[path]
        written |= others.kept
        if others.left or any(status.kind is not Kind.DIRECTORY for status in (saved | written).values()):
            self._commit_generation(item, saved, written, lineage, (*others.left, *others.unstored))

    def _commit_generation(
        self, item: Item, saved: tree.Listing, written: tree.Listing, lineage: Lineage, left: tuple[bytes, ...] = ()
    ) -> Lineage:
        """Store the checkpoint's files `saved` and the outputs `written`, after an attempt. `left` are only named."""
        microseconds = time.time_ns() // 1000  # orders the item's generations without a stored counter
        part = replace(item_part(self._context, item), number=microseconds, is_final=True)
        with Sender(self._remote) as sender:
            files = self._manifest(self._pack(sender, {**saved, **written}))
            files = replace(files, checkpoint=item.checkpoint, declares=lineage.declares, awaited=lineage.awaited)
            files = files.with_files({FileRole.LEFT_NEW: tuple(map(Entry, left))})
            digest = lineages.tree_digest(files)
            part = lineages.described(part, lineage, lineage.exit or Moment(origin="exit"), digest)
            record = sender.finish(item_generation(files, item, written), "generation", part.name, part)
        self._remote.commit(record, alloc_id=self._context.alloc.alloc.id)
        return lineages.after_commit(lineage, part, id_of(part), digest)

    def _list(self, paths: Iterable[bytes]) -> dict[bytes, tree.Status]:
        return dict(walk(self._context.directory, paths))

    def _pack(self, sender: Sender, listing: Mapping[bytes, tree.Status]) -> list[Entry]:
        """Send the content of the listed files, and return the entries of the whole listing."""
        packer = Packer(sender)
        with Snapshot(self._context.directory, listing, lambda _: False) as snapshot:
            for path in sorted(listing):
                if listing[path].kind is Kind.FILE:
                    with snapshot.reading(path) as read:
                        packer.add_file(Entry(path, size=listing[path].size), read)
        contents = {entry.path: entry for entry in packer.entries()}
        return list(tree.generation_entries(listing, contents, tree.Baseline()))

    def _manifest(self, entries: Iterable[Entry]) -> Manifest:
        """A manifest with an absolute link names the task's directories, so that a restore can redirect the link."""
        entries = tuple(entries)
        has_links = any(entry.target.startswith(b"/") for entry in entries)
        return Manifest(
            files={FileRole.WRITTEN: entries}, local_directories=local_directories(self._context) if has_links else ()
        )
