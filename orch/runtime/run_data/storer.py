"""Takes one rank's part of each generation, and commits it. `rundata/core/cuts.py` describes the rounds."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Mapping
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from orch.model.errors import BadRequest, ChunksMissing, OrchError, SystemFailure
from orch.model.run_data import INPUT_KEY, UPLOAD_MARKER
from orch.model.stored import FINAL_NUMBER, DataRecord, Part, split_digests
from orch.rundata.core import protocol, tree
from orch.rundata.core.cuts import Coordinator
from orch.rundata.core.manifest import PACKED_BYTES, Entry, Kind, Manifest, chunks_of
from orch.rundata.core.pacing import Pacer, Timing
from orch.rundata.core.protocol import CutOrder, CutReport, Stage
from orch.rundata.core.saves import Activity, Ending, Observation
from orch.rundata.packing import Packer
from orch.rundata.transfer import Sender
from orch.runtime.context import TaskContext
from orch.runtime.run_data.baseline import load_baseline
from orch.runtime.run_data.declared import local_directories, part_of, paths_of
from orch.runtime.run_data.restore import CLOCK_TICK_SECONDS
from orch.runtime.run_data.scanner import Cursor, Scanner
from orch.runtime.run_data.snapshot import FileChanged, Snapshot
from orch.runtime.run_data.transfers import Notices, Transfer
from orch.runtime.run_data.undeclared import Undeclared, find_undeclared

TIMING = Timing()
CANNOT_STORE: Final = "Cannot store the checkpoint and outputs"
STORED: Final = "The checkpoint and outputs are stored"
FINAL_TRIES: Final = 4


class Subject(NamedTuple):
    """The files of a task, or of one item. `as_stored` changes each manifest just before its commit."""

    paths: tree.Paths
    part: Part
    baseline: tree.Baseline
    as_stored: Callable[[Manifest], Manifest] = lambda manifest: manifest


@final
class Storer:
    """The generations of one task. One thread at a time calls `poll` or the methods for the exit."""

    def __init__(self, context: TaskContext, notices: Notices, subject: Subject | None = None) -> None:
        subject = subject or Subject(paths_of(context.task), part_of(context), load_baseline(context))
        self._context = context
        self._notices = notices
        self._paths = subject.paths
        self._part = subject.part
        self._baseline = baseline = subject.baseline
        self._as_stored = subject.as_stored
        self._scanner = Scanner(context.directory, self._paths.roots)
        self._activity = Activity(self._paths, baseline, self._part.rank, self._part.ranks)
        self._seen = Observation(baseline.listing, {}, 0)
        self._pacer = Pacer(TIMING)
        self._own_coordinator = Coordinator()
        self._order = CutOrder()
        unpacked = {path: entry for path, entry in baseline.uploaded.items() if entry.size >= PACKED_BYTES}
        self._contents = {
            path: (baseline.listing[path], entry)
            for path, entry in {**unpacked, **baseline.restored}.items()
            if path in baseline.listing
        }
        """The files whose chunks the store has, as long as their status stays the same."""
        self._copies_all = False
        self._scan_seconds = 0.0

    # --- while the task runs ---------------------------------------------------------------------------------------

    def poll(self, is_over: threading.Event) -> float:
        """Take a generation if this is the time. Returns the seconds until the next poll."""
        self._scan_seconds = 0.0
        try:
            self._scan()
            self._order = self._report(Stage.WAITING)
            if self._order.number:
                self._part = replace(self._part, number=self._order.number)
                self._take_part(is_over)
            elif not self._order.is_wanted and not self._has_changes and self._pacer.is_due(time.monotonic()):
                self._notices.resolve(STORED)
        except FileChanged:
            pass  # the next round takes the new content
        except (OrchError, OSError) as error:
            self._rest()
            self._copies_all = False  # the copies may have filled the disk
            if not is_over.is_set() and (self._has_changes or not isinstance(error, SystemFailure)):
                self._notices.problem(CANNOT_STORE, f"{CANNOT_STORE}: {error}")
        self._report_if_overdue()
        return self._pacer.delay(self._scan_seconds)

    @property
    def _has_changes(self) -> bool:
        return self._activity.listing != self._activity.stored

    def _rest(self) -> None:
        self._pacer.rest(time.monotonic())
        self._order = CutOrder()

    def _report_if_overdue(self) -> None:
        if not self._pacer.is_overdue(time.monotonic()):
            return
        reason = "files keep changing"
        if self._order.awaited_rank is not None:
            reason = f"rank {self._order.awaited_rank} is not ready"
        elif self._activity.changed_path:
            reason = f"{tree.shown(self._activity.changed_path)} keeps changing"
        text = f"Storing the checkpoint and outputs is overdue: {self._pacer.obstacle or reason}"
        self._notices.problem("overdue", text)

    def _scan(self) -> bool:
        """Returns whether only logs and new outputs have changed since the previous scan."""
        now = time.monotonic()
        began = time.thread_time()
        try:
            self._seen = self._scanner.scan(self._seen.listing)
            is_steady = self._activity.observe(self._seen, now, allow_new=self._pacer.is_restless)
            is_wanted = self._order.is_wanted or (self._pacer.is_due(now) and self._has_changes)
            self._pacer.update(self._activity, now, is_wanted=is_wanted)
        finally:
            self._scan_seconds += time.thread_time() - began
        return is_steady

    def _report(self, stage: Stage) -> CutOrder:
        alloc = self._context.alloc.alloc
        report = CutReport(
            job=(alloc.namespace, alloc.job_id),
            part=self._part,
            stage=stage,
            is_ready=not self._pacer.obstacle,
            is_due=self._pacer.is_due(time.monotonic()),
            has_changes=stage is Stage.WAITING and self._has_changes,
        )
        if self._part.ranks == 1:
            return self._own_coordinator.report(report, (), now=time.time_ns())
        return self._context.shared.servers.ask_store(protocol.CUT, report)

    def _barrier(self, stage: Stage, is_over: threading.Event) -> CutOrder | None:
        """Wait until all ranks have reached the stage. None if the round is cancelled."""
        began = time.monotonic()
        while (order := self._report(stage)).number == self._part.number:
            if order.stage >= stage:
                return order
            delay = min(0.005 * self._part.ranks + (time.monotonic() - began) / 10, TIMING.poll)
            if is_over.wait(delay) or self._context.shared.closing.is_set():
                break
        return None

    def _take_part(self, is_over: threading.Event) -> None:
        """An upload continues after the task's exit, because the task may have left a half-written save."""
        if not self._barrier(Stage.JOINED, is_over):
            return
        if self._part.ranks > 1:  # a single rank has just listed its files
            self._scan()
        if self._pacer.obstacle or not self._barrier(Stage.LISTED, is_over):
            return
        if not self._scan() or self._pacer.obstacle or is_over.is_set():
            return
        files = self._declared_files()
        with Snapshot(self._context.directory, files, self._may_grow) as snapshot:
            began = time.thread_time()
            try:
                snapshot.hold(self._unknown_files(files), copy_all=self._copies_all)
            finally:
                self._scan_seconds += min(time.thread_time() - began, self._scan_seconds)
            if (order := self._barrier(Stage.CONFIRMED, is_over)) is None:
                return

            def gives_up(seconds: float) -> bool:
                return is_over.is_set() or seconds > TIMING.interval

            try:
                with Transfer(self._context, self._notices, CANNOT_STORE, gives_up) as transfer:
                    self._commit(transfer, snapshot, files, self._part, Undeclared(), order.repeated)
            except FileChanged:
                self._copies_all = True
                raise
        self._rest()

    def _may_grow(self, path: bytes) -> bool:
        return self._activity.is_log(path) or not (self._paths.in_checkpoint(path) or path in self._activity.stored)

    # --- after the task --------------------------------------------------------------------------------------------

    def interrupted_save(self, ending: Ending, open_at_stop: Collection[bytes], exited_at: float) -> str:
        """See `Activity`. Raises: OSError."""
        if ending == "deliberate":
            return ""
        seconds_since_exit = time.monotonic() - exited_at
        self._scan()
        return self._activity.interrupted_save(ending, open_at_stop, seconds_since_exit)

    def store_final(self, gives_up: Callable[[float], bool], *, is_torn: bool, may_skip: bool) -> None:
        """Store the files as the task left them. `may_skip`: no earlier agent can have stored any.

        Raises: OrchError, OSError.
        """
        undeclared = self._undeclared()
        waiting_text = "The task has exited, and waits until its checkpoint and outputs can be stored"
        is_first = may_skip and not self._part.number and self._part.ranks == 1
        self._part = replace(self._part, number=max(time.time_ns() // 1000, self._part.number) + 1)
        part = replace(self._part, is_final=True, is_torn=is_torn)
        if part.ranks > 1:
            part = replace(part, number=FINAL_NUMBER)
        for tries_left in reversed(range(FINAL_TRIES)):
            self._scan()
            files = {**self._declared_files(), **undeclared.edited}
            if is_first and not (self._has_changes or any(undeclared) or files.keys() - {self._paths.checkpoint}):
                return
            has_edits = bool(undeclared.edited)
            with (
                Transfer(self._context, self._notices, waiting_text, gives_up, is_optional=has_edits) as transfer,
                Snapshot(self._context.directory, files, self._activity.is_log) as snapshot,
            ):
                try:
                    if has_edits and not transfer.remote.describe().hides_edits:
                        raise BadRequest("edits are stored only after the cluster's upgrade is finalized")
                    self._commit(transfer, snapshot, files, part, undeclared, ())
                    return
                except (FileChanged, ChunksMissing) as error:
                    if not tries_left:
                        raise
                    if isinstance(error, FileChanged) and error.path in undeclared.edited:
                        undeclared = undeclared.without_edits()
                    transfer.pause(TIMING.quick_poll)
                except (BadRequest, SystemFailure, OSError):  # edits that cannot be stored must not cost the outputs
                    if not (tries_left and has_edits):
                        raise
                    undeclared = undeclared.without_edits()

    def missing_outputs(self) -> list[bytes]:
        """The outputs that the last scan lacks. An uploaded file counts only if another rank may have written it."""
        listing = self._seen.listing
        present = {path: listing[path] for path in self._paths.outputs if path in listing}
        written = present if self._part.ranks > 1 else self._baseline.written(present)
        directories = {path for path, status in present.items() if status.kind is Kind.DIRECTORY}
        return [path for path in self._paths.outputs if path not in written and path not in directories]

    def _undeclared(self) -> Undeclared:
        if INPUT_KEY not in self._context.alloc.job.meta:
            return Undeclared()
        found = find_undeclared(self._context.directory, self._paths.roots, self._baseline)
        if self._context.alloc.fills_disk:  # the node deletes the files that are left next
            return Undeclared(edited=found.edited)
        return found

    # --- uploading -------------------------------------------------------------------------------------------------

    def _declared_files(self) -> tree.Listing:
        """What the run wrote, and on rank 0 also the unchanged uploads inside the declared directories."""
        listing = self._seen.listing
        written = self._baseline.written(listing)
        if self._part.rank == 0:
            roots = set(self._paths.roots)
            return {path: status for path, status in listing.items() if path in written or path not in roots}
        if INPUT_KEY in self._context.alloc.job.meta:
            return written
        # The runner of an earlier SDK unpacks the upload itself. Those copies must not replace what rank 0 wrote.
        with Cursor(self._context.directory) as cursor:
            marker = cursor.status(UPLOAD_MARKER.encode())
        return {path: status for path, status in written.items() if not marker or status.mtime_ns != marker.mtime_ns}

    def _unknown_files(self, files: tree.Listing) -> set[bytes]:
        return {
            path
            for path, status in files.items()
            if status.kind is Kind.FILE and (path not in self._contents or self._contents[path][0] != status)
        }

    def _commit(
        self,
        transfer: Transfer,
        snapshot: Snapshot,
        files: tree.Listing,
        part: Part,
        undeclared: Undeclared,
        repeated: tuple[DataRecord, ...],
    ) -> None:
        unknown = self._unknown_files(files)
        known = [self._contents[path][1] for path in files.keys() - unknown if files[path].kind is Kind.FILE]
        carried = [entry for entry in self._baseline.edited if part.rank == 0 and entry.path not in files]
        with Sender(transfer.remote, transfer.advance) as sender:
            if missing := sender.keep(chunks_of([*known, *carried])):
                unknown.update(entry.path for entry in known if not missing.isdisjoint(split_digests(entry.chunks)))
                carried = [entry for entry in carried if missing.isdisjoint(split_digests(entry.chunks))]
            total = sum(files[path].size for path in unknown)
            transfer.begin("Storing the checkpoint and outputs", total, is_background=not part.is_final)
            packer = Packer(sender)
            for paths in (unknown - undeclared.edited.keys(), unknown & undeclared.edited.keys()):
                for path in sorted(paths):
                    with snapshot.reading(path) as read:
                        packer.add_file(Entry(path, size=files[path].size), read)
                packer.end_pack()  # a token may be allowed to read the outputs, but not the edits
            contents = {entry.path: entry for entry in (*known, *packer.entries())}
            declared = {path: status for path, status in files.items() if path not in undeclared.edited}
            self._contents = {
                path: (declared[path], entry)
                for path, entry in contents.items()
                if path in declared and self._is_settled(path)
            }
            manifest = self._manifest(declared, undeclared, contents, carried)
            is_stopped = self._context.alloc.alloc.is_server_terminal
            part = replace(part, job_version=self._context.alloc.job.version, is_stopped=is_stopped)
            record = sender.finish(self._as_stored(manifest), "generation", part.name, part)
        transfer.remote.commit(record, *repeated, alloc_id=self._context.alloc.alloc.id)
        if not part.is_torn:
            self._activity.stored = self._seen.listing
        self._notices.resolve(STORED)

    def _manifest(
        self, declared: tree.Listing, undeclared: Undeclared, contents: Mapping[bytes, Entry], carried: list[Entry]
    ) -> Manifest:
        baseline = self._baseline
        entries = tuple(tree.generation_entries(baseline.written(declared), contents, baseline))
        unchanged = declared.keys() - {entry.path for entry in entries}
        has_links = any(status.target.startswith(b"/") for status in (*declared.values(), *undeclared.edited.values()))
        return replace(
            undeclared.names(),
            entries=entries,
            removed=tuple(tree.removed_entries(self._seen.listing, baseline)),
            unchanged=tuple(tree.unchanged_entries(unchanged, contents, baseline)),
            edited=(*carried, *tree.edited_entries(undeclared.edited, contents, baseline)),
            checkpoint=self._paths.checkpoint,
            outputs=self._paths.outputs,
            local_directories=local_directories(self._context) if has_links else (),
        )

    def _is_settled(self, path: bytes) -> bool:
        """Whether a later write will change the file's status. A write through a memory map may not."""
        probe = self._seen.probes.get(path)
        if probe is not None and probe.is_open and not self._activity.is_log(path):
            return False
        return abs(self._seen.wall_ns - self._seen.listing[path].ctime_ns) > CLOCK_TICK_SECONDS * 1e9
