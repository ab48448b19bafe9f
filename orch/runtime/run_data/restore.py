"""Fills a task directory before the first start: with the upload, and with the generation to continue from."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Iterator, Mapping
from typing import Final, final

from msgspec.structs import replace

from orch.lifecycle import events
from orch.model.errors import BadRequest, DataLost, NotFound
from orch.model.mapped_user import mapped_user
from orch.model.run_data import INPUT_KEY
from orch.model.sizes import MIB
from orch.model.stored import Generation, is_restorable
from orch.platform import users
from orch.rundata.core import tree
from orch.rundata.core.manifest import PACKED_BYTES, Entry, Kind, Manifest
from orch.rundata.core.protocol import JobData
from orch.rundata.transfer import Source, read_generation, read_manifest
from orch.runtime.context import TaskContext, owner_of
from orch.runtime.run_data.baseline import load_baseline, save_baseline
from orch.runtime.run_data.cache import CachedSource
from orch.runtime.run_data.declared import local_directories, part_of, paths_of, works_of
from orch.runtime.run_data.scanner import MAX_PATH_BYTES, Cursor, walk
from orch.runtime.run_data.transfers import Notices, Transfer
from orch.runtime.run_data.undeclared import watched_uploads
from orch.runtime.run_data.writer import Ownership, Writer

RECYCLED_FROM_BYTES = 256 * MIB
"""A smaller upload is written quickly, so its files stay in a finished task's directory."""
MAX_MANIFEST_BYTES: Final = 512 * MIB
MAX_LOOKUPS: Final = 5
CLOCK_TICK_SECONDS: Final = 0.02
"""Two changes of a file within this time may get the same ctime."""


class _GenerationLost(DataLost):
    """Unlike the loss of the upload, this loss leaves an older generation to try."""


