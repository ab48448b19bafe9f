"""The leader's side of a user's write: lock, decide, propose, and record the response."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from typing import final

from msgspec.structs import replace

from orch.common.protocols.messages import Ask
from orch.core.operations import Context
from orch.core.operations.stored import recorded_response
from orch.model.command_base import IdempotencyRecord
from orch.model.encoding.codec import together
from orch.model.errors import NoLeader, UserError
from orch.model.method import Packed
from orch.server import large_writes
from orch.server.consensus.replica import Replica
from orch.server.leader.check_and_set import settle
from orch.server.leader.keyed_lock import KeyedLock


@final
class Writes:
    """Executes the operations of `core/operations/`. The locks outlive a term, because a write in flight may too."""

    def __init__(self, context: Callable[[], Context]) -> None:
        self._context = context
        self._locks = KeyedLock()

    async def decide(self, message: Ask, replica: Replica) -> Packed:
        """Decide on the current state and write the result. A repeated request gets its recorded response."""
        request = await large_writes.request_of(message)
        subject = request.subject()
        async with self._locks.take(subject) if any(subject) else nullcontext():
            if (known := replica.store.snapshot().receipt(message.request_id)) is not None:
                return Packed(recorded_response(known))
            context = await large_writes.with_checked_job(
                request, replica.store.snapshot(), self._context(), message.validated
            )
            await settle(replica, request.guarded_object())
            commands, respond = request.execute(replica.store.snapshot(), context)
            if not commands:
                return Packed(request.pack_response(respond(replica.store.snapshot().index)))
            await large_writes.encode_ahead(request, commands)
            if (leadership := replica.core.member.leadership) is not None and leadership.successor:
                raise NoLeader  # leadership is being transferred, so the request is retried with the next leader
            response = request.pack_response(respond(replica.next_index))
            record = IdempotencyRecord(request_id=message.request_id, answer=response) if message.request_id else None
            command = together(commands, replica.store.snapshot().level)
            try:
                await replica.propose(replace(command, receipt=record))
            except UserError:
                # The state rejects the duplicate of a restore, whose first copy has used up the upload.
                if replica.store.snapshot().receipt(message.request_id) is None:
                    raise
            # this write's record, or a concurrent duplicate's if the request was in flight twice
            written = replica.store.snapshot().receipt(message.request_id)
            return Packed(response if written is None else recorded_response(written))
