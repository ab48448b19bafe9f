"""The count of an endpoint, second by second, and its plots."""

import random

import pytest

from orch.core.serving.autoscale import Autoscaler, Replicas
from orch.core.serving.traffic import STEP, STEPS, Traffic
from orch.model.jobs.options import Endpoint
from orch.model.serving.endpoint_load import Load, LoadReport
from orch.model.values import SECOND

IDLE = 60


class Scaled:
    """Two ingresses. A load of None is a report that does not arrive."""

    def __init__(self, least=0):
        fields = {"MinReplicas": least, "MaxReplicas": 8, "Concurrency": 10, "IdleTimeout": IDLE * SECOND}
        self.endpoint, self.core, self.second, self.count = Endpoint.trusted(fields), Autoscaler(), 1000, least

    def run(self, seconds, first=0, second=0, **replicas):
        for _ in range(seconds):
            self.second += 1
            for server, load in ((1, first), (2, second)):
                if load is not None:
                    loads = {"/a/b": Load(busy_seconds=load)} if load else {}
                    self.core.hear(LoadReport(server, self.second, 1.0, loads), now=self.second * SECOND)
            seen = Replicas(self.count, **{"healthy": self.count, **replicas})
            self.count = self.core.count("/a/b", self.endpoint, seen, (1, 2), now=self.second * SECOND)
        return self.count


@pytest.mark.parametrize(("first", "second", "count"), [(0.001, 0, 1), (10, 0, 1), (6, 5, 2), (20, 20, 4), (900, 0, 8)])
def test_the_count_follows_the_concurrency_of_all_ingresses(first, second, count):
    assert Scaled().run(10, first, second) == count


def test_one_request_wakes_at_once_and_a_short_burst_adds_no_replica():
    assert Scaled().run(1, 1e-6) == Scaled().run(1, 50) == 1


@pytest.mark.parametrize("least", [0, 2])
def test_a_replica_stays_for_the_idle_time(least):
    scaled = Scaled(least)
    assert (scaled.run(100, 40), scaled.run(IDLE, 25), scaled.run(10, 25)) == (4, 4, 3)
    assert (scaled.run(IDLE), scaled.run(10)) == (3, least)


def test_a_missing_report_never_means_idle():
    scaled = Scaled()
    scaled.run(100, 5)
    assert scaled.run(1000, 0, None) == 1
    assert scaled.run(10, 30, None) == 3
    assert (scaled.run(IDLE), scaled.run(10)) == (3, 0)


def test_a_server_that_has_just_started_takes_nothing_for_idle():
    scaled = Scaled()
    scaled.count = 5
    assert (scaled.run(IDLE), scaled.run(1)) == (5, 0)


def test_a_loading_replica_is_not_scaled_away_and_then_gets_a_whole_idle_time():
    scaled = Scaled()
    scaled.run(1, 1)
    assert scaled.run(1000, healthy=0, is_starting=True) == 1
    assert (scaled.run(IDLE), scaled.run(1)) == (1, 0)


@pytest.mark.parametrize(
    ("least", "load", "sick", "seconds", "count"),
    [(1, 0, 1, 4, 1), (1, 0, 1, 6, 2), (1, 0, 3, 6, 2), (1, 1, 3, 6, 4), (8, 1, 1, 6, 8), (0, 0, 1, 6, 0)],
)
def test_a_sick_replica_is_no_capacity(least, load, sick, seconds, count):
    assert Scaled(least).run(seconds, load, healthy=0, sick=sick) == count


def test_an_unproven_release_keeps_one_replica_but_not_a_count_that_never_fitted():
    scaled = Scaled()
    scaled.run(10, 80)
    assert scaled.run(1000, healthy=1, is_unproven=True) == 1


@pytest.mark.parametrize("seed", range(20))
def test_an_endpoint_sleeps_only_after_complete_reports_without_a_request(seed):
    rng, scaled, history = random.Random(seed), Scaled(), []
    for _ in range(40):
        loads = rng.choices([0, None, 0.5, 35], [8, 1, 1, 1], k=2)
        for _ in range(rng.choice([1, 5, 80])):
            history.append(loads)
            before = scaled.count
            if not scaled.run(1, *loads) and before:
                assert history[-IDLE:] == [[0, 0]] * IDLE
    assert scaled.run(IDLE + 11) == 0


def test_plots_fill_quiet_steps_and_keep_an_hour():
    traffic = Traffic(now=0)
    traffic.set_replicas(2, now=0)
    traffic.add(Load(requests=100, errors=3, latencies={9: 98, 12: 2}), now=2 * STEP)
    traffic.set_replicas(1, now=2 * STEP)
    points = traffic.points(now=3 * STEP)
    assert [(one.requests, one.errors, one.replicas) for one in points] == [
        (0, 0, 2),
        (0, 0, 2),
        (100, 3, 2),
        (0, 0, 1),
    ]
    assert (points[2].latency_median, points[2].latency_p99) == (pytest.approx(0.755, abs=0.001), 7.5)
    assert [(one.requests, one.replicas) for one in traffic.points(now=1000 * STEP)] == [(0, 1)] * STEPS


def test_a_sick_replica_that_counts_as_starting_keeps_no_idle_endpoint_awake():
    scaled = Scaled()
    scaled.run(10, 1)
    assert scaled.run(2 * IDLE, healthy=0, sick=1, is_starting=True) == 0


def test_each_sick_replica_has_its_own_time_and_a_recovery_resets_that_time():
    scaled = Scaled(2)
    assert [scaled.run(4, sick=sick) for sick in (1, 0, 1, 2, 2)] == [2, 2, 2, 3, 4]


def test_the_load_of_an_endpoint_that_has_yielded_or_gone_counts_no_longer():
    for forget in (lambda core: core.forget_load("/a/b"), lambda core: core.keep_only(())):
        scaled = Scaled()
        scaled.run(10, 40)
        forget(scaled.core)
        scaled.count = 0
        assert scaled.run(1) == 0


def test_a_sick_replica_does_not_lift_the_wait_for_a_starting_replica_under_load():
    scaled = Scaled()
    scaled.run(10, 80)
    assert scaled.run(2 * IDLE, 1, healthy=1, sick=1, is_starting=True) == 8


def test_a_rounding_error_adds_no_replica():
    assert Scaled().run(10, 10.05) == 1


def test_a_late_report_is_averaged_over_its_own_time():
    scaled = Scaled()
    scaled.core.hear(LoadReport(1, 1, 60.0, {"/a/b": Load(busy_seconds=60 * 15)}), now=scaled.second * SECOND)
    assert scaled.run(1) == 2


def test_an_idle_timeout_below_the_window_shortens_the_window():
    scaled = Scaled()
    scaled.endpoint = Endpoint.trusted(
        {"MinReplicas": 0, "MaxReplicas": 1, "Concurrency": 10, "IdleTimeout": 2 * SECOND}
    )
    assert (scaled.run(5, 1), scaled.run(4)) == (1, 0)
