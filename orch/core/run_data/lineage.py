"""Tracks whether a task's files can be trusted, from one generation to the next.

The node keeps a `Lineage` for each rank, and writes its findings into the rank's `Part` of each generation.
`model/run_data/generations.py` reads the parts, and chooses the generation that the next attempt restores.

A program that fails may have left half of a save. So the files that changed before a failure are *suspect* until the
program makes a new save. Whether the program has saved is a guess. The guess orders the generations that the next
attempt tries, and decides which of them count as good when old generations are deleted. It can be wrong, so
`generations.kept` also keeps the end of each failed start since the last declared save, as far as there is space.

Example: a program overwrites `model` and then `optimizer` at each save.

1. Generation A has a whole save. The program overwrites `model` and fails, which makes generation B. B is suspect,
   and a new save of `model` is *awaited*.
2. The restart gets B, as it would on the user's own machine.
3. If the program now writes `model`, it has evidently loaded B, and the suspicion ends.
4. If the program fails before that, it `has_failed_again`, and the next start goes back to A.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec
from msgspec.structs import replace

from orch.core.run_data.chunks import digest_of
from orch.core.run_data.manifest import Awaited, Entry, FileRole, Kind, Manifest
from orch.core.run_data.tree import Listing, pattern_of, shown
from orch.model.run_data.generations import generation_id, is_unsafe_to_restore, origin_of, suspicion_of
from orch.model.run_data.stored import Generation, Origin, Part

MAX_AWAITED: Final = 64
"""How many of the largest files stand for a save. Their names are stored in the manifest."""
UNDECLARED: Final = "the program has not declared these files complete"
_ALWAYS_PRESENT: Final = b""
"""Marks an awaited group whose files were deleted, so that their absence is no new save."""

Ending: TypeAlias = Literal["deliberate", "failed", "signalled", "killed", "unobserved"]
"""How a task exited.

- `deliberate`: with code 0, or with a code that asks for a requeue.
- `failed`: with another code.
- `signalled`: at a signal other than SIGKILL.
- `killed`: at SIGKILL, or with an error of its driver, and so without a chance to finish a write.
- `unobserved`: killed or lost at an unknown time, while no agent was running.
"""


class Moment(msgspec.Struct, frozen=True, kw_only=True):
    """The circumstances in which one generation's files were taken. Later generations do not inherit these facts."""

    origin: Origin = "running"
    # `objection` is the field's name in the node's state file.
    reason_not_to_restore: str = msgspec.field(default="", name="objection")
    """Why an attempt should not start from these files; empty without a reason."""
    uncaptured: str = ""
    """Names the files that did not hold still for their copy."""
    has_failed_again: bool = False
    """The task started from suspect files, and failed without a new save."""
    has_answered_stop: bool = False
    """The rank has saved after the stop signal, or never saves, and has exited without a kill."""


class Stop(NamedTuple):
    """A task's stop signal, on the clock of the files' times, with the files that had a writer then."""

    time_ns: int
    open_files: Collection[bytes]


class Lineage(msgspec.Struct, frozen=True, kw_only=True):
    """What the node remembers about one rank's files between generations, also across an agent restart.

    Times are on the clock of the files' times. A *start* lasts from a launch of the task to its exit.
    """

    base: str = ""
    """The ID of the generation that was committed or restored last."""
    digest: bytes = b""
    """The `tree_digest` of the base's files."""
    base_origin: Origin = ""
    is_base_torn: bool = False
    """Whether an attempt would avoid the base."""
    declares: bool = False
    """Whether the program has ever declared a save."""
    suspicion: str = ""
    """Why the checkpoint may not be whole; empty without a reason."""
    awaited: Awaited = ()
    """What a new save replaces. Empty if there is no earlier save to go back to."""
    started_ns: int = 0
    first_change_ns: int = 0
    """When this start first changed the suspect checkpoint; 0 before that."""
    restarts: int = 0
    exit: Moment | None = None
    """How this start has ended. A later agent could not tell."""
    is_exit_stored: bool = False
    """Whether the store has the files that the exit has left."""

    @property
    def should_go_back(self) -> bool:
        """Whether a restart on this node should look for a better generation than the files that are there."""
        if self.exit is None:
            return False
        # A guess never replaces files that the store lacks. A declaration is the program's word, and no guess.
        may_replace_files = self.is_exit_stored or self.declares
        are_files_doubtful = bool(self.exit.reason_not_to_restore) or self.exit.has_failed_again
        return may_replace_files and are_files_doubtful


