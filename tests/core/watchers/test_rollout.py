"""Progress deadlines, promotion and auto-revert of deployments."""

from __future__ import annotations

import pytest

from orch.core.watchers import deployments
from orch.core.watchers.deployments import DeploymentWatcher
from orch.core.watchers.rollout import deadlines, fail, may_promote
from orch.model.allocs.alloc import COMPLETE, FAILED, RUNNING, Allocation, AllocDeploymentStatus
from orch.model.command import JobRegister, JobStability, JobVersionTagUpdate
from orch.model.jobs.job import JobVersionTag
from orch.model.scheduling.deployment import PAUSED, SUCCESSFUL, Deployment, GroupDeployment
from tests.support.broker_cluster import Cluster, make_alloc, make_job, make_node

DEADLINE = 100
TIMEOUT = 40


def healthy(name: str, ended_at: int = 0) -> Allocation:
    return make_alloc(
        name,
        "n1",
        deployment_status=AllocDeploymentStatus(healthy=True),
        client_status=COMPLETE if ended_at else RUNNING,
        modify_time=ended_at,
    )


@pytest.mark.parametrize(
    ("group", "allocs", "due"),
    [
        pytest.param({"desired_total": 2, "healthy_allocs": 1}, [healthy("a")], DEADLINE, id="one is missing"),
        pytest.param({"desired_total": 1, "healthy_allocs": 1}, [healthy("a")], None, id="all are there"),
        pytest.param(
            {"desired_total": 2, "healthy_allocs": 2},
            [healthy("a"), healthy("b", ended_at=90)],
            90 + TIMEOUT,
            id="all were there, and one has no successor",
        ),
        pytest.param(
            {"desired_total": 3, "healthy_allocs": 2},
            [healthy("a"), healthy("b", ended_at=90)],
            DEADLINE,
            id="an end does not help who is late",
        ),
        pytest.param(
            {"desired_total": 3, "desired_canaries": 1, "placed_canaries": ("a",), "healthy_allocs": 1},
            [healthy("a")],
            None,
            id="a canary waits for its promotion",
        ),
        pytest.param(
            {"desired_total": 9, "desired_canaries": 1, "healthy_allocs": 1},
            [healthy("a")],
            DEADLINE,
            id="a canary was never placed",
        ),
    ],
)
def test_only_groups_that_still_need_progress_have_a_progress_deadline(
    group: dict[str, object], allocs: list[Allocation], due: int | None
) -> None:
    state = GroupDeployment(require_progress_by=DEADLINE, progress_deadline=TIMEOUT, **group)  # type: ignore[arg-type]
    deployment = Deployment(id="d", namespace="default", job_id="web", task_groups={"g": state}, status="running")
    assert deadlines(deployment, allocs) == ({} if due is None else {"g": due})


def test_a_paused_deployment_has_no_progress_deadline() -> None:
    state = GroupDeployment(require_progress_by=DEADLINE, desired_total=1)
    assert not deadlines(Deployment(id="d", task_groups={"g": state}, status=PAUSED), [])


def test_canaries_are_promoted_although_an_earlier_healthy_canary_is_terminal() -> None:
    state = GroupDeployment(desired_canaries=2, placed_canaries=("a", "b", "c"), auto_promote=True)
    deployment = Deployment(id="d", task_groups={"g": state}, status="running")
    ended, second, third = healthy("a", ended_at=90), healthy("b"), healthy("c")
    assert not may_promote(deployment, [ended, second])
    assert may_promote(deployment, [ended, second, third])


def test_auto_revert_leaves_the_version_tag_on_the_old_version() -> None:
    cluster = Cluster()
    cluster.apply(
        JobStability(namespace="default", job_id="web", stable=True),
        JobVersionTagUpdate(namespace="default", job_id="web", name="gold", tag=JobVersionTag(name="gold")),
        JobRegister(job=make_job(Priority=60), namespace="default"),
    )
    deployment = Deployment(id="d", namespace="default", job_id="web", job_version=1, status="running")
    cluster.place(make_alloc("a", "n1", job_version=1), deployment)
    cluster.apply(fail(cluster.store.snapshot(), deployment, "", revert=True, now=1, ids=cluster.next_id))
    found = cluster.store.snapshot().job_versions("default", "web")
    assert [(job.version, job.priority, job.version_tag is None) for job in found] == [
        (2, 50, True), (1, 60, True), (0, 50, False),
    ]  # fmt: skip


def test_new_leader_checks_many_deployments_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    """Checking a million allocations at once would block a new leader for seconds, while clients are waiting."""
    monkeypatch.setattr(deployments, "MAX_ALLOCS", 1)
    cluster = Cluster(make_node("n1"))
    for number in range(3):
        deployment = Deployment(id=f"d{number}", namespace="default", job_id="web", status=SUCCESSFUL)
        cluster.place(make_alloc(f"a{number}", "n1", deployment_id=deployment.id), deployment)
    watcher = DeploymentWatcher(ids=cluster.next_id)
    watcher.restore(cluster.store.snapshot(), now=1)
    wakes = []
    for _ in range(3):
        assert watcher.tick(cluster.store.snapshot(), now=1) == ()
        wakes.append(watcher.next_wake())
    assert wakes == [1, 1, None]


WELL = AllocDeploymentStatus(healthy=True, modify_index=1000)


@pytest.mark.parametrize(
    ("second", "delay"),
    [
        pytest.param({"deployment_status": WELL}, 0, id="all have reported"),
        pytest.param({"client_status": COMPLETE}, 0, id="a terminal allocation reports nothing"),
        pytest.param({}, deployments.PUSH_DELAY, id="a report is outstanding"),
        pytest.param({"client_status": FAILED}, deployments.PUSH_DELAY, id="a failure"),
    ],
)
def test_the_next_step_waits_only_for_outstanding_reports_and_after_failures(second: dict, delay: int) -> None:
    cluster = Cluster(make_node("n1"))
    group = GroupDeployment(desired_total=3, progress_deadline=10 * deployments.PUSH_DELAY)
    deployment = Deployment(id="d", namespace="default", job_id="web", task_groups={"g": group}, status="running")
    cluster.place(make_alloc("a", "n1", deployment_id="d", deployment_status=WELL), deployment)
    cluster.place(make_alloc("b", "n1", deployment_id="d", **second))
    snapshot, watcher = cluster.store.snapshot(), DeploymentWatcher(ids=cluster.next_id)
    watcher.restore(snapshot, now=0)
    if delay:
        assert watcher.tick(snapshot, now=0) == ()
        assert watcher.next_wake() == delay
    (command,) = watcher.tick(snapshot, now=delay)
    assert [evaluation.deployment_id for evaluation in command.evals] == ["d"]
