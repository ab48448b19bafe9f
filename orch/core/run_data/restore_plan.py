"""Decides what a node puts into a task's checkpoint directory and outputs before a start.

`model/run_data/generations.py` orders the generations. This module adds what only the node knows: which generations
are this task's, and whether the files on the node are already the best. `node/run_data/tasks/restore.py` does the I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from orch.core.run_data.lineage import UNDECLARED, Lineage
from orch.model.run_data.generations import by_preference, generation_id, parts_of, torn_first_save
from orch.model.run_data.stored import Generation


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
