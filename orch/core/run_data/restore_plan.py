"""Decides what a node puts into a task's checkpoint directory and outputs before a start.

`model/run_data/generations.py` orders the generations. This module adds what only the node knows: which generations
are this task's, and whether the files on the node are already the best. `node/run_data/tasks/restore.py` does the I/O.

A batch task without a checkpoint does all of its work again, so that task gets none of its earlier outputs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from orch.core.run_data.lineage import UNDECLARED, Lineage
from orch.core.run_data.manifest import Entry, Kind, Manifest
from orch.core.run_data.tree import Baseline, Listing, ancestors
from orch.model.run_data.generations import by_preference, generation_id, parts_of, torn_first_save
from orch.model.run_data.stored import Generation
from orch.task.pasting import shell_command


class RestorePlan(NamedTuple):
    """What a restore does. Without candidates, the files on the node stay as they are."""

    candidates: Sequence[Generation] = ()
    """The generations to try in turn, until one is not lost. An empty generation stands for the upload alone."""
    starts_over: bool = False
    """Whether the task starts from its upload although it has generations."""
    note: str = ""
    """What the run's stderr says about the plan."""


def own_generations(
    generations: Iterable[Generation], slot: str, works: Collection[str]
) -> tuple[list[Generation], str]:
    """The generations that attempts at the same work have stored in this slot, in their given order.

    The second result is a note for the user if the slot has only generations of other work, and otherwise empty.
    """
    in_slot = [generation for generation in generations if parts_of(generation)[0].slot == slot]
    own = []
    for generation in in_slot:
        records = tuple(record for record in generation if record.part and record.part.work in works)
        if records:
            own.append(records)
    if own or not in_slot:
        return own, ""
    version = parts_of(in_slot[0])[0].job_version
    return [], (
        f"The task starts without the checkpoint and outputs of version {version}, "
        "which has another config, env, meta, input, template or artifact. Reverting to that version restores them"
    )


def plan_restore(
    own: Sequence[Generation], inherited: Generation, on_node: Lineage | None, *, has_artifacts: bool
) -> RestorePlan:
    """Choose the files for a start. `inherited` is what the run resumed from.

    `on_node` describes the files that an earlier start has left in the task directory; None before the first start.
    """
    # Starting over would also remove an artifact's files, which are downloaded only once.
    if not has_artifacts:
        reason_to_start_over = torn_first_save(own, inherited)
        if reason_to_start_over:
            return RestorePlan(candidates=[()], starts_over=True, note=reason_to_start_over)

    candidates = by_preference(own, inherited)
    if on_node is None:
        return RestorePlan(candidates or [()])
    if not own:
        return RestorePlan()
    if not on_node.is_exit_stored:
        # The store lacks the node's files, so the user must learn that they are gone.
        return RestorePlan(candidates, note=f"The last declared save replaces the node's files, because {UNDECLARED}")
    has_best_files = generation_id(candidates[0]) == on_node.base
    return RestorePlan() if has_best_files else RestorePlan(candidates)


def has_checkpoint(generation: Manifest) -> bool:
    """Whether an attempt can continue from the generation. A program that declares a save may have saved to outputs."""
    saves = generation.below([generation.checkpoint])
    return generation.declares or any(entry.kind is not Kind.DIRECTORY for entry in saves)


def note_on_starting_over(own: Sequence[Generation], set_aside: str, *, is_resume: bool) -> str:
    """What stderr says if an attempt has no checkpoint. `set_aside` is the directory of the files that stay."""
    origin = "the resumed run's files" if is_resume else "its upload"
    sentences = [f"The earlier attempt has left no checkpoint, so the task starts from {origin}"]
    if own:
        command = shell_command("orch job outputs", own[0][0].job_id, generation=generation_id(own[0]))
        sentences.append(f"`{command}` downloads that attempt's files")
    if set_aside:
        sentences.append(
            f"The files that are not stored are in {set_aside}/ of the task directory, for `orch alloc fs`"
        )
    return ". ".join(sentences)


class Clearing(NamedTuple):
    """What becomes of each path before a task starts over on its node."""

    kept: Collection[bytes]
    """The files that are still as they were before the first start."""
    stored: Sequence[bytes]
    """The written files of which the store has a copy."""
    unstored: Sequence[bytes]
    directories: Sequence[bytes]
    """Those that the task has made, deepest first."""


def plan_clearing(listing: Listing, baseline: Baseline, stored: Iterable[Entry], *, has_artifacts: bool) -> Clearing:
    """Sort the files on the node. `stored` are the entries of the last generation."""
    uploads = {*baseline.uploaded, *baseline.other_uploads}
    # An artifact is downloaded only once, so its files stay even if the task has changed them.
    kept = set(baseline.listing.keys() - uploads - baseline.restored.keys()) if has_artifacts else set()
    kept.update(path for path, (_, status) in baseline.watched.items() if listing.get(path) == status)
    kept.update(
        path
        for path in baseline.uploaded.keys() - baseline.restored.keys()
        if path in listing and baseline.is_untouched(path, listing[path])
    )
    # The node does not watch uploads such as `.git`, and only writes those again.
    unwatched = set(baseline.other_uploads) - baseline.watched.keys()
    others = sorted(listing.keys() - kept - unwatched)
    files = [path for path in others if listing[path].kind is not Kind.DIRECTORY]
    copies = {(entry.path, entry.size, entry.mtime_ns) for entry in stored}
    is_stored = {path: (path, listing[path].size, listing[path].mtime_ns) in copies for path in files}
    directories = set(others) - set(files) - uploads - ancestors(uploads)
    return Clearing(
        kept,
        [path for path in files if is_stored[path]],
        [path for path in files if not is_stored[path]],
        sorted(directories, reverse=True),
    )
