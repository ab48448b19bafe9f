"""Sends the calls of a function with `keep_warm` to its worker, and replaces a worker that no longer fits."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from orch.model.errors import Forbidden, Unavailable
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker.joint_reads import JointReads
from orch.sdk.kept_worker.joint_submissions import JointSubmissions
from orch.sdk.kept_worker.kept_call import KeptCall
from orch.sdk.kept_worker.leases import Lease
from orch.sdk.kept_worker.submissions import NO_START, STARTS
from orch.sdk.launch.functions.argument_parts import with_prefix
from orch.sdk.launch.functions.bindings import FIRST_PREFIX, Binding, NeedsWorker, WorkerBindings
from orch.sdk.launch.functions.bundle import ArgumentUses, pickled_with_parts
from orch.sdk.launch.functions.code_watch import CodeWatch
from orch.sdk.launch.functions.fingerprint import CodeDigest
from orch.sdk.launch.settings.run_options import RunOptions

log: Final = logging.getLogger("orch.sdk")

MAX_REMEMBERED: Final = 1000

_started: Final[deque[str]] = deque(maxlen=MAX_REMEMBERED)
"""The fingerprints of this program's newest workers. They only decide whether a new worker is announced."""


class KnownCode(NamedTuple):
    """A function's last bundle, without its content. It holds while `watch` sees no change, for calls within `uses`."""

    watch: CodeWatch
    uses: ArgumentUses
    run: RunOptions
    digest: CodeDigest
    fingerprint: str
    bindings: Sequence[Binding]


@dataclass
class _Job:
    """A worker's job, and what the worker has. The fingerprint is empty if that is unknown."""

    lease: Lease
    fingerprint: str
    bindings: WorkerBindings

    def __post_init__(self) -> None:
        self._submissions = JointSubmissions(self.lease.job)
        self._reads = JointReads()

    def submit(self, prefix: bytes, arguments: bytes | memoryview) -> KeptCall | None:
        """None if the job takes no more calls. Raises: OrchError."""
        job, position = self.lease.job, self._submissions.add(with_prefix(prefix, arguments))
        if position is None:
            return None
        call = KeptCall(job.client, job.id, job.namespace, job.eval_id, position=position)
        call._reads = self._reads
        return call


@final
class KeptWorker:
    """The worker of one function, which is one job at a time."""

    def __init__(self) -> None:
        self.argument_uses = ArgumentUses()
        self.known_code: KnownCode | None = None
        self._job: _Job | None = None
        self._lock = threading.Lock()  # threads that submit at once share one job

    def submit(
        self,
        name: str,
        arguments: bytes | memoryview,
        bindings: Sequence[Binding],
        fingerprint: str,
        identify: Callable[[], str],
        start: Callable[[], JobHandle],
    ) -> KeptCall:
        """Add a call of the function `name`. `start` registers a job, and `identify` takes the fingerprint again.

        Raises: OrchError.
        """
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
                if call := job.submit(prefix, arguments):
                    return call
            ended = job

    def _reason_to_start(self, fingerprint: str, bindings: Sequence[Binding], ended: _Job | None) -> str:
        """Why an earlier worker cannot make the call; empty if the worker can, or if there was none."""
        job = self._job
        if job is None:
            return "the earlier worker belongs to another function object" if fingerprint in _started else ""
        if job is ended:
            return f"the worker of job {job.lease.job.id} has left, or takes no more calls"
        return why_outdated(job.fingerprint, job.bindings, fingerprint, bindings)

    def _start(
        self,
        arguments: bytes | memoryview,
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
            if call := job.submit(FIRST_PREFIX, arguments):
                return call
        raise Unavailable(NO_START)


def why_outdated(had: str, watched: WorkerBindings, fingerprint: str, bindings: Sequence[Binding]) -> str:
    """Why workers that `had` a fingerprint cannot make the next call; empty if `watched` has taken the bindings."""
    if had != fingerprint:
        return "its code, a global, an uploaded file or an input has changed"
    try:
        watched.update(bindings, pickled_with_parts)
    except NeedsWorker as variable:
        return f"{variable} was set again"
    return ""
