"""The store's guarantees: events, rejections, snapshots, indexes for blocking queries, and deltas for schedulers."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from orch.core.scheduling.views.view import ClusterView
from orch.core.state.rows.changes import IN_VIEWS, ChangeLog
from orch.core.state.rows.tables import Tables
from orch.core.state.store import StateStore
from orch.core.state.workloads.bundles import eval_bundle
from orch.core.state.workloads.jobs import TRACKED_VERSIONS
from orch.model import command as commands
from orch.model.allocs.alloc import Allocation, AllocDeploymentStatus
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import Conflict, NotFound
from orch.model.scheduling.bundle import ViewDelta
from orch.model.scheduling.deployment import Deployment
from orch.model.tenants.security import StoredVariable, VariableLock
from tests.support.state_commands import make_alloc, make_eval, make_job, make_node
from tests.support.state_stores import founded


def test_reading_an_outdated_snapshot_fails() -> None:
    store = founded()
    old, kept = store.snapshot(), store.copy().snapshot()
    store.apply(store.index + 1, commands.NodeDeregister(node_id="n1"))
    with pytest.raises(AssertionError, match="this snapshot is outdated"):
        old.node("n1")
    assert kept.node("n1") is not None
    assert store.snapshot().node("n1") is None


def test_reconciling_summaries_keeps_removed_groups_that_still_have_allocations() -> None:
    store = founded()
    other = {"Name": "db", "Count": 1, "Tasks": [{"Name": "main", "Driver": "exec"}]}
    store.apply(store.index + 1, commands.JobRegister(job=make_job("a", TaskGroups=[other])))
    store.apply(store.index + 1, commands.ReconcileJobSummaries())
    summary = store.snapshot().job_summary("default", "a")
    assert summary is not None
    assert (summary.summary["api"].starting, summary.summary["api"].queued) == (3, 0)
    assert summary.summary["db"].queued == 1


def test_a_stale_plan_does_not_overwrite_deployment_health() -> None:
    store = founded()
    planned = store.snapshot().alloc("alloc0")
    assert planned is not None
    result = replace(planned, client_status="running", deployment_status=AllocDeploymentStatus(healthy=True))
    store.apply(store.index + 1, commands.AllocClientUpdate(alloc=(result,)))
    store.apply(store.index + 1, commands.ApplyPlanResults(allocs_updated=(planned,), job=make_job("a")))
    written = store.snapshot().alloc("alloc0")
    assert written is not None and written.deployment_status is not None and written.deployment_status.healthy
    moved = replace(planned, deployment_id="d2")
    store.apply(store.index + 1, commands.ApplyPlanResults(allocs_updated=(moved,), job=make_job("a")))
    written = store.snapshot().alloc("alloc0")
    assert written is not None and written.deployment_status is None, "a new deployment resets the health"


@pytest.mark.parametrize("healthy", [True, False])
@pytest.mark.parametrize(("level", "is_counted"), [(4, True), (5, False)])
def test_a_report_that_a_plan_overtakes_in_the_log_says_nothing_about_the_next_deployment(level, is_counted, healthy):
    """The leader has checked the report before it applied the plan. Servers of level 4 count such a report."""
    store = founded()
    store.apply(store.index + 1, commands.ClusterMetadata(cluster_id="c", level=level))
    alloc, following = store.snapshot().alloc("alloc0"), replace(store.snapshot().deployment("d1"), id="d2")
    report = replace(alloc, client_status="running", deployment_status=AllocDeploymentStatus(healthy=healthy))
    moved = (replace(alloc, deployment_id="d2"),)
    store.apply(
        store.index + 1, commands.ApplyPlanResults(allocs_updated=moved, deployment=following, job=make_job("a"))
    )
    store.apply(store.index + 1, commands.AllocClientUpdate(alloc=(report,)))
    written, group = store.snapshot().alloc("alloc0"), store.snapshot().deployment("d2").task_groups["api"]
    assert (written.client_status, written.deployment_status is not None) == ("running", is_counted)
    assert group.healthy_allocs + group.unhealthy_allocs == is_counted


def test_rejected_command_changes_nothing_and_uses_up_its_index() -> None:
    store = founded()
    _, marks, rows = store.export()
    plan = commands.ApplyPlanResults(
        allocs_updated=(make_alloc("new", "a", job_create_index=4), make_alloc("bad", "a", previous_allocation="gone")),
        job=make_job("a"),
    )
    with pytest.raises(NotFound, match='allocation "gone" not found') as rejection:
        store.apply(store.index + 1, plan)
    assert rejection.value.events == ()
    assert store.export()[1:] == (marks, rows)
    with pytest.raises(AssertionError, match="was already applied"):
        store.apply(store.index, plan)


def test_bug_in_a_command_changes_nothing_and_later_commands_apply() -> None:
    store = founded()
    _, marks, rows = store.export()
    broken = commands.EvalUpdate(evals=(make_eval("new"), None))  # type: ignore[arg-type]  # what a bug may send
    with pytest.raises(AttributeError):
        store.apply(store.index + 1, broken)
    assert store.export()[1:] == (marks, rows)
    store.validate()
    store.apply(store.index + 1, commands.NodeDeregister(node_id="n1"))


def test_rejected_purge_still_emits_its_evaluation_event() -> None:
    store = StateStore()
    command = commands.JobDeregister(namespace="default", job_id="ghost", purge=True, eval=make_eval("e", "ghost"))
    with pytest.raises(NotFound) as rejection:
        store.apply(1, command)
    assert [(event.topic, event.key) for event in rejection.value.events] == [("Evaluation", "e")]
    assert store.snapshot().eval("e") is not None


def test_events_carry_the_previous_and_the_new_row() -> None:
    store = founded()
    report = Allocation(id="alloc0", node_id="n1", client_status="running")
    events = store.apply(store.snapshot().index + 1, commands.AllocClientUpdate(alloc=(report,)))
    alloc = next(event for event in events if event.topic == "Allocation")
    assert (alloc.type, alloc.key, alloc.filter_keys) == ("AllocationUpdated", "alloc0", ("a", "d1"))
    assert (alloc.previous.client_status, alloc.payload.client_status) == ("pending", "running")


def test_deletions_that_streams_do_not_show_are_marked_internal() -> None:
    store = founded()
    events = store.apply(store.index + 1, commands.EvalDelete(evals=("eval0",), allocs=("alloc0",)))
    gone = {event.key: (event.deleted, event.internal) for event in events if event.deleted}
    assert gone == {"eval0": (True, True), "alloc0": (True, True)}


def test_an_allocation_update_advances_only_its_own_nodes_index() -> None:
    store = founded()
    before = store.index
    report = Allocation(id="alloc0", node_id="n1", client_status="running")
    store.apply(before + 1, commands.AllocClientUpdate(alloc=(report,)))
    view = store.snapshot()
    assert view.node_allocs_index("n1") == before + 1
    assert view.node_allocs_index("n2") == before
    assert view.table_index("allocs") == view.table_index() == before + 1


def test_job_version_used_by_allocations_outlives_the_version_history() -> None:
    store = founded()
    for priority in range(TRACKED_VERSIONS + 2):
        store.apply(store.index + 1, commands.JobRegister(job=make_job("a", Priority=priority + 1)))
    view = store.snapshot()
    alloc = view.alloc("alloc0")
    assert alloc is not None
    assert view.job_version("default", "a", 0) is None
    assert getattr(view.job_of(alloc), "version", None) == 0
    bundle = eval_bundle(view, make_eval("e", "a"))
    assert 0 in [version.version for version in bundle.versions]
    store.apply(store.index + 1, commands.EvalDelete(allocs=("alloc0", "alloc1", "alloc2")))
    assert store.snapshot().kept_versions("default", "a") == ()


def test_scheduler_gets_the_newest_deployments_job_version_even_without_allocations() -> None:
    store = founded()
    rolled_out = Deployment(id="d", namespace="default", job_id="a", job_version=1, status="running")
    for command in (
        commands.JobRegister(job=make_job("a", Priority=1)),
        commands.ApplyPlanResults(deployment=rolled_out),
        commands.JobRegister(job=make_job("a", Priority=2)),
    ):
        store.apply(store.index + 1, command)
    bundle = eval_bundle(store.snapshot(), make_eval("e", "a"))
    assert [version.version for version in bundle.versions] == [1, 0]


def test_scheduler_gets_only_the_changes_since_its_index() -> None:
    store = founded()
    seen = store.index
    store.apply(seen + 1, commands.NodeRegister(node=make_node("n4")))
    store.apply(seen + 2, commands.NodeDeregister(node_id="n1"))
    store.apply(seen + 3, commands.EvalDelete(allocs=("alloc0",)))
    delta = store.view_delta(seen)
    assert not delta.full
    assert ([node.id for node in delta.nodes], delta.nodes_deleted, delta.allocs_deleted) == (
        ["n4"],
        ("n1",),
        ("alloc0",),
    )
    assert store.view_delta(store.index) == ViewDelta(
        from_index=store.index, index=store.index, checksum=store.copy().view_delta(0).checksum
    )


def test_scheduler_gets_only_the_id_of_an_ended_allocation() -> None:
    """A stopped allocation still holds resources, so the scheduler needs its record until the node reports the end."""
    store = founded()
    seen = store.index
    stops = (Allocation(id="alloc0", client_status="lost"), Allocation(id="alloc1"))
    store.apply(seen + 1, commands.ApplyPlanResults(allocs_stopped=stops))
    delta = store.view_delta(seen)
    assert ([alloc.id for alloc in delta.allocs], delta.allocs_deleted) == (["alloc1"], ("alloc0",))


def test_an_allocation_that_a_plan_changes_twice_is_counted_once() -> None:
    store = founded()
    lost = Allocation(id="alloc0", client_status="lost")
    evicted = Allocation(id="alloc0", preempted_by_allocation="other")
    store.apply(store.index + 1, commands.ApplyPlanResults(allocs_stopped=(lost,), allocs_preempted=(evicted,)))
    store.validate()
    state = store.snapshot()
    [counts] = state.job_summary("default", "a").summary.values()
    assert (counts.lost, counts.starting, state.live_alloc_count("default", "a")) == (1, 2, 2)
    assert (state.alloc("alloc0").desired_status, state.alloc("alloc0").client_status) == ("evict", "lost")


def test_view_deltas_work_at_very_large_indexes() -> None:
    """The checksum grows with the log index, and must still be encodable when it exceeds 64 bits."""
    store = founded()
    view = ClusterView()
    view.apply(store.view_delta(0))
    for index in (10**6, 10**12):
        known = store.index
        store.apply(index, commands.NodeRegister(node=make_node(f"n{index}")))
        view.apply(unpack(pack(store.view_delta(known)), ViewDelta))
    loaded = ClusterView()
    loaded.apply(unpack(pack(store.view_delta(0)), ViewDelta))
    assert loaded.checksum == view.checksum > 1 << 64


def test_view_checksum_and_job_facts_stay_correct_across_deltas() -> None:
    store = founded()
    view = ClusterView()
    view.apply(store.view_delta(0))
    for command in (
        commands.JobRegister(job=make_job("a", Priority=70)),
        commands.AllocClientUpdate(alloc=(Allocation(id="alloc0", node_id="n1", client_status="complete"),)),
        commands.ApplyPlanResults(job=make_job("b"), allocs_updated=(make_alloc("b0", "b", job_create_index=5),)),
        commands.NodeDeregister(node_id="n3"),
    ):
        known = store.index
        store.apply(store.index + 1, command)
        delta = store.view_delta(known)
        assert not delta.full
        assert delta.checksum == store.copy().view_delta(0).checksum
        view.apply(delta)
    facts = {(job.id, job.version) for job in store.copy().view_delta(0).jobs}
    assert facts == {("a", 0), ("a", 1), ("b", 0)}


def test_a_view_is_loaded_in_parts_while_commands_are_applied(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orch.core.state.store.IN_VIEWS", dict.fromkeys(IN_VIEWS, 1))
    store, view = founded(), ClusterView()
    for number, part in enumerate(store.view_parts()):
        view.apply(part)
        if number < 3:
            store.apply(store.index + 1, commands.NodeRegister(node=make_node(f"new{number}")))
            store.apply(store.index + 1, commands.EvalDelete(allocs=(f"alloc{number}",)))
    view.apply(store.view_delta(view.index))
    whole = ClusterView()
    whole.apply(store.view_delta(0))
    assert (view.index, view.checksum, view.allocs.keys()) == (whole.index, whole.checksum, whole.allocs.keys())
    assert view.rows.keys() == whole.rows.keys() >= {"new0", "new1", "new2"}


def test_an_allocation_update_does_not_resend_its_node_to_schedulers() -> None:
    store = founded()
    known = store.index
    report = Allocation(id="alloc0", node_id="n1", client_status="running")
    store.apply(known + 1, commands.AllocClientUpdate(alloc=(report,)))
    assert store.view_delta(known).nodes == ()


def test_scheduler_that_is_too_far_behind_gets_a_full_view() -> None:
    store = founded().copy()
    assert store.view_delta(store.index - 1).full
    assert not store.view_delta(store.index).full


def test_change_log_evicts_the_oldest_changes_and_reports_its_coverage() -> None:
    tables, log = Tables(), ChangeLog(since=0, limit=2)
    for index, node_id in enumerate(("n1", "n2", "n3", "n4"), 1):
        tables.begin(index)
        tables.nodes.put(make_node(node_id))
        log.record(index, tables.journal.changes)
    assert [log.covers(index) for index in range(4)] == [False, False, True, True]
    assert log.after("nodes", 2) == ["n4", "n3"]


def test_change_log_of_a_small_table_stays_small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("orch.core.state.rows.changes.SPARE_CHANGES", 5)
    store = founded()
    begin = store.index
    for number in range(50):
        store.apply(store.index + 1, commands.NodeRegister(node=make_node(f"brief{number}")))
        store.apply(store.index + 1, commands.NodeDeregister(node_id=f"brief{number}"))
    assert store.covers(store.index - 5) and not store.covers(begin + 70)


def test_a_purged_job_is_listed_as_deleted() -> None:
    store = founded()
    store.apply(store.index + 1, commands.JobRegister(job=make_job("brief")))
    seen = store.index
    store.apply(seen + 1, commands.JobDeregister(namespace="default", job_id="brief", purge=True))
    assert store.view_delta(seen).jobs_deleted == (("default", "brief"),)


def test_flapping_health_never_makes_the_healthy_count_negative() -> None:
    """A recovery is not counted (R-174), so a second failure must not decrement the healthy count."""
    store = founded()
    for healthy in (False, True, False):
        report = make_alloc("alloc0", "a", deployment_id="d1", deployment_status=AllocDeploymentStatus(healthy=healthy))
        store.apply(store.snapshot().index + 1, commands.AllocClientUpdate(alloc=(report,)))
        store.validate()
    found = store.snapshot().deployment("d1")
    assert found is not None
    assert (found.task_groups["api"].healthy_allocs, found.task_groups["api"].unhealthy_allocs) == (0, 1)


def test_variable_writes_honor_check_and_set_and_locks() -> None:
    store = StateStore()
    first = StoredVariable(namespace="default", path="p", data=b"1")
    store.apply(1, commands.VarApplyState(op="cas", var=first))
    with pytest.raises(Conflict) as rejection:
        store.apply(2, commands.VarApplyState(op="cas", var=first))
    assert rejection.value.current == store.snapshot().variable("default", "p")
    locked = StoredVariable(namespace="default", path="p", data=b"1", lock=VariableLock(id="mine"))
    store.apply(3, commands.VarApplyState(op="lock-acquire", var=locked))
    with pytest.raises(Conflict):
        store.apply(4, commands.VarApplyState(op="set", var=first))
    with pytest.raises(Conflict):
        store.apply(5, commands.VarApplyState(op="lock-acquire", var=first))
    store.apply(6, commands.VarApplyState(op="lock-release", var=locked))
    store.apply(7, commands.VarApplyState(op="delete", var=first))
    assert store.snapshot().variable("default", "p") is None


def test_a_collected_allocation_reaches_only_the_views_that_missed_its_end() -> None:
    store, behind, current = founded(), ClusterView(), ClusterView()
    behind.apply(store.view_delta(0))
    ended = replace(store.snapshot().alloc("alloc0"), client_status="complete")
    store.apply(store.index + 1, commands.AllocClientUpdate(alloc=(ended,)))
    current.apply(store.view_delta(0))
    store.apply(store.index + 1, commands.EvalDelete(allocs=("alloc0",)))
    for view, deleted in ((behind, ("alloc0",)), (current, ())):
        delta = store.view_delta(view.index)
        view.apply(delta)
        assert (delta.allocs_deleted, sorted(view.allocs)) == (deleted, ["alloc1", "alloc2"])
