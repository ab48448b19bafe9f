"""Chooses the generation that an attempt starts from, and the generations that stay in the store.

A *generation* is a stored copy of a run's checkpoint and outputs at one instant. An *attempt* is one allocation, and
has a further *start* for each restart of its task. The attempts of one task, or of one gang, share a *slot*.

A generation has one `Part` for each rank, in which the node has recorded how far the files can be trusted
(`core/run_data/lineage.py`). From the parts, a generation is:

- *good* if no rank had failed, and nothing is suspect;
- *suspect* if files changed before a failure, and the program has not saved since;
- *unsafe to restore* if a save was cut off or not declared, or if the ranks' files may be of different steps.

An exit that finds the files unchanged is recorded too, as a generation that *repeats* the generation with those files.

Example, oldest first: A was taken while the program ran, and B after a failure, so B is suspect. The next attempt gets
B, as it would on the user's own machine. That attempt writes a log line and fails without a new save, which makes C.
Now the order of preference is A, C, B. Without the log line, C would repeat B, and the order would be A, B. A stays at
any limit, as the last good generation.

Suspicions are guesses, so they only order the restores. `KEEP` says what stays.

A sequence of generations is of one slot, and newest first. docs/reference/generations.md has the rules for users.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from itertools import islice
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.model.errors import NotFound
from orch.model.record import Record
from orch.model.run_data.stored import Generation, Origin, Part, is_restorable
from orch.model.values import HOUR, MINUTE
from orch.task.pasting import shell_command


class Room(IntEnum):
    """How much space there is for old generations. A commit uses the most room that its namespace's limit allows."""

    LEAST = 0
    """The run's next generation would not fit otherwise."""
    SOME = 1
    """The namespace or the store is short of space."""
    PLENTY = 2


class Keep(NamedTuple):
    """How many generations of each kind stay, besides those of `needed`. Each rule only adds generations."""

    last: int = 0
    """Good generations; those with all of their files come first."""
    declared: int = 0
    ages: tuple[int, ...] = ()
    """The oldest good generation within each of these times before the newest good generation."""
    failures: int = 0
    """Starts that have failed since the last declared save. A start keeps its last and its last good generation."""
    stops: int = 0
    """The same for the starts that were stopped or lost."""
    versions: int = 0
    """Earlier versions of the task, which keep what they would need after a revert."""


KEEP: Final = {
    Room.LEAST: Keep(),
    Room.SOME: Keep(last=2, declared=1, failures=2, stops=1),
    # A run's retries bound its failures, but a service may restart for ever.
    Room.PLENTY: Keep(last=3, declared=1, ages=(10 * MINUTE, HOUR, 24 * HOUR), failures=100, stops=3, versions=2),
}


class StoredGeneration(Record):
    """A generation as users see it. `time` is in ns, and `size` is what its files take in the store.

    `origin` is `declared`, `running`, `exit` or `failure`. `suspicion` says why the files may not be whole.
    `is_default`: a new attempt, and a run that resumes, start from this generation.
    """

    id: str
    time: int
    origin: str
    size: int
    alloc_id: str
    suspicion: str = ""
    is_default: bool = False


def parts_of(generation: Generation) -> list[Part]:
    """The part of each rank."""
    return [record.part or Part() for record in generation]


def by_slot(newest_first: Iterable[Generation]) -> list[list[Generation]]:
    """Split a job's generations into one list for each slot."""
    slots: dict[str, list[Generation]] = {}
    for generation in newest_first:
        slot = parts_of(generation)[0].slot
        slots.setdefault(slot, []).append(generation)
    return list(slots.values())


def id_of(part: Part) -> str:
    """The name by which users choose the part's generation."""
    return hashlib.sha256(f"{part.slot}.{part.attempt}.{part.number}".encode()).hexdigest()[:8]


def generation_id(generation: Generation) -> str:
    """The name by which users choose the generation. All parts give the same name."""
    return id_of(parts_of(generation)[0])


def find_generation(generations: Iterable[Generation], wanted: str, job_id: str) -> Generation:
    """The generation with the ID `wanted`. Raises: NotFound."""
    for generation in generations:
        if generation and generation_id(generation) == wanted:
            return generation
    raise unknown_generation(wanted, job_id)


