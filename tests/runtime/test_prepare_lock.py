"""One thread at a time, and nobody for long."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from orch.runtime import prepare_lock
from orch.runtime.prepare_lock import give_way, hold_prepare_lock

DEADLINE = 30.0


@pytest.fixture
def other(monkeypatch: pytest.MonkeyPatch) -> Iterator[ThreadPoolExecutor]:
    """Another thread, which is more patient than the test."""
    monkeypatch.setattr(prepare_lock, "LOCK_TIMEOUT", 2 * DEADLINE)
    with ThreadPoolExecutor(1) as executor:
        yield executor


def work() -> None:
    with hold_prepare_lock():
        pass


def test_who_waits_for_others_gives_way(other: ThreadPoolExecutor) -> None:
    with hold_prepare_lock():
        give_way()
        other.submit(work).result(DEADLINE)


def test_who_works_for_long_holds_up_nobody_for_long(
    other: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(prepare_lock, "LOCK_TIMEOUT", 0.01)
    with hold_prepare_lock():
        other.submit(work).result(DEADLINE)


def test_a_turn_is_ended_by_the_thread_that_has_it(other: ThreadPoolExecutor) -> None:
    with hold_prepare_lock():
        other.submit(give_way).result(DEADLINE)
        later = other.submit(work)
        assert not wait([later], timeout=0.05).done
    later.result(DEADLINE)
