"""Which workers a job that waits for quota chooses, and who may use the quota that those workers give up."""

from msgspec.structs import replace

from orch.core.scheduling.evaluate import CreateEvals
from orch.core.scheduling.waiting.quota_workers import MAX_STEP
from orch.model.allocs.alloc import DesiredTransition
from orch.model.scheduling.evaluation import Plan
from orch.model.scheduling.waiting import CAPACITY_KEY, WORKER_KEY, Claim, QueueTerms, Reservation, Waiting
from orch.model.tenants.security import Namespace
from orch.model.values import HOUR
from tests.core.scheduling.scenes import first_request, job, node, quota_of, scene, sized
from tests.support import run_blocks
from tests.support.broker_cluster import make_alloc, make_eval
from tests.support.cases import cases

NOW = 10
RUN = job(kind="batch")
LARGE_NODE = node(1, cpu=100_000)


def worker(name, created, *, alloc=None, cpu=500, **fields):
    """An array with one worker."""
    array = job(**{"job_id": name, "kind": "batch", "Priority": 30, "Orch": run_blocks.function(9), **fields})
    running = make_alloc(name, "n1", cpu=cpu, job_id=name, namespace=array.namespace, create_time=created)
    return array, replace(running, **alloc or {})


def keys_of(*rows, **fields):
    """The chosen workers, and the key of free capacity."""
    bundle, view = scene(*rows, **fields)
    allocs = dict(view.allocs)
    keys = first_request(bundle, view, NOW).evals[0].waiting.keys
    assert view.allocs == allocs
    return [key.removeprefix(WORKER_KEY) for key in keys if key.startswith((WORKER_KEY, CAPACITY_KEY))]


PROTECTED = {"Orch": {"MinRunDuration": HOUR, **run_blocks.function(9)}}
GIVES_WAY = {"alloc": {"desired_transition": DesiredTransition(reason="preempted")}}


@cases(
    "older, newer, chosen",
    oldest=({}, {}, ["older"]),
    lowest_priority=({}, {"Priority": 20}, ["newer"]),
    protected_last=({"Priority": 20, **PROTECTED}, {}, ["newer"]),
    protected_if_there_is_no_other=({"Orch": None}, PROTECTED, ["newer"]),
    already_giving_way=({}, GIVES_WAY, ["newer"]),
    already_stopping=({}, {"alloc": {"desired_status": "stop"}}, ["newer"]),
    on_a_reachable_node=({"alloc": {"node_id": "n2"}}, {}, ["newer"]),
    none_of_equal_priority=({"Priority": 50}, {"Priority": 50}, []),
)
def test_the_chosen_worker_is(older, newer, chosen):
    workers = *worker("older", 1, **older), *worker("newer", 2, **newer), *worker("outsider", 0, Namespace="team")
    assert keys_of(RUN, *quota_of(1000), LARGE_NODE, node(2, "disconnected"), *workers) == chosen


@cases(
    "run, nodes, terms, keys",
    job_with_its_turn=(RUN, [LARGE_NODE], QueueTerms(), ["w"]),
    job_behind_another=(RUN, [LARGE_NODE], QueueTerms(may_await_workers=False), []),
    job_that_would_lack_capacity=(job(sized(600), kind="batch"), [node(1, cpu=599)], QueueTerms(), [CAPACITY_KEY]),
    job_above_the_whole_quota=(job(sized(601), kind="batch"), [LARGE_NODE], QueueTerms(), []),
)
def test_keys_of_a(run, nodes, terms, keys):
    assert keys_of(run, *quota_of(600), *nodes, *worker("w", 1), terms=terms) == keys


def test_workers_are_chosen_for_a_few_allocations_at_a_time():
    workers = [row for number in range(MAX_STEP + 1) for row in worker(f"w{number}", number)]
    rows = job(sized(count=MAX_STEP + 1), kind="batch"), *quota_of(500 * (MAX_STEP + 1)), LARGE_NODE, *workers
    assert keys_of(*rows) == [f"w{number}" for number in range(MAX_STEP)]


@cases("kept, request_type", lacking_dimension=(("cpu",), CreateEvals), other_dimension=(("device",), Plan))
def test_kept_quota_holds_back_even_a_team_that_may_borrow(kept, request_type):
    bundle, view = scene(RUN, *quota_of(1000, borrow=True), LARGE_NODE, terms=QueueTerms(kept_quota=kept))
    assert isinstance(first_request(bundle, view), request_type)


@cases("namespace, keys", own_worker=("default", []), worker_of_a_namesake=("team", ["web"]))
def test_a_job_under_a_shared_quota_chooses_the(namespace, keys):
    array, running = worker("web", 1, Namespace=namespace)
    newer = job(sized(count=2), kind="batch").changed(version=1, job_modify_index=9, meta=array.meta)
    rows = *quota_of(500), Namespace(name="team", quota="q"), LARGE_NODE, array, replace(running, name="web.g[0]")
    assert keys_of(newer, *rows) == keys


@cases(
    "earlier, many, newer_cpu, chosen",
    large_choice=(["newer"], 0, 500, ["newer"]),
    small_choice=(["newer"], 1, 500, ["older"]),
    choice_with_a_spare_worker=(["older", "newer"], 0, 500, ["older"]),
    choice_that_is_too_little=(["newer"], 0, 100, ["older"]),
)
def test_workers_after_an_earlier(monkeypatch, earlier, many, newer_cpu, chosen):
    monkeypatch.setattr("orch.core.scheduling.waiting.quota_workers.MANY_WORKERS", many)
    waiting = Waiting(keys=tuple(WORKER_KEY + name for name in earlier))
    evaluation = make_eval("e", type="batch", triggered_by="job-register", waiting=waiting)
    workers = *worker("older", 1), *worker("newer", 2, cpu=newer_cpu)
    assert keys_of(RUN, *quota_of(500 + newer_cpu), LARGE_NODE, *workers, eval=evaluation) == chosen


def test_no_worker_is_chosen_for_capacity_that_a_job_ahead_has_reserved():
    terms = QueueTerms(ahead=(Reservation(claims=(Claim(node_id="n1", cpu=1000),)),))
    assert keys_of(RUN, *quota_of(500), node(1), *worker("w", 1), terms=terms) == [CAPACITY_KEY]
