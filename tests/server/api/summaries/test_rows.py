"""Rows of the web UI's lists in special cases: child jobs, searches, hidden details, and jobs that are just ending."""

from msgspec.structs import replace

from orch.core.acl.principals import Principal
from orch.core.acl.visible import VisibleState
from orch.core.job_state.allocs import crash_loop
from orch.core.state.rows.steps import finish
from orch.model.allocs.alloc import TaskEvent, TaskState
from orch.model.command import AllocClientUpdate, EvalDelete, JobRegister
from orch.model.run_data.stored import INPUT_NAME, DataRecord
from orch.model.tenants.security import ACLToken
from orch.model.values import HOUR
from orch.server.api.http.query import EVERYBODY, Query
from orch.server.api.routes import ui_data
from orch.server.api.summaries import job_lists, nodes, workload
from orch.server.api.summaries.activity import activity
from orch.server.api.summaries.health import health_of
from orch.server.api.summaries.job_index import job_indexes
from orch.server.api.summaries.jobs import job_condition
from tests.server.lone_server import capabilities_for, holder_of
from tests.support import broker_cluster, run_blocks
from tests.support.cases import cases
from tests.support.given_state import after, state_of, store_of, version
from tests.support.state_commands import make_alloc, make_eval, make_job


def batch(name="web", status="dead", **fields):
    return make_job(name, kind="batch", Status=status, **fields)


def listed(rows, principal=EVERYBODY, **values):
    page = finish(job_lists.job_page(state_of(*rows), Query(values=values, principal=principal), 0))
    assert page["Total"] == len(page["Items"])
    return {row["ID"] for row in page["Items"]}


FAMILY = (
    batch("cron"),
    batch("cron/good", ParentID="cron"),
    batch("cron/bad", ParentID="cron"),
    batch("cron/live", "running", ParentID="cron"),
    *(
        make_alloc(name, f"cron/{name}", client_status=status)
        for name, status in (("good", "complete"), ("bad", "failed"), ("live", "running"))
    ),
)
CHILDREN = {"cron/good", "cron/bad", "cron/live"}


@cases(
    "values, children",
    only_when_they_need_attention=({}, {"cron/bad"}),
    also_in_another_order=({"sort": "name"}, {"cron/bad"}),
    under_their_parent=({"parent": "cron"}, CHILDREN),
    not_under_another_parent=({"parent": "other"}, set()),
    in_a_search=({"search": "cron/"}, CHILDREN),
    among_the_callers_jobs=({"mine": "1"}, CHILDREN),
    with_their_status=({"status": "running"}, {"cron/live"}),
)
def test_child_jobs_are_listed(values, children):
    assert listed(FAMILY, **values) - {"cron"} == children


RUN = (
    batch("run", Name="Sweep", Orch=run_blocks.script(Commit="abc123")),
    batch("plain", Name="Sweep"),
    DataRecord(name=INPUT_NAME, kind="input", namespace="default", job_id="run", command="train.py --Key hunter2"),
)


@cases(
    "search, ids",
    name=("sweep", {"run", "plain"}),
    command=("--key", {"run"}),
    commit=("abc", {"run"}),
    middle=("123", set()),
)
def test_a_search_finds_a_run_by_its(search, ids):
    assert listed(RUN, search=search) == ids


async def test_a_search_reveals_no_command_without_read_fs():
    async def finds(principal):
        return listed(RUN, principal, search="hunter")

    assert await capabilities_for(finds, "read-job") == {"read-fs"}


READER = holder_of("read-job").acl


@cases(
    "name, caller, shown",
    teammate=("default/ann", Principal(READER), "default/ann"),
    other_token=("payroll", Principal(READER), "01234567"),
    own_token=("payroll", Principal(READER, ACLToken(accessor_id="0123456789")), "payroll"),
    any_token_for_management=("payroll", EVERYBODY, "payroll"),
)
def test_the_submitter_that_is_shown_for(name, caller, shown):
    token = ACLToken(accessor_id="0123456789", name=name, policies=("team-default",))
    assert workload.submitter(state_of(token), Query(principal=caller), batch(NomadTokenID="0123456789")) == shown


def test_a_node_shows_only_the_amounts_of_another_teams_allocations():
    own = broker_cluster.make_alloc("own", "n1", cpu=100)
    foreign = replace(broker_cluster.make_alloc("foreign", "n1", cpu=300), namespace="other")
    node = broker_cluster.make_node("n1")
    detail = nodes.node_detail(VisibleState(state_of(node, own, foreign), READER, ("read-job",)), node)
    assert ([amounts[0] for amounts in detail["Hidden"]], detail["CPUReserved"]) == ([300], 400)


def test_a_dead_job_stays_open_until_its_node_reports_the_end():
    store = store_of(batch(Stop=True), make_alloc("a", client_status="running", desired_status="stop"))
    assert finish(activity(store.snapshot(), 0))["Busiest"] == [("", 1)]
    found = finish(activity(after(store, AllocClientUpdate(alloc=(make_alloc("a", client_status="complete"),))), 0))
    assert (found["Busiest"], found["Allocations"], found["Failures"]) == ([], {"complete": 1}, [])


