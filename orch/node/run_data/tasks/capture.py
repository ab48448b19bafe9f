"""Watches one rank's files, and holds them as they were at one instant."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final, final

from orch.core.run_data import tree
from orch.core.run_data.lineage import Moment
from orch.core.run_data.manifest import Kind
from orch.core.run_data.pacing import Pacer, Timing
from orch.core.run_data.saves import Activity, GoodFiles, Observation
from orch.node.processes.freezer import Freezer
from orch.node.run_data.host.scanner import Scanner
from orch.node.run_data.tasks.pauses import PauseEnded, Pauses
from orch.node.run_data.tasks.restore import CLOCK_TICK_SECONDS
from orch.node.run_data.tasks.snapshot import FileChanged, Snapshot
from orch.node.run_data.tasks.uploader import Subject, Taken, Uploader

PATIENT_MISSES: Final = 2
"""After so many rounds in which the files did not hold still, a round waits for a pause or goes without those files."""


@final
class Capture:
    """One thread at a time calls the methods, which raise OSError."""

    def __init__(
        self,
        root: Path,
        subject: Subject,
        uploader: Uploader,
        timing: Timing,
        find_freezer: Callable[[], Freezer | None],
    ) -> None:
        self.activity = Activity(subject.paths, subject.baseline, subject.part.rank, subject.part.ranks)
        self.pacer = Pacer(timing)
        self.seen = Observation(subject.baseline.listing, {}, 0)
        self.is_wanted = False
        """Whether some rank has changes that are due."""
        self.scan_seconds = 0.0
        """CPU time, which the caller resets."""
        self.copies_all = False
        """Whether the program rewrites its files faster than they upload."""
        if subject.good_files is not None:
            self.activity.note_stored(subject.good_files)
        self._keep_good_files = subject.keep_good_files
        self._root = root
        self._uploader = uploader
        self._scanner = Scanner(root, subject.paths.roots)
        self._pauses = Pauses(timing, find_freezer)
        self._committed = subject.baseline.listing
        self._may_hide_changes = False
        self._misses = 0
        self._copies_in_pause = False

    @property
    def has_changes(self) -> bool:
        return self._may_hide_changes or self.seen.listing != self._committed

    def scan(self) -> bool:
        """Returns whether only logs, databases and new outputs have changed since the previous scan."""
        now = time.monotonic()
        began = time.thread_time()
        try:
            self.seen = self._scanner.scan(self.seen.listing)
            is_steady = self.activity.observe(self.seen, now, allow_new=self.pacer.is_restless)
            is_wanted = self.is_wanted or (self.pacer.is_due(now) and self.has_changes)
            self.pacer.update(self.activity, now, is_wanted=is_wanted)
        finally:
            self.scan_seconds += time.thread_time() - began
        return is_steady

    def plan(self, *, may_wait: bool) -> bool:
        """Choose whether the next round pauses the task. Returns False if the round should wait until it may."""
        listing = self.seen.listing
        busy = set(self.activity.busy_files())
        is_useful = self.activity.has_writers or self._misses > 0 or self.pacer.is_restless
        may_wait = may_wait and not self.pacer.is_forced and (bool(busy) or self._misses >= PATIENT_MISSES)
        choices = [busy] if is_useful else []
        if is_useful and self.copies_all:
            choices.insert(0, self._uploader.unknown_files(self._uploader.declared_files(listing), busy))
        self._pauses.cancel()
        for copied in choices:
            self._copies_in_pause = copied is not busy
            choice = self._pauses.plan(len(listing), [listing[path].size for path in copied])
            if choice == "now" or (choice == "soon" and may_wait):
                return choice == "now"
        return True

    def hold(self, resources: ExitStack, all_have_listed: Callable[[], bool], *, is_declared: bool) -> Taken | None:
        """The files, until `resources` close; None if this is not the moment. Also raises FileChanged."""
        try:
            with self._pauses.paused() as is_paused:
                self.scan()
                if (self.pacer.reason_to_wait and not is_declared) or not all_have_listed():
                    return None
                listed = self.seen.listing
                is_steady = is_paused or self.scan()
                if self.pacer.reason_to_wait and not is_declared:
                    return None
                files = self._uploader.declared_files(self.seen.listing)
                snapshot = resources.enter_context(Snapshot(self._root, files, self._may_grow))
                busy = files.keys() & self.activity.busy_files()
                unknown = self._uploader.unknown_files(files, busy)
                if is_paused:
                    for path in sorted(unknown if self._copies_in_pause else busy):
                        snapshot.copy(path, self._pauses.check)
                    snapshot.open_largest(unknown)
        except PauseEnded:
            self._misses += 1
            return None
        accepts_gaps = is_declared or self.pacer.is_forced
        if not (is_steady or accepts_gaps):
            self._misses += 1
            return None
        uncaptured = (
            set() if is_paused else self._copy_unpaused(snapshot, listed, files, busy, accepts_gaps=accepts_gaps)
        )
        uncaptured |= self._hold_rest(snapshot, unknown - uncaptured, is_declared=is_declared)
        unsettled = self.unsettled() | busy
        return Taken(snapshot, self.seen.listing, files, unsettled, Moment(uncaptured=_named(uncaptured)), uncaptured)

    def check_pause(self) -> None:
        """For whatever waits inside `hold`. Raises: PauseEnded."""
        self._pauses.check()

    def _copy_unpaused(
        self, snapshot: Snapshot, listed: tree.Listing, files: tree.Listing, busy: set[bytes], *, accepts_gaps: bool
    ) -> set[bytes]:
        """Returns the files that have changed meanwhile. Files with writers are captured together or not at all."""
        moving = {
            path
            for path, status in files.items()
            if status.kind is Kind.FILE
            and status != listed.get(path)
            and (path in busy or (accepts_gaps and not self.activity.is_steady_change(path, listed.get(path))))
        }
        try:
            if moving.isdisjoint(busy):
                for path in sorted(busy):
                    snapshot.copy(path)
                if all(map(snapshot.matches_copy, sorted(busy))):
                    return moving
        except FileChanged:
            pass
        if not accepts_gaps and self._misses < PATIENT_MISSES:
            self._misses += 1
            raise FileChanged(min(busy))
        return moving | busy

    def _hold_rest(self, snapshot: Snapshot, paths: set[bytes], *, is_declared: bool) -> set[bytes]:
        """Returns the files that have changed meanwhile."""
        began = time.thread_time()
        changed: set[bytes] = set()
        try:
            while True:
                try:
                    snapshot.hold(paths - changed, copy_all=self.copies_all, expects_writes=is_declared)
                    return changed
                except FileChanged as error:
                    if not (is_declared or self.pacer.is_forced):
                        self.note_miss()
                        raise
                    changed.add(error.path)
        finally:
            self.scan_seconds += min(time.thread_time() - began, self.scan_seconds)

    def _may_grow(self, path: bytes) -> bool:
        return self.activity.is_steady_change(path, self._committed.get(path))

    def unsettled(self) -> set[bytes]:
        """The files of the last scan that a write may change without a change of their status."""
        seen = self.seen
        written = {path for path, probe in seen.probes.items() if probe.is_open and not self.activity.is_log(path)}
        tick_ns = CLOCK_TICK_SECONDS * 1e9
        return written | {
            path for path, status in seen.listing.items() if abs(seen.wall_ns - status.ctime_ns) <= tick_ns
        }

    def note_miss(self) -> None:
        """A file was rewritten before it was stored."""
        self._misses += 1
        self.copies_all = True

    def note_commit(self, taken: Taken, *, is_repeat: bool, is_suspect: bool) -> None:
        """A file with a writer is read again until its content has stayed the same."""
        self._committed = taken.listing
        self._may_hide_changes = not is_repeat and bool(self.activity.busy_files())
        self._misses = 0
        if not is_suspect:
            self.activity.note_stored(GoodFiles(taken.listing))
            self._keep_good_files(self.activity.good_files)


def _named(uncaptured: set[bytes]) -> str:
    if not uncaptured:
        return ""
    return f"{tree.listed(sorted(uncaptured))} kept changing, so the generation has an earlier version or none"
