"""Which waiting jobs the queue compares, and by which amounts."""

import pytest

from orch.core.broker.similarity import NO_LIMIT, profile_of
from tests.core.broker.states import State, batch, group

GANG = {"Orch": {"Gang": True}}
DISTINCT = {"Constraints": [{"Operand": "distinct_hosts"}]}
GPUS = [{"Name": "gpu", "Count": 2}]


def profile(*groups, **fields):
    return profile_of(State().snapshot, batch("run", *groups, **fields))


def test_the_amounts_are_lower_bounds_for_any_allocation():
    tasks = [{"CPU": 300, "MemoryMB": 10, "Devices": GPUS}, {"CPU": 100, "MemoryMB": 50}]
    large = group("a", 2, tasks, EphemeralDisk={"SizeMB": 7}, MaxRunDuration=60)
    shared = group("b", 3, [{"CPU": 900, "Cores": 1, "MemoryMB": 80, "Devices": GPUS, "Orch": {"GPUs": 0.5}}])
    assert profile(large, group("empty", 0))[1:] == ((300, 50, 2, 7, 1), 60)
    assert profile(large, shared, **GANG)[1:] == ((0, 50, 0, 0, 5), NO_LIMIT)
    assert profile(group(count=0)) == (None, (0, 0, 0, 0, 0), NO_LIMIT)


@pytest.mark.parametrize(
    ("groups", "fields", "is_comparable"),
    [
        ([group(count=2)], {}, True),
        ([group()], DISTINCT, True),
        ([group(count=2)], DISTINCT, False),
        ([group(count=2, **DISTINCT)], {}, False),
        ([group(count=2)], {"AllAtOnce": True}, False),
        ([group("a"), group("b")], {}, False),
        ([group("a"), group("b")], GANG, True),
        ([group(Volumes={"v": {"Type": "host", "Source": "v"}})], {}, False),
    ],
)
def test_a_job_whose_outcome_depends_on_more_than_its_amounts_has_no_kind(groups, fields, is_comparable):
    assert (profile(*groups, **fields).kind is not None) == is_comparable


@pytest.mark.parametrize(
    ("tasks", "is_simple"),
    [
        ([{}], True),
        ([{"Devices": GPUS, "Orch": {"GPUs": 2}}], True),
        ([{}, {}], False),
        ([{"Devices": GPUS * 2}], False),
        ([{"Orch": {"GPUs": 0.5}}], False),
    ],
)
def test_only_simple_jobs_of_different_sizes_are_of_one_kind(tasks, is_simple):
    small, large = (profile(group(tasks=[task | {"CPU": cpu} for task in tasks])) for cpu in (100, 200))
    assert (small.kind == large.kind) == is_simple


def test_whatever_else_limits_the_choice_of_nodes_makes_another_kind():
    tasks = [{}, {"Cores": 1}, {"Devices": GPUS}, *({"Orch": {"GPUs": gpus}} for gpus in (0.25, 0.5, 1))]
    assert len({profile(group(tasks=[task])).kind for task in tasks}) == len(tasks)
    assert profile().kind == profile(Orch={}).kind != profile(Priority=60).kind


@pytest.mark.parametrize(
    ("fields", "status", "has_kind", "cpu"),
    [
        ({}, "complete", True, 100),
        ({}, "running", False, 100),
        (GANG, "failed", False, 100),
        (GANG, "running", False, 0),
        ({"Type": "service"}, "running", False, 0),
    ],
)
def test_a_job_that_may_replace_its_own_allocations_needs_no_free_capacity(fields, status, has_kind, cpu):
    state = State()
    job = state.register("run", group(tasks=[{"CPU": 100}]), **fields)
    assert profile_of(state.snapshot, job).kind
    state.run(job, client_status=status)
    found = profile_of(state.snapshot, job)
    assert (found.kind is not None, found.amounts[0]) == (has_kind, cpu)


def test_jobs_of_other_namespaces_racks_or_victims_are_of_other_kinds():
    fields = [{}, {"Namespace": "team"}, {"Orch": {"YieldToEndpoints": True}}, GANG]
    fields.append({"Orch": {"Gang": True, "GangWithin": "${meta.rack}"}})
    assert len({profile(**one).kind for one in fields}) == len(fields)


def test_an_endpoint_may_fit_where_nothing_is_free():
    assert profile(Type="service").kind is not None
    assert profile(Type="service", Orch={"Endpoint": {}}) == (None, (0, 0, 0, 0, 0), NO_LIMIT)


@pytest.mark.parametrize("fields", [GANG, {"Type": "service"}])
def test_the_allocations_of_a_namesake_change_no_profile(fields):
    state, job = State(), batch("run", Namespace="team", **fields)
    before = profile_of(state.snapshot, job)
    state.run(state.register("run", **fields))
    assert profile_of(state.snapshot, job) == before
