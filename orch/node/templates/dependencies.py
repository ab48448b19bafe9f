"""What a rendering read. A template is re-rendered when one of those reads gives another result, and only then.

Comparing inputs, not output, keeps functions such as `timestamp` from restarting a task again and again.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Any, Final, NamedTuple, TypeVar, final

import msgspec

from orch.model.errors import OrchError
from orch.model.lang.gotemplate import TemplateError

T = TypeVar("T")
ENV: Final = "env "
"""Prefix of the keys of environment variables, which change only when the task restarts."""
_FAILED: Final = object()


@final
class Round:
    """One pass over a task's templates. Each dependency is read once, so all templates see the same value."""

    def __init__(self) -> None:
        self._results: dict[str, tuple[Any, Exception | None]] = {}
        self._is_closed = False

    def __contains__(self, key: str) -> bool:
        return key in self._results

    def add(self, key: str, result: object) -> None:
        """Take a result that was read ahead."""
        self._results.setdefault(key, (result, None))

    def closed_copy(self) -> Round:
        """A round with these results that fetches only from the environment, because a read of Vault can be a write."""
        copy = Round()
        copy._results, copy._is_closed = self._results.copy(), True
        return copy

    def read(self, key: str, fetch: Callable[[], T]) -> T:
        """The result of `fetch`, or its error."""
        if key not in self._results:
            if self._is_closed and not key.startswith(ENV):
                raise TemplateError(f"{key} has not been read yet")
            try:
                self._results[key] = fetch(), None
            except (OrchError, TemplateError) as failure:
                self._results[key] = None, failure
        value, error = self._results[key]
        if error is not None:
            raise error.with_traceback(None)
        result: T = value
        return result


class _Read(NamedTuple):
    fetch: Callable[[], Any]
    essence: Callable[[Any], Any]
    seen: Any


@final
class Dependencies:
    """The reads of one rendering."""

    def __init__(self, current: Round) -> None:
        self._round = current
        self._reads: dict[str, _Read] = {}

    def read(self, key: str, fetch: Callable[[], T], essence: Callable[[T], Any] = lambda value: value) -> T:
        """Read and record a dependency. `essence` drops the parts of the result whose changes do not matter."""
        self._reads[key] = _Read(fetch, essence, _FAILED)
        value = self._round.read(key, fetch)
        self._reads[key] = _Read(fetch, essence, essence(value))
        return value

    @property
    def can_change(self) -> bool:
        """Whether anything was read that can change while the task runs."""
        return any(not key.startswith(ENV) for key in self._reads.copy())

    def refresh(self, current: Round) -> bool:
        """Read everything again; whether anything changed. A source that is unreachable counts as unchanged."""
        has_changed = False
        for key, read in self._reads.items():
            try:
                seen = read.essence(current.read(key, read.fetch))
            except OrchError, TemplateError:
                continue
            if seen != read.seen:
                self._reads[key] = read._replace(seen=seen)
                has_changed = True
        return has_changed

    def digest(self) -> str:
        """Identifies the values that were read, for comparison after a restart of the node agent."""
        seen = sorted((key, read.seen) for key, read in self._reads.items() if not key.startswith(ENV))
        plain = msgspec.to_builtins(seen, enc_hook=lambda _: None, order="sorted", str_keys=True)
        return hashlib.sha256(ascii(plain).encode()).hexdigest()
