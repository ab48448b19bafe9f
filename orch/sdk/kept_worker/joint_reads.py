"""Lets the waits for the calls of one kept worker share their requests.

The worker makes its calls in order, and reports quick calls together. So a read also asks for the later results of the
same report, and the wait for a later call first waits for that read.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final, final

from msgspec.structs import replace

from orch.model.runs.calls import Outcome, OutcomePage

QUICK_SECONDS: Final = 0.05
"""The longest wait for another thread's read. It delays only a call that ends out of order, as by a cancellation."""


@final
class JointReads:
    """Of one job. Thread-safe."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._reading: list[int] = []
        self._results: dict[int, Outcome] = {}
        """Of the last report with several results, by position."""

    def page(self, position: int, seconds: float, read: Callable[[], OutcomePage]) -> OutcomePage:
        """The state of a call. `read` asks for it with the later results, and waits for at most so many seconds."""

        def may_go_on() -> bool:
            return position in self._results or all(other >= position for other in self._reading)

        with self._changed:
            self._changed.wait_for(may_go_on, min(seconds, QUICK_SECONDS))
            if (result := self._results.pop(position, None)) is not None:
                return OutcomePage(is_logged=True, outcomes=(result,), output=result.output)
            self._reading.append(position)
        later: tuple[Outcome, ...] = ()
        try:
            page = read()
            later = page.outcomes[1:]
            return replace(page, outcomes=page.outcomes[:1])
        finally:
            with self._changed:
                self._reading.remove(position)
                if later:
                    self._results = {outcome.call: outcome for outcome in later}
                self._changed.notify_all()