def tree_digest(manifest: Manifest) -> bytes:
    """A fingerprint that is equal for manifests that restore the same files, however their chunks are packed."""
    entries = manifest.of(FileRole.WRITTEN, FileRole.UNDECLARED)
    # The node creates the checkpoint directory itself, so the directory's own entry is no work of the program.
    present = sorted(_identity(entry) for entry in entries if entry.path != manifest.checkpoint)
    removed = sorted(entry.path for entry in manifest.of(FileRole.DELETED))
    return digest_of(msgspec.msgpack.encode([present, removed]))


def _identity(entry: Entry) -> tuple[bytes, Kind, int, int, bytes, bytes]:
    if entry.kind is Kind.DIRECTORY:
        # Even a temporary file changes the time of its directory.
        return entry.path, entry.kind, entry.mode, 0, b"", b""
    return entry.path, entry.kind, entry.mode, entry.mtime_ns, entry.digest, entry.target


def restored(generation: Generation, manifest: Manifest, *, is_own: bool) -> Lineage:
    """The lineage of files that were just restored. Without `is_own`, the generation is that of an earlier run."""
    return Lineage(
        base=generation_id(generation) if is_own else "",
        digest=tree_digest(manifest),
        base_origin=origin_of(generation),
        is_base_torn=is_unsafe_to_restore(generation),
        # A run that resumes may have another program, which does not declare its saves.
        declares=is_own and manifest.declares,
        suspicion=suspicion_of(generation),
        awaited=manifest.awaited,
    )


def started(lineage: Lineage, now_ns: int) -> Lineage:
    """The lineage when the task starts, or starts again. A suspicion outlasts the restart."""
    restarts = lineage.restarts
    if lineage.exit is not None:
        restarts += 1
    return replace(lineage, started_ns=now_ns, first_change_ns=0, restarts=restarts, exit=None, is_exit_stored=False)


def after_changes(lineage: Lineage, saves: Listing, interval_ns: int) -> Lineage:
    """End the suspicion if the running program has made a new save. `saves` are the files that may belong to a save.

    There are two signs of a new save: the program has replaced the suspect files, or it has changed its checkpoint
    twice, `interval_ns` apart. A single change of another file is no sign, since programs write settings at the start.
    """
    changed_at = {path: status.ctime_ns for path, status in saves.items() if status.ctime_ns > lineage.started_ns}
    if not lineage.suspicion or not changed_at:
        return lineage
    first_change_ns = lineage.first_change_ns or min(changed_at.values())
    keeps_changing = max(changed_at.values()) - first_change_ns >= interval_ns
    if keeps_changing or _has_replaced(lineage.awaited, saves, changed_at):
        return replace(lineage, suspicion="", awaited=())
    return replace(lineage, first_change_ns=first_change_ns)


def _has_replaced(awaited: Awaited, saves: Listing, changed: Collection[bytes]) -> bool:
    """Whether the program has written a file of each awaited group, or has deleted all files of that group."""
    present_patterns = {_ALWAYS_PRESENT, *map(pattern_of, saves)}
    written_patterns = set(map(pattern_of, changed))
    for group in awaited:
        is_gone = present_patterns.isdisjoint(group)
        if not is_gone and written_patterns.isdisjoint(group):
            return False
    return True


def after_declaration(lineage: Lineage) -> Lineage:
    """The lineage once the program has declared its files complete, which ends any suspicion."""
    return replace(lineage, declares=True, suspicion="", awaited=())


def reason_not_to_restore(lineage: Lineage, cut_off: str) -> str:
    """Why an attempt should avoid files that were taken without a declaration; empty without a reason.

    `cut_off` is the evidence of a half-written save. A program that declares its saves needs no such evidence.
    """
    return UNDECLARED if lineage.declares else cut_off


def answers_stop(stop: Stop, saves: Listing, restored_files: Listing) -> bool:
    """Whether a rank has saved in response to the stop signal, or is a rank that never saves."""
    written = {path: status for path, status in saves.items() if status != restored_files.get(path)}
    if not written:
        return True
    # A file that was open at the signal belongs to a save that had begun before.
    return any(status.ctime_ns >= stop.time_ns and path not in stop.open_files for path, status in written.items())


def after_exit(
    lineage: Lineage,
    ending: Ending,
    cut_off: str,
    saves: Listing,
    good_saves: Listing,
    *,
    was_stopped: bool,
    has_answered_stop: bool,
) -> Lineage:
    """Record the task's exit, and after a failure, begin to suspect what has changed since the last good generation.

    `cut_off` is the evidence of a half-written save. `good_saves` are the saves in the last good generation.
    """
    if ending == "deliberate":
        # Exit code 0 after a stop signal does not say that the work is complete, so a declaration is still needed.
        reason = reason_not_to_restore(lineage, "") if was_stopped else ""
        return replace(lineage, exit=Moment(origin="exit", reason_not_to_restore=reason))

    could_go_back = bool(lineage.suspicion and lineage.awaited)
    exited_by_itself = ending in ("failed", "signalled")
    moment = Moment(
        origin="failure",
        reason_not_to_restore=reason_not_to_restore(lineage, cut_off),
        # A stop says nothing about whether the program could load its files.
        has_failed_again=could_go_back and not was_stopped,
        has_answered_stop=has_answered_stop and exited_by_itself,
    )
    lineage = replace(lineage, exit=moment)
    if lineage.suspicion:
        return lineage  # only a new save ends or replaces a suspicion

    change, awaited = _suspect_change(saves, good_saves)
    if not change:
        return lineage
    how = "was stopped" if was_stopped else "failed"
    return replace(lineage, suspicion=cut_off or f"the task {how} after it had {change}", awaited=awaited)


