"""Which jobs the lists of `orch ls` and of the web UI have, and what they say of a job in trouble."""

import pytest

from orch.core.acl.principals import Principal
from orch.core.job_state.condition import cause_of
from orch.core.state.rows.steps import finish
from orch.model.allocs.alloc import COMPLETE, FAILED, RUNNING, TaskEvent
from orch.model.runs import stalls
from orch.model.tenants.security import ACLToken
from orch.model.values import MINUTE, SECOND
from orch.server.api.http.query import Query
from orch.server.api.runs.selection import Wanted, select
from orch.server.api.summaries import alloc_lists, job_lists, nodes
from orch.server.api.summaries.activity import activity
from orch.server.api.summaries.health import health_of
from orch.server.api.summaries.jobs import job_condition
from tests.server.lone_replica import LoneReplica
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.virtual_cluster import job


def submit(world, name, user="ann", *, is_run=False, end=None, **fields):
    world.now += SECOND
    document = job(name, seconds=1, **fields)
    (group,) = document["TaskGroups"]
    group["ReschedulePolicy"] = {"Attempts": 0, "Unlimited": False}
    if is_run:
        document["Orch"] = run_blocks.script(FetchesUpload=True)
    world.submit(document, Submitter=user)
    if end:
        code = 3 if end == FAILED else 0
        terminated = TaskEvent(type="Terminated", exit_code=code, display_message=f"Exit Code: {code}")
        world.report(world.live(name)[0], end, terminated, failed=end == FAILED)
        world.settle()


def query_of(**values):
    return Query(values=values, principal=Principal(token=ACLToken(accessor_id="ann")))


@pytest.fixture(scope="module")
def world():
    """In the order of their submission. `old` was stopped last."""
    made = LoneReplica()
    made.ask("namespace.upsert", Namespace={"Name": "other"})
    submit(made, "old", is_run=True, Name="sweep")
    submit(made, "good", is_run=True, end=COMPLETE, Name="sweep")
    submit(made, "bad", "bob", is_run=True, end=FAILED)
    submit(made, "plain", end=COMPLETE, Name="good")
    submit(made, "mine", is_run=True)
    submit(made, "theirs", "bob", is_run=True)
    submit(made, "queued", gpus=1, count=2)
    submit(made, "foreign", Namespace="other")
    made.now += SECOND
    made.ask("job.deregister", JobID="old", Namespace="default", Submitter="ann")
    made.settle()
    return made


@cases(
    "values, unfinished, finished",
    all_by_submit_time=({}, "queued theirs mine", "plain bad good old"),
    limited=({"unfinished": "1", "finished": "2"}, "queued", "plain bad"),
    none=({"unfinished": "0", "finished": "0"}, "", ""),
    all_namespaces=({"namespace": "*", "finished": "0"}, "foreign queued theirs mine", ""),
    another_namespace=({"namespace": "other"}, "foreign", ""),
    mine=({"mine": "1"}, "queued mine", "plain good old"),
    runs_by_creation=({"runs": "1"}, "theirs mine", "bad good old"),
    my_runs=({"mine": "1", "runs": "1"}, "mine", "good old"),
    my_last_finished_run=({"mine": "1", "runs": "1", "finished": "1"}, "mine", "good"),
    my_run_that_changed_last=({"mine": "1", "runs": "1", "finished": "1", "by_activity": "1"}, "mine", "old"),
    a_name=({"match": "sweep"}, "", "good old"),
    an_id_beats_a_name=({"match": "good"}, "", "good"),
    a_name_of_another_user=({"match": "bad", "mine": "1"}, "", ""),
)
def test_the_jobs_of_a_short_list(world, values, unfinished, finished):
    found = finish(select(world.state, Wanted.of(query_of(**values)), world.now))
    assert [" ".join(one.job.id for one in rows) for rows in found[:2]] == [unfinished, finished]


def test_a_short_list_also_counts_the_jobs_beyond_its_limits(world):
    found = finish(select(world.state, Wanted.of(query_of(finished="1")), world.now))
    assert found.counts == {"running": 2, "queued": 1, "succeeded": 2, "failed": 1, "stopped": 1}


@cases(
    "values, ids",
    worst_first_and_finished_last=({}, "queued theirs mine plain bad good old"),
    mine=({"mine": "1"}, "queued mine plain good old"),
    a_search=({"search": "D"}, "queued plain bad good old"),
    a_status=({"status": "succeeded"}, "plain good"),
    by_name=({"sort": "name"}, "bad good mine old plain queued theirs"),
    oldest_first=({"sort": "-submitted"}, "old good bad plain mine theirs queued"),
)
def test_the_jobs_of_a_page(world, values, ids):
    page = finish(job_lists.job_page(world.state, query_of(**values), world.now))
    assert (" ".join(row["ID"] for row in page["Items"]), page["Total"]) == (ids, len(ids.split()))


