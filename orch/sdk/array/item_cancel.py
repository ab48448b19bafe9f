"""Cancels items of an array or calls of a map, by giving them a failed outcome. A call's first outcome is final."""

from __future__ import annotations

import functools
import itertools
import json
import math
import operator
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any

import msgspec

from orch.common.run_data.packing import unpack
from orch.common.run_data.transfer import read_manifest
from orch.model import responses
from orch.model.errors import BadRequest, Forbidden, NotFound
from orch.model.runs.calls import MAX_BATCH, MAX_ITEMS, MAX_RANGES, CancelledItems, Exchange, Outcome, cancelled_item
from orch.model.runs.run_json import calls_of, run_of
from orch.sdk.client.sync_client import Client
from orch.sdk.function.results import OutcomeReader
from orch.sdk.launch.retries import RETRY_SECONDS, patiently
from orch.sdk.launch.settings.array_items import parse_range
from orch.sdk.launch.transfers import open_store
from orch.task.calls import heads
from orch.task.entry import PLAN


def cancel(client: Client, job: responses.Job, items: int | str | Iterable[int]) -> list[int]:
    """Returns the indexes of those items that had not finished. Raises: TypeError, OrchError."""
    wanted = _ranges(items)
    is_array = "Array" in run_of(job)
    if not is_array and calls_of(job) in (None, 1):
        raise BadRequest(f"job {job['ID']!r} is neither an array nor a map of several calls: stop the job instead")
    present = _array_ranges(client, job) if is_array else [range(_call_count(client, job))]
    located = []
    for indexes in wanted:
        parts = list(locate(indexes, present))
        if sum(part.count for part in parts) < len(indexes):
            unknown = next(index for index in indexes if not any(index in known for known in present))
            raise BadRequest(f"job {job['ID']!r} has no item {unknown}, so nothing was cancelled")
        located += parts
    if is_array:
        with suppress(NotFound):  # the servers take no ranges before an upgrade is finalized
            return sorted(_cancel_ranges(client, job, located))
    return sorted(_cancel_each(client, job, located, is_array=is_array))


def locate(wanted: range, present: Iterable[range]) -> Iterator[CancelledItems]:
    """The wanted indexes among a job's ranges, whose items are the calls from 0 on. No range is walked."""
    first_call = 0
    for known in present:
        inside = wanted[bisect_left(wanted, known.start) : bisect_left(wanted, known.stop)]
        period = known.step // math.gcd(known.step, wanted.step)
        first = next((at for at, index in enumerate(inside[:period]) if index in known), None)
        if first is not None:
            common = inside[first::period]
            yield CancelledItems(
                call=first_call + known.index(common.start),
                count=len(common),
                step=common.step // known.step,
                index=common.start,
                index_step=common.step,
            )
        first_call += len(known)


def _put(client: Client, job: responses.Job, path: str, body: object) -> Any:
    request = functools.partial(client.put, path, msgspec.to_builtins(body), job=job["ID"], namespace=job["Namespace"])
    return patiently(request).data


def _cancel_ranges(client: Client, job: responses.Job, located: Sequence[CancelledItems]) -> list[int]:
    indexes: list[int] = []
    for batch in itertools.batched(located, MAX_RANGES, strict=False):
        has_more = True
        while has_more:
            cancelled = msgspec.convert(_put(client, job, "/v1/calls/cancel-ranges", batch) or [], list[CancelledItems])
            indexes += itertools.chain.from_iterable(items.indexes for items in cancelled)
            has_more = len(cancelled) == MAX_RANGES
    return indexes


def _cancel_each(
    client: Client, job: responses.Job, located: Sequence[CancelledItems], *, is_array: bool
) -> Iterable[int]:
    by_call = {call: index for items in located for call, index in zip(items.calls, items.indexes, strict=True)}

    def outcome(call: int) -> Outcome:
        if is_array:
            return cancelled_item(call, by_call[call])
        return Outcome(call=call, head=heads.inline(f"{heads.CANCELLED}\n".encode()))

    for batch in itertools.batched(list(by_call), MAX_BATCH, strict=False):
        for call in (
            _put(client, job, "/v1/calls/cancel", Exchange(outcomes=tuple(map(outcome, batch))))["Finished"] or ()
        ):
            del by_call[call]
    return by_call.values()


def _call_count(client: Client, job: responses.Job) -> int:
    if function := run_of(job).get("Function"):
        return function["Calls"]
    return patiently(OutcomeReader(client, job["Namespace"], job["ID"], math.inf).counts).total


def _ranges(items: int | str | Iterable[int]) -> Sequence[range]:
    if isinstance(items, str):
        parsed = parse_range(items)
        if parsed.max_parallel is not None:
            raise BadRequest(f"invalid items {items!r:.80}: write indexes and ranges without a %")
        return parsed.ranges
    if isinstance(items, range):
        return [items[:: 1 if items.step > 0 else -1][: MAX_ITEMS + 1]]
    indexes = set(itertools.islice(items, MAX_ITEMS + 1)) if isinstance(items, Iterable) else {items}
    if not all(hasattr(index, "__index__") for index in indexes):
        raise TypeError(f'items is an index, a list of indexes, or a text such as "3,10-20", not {items!r:.60}')
    ranges: list[range] = []
    for index in sorted(map(operator.index, indexes)):
        start = ranges.pop().start if ranges and ranges[-1].stop == index else index
        ranges.append(range(start, index + 1))
    return ranges


def _array_ranges(client: Client, job: responses.Job) -> list[range]:
    """In the order of the call log, from the plan in the array's upload."""
    with open_store(client, (job["Namespace"], job["ID"]), RETRY_SECONDS) as remote:
        if (upload := remote.describe().input) is None:
            raise Forbidden(f"cancelling items needs the capability read-fs in namespace {job['Namespace']}")
        entries = read_manifest(remote, upload).below([f"local/{PLAN}".encode()])
        plan = json.loads(b"".join(part for _, parts in unpack(remote, entries) for part in parts))
    return list(itertools.starmap(range, plan["array"]["ranges"]))
