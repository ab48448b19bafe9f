"""The error that ends a command."""

from __future__ import annotations

from orch.model.errors import NoLeader, OrchError, SystemFailure


class Failure(OrchError):
    """A command failed. The message is printed without a prefix; `code` is the exit code."""

    def __init__(self, text: str = "", *, code: int = 1) -> None:
        self.code = code
        super().__init__(text)


def has_responded(error: OrchError) -> bool:
    """Whether the error is a server's response, as opposed to a connection failure."""
    return isinstance(error, NoLeader) or ("status" in vars(error) and type(error) is not SystemFailure)


class NoSuchJob(Failure):
    """No job has the ID, the prefix or the pattern."""


def said(error: OrchError) -> str:
    """An error's message. API errors have the form that scripts for Nomad match on."""
    return f"Unexpected response code: {error.status} ({error})" if has_responded(error) else str(error)