@final
class Restore:
    """One task's restore. Repeating a restore continues it."""

    def __init__(self, context: TaskContext, notices: Notices, transfer: Transfer) -> None:
        self._context = context
        self._notices = notices
        self._transfer = transfer
        self._paths = paths_of(context.task)
        self._cache = context.shared.uploads

    def run(self) -> None:
        """Raises: OrchError, OSError, and what cancels the transfer."""
        for _ in range(MAX_LOOKUPS - 1):
            try:
                return self._restore(self._describe())
            except NotFound:  # superseded while it was read
                self._transfer.pause(0.5)
        return self._restore(self._describe())

    def repair(self) -> None:
        """Write the files again that a power loss has cut short. An empty script would succeed without any work.

        A file system records a file's size only after its data. Such a file still has the time of its stored copy,
        unlike a file that the task has changed since. Raises: as `run`.
        """
        context = self._context
        remote = self._transfer.remote
        data = remote.describe()
        own = [records for records, is_whole in self._own_records(data) if is_whole]
        stored = Manifest()
        if own:
            stored = replace(read_generation(remote, own[0]), checkpoint=self._paths.checkpoint)
        elif data.resume and self._paths.roots:
            stored = read_generation(remote, data.resume)
        entries = tree.overlay(self._upload(data, remote), tree.mapped(stored, self._paths))
        with Cursor(context.directory) as cursor:
            if short := [entry for entry in entries.values() if _is_cut_short(cursor, entry)]:
                self._transfer.begin("Fetching the run's files", sum(entry.size for entry in short))
                writer = Writer(context.files, cursor, self._transfer.advance)
                writer.write(remote, short, ownership_of(context), lambda _: False)
                context.note(events.hook_message(f"Restored {len(short)} file(s) that the host's disk had cut short"))

    def _describe(self) -> JobData:
        context = self._context
        successor = context.alloc.alloc.id if self._paths.roots else ""
        polls = 0
        while not (data := self._transfer.remote.describe(successor)).is_final:
            polls += 1
            if polls == 2:
                reason = "the previous attempt is still stopping, and may store a newer checkpoint"
                context.note(events.hook_message(f"The task waits for its run data: {reason}"))
            self._transfer.pause(1.0)
        context.namespace_index = data.namespace_index
        self._cache_directory = self._cache.directory(context.alloc.alloc.namespace, data.namespace_index)
        self._cached = CachedSource(self._transfer.remote, self._cache, self._cache_directory)
        return data

    def _restore(self, data: JobData) -> None:
        upload = self._upload(data, self._cached)
        candidates = self._own_generations(data)
        is_resume = not candidates and bool(data.resume and self._paths.roots)
        if is_resume:
            candidates = [data.resume]
        for generation in candidates or [()]:
            try:
                self._write(upload, generation, is_resume=is_resume)
                return
            except _GenerationLost as error:
                if generation is candidates[-1]:
                    raise
                self._notices.tell(f"The newest checkpoint is lost, so the task uses the checkpoint before it: {error}")

    def _upload(self, data: JobData, source: Source) -> Manifest:
        if INPUT_KEY not in self._context.alloc.job.meta:
            return Manifest()
        if data.input is None:
            raise DataLost("the servers have no upload for this job: submit the run again")
        if data.input.content.size > MAX_MANIFEST_BYTES:
            raise BadRequest("the upload has too many files: put them into archives, or on a volume")
        upload = read_manifest(source, data.input)
        for entry in upload.entries:
            if len(entry.path) > MAX_PATH_BYTES:
                raise BadRequest(f"the upload's path {tree.shown(entry.path)} is longer than {MAX_PATH_BYTES} bytes")
        return upload

    def _own_records(self, data: JobData) -> Iterator[tuple[Generation, bool]]:
        """What attempts at the same work have stored, newest first, and whether each generation is restorable.

        A snapshot restore may revive an old attempt.
        """
        if not self._paths.roots:
            return
        own = part_of(self._context)
        works = works_of(self._context)
        for generation in data.generations:
            records = tuple(
                record
                for record in generation
                if (part := record.part) and part.slot == own.slot and part.work in works
            )
            if records:
                yield records, is_restorable(generation)

    def _own_generations(self, data: JobData) -> list[Generation]:
        generations: list[Generation] = []
        for records, is_whole in self._own_records(data):
            if is_whole:
                generations.append(records)
            elif not generations:
                self._notices.tell("The previous attempt ended during a save, so its last files are not restored")
        return generations

    def _write(self, upload: Manifest, generation: Generation, *, is_resume: bool) -> None:
        context = self._context
        stored = Manifest()
        if generation:
            try:
                stored = read_generation(self._transfer.remote, generation)
            except DataLost as error:
                raise _GenerationLost(str(error)) from None
        edited = () if is_resume else stored.edited
        stored = tree.relinked(stored, local_directories(context)[0])
        stored = tree.mapped(stored if is_resume else replace(stored, checkpoint=self._paths.checkpoint), self._paths)
        has_files = any(entry.kind is not Kind.DIRECTORY for entry in stored.entries)
        if is_resume and not has_files:
            raise BadRequest("the run to resume from stored nothing for this task's checkpoint directory or outputs")
        entries = tree.overlay(upload, stored)
        restored = {entry.path: entry for entry in stored.entries}
        if generation:
            present = dict(walk(context.directory, self._paths.roots))
            stale = present.keys() - entries.keys() - tree.ancestors(entries)
            for path in stale:
                if tree.parent_of(path) not in stale:
                    context.files.remove(os.fsdecode(path))
        self._write_entries(entries, restored, is_resume=is_resume)
        save_baseline(context, replace(self._baseline(upload, restored), edited=edited), self._transfer)
        if has_files:
            origin = "the earlier run" if is_resume else "the previous attempt"
            context.note(events.hook_message(f"Restored the checkpoint and outputs of {origin}"))

    def _write_entries(
        self, entries: Mapping[bytes, Entry], restored: Mapping[bytes, Entry], *, is_resume: bool
    ) -> None:
        context = self._context
        for_upload = ownership_of(context)
        assert for_upload.owner is not None
        may_change_user = for_upload.is_shared or for_upload.owner[0] == 0
        for_restored = Ownership(None) if may_change_user and not is_resume else for_upload
        listed = sorted(path for path, entry in entries.items() if entry.kind is Kind.DIRECTORY)
        directories = tree.ancestors([*entries, self._paths.checkpoint + b"/"]).union(listed) - {b"local"}
        files = [entry for path, entry in entries.items() if path not in directories]
        self._transfer.begin("Fetching the run's files", sum(entry.size for entry in files))
        with Cursor(context.directory) as cursor:
            writer = Writer(context.files, cursor, self._transfer.advance)
            writer.make_directories(directories, for_upload.owner)
            uploads = [entry for entry in files if entry.path not in restored]
            writer.write(self._cached, uploads, for_upload, lambda entry: self._take(cursor, entry))
            if needed := sum(entry.size for entry in restored.values()):
                self._cache.free_space(lambda: shutil.disk_usage(context.directory).free < needed)
            try:  # past the cache: only one attempt reads a generation
                saved = [entry for entry in files if entry.path in restored]
                writer.write(self._transfer.remote, saved, for_restored, lambda _: False)
            except DataLost as error:
                raise _GenerationLost(str(error)) from None
            for path in reversed(listed):
                writer.finish_directory(entries[path], for_restored if path in restored else for_upload)

    def _take(self, cursor: Cursor, entry: Entry) -> bool:
        return self._cache.take(self._cache_directory, cursor, entry)

    def _baseline(self, upload: Manifest, restored: Mapping[bytes, Entry]) -> tree.Baseline:
        roots = self._paths.roots
        uploaded = {entry.path: entry for entry in upload.below(roots)}
        others = [entry for entry in upload.entries if roots and entry.path not in uploaded]
        baseline = tree.Baseline(
            listing=dict(walk(self._context.directory, roots)),
            uploaded=uploaded,
            restored=restored,
            other_uploads=tuple(entry.path for entry in others),
            watched=watched_uploads(self._context.directory, others),
        )
        # Another task of the allocation could have changed a file since the node wrote that file.
        if upload.file_bytes <= RECYCLED_FROM_BYTES or len(self._context.alloc.group.tasks) > 1:
            return baseline
        by_path = {entry.path: entry for entry in upload.entries if entry.path not in restored}
        large = [entry for entry in by_path.values() if entry.size >= PACKED_BYTES and not entry.target]
        with Cursor(self._context.directory) as cursor:
            recyclable = tuple((entry, status) for entry in large if (status := cursor.status(entry.path)))
        time.sleep(CLOCK_TICK_SECONDS)
        return replace(baseline, recyclable=recyclable)


