"""Which allocations count when a wait decides whether a service runs."""

from orch.sdk.jobs.progress import Progress
from tests.support.cases import cases


def alloc(index, group="web", **fields):
    identity = {"Name": f"job.{group}[{index}]", "TaskGroup": group, "CreateIndex": index, "JobVersion": 0}
    return {**identity, "DesiredStatus": "run", "ClientStatus": "running", **fields}


def job(**fields):
    return {"Type": "service", "Version": 0, "Stop": False, "TaskGroups": [{"Name": "web", "Count": 1}], **fields}


@cases(
    "kind, fields, counts",
    a_replica_of_a_service=("service", {}, True),
    a_replica_of_a_rollout=("service", {"DeploymentStatus": {"Canary": False}}, True),
    a_canary=("service", {"DeploymentStatus": {"Canary": True}}, False),
    a_stopped_replica=("service", {"DesiredStatus": "stop"}, False),
    a_lost_replica=("service", {"ClientStatus": "lost"}, False),
    a_complete_replica=("service", {"ClientStatus": "complete"}, False),
    a_batch_job=("batch", {}, False),
)
def test_an_index_beyond_the_count_counts_only_while_it_holds_a_slot(kind, fields, counts):
    assert bool(Progress(job(Type=kind), (), [alloc(3, **fields)]).newest) == counts


@cases("rejected, is_running", an_awaited_group=(None, False), a_rejected_group=(["api"], True))
def test_a_group_that_the_version_leaves_out_is_not_awaited(rejected, is_running):
    groups = [{"Name": name, "Count": 1} for name in ("web", "api")]
    assert (
        Progress(job(TaskGroups=groups, RejectedGroups=rejected), (), [alloc(0)]).has_reached("running") == is_running
    )


def test_a_service_without_replicas_is_healthy_although_its_deployment_waits():
    deployment = {"JobVersion": 0, "JobCreateIndex": 1, "Status": "running"}
    assert Progress(job(CreateIndex=1, TaskGroups=[{"Name": "web", "Count": 0}]), (), (), deployment).has_reached(
        "healthy"
    )


@cases(
    "version, create_index, is_healthy",
    this_version_has_no_deployment=(0, 5, True),
    a_purged_job_had_the_deployment=(2, 4, True),
    a_revert_came_between_the_reads=(2, 5, False),
    a_purge_and_a_new_job_came_between_the_reads=(0, 6, False),
)
def test_a_running_replica_is_healthy_only_if_its_version_had_no_deployment(version, create_index, is_healthy):
    deployment = {"JobVersion": version, "JobCreateIndex": create_index, "Status": "running"}
    progress = Progress(job(Version=1, CreateIndex=5), (), [alloc(0, JobVersion=1)], deployment)
    assert progress.has_reached("healthy") == is_healthy
