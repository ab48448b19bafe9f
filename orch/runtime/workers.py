"""Worker threads that log their exceptions."""

from __future__ import annotations

import logging
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Final, final

log: Final = logging.getLogger("orch.runtime")


def guarded(work: Callable[..., Any], *arguments: Any) -> Any:
    """Call `work`. An exception is logged and does not end the shared thread."""
    try:
        return work(*arguments)
    except Exception:
        log.exception("internal error in %s", getattr(work, "__qualname__", work))
        return None


@final
class Workers(ThreadPoolExecutor):
    """An executor that logs exceptions instead of leaving them in an unread future."""

    def submit(self, fn: Callable[..., Any], /, *arguments: Any, **named: Any) -> Future[Any]:
        """Run `fn` in a worker thread; the result is None if it fails."""
        return super().submit(guarded, fn, *arguments, **named)