def _is_cut_short(cursor: Cursor, entry: Entry) -> bool:
    try:
        status = cursor.status(entry.path)
    except OSError:  # the task has removed or locked a directory above the file
        return False
    if status is None or not (status.kind is entry.kind is Kind.FILE):
        return False
    return status.mtime_ns == entry.mtime_ns and status.size < entry.size


def ownership_of(context: TaskContext) -> Ownership:
    """The node does not know an image's users. No other user of the host can enter such a task's directory."""
    uid, _, gid = context.user.partition(":")
    is_container = context.has_own_root and context.task.driver not in ("exec", "java", "python")
    if is_container and not (mapped_user(context.user) and users.is_root()):
        if uid.isdecimal() and (gid or uid).isdecimal() and max(int(uid), int(gid or uid)) < 1 << 31:
            return Ownership((int(uid), int(gid or uid)), is_shared=not users.is_root())
        return Ownership(users.current(), is_shared=True)
    return Ownership(owner_of(context.effective_user))


def recycle_upload(context: TaskContext) -> None:
    """Move a finished task's unchanged large files into the cache, unless a replacement inherits the directory."""
    disk = context.alloc.group.ephemeral_disk
    if context.namespace_index is None or (disk is not None and (disk.sticky or disk.migrate)):
        return
    cache = context.shared.uploads
    directory = cache.directory(context.alloc.alloc.namespace, context.namespace_index)
    with Cursor(context.directory) as cursor:
        for entry, status in load_baseline(context).recyclable:
            cache.recycle(directory, cursor, entry, status)
