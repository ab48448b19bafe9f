"""When a task may be paused, and when a pause no longer counts."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from orch.core.run_data.pacing import Timing
from orch.node.run_data.tasks.pauses import PauseEnded, Pauses
from tests.node.run_data.clock import Clock
from tests.support.cases import cases

GB = 10**9
"""Takes half a second to copy, for which a task must have run for 75 s."""


@pytest.fixture
def clock(monkeypatch):
    return Clock(monkeypatch)


@pytest.fixture
def freezer(clock):
    return SimpleNamespace(is_frozen=True, frozen=lambda _: nullcontext(clock.now))


@cases(
    "age, sizes, has_freezer, choice",
    earned_pause=(80, [GB], True, "now"),
    pause_that_is_earned_later=(70, [GB], True, "soon"),
    pause_that_is_not_earned_in_five_minutes=(70, [GB] * 5, True, "no"),
    task_without_a_freezer=(80, [GB], False, "no"),
)
def test_the_plan_for_a(clock, freezer, age, sizes, has_freezer, choice):
    pauses = Pauses(Timing(), lambda: freezer if has_freezer else None)
    clock.now += age
    assert pauses.plan(1, sizes) == choice
    with pauses.paused() as is_paused:
        clock.now += 0.5
    assert is_paused == (choice == "now")


def test_a_plan_is_for_one_pause_which_uses_up_the_budget(clock, freezer):
    pauses = Pauses(Timing(), lambda: freezer)
    clock.now += 80
    pauses.plan(1, [GB])
    with pauses.paused():
        clock.now += 0.5
        pauses.check()
    with pauses.paused() as is_paused:
        clock.now += 1
        pauses.check()
    assert (is_paused, pauses.plan(1, [GB])) == (False, "soon")


def test_a_cancelled_plan_pauses_nothing(clock, freezer):
    pauses = Pauses(Timing(), lambda: freezer)
    clock.now += 80
    pauses.plan(1, [GB])
    pauses.cancel()
    with pauses.paused() as is_paused:
        assert not is_paused


@cases("seconds, is_frozen", used_up_budget=(0.9, True), thaw=(0.1, False))
def test_work_in_a_pause_ends_at_a(clock, freezer, seconds, is_frozen):
    pauses = Pauses(Timing(), lambda: freezer)
    clock.now += 80
    pauses.plan(1, [GB])
    with pytest.raises(PauseEnded), pauses.paused():
        clock.now, freezer.is_frozen = clock.now + seconds, is_frozen
        pauses.check()
        pytest.fail("the work continues")


def test_a_hang_during_a_pause_costs_only_the_time_until_the_guard_thaws(monkeypatch):
    now = 0
    monkeypatch.setattr("orch.node.run_data.tasks.pauses.time", SimpleNamespace(monotonic=lambda: now))
    freezer = SimpleNamespace(is_frozen=True, frozen=lambda _: nullcontext(now))
    pauses = Pauses(Timing(), lambda: freezer)
    now = 600
    assert pauses.plan(3, [1 << 20]) == "now"
    with pytest.raises(PauseEnded), pauses.paused():
        now, freezer.is_frozen = 630, False
    assert pauses.plan(3, [1 << 20]) == "now"
