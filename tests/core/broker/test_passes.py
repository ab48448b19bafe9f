"""How many jobs a pass releases at once, when the pass starts again, and which jobs it skips."""

import pytest
from msgspec.structs import replace

from orch.core.broker import job_queue
from orch.core.broker.job_queue import RELEASE_TIMEOUT, REVIEW_INTERVAL, JobQueue
from orch.core.broker.kept_quota import KeptQuota
from orch.core.broker.order import standing_of
from orch.model.allocs.alloc import AllocMetric
from orch.model.command import NamespaceUpsert, NodeRegister, QuotaSpecUpsert
from orch.model.scheduling.waiting import QUOTA, RESERVED, RESOURCES, Claim, Headroom, Reservation
from orch.model.tenants.quota import QuotaSpec
from orch.model.tenants.security import Namespace
from tests.core.broker.states import State, group
from tests.support import run_blocks
from tests.support.broker_cluster import make_eval, make_node

ON_N1 = Reservation(claims=(Claim(node_id="n1"),), start=1000)


class Line(State):
    def __init__(self):
        super().__init__()
        self.queue = JobQueue(lambda *_: 0.0)

    def add(self, name, cpu=100, job=None, **waiting):
        self.fail(self.register(name, group(tasks=[{"CPU": cpu}]), **job or {}), **waiting)

    def fail(self, job, **waiting):
        job = self.snapshot.job("default", job) if isinstance(job, str) else job
        self.queue.block(job, self.block(job, **waiting), self.snapshot, now=7)

    def start(self, name):
        self.queue.untrack(("default", name), index=self.store.index)

    def free_capacity(self):
        self.queue.capacity_changed(self.store.index)

    def released(self):
        return [evaluation.job_id for evaluation in self.queue.release(self.snapshot, now=7)]

    def all_due(self):
        """No scheduler responds, so each job's turn times out."""
        names = []
        while more := self.released():
            names += more
            self.queue.tick(7 + RELEASE_TIMEOUT, index=self.store.index)
        return names


def unlike_jobs(count):
    line = Line()
    for number in range(count):
        line.add(str(number), job={"Datacenters": [str(number)]})
    line.free_capacity()
    return line


def widths(line, outcomes):
    """How many jobs are out before each outcome: `s` for a start, and `f` for a failure."""
    out, counts = [], ""
    for outcome in outcomes:
        out += line.released()
        counts += str(len(out))
        (line.start if outcome == "s" else line.fail)(out.pop(0))
    return counts


def test_a_pass_widens_with_a_run_of_starts_and_narrows_at_a_failure():
    assert widths(unlike_jobs(14), "ssssfffsss") == "1122321112"


def test_a_long_pass_widens_and_the_next_pass_starts_narrow():
    line = unlike_jobs(19)
    for _ in range(2):
        assert widths(line, "f" * 19) == "1" * 16 + "221" and not line.released()
        line.free_capacity()


def test_a_job_that_is_due_again_waits_for_a_number_of_starts(monkeypatch):
    monkeypatch.setattr(job_queue, "RESTART_AFTER", 2)
    monkeypatch.setattr(job_queue, "MAX_RELEASED", 1)
    line, order = unlike_jobs(6), ""
    for _ in range(9):
        (name,) = line.released()
        order += name
        (line.fail if name == "0" else line.start)(name)
        line.free_capacity()
    assert order == "012034050"


@pytest.mark.parametrize("reason", [QUOTA, RESERVED, RESOURCES])
def test_a_failure_behind_a_reservation_says_nothing_about_earlier_jobs(reason):
    line = Line()
    line.add("earlier")
    line.free_capacity()
    line.add("later", reason=reason)
    assert line.all_due() == ["earlier"] * (reason == RESERVED)


def test_the_failure_of_an_older_version_rules_out_nothing():
    line = Line()
    line.add("other")
    line.free_capacity()
    outdated = line.block(line.register("run"))
    line.queue.block(line.register("run", group(tasks=[{"CPU": 1}])), outdated, line.snapshot, now=7)
    assert line.all_due() == ["other"]


def test_many_ruled_out_jobs_wake_with_the_job_that_failed(monkeypatch):
    monkeypatch.setattr("orch.core.broker.backlog.MOST_REVISITED", 1)
    line = Line()
    for name in "ab":
        line.add(name, keys=("old",))
    line.free_capacity()
    line.add("c", keys=("new",))
    line.start("c")
    for key, due in (("old", []), ("new", ["a", "b"])):
        line.queue.key_changed(key, line.store.index, now=7)
        assert line.all_due() == due


def with_head():
    line = Line()
    line.apply(NodeRegister(node=make_node("n2")))
    line.add("head", 1001, reservation=ON_N1)
    for name, cpu, job in (
        ("small", 1000, {}),
        ("large", 1001, {}),
        ("urgent", 1001, {"Priority": 60}),
        ("apart", 1001, {"NodePool": "other"}),
    ):
        line.add(name, cpu, job)
    assert line.queue.has_reservations and not line.released()
    return line


