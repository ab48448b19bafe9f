"""Guesses from successive listings of a task's files whether the program is in the middle of a save.

The node asks two questions. While the program runs, `Activity.save_in_progress` says whether a generation should wait.
After an exit, `Activity.cut_off_save` says whether the exit has left half of a save.

Not every write is a save, so `Activity` sorts the files by their behaviour:

- A *log* only grows. Every prefix of a log is valid, so a log delays nothing.
- A *live* file stays open and changes slowly, as a database does. It never holds still, so waiting would not help.
- A *new output* has no earlier version that it could spoil.
- Every other file of the checkpoint, or of the last good generation, may belong to a save.

Example: `checkpoint-10/` has `model` and `optimizer`, and `train.log` grows all the time. The program creates
`checkpoint-20/model`. First the evidence is "checkpoint-20/model is open for writing", and then "checkpoint-20 lacks
optimizer". Once `optimizer` is closed, no evidence is left, and `pacing.py` only waits for a pause in the writes.

docs/reference/generations.md lists the signs for users.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Mapping
from functools import cached_property
from typing import Final, NamedTuple, final

import msgspec

from orch.core.run_data.lineage import Ending
from orch.core.run_data.manifest import Kind
from orch.core.run_data.tree import (
    NUMBER,
    Baseline,
    Listing,
    Paths,
    Status,
    companion_prefixes,
    parent_of,
    pattern_of,
    shown,
)

LONG_SECONDS = 60.0
SLOW_BYTES_PER_SECOND: Final = 1 << 20
"""A file that grows, or stays open, for `LONG_SECONDS` at less than this rate is not part of a save."""
ABANDONED_SECONDS: Final = 300.0
"""A running program's save that looks unfinished, and has not changed for this long, counts as finished."""
KILL_SECONDS: Final = 1.0
"""A file that changed within this time before a kill counts as being written at the kill."""
SHRINKAGE_RATIO: Final = 0.9
SHRINKAGE_BYTES: Final = 4096
"""A whole save has at least `SHRINKAGE_RATIO` of the size of the earlier saves, less so many bytes."""

_LOG_EXTENSIONS: Final = (b".out", b".err", b".csv", b".tsv", b".jsonl", b".ndjson", b".wandb")
_LOG_WORDS: Final = (b"log", b"logs", b"log.txt", b"logs.txt")
# The word needs a separator before it: `train_log` is a log, and `catalog` is not.
_LOG_ENDINGS: Final = (
    *_LOG_EXTENSIONS,
    *(separator + word for separator in (b"/", b"_", b".", b"-") for word in _LOG_WORDS),
)
_SAVE_NAME: Final = re.compile(rb"checkpoint|ckpt", re.IGNORECASE)
_TRAINER_STATE: Final = b"trainer_state.json"


class Probe(NamedTuple):
    """What the node saw when it looked into a recently changed file."""

    is_appended: bool = False
    """The content of the previous probe is still there."""
    is_text: bool = False
    is_open: bool = False
    """A process has the file open for writing."""


class Observation(NamedTuple):
    """The result of one scan of a task's files. The scan began at `wall_ns`, on the clock of the files' times."""

    listing: Listing
    probes: Mapping[bytes, Probe]
    wall_ns: int


class GoodFiles(msgspec.Struct, frozen=True):
    """The files of the last good generation, which the node keeps for a later agent. `live` are its databases."""

    listing: Listing
    live: frozenset[bytes] = frozenset()


class _Since(NamedTuple):
    """When a file began to grow or was first seen open, and the file's size then."""

    time: float
    size: int

    def is_long_and_slow(self, size: int, now: float) -> bool:
        """Whether the writing has lasted too long, for too few bytes, to be a save."""
        seconds = now - self.time
        grown_bytes = size - self.size
        return seconds >= LONG_SECONDS and grown_bytes < seconds * SLOW_BYTES_PER_SECOND


