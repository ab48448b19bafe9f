"""What a task declares as its run data, and the task's place in a generation."""

from __future__ import annotations

import hashlib
import os
import posixpath
from pathlib import Path

import msgspec

from orch.core.run_data.tree import Paths, is_within
from orch.formats import run_meta
from orch.model.allocs.alloc import alloc_name
from orch.model.allocs.gang import rank_of
from orch.model.jobs.job import BATCH, Task
from orch.model.run_data.data_refs import ITEMS, inputs_of, published_by
from orch.model.run_data.stored import Part
from orch.model.runs.kinds import array_outputs, has_items, has_result, has_upload
from orch.node.state.context import TaskContext


def paths_of(task: Task) -> Paths:
    if task.orch is None:
        return Paths()
    checkpoint = task.orch.checkpoint and posixpath.normpath(task.orch.checkpoint)
    outputs = (*declared_outputs(task), *published_paths(task).values())
    return Paths(os.fsencode(checkpoint), tuple(dict.fromkeys(outputs)))


def declared_outputs(task: Task) -> tuple[bytes, ...]:
    """The outputs for downloads. A published path is stored and restored like an output."""
    return () if task.orch is None else tuple(map(_normal, task.orch.outputs))


def keeps_written_files(context: TaskContext) -> bool:
    """Whether the task is that of a run which ends, and so also keeps what it writes outside the declared paths."""
    return has_upload(context.alloc.job) and has_result(context.alloc.job)


def keeps_all(context: TaskContext) -> bool:
    """Whether all new and changed files are outputs, because the run declares none."""
    return keeps_written_files(context) and not (declared_outputs(context.task) or array_outputs(context.alloc.job))


def scratch_paths(context: TaskContext) -> tuple[str, ...]:
    run = context.alloc.job.run
    return () if run is None else run.scratch


def published_paths(task: Task) -> dict[str, bytes]:
    """By name. What an array publishes is among the outputs of its items instead."""
    return {
        one.name: _normal(one.path) for one in published_by(task) if not posixpath.normpath(one.path).startswith(ITEMS)
    }


def item_published_paths(task: Task) -> list[bytes]:
    """What an array publishes, from the working directory of each item."""
    paths = (posixpath.normpath(given.path) for given in published_by(task))
    return [os.fsencode(path.removeprefix(ITEMS)) for path in paths if path.startswith(ITEMS)]


def input_paths(task: Task) -> tuple[bytes, ...]:
    return tuple(_normal(given.path) for given in inputs_of(task))


def supplied_paths(task: Task) -> tuple[bytes, ...]:
    """What the node puts into the task directory besides the upload: inputs, volumes and templates."""
    places = (
        *(mount.destination for mount in task.volume_mounts),
        *(template.dest_path for template in task.templates),
    )
    return (*input_paths(task), *(_normal(place).lstrip(b"/") for place in places))


def _normal(path: str) -> bytes:
    return os.fsencode(posixpath.normpath(path))


def local_directories(context: TaskContext) -> tuple[bytes, ...]:
    """The absolute paths at which the task sees `local`."""
    if context.has_own_root:
        return (b"/local",)
    paths = (context.directory / "local", context.directory.resolve() / "local")
    return tuple(dict.fromkeys(map(os.fsencode, paths)))


def works_of(context: TaskContext) -> list[str]:
    """The hashes of what the task runs: with its checkpoint, and with its outputs. Stored generations have either."""
    paths = paths_of(context.task)
    lists = [paths.outputs] if paths.outputs else []
    if paths.checkpoint and not is_within(paths.checkpoint, paths.outputs):
        lists.insert(0, (paths.checkpoint,))
    task = context.task.to_short_json()
    fields = [task.get(key) for key in ("Config", "Env", "Meta", "Templates", "Artifacts")]
    if inputs := inputs_of(context.task):
        fields.append(list(map(str, inputs)))
    described = [run_meta.hashed_meta(context.alloc.job), fields]
    lists = lists or [()]  # a map's worker declares neither
    texts = (msgspec.json.encode([described, list(map(os.fsdecode, names))], order="sorted") for names in lists)
    return [hashlib.sha256(text).hexdigest() for text in texts]


def _slot(owner: str, task: str) -> str:
    return hashlib.sha256(f"{owner}/{task}".encode()).hexdigest()[:8]


def group_slots(context: TaskContext) -> list[str]:
    """The task's slot in each allocation of a batch job's group; empty for a gang and for workers."""
    alloc, job = context.alloc.alloc, context.alloc.job
    if alloc.gang is not None or job.type != BATCH or has_items(job):
        return []
    names = (alloc_name(alloc.job_id, alloc.task_group, index) for index in range(context.alloc.group.count))
    return [_slot(f"{name}/", context.name) for name in names]


def _slot_of(context: TaskContext) -> str:
    """What the generations of one task share with those of its replacements. A whole gang has one slot.

    A worker's replacement makes other calls, so its files must not supersede those of the worker.
    """
    alloc = context.alloc.alloc
    if has_items(context.alloc.job):
        return _slot(alloc.id, context.name)
    node_id = alloc.node_id if context.alloc.job.type in ("system", "sysbatch") else ""
    owner = f"{alloc.name}/{node_id}" if alloc.gang is None else ""
    return _slot(owner, context.name)


def _member_of(context: TaskContext) -> int:
    """The allocation's rank among all members of its gang; 0 without a gang."""
    alloc = context.alloc.alloc
    if alloc.gang is None:
        return 0
    return rank_of(context.alloc.job, alloc.task_group, alloc.index)


def part_of(context: TaskContext) -> Part:
    """The task's part, without a number. A gang's ranks are the members that have run data in a task of this name."""
    alloc, job = context.alloc.alloc, context.alloc.job
    member = _member_of(context)
    takes_part = [True] if alloc.gang is None else _members_with_run_data(context)
    return Part(
        slot=_slot_of(context),
        attempt=alloc.create_index,
        rank=sum(takes_part[:member]),
        ranks=sum(takes_part),
        work=works_of(context)[0],
        job_version=job.version,
    )


def _members_with_run_data(context: TaskContext) -> list[bool]:
    """For each member of the gang, whether the member has run data in a task of this name."""
    takes_part = []
    for group in context.alloc.job.task_groups:
        takes_part += [any(task.name == context.name and paths_of(task).roots for task in group.tasks)] * group.count
    return takes_part


def group_ranks(context: TaskContext) -> range:
    """The ranks that the task's group has in a generation. The generations of a gang may span several groups."""
    alloc = context.alloc.alloc
    if alloc.gang is None:
        return range(1)
    first_member = rank_of(context.alloc.job, alloc.task_group, 0)
    first_rank = sum(_members_with_run_data(context)[:first_member])
    return range(first_rank, first_rank + context.alloc.group.count)


def must_write_outputs(context: TaskContext) -> bool:
    """Of a gang's members, only the first must write every output."""
    return _member_of(context) == 0


def state_file(context: TaskContext, name: str) -> Path:
    """A file for the next agent, which no task can change."""
    return context.alloc.directories.root / f".{context.name}.{name}"