@pytest.mark.parametrize(
    ("start", "headroom", "due"),
    [
        (1000, None, []),
        (1000, Headroom(), []),
        (2000, None, ["urgent", "small", "large", "apart"]),
        (2000, Headroom(other=((1000, 1000, 0, 1),)), ["urgent", "small", "apart"]),
    ],
)
def test_a_reservation_that_moves_wakes_the_jobs_that_may_fit(start, headroom, due):
    line = with_head()
    line.fail("head", reservation=replace(ON_N1, start=start), headroom=headroom)
    assert line.all_due() == due


@pytest.mark.parametrize(("now", "vacancies", "skips"), [(7, 1, True), (1000, 1, False), (7, 2, False)])
def test_a_vacancy_skips_the_head_and_the_larger_jobs_behind_until_the_review(monkeypatch, now, vacancies, skips):
    monkeypatch.setattr(job_queue, "MAX_VACANCIES", 1)
    line = with_head()
    for _ in range(vacancies):
        line.queue.allocs_ended(line.snapshot.node("n2"), line.snapshot, now=now)
    skipped = ["head", "large"] * skips
    assert line.all_due() == [name for name in ("urgent", "head", "small", "large", "apart") if name not in skipped]
    for late, due in ((-1, []), (0, skipped)):
        line.queue.tick(7 + REVIEW_INTERVAL + late, index=line.store.index)
        assert line.all_due() == due


def test_a_review_without_a_vacancy_evaluates_only_the_head():
    line = with_head()
    line.queue.tick(7 + REVIEW_INTERVAL, index=line.store.index)
    assert line.all_due() == ["head"]


@pytest.mark.parametrize("name", ["a", "z"])
def test_a_displaced_head_and_a_rejected_proposer_return_to_their_places(name):
    line = Line()
    line.add("earlier", 1)
    line.add("head", reservation=ON_N1)
    line.add(name, job={"Priority": 60}, reservation=ON_N1)
    line.add("rejected", reservation=ON_N1)
    line.queue.retry(("default", "earlier"))
    assert line.all_due() == ["earlier", "head", "rejected"]
    for leaving, stays in (("head", True), (name, False)):
        line.start(leaving)
        assert line.queue.has_reservations == stays


def with_quotas(line):
    line.apply(QuotaSpecUpsert(region="global", quotas=tuple(QuotaSpec(name=name) for name in "abc")))
    quotas = {"default": "b", "a": "a", "b": "b", "c": "c", "free": ""}
    line.apply(NamespaceUpsert(namespaces=tuple(Namespace(name=name, quota=quota) for name, quota in quotas.items())))
    return line


def test_only_an_allocation_under_the_same_quota_concerns_the_head():
    line = with_quotas(with_head())
    for namespace in ("a", "c", "free", "absent", "b"):
        line.queue.quota_taken(namespace, line.snapshot)
        assert line.all_due() == ["head"] * (namespace == "b")


def test_kept_quota_binds_the_lower_arrays_of_that_quota_until_the_job_leaves():
    line, kept, key = with_quotas(Line()), KeptQuota(), ("default", "m")
    failures = {"g": AllocMetric(quota_exhausted=("cpu exhausted (2 needed > 1 limit)",))}
    entry = (
        key,
        make_eval("e", quota_limit_reached="b", failed_tg_allocs=failures),
        standing_of(line.snapshot, line.register("m")),
    )
    kept.add(*entry)

    def terms(name, **fields):
        job = line.register(name, **{"Orch": run_blocks.function(9), **fields})
        found = kept.restrict(None, line.snapshot, (job.namespace, name))
        return found and (found.kept_quota, found.may_await_workers)

    assert [terms("a", Priority=priority) for priority in (49, 50, 51)] == [(("cpu",), False), ((), False), ((), True)]
    assert terms("z", Priority=49, Orch=None) == ((), False)
    assert terms("m") is terms("z", Namespace="a") is terms("z", Namespace="c") is None
    kept.remove(key)
    kept.add(*entry)
    assert kept.take_released() == []
    kept.remove(key)
    assert [kept.take_released(), kept.take_released()] == [["b"], []]


def test_the_headroom_of_a_job_behind_the_head_rules_out_only_jobs_behind_the_head():
    line = with_head()
    line.free_capacity()
    line.fail("large", headroom=Headroom())
    assert line.all_due() == ["urgent", "head", "apart"]


def test_an_earlier_job_of_another_namespace_respects_the_head():
    line = with_quotas(Line())
    earlier = line.block(line.register("earlier", Namespace="free"))
    line.add("head", reservation=ON_N1)
    assert line.queue.terms(line.snapshot, earlier).ahead == (ON_N1,)
