"""Parses a job file into plain JSON, without defaults, and reports the problems in its text.

Commands that submit a job need only this module. It imports no model classes, so those commands start quickly.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

from msgspec.structs import replace

from orch.model.errors import Problem
from orch.model.lang.hcl.bad_tokens import INVALID, SPLIT_STRING
from orch.model.lang.hcl.bodies import read_body
from orch.model.lang.hcl.diagnostics import Diagnostic, Diagnostics
from orch.model.lang.hcl.parse import parse_hcl
from orch.model.lang.hcl.scope import Host
from orch.model.lang.hcl.tree import Body
from orch.model.lang.hcl.variables import FILE_SCHEMA, Inputs, file_scope
from orch.model.spec.files.build import build_job
from orch.model.spec.files.hints import hint_for
from orch.model.spec.files.places import Placed, in_file, located
from orch.model.spec.files.read_value import UNKNOWN
from orch.model.spec.intake.submission import submission

MOST_PROBLEMS: Final = 200
"""The maximum number of errors reported. A file that is not a job file at all can have millions."""
_AFTER_MARKER: Final = re.compile(rb"(<<-?[A-Za-z_][\w-]*+)[ \t]++(?=\n)")
"""Blanks after the marker that opens a heredoc, which HCL rejects."""


@dataclass(frozen=True, slots=True)
class ParsedFile:
    """A job file before defaults: its job as complete JSON, or None if errors prevent decoding."""

    job: dict[str, Any] | None
    diagnostics: tuple[Diagnostic, ...]
    submission: dict[str, object]
    body: Body | None = None

    @property
    def is_valid(self) -> bool:
        return self.job is not None and all(one.severity != "error" for one in self.diagnostics)

    @property
    def problems(self) -> tuple[Problem, ...]:
        """The errors, in readable form."""
        return problems_of(self.diagnostics, self.body)


def parse_file(
    source: bytes, filename: str = "job.hcl", inputs: Inputs | None = None, host: Host | None = None
) -> ParsedFile:
    """Read a job file in HCL, or in HCL's JSON syntax."""
    inputs = inputs or Inputs()
    inputs = replace(inputs, files=tuple((name, _with_lf(content)) for name, content in inputs.files))
    body, problems = parse_hcl(_with_lf(source), filename)
    if problems and (trimmed := _AFTER_MARKER.sub(rb"\1", _with_lf(source))) != _with_lf(source):
        body, problems = parse_hcl(trimmed, filename)
    text = source.decode("utf-8", "replace")
    if any(one.severity == "error" for one in problems):
        return ParsedFile(None, problems, {"Source": text, "Format": "hcl2", "VariableFlags": {}, "Variables": ""})
    found = Diagnostics()
    found.add(*problems)
    job = _build(body, inputs, host, into=found)
    return ParsedFile(job, found.freeze(), submission(text, body, inputs), body)


def _with_lf(source: bytes) -> bytes:
    """A checkout with CRLF line ends gives the same job: a CR would break every script in a heredoc."""
    return source.replace(b"\r\n" if b"\n" in source else b"\r", b"\n")  # a file may also have only CRs


def _build(body: Body, inputs: Inputs, host: Host | None, *, into: Diagnostics) -> Placed | None:
    jobs = read_body(body, FILE_SCHEMA, into=Diagnostics()).blocks_of("job")
    scope = file_scope(body, inputs, host, into=into)
    if into.has_errors:
        return None
    if not jobs:
        into.error("No job", 'The file has no job. Add job "name" { ... }.', None)
        return None
    for extra in jobs[1:]:
        detail = f"There is already a job at {jobs[0].range}. Put each job in its own file."
        into.error("Second job", detail, extra.range)
    return build_job(jobs[0], scope, into=into)


def problems_of(diagnostics: Iterable[Diagnostic], body: Body | None = None) -> tuple[Problem, ...]:
    """The first diagnostics as user-facing problems, in file order and without follow-on errors.

    The file's `body` allows more specific hints.
    """
    all_of_them = list(diagnostics)
    causes = [one for one in all_of_them if not one.detail.endswith(UNKNOWN)]
    causes = [one for at, one in enumerate(causes) if not at or not _goes_on(causes[at - 1], one)]
    chosen = (causes or all_of_them)[:MOST_PROBLEMS]
    return tuple(sorted((_problem(one, body) for one in chosen), key=in_file))


def _goes_on(before: Diagnostic, one: Diagnostic) -> bool:
    """Whether both are one error: invalid characters on one line, or an unterminated string reported on each line."""
    is_same = before.summary == one.summary and one.summary in (INVALID, SPLIT_STRING)
    if not is_same or before.subject is None or one.subject is None:
        return False
    return one.subject.start.line == before.subject.end.line


def _problem(diagnostic: Diagnostic, body: Body | None) -> Problem:
    where = diagnostic.subject or diagnostic.context
    # The summary is needed only without a source position: otherwise the quoted line gives the context.
    message = diagnostic.detail if diagnostic.subject is not None else f"{diagnostic.summary}: {diagnostic.detail}"
    problem = Problem(message, hint=hint_for(diagnostic, body), is_warning=diagnostic.severity == "warning")
    return problem if where is None else located(problem, where)


def api_document(source: bytes) -> dict[str, Any] | None:
    """The job in an API JSON document, either `{"Job": {...}}` or the bare job; None for any other input."""
    if not source.lstrip().startswith(b"{"):
        return None
    try:
        document = json.loads(source)
    except ValueError, RecursionError:
        return None  # the HCL parser reports the error with its position
    job = document.get("Job", document) if isinstance(document, dict) else None
    return job if isinstance(job, dict) and "TaskGroups" in job else None
