"""Sends the calls of a function with `keep_warm` to its worker, and replaces a worker that no longer fits."""

from __future__ import annotations

import base64
import functools
import logging
import secrets
import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, final

from orch.model.errors import Forbidden, NotFound, OrchError, Unavailable, UserError
from orch.model.run_data.names import PART_BYTES, argument_part
from orch.model.runs.calls import INLINE_ARGUMENT_BYTES
from orch.sdk.client import api
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker.kept_call import KeptCall
from orch.sdk.kept_worker.leases import Lease
from orch.sdk.launch.functions.bindings import FIRST_PREFIX, Binding, NeedsWorker, WorkerBindings
from orch.sdk.launch.functions.bundle import ArgumentUses, pickled_with_parts
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.transfers import Meter
from orch.task.calls import heads

log: Final = logging.getLogger("orch.sdk")

STARTS: Final = 3
"""A new job rejects its first call only if it is stopped at once, or if that call comes very late."""
MAX_REMEMBERED: Final = 1000

_started: Final[deque[str]] = deque(maxlen=MAX_REMEMBERED)
"""The fingerprints of this program's newest workers. They only decide whether a new worker is announced."""


@dataclass
class _Job:
    """A worker's job, and what the worker has. The fingerprint is empty if that is unknown."""

    lease: Lease
    fingerprint: str
    bindings: WorkerBindings


@final
class KeptWorker:
    """The worker of one function, which is one job at a time."""

    def __init__(self) -> None:
        self.argument_uses = ArgumentUses()
        self._job: _Job | None = None
        self._lock = threading.Lock()  # threads that submit at once share one job

    def submit(
        self,
        name: str,
        arguments: bytes,
        bindings: Sequence[Binding],
        identify: Callable[[], str],
        start: Callable[[], JobHandle],
    ) -> KeptCall:
        """Add a call of the function `name`. `identify` gives the fingerprint, and `start` registers a job for it.

        Raises: OrchError.
        """
        fingerprint = identify()
        ended = None
        while True:
            with self._lock:
                job = self._job
                reason = self._reason_to_start(fingerprint, bindings, ended)
                if job is None or reason:
                    if reason:
                        log.warning("%s starts a new worker, without the state of earlier calls: %s", name, reason)
                    return self._start(arguments, bindings, fingerprint, identify, start)
                prefix = job.bindings.prefix
            # If another token has scaled or retried the job, the job takes only that token's calls.
            with suppress(Forbidden):
                if call := _submit(job.lease.job, prefix + arguments):
                    return call
            ended = job

    def _reason_to_start(self, fingerprint: str, bindings: Sequence[Binding], ended: _Job | None) -> str:
        """Why an earlier worker cannot make the call; empty if the worker can, or if there was none."""
        job = self._job
        if job is None:
            return "the earlier worker belongs to another function object" if fingerprint in _started else ""
        if job is ended:
            return f"the worker of job {job.lease.job.id} has left, or takes no more calls"
        if job.fingerprint != fingerprint:
            return "its code, a global, an uploaded file or an input has changed"
        try:
            job.bindings.update(bindings, pickled_with_parts)
        except NeedsWorker as variable:
            return f"{variable} was set again"
        return ""

    def _start(
        self,
        arguments: bytes,
        bindings: Sequence[Binding],
        fingerprint: str,
        identify: Callable[[], str],
        start: Callable[[], JobHandle],
    ) -> KeptCall:
        """Replace the job. The lock is held until the new job has the call, so no other thread replaces it first."""
        for _ in range(STARTS):
            if self._job is not None:
                self._job.lease.end()  # the new worker may need the old worker's GPU
            job = self._job = _Job(Lease(start()), "", WorkerBindings(bindings))
            if identify() == fingerprint:  # or else a file has changed during the upload
                job.fingerprint = fingerprint
                _started.append(fingerprint)
            if call := _submit(job.lease.job, FIRST_PREFIX + arguments):
                return call
        raise Unavailable("each new worker was stopped before it got the call: see `orch ls`, and submit again")


def _submit(job: JobHandle, arguments: bytes) -> KeptCall | None:
    position = _add_call(job, arguments)
    return None if position is None else KeptCall(job.client, job.id, job.namespace, job.eval_id, position=position)


def _add_call(job: JobHandle, arguments: bytes) -> int | None:
    """The call's position in the job; None if the job takes no more calls."""
    key = secrets.token_hex(16)
    if len(arguments) <= INLINE_ARGUMENT_BYTES:
        return _send(job, key, heads.inline(arguments))
    try:
        head = _store(job, key, arguments)
    except NotFound:  # the job was garbage-collected
        return None
    except UserError, KeyboardInterrupt:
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
