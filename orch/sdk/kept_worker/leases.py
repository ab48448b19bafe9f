"""Lets a kept worker leave as soon as nothing in this program can send it a call.

The worker first makes the calls that it has accepted. A request that fails is not repeated, because the worker then
still leaves after its `keep_warm`.
"""

from __future__ import annotations

import _thread
import atexit
import copy
import os
import weakref
from contextlib import suppress
from typing import Final, final

from orch.model.errors import OrchError, SystemFailure
from orch.sdk.jobs.handle import JobHandle

CLOSE_SECONDS: Final = 2.0
"""The longest time for which an unreachable cluster delays the program's exit."""

_open: Final[dict[str, JobHandle]] = {}
"""By ID, the jobs that this process has started and has not closed."""


@final
class Lease:
    """Keeps a job open for calls, until `end`, until this object is garbage-collected, or until the program exits."""

    def __init__(self, job: JobHandle) -> None:
        self.job = _open[job.id] = job
        weakref.finalize(self, _close_soon, job.id).atexit = False

    def end(self) -> None:
        _close(self.job.id)


def _close(job_id: str) -> bool:
    """Returns whether the cluster has responded."""
    job = _open.get(job_id)
    if job is None:
        return True
    client = copy.copy(job.client)
    client.timeout = CLOSE_SECONDS
    try:
        client.put("/v1/calls/close", {}, job=job.id, namespace=job.namespace)
    except OrchError as error:
        return not isinstance(error, SystemFailure)
    finally:
        _open.pop(job_id, None)
    return True


def _close_soon(job_id: str) -> None:
    """A finalizer runs amid any code, so it must neither wait nor take a lock, as `threading.Thread.start` does."""
    if job_id in _open:
        with suppress(RuntimeError):  # no thread can start, so the job is closed at the exit
            _thread.start_new_thread(_close, (job_id,))


@atexit.register
def _close_all() -> None:
    for job_id in list(_open):
        if not _close(job_id):
            return


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_open.clear)  # the parent still uses its workers
