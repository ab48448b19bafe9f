"""Fills a task directory before the first start: with the upload, and with the generation to continue from."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final, final

from msgspec.structs import replace

from orch.common.platform import disk, users
from orch.common.run_data.packing import digest_of_file
from orch.common.run_data.transfer import Source, read_manifest, read_ranks
from orch.core.lifecycle import events
from orch.core.run_data import lineage as lineages
from orch.core.run_data import restore_plan, tree, upload_trees
from orch.core.run_data.manifest import (
    MAX_MANIFEST_BYTES,
    PACKED_BYTES,
    Entry,
    FileRole,
    Kind,
    Manifest,
    chunks_of,
    contested,
    merge,
)
from orch.core.run_data.own_files import own_part, with_own_versions
from orch.core.run_data.protocol import JobData
from orch.core.run_data.tree import Watched
from orch.model.errors import BadRequest, DataLost, NotFound
from orch.model.jobs.job import BATCH
from orch.model.jobs.mapped_user import mapped_user
from orch.model.run_data.generations import is_good, notes_on_choice, repeated_id
from orch.model.run_data.names import release_of
from orch.model.run_data.stored import Generation, split_digests
from orch.model.runs.kinds import has_upload
from orch.model.util.sizes import MIB
from orch.node.run_data.host.cache import CachedSource
from orch.node.run_data.host.scanner import MAX_PATH_BYTES, Cursor, walk
from orch.node.run_data.host.writer import Ownership, Writer
from orch.node.run_data.tasks import earlier_attempt, sent_files, upload_tree
from orch.node.run_data.tasks.baseline import load_baseline, load_lineage, save_baseline, save_lineage
from orch.node.run_data.tasks.declared import (
    keeps_all,
    keeps_written_files,
    local_directories,
    part_of,
    paths_of,
    works_of,
)
from orch.node.run_data.tasks.transfers import Notices, Transfer
from orch.node.run_data.tasks.undeclared import watched_uploads
from orch.node.state.context import TaskContext, owner_of

RECYCLED_FROM_BYTES = 256 * MIB
"""A smaller upload is written quickly, so its files stay in a finished task's directory."""
MAX_LOOKUPS: Final = 5
CLOCK_TICK_SECONDS: Final = 0.02
"""Two changes of a file within this time may get the same ctime."""


class _GenerationLost(DataLost):
    """Unlike the loss of the upload, this loss leaves an older generation to try."""


