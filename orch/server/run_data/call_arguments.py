"""The leader reads the arguments of a pool's open calls, and deletes those of its finished calls."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final, final

from orch.core.run_data.call_blobs import arguments_name, heads_in
from orch.core.run_data.rules import MAX_DELETIONS
from orch.core.state.run_data import stored
from orch.model.encoding.codec import unpack
from orch.model.errors import OrchError
from orch.model.run_data.names import ARGUMENTS_PREFIX
from orch.model.run_data.stored import DataRecord, DataSweep, Owner, RecordKey
from orch.model.runs.calls import Accepted, LogEntry
from orch.server.consensus.replica import Replica
from orch.server.run_data.store import RunDataStore

BATCH_SECONDS: Final = 1.0
"""How long small arguments wait for their deletion, so that a loop of calls shares one write."""
CACHED_SUBMISSIONS: Final = 8
"""The workers share the calls of a submission, and claim the submissions in order."""


@final
class CallArguments:
    """Of one job. `is_current` tells whether the log that has the outcomes is still that of the cluster's leader."""

    def __init__(self, replica: Replica, store: RunDataStore, owner: Owner, is_current: Callable[[], bool]) -> None:
        self._replica = replica
        self._store = store
        self._owner = owner
        self._is_current = is_current
        self._cached: dict[str, tuple[bytes, ...]] = {}
        self._unneeded: list[RecordKey] = []
        self._has_large = asyncio.Event()
        self._deleting: asyncio.Task[None] | None = None

    async def read(self, submission: Accepted, call: int) -> bytes:
        """The head of an open call's arguments. Empty if they have no record. Raises: OrchError."""
        heads = self._cached.get(submission.entry)
        if heads is None:
            heads = await self._heads(submission)
            self._cached[submission.entry] = heads
            if len(self._cached) > CACHED_SUBMISSIONS:
                del self._cached[next(iter(self._cached))]
        return heads[call - submission.first_call] if heads else b""

    async def _heads(self, submission: Accepted) -> tuple[bytes, ...]:
        if (blob := await self._store.read(self._owner, arguments_name(submission.entry))) is not None:
            return heads_in(blob, submission.count)
        data = await self._store.read(self._owner, submission.entry)
        whole = None if data is None else unpack(data, LogEntry).submission  # an entry that is stored whole
        return (whole.arguments,) if whole and whole.arguments else ()

    def free(self, calls: Iterable[Accepted]) -> None:
        """Delete the arguments of calls whose outcomes are durable. A new leader deletes what this leader leaves."""
        for record in itertools.chain.from_iterable(map(self._records_of, calls)):
            self._unneeded.append(record.key)
            if record.name.startswith(ARGUMENTS_PREFIX):
                self._has_large.set()  # the next call may need the namespace's quota
        if self._unneeded and (self._deleting is None or self._deleting.done()):
            self._deleting = self._store.spawn(self._delete())

    def are_stored(self, submission: Accepted) -> bool:
        """Whether any of the submission's arguments have a blob of their own."""
        return any(self._records_of(submission))

    def _records_of(self, call: Accepted) -> Iterator[DataRecord]:
        if (head := self._store.record(self._owner, arguments_name(call.entry))) is not None:
            yield head
        yield from stored.argument_parts(self._replica.store.snapshot(), self._owner, call.key)

    async def _delete(self) -> None:
        while self._unneeded:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._has_large.wait(), BATCH_SECONDS)
            self._has_large.clear()
            if not self._is_current():
                return
            batch = tuple(self._unneeded[:MAX_DELETIONS])
            with suppress(OrchError):  # the next turn tries again
                await self._replica.propose(DataSweep(decided_index=self._replica.store.index, records=batch))
                del self._unneeded[: len(batch)]
