"""Every delay that a job chooses for its stop has a cap."""

from __future__ import annotations

from typing import Any

import pytest

from orch.core.lifecycle.effects import Stop
from orch.model.allocs.stopping import Notice
from orch.model.values import HOUR, MINUTE, SECOND
from tests.core.lifecycle.played import Played

YEARS = 87_600 * HOUR
MAIN = {"Name": "main", "ShutdownDelay": YEARS}
POSTSTOP = {"Name": "post", "Lifecycle": {"Hook": "poststop"}}


def running(*tasks: dict[str, Any], **group: Any) -> Played:
    played = Played(*tasks, job_type="batch", **group)
    for name in played.begin():
        played.started(name[1:])
    return played


def until_next_step(played: Played) -> tuple[float, list[str]]:
    """Follow the machine's own deadlines. Returns the seconds until it starts or stops a task."""
    start, steps = played.now, list[str]()
    while not steps:
        assert played.machine.deadline is not None, "nothing would ever happen"
        steps = played.wait((played.machine.deadline - played.now) / SECOND)
    return (played.now - start) / SECOND, steps


@pytest.mark.parametrize("group_delay", [0, 2 * SECOND, YEARS])
@pytest.mark.parametrize(("how", "delay", "poststop"), [({}, 3600, 3600), ({"is_forced": True}, 5, 30)])
def test_delays_and_poststop_tasks_are_capped(
    group_delay: int, how: dict[str, bool], delay: int, poststop: int
) -> None:
    played = running(MAIN, POSTSTOP, ShutdownDelay=group_delay)
    assert played.stop(**how) == []
    assert until_next_step(played) == (delay, ["-main"])
    assert played.exited("main") == ["+post"]
    played.started("post")
    assert until_next_step(played) == (poststop, ["-post"])
    played.exited("post")
    assert played.machine.is_finished


@pytest.mark.parametrize("group_delay", [0, YEARS])
def test_an_operator_can_hurry_a_stop_that_is_under_way(group_delay: int) -> None:
    played = running(MAIN, ShutdownDelay=group_delay)
    assert played.stop() + played.wait(60) == []
    assert played.stop(no_delay=True) == ["-main"]


def test_a_poststop_task_after_finished_work_runs_until_it_is_preempted() -> None:
    played = running(MAIN, POSTSTOP)
    played.exited("main")
    played.started("post")
    assert played.wait(86_400) + played.stop(is_forced=True) == []
    assert until_next_step(played) == (30, ["-post"])


def test_the_time_limit_covers_delays_and_poststop_tasks() -> None:
    assert until_next_step(running(MAIN, MaxRunDuration=MINUTE)) == (65, ["-main"])
    played = running(MAIN, POSTSTOP, MaxRunDuration=MINUTE)
    played.exited("main")
    played.started("post")
    assert until_next_step(played) == (90, ["-post"])


def test_a_failure_caps_the_delays_of_the_other_tasks() -> None:
    played = running(MAIN, {"Name": "other"})
    assert played.exited("other", 1) == []
    assert until_next_step(played) == (3600, ["-main"])


@pytest.mark.parametrize(("left", "delay", "kill_timeout"), [(30, 3, 15), (600, 60, 300), (1, 0.1, 1), (-5, 0, 1)])
def test_a_notice_leaves_time_for_storing_a_checkpoint(left: int, delay: float, kill_timeout: int) -> None:
    assert Notice.of(left * SECOND) == Notice(int(delay * SECOND), kill_timeout * SECOND)


@pytest.mark.parametrize("is_stopping", [False, True])
@pytest.mark.parametrize(("own_timeout", "timeout"), [(30, 15), (5, 5)])
def test_a_stop_fits_into_a_hosts_notice(is_stopping: bool, own_timeout: int, timeout: int) -> None:
    played = running({**MAIN, "KillTimeout": own_timeout * SECOND})
    if is_stopping:
        played.stop()
    assert played.take(played.machine.give_notice(Notice.of(30 * SECOND), played.now)) == []
    if not is_stopping:
        assert played.wait(10) + played.stop() == []
    assert until_next_step(played) == (3, ["-main"])
    assert [effect.timeout for effect in played.asked if isinstance(effect, Stop)] == [timeout * SECOND]
