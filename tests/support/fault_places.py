"""Fault injection, and the record of which duties and loops the tests inject into."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

import pytest

COVERED: Final[set[str]] = set()
"""The labels of `orch.leader.faults` and `orch.node.faults` that the imported tests raise."""


def covers[Test](*labels: str) -> Callable[[Test], Test]:
    """Declare the duties or loops whose fault count a test sees rise."""
    COVERED.update(labels)
    return lambda test: test


def inject(monkeypatch: pytest.MonkeyPatch, owner: Any, name: str, times: int = 10**9) -> None:
    """Make a function raise for its next calls. The clusters of shared fixtures, on other event loops, are spared."""
    real, left, loop = getattr(owner, name), iter(range(times)), asyncio.get_running_loop()

    def broken(*arguments: Any, **named: Any) -> Any:
        if asyncio._get_running_loop() not in (None, loop) or next(left, None) is None:
            return real(*arguments, **named)
        raise ZeroDivisionError("injected")

    monkeypatch.setattr(owner, name, broken)


def is_logged(caplog: pytest.LogCaptureFixture) -> bool:
    return any(one.exc_info and one.exc_info[0] is ZeroDivisionError for one in caplog.records)


def calls_after_fault(monkeypatch: pytest.MonkeyPatch, owner: Any, name: str, instead: Any = None) -> list[Any]:
    """Make a function raise once. The result gets an entry for each later call, which goes to `instead` if given."""
    calls: list[Any] = []
    work = instead or getattr(owner, name)

    def noted(*arguments: Any, **named: Any) -> Any:
        calls.append(arguments)
        return work(*arguments, **named)

    monkeypatch.setattr(owner, name, noted)
    inject(monkeypatch, owner, name, 1)
    return calls
