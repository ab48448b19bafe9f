"""Parses the text of a job file that a client has sent to a server."""

from __future__ import annotations

from dataclasses import replace

from orch.model.lang.hcl.scope import Host
from orch.model.lang.hcl.variables import Inputs
from orch.model.spec.files.parse_file import ParsedFile, parse_file
from orch.model.spec.intake.submission import API_VARIABLES


def parse_api(
    source: str,
    variables: str = "",
    *,
    canonical: bool = False,
    priority: int | None = None,
    host: Host | None = None,
    flags: tuple[str, ...] = (),
    variables_name: str = API_VARIABLES,
) -> ParsedFile:
    """Parse a job for the API's parse endpoint: file functions are disabled, and undeclared variables are allowed."""
    files = ((variables_name, variables.encode()),) if variables else ()
    inputs = Inputs(flags=flags, files=files, strict=False)
    parsed = parse_file(source.encode("utf-8", "surrogateescape"), "input.hcl", inputs, host)
    if not canonical or parsed.job is None or not parsed.is_valid:
        return parsed
    from orch.model.spec.canonicalize import DEFAULT_PRIORITY, canonicalize  # imports the whole model

    return replace(parsed, job=canonicalize(parsed.job, priority=DEFAULT_PRIORITY if priority is None else priority))