def test_the_remembered_end_of_a_job_goes_with_its_allocation():
    store = store_of(batch(), make_alloc("a", client_status="failed"))
    ends = [finish(job_condition(store.snapshot(), store.snapshot().job("default", "web"), 0)) for _ in range(2)]
    assert ends[0] is ends[1] and ends[0].state == "failed"
    state = after(store, EvalDelete(allocs=("a",)))
    assert finish(job_condition(state, ends[0].job, 0)).state == "unknown"


def test_a_slow_request_does_not_put_an_outdated_entry_into_the_index():
    store = store_of(batch(), make_alloc("a", client_status="complete"))
    slow = job_indexes(store.lasting(), None, 0)
    next(slow)
    state = after(store, JobRegister(job=batch(Meta={"run": "2"}), eval=make_eval("e")))
    (index,) = finish(job_indexes(state, None, 0))
    finish(slow)
    assert (list(index.open), index.finished()) == (["web"], {})


@cases(
    "fields, may_be_idle",
    running=({"client_status": "running"}, True),
    starting=({}, False),
    stopping=({"client_status": "running", "desired_status": "stop"}, False),
)
def test_a_kept_worker_may_be_idle_only_while(fields, may_be_idle):
    job, kept = batch(status="running", Orch=run_blocks.kept_worker()), []
    finish(activity(state_of(job, make_alloc("a", **fields)), 0, into=kept))
    assert kept == [job] * may_be_idle


def test_the_overview_limits_the_problems_of_each_status(monkeypatch):
    monkeypatch.setattr(job_lists, "MAX_PROBLEMS", 1)
    rows = [batch("dead"), *(make_job(name, Status="running") for name in "ab")]
    rows += [make_alloc(f"{name}1", name, client_status="failed") for name in ("dead", "a", "b")]
    found = finish(ui_data.overview(state_of(*rows), Query()).body())
    assert (found["Jobs"], len(found["Problems"]), found["Nodes"]) == ({"failed": 3}, 1, {})


def test_a_crash_loop_of_an_hour_ago_is_over():
    events = (TaskEvent(type="Terminated", time=1), TaskEvent(type="Restarting", time=1, restart_reason="policy"))
    alloc = make_alloc("a", task_states={"main": TaskState(state="running", events=events * 2, restarts=2)})
    assert [bool(crash_loop(alloc, now)) for now in (1, HOUR)] == [True, False]


@cases("rejected, kinds", rejected_group=(("api",), ["missing allocations"]), no_verdict=((), []))
def test_the_withheld_count_of_a_service_with(rejected, kinds):
    job = version(1, rejected=rejected, Status="running")
    state = state_of(job, make_alloc("a", client_status="running"))
    assert [problem.kind for problem in finish(health_of(state, job, 0)).problems] == kinds


@cases(
    "job, span",
    unfinished_run=(batch(status="running", Version=1), (30, 0)),
    finished_run=(batch(Version=1), (30, 40)),
    stopped_run=(batch(Version=2, Stop=True), (30, 40)),
    resubmitted_run=(batch(status="pending", Version=2), (0, 0)),
    service=(make_job(Version=1, Status="dead"), (0, 0)),
)
def test_the_span_of_a(job, span):
    ended = [
        make_alloc(str(number), client_status="complete", job_version=number, create_time=start, modify_time=start + 10)
        for number, start in enumerate((10, 30))
    ]
    assert workload.run_span(state_of(job, *ended), job) == span


@cases("versions, busy", overlaps_and_pauses_left_out=((0, 0, 2), 25), first_version_collected=((2, 2, 2), 0))
def test_the_busy_time_of_a_map_with(versions, busy):
    job = batch(Version=2, Orch={"Run": {"Function": {"Calls": 9}}})
    ended = [
        make_alloc(str(start), client_status="complete", job_version=number, create_time=start, modify_time=start + 10)
        for number, start in zip(versions, (10, 15, 60), strict=True)
    ]
    state = state_of(job, *ended)
    assert (workload.busy_time(state, job, 100), workload.run_span(state, job)) == (busy, (10, 70))


def test_hidden_child_jobs_fill_no_page(monkeypatch):
    monkeypatch.setattr(job_lists, "PAGE_SIZE", 1)
    child = batch("cron/good", ParentID="cron", SubmitTime=2)
    assert listed([batch("cron", SubmitTime=1), child, make_alloc("a", child.id, client_status="complete")]) == {"cron"}


def test_the_activity_has_the_allocations_of_a_purged_job_and_only_the_callers_queue():
    queued = make_job("queued", Namespace="other", Status="pending")
    blocked = replace(make_eval("e", "queued", status="blocked"), namespace="other")
    state = state_of(queued, blocked, make_alloc("a", "purged", client_status="running", desired_status="stop"))
    found = [finish(activity(one, 0)) for one in (state, VisibleState(state, READER, ("read-job",)))]
    assert [(one["Queued"], one["Jobs"], one["Allocations"]) for one in found] == [
        (1, {"pending": 1}, {"running": 1}),
        (0, {}, {"running": 1}),
    ]
