"""The slow steps of a write that concerns a large job, done on a thread so that the leader's loop stays free."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any, Final

from orch.actors.messages import Ask
from orch.model.codec import pack, unpack, unpack_in_pieces
from orch.model.command import Command, JobRegister
from orch.model.job import Job
from orch.requests import Context
from orch.requests.jobs import CheckedJob, Comparison, check_large, server_settings
from orch.requests.versions import check_version
from orch.requests.weight import is_heavy, is_large
from orch.state.snapshot import Snapshot

MANY_BYTES: Final = 256 << 10


async def arguments_of(request: Ask) -> dict[str, Any]:
    """The decoded arguments."""
    if len(request.arguments) < MANY_BYTES:
        return unpack(request.arguments, dict[str, Any])
    decoded: dict[str, Any] = await asyncio.to_thread(unpack_in_pieces, request.arguments)
    return decoded


async def validated(operation: str, arguments: dict[str, Any], state: Snapshot, context: Context) -> dict[str, Any]:
    """The arguments with the validation of the large job that the operation stores, if there is such a job."""
    if operation == "job.register" and is_heavy(arguments["Job"]):
        settings = server_settings(state, context)
        stored = state.job(arguments.get("Namespace", ""), arguments.get("JobID", ""))
        checked = await asyncio.to_thread(check_large, arguments["Job"], settings)
        return {**arguments, "Job": checked, "Comparison": await _compared(stored, checked)}
    if operation == "job.revert":
        old = state.job_version(arguments["Namespace"], arguments["JobID"], arguments.get("JobVersion") or 0)
        if old is not None and is_large(old):
            settings = server_settings(state, context)
            stored = state.job(old.namespace, old.id)
            checked = await asyncio.to_thread(check_version, old, settings)
            return {**arguments, "Checked": checked, "Comparison": await _compared(stored, checked)}
    return arguments


async def _compared(stored: Job | None, checked: CheckedJob) -> Comparison | None:
    job = checked.prepared.job
    return None if stored is None else Comparison(stored, job, await asyncio.to_thread(stored.asks_same, job))


async def encode_ahead(operation: str, commands: Iterable[Command]) -> None:
    """Fill the codec's cache for a large job whose groups the operation has changed."""
    for command in commands if operation in ("job.revert", "job.scale") else ():
        if isinstance(command, JobRegister) and is_large(command.job):
            await asyncio.to_thread(pack, command.job)
