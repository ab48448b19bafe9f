"""Adds calls to the job of a pool, and withdraws them."""

from __future__ import annotations

import base64
import functools
import itertools
import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final, NamedTuple

from orch.model.errors import NotFound, OrchError, UserError
from orch.model.run_data.names import PART_BYTES, argument_part
from orch.model.runs.calls import INLINE_ARGUMENT_BYTES, MAX_BATCH
from orch.sdk.client import api
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch.functions.argument_parts import LargeArguments, Part, cut
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.transfers import Meter, retrying
from orch.task.calls import heads

STARTS: Final = 3
"""A new job rejects its first call only if it is stopped at once, or if that call comes very late."""
NO_START: Final = "each new worker was stopped before it got the call: see `orch ls`, and submit again"
HEAD_BYTES: Final = 80
"""What a head and its place in the request add to a call's arguments."""


class Added(NamedTuple):
    """The response to a submission."""

    positions: range = range(0)
    """Empty if the job takes no more calls."""
    page: object = None
    """The response to the submission's read, if there is one."""


def batch_length(sizes: Iterable[int]) -> int:
    """How many of the calls with these arguments fit into one submission. A large call has a submission to itself."""
    totals = itertools.accumulate(size + HEAD_BYTES for size in sizes)
    return max(sum(1 for _ in itertools.takewhile(lambda total: total <= INLINE_ARGUMENT_BYTES, totals)), 1)


def add_calls(
    job: JobHandle,
    calls: Sequence[bytes | LargeArguments],
    deadline: float | None = None,
    read: Mapping[str, str] | None = None,
    shared: Mapping[Part, str] | None = None,
) -> Added:
    """Store the first of these calls. Raises: OrchError.

    `calls` are pickled arguments, within `batch_length`. `deadline` is that of `patiently`. With the parameters of a
    `read`, the same request also waits for outcomes. `shared` names the blobs that already have parts of a large call.
    """
    key = secrets.token_hex(16)
    if len(calls[0]) <= INLINE_ARGUMENT_BYTES:
        return _send(job, key, [heads.inline(call) for call in calls if isinstance(call, bytes)], deadline, read)
    try:
        head = _store(job, key, calls[0], shared or {}, deadline)
    except NotFound:  # the job was garbage-collected
        return Added()
    except UserError, KeyboardInterrupt:
        discard(job, key)
        raise
    added = _send(job, key, [head], deadline, read)
    if not added.positions:
        discard(job, key)
    return added


def withdraw_calls(job: JobHandle, positions: Iterable[int]) -> Iterator[int]:
    """Cancel the calls that no worker has claimed, and yield their positions. Raises: OrchError."""
    for batch in itertools.batched(positions, MAX_BATCH, strict=False):
        request = functools.partial(
            job.client.put, "/v1/calls/withdraw", {"Calls": batch}, job=job.id, namespace=job.namespace
        )
        yield from patiently(request).data["Calls"]


def put_blobs(job: JobHandle, blobs: Mapping[str, bytes | memoryview], deadline: float | None) -> None:
    """Store parts of arguments by their blobs' names, and show the progress. Raises: OrchError."""
    from orch.sdk.launch.blobs import BlobWriter  # slow, and small calls do without

    with (
        retrying(lambda: deadline) as retry,
        BlobWriter(job.client, job.namespace, job.id, retry) as writer,
        Meter("Uploading", sum(map(len, blobs.values()))) as meter,
    ):
        writer.write(blobs, meter.advance)


def discard(job: JobHandle, key: str) -> None:
    """Delete arguments that no accepted call needs, since other calls may need their space."""
    with suppress(OrchError):  # they end with the job
        api.delete_blobs(job=job.id, namespace=job.namespace, call_key=key).send(job.client)


def _send(
    job: JobHandle, key: str, calls: Sequence[bytes], deadline: float | None, read: Mapping[str, str] | None
) -> Added:
    first, *more = (base64.b64encode(head).decode() for head in calls)
    submission = {"Key": key, "Arguments": first, "MoreArguments": more}
    params = {"job": job.id, "namespace": job.namespace, **(read or {})}
    response = patiently(functools.partial(job.client.put, "/v1/calls/submit", submission, **params), deadline).data
    if response["Call"] is None:
        return Added()
    count = response.get("Count", 1)  # release 0.6.0 takes one call
    return Added(range(response["Call"], response["Call"] + count), response.get("Page"))


def _store(
    job: JobHandle, key: str, arguments: bytes | LargeArguments, shared: Mapping[Part, str], deadline: float | None
) -> bytes:
    """Upload large arguments as blobs of the job, and return the head that names the blobs."""
    if isinstance(arguments, bytes):
        arguments = LargeArguments(cut(arguments))
    own = [part for part in dict.fromkeys(arguments.parts) if part not in shared]
    names = {**shared, **{part: argument_part(key, number) for number, part in enumerate(own)}}
    make_head = functools.partial(heads.in_parts, [(names[part], part.data) for part in arguments.parts])
    with ThreadPoolExecutor(1, "orch-checksum") as pool:
        # The upload waits for the servers' disks, which leaves time for the checksum of large arguments.
        head = pool.submit(make_head).result if len(arguments) > PART_BYTES else make_head
        put_blobs(job, {names[part]: part.data for part in own}, deadline)
        return head()
