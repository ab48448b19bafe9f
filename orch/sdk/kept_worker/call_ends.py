"""Gives the program what a process pool would give it of a finished call: the call's output, and its very exception."""

from __future__ import annotations

import sys
from concurrent.futures.process import BrokenProcessPool, _RemoteTraceback
from contextlib import suppress

from orch.model.runs.calls import Outcome
from orch.sdk.function.results import RemoteError, raised_by
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker.kept_call import OutputCursor
from orch.task.calls import heads


class WorkerLost(RemoteError, BrokenProcessPool):
    """A call has ended without an exception of its own, as in a crash. The executor still takes further calls."""


def failure_of(outcome: Outcome, remote: RemoteError) -> BaseException:
    """The call's exception, whose cause has the traceback in the class that libraries look for."""
    own = raised_by(outcome)
    if own is not None:
        cause = _RemoteTraceback(str(remote))  # type: ignore[arg-type]  # the stub is wrong: the class takes text
        object.__setattr__(own, "__cause__", cause)  # the class may be frozen
        return own
    return remote if outcome.exception else WorkerLost(str(remote), remote.traceback, remote.call)


def show_output(job: JobHandle, outcome: Outcome) -> None:
    """Copy what the call has printed to this program's streams, apart from the traceback that its future has."""
    if outcome.output is None:
        return
    stdout = OutputCursor(job, stderr=False).advance(outcome.output)
    stderr = OutputCursor(job, stderr=True).advance(outcome.output)
    if outcome.is_error:
        stderr = stderr.removesuffix(heads.inline_data(outcome.head))
    for data, stream in ((stdout, sys.stdout), (stderr, sys.stderr)):
        if data and stream is not None:
            with suppress(OSError, ValueError):  # a stream that cannot take the text must not fail the call
                print(data.decode(errors="replace"), end="", file=stream, flush=True)
