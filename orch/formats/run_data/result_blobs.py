"""A run of release 0.2.0 has no call log: each outcome is a blob of its own."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from orch.model.runs.calls import Outcome

_NAME: Final = re.compile(r"(result|error)-([0-9]+)")


def outcomes(names: Iterable[str]) -> tuple[Outcome, ...]:
    """The outcomes among a job's blobs. The results come first, because a retried call may also have an error."""
    matches = filter(None, map(_NAME.fullmatch, sorted(names, reverse=True)))
    return tuple(Outcome(call=int(match[2]), is_error=match[1] == "error") for match in matches)


def name_of(outcome: Outcome) -> str:
    """The blob with the outcome's pickled value or traceback."""
    return f"{'error' if outcome.is_error else 'result'}-{outcome.call}"
