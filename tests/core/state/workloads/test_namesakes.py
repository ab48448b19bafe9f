"""A job of the namespace `team` is judged by its own rows, and never by those of its namesake in `default`."""

from msgspec.structs import replace

from orch.core.state.workloads import job_history
from orch.core.state.workloads.gang_holds import all_holds, with_quota
from orch.core.state.workloads.outcome import job_outcome
from orch.model.allocs.alloc import GangAttempt
from orch.model.command import ApplyPlanResults, DeploymentPromote, HistoryUpdate, JobDeregister, JobRegister
from orch.model.jobs.job_history import JobHistory
from orch.model.jobs.webhook import NOTIFICATIONS, Webhook
from orch.model.serving.endpoints import EndpointToken, EndpointTokenDelete
from orch.model.tenants.quota import QuotaLimit, QuotaResources, QuotaSpec
from orch.model.tenants.security import Namespace
from orch.model.values import DAY
from tests.support import run_blocks
from tests.support.broker_cluster import make_alloc, make_eval, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import HEALTHY, after, deployment, endpoint, group, state_of, store_of, version

BOTH = "default", "team"
TEAM = Namespace(name="team")
QUOTA = QuotaSpec(name="q", limits=(QuotaLimit(region_limit=QuotaResources(cpu=199)),))


def in_team(*rows):
    return [
        row.changed(namespace="team") if hasattr(row, "changed") else replace(row, namespace="team") for row in rows
    ]


@cases(
    "command",
    purge=JobDeregister(namespace="team", job_id="web", purge=True),
    revocation=EndpointTokenDelete(namespace="team", job_id="web", name="t"),
)
def test_only_the_own_token_is_deleted_by_a(command):
    rows = endpoint(), EndpointToken(namespace="default", job_id="web", name="t", digest="d")
    state = after(store_of(TEAM, *rows, *in_team(*rows)), command)
    assert [len(state.endpoint_tokens(namespace, "web")) for namespace in BOTH] == [1, 0]


def test_one_command_tells_the_webhooks_of_both_namesakes():
    rows = [JobHistory(namespace=namespace, job_id="web", job_index=7, webhooks=("chat",)) for namespace in BOTH]
    store = store_of(*rows, *(Webhook(namespace=namespace, name="chat") for namespace in BOTH))
    state = after(store, HistoryUpdate(expiring=tuple((row.key, DAY) for row in rows), time=3))
    assert tuple(notice.namespace for notice in state.rows(NOTIFICATIONS).values()) == BOTH


def test_the_history_of_a_collected_job_is_found_beside_a_running_namesake():
    own = JobHistory(namespace="team", job_id="web", job_index=3)
    state = state_of(version(0, CreateIndex=9), own, replace(own, namespace="default", job_index=9))
    assert job_history.history_of_job(state, "team", "web") == own


@cases("namespace, held_for", own=("team", ("old",)), of_the_namesake=("default", ()))
def test_a_single_copy_is_held_for_a_stopping_allocation_that_is(namespace, held_for):
    job = make_job(TaskGroups=[group("g", Disconnect={"Replace": False})])
    old = make_alloc("0", "n1", namespace=namespace, desired_status="stop", client_status="running")
    store = store_of(TEAM, job, *in_team(job), replace(old, id="old"), make_node("n1"))
    plan = ApplyPlanResults(job=in_team(job)[0], allocs_updated=(make_alloc("0", "n1", namespace="team"),))
    assert after(store, plan).alloc("0").held_for == held_for


def test_a_replica_waits_for_its_victim_in_another_namespace_of_its_quota():
    spaces = (Namespace(name=name, quota="q") for name in BOTH)
    replica = make_alloc("r", "n1", awaits_quota=True, preempted_allocations=("v",))
    victim = make_alloc("v", "n1", namespace="team", job_id="run", desired_status="evict", client_status="running")
    assert state_of(endpoint(), QUOTA, *spaces, make_node("n1"), replica, victim).alloc("r").awaits_quota


def test_a_gang_holds_its_own_place_and_its_own_quota_beside_a_running_namesake():
    gang = make_job(Type="batch", Status="pending", Orch={"Gang": True})
    running = make_alloc("a", "n1", gang=GangAttempt(size=1))
    failed = replace(running, id="b", client_status="failed", namespace="team")
    others = make_eval("e", status="blocked"), make_eval("f", wait_until=DAY)
    state = state_of(replace(TEAM, quota="q"), QUOTA, make_node("n1"), gang, running, *others, *in_team(gang), failed)
    (hold,) = all_holds(state)
    assert (hold.namespace, hold.members[0].namespace, hold.is_blocked) == ("team", "team", False)
    assert with_quota(state, hold).amounts["cpu"] == 100


def test_a_new_release_ends_only_its_own_wait_for_capacity():
    slot = make_alloc("a", "n1", task_group="api", deployment_id="d", deployment_status=HEALTHY)
    waiting = deployment("failed", lacks_capacity=True)
    others = version(0), replace(waiting, id="other", create_index=9), replace(slot, id="b", deployment_id="other")
    store = store_of(TEAM, *in_team(version(0), waiting, slot), *others)
    state = after(store, JobRegister(job=version(0, group(code="b"), Namespace="team")))
    assert [state.deployment(name).lacks_capacity for name in ("other", "d")] == [True, False]
    assert [state.job_version(namespace, "web", 0).stable for namespace in BOTH] == [False, True]


@cases("namespace, rejected", own=("team", ("api",)), of_the_namesake=("default", ()))
def test_a_group_is_rejected_by_a_failed_deployment_that_is(namespace, rejected):
    def release(number, api, db, **fields):
        return version(number, group(code=api), group("db", code=db), **fields)

    jobs = release(0, "good", "a", stable=True), release(1, "bad", "a")
    failed = replace(deployment("failed", job_version=1, groups={"api": {"unhealthy_allocs": 1}}), namespace=namespace)
    store = store_of(TEAM, *in_team(*jobs), failed)
    state = after(store, JobRegister(job=release(0, "bad", "b", Namespace="team")))
    assert tuple(state.job("team", "web").rejected_groups) == rejected


def test_an_endpoint_is_promoted_without_a_canary_although_its_namesake_is_a_service():
    store = store_of(version(0), *in_team(endpoint(), deployment(groups={"api": {"desired_canaries": 1}})))
    assert after(store, DeploymentPromote(deployment_id="d", all=True)).deployment("d").task_groups["api"].promoted


def test_a_complete_array_stays_complete_at_count_0_beside_an_unfinished_namesake():
    def array(number, count, status="dead"):
        return version(number, group("g", count), kind="batch", Orch=run_blocks.array(9), Status=status)

    done = make_alloc("0", "n1", client_status="complete", termination_reason="success")
    state = state_of(array(0, 1, "running"), *in_team(array(0, 1), array(1, 0), done))
    assert job_outcome(state, state.job("team", "web")).status == "complete"