@final
class Activity:
    """Follows what one rank's program does with its files, scan by scan (stateful).

    `now` is in seconds of a monotonic clock. A method that returns evidence returns words for a message, or else "".
    """

    def __init__(self, paths: Paths, baseline: Baseline, rank: int = 0, ranks: int = 1) -> None:
        self.listing = baseline.listing
        """The listing of the last scan."""
        self.stored = baseline.listing
        """The listing of the last generation without suspicion."""
        self.changed_at = float("-inf")
        """The time of the last change that may belong to a save, which was at `changed_path`."""
        self.changed_path = b""
        self._paths = paths
        self._baseline = baseline
        self._rank = rank
        self._ranks = ranks
        self._wall_ns = 0
        self._replaced: set[bytes] = set()
        """The files that the program replaces instead of overwriting them."""
        self._live: set[bytes] = set()
        """The files that the program keeps open and changes, such as databases."""
        self._were_live: frozenset[bytes] = frozenset()
        """The existing files that have ever been live. An exit closes a database, which does not make it a save."""
        self._is_log: dict[bytes, bool] = {}
        """The files whose behaviour has shown whether they are logs."""
        self._growing: dict[bytes, _Since] = {}
        self._open: dict[bytes, _Since] = {}

    def is_log(self, path: bytes) -> bool:
        """Whether every prefix of the file is a valid state of the file. Behaviour counts more than the name."""
        if path in self._is_log:
            return self._is_log[path]
        return _has_log_name(path)

    def is_live(self, path: bytes) -> bool:
        """Whether the file is a database or the like, or lies beside such a file as its journal does."""
        return path in self._live or path.startswith(companion_prefixes(self._live))

    def busy_files(self) -> list[bytes]:
        """The files that a writer may change anywhere at any time, with their journals. A plain copy could be torn."""
        written = {path for path in self._open if not (self.is_log(path) or self._is_growing_output(path))}
        if not written:
            return []
        journals = companion_prefixes(written)
        files = (path for path, status in self.listing.items() if status.kind is Kind.FILE)
        return [path for path in files if path in written or path.startswith(journals)]

    def _is_growing_output(self, path: bytes) -> bool:
        return path in self._growing and not self._is_saved_state(path)

    @property
    def has_writers(self) -> bool:
        return bool(self._open)

    def saves(self, listing: Listing) -> Listing:
        """The files of the listing that may belong to a save."""
        return {path: status for path, status in listing.items() if status.kind is Kind.FILE and self._is_save(path)}

    def _is_save(self, path: bytes) -> bool:
        # An output that is already stored counts too, because a half-written version would replace a whole version.
        return not self.is_log(path) and (self._is_saved_state(path) or path in self.stored)

    def is_steady_change(self, path: bytes, before: Status | None) -> bool:
        """Whether a change leaves the earlier listing valid: the growth of a log, or a new output."""
        is_new_output = before is None and not self._is_saved_state(path)
        return is_new_output or self.is_log(path)

    def observe(self, seen: Observation, now: float, *, allow_new: bool = False) -> bool:
        """Take in a scan. Returns whether logs, databases and new outputs are all that has changed.

        With `allow_new`, new files in the checkpoint directory count as new outputs for that result.
        """
        previous = self.listing
        self.listing = seen.listing
        self._wall_ns = seen.wall_ns
        are_writes_steady = self._observe_writes(previous, seen.probes, now, allow_new=allow_new)
        are_deletions_steady = self._observe_deletions(previous, now)
        self._observe_writers(seen.probes, now)
        return are_writes_steady and are_deletions_steady

    def _observe_writes(self, previous: Listing, probes: Mapping[bytes, Probe], now: float, *, allow_new: bool) -> bool:
        is_steady = True
        for path, status in self.listing.items():
            before = previous.get(path)
            if status == before:
                continue
            if before is not None:
                if before.kind is status.kind is Kind.DIRECTORY:
                    continue  # a directory changes with its files, which are judged themselves
                self._classify(path, before, status, probes.get(path), now)
            if self.is_steady_change(path, before):
                continue
            self._note_change(path, now - self._age(status))
            is_allowed = allow_new and before is None
            if not is_allowed and not self.is_live(path):
                is_steady = False
        return is_steady

    def _observe_deletions(self, previous: Listing, now: float) -> bool:
        is_steady = True
        for path in sorted(previous.keys() - self.listing.keys()):
            # A later file of this name is another file.
            self._is_log.pop(path, None)
            self._growing.pop(path, None)
            self._replaced.discard(path)
            if not self.is_live(path):
                is_steady = False
            # A deleted file has no time, but the deletion has changed the time of its directory.
            directory = self.listing.get(parent_of(path))
            if directory is not None:
                self._note_change(path, now - self._age(directory))
        return is_steady

    def _observe_writers(self, probes: Mapping[bytes, Probe], now: float) -> None:
        """Note which files are open, and which of those are live. A file stays live until it is closed."""
        open_files = {}
        live = set()
        for path, probe in probes.items():
            if not probe.is_open:
                continue
            size = self.listing[path].size
            since = self._open.get(path) or _Since(now, size)
            open_files[path] = since
            acts_like_database = path in self._live or since.is_long_and_slow(size, now)
            if acts_like_database and not self.is_log(path):
                live.add(path)
        self._open = open_files
        self._live = live
        still_existing = self._were_live & self.listing.keys()
        self._were_live = frozenset(still_existing | live)

    def _classify(self, path: bytes, before: Status, status: Status, probe: Probe | None, now: float) -> None:
        """Learn from one change of a file whether the file is a log."""
        is_replaced = status.inode != before.inode
        if is_replaced:
            self._replaced.add(path)
        is_overwritten = probe is not None and not probe.is_appended
        if is_replaced or is_overwritten or status.size <= before.size:
            # A new mode or a new hard link changes only the ctime, and says nothing about the content.
            if status.size != before.size or status.mtime_ns != before.mtime_ns:
                self._is_log[path] = False
                self._growing.pop(path, None)
            return
        # A save also grows while it is written, so growth makes a log only with a second sign.
        is_text_that_grew_before = path in self._growing and probe is not None and probe.is_text
        since = self._growing.setdefault(path, _Since(now, status.size))
        if is_text_that_grew_before or since.is_long_and_slow(status.size, now) or _has_log_name(path):
            self._is_log[path] = True

    def _is_saved_state(self, path: bytes) -> bool:
        return self._paths.in_checkpoint(path) or has_save_name(path)

    def _age(self, status: Status) -> float:
        """The seconds between the file's last change and the last scan."""
        return max(self._wall_ns - status.ctime_ns, 0) / 1e9

    def _note_change(self, path: bytes, time: float) -> None:
        if time >= self.changed_at and not self.is_live(path):
            self.changed_at = time
            self.changed_path = path

    def being_written(self) -> list[bytes]:
        """The open files that may belong to a save."""
        return [path for path in self._open if self._is_save(path) and not self.is_live(path)]

    def save_in_progress(self, now: float) -> str:
        """The evidence that the running program is saving; empty if there is none."""
        open_files = self.being_written()
        if open_files:
            return f"{shown(open_files[0])} is open for writing"
        if now - self.changed_at >= ABANDONED_SECONDS:
            return ""
        shrunk = self._shrunk_file()
        if shrunk:
            return f"{shown(shrunk)} is shorter than in the earlier saves"
        return self._unfinished_directory()

    def _shrunk_file(self) -> bytes:
        """A file that is much shorter than in the earlier saves; empty if there is none.

        A program whose save has raised may need many seconds for its exit. A generation in that time would record the
        stump as good, and no retry would go back.
        """
        changed = {path: status for path, status in self.listing.items() if status != self.stored.get(path)}
        for path, status in self.saves(changed).items():
            is_short = status.size + SHRINKAGE_BYTES < SHRINKAGE_RATIO * self._usual_size(path)
            if is_short and not self.is_live(path):
                return path
        return b""

    def _usual_size(self, path: bytes) -> int:
        """The size of the file's smallest counterpart in the earlier saves; 0 without a counterpart."""
        return self._stored_sizes.get(pattern_of(path), 0)

    @cached_property
    def _stored_sizes(self) -> dict[bytes, int]:
        """The smallest size of each pattern in the earlier saves."""
        sizes: dict[bytes, int] = {}
        for path, status in self.saves(self.stored).items():
            pattern = pattern_of(path)
            sizes[pattern] = min(status.size, sizes.get(pattern, status.size))
        return sizes

    def cut_off_save(self, ending: Ending, open_at_end: Collection[bytes], seconds_since_exit: float) -> str:
        """The evidence, in a scan after the exit, that a save is half-written; empty if there is none.

        A draft under a name that no save has is no such evidence, and neither is a database.
        """
        if ending == "deliberate":
            return ""
        journals = companion_prefixes(self._were_live)
        for path, status in self.saves(self.listing).items():
            before = self.stored.get(path)
            is_database = path in self._were_live or path.startswith(journals)
            if status == before or is_database:
                continue
            was_open = path in open_at_end
            changed_just_before_exit = self._age(status) < seconds_since_exit + KILL_SECONDS
            was_written_at_kill = ending == "killed" and (was_open or changed_just_before_exit)

            # A whole save may be shorter than the earlier saves, so the size counts only if the write was interrupted.
            may_be_interrupted = was_written_at_kill or was_open or ending == "unobserved"
            if may_be_interrupted and status.size < self._usual_size(path):
                return f"{shown(path)} is incomplete"

            # A file that is overwritten in place can have its full size and half of its new content.
            is_overwritten_in_place = before is not None and path not in self._replaced
            if was_written_at_kill and is_overwritten_in_place:
                return f"{shown(path)} may be incomplete"
        return self._unfinished_directory()

    @property
    def good_files(self) -> GoodFiles:
        return GoodFiles(self.stored, self._were_live)

    def note_stored(self, good: GoodFiles) -> None:
        """Compare later saves with these files, which a good generation has."""
        self.stored = good.listing
        vars(self).pop("_stored_sizes", None)  # the cached sizes are those of the previous generation
        self._were_live |= good.live

    def _unfinished_directory(self) -> str:
        """The evidence that the newest directory of a series, such as `checkpoint-20`, still lacks a file."""
        children: defaultdict[bytes, dict[bytes, Status]] = defaultdict(dict)
        series: defaultdict[tuple[bytes, bytes], list[bytes]] = defaultdict(list)
        changed_directories = set()
        for path, status in self.listing.items():
            parent, _, name = path.rpartition(b"/")
            children[parent][name] = status
            if status.kind is Kind.DIRECTORY:
                series[parent, pattern_of(name)].append(path)
                if path not in self.stored:
                    changed_directories.add(path)
            elif status != self.stored.get(path) and not self.is_log(path):
                changed_directories.add(parent)

        for directories in series.values():
            *earlier, newest = sorted(directories, key=_numbers_in)
            if newest not in changed_directories:
                continue
            # Only rank 0 writes a framework's marker.
            lacking = _lacking_marker(newest, earlier, children) if self._rank == 0 else b""
            # A directory that a good generation has, such as that of a fold in progress, is no new save.
            is_new_save = self._is_saved_state(newest) and newest not in self.stored
            if not lacking and is_new_save:
                lacking = self._lacking_file(newest, earlier, children)
            if lacking:
                return f"{shown(newest)} lacks {shown(lacking)}"
        return ""

    def _lacking_file(self, newest: bytes, earlier: list[bytes], children: Mapping[bytes, Listing]) -> bytes:
        """A file that this rank wrote in every earlier save, but not in the newest; empty if there is none."""
        earlier_patterns = []
        for directory in earlier:
            # An uploaded save may come from another program, and a gang's restored save has the files of all ranks.
            is_uploaded = directory in self._baseline.uploaded
            is_of_all_ranks = self._ranks > 1 and directory in self._baseline.listing
            if not (is_uploaded or is_of_all_ranks):
                names = (name for name in children[directory] if not self.is_log(b"/" + name))
                earlier_patterns.append(set(map(pattern_of, names)))
        if not earlier_patterns:
            return b""
        expected = set.intersection(*earlier_patterns)
        present = set(map(pattern_of, children[newest]))
        return min(expected - present, default=b"")


