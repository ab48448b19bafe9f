"""Sends the calls of functions with `keep_warm` to this program's kept workers, and starts a worker when none fits."""

from __future__ import annotations

import base64
import functools
import secrets
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from orch.model.errors import Forbidden, NotFound, OrchError, Unavailable, UserError
from orch.model.run_data.names import PART_BYTES, argument_part
from orch.model.runs.calls import INLINE_ARGUMENT_BYTES
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker.kept_call import KeptCall
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.transfers import Meter
from orch.task.calls import heads

STARTS: Final = 3
"""A new job rejects its first call only if it is stopped at once, or if that call comes very late."""
MAX_REMEMBERED: Final = 1000
"""A forgotten worker leaves by itself. A function whose global changes for each call would grow the table forever."""

_jobs: Final[dict[str, JobHandle]] = {}
"""By fingerprint, oldest first."""
_starting: Final = threading.Lock()


def submit(client: Client, arguments: bytes, identify: Callable[[], str], start: Callable[[], JobHandle]) -> KeptCall:
    """Add a call to the job whose fingerprint `identify` returns. `start` registers such a job. Raises: OrchError."""
    fingerprint = identify()
    job = _jobs.get(fingerprint)
    position = None
    if job is not None:
        with suppress(
            Forbidden
        ):  # another token has scaled or retried the job, which now takes only that token's calls
            position = _add_call(job, arguments)
    starts = 0
    while job is None or position is None:
        if starts == STARTS:
            raise Unavailable("each new worker was stopped before it got the call: see `orch ls`, and submit again")
        starts += 1
        with _starting:  # threads that submit at once share one worker
            newest = _jobs.get(fingerprint)
            if newest is None or newest is job:
                newest = start()
                _remember(fingerprint, newest, is_unchanged=identify() == fingerprint)
        job = newest
        position = _add_call(job, arguments)
    return KeptCall(job.client, job.id, job.namespace, job.eval_id, position=position)


def _remember(fingerprint: str, job: JobHandle, *, is_unchanged: bool) -> None:
    """If a file has changed during the upload, the job's content is unknown, and no later call may go there."""
    _jobs.pop(fingerprint, None)
    if is_unchanged:
        _jobs[fingerprint] = job
    if len(_jobs) > MAX_REMEMBERED:
        del _jobs[next(iter(_jobs))]


def _add_call(job: JobHandle, arguments: bytes) -> int | None:
    """The call's position in the job; None if the job takes no more calls."""
    key = secrets.token_hex(16)
    if len(arguments) <= INLINE_ARGUMENT_BYTES:
        return _send(job, key, heads.inline(arguments))
    try:
        head = _store(job, key, arguments)
    except NotFound:  # the job was garbage-collected
        return None
    except (UserError, KeyboardInterrupt):
        _discard(job, key)
        raise
    position = _send(job, key, head)
    if position is None:
        _discard(job, key)
    return position


def _discard(job: JobHandle, key: str) -> None:
    """Delete the arguments of a call that the job has not accepted, since other calls may need their space."""
    with suppress(OrchError):  # they end with the job
        api.delete_blobs(job=job.id, namespace=job.namespace, call_key=key).send(job.client)


def _send(job: JobHandle, key: str, head: bytes) -> int | None:
    submission = {"Key": key, "Arguments": base64.b64encode(head).decode()}
    request = functools.partial(job.client.put, "/v1/calls/submit", submission, job=job.id, namespace=job.namespace)
    position: int | None = patiently(request).data["Call"]
    return position


def _store(job: JobHandle, key: str, arguments: bytes) -> bytes:
    """Upload large arguments as blobs of the job, and return the head that names the blobs."""
    names = []
    with Meter("Uploading", len(arguments)) as meter:
        for number, start in enumerate(range(0, len(arguments), PART_BYTES)):
            part = arguments[start : start + PART_BYTES]
            name = argument_part(key, number)
            request = api.put_blob(name, part, job=job.id, namespace=job.namespace)
            patiently(functools.partial(request.send, job.client))
            names.append(name)
            meter.advance(len(part))
    return heads.stored(arguments, " ".join(names))
