"""Groups the failed calls of a function run. A server keeps its place in the call log between two requests."""

from __future__ import annotations

import asyncio
import re
import time
from typing import Final, final

from msgspec.structs import replace

from orch.common.protocols import to_server
from orch.common.protocols.messages import CallRequest
from orch.model.jobs.job import Job
from orch.model.runs.calls import CancelledItems, Outcome, OutcomePage
from orch.model.runs.kinds import call_count, is_array, round_of
from orch.model.runs.summary import Calls, FailureGroup
from orch.server.api.http.callers import rest
from orch.server.api.runs.recent import Recent
from orch.server.api.runs.text import lines_of
from orch.server.server import Server
from orch.task.exception_report import bounded

MAX_SHOWN: Final = 20
MAX_GROUPS: Final = 200
MAX_SAMPLE_CALLS: Final = 10
MAX_OTHER_EXCEPTIONS: Final = 3
TRACEBACK_BYTES: Final = 16 << 10
"""Only the end of a traceback is kept."""
READ_SECONDS: Final = 2.0
"""How long one request reads the call log."""
TOO_LARGE: Final = "The traceback is too large for a summary: read it with results()"
_NUMBER: Final = re.compile(r"\b0x[0-9a-f]+|\d+(?:\.\d+)?(?:e[+-]?\d+)?")


@final
class FailureGroups:
    """The failed calls so far. Calls beyond `MAX_GROUPS` kinds of failure are only counted."""

    def __init__(self) -> None:
        self._calls: set[int] = set()
        self._ranges: set[CancelledItems] = set()
        self._further_items = 0
        """Of those ranges, beyond the samples in `_calls`."""
        self._groups: dict[str, FailureGroup] = {}

    @property
    def count(self) -> int:
        return len(self._calls) + self._further_items

    def add_cancelled(self, items: CancelledItems) -> None:
        """A range may come again. Its first items are the samples, and the last sample stands for the rest."""
        if items in self._ranges:
            return
        self._ranges.add(items)
        *samples, last = items.part(0, MAX_SAMPLE_CALLS).outcomes()
        for outcome in samples:
            self.add(outcome)
        self.add(last, count=items.count - len(samples))

    def add(self, outcome: Outcome, *, count: int = 1) -> None:
        """An outcome may come again. That of a gang's attempt is provisional, and does not count."""
        if not outcome.is_error or outcome.attempt or outcome.call in self._calls:
            return
        self._calls.add(outcome.call)
        self._further_items += count - 1
        data = outcome.head.partition(b"\n")[2][-TRACEBACK_BYTES:]
        # Without an exception, as after a timeout, the worker ends the error with its reason.
        exception = bounded(outcome.exception) or (lines_of(data) or [TOO_LARGE])[-1]
        kind, colon, message = exception.partition(":")
        key = kind + colon + _NUMBER.sub("0", message)
        number = outcome.call if outcome.item_index is None else outcome.item_index
        if key in self._groups:
            self._groups[key] = _joined(self._groups[key], number, exception, count)
        elif len(self._groups) < MAX_GROUPS:
            self._groups[key] = FailureGroup(
                count=count,
                calls=(number,),
                example_call=number,
                exception=exception,
                traceback=data.decode(errors="replace").rstrip() or TOO_LARGE,
            )

    def largest(self) -> tuple[FailureGroup, ...]:
        return tuple(sorted(self._groups.values(), key=lambda group: (-group.count, group.calls))[:MAX_SHOWN])


def _joined(group: FailureGroup, call: int, exception: str, count: int) -> FailureGroup:
    others = group.other_exceptions
    if exception not in (group.exception, *others):
        others = (*others, exception)[:MAX_OTHER_EXCEPTIONS]
    calls = tuple(sorted((*group.calls, call))[:MAX_SAMPLE_CALLS])
    return replace(group, count=group.count + count, calls=calls, other_exceptions=others)


@final
class _Reader:
    def __init__(self) -> None:
        self.groups = FailureGroups()
        self.cursor = ""
        self.lock = asyncio.Lock()


class _Readers(Recent[tuple[str, str, int, int], _Reader]):
    """A cache of the readers of failed calls, by namespace, job ID, create index and round."""


async def _add(page: OutcomePage, *, into: FailureGroups) -> None:
    for items in page.cancelled:
        into.add_cancelled(items)
        await rest()
    for outcome in page.outcomes:
        if outcome.is_error:
            into.add(outcome)
            await rest()


def _calls(job: Job, page: OutcomePage, groups: FailureGroups, *, is_reading: bool = False) -> Calls | None:
    if not page.is_logged:
        return None
    return Calls(
        total=page.total or call_count(job) or 0,
        succeeded=page.succeeded,
        failed=page.failed,
        groups=groups.largest(),
        is_reading=is_reading,
        are_items=is_array(job),
    )


async def collected_calls(job: Job, page: OutcomePage) -> Calls | None:
    """From the page that history has kept."""
    groups = FailureGroups()
    await _add(page, into=groups)
    return _calls(job, page, groups)


async def current_calls(server: Server, job: Job) -> Calls | None:
    """None before a worker has reported. Raises: OrchError."""

    async def read(*, counts_only: bool) -> OutcomePage:
        request = CallRequest(
            job=(job.namespace, job.id), cursor=reader.cursor, counts_only=counts_only, takes_ranges=True
        )
        return await server.call_logs.ask(to_server.READ_OUTCOMES, request)

    readers = server.api_state.of(_Readers)
    key = (job.namespace, job.id, job.create_index, round_of(job))
    reader = readers.setdefault(key, _Reader())
    deadline = time.monotonic() + READ_SECONDS
    async with reader.lock:
        page = await read(counts_only=True)
        while page.has_more and reader.groups.count < page.failed:
            if time.monotonic() > deadline:
                return _calls(job, page, reader.groups, is_reading=True)
            page = await read(counts_only=False)
            await _add(page, into=reader.groups)
            reader.cursor = page.cursor
        return _calls(job, page, reader.groups)