def has_save_name(path: bytes) -> bool:
    """Whether an output is treated like the checkpoint."""
    return _SAVE_NAME.search(path) is not None


def _has_log_name(path: bytes) -> bool:
    return path.endswith(_LOG_ENDINGS) or b".tfevents." in path


def _numbers_in(path: bytes) -> list[int]:
    return [int(digits) for digits in NUMBER.findall(path)]


def _lacking_marker(newest: bytes, earlier: list[bytes], children: Mapping[bytes, Listing]) -> bytes:
    """The file with which a known framework would have ended the save in `newest`; empty if no such file is missing."""
    files = children[newest]

    # torch.distributed.checkpoint writes `.metadata` after all shards. Older metadata is that of an overwritten save.
    shard_times = [status.mtime_ns for name, status in files.items() if name.endswith(b"_0_0.distcp")]
    if shard_times:
        metadata_times = [status.mtime_ns for name, status in files.items() if name.endswith(b".metadata")]
        if not metadata_times or max(metadata_times) < max(shard_times):
            return b".metadata"

    # The Trainer of transformers ends a numbered save with its state.
    is_trainer = b"training_args.bin" in files or any(_TRAINER_STATE in children[path] for path in earlier)
    is_numbered_save = pattern_of(newest).endswith(b"/checkpoint-N")
    has_state = _TRAINER_STATE in files and files[_TRAINER_STATE].size > 0
    if is_trainer and is_numbered_save and not has_state:
        return _TRAINER_STATE
    return b""