@final
class Restore:
    """Writes one task's upload and generation into its directory. Repeating a restore continues it.

    `restore_plan` chooses the generation. Methods raise OrchError, OSError, and what cancels the transfer.
    """

    def __init__(self, context: TaskContext, notices: Notices, transfer: Transfer) -> None:
        self._context = context
        self._notices = notices
        self._transfer = transfer
        self._paths = paths_of(context.task)
        self._cache = context.shared.uploads
        self._input: Generation = ()
        """The upload's record, if the job has one."""
        self._earlier: tree.Baseline | None = None
        """The baseline of a task that goes back."""
        self._cleared: earlier_attempt.Cleared | None = None
        self.has_dropped_files = False
        """Whether the task starts without the files of its newest generation."""
        self.has_recyclable_files = False

    def run(self) -> None:
        """Before the first start: write the upload, and the best generation on top."""
        self._with_lookups(self._restore)

    def go_back(self) -> None:
        """Before a restart: replace the checkpoint and outputs if another generation is better."""
        self._earlier = load_baseline(self._context)
        self._with_lookups(self._restore)

    def start_over(self) -> None:
        """Before a restart without a checkpoint on the node: begin as an attempt on another node would."""
        self._earlier = load_baseline(self._context)

        def restore(data: JobData) -> None:
            self._clear(self._upload(data, self._cached), self._own_generations(data))
            self._restore(data)

        self._with_lookups(restore)

    def rewrite_upload(self) -> None:
        """After a reboot: write the upload again, but not the checkpoint and outputs, which the store may lack."""
        upload = self._upload(self._describe(), self._cached)
        entries = tree.overlay(upload, Manifest())
        sent_files.forget(self._context)
        self._write_entries(
            {path: entry for path, entry in entries.items() if not tree.is_within(path, self._paths.roots)}, {}
        )

    def identify_namespace(self) -> None:
        self._context.namespace_index = self._transfer.remote.describe().namespace_index

    def _with_lookups(self, restore: Callable[[JobData], None]) -> None:
        for _ in range(MAX_LOOKUPS - 1):
            try:
                return restore(self._describe())
            except NotFound:  # superseded while it was read
                self._transfer.pause(0.5)
        return restore(self._describe())

    def _describe(self) -> JobData:
        context = self._context
        successor = context.alloc.alloc.id if self._paths.roots else ""
        polls = 0
        while not (data := self._transfer.remote.describe(successor, release_of(context.alloc.job))).is_final:
            polls += 1
            if polls == 2:
                reason = "the previous attempt is still stopping, and may store a newer checkpoint"
                context.note(events.hook_message(f"The task waits for its run data: {reason}"))
            self._transfer.pause(1.0)
        context.namespace_index = data.namespace_index
        self._cache_directory = self._cache.directory(context.alloc.alloc.namespace, data.namespace_index)
        self._input = () if data.input is None else (data.input,)
        self._cached = CachedSource(self._transfer.remote, self._cache, self._cache_directory)
        return data

    def _restore(self, data: JobData) -> None:
        own = self._own_generations(data)
        inherited = data.resume if self._paths.roots else ()
        on_node = None if self._earlier is None or self._cleared else load_lineage(self._context)
        plan = restore_plan.plan_restore(own, inherited, on_node, has_artifacts=bool(self._context.task.artifacts))
        if plan.starts_over:
            self._begin_anew(self._upload(data, self._cached), own, ())
        self._tell(plan.note)
        if plan.starts_over or not plan.candidates:
            return
        upload = self._upload(data, self._cached)
        context = self._context
        is_later_attempt = self._cleared or (context.alloc.alloc.previous_allocation and not data.generations)
        has_nothing = not (own or inherited) and self._paths.roots and context.alloc.job.type == BATCH
        if (has_nothing and is_later_attempt) or not self._continue(upload, plan.candidates, own, inherited):
            self._begin_anew(upload, own, inherited)
            set_aside = self._cleared.set_aside if self._cleared else ""
            self._tell(restore_plan.note_on_starting_over(own, set_aside, is_resume=bool(inherited)))

    def _continue(
        self, upload: Manifest, candidates: Sequence[Generation], own: Sequence[Generation], inherited: Generation
    ) -> bool:
        """Write the first candidate that is not lost. Returns False if the task has no checkpoint to continue from."""
        lacks_checkpoint = False
        for generation in candidates:
            is_resume = bool(generation) and generation is inherited
            if is_resume and (lacks_checkpoint or self._cleared):
                return False
            try:
                if self._write(upload, generation, is_resume=is_resume):
                    for note in notes_on_choice(own, generation):
                        self._notices.tell(note)
                    return True
            except _GenerationLost as error:
                if generation is candidates[-1] and not lacks_checkpoint:
                    raise
                self._notices.tell(f"The newest checkpoint is lost, so the task uses the checkpoint before it: {error}")
                continue
            if is_good(generation):  # only a failure may have come between the deletion of a save and the next save
                return False
            lacks_checkpoint = True
        return False

    def _begin_anew(self, upload: Manifest, own: Sequence[Generation], inherited: Generation) -> None:
        self._clear(upload, own)
        self._write(upload, inherited, is_resume=bool(inherited), starts_over=True)
        self.has_dropped_files = bool(own)

    def _clear(self, upload: Manifest, own: Sequence[Generation]) -> None:
        """At a restart, take away what the task has written, and write its changed uploads again."""
        context, earlier = self._context, self._earlier
        if earlier is None or self._cleared:
            return
        last = Manifest()
        with suppress(DataLost):  # the files are then set aside
            last = merge(read_ranks(self._transfer.remote, own[0])) if own else last
        # The store soon drops a generation that only repeats another. A node of 0.6.0 has not compared its new files.
        is_repeat = bool(own and repeated_id(own[0], own))
        sent_files.forget(context)
        cleared = earlier_attempt.clear(context, earlier, last.entries if is_repeat else last.stored_entries)
        # If the restore is interrupted, the next start must not take the files for the task's own.
        lineage = load_lineage(context)
        ending = replace(lineage.exit or lineages.Moment(), reason_not_to_restore="the task starts over")
        save_lineage(context, replace(lineage, base="", exit=ending, is_exit_stored=True))
        others = [entry for entry in upload.entries if not tree.is_within(entry.path, self._paths.roots)]
        roots = earlier_attempt.cleared_roots(context)
        changed = (entry for entry in others if tree.is_within(entry.path, roots) and entry.path not in cleared.kept)
        written = others if context.has_rebooted else list(changed)
        self._write_entries({entry.path: entry for entry in written}, {})
        watched = {**earlier.watched, **watched_uploads(context.directory, written)}
        self._earlier, self._cleared = replace(earlier, watched=watched, edited=()), cleared

    def _tell(self, note: str) -> None:
        if note:
            self._notices.tell(note)

    def _upload(self, data: JobData, source: Source) -> Manifest:
        if not has_upload(self._context.alloc.job):
            return Manifest()
        if data.input is None:
            raise DataLost("the servers have no upload for this job: submit the run again")
        if data.input.content.size > MAX_MANIFEST_BYTES:
            raise BadRequest("the upload has too many files: put them into archives, or on a volume")
        upload = read_manifest(source, data.input)
        for entry in upload.entries:
            if len(entry.path) > MAX_PATH_BYTES:
                raise BadRequest(f"the upload's path {tree.shown(entry.path)} is longer than {MAX_PATH_BYTES} bytes")
        tree.check_depth(upload)
        return upload

    def _own_generations(self, data: JobData) -> list[Generation]:
        """What attempts at the same work have stored, newest first. A snapshot restore may revive an old attempt."""
        if not self._paths.roots:
            return []
        slot = part_of(self._context).slot
        own, note = restore_plan.own_generations(data.generations, slot, works_of(self._context))
        if self._earlier is None:  # a restart would only repeat the note
            self._tell(note)
        return own

    def _write(self, upload: Manifest, generation: Generation, *, is_resume: bool, starts_over: bool = False) -> bool:
        """Returns False, and writes nothing, for a batch task's own generation that has no checkpoint."""
        context = self._context
        try:
            ranks = read_ranks(self._transfer.remote, generation)
        except DataLost as error:
            raise _GenerationLost(str(error)) from None
        merged = merge(ranks) if ranks else Manifest()
        if ranks and not is_resume and context.alloc.job.type == BATCH and not restore_plan.has_checkpoint(merged):
            return False
        stored, parts = self._share_of(merged, ranks, generation)
        if is_resume:
            stored = tree.with_uploaded_checkpoint(stored)
        stored = tree.relinked(stored, local_directories(context)[0])
        if is_resume:
            stored = stored.with_files({FileRole.UNDECLARED: ()})
        else:
            stored = replace(stored, checkpoint=self._paths.checkpoint)
        stored = tree.mapped(stored, self._paths)
        has_files = any(entry.kind is not Kind.DIRECTORY for entry in stored.entries)
        if is_resume and all(entry.kind is Kind.DIRECTORY for entry in tree.mapped(merged, self._paths).entries):
            raise BadRequest("the run to resume from stored nothing for this task's checkpoint directory or outputs")
        entries = tree.overlay(upload, stored)
        restored = {entry.path: entry for entry in stored.entries}
        if self._earlier is not None:
            entries = {path: entry for path, entry in entries.items() if tree.is_within(path, self._paths.roots)}
        else:
            upload_tree.discard(context)  # of a restore that was interrupted
        if generation or (starts_over and not context.task.artifacts):
            self._remove_all_but(entries)
        write = partial(self._write_entries, restored=restored, generation=parts, is_resume=is_resume)
        of_tree = self._write_over_tree(upload, entries, write)
        if of_tree is None:
            write(entries)
        if generation or starts_over:
            lineage = lineages.restored(generation, stored, is_own=not is_resume) if generation else lineages.Lineage()
            earlier = load_lineage(context)
            save_lineage(context, replace(lineage, restarts=earlier.restarts, exit=earlier.exit, is_exit_stored=True))
        if self._earlier is None:
            baseline = replace(self._baseline(upload, restored, of_tree or {}), edited=stored.of(FileRole.UNDECLARED))
            if keeps_written_files(context) and ranks and not is_resume:
                baseline = replace(baseline, edited=self._write_edits(ranks, generation), has_edits_on_disk=True)
            save_baseline(context, baseline)
            self.has_recyclable_files = bool(baseline.recyclable)
        else:
            listing = dict(walk(context.directory, self._paths.roots))
            save_baseline(context, replace(self._earlier, listing=listing, restored=restored))
        if len(ranks) != part_of(context).ranks and (paths := contested(ranks)):
            self._notices.tell(
                f"Warning: several nodes have written different versions of {tree.listed(paths)}, and the number of "
                "ranks has changed, so only one version is restored"
            )
        if has_files:
            origin = "the earlier run" if is_resume else "the previous attempt"
            context.note(events.hook_message(f"Restored the checkpoint and outputs of {origin}"))
        return True

    def _write_over_tree(
        self, upload: Manifest, entries: Mapping[bytes, Entry], write: Callable[..., None]
    ) -> Watched | None:
        """Write only what a shared tree lacks. Returns its part of `Baseline.watched`; None without a tree."""
        context = self._context
        is_first = self._earlier is None and len(upload.entries) >= upload_trees.MIN_PATHS
        if not (is_first and upload_tree.may_have_tree(context)):
            return None
        trees = upload_tree.UploadTrees(context, self._transfer, ownership_of(context), partial(self._fetching, "tree"))
        with trees.holding(self._input[0], {entry.path: entry for entry in upload.entries}) as match:
            if match is None:
                return None
            layer = upload_trees.layer_over(match.contents, match.equal, entries, self._paths.roots)
            write(layer.entries, implied=layer.directories)
            try:
                upload_tree.attach(context, match.tree, layer.hidden)
            except OSError as error:
                upload_tree.discard(context)
                context.note(events.hook_message(f"The task gets a copy of its upload, since a mount failed: {error}"))
                return None
        return {path: item for path, item in match.watched.items() if path in entries and path not in layer.entries}

    @contextmanager
    def _fetching(self, selection: str, uploads: Sequence[Entry], directories: Sequence[Path]) -> Iterator[Source]:
        """The source of uploaded files: the cache, other nodes, or the store. See `Transfer.sharing`."""
        cached = partial(self._cache.read, self._cache_directory)
        with self._transfer.sharing(self._input, uploads, *directories, selection=selection, cached=cached) as source:
            yield CachedSource(source, self._cache, self._cache_directory)

    def _write_edits(self, ranks: Sequence[Manifest], generation: Generation) -> tuple[Entry, ...]:
        """Restore a run's undeclared files. A rank gets only its own, so no stale copy can conflict."""
        part = part_of(self._context)
        if len(ranks) == part.ranks:
            own, generation = ranks[part.rank], (generation[part.rank],)
        else:
            own = Manifest() if part.rank else merge(ranks)
        as_written = own.with_files({FileRole.WRITTEN: own.of(FileRole.UNDECLARED)})
        edits = tree.relinked(as_written, local_directories(self._context)[0]).entries
        if edits and not keeps_all(self._context):
            edits = self._without_lost(edits)
        if by_path := {entry.path: entry for entry in edits}:
            self._write_entries(by_path, by_path, generation)
        return edits

    def _without_lost(self, edits: tuple[Entry, ...]) -> tuple[Entry, ...]:
        """Files that are no outputs must not cost the checkpoint."""
        missing = self._transfer.remote.look_for(chunks_of(edits))
        lost = {entry.path for entry in edits if not missing.isdisjoint(split_digests(entry.chunks))}
        if lost:
            self._tell(f"The store has lost {tree.listed(sorted(lost))} of the previous attempt")
        return tuple(entry for entry in edits if entry.path not in lost)

    def _share_of(
        self, merged: Manifest, ranks: Sequence[Manifest], generation: Generation
    ) -> tuple[Manifest, Generation]:
        """What this rank restores, and the records that name those files for other nodes."""
        options = self._context.alloc.job.orch
        part = part_of(self._context)
        if not ranks or options is None or not options.restore_own_files:
            if len(ranks) == part.ranks > 1:
                return with_own_versions(merged, ranks, part.rank), generation
            return merged, generation
        if len(ranks) == part.ranks:
            generation = (generation[part.rank],)
        else:
            self._notices.tell(
                f"Each node gets all files, because the number of ranks has changed from {len(ranks)} to {part.ranks}"
            )
        return own_part(merged, ranks, part.rank, part.ranks), generation

    def _remove_all_but(self, entries: Mapping[bytes, Entry]) -> None:
        present = dict(walk(self._context.directory, self._paths.roots))
        stale = present.keys() - entries.keys() - tree.ancestors([*entries, self._paths.checkpoint + b"/"])
        for path in stale:
            if tree.parent_of(path) not in stale:
                self._context.files.remove(os.fsdecode(path))

    def _write_entries(
        self,
        entries: Mapping[bytes, Entry],
        restored: Mapping[bytes, Entry],
        generation: Generation = (),
        *,
        is_resume: bool = False,
        implied: Collection[bytes] = (),
    ) -> None:
        context = self._context
        for_upload = ownership_of(context)
        assert for_upload.owner is not None
        may_change_user = for_upload.is_shared or for_upload.owner[0] == 0
        for_restored = Ownership(None) if may_change_user and not is_resume else for_upload
        listed = sorted(path for path, entry in entries.items() if entry.kind is Kind.DIRECTORY)
        directories = tree.ancestors([*entries, self._paths.checkpoint + b"/"]).union(listed, implied) - {b"local"}
        files = [entry for path, entry in entries.items() if path not in directories]
        self._transfer.begin("Fetching the run's files", sum(entry.size for entry in files))
        with Cursor(context.directory) as cursor:
            writer = Writer(context.files, cursor, self._transfer.advance)
            writer.make_directories(directories, for_upload.owner)
            uploads = [entry for entry in files if entry.path not in restored]
            with self._fetching("", uploads, [context.directory]) as source:
                writer.write(source, uploads, for_upload, lambda entry: self._take(cursor, entry))
            if needed := sum(entry.size for entry in restored.values()):
                self._cache.free_space(lambda: shutil.disk_usage(context.directory).free < needed)
            try:  # past the cache: only one attempt reads a generation
                saved = [entry for entry in files if entry.path in restored]
                with self._transfer.sharing(generation, saved, context.directory) as source:
                    writer.write(source, saved, for_restored, partial(take_from_predecessor, context, cursor))
            except DataLost as error:
                raise _GenerationLost(str(error)) from None
            for path in reversed(listed):
                writer.finish_directory(entries[path], for_restored if path in restored else for_upload)

    def _take(self, cursor: Cursor, entry: Entry) -> bool:
        return self._cache.take(self._cache_directory, cursor, entry)

    def _baseline(self, upload: Manifest, restored: Mapping[bytes, Entry], of_tree: Watched) -> tree.Baseline:
        roots = self._paths.roots
        uploaded = {entry.path: entry for entry in upload.below(roots)}
        is_watched = bool(roots) or keeps_written_files(self._context)
        others = [entry for entry in upload.entries if is_watched and entry.path not in uploaded]
        written = watched_uploads(self._context.directory, (entry for entry in others if entry.path not in of_tree))
        baseline = tree.Baseline(
            listing=dict(walk(self._context.directory, roots)),
            uploaded=uploaded,
            restored=restored,
            other_uploads=tuple(entry.path for entry in others if entry.kind is not Kind.DIRECTORY),
            watched={**of_tree, **written} if is_watched else {},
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


def take_from_predecessor(context: TaskContext, cursor: Cursor, entry: Entry) -> bool:
    """Move a large file from the replaced allocation on this node, if that file has the entry's content.

    A file below `PACKED_BYTES` shares its chunk with other files, and is always written from that chunk.
    """
    previous = context.alloc.alloc.previous_allocation
    if not previous or context.alloc.has_run:
        return False
    with suppress(OSError), Cursor(context.alloc.directories.root.parent / previous / context.name) as old:
        status = old.status(entry.path)
        if status is None or (status.kind, status.size, status.links) != (Kind.FILE, entry.size, 1):
            return False
        with old.open(entry.path) as file:
            if disk.has_writer(file.fileno()) or digest_of_file(file.read, entry.size) != entry.digest:
                return False
        (source, old_name), (target, name) = old.parent(entry.path), cursor.parent(entry.path)
        os.replace(source.at(old_name), target.at(name), src_dir_fd=source.fd, dst_dir_fd=target.fd)
        moved = cursor.status(entry.path)
        return moved is not None and replace(moved, ctime_ns=status.ctime_ns) == status
    return False


def ownership_of(context: TaskContext) -> Ownership:
    """The node does not know an image's users. No other user of the host can enter such a task's directory."""
    uid, _, gid = context.user.partition(":")
    is_container = context.has_own_root and not context.is_isolated_process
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
