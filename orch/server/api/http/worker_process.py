"""Runs CPU-heavy requests in a separate process, one at a time and with resource limits.

A server has one interpreter, in which only one thread runs at a time. Parsing a job file of a megabyte takes seconds;
in another process, that hardly delays other requests.

    python -m orch.server.api.http.worker_process parse|validate|forecast [NICENESS]    a packed request in, JSON out
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

import orch
from orch.common.limits.turns import Turns
from orch.common.platform import LINUX, WINDOWS, processes
from orch.model import responses
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import BadRequest, OrchError
from orch.model.lang.hcl import Diagnostic, parse_hcl
from orch.model.lang.hcl.scope import Host
from orch.model.record import Record
from orch.model.spec.canonicalize import DEFAULT_PRIORITY
from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.settings import ServerSettings
from orch.model.spec.intake.submission import API_VARIABLES
from orch.model.spec.load import parse_api
from orch.model.tenants.shares import (
    NO_NAMESPACE,
)
from orch.server.api.driver_checks import check_configs, knows_every_driver

SECONDS: Final = 20
"""The CPU time limit of one request."""
MEMORY: Final = 2 << 30
NICENESS: Final = 10
"""The worker's nice increment, so that other processes get the CPU first."""
REJECTED: Final = 3
"""The exit code that marks the output as an error message."""

_job_files: Final = Turns(1)


class ParseRequest(Record):
    """A job file and its variables. `priority`: the default that `canonicalize` fills in.

    `flags` are `name=value`, as for `-var`. Messages name the text of `variables` as the file `variables_name`.
    """

    source: str = ""
    variables: str = ""
    canonicalize: bool = False
    priority: int = DEFAULT_PRIORITY
    flags: tuple[str, ...] = ()
    variables_name: str = API_VARIABLES


class ValidateRequest(Record):
    """A job's packed JSON, and the cluster state that its validation depends on."""

    document: bytes = b""
    settings: ServerSettings = msgspec.field(default_factory=ServerSettings)
    explain: bool = False


async def run_in_worker(task: str, request: Record, namespace: str = NO_NAMESPACE) -> bytes:
    """Run the work in another process, and return its result. Forecasts take their own turns.

    Raises: BadRequest with the worker's error, or when the work exceeds its limits.
    """
    package = Path(orch.__file__).parents[1]
    async with contextlib.nullcontext() if task == "forecast" else _job_files.turn(namespace):
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-s", "-P", "-m", "orch.server.api.http.worker_process", task, str(NICENESS)),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
            cwd="/",
            env={**processes.clean_environment(), "PYTHONPATH": str(package), "OPENBLAS_NUM_THREADS": "1"},
        )
        try:
            with contextlib.suppress(TimeoutError):  # Windows has no rlimits, so there the limit is on elapsed time
                response, _ = await asyncio.wait_for(process.communicate(pack(request)), SECONDS if WINDOWS else None)
        finally:
            if process.returncode is None:  # timed out, or the request was cancelled
                process.kill()
                await process.wait()
    if process.returncode == REJECTED:
        raise BadRequest(response.decode())
    if process.returncode != 0:
        what = "the cluster's state" if task == "forecast" else "the job"
        raise BadRequest(f"{what} takes more than {SECONDS} s or {MEMORY >> 30} GiB to read, which is the limit")
    return response


# --- worker tasks ----------------------------------------------------------------------------------------------------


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


def validate_job(document: object, settings: ServerSettings, *, explain: bool) -> responses.JobValidateResponse:
    """Validate a job's JSON, with the `config` blocks of built-in drivers."""
    checked = prepare(document, settings)
    if not checked.unreadable:
        checked = check_configs(document).added_to(checked)
    response: responses.JobValidateResponse = {
        "DriverConfigValidated": not checked.unreadable and knows_every_driver(document),
        "ValidationErrors": [str(fault) for fault in checked.faults] or None,
        "Error": checked.error,
        "Warnings": checked.warnings,
    }
    if explain:
        response["Problems"] = [
            {"Message": one.message, "Path": one.path, "Hint": one.hint, "IsWarning": one.is_warning}
            for one in checked.problems
        ]
    return response


def _validate(request: ValidateRequest) -> responses.JobValidateResponse:
    return validate_job(unpack(request.document, Any), request.settings, explain=request.explain)


def _forecast(data: bytes) -> Record:
    from orch.server.api.forecast_task import ForecastTask, run_forecast  # the scheduler takes long to import

    return run_forecast(unpack(data, ForecastTask))


def _main(task: str, niceness: str = str(NICENESS)) -> int:
    if sys.platform != "win32":
        import resource

        os.nice(int(niceness))
        resource.setrlimit(resource.RLIMIT_CPU, (SECONDS, SECONDS))
        if LINUX:  # macOS rejects a limit below the address space that its shared libraries reserve
            resource.setrlimit(resource.RLIMIT_AS, (MEMORY, MEMORY))
    data = sys.stdin.buffer.read()
    tasks: Mapping[str, Callable[[], Any]] = {
        "parse": lambda: parse(unpack(data, ParseRequest)),
        "validate": lambda: _validate(unpack(data, ValidateRequest)),
        "forecast": lambda: _forecast(data),
    }
    try:
        response, code = msgspec.json.encode(tasks[task]()), 0
    except OrchError as error:
        response, code = str(error).encode("utf-8", "replace"), REJECTED
    sys.stdout.buffer.write(response)
    return code


if __name__ == "__main__":
    sys.exit(_main(*sys.argv[1:]))
