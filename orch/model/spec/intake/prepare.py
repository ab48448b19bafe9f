"""Turns a submitted job into the job that is stored. Shared by job registration, planning and validation."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from orch.formats import run_meta
from orch.model.encoding.codec import pack
from orch.model.errors import BadRequest, Problem, UserError
from orch.model.jobs.job import Job
from orch.model.spec.canonicalize import canonicalize
from orch.model.spec.faults import Fault, Faults, describe, problems
from orch.model.spec.intake.mutate import mutate
from orch.model.spec.intake.policy import breaks_policy
from orch.model.spec.intake.server import to_job
from orch.model.spec.intake.settings import ServerSettings
from orch.model.spec.read_json import read_job
from orch.model.spec.validate import validate, warn
from orch.model.spec.validate.references import check_port_labels
from orch.model.spec.validate.unsupported import report, unsupported_in

MAX_JOB_BYTES: Final = (8 << 20) - (4 << 10)
"""A stored job must fit into one Raft log entry, with its evaluation."""


@dataclass(frozen=True, slots=True)
class PreparedJob:
    """The job as it would be stored, and all its errors.

    `unreadable`: the document was not a job at all (HTTP 400). `error` and `warnings` are the strings of Nomad's API,
    empty if there are none; `problems` has the same in readable form, each with its field.
    """

    job: Job
    faults: tuple[Fault, ...] = ()
    warned: tuple[Fault, ...] = ()
    unreadable: bool = False
    breaks_policy: bool = False

    @property
    def is_accepted(self) -> bool:
        return not self.faults

    @property
    def error(self) -> str:
        return describe(self.faults)

    def rejection(self) -> UserError:
        """The error for a job with faults. Nomad's clients expect status 500 for an invalid job, but know no policy."""
        return BadRequest(self.error) if self.breaks_policy else UserError(self.error)

    @property
    def warnings(self) -> str:
        return add_warnings("", [str(fault) for fault in self.warned])

    @property
    def problems(self) -> tuple[Problem, ...]:
        """Errors first, then warnings."""
        return problems(self.faults) + problems(self.warned, are_warnings=True)


def add_warnings(warnings: str, messages: Sequence[str]) -> str:
    """The `Warnings` text of a response, a count and a list, with more messages."""
    if not messages:
        return warnings
    count = len(messages)
    if heading := re.match(r"(\d+) warnings?:\n\n", warnings):
        count += int(heading[1])
        warnings = warnings[heading.end() :]
    lines = [warnings] if warnings else []
    lines += [f"* {message.rstrip()}" for message in messages]
    noun = "warning" if count == 1 else "warnings"
    return f"{count} {noun}:\n\n" + "\n".join(lines)


def from_api_json(document: Any) -> tuple[dict[str, Any], tuple[Problem, ...]]:
    """The complete JSON of a submitted job, and the problems found while decoding it."""
    found = Faults()
    job = read_job(document, into=found)
    return job, problems(found.freeze())


def prepare(document: Any, settings: ServerSettings | None = None) -> PreparedJob:
    """Prepare a job's JSON as registration does: fill in defaults, add implied parts, and validate."""
    settings = settings or ServerSettings()
    unread = Faults()
    written = read_job(document, into=unread)
    job = to_job(canonicalize(written, priority=settings.job_default_priority))
    if faults := unread.freeze():
        return PreparedJob(job, faults, unreadable=True)
    return prepare_job(job, settings, written)


def prepare_job(job: Job, settings: ServerSettings, written: Mapping[str, Any] | None = None) -> PreparedJob:
    """The same for a job in the server's form. `written` is the JSON of a submission, which has more checks."""
    stopped, found, warned = Faults(), Faults(), Faults()
    job = mutate(run_meta.at_level(job, settings.level), settings, into=stopped)
    if faults := stopped.freeze():
        return PreparedJob(job, faults)
    validate(job, settings, into=found)
    if (size := len(pack(job))) > MAX_JOB_BYTES:
        found.add(f"the job has {size} bytes, and at most {MAX_JOB_BYTES} are allowed: move data into artifacts")
    warn(job, settings, into=warned)
    if written is not None:
        unsupported = unsupported_in(written)
        report(unsupported, errors=True, into=found)
        report(unsupported, errors=False, into=warned)
        check_port_labels(job, into=found)
    faults = found.freeze()
    is_denied = bool(faults) and breaks_policy(job, settings.namespaces.get(job.namespace))
    return PreparedJob(job, faults, warned.freeze(), breaks_policy=is_denied)