def unknown_generation(wanted: str, job_id: str) -> NotFound:
    return NotFound(
        f"job {job_id!r} has no generation {wanted!r:.100}: "
        f"`{shell_command('orch job generations', job_id)}` lists them"
    )


def as_complete(generation: Generation) -> list[Part]:
    """The parts, renumbered so that the last files of a gang that has lost ranks count as a complete generation."""
    return [replace(part, rank=rank, ranks=len(generation)) for rank, part in enumerate(parts_of(generation))]


def resume_records(generation: Generation) -> Generation:
    """The generation as the starting point of another job."""
    return tuple(
        replace(record, name=f"resume.{rank}", kind="resume", is_upload=True, part=part)
        for rank, (record, part) in enumerate(zip(generation, as_complete(generation), strict=True))
    )


def time_of(generation: Generation) -> int:
    """When the last rank committed, in ns."""
    return max(record.time for record in generation)


def origin_of(generation: Generation) -> Origin:
    """When the generation's files were taken, for all ranks together."""
    origins = {part.origin for part in parts_of(generation)}
    # One failed rank makes a failure. `exit` comes last, because a rank that has exited contributes its last files to
    # each generation that the running ranks still take.
    precedence: tuple[Origin, ...] = ("failure", "running", "declared")
    for origin in precedence:
        if origin in origins:
            return origin
    return "exit"


def suspicion_of(generation: Generation) -> str:
    """Why the checkpoint may not be whole; empty without a reason."""
    parts = parts_of(generation)
    for part in parts:
        if part.is_torn or (part.suspicion and part.origin == "failure"):
            return part.suspicion or "the task ended during a save"
    # Any other suspicion is inherited from the restored files. Some ranks never save, so one rank's new save ends it.
    if all(part.suspicion for part in parts):
        return parts[0].suspicion
    return ""


def warning_of(generation: Generation) -> str:
    """Why users should suspect the files, including files that the node could not capture; empty without a reason."""
    uncaptured = [part.uncaptured for part in parts_of(generation) if part.uncaptured]
    reasons = [suspicion_of(generation), *uncaptured[:1]]
    return "; ".join(filter(None, reasons))


def repeated_id(generation: Generation, generations: Iterable[Generation]) -> str:
    """The ID of the earlier generation that has the same files; empty if `generations` has no such generation."""
    repeated, *other_ids = {part.repeats for part in parts_of(generation)}
    if not repeated or other_ids:  # some rank has new files
        return ""
    return repeated if repeated in map(generation_id, generations) else ""


def distinct(generations: Sequence[Generation]) -> list[Generation]:
    """The generations that have files of their own, and so repeat no other generation."""
    return [generation for generation in generations if not repeated_id(generation, generations)]


def is_unsafe_to_restore(generation: Generation) -> bool:
    """Whether an attempt should start from the generation only if there is no other."""
    return not is_restorable(generation) or any(map(_ranks_may_differ, parts_of(generation)))


def has_failed_again(generation: Generation) -> bool:
    """Whether the generation records a start from suspect files that failed without a new save."""
    return any(part.has_failed_again for part in parts_of(generation))


def _ranks_may_differ(part: Part) -> bool:
    """Whether this rank of a failed gang may have files of another step than its peers have.

    A failure catches each rank wherever that rank is. Only ranks that save on the stop signal end at the same step.
    """
    return part.ranks > 1 and part.origin == "failure" and not part.has_answered_stop


def is_good(generation: Generation) -> bool:
    """Whether no rank had failed, and the checkpoint is not suspect."""
    return origin_of(generation) != "failure" and not suspicion_of(generation)


