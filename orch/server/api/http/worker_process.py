"""Runs CPU-heavy requests in a separate process, one at a time and with resource limits.

A server has one interpreter, in which only one thread runs at a time. Parsing a job file of a megabyte takes seconds;
in another process, that hardly delays other requests. `worker_main.py` is that process.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from pathlib import Path
from typing import Final

import orch
from orch.common.limits.turns import Turns
from orch.common.platform import WINDOWS, processes
from orch.model.encoding.codec import pack
from orch.model.errors import BadRequest
from orch.model.record import Record
from orch.model.tenants.shares import (
    NO_NAMESPACE,
)
from orch.server.api.http.worker_main import MEMORY, REJECTED, SECONDS

NICENESS: Final = 10
"""The worker's nice increment, so that other processes get the CPU first."""

_job_files: Final = Turns(1)


async def run_in_worker(task: str, request: Record, namespace: str = NO_NAMESPACE) -> bytes:
    """Run the work in another process, and return its result. Forecasts take their own turns.

    Raises: BadRequest with the worker's error, or when the work exceeds its limits.
    """
    package = Path(orch.__file__).parents[1]
    async with contextlib.nullcontext() if task == "forecast" else _job_files.turn(namespace):
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-s", "-P", "-m", "orch.server.api.http.worker_main", task, str(NICENESS)),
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
