"""Cancels items of an array or calls of a map, by giving them a failed outcome. A call's first outcome is final."""

from __future__ import annotations

import functools
import itertools
import json
import math
from collections.abc import Iterable
from typing import Final

import msgspec

from orch.common.run_data.packing import unpack
from orch.common.run_data.transfer import read_manifest
from orch.model import responses
from orch.model.errors import BadRequest, Forbidden
from orch.model.runs.calls import MAX_BATCH, MAX_ITEMS, Exchange, Outcome
from orch.model.runs.run_json import calls_of, run_of
from orch.sdk.client.sync_client import Client
from orch.sdk.function.results import OutcomeReader
from orch.sdk.launch.retries import RETRY_SECONDS, patiently
from orch.sdk.launch.settings.array_items import parse_range
from orch.sdk.launch.transfers import open_store
from orch.task.calls import heads
from orch.task.entry import PLAN
from orch.task.items.item_record import Head

CANCELLED: Final = 130
"""The exit code that a shell reports after Ctrl-C."""


def cancel(client: Client, job: responses.Job, items: int | str | Iterable[int]) -> list[int]:
    """Returns the indexes of those items that had not finished. Raises: TypeError, OrchError."""
    wanted = _indexes(items)
    is_array = "Array" in run_of(job)
    if not is_array and calls_of(job) in (None, 1):
        raise BadRequest(f"job {job['ID']!r} is neither an array nor a map of several calls: stop the job instead")
    indexes = _array_indexes(client, job) if is_array else range(_call_count(client, job))
    by_call = {call: index for call, index in enumerate(indexes) if index in wanted}
    if unknown := wanted.difference(by_call.values()):
        raise BadRequest(f"job {job['ID']!r} has no item {min(unknown)}, so nothing was cancelled")

    def outcome(call: int) -> Outcome:
        if is_array:
            return Outcome(call=call, head=Head(by_call[call], CANCELLED, error="cancelled").encode())
        return Outcome(call=call, head=heads.inline(b"the call was cancelled\n"))

    calls = list(by_call)
    for start in range(0, len(calls), MAX_BATCH):
        body = msgspec.to_builtins(Exchange(outcomes=tuple(map(outcome, calls[start : start + MAX_BATCH]))))
        request = functools.partial(client.put, "/v1/calls/cancel", body, job=job["ID"], namespace=job["Namespace"])
        for call in patiently(request).data["Finished"] or ():
            del by_call[call]
    return sorted(by_call.values())


def _call_count(client: Client, job: responses.Job) -> int:
    if function := run_of(job).get("Function"):
        return function["Calls"]
    return patiently(OutcomeReader(client, job["Namespace"], job["ID"], math.inf).counts).total


def _indexes(items: int | str | Iterable[int]) -> set[int]:
    if isinstance(items, str):
        parsed = parse_range(items)
        if parsed.max_parallel is not None:
            raise BadRequest(f"invalid items {items!r:.80}: write indexes and ranges without a %")
        return set(itertools.chain(*parsed.ranges))
    indexes = set(itertools.islice(items, MAX_ITEMS + 1)) if isinstance(items, Iterable) else {items}
    if not all(hasattr(index, "__index__") for index in indexes):
        raise TypeError(f'items is an index, a list of indexes, or a text such as "3,10-20", not {items!r:.60}')
    return indexes


def _array_indexes(client: Client, job: responses.Job) -> Iterable[int]:
    """In the order of the call log, from the plan in the array's upload."""
    with open_store(client, (job["Namespace"], job["ID"]), RETRY_SECONDS) as remote:
        if (upload := remote.describe().input) is None:
            raise Forbidden(f"cancelling items needs the capability read-fs in namespace {job['Namespace']}")
        entries = read_manifest(remote, upload).below([f"local/{PLAN}".encode()])
        plan = json.loads(b"".join(part for _, parts in unpack(remote, entries) for part in parts))
    return itertools.chain.from_iterable(itertools.starmap(range, plan["array"]["ranges"]))
