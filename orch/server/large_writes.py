"""The slow steps of a write that concerns a large job, done on a thread so that the leader's loop stays free."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import Any, Final

import msgspec

from orch.common.protocols.messages import Ask
from orch.core.operations import Context
from orch.core.operations.base import Operation, operation_type
from orch.core.operations.jobs import RegisterJob, check_large
from orch.core.operations.scaling import ScaleJob
from orch.core.operations.versions import RevertJob, check_version
from orch.core.operations.weight import is_heavy, is_large
from orch.core.state.snapshot import Snapshot
from orch.model.command import JobRegister
from orch.model.command_base import Command
from orch.model.encoding.codec import pack, unpack, unpack_in_pieces
from orch.server.job_intake import checked_job

MANY_BYTES: Final = 256 << 10


async def request_of(message: Ask) -> Operation[Any]:
    """The decoded request. Raises: NotFound for an unknown operation."""
    kind = operation_type(message.operation)
    if len(message.arguments) < MANY_BYTES:
        return unpack(message.arguments, kind)
    return await asyncio.to_thread(_decode_in_pieces, message.arguments, kind)


def _decode_in_pieces(arguments: bytes, kind: type[Operation[Any]]) -> Operation[Any]:
    request: Operation[Any] = msgspec.convert(unpack_in_pieces(arguments), kind)
    return request


async def with_checked_job(request: Operation[Any], state: Snapshot, context: Context, validated: bytes) -> Context:
    """The context with the validation of the operation's job, if that job is large or a follower has `validated` it."""
    if isinstance(request, RegisterJob) and validated:
        return replace(context, checked=checked_job(validated, request.job, context.job_settings(state)))
    if isinstance(request, RegisterJob) and is_heavy(request.job):
        check = partial(check_large, request.job)
    elif isinstance(request, RevertJob) and (old := request.target(state)) is not None and is_large(old):
        check = partial(check_version, old)
    else:
        return context
    stored = state.job(request.namespace, request.job_id)
    checked = await asyncio.to_thread(check, context.job_settings(state))
    is_same = stored is not None and await asyncio.to_thread(stored.asks_same, checked.prepared.job)
    return replace(context, checked=checked._replace(stored=stored, is_same=is_same))


async def encode_ahead(request: Operation[Any], commands: Iterable[Command]) -> None:
    """Fill the codec's cache for a large job whose groups the operation has changed."""
    for command in commands if isinstance(request, RevertJob | ScaleJob) else ():
        if isinstance(command, JobRegister) and is_large(command.job):
            await asyncio.to_thread(pack, command.job)
