"""What the API and the SDK show of named data."""

from __future__ import annotations

from orch.model.record import Record


class DataVersionInfo(Record):
    """A version. `ref` is how the reader writes this version, `size` is in bytes, and `time` is in ns.

    `job_id`, `commit` and `inputs` are those of the run that published the version. They are empty for a version that
    was put, and for a reader of another namespace, as `owner` is. `users` are the unfinished jobs that read it.
    Only a version that release 0.6.0 has made has `warnings`, about files that its run did not write.
    """

    ref: str
    number: int
    size: int
    time: int
    tags: tuple[str, ...]
    owner: str
    job_id: str
    commit: str
    inputs: tuple[str, ...]
    users: tuple[str, ...]
    warnings: tuple[str, ...] = ()
    note: str = ""
    meta: dict[str, str] | None = None


class InputInfo(Record):
    """An input of a job. `ref` is its pin, or the reference as it was written while the job waits for a dependency.

    `origin` says for people where the version comes from, and `time` is when, in ns, or 0 without a version.
    `warning` is always empty, and is sent for clients of release 0.6.0, which require the field.
    """

    ref: str
    path: str
    origin: str
    time: int
    warning: str


class DataInfo(Record):
    """A name, with some or all of its `version_count` versions, newest first.

    `namespace` owns the name, and `ref` is how the namespace `reader` writes the name. `total_size` adds up all
    versions, although equal chunks are stored once.
    """

    ref: str
    namespace: str
    reader: str
    version_count: int
    total_size: int
    tags: tuple[str, ...]
    shared_with: tuple[str, ...]
    versions: tuple[DataVersionInfo, ...]
