"""Prepares a kept worker's process for a call. The pickle of each call's arguments starts with a call of `prepare`.

A process applies each global that its caller has set again once (`sdk/launch/functions/bindings.py`). Each later call
repeats the assignment, because an earlier call may be cancelled.
"""

from __future__ import annotations

import os
import sys
import time

from .pickling import WARNINGS, loads

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence

_newest: int | None = None
"""The number of the last assignment that this process has applied; None before its first call."""


def prepare(is_first: bool, assignments: Sequence[tuple[int, bytes]]) -> None:
    """`is_first` in its job. Each assignment has a number from 1, and a pickle of values by module and name."""
    global _newest
    if _newest is None:
        _newest = 0
        if not is_first:
            job, now = os.environ.get("NOMAD_JOB_ID", ""), time.strftime("%H:%M:%S %Z")
            WARNINGS.append(f"the worker of job {job} got a new process at {now}, without the state of earlier calls")
    for number, values in assignments:
        if number > _newest:
            for (module, name), value in loads(values).items():
                if module in sys.modules:  # a later import sets the global itself
                    setattr(sys.modules[module], name, value)
            _newest = number
