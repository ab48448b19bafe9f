"""Tells a user who interrupts a wait that the job continues, and how to stop or rejoin the job."""

from __future__ import annotations

import sys
from functools import cache
from types import TracebackType
from typing import final

from orch.sdk.jobs.job_text import Identified, command_for


def continues(job: Identified, method: str) -> str:
    """`method` is the call that waits for the job again, such as `result()`."""
    names = [job.id] if job.namespace in ("", "*", "default") else [job.id, job.namespace]
    arguments = list(map(repr, names))
    position = getattr(job, "position", None)
    if position is not None:  # a call of a kept worker
        arguments.append(f"call={position}")
    return (
        f"job {job.id} continues on the cluster.\n"
        f"  To stop the job: {command_for(job, 'cancel')}\n"
        f"  To rejoin the job: orch.job({', '.join(arguments)}).{method}"
    )


@cache
def shorten_asyncio_interrupt() -> None:
    """Print an uncaught interrupt of `asyncio.run` without the cancellation and without asyncio's frames.

    asyncio raises that KeyboardInterrupt after the coroutine has ended, so only `sys.excepthook` sees the exception.
    """
    from asyncio import CancelledError

    previous = sys.excepthook

    def hook(kind: type[BaseException], error: BaseException, traceback: TracebackType | None) -> None:
        if isinstance(error, KeyboardInterrupt) and isinstance(error.__context__, CancelledError):
            error.__suppress_context__ = True
            last = traceback
            while last and last.tb_next and last.tb_next.tb_frame.f_globals.get("__package__") != "asyncio":
                last = last.tb_next
            if last:
                last.tb_next = None
        previous(kind, error, traceback)

    sys.excepthook = hook


@final
class Interruptible:
    """Gives a KeyboardInterrupt in a `with` block that message, and removes orch's own frames from the traceback.

    The exception stays the same object, so a program that catches it, for example to stop the job, prints nothing.
    """

    def __init__(self, job: Identified, method: str) -> None:
        self._job = job
        self._method = method

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: TracebackType | None) -> None:
        if isinstance(error, KeyboardInterrupt) and traceback is not None:
            error.args = error.args or (continues(self._job, self._method),)
            error.__suppress_context__ = True
            traceback.tb_next = None
