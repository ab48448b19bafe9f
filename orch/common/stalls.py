"""Measures how long each request and log entry holds the event loop, and how late the loop runs."""

from __future__ import annotations

import asyncio
import logging
import time
import types
from collections.abc import Callable, Coroutine, Generator, Iterable
from typing import Any, Final

from orch.common.protocols.messages import Ask
from orch.common.telemetry import Telemetry
from orch.model.command import Event
from orch.model.command_base import Command
from orch.model.encoding.codec import unpack
from orch.model.record import Record
from orch.model.values import DEFAULT_NAMESPACE

log: Final = logging.getLogger("orch.api")

STALL_SECONDS: Final = 0.1
"""CPU time between two awaits from which the log names a request."""
TICK_SECONDS: Final = 0.25
LAG_SECONDS: Final = 1.0
"""Lag that is logged, whatever its cause."""
LOOP_LAG: Final = "nomad.orch.loop_lag"


@types.coroutine
def metered[T](work: Coroutine[Any, Any, T], on_step: Callable[[float], None]) -> Generator[Any, None, T]:
    """Run a coroutine, and report the CPU seconds that it takes each time that it has the loop."""
    thrown: BaseException | None = None
    while True:
        began = time.thread_time()
        try:
            awaited = work.send(None) if thrown is None else work.throw(thrown)
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            thrown = None
            on_step(time.thread_time() - began)
        try:
            yield awaited
        except BaseException as error:  # a cancellation, which the coroutine must see
            thrown = error


def note_stall(describe: Callable[[], str], seconds: float) -> None:
    """Log work that has held the loop for long."""
    if seconds > STALL_SECONDS:
        log.warning("%s held the event loop for %d ms", describe(), seconds * 1000)


def forwarded_write(request: Ask) -> str:
    """Names a write that another server forwarded, with its object and its token if the write has them."""
    named = unpack(request.arguments, _Named)
    job = f' of job "{named.job_id:.200}" in namespace "{named.namespace}"' if named.job_id else ""
    token = f" of the token {named.submitter}" if named.submitter else ""
    return f"the forwarded request {request.operation}{job}{token}"


class _Named(Record):
    job_id: Any = ""
    namespace: Any = DEFAULT_NAMESPACE
    submitter: Any = ""


def applied_entry(index: int, command: Command, events: Iterable[Event]) -> str:
    """Names a log entry, with the first object that it changed."""
    objects = (f' for {one.topic} "{one.key:.200}" in namespace "{one.namespace}"' for one in events if one.namespace)
    return f"log entry {index} ({type(command).__name__}){next(objects, '')}"


async def watch_lag(telemetry: Telemetry) -> None:
    """Sample how late a timer fires, until cancelled."""
    clock = asyncio.get_running_loop().time
    telemetry.sample(LOOP_LAG, 0.0)
    while True:
        due = clock() + TICK_SECONDS
        await asyncio.sleep(TICK_SECONDS)
        lag = clock() - due
        telemetry.sample(LOOP_LAG, lag)
        if lag > LAG_SECONDS:
            log.warning("the server's event loop was %d ms late", lag * 1000)
