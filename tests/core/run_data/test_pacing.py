"""The timers of a rank, and the budget of its pauses."""

import pytest

from orch.core.run_data.pacing import HALVING_PERIODS, PAUSE_MARGIN, RESTLESS_HALVINGS, Pacer, PauseBudget, Timing
from orch.core.run_data.saves import Activity
from orch.core.run_data.tree import Baseline, Paths

TIMING = Timing()


def scan(pacer, now, *, quiet_for=0.0, is_wanted=True):
    activity = Activity(Paths(), Baseline())
    activity.changed_at = now - quiet_for
    pacer.update(activity, now, is_wanted=is_wanted)
    return pacer.reason_to_wait


@pytest.mark.parametrize(("how", "seconds"), [({}, TIMING.interval), ({"is_declared": True}, TIMING.overdue)])
def test_the_next_generation_is_due_after_a_rest(how, seconds):
    pacer = Pacer(TIMING)
    assert pacer.is_due(0) and not pacer.is_forced
    pacer.rest(7, **how)
    assert [pacer.is_due(7 + seconds + late) for late in (-1, 0, 1)] == [False, True, True]


def test_a_wanted_generation_is_polled_quickly_and_becomes_forced_and_overdue():
    pacer = Pacer(TIMING)
    scan(pacer, 7)
    assert 0 < pacer.delay(0) < TIMING.poll
    for late in (-1, 0, 1):
        scan(pacer, 7 + TIMING.forced + late)
        assert pacer.is_forced == pacer.is_overdue(7 + TIMING.overdue + late) == (late >= 0)
    pacer.rest(1000)
    assert (pacer.is_forced, pacer.is_overdue(9999), pacer.delay(0)) == (False, False, TIMING.poll)


def test_the_required_pause_halves_while_the_rank_waits_and_returns_afterwards():
    pacer = Pacer(TIMING)
    for end in (pacer.rest, lambda now: scan(pacer, now, is_wanted=False), pacer.rest):
        now = 7
        for halvings in range(RESTLESS_HALVINGS):
            pause = TIMING.quiet / 2**halvings
            assert scan(pacer, now, quiet_for=0.99 * pause) and not scan(pacer, now, quiet_for=pause)
            scan(pacer, now + HALVING_PERIODS * TIMING.quiet / 2)
            now += HALVING_PERIODS * TIMING.quiet
        assert not scan(pacer, now) and pacer.is_restless
        end(now)


def test_more_work_is_expected_to_take_longer():
    budget = PauseBudget(0.01, 0)
    for work in ((1000, 0, 0), (0, 100, 0), (0, 0, 10**8)):
        assert 0 < budget.expected(0, 0, 0) < budget.expected(*work) < 1


@pytest.mark.parametrize(
    ("ratio", "has_held", "learned"), [(3, True, 3), (0.5, True, 0.5), (3, False, 3), (0.5, False, 1)]
)
def test_a_pause_that_was_cut_short_never_lowers_the_estimate(ratio, has_held, learned):
    budget = PauseBudget(0.01, 0)
    expected = budget.expected(1, 1, 1)
    budget.spend(ratio * expected, expected, has_held=has_held)
    assert budget.expected(1, 1, 1) == pytest.approx(learned * expected)


def test_a_pause_waits_for_its_budget_and_ends_with_the_budget():
    budget = PauseBudget(0.25, 100)
    budget.spend(3, 3, has_held=True)
    start = 120 + budget.delay(6, 120)
    assert start == 100 + 4 * (3 + 6 * PAUSE_MARGIN)
    assert (budget.delay(6, start + 1), budget.limit(6, start)) == (0, 6 * PAUSE_MARGIN)
    assert 6 * PAUSE_MARGIN < budget.limit(6, 10**6) < 100


def test_one_scan_halves_the_required_pause_at_most_once():
    pacer = Pacer(TIMING)
    scan(pacer, 0)
    assert scan(pacer, 200, quiet_for=TIMING.quiet / 2 - 0.1)
