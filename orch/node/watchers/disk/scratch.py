"""Tells the files of an allocation that may go from those that exist nowhere else."""

from __future__ import annotations

import os
from contextlib import suppress

from orch.core.lifecycle.events import store_problem
from orch.model.errors import OrchError
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.fs.confined import Confined
from orch.node.fs.follow import LOGS
from orch.node.fs.migrate import migrated_directories
from orch.node.fs.task_overlay import TaskOverlay
from orch.node.run_data.tasks.declared import paths_of


def has_unstored_files(runner: AllocRunner) -> bool:
    """Whether the node has the only copy of a checkpoint or of outputs."""
    return any(
        context.has_run and paths_of(context.task).roots and store_problem(runner.state.tasks[name])
        for name, context in runner.task_contexts.items()
    )


def has_sticky_disk(runner: AllocRunner) -> bool:
    """Whether a replacement takes over the allocation's files."""
    disk = runner.context.group.ephemeral_disk
    return disk is not None and (disk.sticky or disk.migrate)


def clear_scratch(runner: AllocRunner) -> None:
    """Remove what exited tasks have left, except for logs, checkpoints, outputs and a sticky disk."""
    group = runner.context.group
    kept = {LOGS}
    for task in group.tasks:
        if not (overlay := TaskOverlay(runner.folders.task(task.name))).upper:
            with suppress(OSError):
                overlay.remove()  # without the layer, the tree would show files that the task never had
        kept |= {f"{task.name}/{os.fsdecode(path)}" for path in paths_of(task).roots}
    if has_sticky_disk(runner):
        kept.update(migrated_directories(runner.tasks))
    files = Confined(runner.folders.root, follow=False)
    waiting = ["alloc", *runner.tasks]
    while waiting:
        parent = waiting.pop()
        with suppress(OSError, OrchError), files.directory(parent) as directory:
            for path in {f"{parent}/{name}" for name in directory.names()} - kept:
                if any(other.startswith(f"{path}/") for other in kept):
                    waiting.append(path)
                else:
                    files.remove(path)
