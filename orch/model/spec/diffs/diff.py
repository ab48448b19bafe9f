"""The diff between two jobs, as Nomad shows it in a job plan.

A diff is a tree in the shape of the job (`tree.py`). With `contextual`, a changed block also shows its unchanged
fields. The comparison rules for each block type are in a table (`blocks.py`).
"""

from __future__ import annotations

from collections.abc import Iterable

from orch.model.errors import UserError
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.runs.kinds import has_items, has_result
from orch.model.spec.diffs.blocks import as_text, compare_parts, flat
from orch.model.spec.diffs.tree import EDITED, NONE, JobDiff, TaskDiff, TaskGroupDiff, change_type, field_diffs


def job_diff(old: Job | None, new: Job | None, contextual: bool = False) -> JobDiff:
    """The diff from the old job to the new job; either may be None.

    Raises: UserError if the job IDs differ.
    """
    if old is not None and new is not None and old.id != new.id:
        raise UserError(f'jobs "{old.id}" and "{new.id}" have different IDs, so they have no diff')
    job = new or old
    if job is None:
        return JobDiff()
    fields = field_diffs(flat(old), flat(new), contextual=False)
    objects = compare_parts(old, new, contextual=contextual)
    groups = tuple(
        _group_diff(before, after, contextual)
        for before, after in _paired(old.task_groups if old else (), new.task_groups if new else ())
    )
    kind = change_type(old, new)
    if kind in (EDITED, NONE):  # changes that the diff omits do not count as edits
        is_changed = fields or objects or any(group.type != NONE for group in groups)
        kind = EDITED if is_changed else NONE
    return JobDiff(type=kind, id=job.id, fields=fields, objects=objects, task_groups=groups)


def _paired[Named: (TaskGroup, Task)](
    old: Iterable[Named], new: Iterable[Named]
) -> list[tuple[Named | None, Named | None]]:
    """Pair old and new blocks by name, sorted by name."""
    before, after = {one.name: one for one in old}, {one.name: one for one in new}
    return [(before.get(name), after.get(name)) for name in sorted(before.keys() | after.keys())]


def _group_diff(old: TaskGroup | None, new: TaskGroup | None, contextual: bool) -> TaskGroupDiff:
    kind = change_type(old, new)
    tasks = _paired(old.tasks if old else (), new.tasks if new else ())
    return TaskGroupDiff(
        type=kind,
        name=(new or old or TaskGroup()).name,
        fields=field_diffs(_group_fields(old, kind), _group_fields(new, kind), contextual=False),
        objects=compare_parts(old, new, contextual=contextual) if kind != NONE else (),
        tasks=tuple(_task_diff(before, after, contextual) for before, after in tasks),
    )


def _group_fields(group: TaskGroup | None, kind: str) -> dict[str, str]:
    """A group's primitive fields. As in Nomad, the shutdown delay appears only for an edited group."""
    if group is None or kind == NONE:
        return {}
    fields = flat(group)
    if kind == EDITED and group.shutdown_delay is not None:
        fields["ShutdownDelay"] = as_text(group.shutdown_delay)
    return fields


def _task_diff(old: Task | None, new: Task | None, contextual: bool) -> TaskDiff:
    name, kind = (new or old or Task()).name, change_type(old, new)
    if kind == NONE:
        return TaskDiff(name=name)
    return TaskDiff(
        type=kind,
        name=name,
        fields=field_diffs(flat(old), flat(new), contextual=False),
        objects=compare_parts(old, new, contextual=contextual),
    )


def update_problem(old: Job, new: Job) -> str:
    """Why the old job cannot be updated to the new job; empty if the update is allowed (R-108)."""
    if old.type != new.type:
        return f"a {old.type} job cannot become a {new.type} job: purge the job first, or use another ID"
    for kind, was, will in (
        ("periodic", old.is_periodic, new.is_periodic),
        ("parameterized", old.is_parameterized, new.is_parameterized),
    ):
        if was != will:
            return (
                f"a {'' if was else 'non-'}{kind} job cannot become a {'' if will else 'non-'}{kind} job: purge "
                "the job first, or use another ID"
            )
    counts = [[group.count for group in job.task_groups] for job in (old, new)]
    if has_result(old) and not has_items(old) and counts[0] != counts[1]:
        return "a run of one program cannot change its count: start a new run, or a map or an array"
    return "only a dispatch sets Dispatched: leave the field unchanged" if old.dispatched != new.dispatched else ""
