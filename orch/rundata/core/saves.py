"""Tells from successive listings whether a program is in the middle of a save. docs/checkpoints.md has the rules."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import Final, Literal, NamedTuple, TypeAlias, final

from orch.rundata.core.manifest import Kind
from orch.rundata.core.tree import Baseline, Listing, Paths, Status, parent_of, shown

LONG_SECONDS: Final = 60.0
SLOW_BYTES_PER_SECOND: Final = 1 << 20
"""A file that grows, or stays open, for `LONG_SECONDS` at less than this rate is not part of a save."""
ABANDONED_SECONDS: Final = 300.0
"""A running program's save that looks unfinished, and has not changed for this long, counts as finished."""
KILL_SECONDS: Final = 1.0

_LOG_ENDINGS: Final = (
    *b".out .err .csv .tsv .jsonl .ndjson .wandb".split(),
    *(start + name for start in (b"/", b"_", b".", b"-") for name in (b"log", b"logs", b"log.txt", b"logs.txt")),
)
_SAVE_NAME: Final = re.compile(rb"checkpoint|ckpt", re.IGNORECASE)
_NUMBER: Final = re.compile(rb"\d+")
_TRAINER_STATE: Final = b"trainer_state.json"

Ending: TypeAlias = Literal["deliberate", "failed", "signalled", "killed", "unobserved"]
"""How a task exited. `unobserved`: killed or lost at an unknown time, while no agent was running."""


class Probe(NamedTuple):
    """What the node saw in a recently changed file. `is_appended`: the content of the previous probe is still there."""

    is_appended: bool = False
    is_text: bool = False
    is_open: bool = False
    """A process has the file open for writing."""


class Observation(NamedTuple):
    """One scan, which began at `wall_ns` on the clock of the files' times."""

    listing: Listing
    probes: Mapping[bytes, Probe]
    wall_ns: int


class _Since(NamedTuple):
    time: float
    size: int

    def is_long_and_slow(self, size: int, now: float) -> bool:
        return now - self.time >= LONG_SECONDS and size - self.size < (now - self.time) * SLOW_BYTES_PER_SECOND