def test_the_allocations_of_a_job_and_of_a_node_stay_within_the_namespace(world):
    def jobs(**values):
        page = finish(alloc_lists.alloc_page(world.state, query_of(**values), world.now))
        return " ".join(row["JobID"] for row in page["Items"])

    (node,) = world.state.nodes()
    assert (jobs(job="bad"), jobs(job="foreign"), jobs(node=node.id, namespace="other")) == ("bad", "", "foreign")
    assert jobs(node=node.id) == jobs() == "queued theirs mine plain bad good old"
    assert (jobs(node="unknown"), jobs(sort="name")) == ("", "bad good mine old plain queued theirs")


def test_the_overview_lists_what_needs_attention(world):
    overview = finish(job_lists.job_overview(world.state, query_of(), world.now))
    assert [row["ID"] for row in overview["Problems"]] == ["queued", "bad"]
    capacity = finish(nodes.node_overview(world.state))["Capacity"]
    assert (capacity["Cores"], capacity["CoresReserved"], nodes.usual_core_speed(world.state)) == (4, 0.16, 2500)


@cases("later, started, ended, failures", now=(0, 8, 4, 1), a_minute=(MINUTE, 0, 0, 1), later=(10 * MINUTE, 0, 0, 0))
def test_the_recent_activity(world, later, started, ended, failures):
    finish(activity(world.state, world.now))
    found = finish(activity(world.state, world.now + later))
    assert found["LastMinute"] == {"started": started, "ended": ended}
    assert [failure["Name"] for failure in found["Failures"]] == ["bad.g[0]"] * failures
    assert [count for _, count in found["Busiest"]] == [4]


# --- one job ---------------------------------------------------------------------------------------------------------


def status_and_cause(world, name):
    found = finish(job_condition(world.state, world.job(name), world.now))
    return found.state, cause_of(world.state, found, world.now)


def test_only_a_job_in_trouble_has_a_cause(world):
    causes = {job.id: status_and_cause(world, job.id)[1] for job in world.state.jobs("default")}
    assert {name for name, cause in causes.items() if cause} == {"bad", "queued"}
    assert causes["bad"] == "exited with code 3"


@cases("minutes, status", not_yet=(29, "running"), after_half_an_hour=(30, "degraded"))
def test_a_quiet_run_is_degraded(minutes, status):
    world = LoneReplica()
    submit(world, "train", Orch={"StallTimeout": 60 * MINUTE})
    (alloc,) = world.live("train")
    world.report(alloc, RUNNING, TaskEvent(type=stalls.QUIET, details={stalls.QUIET_FOR: str(minutes * MINUTE)}))
    found, cause = status_and_cause(world, "train")
    problems = finish(health_of(world.state, world.job("train"), world.now)).problems
    assert (found, "`orch job stacks train`" in cause) == (status, status == "degraded")
    assert [(one.kind, one.alloc_id, one.message) for one in problems] == [("stalled", alloc.id, cause)] * bool(cause)


@cases("crashes, is_listed", one_restart=(1, False), a_loop=(2, True))
def test_a_crash_loop_is_a_recent_failure(crashes, is_listed):
    world = LoneReplica()
    submit(world, "train")
    crash = TaskEvent(type="Terminated", time=world.now, exit_code=1, display_message="Exit Code: 1")
    restart = TaskEvent(type="Restarting", time=world.now, restart_reason="policy")
    world.report(world.live("train")[0], RUNNING, *(crash, restart) * crashes, restarts=crashes)
    failures = [failure["Why"] for failure in finish(activity(world.state, world.now))["Failures"]]
    assert failures == ["crash loop: task t restarted 2 times; exited with code 1"] * is_listed


def test_an_endpoint_sleeps_even_if_its_last_replica_has_failed():
    world, document = LoneReplica(), job("chat", Orch={"Endpoint": {"MinReplicas": 0}})
    document["TaskGroups"][0]["Networks"] = [{"Mode": "host"}]
    world.submit(document)
    world.is_busy = True
    world.report(world.live("chat")[0], FAILED, failed=True)
    world.ask("job.scale", JobID="chat", Namespace="default", Group="g", Count=0)
    assert status_and_cause(world, "chat") == ("sleeping", "")


@cases("later, ended", now=(0, 1), after_a_minute=(MINUTE, 0))
def test_an_allocation_of_an_unfinished_job_counts_as_ended_for_a_minute(later, ended):
    world = LoneReplica()
    submit(world, "train", count=2, end=COMPLETE)
    assert finish(activity(world.state, world.now + later))["LastMinute"]["ended"] == ended
