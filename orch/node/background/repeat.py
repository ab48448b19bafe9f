"""Periodic work of a node, such as polling its devices and disks."""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Final, Protocol

from orch.model.values import SECOND
from orch.node.background.timers import Timers

IDLE_PERIOD: Final = SECOND
"""For the checks that guard a node against its tasks. The first task after a rest goes unchecked for this long."""


class Background(Protocol):
    """The node's timers and worker pool, as `config.Shared` has them."""

    @property
    def timers(self) -> Timers: ...
    @property
    def workers(self) -> Executor: ...


def repeat(
    shared: Background,
    name: str,
    period: int,
    work: Callable[[], None],
    *,
    at_once: bool = False,
    is_idle: Callable[[], bool] = lambda: False,
) -> None:
    """Run `work` after `period` ns or `at_once`, and again `period` ns after each run, even a failed run.

    While the node `is_idle`, the period is at least `IDLE_PERIOD`.
    """

    def plan() -> None:
        pause = max(period, IDLE_PERIOD) if is_idle() else period
        shared.timers.set(name, time.time_ns() + pause, begin)

    def begin() -> None:
        shared.workers.submit(execute)

    def execute() -> None:
        try:
            work()
        finally:
            plan()

    if at_once:
        begin()
    else:
        plan()
