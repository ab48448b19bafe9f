"""Sends one rank's files, and commits them as that rank's part of a generation."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple, final

from msgspec.structs import replace

from orch.common.run_data.increments import Increments
from orch.common.run_data.packing import Packer
from orch.common.run_data.transfer import Sender
from orch.core.run_data import lineage as lineages
from orch.core.run_data import tree
from orch.core.run_data.lineage import Lineage, Moment
from orch.core.run_data.manifest import PACKED_BYTES, Entry, FileRole, Kind, Manifest, chunks_of
from orch.core.run_data.saves import GoodFiles
from orch.formats.node import old_baseline
from orch.model.run_data.generations import id_of
from orch.model.run_data.stored import DataRecord, Part, split_digests
from orch.model.runs.kinds import has_upload
from orch.node.run_data.tasks.declared import keeps_written_files, local_directories
from orch.node.run_data.tasks.snapshot import Snapshot
from orch.node.run_data.tasks.transfers import Transfer
from orch.node.run_data.tasks.undeclared import Undeclared
from orch.node.state.context import TaskContext


class Subject(NamedTuple):
    """The files of a task, or of one item. `as_stored` changes each manifest just before its commit."""

    paths: tree.Paths
    part: Part
    baseline: tree.Baseline
    lineage: Lineage
    keep_lineage: Callable[[Lineage], None] = lambda _: None
    good_files: GoodFiles | None = None
    """What an earlier agent has stored since the baseline."""
    keep_good_files: Callable[[GoodFiles], None] = lambda _: None
    as_stored: Callable[[Manifest], Manifest] = lambda manifest: manifest


class Taken(NamedTuple):
    """The files of one moment. `listing` is the scan, and `unsettled` may change without a change of their status."""

    snapshot: Snapshot
    listing: tree.Listing
    files: tree.Listing
    unsettled: Collection[bytes]
    moment: Moment
    uncaptured: Collection[bytes] = ()
    undeclared: Undeclared = Undeclared()


@final
class Uploader:
    """Remembers the chunks of the files, so that only changed files are read."""

    def __init__(self, context: TaskContext, subject: Subject) -> None:
        self._context = context
        self._subject = subject
        self._baseline = baseline = subject.baseline
        unpacked = {path: entry for path, entry in baseline.uploaded.items() if entry.size >= PACKED_BYTES}
        self._contents = {
            path: (baseline.listing[path], entry)
            for path, entry in {**unpacked, **baseline.restored}.items()
            if path in baseline.listing
        }
        """The files whose chunks the store has, with the status that they had then."""
        self._unsettled: Collection[bytes] = ()
        self._earlier_edits = baseline.edited
        self._has_edits_on_disk = baseline.has_edits_on_disk
        self._increments = Increments(subject.part.rank)
        self.final_manifest = Manifest()
        """What the task left at its last exit."""

    def compare_with(self, baseline: tree.Baseline) -> None:
        """From now on, this baseline says what the run has written."""
        self._baseline = baseline

    def declared_files(self, listing: tree.Listing) -> tree.Listing:
        """What the run wrote, and on rank 0 also the unchanged uploads inside the declared directories."""
        written = self._baseline.written(listing)
        if self._subject.part.rank == 0:
            roots = set(self._subject.paths.roots)
            return {path: status for path, status in listing.items() if path in written or path not in roots}
        if has_upload(self._context.alloc.job):
            return written
        return old_baseline.without_unpacked(self._context, written)

    def unknown_files(self, files: tree.Listing, busy: Collection[bytes] = ()) -> set[bytes]:
        """The files that must be read."""
        return {
            path
            for path, status in files.items()
            if status.kind is Kind.FILE
            and (
                path not in self._contents
                or self._contents[path][0] != status
                or path in self._unsettled
                or path in busy
            )
        }

    def commit(
        self, transfer: Transfer, taken: Taken, part: Part, lineage: Lineage, repeated: tuple[DataRecord, ...] = ()
    ) -> tuple[Part, Lineage]:
        """Returns the part as committed, and the state afterwards. Raises: OrchError, OSError."""
        alloc = self._context.alloc
        with Sender(transfer.remote, transfer.advance) as sender:
            manifest = self._send_files(transfer, sender, taken, is_background=not part.is_final)
            digest = lineages.tree_digest(manifest)
            part = lineages.described(part, lineage, taken.moment, digest)
            part = replace(part, job_version=alloc.job.version, is_stopped=alloc.alloc.is_server_terminal)
            if part.is_final or part.ranks > 1 or not part.repeats:
                manifest = replace(manifest, declares=lineage.declares, awaited=lineage.awaited)
                record = sender.finish(self._subject.as_stored(manifest), "generation", part.name, part)
                transfer.remote.commit(self._increments.folded(record), *repeated, alloc_id=alloc.alloc.id)
        if part.is_final:
            self.final_manifest = manifest
            if keeps_written_files(self._context):  # a restart from the checkpoint finds these files
                self._earlier_edits = manifest.of(FileRole.UNDECLARED)
                self._has_edits_on_disk = True
        return part, lineages.after_commit(lineage, part, id_of(part), digest)

    def _send_files(self, transfer: Transfer, sender: Sender, taken: Taken, *, is_background: bool) -> Manifest:
        earlier = self._earlier_statuses(taken.uncaptured, taken.files)
        files = {path: status for path, status in taken.files.items() if path not in taken.uncaptured}
        unknown = self.unknown_files(files, taken.unsettled) - earlier.keys()
        files |= earlier
        edited = taken.undeclared.kept
        known = [self._contents[path][1] for path in files.keys() - unknown if files[path].kind is Kind.FILE]
        carried = self._carried(files, is_background=is_background)
        if missing := self._keep(transfer, sender, chunks_of([*known, *carried]), is_last=not is_background):
            unknown.update(entry.path for entry in known if not missing.isdisjoint(split_digests(entry.chunks)))
            carried = [entry for entry in carried if missing.isdisjoint(split_digests(entry.chunks))]
            files = {path: status for path, status in files.items() if not (path in earlier and path in unknown)}
            unknown -= earlier.keys()
        total = sum(files[path].size for path in unknown)
        transfer.begin("Storing the checkpoint and outputs", total, is_background=is_background)
        packer = Packer(sender)
        created = taken.undeclared.created.keys()
        for paths in (unknown - edited.keys(), (unknown & edited.keys()) - created, unknown & created):
            for path in sorted(paths):
                with taken.snapshot.reading(path) as read:
                    packer.add_file(Entry(path, size=files[path].size), read)
            packer.end_pack()  # a token may read only the outputs
        contents = {entry.path: entry for entry in (*known, *packer.entries())}
        declared = {path: status for path, status in files.items() if path not in edited}
        self._contents = {path: (declared[path], entry) for path, entry in contents.items() if path in declared}
        self._unsettled = {*taken.unsettled, *earlier}
        return self._manifest(taken, declared, contents, carried)

    def _carried(self, files: tree.Listing, *, is_background: bool) -> list[Entry]:
        """The undeclared files of earlier exits that this generation keeps. Only an exit lists such files itself."""
        if self._has_edits_on_disk:
            return list(self._earlier_edits) if is_background else []
        if self._subject.part.rank > 0:
            return []
        return [entry for entry in self._earlier_edits if entry.path not in files]

    def _keep(self, transfer: Transfer, sender: Sender, digests: list[bytes], *, is_last: bool) -> set[bytes]:
        """Returns the chunks that the store lacks. The last generation is the last chance to send a lost chunk again.

        Every rank has the restored files, so looking for those would cost the whole checkpoint for each rank.
        """
        trusted = set(chunks_of(self._baseline.restored.values()) if is_last else digests)
        missing = transfer.remote.look_for([digest for digest in digests if digest not in trusted])
        return missing | self._increments.keep(transfer.remote, sender, [one for one in digests if one in trusted])

    def _earlier_statuses(self, uncaptured: Collection[bytes], files: tree.Listing) -> tree.Listing:
        """A file that did not hold still keeps its last captured content, and a database keeps its journal of then."""
        beside = tree.companion_prefixes(uncaptured)
        return {
            path: status
            for path, (status, _) in (self._contents.items() if uncaptured else ())
            if path in uncaptured or (path.startswith(beside) and (path in self._unsettled or path not in files))
        }

    def _manifest(
        self, taken: Taken, declared: tree.Listing, contents: Mapping[bytes, Entry], carried: list[Entry]
    ) -> Manifest:
        baseline = self._baseline
        edited = taken.undeclared.kept
        entries = tuple(tree.generation_entries(baseline.written(declared), contents, baseline))
        unchanged = declared.keys() - {entry.path for entry in entries}
        has_links = any(status.target.startswith(b"/") for status in (*declared.values(), *edited.values()))
        has_links |= any(entry.target.startswith(b"/") for entry in carried)
        return Manifest(
            files={
                FileRole.WRITTEN: entries,
                FileRole.DELETED: tuple(tree.removed_entries({**taken.listing, **declared}, baseline)),
                FileRole.UNCHANGED: tuple(tree.unchanged_entries(unchanged, contents, baseline)),
                FileRole.UNDECLARED: (*carried, *tree.edited_entries(edited, contents, baseline)),
                **taken.undeclared.names(),
            },
            checkpoint=self._subject.paths.checkpoint,
            outputs=self._subject.paths.outputs,
            local_directories=local_directories(self._context) if has_links else (),
        )
