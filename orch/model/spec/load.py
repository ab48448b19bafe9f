"""Loads an HCL or JSON job file into the job that is sent to a cluster, and reports all of the file's problems."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from orch.model.errors import JobFileError, Problem
from orch.model.jobs.job import Job
from orch.model.lang.hcl.scope import Host
from orch.model.lang.hcl.variables import Inputs
from orch.model.spec.canonicalize import canonicalize
from orch.model.spec.files.parse_file import ParsedFile, api_document, parse_file
from orch.model.spec.files.places import Placed, in_file, is_written, placed
from orch.model.spec.intake.prepare import from_api_json, prepare_job
from orch.model.spec.intake.server import to_job
from orch.model.spec.intake.settings import ANY_CLUSTER, ServerSettings
from orch.model.spec.unknown_keys import unknown_keys


@dataclass(frozen=True, slots=True)
class CheckedJob:
    """A job as it is sent to a cluster, and all its errors in file order."""

    job: Job
    problems: tuple[Problem, ...]

    @property
    def errors(self) -> tuple[Problem, ...]:
        """The problems without the warnings."""
        return tuple(one for one in self.problems if not one.is_warning)


def load(
    source: bytes | str,
    filename: str = "job.hcl",
    variables: Mapping[str, object] | Inputs | None = None,
    *,
    host: Host | None = None,
    settings: ServerSettings = ANY_CLUSTER,
) -> Job:
    """Load a job from HCL, HCL's JSON syntax or the API's JSON, in the form that is sent to a cluster.

    `variables` maps names to values, or is an `Inputs`. With `settings`, the job is also validated for that cluster.
    Raises: JobFileError, which lists every error with its position in the file.
    """
    return valid_job(written_job(source, filename, variables, host), filename, settings)


def written_job(
    source: bytes | str, filename: str, variables: Mapping[str, object] | Inputs | None, host: Host | None
) -> Mapping[str, Any]:
    """The fields that a job file sets, without defaults. Raises: JobFileError."""
    raw = source.encode("utf-8", "surrogateescape") if isinstance(source, str) else source
    document = api_document(raw)
    if document is None:
        inputs = variables if isinstance(variables, Inputs) else Inputs(flags=tuple(_flags(variables or {})))
        parsed = parse_file(raw, filename, inputs, host)
        if parsed.job is None or not parsed.is_valid:
            raise JobFileError(tuple(one for one in all_problems(parsed, filename) if not one.is_warning))
        return parsed.job
    if unknown := unknown_keys(json.loads(raw), filename):
        raise JobFileError(unknown)
    return document


def valid_job(document: Mapping[str, Any], filename: str, settings: ServerSettings = ANY_CLUSTER) -> Job:
    """The job of a document, with defaults applied. Raises: JobFileError, which lists every error."""
    checked = check(document, filename, settings)
    if checked.errors:
        raise JobFileError(checked.errors)
    return checked.job


def check(document: Mapping[str, Any], filename: str, settings: ServerSettings = ANY_CLUSTER) -> CheckedJob:
    """Validate a parsed job file or a job in the API's JSON, as a cluster with these settings would."""
    complete, unread = (document, ()) if isinstance(document, Placed) else from_api_json(document)
    job = to_job(canonicalize(complete))
    if complete.get("Priority") is None:
        job = job.changed(priority=0)  # the cluster fills in its `job_default_priority`
    problems = unread or prepare_job(job, settings, complete).problems
    return CheckedJob(job, tuple(sorted((placed(one, complete, filename) for one in problems), key=in_file)))


def all_problems(parsed: ParsedFile, filename: str) -> tuple[Problem, ...]:
    """All errors of a file that is not a valid job, including invalid values in the parts that were decoded.

    Only values that are present are checked. An apparently missing value may be in a part that was not decoded.
    """
    if parsed.job is None:
        return parsed.problems
    known = {(one.file, one.line) for one in parsed.problems}
    more = [
        one
        for one in check(parsed.job, filename).errors
        if is_written(parsed.job, one.path) and (one.file, one.line) not in known
    ]
    return tuple(sorted((*parsed.problems, *more), key=in_file))


def _flags(variables: Mapping[str, object]) -> Iterator[str]:
    for name, value in variables.items():
        yield f"{name}={value if isinstance(value, str) else json.dumps(value)}"
