"""Tells an outage of Ray from a fault in orch's own code."""

from __future__ import annotations

from logging import Logger

from orch.model.errors import OrchError


def is_outage(error: Exception) -> bool:
    """Whether Ray or the network caused the error. Ray's errors have no common base class."""
    return isinstance(error, OrchError | OSError) or type(error).__module__.partition(".")[0] in ("ray", "grpc")


def log_retry(log: Logger, problem: str, error: Exception) -> None:
    """Log a failed step that will be repeated. Only a bug gets a traceback."""
    if is_outage(error):
        log.warning("%s; retrying: %s", problem, " ".join(str(error).split()) or type(error).__name__)
    else:
        log.error("%s; retrying", problem, exc_info=error)
