"""Clears away what an earlier start has left in a task directory, for a restart that has no checkpoint.

A file that the store has is deleted. Any other file moves to `earlier-attempts/N` in the task directory.
"""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import suppress
from itertools import count
from typing import NamedTuple

from orch.core.run_data import restore_plan, tree
from orch.core.run_data.manifest import Entry, Kind
from orch.model.runs.kinds import has_upload
from orch.node.run_data.host.scanner import Cursor, walk
from orch.node.run_data.tasks.baseline import load_baseline
from orch.node.run_data.tasks.declared import paths_of, supplied_paths
from orch.node.run_data.tasks.undeclared import CODE, HOME, SET_ASIDE, written_roots
from orch.node.state.context import TaskContext
from orch.task.left_out import LeftOut


class Cleared(NamedTuple):
    """`kept` is what is still as it was uploaded, and `set_aside` is the directory of the moved files, if any."""

    kept: Collection[bytes]
    set_aside: str


def has_checkpoint(context: TaskContext) -> bool:
    """Whether the files on the node have a save. Raises: OSError."""
    checkpoint = paths_of(context.task).checkpoint
    listing = dict(walk(context.directory, [checkpoint] if checkpoint else []))
    return any(status.kind is not Kind.DIRECTORY for status in load_baseline(context).written(listing).values())


def cleared_roots(context: TaskContext) -> tuple[bytes, ...]:
    """All that a run can have written, unless that may have artifacts, which are downloaded only once."""
    roots = paths_of(context.task).roots
    if not has_upload(context.alloc.job) or context.task.artifacts:
        return roots
    return _outermost([*written_roots(context.directory), *roots])


def _outermost(paths: Collection[bytes]) -> tuple[bytes, ...]:
    return tree.Paths(outputs=tuple(paths)).roots


def clear(context: TaskContext, baseline: tree.Baseline, stored: Collection[Entry]) -> Cleared:
    """Take away all that the task has written. `stored` are the files of the task's last exit. Raises: OSError."""
    supplied = set(supplied_paths(context.task))
    left_out = LeftOut()

    def stays(path: bytes) -> bool:
        """Of what a run does not store, only the working directory's part is cleared."""
        return path in supplied or (not tree.is_within(path, roots) and left_out.has(os.fsdecode(path)))

    roots = (CODE, *paths_of(context.task).roots)
    homes = [HOME] if has_upload(context.alloc.job) else []
    listing = dict(walk(context.directory, _outermost([*cleared_roots(context), *homes]), stays))
    listing.pop(HOME, None)
    plan = restore_plan.plan_clearing(listing, baseline, stored, has_artifacts=bool(context.task.artifacts))
    names = (f"{SET_ASIDE}/{number}" for number in count(1))
    target = next(name for name in names if not os.path.lexists(context.directory / name)) if plan.unstored else ""
    with Cursor(context.directory) as cursor:
        for path, status in sorted(listing.items()):
            if status.kind is Kind.DIRECTORY and status.mode & 0o700 != 0o700:
                cursor.directory(path).chmod(status.mode | 0o700)
        for path in plan.unstored:
            source, name = cursor.parent(path)
            moved = f"{target}/{os.fsdecode(path.removeprefix(CODE + b'/'))}"
            with context.files.parent(moved, create=True) as (parent, new_name):
                os.replace(source.at(name), parent.at(new_name), src_dir_fd=source.fd, dst_dir_fd=parent.fd)
        for path in plan.stored:
            parent, name = cursor.parent(path)
            os.unlink(parent.at(name), dir_fd=parent.fd)
        for path in plan.directories:
            with suppress(OSError):  # the directory has a mount point or an artifact
                parent, name = cursor.parent(path)
                os.rmdir(parent.at(name), dir_fd=parent.fd)
    return Cleared(plan.kept, target)