def _suspect_change(saves: Listing, good_saves: Listing) -> tuple[str, Awaited]:
    """What the program did to its saves since the last good generation, in words, and what a new save must write."""
    changed = {path: status for path, status in saves.items() if status != good_saves.get(path)}
    if changed:
        newest = max(changed, key=lambda path: changed[path].ctime_ns)
        return f"changed {shown(newest)}", _awaited(changed, good_saves)

    # A program may delete its old save before it writes the next.
    present_patterns = set(map(pattern_of, saves))
    deleted = {path: status for path, status in _large(good_saves).items() if pattern_of(path) not in present_patterns}
    if deleted:
        group = (_ALWAYS_PRESENT, *_largest_patterns(deleted))
        return f"deleted {shown(min(deleted))}", (group,)
    return "", ()


def _awaited(suspects: Listing, good_saves: Listing) -> Awaited:
    """The groups of names that a new save must write to replace the suspect files: one name of each group."""
    if not good_saves:
        return ()
    usual_patterns = set(map(pattern_of, good_saves))
    groups: list[tuple[bytes, ...]] = []
    new_patterns = []
    for pattern in _largest_patterns(suspects):
        if pattern in usual_patterns:
            groups.append((pattern,))
        else:
            new_patterns.append(pattern)
    if new_patterns:
        # A name that no earlier save had may be that of a draft, so any large file of a save can take its place.
        groups.append((*new_patterns, *_largest_patterns(_large(good_saves))))
    return tuple(groups)


def _large(files: Listing) -> Listing:
    """The files with at least half the size of the largest file, which leaves out locks, markers and settings."""
    largest = max((status.size for status in files.values()), default=0)
    return {path: status for path, status in files.items() if 2 * status.size >= largest}


def _largest_patterns(files: Listing) -> list[bytes]:
    """The distinct patterns of the files' paths, largest file first."""
    largest_first = sorted(files, key=lambda path: -files[path].size)
    patterns = dict.fromkeys(map(pattern_of, largest_first))
    return list(patterns)[:MAX_AWAITED]


def described(part: Part, lineage: Lineage, moment: Moment, digest: bytes) -> Part:
    """Fill in what a part says about its files, whose `tree_digest` is `digest`.

    A part with the files of the base only `repeats` the base, and makes no generation of its own.
    """
    has_same_files = bool(lineage.base) and digest == lineage.digest and not moment.uncaptured
    is_repeat = has_same_files and not _is_now_confirmed(lineage, moment)
    is_gang = part.ranks > 1
    if is_repeat and not is_gang:
        # A later failure does not make unchanged files worse. In a gang, another rank's files may have changed.
        is_torn = lineage.is_base_torn
        suspicion = lineage.suspicion
    else:
        is_torn = bool(moment.reason_not_to_restore)
        suspicion = moment.reason_not_to_restore or lineage.suspicion
    return replace(
        part,
        origin=moment.origin,
        restarts=lineage.restarts,
        is_torn=is_torn,
        suspicion=suspicion,
        uncaptured=moment.uncaptured,
        repeats=lineage.base if is_repeat else "",
        has_failed_again=moment.has_failed_again,
        has_answered_stop=moment.has_answered_stop and is_gang,
    )


def _is_now_confirmed(lineage: Lineage, moment: Moment) -> bool:
    """Whether the base's files deserve more trust than the base records, so that they need a new generation."""
    if moment.origin == "declared" and lineage.base_origin != "declared":
        return True
    is_programs_choice = moment.origin in ("declared", "exit")
    is_doubted = bool(moment.reason_not_to_restore or lineage.suspicion)
    return lineage.is_base_torn and is_programs_choice and not is_doubted


def after_commit(lineage: Lineage, part: Part, generation: str, digest: bytes) -> Lineage:
    """The lineage once a part is committed. `generation` is the ID of the part's generation."""
    lineage = replace(lineage, is_exit_stored=part.is_final)
    if part.repeats and part.ranks == 1:
        return lineage  # no new generation, so the base stays
    return replace(lineage, base=generation, digest=digest, base_origin=part.origin, is_base_torn=part.is_torn)