def by_preference(generations: Sequence[Generation], inherited: Generation = ()) -> list[Generation]:
    """The order in which an attempt tries the generations. Within each step, the newest comes first.

    1. Good generations, and suspect generations after which no start has failed without a new save.
    2. `inherited`, which is what the run resumed from.
    3. The other suspect generations. A start has failed again, so the program probably cannot load those files.
    4. Generations that are unsafe to restore.
    """
    preferred: list[Generation] = []
    failed_to_load: list[Generation] = []
    unsafe: list[Generation] = []
    has_later_start_failed = False
    for committed in generations:
        if has_failed_again(committed):
            has_later_start_failed = True
        generation = with_same_files(committed, generations)
        if generation in (*preferred, *failed_to_load, *unsafe):
            continue
        if is_unsafe_to_restore(generation):
            unsafe.append(generation)
        elif has_later_start_failed and suspicion_of(generation):
            failed_to_load.append(generation)
        else:
            # Suspect files get one chance: most failures have nothing to do with the save.
            preferred.append(generation)
    if inherited:
        preferred.append(inherited)
    return [*preferred, *failed_to_load, *unsafe]


def torn_first_save(generations: Sequence[Generation], inherited: Generation = ()) -> str:
    """Why an attempt starts from the upload although there are generations; empty if it does not.

    The start of a run counts as a good generation, and so beats files whose save was cut off.
    """
    choices = by_preference(generations, inherited)
    if not choices or inherited:
        return ""
    if not all(map(_is_known_to_be_torn, choices)):
        return ""
    newest = choices[0]
    return (
        f"The newest files are not restored, because {suspicion_of(newest)}. No earlier save is stored, so the "
        "task starts from its upload; "
        f"`{shell_command('orch job generations', newest[0].job_id)}` lists the stored files"
    )


def _is_known_to_be_torn(generation: Generation) -> bool:
    # Without a suspicion, `is_torn` may mark the whole files of a failed gang.
    return any(part.is_torn and part.suspicion for part in parts_of(generation))


def notes_on_choice(generations: Sequence[Generation], chosen: Generation) -> list[str]:
    """What users must know if an attempt starts from this generation."""
    if not chosen:
        return []
    notes = passed_over(generations, chosen)
    warning = _doubt_about(chosen)
    if warning:
        notes.append(f"Warning: the restored checkpoint is suspect, because {warning}")
    return notes


def _doubt_about(generation: Generation) -> str:
    """Why to doubt the generation's own files, whatever later starts have done; empty without a reason."""
    return warning_of(generation) or reason_to_avoid(generation, ())


def passed_over(generations: Sequence[Generation], chosen: Generation) -> list[str]:
    """A note on why the chosen generation is not the newest, or no note if there is nothing to say."""
    newest = next(iter(distinct(generations)), chosen)
    if newest == chosen:
        return []
    reason = reason_to_avoid(newest, generations)
    if not reason:
        return []
    return [
        f"The newest files are not restored, because {reason}. The task starts from generation "
        f"{generation_id(chosen)}; `{shell_command('orch job generations', newest[0].job_id)}` lists all"
    ]


def reason_to_avoid(generation: Generation, generations: Sequence[Generation]) -> str:
    """Why `by_preference` passes over the generation; empty without a reason."""
    if not is_restorable(generation):
        return suspicion_of(generation)
    if is_unsafe_to_restore(generation):
        return "a rank did not exit cleanly, so the ranks' files may be of different steps"
    suspicion = suspicion_of(generation)
    if suspicion and any(map(has_failed_again, generations)):
        return f"{suspicion}, and the next start failed without a new save"
    return ""


def listed(
    generations: Sequence[Generation], inherited: Generation, size_of: Callable[[Generation], int]
) -> Iterator[StoredGeneration]:
    """The rows of `orch job generations`. `inherited` is what the run resumed from."""
    default = by_preference(generations, inherited)[:1]
    clean_exits = [generation for generation in generations if origin_of(generation) == "exit"]
    unchanged_at_exit = {repeated_id(generation, generations) for generation in clean_exits}
    shown = distinct(generations)
    if inherited:
        shown.append(inherited)
    for generation in shown:
        origin = origin_of(generation)
        # An exit that changed nothing has no row, so the generation with its files shows as that exit's.
        if origin == "running" and generation_id(generation) in unchanged_at_exit:
            origin = "exit"
        yield StoredGeneration(
            id=generation_id(generation),
            time=time_of(generation),
            origin=origin,
            size=size_of(generation),
            alloc_id=generation[0].alloc_id,
            suspicion=_doubt_about(generation),
            is_default=generation in default,
        )


