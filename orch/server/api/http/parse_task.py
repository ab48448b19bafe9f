"""The work of a request to parse a job file, for a thread or the worker process. It imports no model classes."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from orch.model.errors import BadRequest
from orch.model.lang.hcl import Diagnostic, parse_hcl
from orch.model.lang.hcl.scope import Host
from orch.model.record import Record
from orch.model.spec.files.parse_api import parse_api
from orch.model.spec.intake.submission import API_VARIABLES


class ParseRequest(Record):
    """A job file and its variables. `priority`: the default that `canonicalize` fills in.

    `flags` are `name=value`, as for `-var`. Messages name the text of `variables` as the file `variables_name`.
    """

    source: str = ""
    variables: str = ""
    canonicalize: bool = False
    priority: int | None = None
    flags: tuple[str, ...] = ()
    variables_name: str = API_VARIABLES


def parse(request: ParseRequest, host: Host | None = None) -> Any:
    """The job of a file. Raises: BadRequest with all that is wrong."""
    _, diagnostics = parse_hcl(request.variables.encode(), request.variables_name)
    errors = [one for one in diagnostics if one.severity == "error"]
    if errors:
        raise BadRequest(f"Variables is not valid HCL: {_listed(errors)}")
    parsed = parse_api(
        request.source,
        request.variables,
        canonical=request.canonicalize,
        priority=request.priority,
        host=host,
        flags=request.flags,
        variables_name=request.variables_name,
    )
    if parsed.job is None or not parsed.is_valid:
        raise BadRequest(f"the job file has errors: {_listed(parsed.diagnostics)}")
    return parsed.job


def _listed(diagnostics: Iterable[Diagnostic]) -> str:
    """One error a line."""
    return "\n".join(str(one) for one in diagnostics if one.severity == "error")
