"""Takes one rank's part of each generation, and commits it. `core/run_data/cuts.py` describes the rounds."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection
from contextlib import ExitStack
from typing import Final, final

from msgspec.structs import replace

from orch.core.run_data import lineage as lineages
from orch.core.run_data import protocol, tree
from orch.core.run_data.cuts import Coordinator
from orch.core.run_data.lineage import Ending, Lineage, Moment, Stop
from orch.core.run_data.manifest import Kind
from orch.core.run_data.pacing import Timing
from orch.core.run_data.protocol import CutOrder, CutReport, Stage
from orch.model.errors import BadRequest, ChunksMissing, DiskFull, OrchError, SystemFailure
from orch.model.run_data.stored import FINAL_NUMBER, DataRecord, Part
from orch.model.runs.kinds import has_items
from orch.model.util.sizes import MIB
from orch.node.processes.freezer import Freezer
from orch.node.run_data.tasks import transfers
from orch.node.run_data.tasks.capture import Capture
from orch.node.run_data.tasks.declarations import Declarations, Declarer
from orch.node.run_data.tasks.declared import (
    keeps_all,
    keeps_written_files,
    published_paths,
    scratch_paths,
    supplied_paths,
)
from orch.node.run_data.tasks.item_mark import Mark, read_mark
from orch.node.run_data.tasks.publishing import check_gang, check_group, commit_candidates
from orch.node.run_data.tasks.sent_files import with_sent_files
from orch.node.run_data.tasks.snapshot import FileChanged, Snapshot
from orch.node.run_data.tasks.transfers import Notices, Transfer
from orch.node.run_data.tasks.undeclared import Undeclared, files_beyond_local, find_undeclared, unreadable_files
from orch.node.run_data.tasks.uploader import Subject, Taken, Uploader
from orch.node.state.context import TaskContext

TIMING = Timing()
CANNOT_STORE: Final = "Cannot store the checkpoint and outputs"
STORED: Final = "The checkpoint and outputs are stored"
FINAL_TRIES: Final = 4


@final
class Storer:
    """The generations of one task. One thread at a time calls `poll` or the methods for the exit."""

    def __init__(
        self, context: TaskContext, notices: Notices, subject: Subject, find_freezer: Callable[[], Freezer | None]
    ) -> None:
        self.lineage = subject.lineage
        self._context = context
        self._notices = notices
        self._subject = subject
        self._part = subject.part
        self._baseline = subject.baseline
        self._uploader = Uploader(context, subject)
        self._capture = Capture(context.directory, subject, self._uploader, TIMING, find_freezer)
        self._pacer = self._capture.pacer
        self._activity = self._capture.activity
        self._declarer = Declarer(Declarations(context.files), TIMING, notices.print)
        self._own_coordinator = Coordinator()
        self._order = CutOrder()
        self._is_ready = False
        self._was_forced = False
        """Whether the last generation was taken without a good moment."""

    def note_start(self) -> None:
        """The task is about to start again on the same files."""
        self._set_lineage(lineages.started(self.lineage, time.time_ns()))

    def _set_lineage(self, lineage: Lineage) -> None:
        if lineage != self.lineage:
            self.lineage = lineage
            self._subject.keep_lineage(lineage)

    def _note_changes(self) -> None:
        if self.lineage.suspicion:
            saves = self._activity.saves(self._capture.seen.listing)
            self._set_lineage(lineages.after_changes(self.lineage, saves, int(TIMING.interval * 1e9)))

    # --- while the task runs ---------------------------------------------------------------------------------------

    def poll(self, is_over: threading.Event, may_have_ended: Callable[[], bool]) -> float:
        """Take a generation if this is the time. Returns the seconds until the next poll."""
        capture = self._capture
        capture.scan_seconds = 0.0
        try:
            if self._declarer.look():
                self._context.transfer_steps += 1
            self._prepare()
            self._order = self._report(Stage.WAITING)
            capture.is_wanted = self._order.is_wanted
            self._declarer.follow(self._order)
            if self._order.number:
                self._part = replace(self._part, number=self._order.number)
                self._take_part(is_over, may_have_ended, is_declared=self._order.is_declared)
            elif not (self._order.is_wanted or capture.has_changes) and self._pacer.is_due(time.monotonic()):
                self._notices.resolve(STORED)
        except FileChanged:
            pass  # the next round takes the new content
        except (OrchError, OSError) as error:
            self._rest()
            capture.copies_all = False  # the copies may have filled the disk
            self._declarer.fail(error)
            if not is_over.is_set() and (capture.has_changes or not isinstance(error, SystemFailure)):
                self._notices.problem(CANNOT_STORE, f"{CANNOT_STORE}: {error}")
        self._report_if_overdue()
        return self._pacer.delay(capture.scan_seconds)

    def _prepare(self) -> None:
        """A program that waits in a declaration changes nothing, so its files are listed only in the round."""
        capture = self._capture
        if self._declarer.is_waiting:
            self._is_ready = self._declarer.is_declared and capture.plan(may_wait=False)
            return
        capture.scan()
        self._note_changes()
        is_wanted = capture.is_wanted or (self._pacer.is_due(time.monotonic()) and capture.has_changes)
        self._is_ready = not self._pacer.reason_to_wait and (not is_wanted or capture.plan(may_wait=True))

    def _rest(self, *, is_declared: bool = False) -> None:
        self._pacer.rest(time.monotonic(), is_declared=is_declared)
        self._order = CutOrder()
        self._capture.is_wanted = False

    def _report_if_overdue(self) -> None:
        if not self._pacer.is_overdue(time.monotonic()):
            return
        reason = "files keep changing"
        if self._order.awaited_rank is not None:
            reason = f"rank {self._order.awaited_rank} is not ready"
        elif self._activity.changed_path:
            reason = f"{tree.shown(self._activity.changed_path)} keeps changing"
        text = f"Storing the checkpoint and outputs is overdue: {self._pacer.reason_to_wait or reason}"
        self._notices.problem("overdue", text)

    def _report(self, stage: Stage) -> CutOrder:
        alloc = self._context.alloc.alloc
        report = CutReport(
            job=(alloc.namespace, alloc.job_id),
            part=self._part,
            stage=stage,
            is_ready=self._is_ready,
            is_due=self._pacer.is_due(time.monotonic()),
            has_changes=stage is Stage.WAITING and self._capture.has_changes,
            is_declared=self._declarer.is_declared,
        )
        if self._part.ranks == 1:
            return self._own_coordinator.report(report, (), now=time.time_ns())
        return self._context.shared.servers.ask_store(protocol.CUT, report)

    def _barrier(self, stage: Stage, is_over: threading.Event) -> CutOrder | None:
        """Wait until all ranks have reached the stage. None if the round is cancelled. Raises: PauseEnded."""
        began = time.monotonic()
        while (order := self._report(stage)).number == self._part.number:
            if order.stage >= stage:
                return order
            self._capture.check_pause()
            delay = min(0.005 * self._part.ranks + (time.monotonic() - began) / 10, TIMING.poll)
            if is_over.wait(delay) or self._context.shared.closing.is_set():
                break
        return None

    def _take_part(self, is_over: threading.Event, may_have_ended: Callable[[], bool], *, is_declared: bool) -> None:
        """An upload continues after the task's exit, because the task may have left a half-written save."""
        if (is_declared and not self._declarer.is_declared) or not self._barrier(Stage.JOINED, is_over):
            return
        with ExitStack() as resources:
            taken = self._capture.hold(
                resources, lambda: self._barrier(Stage.LISTED, is_over) is not None, is_declared=is_declared
            )
            if taken is None or (not self._declarer.still_waits() if is_declared else may_have_ended()):
                return
            if is_declared and self._declarer.is_overtaken(self._changed_save):
                return
            if (order := self._barrier(Stage.CONFIRMED, is_over)) is None:
                return
            self._note_changes()
            lineage = self.lineage
            reason = lineages.reason_not_to_restore(lineage, self._save_under_way())
            moment = replace(taken.moment, reason_not_to_restore=reason)
            if is_declared:
                lineage = lineages.after_declaration(lineage)
                moment = replace(taken.moment, origin="declared")
                self._declarer.captured()
            self._upload(taken._replace(moment=moment), lineage, order.repeated, is_over)
        self._was_forced = self._pacer.is_forced
        if is_declared:
            self._declarer.committed(self._part)
        self._rest(is_declared=is_declared)

    def _changed_save(self, since_ns: int) -> str:
        self._capture.scan()
        saves = self._activity.saves(self._capture.seen.listing)
        changed = (path for path, status in saves.items() if status.ctime_ns >= since_ns)
        return next((tree.shown(path) for path in changed if not self._activity.is_live(path)), "")

    def _save_under_way(self) -> str:
        """A program may always look as if it were saving, so only the first forced generation in a row is avoided."""
        if not self._pacer.is_forced or self._was_forced:
            return ""
        return self._activity.cut_off_save("signalled", self._activity.being_written(), 0)

    def _upload(
        self, taken: Taken, lineage: Lineage, repeated: tuple[DataRecord, ...], is_over: threading.Event
    ) -> None:
        is_declared = taken.moment.origin == "declared"

        def gives_up(seconds: float) -> bool:
            if is_declared and not (is_over.is_set() or self._declarer.has_request()):
                return False  # no later generation of these files would count as declared
            holds_up_program = seconds > transfers.TOLERATED_SECONDS and self._declarer.has_impatient_request()
            return (is_over.is_set() and not is_declared) or holds_up_program or seconds > TIMING.interval

        try:
            with Transfer(self._context, self._notices, CANNOT_STORE, gives_up) as transfer:
                self._commit(transfer, taken, self._part, lineage, repeated)
        except FileChanged as error:
            self._capture.note_miss()
            if is_declared:
                self._notices.tell(f"A declared save is not stored: {error}. The node copies later saves first")
            raise

    def _commit(
        self, transfer: Transfer, taken: Taken, part: Part, lineage: Lineage, repeated: tuple[DataRecord, ...] = ()
    ) -> None:
        part, lineage = self._uploader.commit(transfer, taken, part, lineage, repeated)
        self._set_lineage(lineage)
        self._capture.note_commit(taken, is_repeat=bool(part.repeats), is_suspect=bool(part.suspicion))
        if part.uncaptured:
            self._notices.problem("uncaptured", f"The stored checkpoint is suspect: {part.uncaptured}")
        else:
            self._notices.resolve(STORED)

    # --- after the task --------------------------------------------------------------------------------------------

    def note_exit(
        self,
        ending: Ending,
        open_at_end: Collection[bytes],
        exited_at: float,
        stop: Stop | None = None,
        *,
        was_stopped: bool,
    ) -> str:
        """Returns the evidence that the exit has cut off a save, if an earlier agent has not. Raises: OSError.

        `stop` is the signal that the task has outlived.
        """
        if self.lineage.exit is not None:
            return ""
        cut_off = ""
        saves: tree.Listing = {}
        if ending != "deliberate" or self.lineage.suspicion:
            seconds_since_exit = time.monotonic() - exited_at
            self._capture.scan()
            self._note_changes()
            cut_off = self._activity.cut_off_save(ending, open_at_end, seconds_since_exit)
            saves = self._activity.saves(self._capture.seen.listing)
        good_saves = self._activity.saves(self._activity.stored)
        answered = stop is not None and lineages.answers_stop(stop, saves, self._subject.baseline.listing)
        self._set_lineage(
            lineages.after_exit(
                self.lineage,
                ending,
                cut_off,
                saves,
                good_saves,
                was_stopped=was_stopped,
                has_answered_stop=answered,
            )
        )
        return cut_off

    def store_final(self, gives_up: Callable[[float], bool], *, may_skip: bool) -> str:
        """Store the files as the task left them, after `note_exit`. `may_skip`: no earlier agent can have stored any.

        At a limit, this waits for room for the outputs. Undeclared files never cost the checkpoint or the declared
        outputs, and the result says which of them are not stored. Raises: OrchError, OSError.
        """
        self._baseline = with_sent_files(self._context, self._subject.baseline, self._subject.paths.roots)
        self._uploader.compare_with(self._baseline)
        is_first = may_skip and not self._part.number and self._part.ranks == 1
        self._part = replace(self._part, number=max(time.time_ns() // 1000, self._part.number) + 1)
        undeclared = self._undeclared()
        if undeclared.beyond:
            names = tree.listed([b"../../" + path for path in undeclared.beyond])
            self._notices.tell(f"Files more than one level above the upload are not stored: {names}")
        # The successor of a task that must leave needs the checkpoint now.
        waits_for_all = keeps_all(self._context) and not self._context.alloc.cancellation.is_set()
        tries_left = FINAL_TRIES
        while True:
            try:
                is_optional = bool(undeclared.kept) and not waits_for_all
                self._commit_final(undeclared, gives_up, is_first=is_first, is_optional=is_optional)
                return undeclared.shortfall
            except (FileChanged, ChunksMissing) as error:
                tries_left -= 1
                if isinstance(error, FileChanged) and error.path in undeclared.kept:
                    undeclared = self._after_change(undeclared, error.path, may_try_again=tries_left > 1)
                    tries_left = max(tries_left, 1)
                elif not tries_left:
                    raise
                self._context.shared.closing.wait(TIMING.quick_poll)
            except BadRequest, DiskFull:
                if not undeclared.kept:
                    raise
                undeclared = undeclared.halved()
                waits_for_all = False
            except OSError:
                if not undeclared.kept:
                    raise
                unreadable = unreadable_files(self._context.directory, undeclared.kept)
                undeclared = undeclared.without(unreadable or undeclared.kept)

    def _commit_final(
        self, undeclared: Undeclared, gives_up: Callable[[float], bool], *, is_first: bool, is_optional: bool
    ) -> None:
        capture = self._capture
        moment = self.lineage.exit or Moment(origin="exit")
        capture.scan()
        files = {**self._uploader.declared_files(capture.seen.listing), **undeclared.kept}
        is_empty = not (any(undeclared) or files.keys() - {self._subject.paths.checkpoint})
        if is_first and is_empty and not (capture.has_changes or moment.has_failed_again):
            return
        part = replace(self._part, is_final=True, number=FINAL_NUMBER if self._part.ranks > 1 else self._part.number)
        yields_to_earlier = moment.origin == "failure" and bool(self.lineage.base)
        with (
            Transfer(
                self._context,
                self._notices,
                "The task has exited, and waits until its checkpoint and outputs can be stored",
                gives_up,
                is_optional=is_optional,
                waits_for_quota=not yields_to_earlier,
            ) as transfer,
            Snapshot(self._context.directory, files, self._activity.is_log) as snapshot,
        ):
            taken = Taken(snapshot, capture.seen.listing, files, capture.unsettled(), moment, (), undeclared)
            self._commit(transfer, taken, part, self.lineage)

    def _after_change(self, undeclared: Undeclared, path: bytes, *, may_try_again: bool) -> Undeclared:
        """A process has outlived the task, or the user has removed files. In the end, changing files are only named."""
        found = self._undeclared()
        if may_try_again:
            return found
        now = found.kept
        changed = {name for name, status in undeclared.kept.items() if now.get(name) != status}
        return undeclared.without({path, *changed})

    def publish(self, gives_up: Callable[[float], bool]) -> None:
        """After `store_final`: check the outputs, and commit what is published. Raises: OrchError, OSError."""
        waiting_text = "The task has exited, and waits until its files can be published"

        def connect(namespace: str) -> Transfer:
            return Transfer(self._context, self._notices, waiting_text, gives_up, namespace=namespace)

        check_gang(self._context, connect)
        check_group(self._context, connect)
        if published_paths(self._context.task):
            commit_candidates(self._context, connect, self._uploader.final_manifest)

    def missing_outputs(self) -> list[bytes]:
        """The outputs that the last scan lacks. An uploaded file counts only if another rank may have written it."""
        listing = self._capture.seen.listing
        outputs = self._subject.paths.outputs
        present = {path: listing[path] for path in outputs if path in listing}
        written = present if self._part.ranks > 1 else self._baseline.written(present)
        directories = {path for path, status in present.items() if status.kind is Kind.DIRECTORY}
        return [path for path in outputs if path not in written and path not in directories]

    def _undeclared(self) -> Undeclared:
        context = self._context
        mark = read_mark(context.directory) if has_items(context.alloc.job) else Mark()
        if not keeps_written_files(context):
            return Undeclared()
        declared = (*self._subject.paths.roots, *supplied_paths(context.task), *mark.paths)
        beyond = () if context.task.artifacts else files_beyond_local(context.directory, declared)
        if mark.takes_all:
            return Undeclared(beyond=beyond)
        scratch = scratch_paths(context)
        found = find_undeclared(context.directory, declared, self._baseline, scratch, has_rebooted=context.has_rebooted)
        found = found._replace(beyond=beyond)
        if context.alloc.fills_disk:  # the node needs the space now, so the run keeps only what it has reserved
            disk = context.alloc.group.ephemeral_disk
            return found.within(0 if disk is None else disk.size_mb * MIB)
        return found
