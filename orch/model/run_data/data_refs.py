"""How users write named data: references, a task's inputs, and what a task publishes.

`orch run` imports this module, so it must not import the job model.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from posixpath import normpath
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from orch.model.errors import BadRequest

if TYPE_CHECKING:
    from orch.model.jobs.job import Job, Task

JOB: Final = "job"
"""Starts an input that names a job's output, and so is not a valid name."""
ITEMS: Final = "items/"
"""Starts the path that an array publishes, which lies in the working directory of each item."""
NODE_ATTRIBUTE: Final = "unique.orch.inputs"
"""Has the `cache_key` of each input that a node has, with commas between."""
LIST_ADVICE: Final = "`orch data list` shows the names"
"""Ends the servers' error for an unknown name. A client replaces this text with the nearest names."""
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")
_TAG: Final = re.compile(r"[A-Za-z][A-Za-z0-9._-]{0,63}")
_NUMBER: Final = re.compile(r"[1-9][0-9]{0,17}")
_NAMESPACE: Final = re.compile(r"[A-Za-z0-9-]{1,128}")
_INPUT_FORMS: Final = "NAME:DIR, NAME@VERSION:DIR, NAME@TAG:DIR or job:JOB:OUTPUT:DIR"


def check_name(name: str) -> None:
    """Raises: BadRequest."""
    if name == JOB:
        raise BadRequest(f'"{JOB}" is reserved for inputs that name the output of a job: choose another name')
    if not _NAME.fullmatch(name):
        raise BadRequest(
            f"{name!r:.140} is not a name for data: use up to 128 letters, digits, dots, dashes and underscores, "
            "and start with a letter or a digit"
        )


def check_tag(tag: str) -> None:
    """Raises: BadRequest."""
    if not _TAG.fullmatch(tag):
        raise BadRequest(
            f"{tag!r:.80} is not a tag: use up to 64 letters, digits, dots, dashes and underscores, "
            "and start with a letter"
        )


class DataRef(NamedTuple):
    """`[NAMESPACE/]NAME[@VERSION|@TAG]`. Without a number and a tag, a reference means the newest version."""

    name: str
    number: int = 0
    tag: str = ""
    namespace: str = ""
    """Empty for the reader's own namespace."""

    @classmethod
    def parse(cls, text: str) -> DataRef:
        """Raises: BadRequest."""
        path, at, version = text.partition("@")
        namespace, slash, name = path.partition("/") if "/" in path else ("", "", path)
        if slash and not _NAMESPACE.fullmatch(namespace):
            raise BadRequest(f"{text!r:.140} does not name data: write NAME, or NAMESPACE/NAME for shared data")
        check_name(name)
        if _NUMBER.fullmatch(version):
            return cls(name, int(version), "", namespace)
        if at and not _TAG.fullmatch(version):
            raise BadRequest(f"{text!r:.140} does not name a version: write a number from 1, or a tag, after the @")
        return cls(name, 0, version, namespace)

    @property
    def is_pinned(self) -> bool:
        return bool(self.number)

    @property
    def full_name(self) -> str:
        return f"{self.namespace}/{self.name}" if self.namespace else self.name

    def __str__(self) -> str:
        version = self.number or self.tag
        return f"{self.full_name}@{version}" if version else self.full_name


class OutputRef(NamedTuple):
    """`job:JOB[@INDEX]:OUTPUT`. The servers add the index, which is that of the job's last commit of its outputs."""

    job_id: str
    output: str
    commit_index: int = 0

    @property
    def is_pinned(self) -> bool:
        return bool(self.commit_index)

    def __str__(self) -> str:
        return f"{JOB}:{self.job_id}{f'@{self.commit_index}' if self.commit_index else ''}:{self.output}"


Source: TypeAlias = DataRef | OutputRef


def parse_source(text: str) -> Source:
    """Raises: BadRequest."""
    if not text.startswith(f"{JOB}:"):
        return DataRef.parse(text)
    job, _, output = text.removeprefix(f"{JOB}:").partition(":")
    output = output.rstrip("/").removeprefix("./")
    if not job or not output:
        raise BadRequest(f"{text!r:.140} lacks a part: the output of a job is the input job:JOB:OUTPUT:DIR")
    job_id, _, index = job.rpartition("@")
    return OutputRef(job_id, output, int(index)) if job_id and _NUMBER.fullmatch(index) else OutputRef(job, output)


class Input(NamedTuple):
    """Data that a task reads at a path."""

    source: Source
    path: str

    @classmethod
    def parse(cls, text: str) -> Input:
        """Raises: BadRequest."""
        source, _, path = text.rpartition(":")
        if not source or not path:
            raise BadRequest(f"an input is {_INPUT_FORMS}, not {text!r:.140}")
        return cls(parse_source(source), path)

    def __str__(self) -> str:
        return f"{self.source}:{self.path}"


class Publish(NamedTuple):
    """The files at a path, which become a name's next version when the job succeeds."""

    name: str
    path: str

    @classmethod
    def parse(cls, text: str) -> Publish:
        """Raises: BadRequest."""
        name, _, path = text.partition(":")
        if not name or not path:
            raise BadRequest(f"what a run publishes is NAME:DIR, such as model:out, not {text!r:.140}")
        if "@" in name or "/" in name:
            raise BadRequest(f"a run publishes the next version of a name of its own namespace, not {name!r:.140}")
        check_name(name)
        return cls(name, path)

    def __str__(self) -> str:
        return f"{self.name}:{self.path}"


def inputs_of(task: Task) -> list[Input]:
    return [] if task.orch is None else list(map(Input.parse, task.orch.inputs))


def published_by(task: Task) -> list[Publish]:
    return [] if task.orch is None else list(map(Publish.parse, task.orch.publish))


def stored_paths(task: Task) -> list[str]:
    """The checkpoint, the outputs and the published paths, which the task's generations hold. Items have their own."""
    if task.orch is None:
        return []
    published = (text.partition(":")[2] for text in task.orch.publish)  # validation passes malformed entries too
    own = (path for path in published if not normpath(path).startswith(ITEMS))
    return list(filter(None, (task.orch.checkpoint, *task.orch.outputs, *own)))


def tasks_of(job: Job) -> Iterator[Task]:
    return (task for group in job.task_groups for task in group.tasks)


def all_inputs(job: Job) -> list[Input]:
    return [given for task in tasks_of(job) for given in inputs_of(task)]


def sources_of(job: Job) -> list[Source]:
    """What the job's tasks read, each source once."""
    return list(dict.fromkeys(given.source for given in all_inputs(job)))


def is_same_data(first: Source, second: Source) -> bool:
    """Whether the sources differ at most in their version."""
    if isinstance(first, DataRef) and isinstance(second, DataRef):
        return first.full_name == second.full_name
    return isinstance(first, OutputRef) and isinstance(second, OutputRef) and first[:2] == second[:2]


def cache_key(namespace: str, source: Source) -> str:
    """What a node calls a pinned source that a job of this namespace reads."""
    if isinstance(source, DataRef):
        namespace, source = source.namespace or namespace, source._replace(namespace="")
    return hashlib.blake2b(f"{namespace}/{source}".encode(errors="replace"), digest_size=6).hexdigest()
