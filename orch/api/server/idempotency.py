"""Idempotency keys: request IDs for the leader that stay the same when an HTTP request is retried.

A client that lost the response to a write repeats the write with the same `Idempotency-Key`. Each operation that the
request sends to the leader then has the same ID as before, and is applied only once (`IdempotencyRecord`).
"""

from __future__ import annotations

import hashlib
from collections import Counter
from contextvars import ContextVar
from typing import Final

KEY_HEADER: Final = "Idempotency-Key"


class Names:
    """The request IDs of one HTTP request. They include the token, so a client cannot get another client's response."""

    def __init__(self, key: str, token: str) -> None:
        self._key = f"{key}\n{token}"
        self._asked: Counter[str] = Counter()

    def name(self, operation: str) -> str:
        """The request ID for the next call of `operation`."""
        self._asked[operation] += 1
        text = f"{self._key}\n{operation}\n{self._asked[operation]}"
        return hashlib.blake2b(text.encode(), digest_size=16).hexdigest()


names: Final[ContextVar[Names | None]] = ContextVar("names", default=None)
"""The IDs of the current HTTP request; None if it has no idempotency key."""


def name_of(operation: str) -> str:
    """The request ID for this call of `operation`; empty if any new ID will do."""
    current = names.get()
    return current.name(operation) if current is not None else ""
