"""What `orch ls`, `orch status` and the web UI's overview list of jobs, and how a user names runs."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import PurePosixPath
from typing import Final

from msgspec import field

from orch.model.record import Record

_RANDOM_SUFFIX: Final = re.compile(r"-[0-9a-f]{12}$")


class ListedJob(Record):
    """One job. Times are in ns, and 0 if unknown. `index` is the job's create index.

    `state` is a `State`, and `cause` says why the job has failed or waits. `items_done` and `items_failed` are None
    unless they were counted. A garbage-collected job whose record cannot be read has only an ID and a state.
    """

    id: str
    namespace: str
    state: str
    index: int
    name: str = ""
    type: str = "batch"
    owner: str = ""
    is_run: bool = False
    is_finished: bool = False
    submit_time: int = 0
    duration: int = 0
    gpus: float = field(default=0, name="GPUs")
    command: str = ""
    commit: str = ""
    cause: str = ""
    item_count: int = 0
    items_done: int | None = None
    items_failed: int | None = None
    reason: str | None = None
    exit_code: int | None = None
    start_time: int = 0
    end_time: int = 0
    meta: Mapping[str, str] = {}
    inputs: tuple[str, ...] = ()
    outputs: tuple[str, ...] = ()
    """The paths that the run has named as outputs."""
    published: tuple[str, ...] = ()
    parent_runs: tuple[str, ...] = ()
    """The IDs of the runs above the job, outermost first."""
    unfinished_children: int = 0
    """At any depth."""
    schedule: str = ""
    """Of a periodic job: its cron expressions and its time zone."""
    next_launch: int = 0


class JobListing(Record):
    """The first of the unfinished jobs and of the finished jobs, each newest first.

    `counts` has all jobs by state, except the `collected_count` jobs that were garbage-collected. A list without a
    limit may leave collected jobs `unread`; a request with its `before` continues the list.
    """

    jobs: tuple[ListedJob, ...] = ()
    counts: Mapping[str, int] = {}
    collected_count: int = 0
    unread: int = 0
    before: int = 0


def as_tree(jobs: Sequence[ListedJob]) -> list[tuple[int, ListedJob]]:
    """The jobs with their depths. Each job follows the nearest listed run above it, and otherwise the order stays."""
    by_key = {(job.namespace, job.id): job for job in jobs}
    children: defaultdict[tuple[str, str] | None, list[ListedJob]] = defaultdict(list)
    for job in jobs:
        above = ((job.namespace, run_id) for run_id in reversed(job.parent_runs))
        children[next((key for key in above if key in by_key and by_key[key].index < job.index), None)].append(job)
    tree = []
    todo = [(0, job) for job in reversed(children[None])]
    while todo:
        depth, job = todo.pop()
        tree.append((depth, job))
        todo += [(depth + 1, child) for child in reversed(children.pop((job.namespace, job.id), []))]
    return tree


def is_run_id(job_id: str) -> bool:
    """Whether an ID has the form that runs get."""
    return _RANDOM_SUFFIX.search(job_id) is not None


def without_suffix(job_id: str) -> str:
    """A run's ID without its random part."""
    return _RANDOM_SUFFIX.sub("", job_id)


def is_pattern(word: str) -> bool:
    """Whether the word has the wildcards of a shell."""
    return not set("*?[").isdisjoint(word)


def is_named(job_id: str, name: str, word: str) -> bool:
    """Whether a word or a pattern names a job.

    A run is named by its ID, by its `-name`, and by its ID without the random suffix. That is the stem of the program
    if the run has no name. A file, such as `train.py`, stands for its stem.
    """
    stem = _RANDOM_SUFFIX.sub("", job_id)
    if word in (job_id, name, stem):
        return True
    if is_pattern(word):
        return any(fnmatchcase(text, word) for text in (job_id, name, stem))
    called = stem if name == job_id else name
    return job_id != stem and word.endswith((".py", ".sh")) and PurePosixPath(word).stem == called


def may_be_named(job_id: str, word: str) -> bool:
    """As `is_named` for a job whose `-name` is unknown; the ID has the name's letters and digits."""
    stem = _RANDOM_SUFFIX.sub("", job_id)
    if is_pattern(word) and fnmatchcase(stem, re.sub(r"[^A-Za-z0-9_*?]+", "-", word)):
        return True
    return is_named(job_id, job_id, word) or stem == (re.sub(r"[^A-Za-z0-9_]+", "-", word).strip("-") or "run")