@final
class Activity:
    """What one rank's program does with its files (stateful). `now` is in seconds of a monotonic clock."""

    def __init__(self, paths: Paths, baseline: Baseline, rank: int = 0, ranks: int = 1) -> None:
        self.listing = baseline.listing
        self.stored = baseline.listing
        """The listing of the last restorable generation. The caller sets it."""
        self.changed_at = float("-inf")
        """The time of the last change that may belong to a save, which was at `changed_path`."""
        self.changed_path = b""
        self._paths = paths
        self._baseline = baseline
        self._rank = rank
        self._ranks = ranks
        self._wall_ns = 0
        self._interruption = ""
        """The evidence from the last exit, which holds after a restart until the program saves again."""
        self._is_log: dict[bytes, bool] = {}
        self._growing: dict[bytes, _Since] = {}
        self._open: dict[bytes, _Since] = {}

    def is_log(self, path: bytes) -> bool:
        """Whether every prefix of the file is a valid state of the file. Behavior counts more than the name."""
        return self._is_log[path] if path in self._is_log else _has_log_name(path)

    def observe(self, seen: Observation, now: float, *, allow_new: bool = False) -> bool:
        """Take in a scan. Returns whether logs and new outputs are all that has changed since the previous scan.

        With `allow_new`, new files in the checkpoint directory count as new outputs for that result.
        """
        previous = self.listing
        self.listing = seen.listing
        self._wall_ns = seen.wall_ns
        is_steady = True
        for path, status in seen.listing.items():
            before = previous.get(path)
            if status == before or (before is not None and before.kind is status.kind is Kind.DIRECTORY):
                continue
            if before is not None:
                self._classify(path, before, status, seen.probes.get(path), now)
            if self.is_log(path) or (before is None and not self._is_saved_state(path)):
                continue
            self._note_change(path, now - self._age(status))
            is_steady = is_steady and allow_new and before is None
        for path in sorted(previous.keys() - seen.listing.keys()):
            self._is_log.pop(path, None)
            self._growing.pop(path, None)
            is_steady = False
            if (directory := seen.listing.get(parent_of(path))) is not None:
                self._note_change(path, now - self._age(directory))
        self._open = {
            path: self._open.get(path) or _Since(now, seen.listing[path].size)
            for path, probe in seen.probes.items()
            if probe.is_open
        }
        return is_steady

    def _classify(self, path: bytes, before: Status, status: Status, probe: Probe | None, now: float) -> None:
        if status.inode != before.inode or status.size <= before.size or (probe and not probe.is_appended):
            if status.size != before.size or status.mtime_ns != before.mtime_ns:
                self._is_log[path] = False
                self._growing.pop(path, None)
            return
        is_growing_text = path in self._growing and probe is not None and probe.is_text
        since = self._growing.setdefault(path, _Since(now, status.size))
        if is_growing_text or since.is_long_and_slow(status.size, now) or _has_log_name(path):
            self._is_log[path] = True

    def _is_saved_state(self, path: bytes) -> bool:
        return self._paths.in_checkpoint(path) or _SAVE_NAME.search(path) is not None

    def _age(self, status: Status) -> float:
        return max(self._wall_ns - status.ctime_ns, 0) / 1e9

    def _note_change(self, path: bytes, time: float) -> None:
        self._interruption = ""
        if time >= self.changed_at:
            self.changed_at = time
            self.changed_path = path

    def being_written(self, now: float) -> list[bytes]:
        """The open files that may belong to a save."""
        return [
            path
            for path, since in self._open.items()
            if (self._is_saved_state(path) or path in self.stored)
            and not self.is_log(path)
            and not since.is_long_and_slow(self.listing[path].size, now)
        ]

    def save_in_progress(self, now: float) -> str:
        """The evidence that the running program is saving; empty if there is none."""
        if paths := self.being_written(now):
            return f"{shown(paths[0])} is open for writing"
        if now - self.changed_at >= ABANDONED_SECONDS:
            return ""
        return self._interruption or self._unfinished_directory()

    def interrupted_save(self, ending: Ending, open_at_stop: Collection[bytes], seconds_since_exit: float) -> str:
        """The evidence, in a scan after the exit, that the program left a save half-written; empty if there is none."""
        if ending == "deliberate":
            return ""
        self._interruption = self._interruption or self._incomplete_file(ending, open_at_stop, seconds_since_exit)
        if not self._interruption and ending == "unobserved" and self._ranks > 1:
            self._interruption = "a power loss may have undone this rank's part"
        return self._interruption or self._unfinished_directory()

    def _incomplete_file(self, ending: Ending, open_at_stop: Collection[bytes], seconds_since_exit: float) -> str:
        for path, status in self.listing.items():
            before = self.stored.get(path)
            if status.kind is not Kind.FILE or status == before or self.is_log(path):
                continue
            if before is None and not self._is_saved_state(path):
                continue
            if ending == "unobserved" or (ending == "killed" and self._age(status) < seconds_since_exit + KILL_SECONDS):
                return f"{shown(path)} may be incomplete"
            if path in open_at_stop and self._is_cut_short(path, ending):
                return f"{shown(path)} is incomplete"
        return ""

    def _is_cut_short(self, path: bytes, ending: Ending) -> bool:
        """A program may finish its save after the stop signal. The file is then as long as in earlier saves."""
        pattern = _pattern(path)
        sizes = [status.size for other, status in self.stored.items() if _pattern(other) == pattern]
        return self.listing[path].size < min(sizes) if sizes else ending != "failed"

    def _unfinished_directory(self) -> str:
        """Examines the newest directory of each series, such as `checkpoint-10` and `checkpoint-20`."""
        children: defaultdict[bytes, dict[bytes, Status]] = defaultdict(dict)
        series: defaultdict[tuple[bytes, bytes], list[bytes]] = defaultdict(list)
        changed = set()
        for path, status in self.listing.items():
            parent, _, name = path.rpartition(b"/")
            children[parent][name] = status
            if status.kind is Kind.DIRECTORY:
                series[parent, _pattern(name)].append(path)
                if path not in self.stored:
                    changed.add(path)
            elif status != self.stored.get(path) and not self.is_log(path):
                changed.add(parent)
        for directories in series.values():
            *earlier, newest = sorted(directories, key=lambda path: [int(text) for text in _NUMBER.findall(path)])
            if newest not in changed:
                continue
            lacking = _lacking_marker(newest, earlier, children) if self._rank == 0 else b""
            if not lacking and self._is_saved_state(newest):
                lacking = self._lacking_file(newest, earlier, children)
            if lacking:
                return f"{shown(newest)} lacks {shown(lacking)}"
        return ""

    def _lacking_file(self, newest: bytes, earlier: list[bytes], children: Mapping[bytes, Listing]) -> bytes:
        """A file that this rank wrote in every earlier save. A gang's restored saves have the files of all ranks."""
        usual = [
            {_pattern(name) for name in children[path] if not self.is_log(b"/" + name)}
            for path in earlier
            if path not in self._baseline.uploaded and (self._ranks == 1 or path not in self._baseline.listing)
        ]
        if not usual:
            return b""
        return min(set.intersection(*usual) - set(map(_pattern, children[newest])), default=b"")


def _has_log_name(path: bytes) -> bool:
    return path.endswith(_LOG_ENDINGS) or b".tfevents." in path


def _pattern(name: bytes) -> bytes:
    return _NUMBER.sub(b"N", name)


def _lacking_marker(newest: bytes, earlier: list[bytes], children: Mapping[bytes, Listing]) -> bytes:
    """The file with which torch.distributed.checkpoint, or the Trainer of transformers, ends a save on rank 0."""
    files = children[newest]
    shard_times = [status.mtime_ns for name, status in files.items() if name.endswith(b"_0_0.distcp")]
    if shard_times and not any(
        name.endswith(b".metadata") and status.mtime_ns >= max(shard_times) for name, status in files.items()
    ):
        return b".metadata"
    is_trainer = b"training_args.bin" in files or any(_TRAINER_STATE in children[path] for path in earlier)
    if is_trainer and _pattern(newest).endswith(b"/checkpoint-N") and not files.get(_TRAINER_STATE, Status()).size:
        return _TRAINER_STATE
    return b""