def with_same_files(generation: Generation, generations: Sequence[Generation]) -> Generation:
    """The generation that this generation repeats, or else itself. Its parts say how far the files can be trusted."""
    repeated = repeated_id(generation, generations)
    if not repeated:
        return generation
    return next((other for other in generations if generation_id(other) == repeated), generation)


def kept(generations: Sequence[Generation], room: Room) -> list[Generation]:
    """The generations that stay when there is this much room. More room only adds generations.

    The state machine calls this function as a rule (`Snapshot.rule`).
    """
    if not generations:
        return []
    keep = KEEP[room]
    present_version, *earlier_versions = by_work(generations)
    good = good_generations(present_version)
    complete_first = sorted(good, key=lambda generation: bool(warning_of(generation)))
    declared = [generation for generation in good if origin_of(generation) == "declared"]
    staying = [
        *needed(present_version),
        *complete_first[: keep.last],
        *declared[: keep.declared],
        *by_age(good, keep.ages),
        *_ends_of_starts(present_version, keep),
    ]
    for version in earlier_versions[: keep.versions]:
        staying += needed(version)
    staying_ids = set(map(generation_id, staying))
    return [generation for generation in generations if generation_id(generation) in staying_ids]


def lasting(generations: Sequence[Generation]) -> list[Generation]:
    """The generations that outlast their job's garbage collection. This function is a rule too."""
    return list(generations)


def by_work(generations: Sequence[Generation]) -> list[list[Generation]]:
    """The generations of each version of the task that does other work, from the present version back."""
    versions: dict[str, list[Generation]] = {}
    for generation in generations:
        versions.setdefault(parts_of(generation)[0].work, []).append(generation)
    return list(versions.values())


def good_generations(generations: Sequence[Generation]) -> list[Generation]:
    """Without those that only repeat another generation."""
    return [generation for generation in distinct(generations) if is_good(generation)]


def needed(generations: Sequence[Generation]) -> list[Generation]:
    """What stays at any limit: the newest generation with its files, the default, and the last good generation."""
    newest = generations[0]
    default = by_preference(generations)[0]
    return [newest, with_same_files(newest, generations), default, *good_generations(generations)[:1]]


def by_age(good: Sequence[Generation], ages: Iterable[int]) -> list[Generation]:
    """For each age, the oldest generation that is at most so much older than the newest."""
    if not good:
        return []
    newest_time = time_of(good[0])
    oldest = []
    for age in ages:
        within_age = [generation for generation in good if newest_time - time_of(generation) <= age]
        oldest.append(within_age[-1])
    return oldest


def start_of(generation: Generation) -> tuple[int, int]:
    """Identifies the start of the task that made the generation."""
    part = parts_of(generation)[0]
    return part.attempt, part.restarts


def _ends_of_starts(generations: Sequence[Generation], keep: Keep) -> list[Generation]:
    """The last generation and the last good generation of the starts since the last declared save.

    Only a declaration proves a save whole. A retry that cannot load its checkpoint may still write there, and so make
    generations that look good. Any of the earlier starts may therefore have the only whole save.
    """
    starts: dict[tuple[int, int], list[Generation]] = {}
    for generation in generations:
        if origin_of(generation) == "declared" and is_good(generation) and not warning_of(generation):
            break
        starts.setdefault(start_of(generation), []).append(generation)
    # Stops have a count of their own, so that no number of retries displaces the save that a stop has caused.
    failed = [start for start in starts.values() if _has_failed_by_itself(start[0])]
    stopped = [start for start in list(starts.values())[1:] if not _has_failed_by_itself(start[0])]
    ends = []
    for start in (*failed[: keep.failures], *stopped[: keep.stops]):
        ends += [start[0], *islice(filter(is_good, start), 1)]
    return ends + [with_same_files(generation, generations) for generation in ends]


def _has_failed_by_itself(generation: Generation) -> bool:
    return any(part.origin == "failure" and not part.is_stopped for part in parts_of(generation))
