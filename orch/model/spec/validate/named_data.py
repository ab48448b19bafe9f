"""Checks of what tasks read and publish. The server checks that the inputs exist."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from posixpath import normpath
from typing import Final

from orch.model.errors import BadRequest
from orch.model.jobs.job import BATCH, Job, Task
from orch.model.lang.quoting import quoted
from orch.model.run_data.data_refs import ITEMS, Input, Publish, tasks_of
from orch.model.runs.kinds import has_items, is_array
from orch.model.spec.faults import Faults

MAX_ENTRIES: Final = 64


def check_named_data(task: Task, job: Job, *, into: Faults) -> None:
    """Check a task's `inputs` and `publish`."""
    options = task.orch
    if options is None or not (options.inputs or options.publish):
        return
    if job.is_multiregion or (job.orch is not None and job.orch.regions):
        into.add("named data is stored in one region, so a job with inputs or publish cannot name regions", "Orch")
    inputs = list(_parsed(Input.parse, "Inputs", options.inputs, "local/", into=into))
    published = list(
        _parsed(Publish.parse, "Publish", options.publish, ITEMS if is_array(job) else "local/", into=into)
    )
    written = [*options.outputs, options.checkpoint, *(one.path for one in published)]
    for at, given in enumerate(inputs):
        others = (*(one.path for one in inputs[:at]), *filter(None, written))
        if other := next((path for path in others if _overlap(given.path, path)), None):
            into.add(
                f"inputs: {quoted(given.path)} overlaps {quoted(other)}",
                "Orch.Inputs",
                "An input is read-only, so give it a directory apart from other inputs, outputs and the checkpoint.",
            )
    _check_publisher(task, job, published, into=into)


def _check_publisher(task: Task, job: Job, published: Sequence[Publish], *, into: Faults) -> None:
    if not published:
        return
    if job.type != BATCH:
        into.add(f"publish needs a batch job, but the job's type is {quoted(job.type)}", "Orch.Publish")
    if has_items(job) and not is_array(job):
        into.add("publish needs files, and the calls of a map return values: use an array", "Orch.Publish")
    if task.lifecycle is not None and task.lifecycle.sidecar:
        into.add("publish needs a task that exits by itself, which a sidecar does not", "Orch.Publish")
    names = [text.partition(":")[0] for one in tasks_of(job) if one.orch is not None for text in one.orch.publish]
    for name in sorted({one.name for one in published if names.count(one.name) > 1}):
        into.add(f"publish: the job publishes {quoted(name)} twice", "Orch.Publish")


def _parsed[T: (Input, Publish)](
    parse: Callable[[str], T], field: str, texts: Sequence[str], top: str, *, into: Faults
) -> Iterator[T]:
    """The valid entries, whose paths are below `top`."""
    if len(texts) > MAX_ENTRIES:
        into.add(f"{field.lower()} has {len(texts)} entries; the limit is {MAX_ENTRIES}", f"Orch.{field}")
    for at, text in enumerate(texts[:MAX_ENTRIES]):
        try:
            entry = parse(text)
        except BadRequest as error:
            into.add(f"{field.lower()}: {error}", f"Orch.{field}[{at}]")
            continue
        path = entry.path
        if not normpath(path).startswith(top) or ".." in path.split("/") or "${" in path or "\0" in path:
            into.add(
                f"{field.lower()}: {quoted(path)} is not a path below {top}",
                f"Orch.{field}[{at}]",
                f'Write it relative to the task directory and without references, such as "{top}model".',
            )
        else:
            yield entry


def _overlap(path: str, other: str) -> bool:
    first, second = normpath(path) + "/", normpath(other) + "/"
    return first.startswith(second) or second.startswith(first)
