"""A server turns the ingresses' reports into scalings, handovers, a status and metrics."""

import asyncio
import copy
from types import SimpleNamespace

import pytest

from orch.common.tasks import end_tasks
from orch.core.operations.deployments import FailDeployment
from orch.core.operations.endpoints import InterruptTrial
from orch.core.state.store import StateStore
from orch.model.errors import BadRequest, JobModified, NoLeader
from orch.model.scheduling.deployment import TRIAL_INTERRUPTED
from orch.model.serving.endpoint_load import EndpointQuery, Load, LoadReport
from orch.model.values import SECOND
from orch.server.api.metrics.endpoints import ingress_measures, replica_measures
from orch.server.api.metrics.formats import prometheus_text
from orch.server.serving import endpoint_watch
from orch.server.serving.endpoint_watch import EndpointWatch
from tests.server.lone_replica import LoneReplica, other_tasks
from tests.support.cases import cases
from tests.support.cluster import until
from tests.support.virtual_cluster import job

CHAT = "/default/chat"
WAITING = {CHAT: Load(waiting=1)}


class WatchedEndpoints(LoneReplica):
    """Server 1 of two. `error` is what the next writes raise."""

    def __init__(self):
        super().__init__()
        self.watch = EndpointWatch(1, self, self.clock, self.execute)
        self.error, self.writes = None, 0

    async def execute(self, operation):
        self.writes += 1
        if self.error:
            raise self.error
        await super().execute(operation)

    def serve(self, name, *, gpus=1, namespace="default", **endpoint):
        endpoint = {"MinReplicas": 0, "MaxReplicas": 1, "IdleTimeout": 2 * SECOND, **endpoint}
        document = job(name, gpus=gpus, Namespace=namespace, Orch={"Endpoint": endpoint})
        document["TaskGroups"][0]["Networks"] = [{"Mode": "host"}]
        self.submit(document)

    def hear(self, server, loads=(), **fields):
        number = self.watch.reports[server].number + 1 if server in self.watch.reports else 1
        self.watch.hear(LoadReport(server, number, 1.0, dict(loads), **fields))

    async def run(self, seconds, loads=(), **fields):
        """`loads` are those of the other server's ingress."""
        for _ in range(seconds):
            self.now += SECOND
            self.settle()
            self.hear(1, **fields)
            self.hear(2, loads, **fields)
            self.watch._check()
            await asyncio.gather(*other_tasks())

    def status(self, options=()):
        (status,) = self.watch.describe(EndpointQuery("default", "chat"), dict(options))
        return status


@pytest.fixture
def world(monkeypatch, caplog):
    made = WatchedEndpoints()
    monkeypatch.setattr(endpoint_watch, "time", SimpleNamespace(monotonic_ns=lambda: made.now))
    monkeypatch.setattr(EndpointWatch, "servers", [1, 2])
    yield made
    assert not [record for record in caplog.get_records("call") if record.exc_info], "a duty has contained a fault"


@pytest.fixture
async def asleep(world):
    world.serve("chat")
    await world.run(15)
    assert not world.live("chat")
    world.writes = 0
    return world


# --- writes ----------------------------------------------------------------------------------------------------------


@cases("is_leader, replicas", on_the_leader=(True, 1), not_on_a_follower=(False, 0))
async def test_waiting_requests_wake_an_endpoint_at_once_and_with_one_write(asleep, is_leader, replicas):
    asleep.is_leader = is_leader
    asleep.hear(1, WAITING)
    asleep.hear(2, WAITING)
    await asyncio.gather(*other_tasks())
    assert (len(asleep.live("chat")), asleep.writes) == (replicas, replicas)


async def test_the_loop_lets_an_idle_endpoint_sleep(world, monkeypatch):
    monkeypatch.setattr(endpoint_watch, "POLL_SECONDS", 0.001)
    world.serve("chat")
    world.is_leader = False
    await world.run(15)
    assert world.live("chat")
    world.is_leader = True
    running = asyncio.create_task(world.watch.run())
    await until(lambda: not world.live("chat"))
    await end_tasks([running])


async def test_only_scale_downs_wait_for_the_writes_in_flight(asleep, monkeypatch):
    monkeypatch.setattr(endpoint_watch, "MAX_SCALINGS", 0)
    await asleep.run(1, WAITING)
    await asleep.run(20)
    assert asleep.live("chat")
    monkeypatch.setattr(endpoint_watch, "MAX_SCALINGS", 1)
    await asleep.run(1)
    assert not asleep.live("chat")


@cases(
    "error, problems",
    a_rejection_is_shown=(BadRequest("over the quota"), ("cannot scale to 1 replica(s): over the quota",)),
    an_election_is_not=(NoLeader(), ()),
    a_users_update_is_not=(JobModified("changed"), ()),
)
async def test_a_failed_scaling_is_repeated(asleep, error, problems):
    asleep.error = error
    await asleep.run(1, WAITING)
    asleep.hear(2, WAITING)
    status = asleep.status()
    await asyncio.gather(*other_tasks())
    assert (status.problems, status.wait_reason) == (problems, (*problems, "the endpoint is waking")[0])
    asleep.error = None
    await asleep.run(2, WAITING)
    assert (asleep.status().count, asleep.status().problems) == (1, ())


@cases("is_leader, owner", on_the_leader=(True, "chat"), not_on_a_follower=(False, "holder"))
async def test_an_idle_replica_yields_its_gpu_to_waiting_requests(asleep, is_leader, owner):
    asleep.serve("holder", IdleTimeout=600 * SECOND)
    await asleep.run(12)
    asleep.hear(2, WAITING)
    await asyncio.gather(*other_tasks())
    asleep.is_leader = is_leader
    await asleep.run(2, WAITING)
    assert [name for name in ("chat", "holder") if asleep.live(name)] == [owner]


async def test_a_second_search_sees_what_has_changed_since_the_first(asleep):
    asleep.serve("holder", IdleTimeout=600 * SECOND)
    await asleep.run(12)
    await asleep.run(12, WAITING)
    await asleep.run(3, {CHAT: Load(requests=1), "/default/holder": Load(waiting=1)})
    assert [name for name in ("chat", "holder") if asleep.live(name)] == ["holder"]


# --- the status ------------------------------------------------------------------------------------------------------


async def test_the_status_adds_up_the_ingresses_that_report(world):
    world.serve("chat", MinReplicas=1, MaxReplicas=3, Check="/health")
    world.is_leader = False
    world.hear(1, {CHAT: Load(open=1, waiting=2, requests=5, errors=1)}, url="http://one", ready={CHAT: 1})
    world.hear(2, {CHAT: Load(open=4, waiting=8, requests=2)}, url="http://two", ready={CHAT: 1})
    status = world.status()
    assert (status.state, status.check, status.min_replicas, status.max_replicas) == ("ready", "/health", 1, 3)
    assert (status.count, status.healthy, status.open, status.waiting, status.problems) == (1, 1, 5, 10, ())
    assert status.urls == ("http://one/default/chat", "http://two/default/chat")
    assert [(point.requests, point.errors, point.replicas) for point in status.points] == [(7, 1, 1)]
    assert [release.replicas for release in status.serving] == [1]

    world.now += 15 * SECOND
    world.hear(2, url="http://two")
    status = world.status()
    assert (status.urls, status.open, status.waiting, status.wait_reason) == (("http://two/default/chat",), 0, 0, "")
    assert status.problems == ("the ingress of server 1 does not report, so no replica is taken for idle",)
    assert world.watch.own_loads() is None


@cases(
    "ready, problem, expected",
    one_ingress_reaches_no_replica=((1, 0), "", ["no replica is ready at the ingress of server 2:"]),
    a_sick_replica=((0, 0), "", ["no replica is ready at the ingress of server 1, 2:", "1 replica(s) do not respond"]),
    a_port_in_use=((1, 1), "port in use", ["server 2 has no ingress: port in use"]),
)
def test_the_problems_of_an_endpoint(world, ready, problem, expected):
    world.serve("chat")
    world.hear(1, ready={CHAT: ready[0]})
    world.hear(2, ready={CHAT: ready[1]}, problem=problem)
    assert world.status().urls == ()
    assert all(found.startswith(start) for found, start in zip(world.status().problems, expected, strict=True))


async def test_a_replica_that_still_loads_is_no_problem_but_its_interruption_is(world, monkeypatch):
    monkeypatch.setattr(world, "_run_nodes", lambda: None)
    world.serve("chat")
    await world.run(1, ready={CHAT: 0})
    assert world.status().problems == ()
    (alloc,) = world.live("chat")
    await world.execute(InterruptTrial(deployment_id=alloc.deployment_id, alloc_ids=(alloc.id,)))
    assert world.status().problems == (TRIAL_INTERRUPTED,)


async def test_an_endpoint_that_sleeps_after_its_release_has_failed_says_so(world, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(world, "_run_nodes", lambda: None)
        world.serve("chat")
        await world.run(1)
        await world.execute(FailDeployment(deployment_id=world.live("chat")[0].deployment_id))
        description = "Deployment marked as failed - no stable job version to auto revert to"
        failure = (f"the last deployment has failed ({description}): see `orch job status chat`",)
        assert (world.status().state, world.status().problems) == ("failed", failure)
    await world.run(15)
    assert (world.status().state, world.status().problems) == ("failed", failure)
    world.serve("chat", Check="/health")
    await world.run(15)
    assert (world.status().state, world.status().problems) == ("sleeping", ())


async def test_a_stable_release_whose_later_start_has_failed_is_no_problem(asleep, monkeypatch):
    monkeypatch.setattr(asleep, "_run_nodes", lambda: None)
    await asleep.run(1, WAITING)
    await asleep.execute(FailDeployment(deployment_id=asleep.live("chat")[0].deployment_id))
    await asleep.run(1)
    assert asleep.status().problems == ()


@cases("loads, problems", requests_wait=(WAITING, ["no room for a replica"]), nobody_waits=({}, []))
async def test_a_lack_of_room_is_a_problem_only_while_requests_wait(world, loads, problems):
    world.serve("holder", MinReplicas=1)
    world.serve("chat")
    await world.run(1, loads)
    assert [problem.partition(":")[0] for problem in world.status().problems] == problems


@cases(
    "options, needs_token, has_cluster_certificate",
    plain=({}, False, False),
    acls=({"acl_enabled": "1"}, True, False),
    the_apis_certificate=({"tls.http": "1"}, False, True),
    an_own_certificate=({"tls.http": "1", "ingress.cert_file": "own.pem"}, False, False),
)
def test_the_status_says_what_a_caller_needs(world, options, needs_token, has_cluster_certificate):
    world.serve("chat")
    status = world.status(options)
    assert (status.needs_token, status.has_cluster_certificate) == (needs_token, has_cluster_certificate)


@cases("namespace, names", one=("default", ["a", "b"]), all=("", ["a", "b", "c"]))
def test_a_list_has_the_endpoints_of_its_namespace(world, namespace, names):
    world.ask("namespace.upsert", Namespace={"Name": "other"})
    for name, home in (("c", "other"), ("b", "default"), ("a", "default")):
        world.serve(name, gpus=0, namespace=home)
    assert [status.name for status in world.watch.describe(EndpointQuery(namespace), {})] == names


async def test_a_new_endpoint_inherits_no_traffic_from_a_purged_namesake(world):
    world.serve("chat")
    world.hear(1, {CHAT: Load(requests=5)})
    world.ask("job.deregister", JobID="chat", Namespace="default", Purge=True)
    await world.run(1)
    world.serve("chat")
    assert (world.watch.own_totals, [point.requests for point in world.status().points]) == ({}, [0])


# --- metrics ---------------------------------------------------------------------------------------------------------


def scrape(world, shown=None):
    watch = world.watch
    series = (
        *ingress_measures(world.state, watch.own_totals, watch.own_loads(), shown),
        *replica_measures(world.state, watch.replicas, shown),
    )
    text = prometheus_text(filter(None, series)).decode().replace("nomad_orch_endpoint_", "")
    assert ("# TYPE latency_seconds histogram" in text) == ("_bucket" in text)
    rows = (line.split() for line in text.splitlines() if not line.startswith("#"))
    return {name.replace('"', ""): float(value) for name, value in rows}


def test_a_server_exports_the_traffic_of_its_own_ingress(world):
    world.serve("chat", MinReplicas=2, MaxReplicas=2)
    world.hear(1, {CHAT: Load(requests=2, errors=1, latencies={0: 2}, latency_seconds=0.25)})
    world.hear(1, {CHAT: Load(open=4, requests=3, latencies={1: 1, 17: 2}, latency_seconds=4000)})
    world.hear(2, {CHAT: Load(open=100, requests=100)})
    values = {
        name.replace("job=chat", "").replace("namespace=default", "").replace(",", "").replace("{}", ""): value
        for name, value in scrape(world).items()
    }
    buckets = [values.pop(name) for name in tuple(values) if "_bucket" in name]
    assert buckets == [2] + [3] * 16 + [5]
    assert values == {
        "requests": 5,
        "errors": 1,
        "latency_seconds_count": 5,
        "latency_seconds_sum": 4000.25,
        "open_requests": 4,
        "waiting_requests": 0,
        "wanted_replicas": 2,
        "healthy_replicas": 1,
    }


def test_endpoints_that_are_not_shown_have_only_the_sums_of_their_gauges(world):
    for name in ("chat", "embed"):
        world.serve(name, gpus=0)
    world.hear(1, {CHAT: Load(open=1, requests=9), "/default/embed": Load(open=2)})
    sums = {"open_requests": 3, "waiting_requests": 0, "wanted_replicas": 2, "healthy_replicas": 2}
    assert scrape(world, shown=set()) == {f"{name}{{namespace=default}}": value for name, value in sums.items()}
    shown = scrape(world, shown={("default", "chat")})
    assert shown["open_requests{namespace=default}"] == 2
    assert [value for name, value in shown.items() if name.startswith("requests{")] == [9]


def test_an_endpoint_without_traffic_has_zeros_and_no_histogram(world):
    world.serve("chat")
    world.hear(1)
    values = {name.partition("{")[0]: value for name, value in scrape(world).items() if "replicas" not in name}
    assert values == dict.fromkeys(("requests", "errors", "open_requests", "waiting_requests"), 0)


# --- rare turns ------------------------------------------------------------------------------------------------------


@pytest.fixture
async def roomless(asleep):
    """`chat` has asked for a replica, and the idle `holder` has the only GPU."""
    asleep.serve("holder", IdleTimeout=600 * SECOND)
    await asleep.run(12)
    asleep.hear(2, WAITING)
    await asyncio.gather(*other_tasks())
    return asleep


async def test_one_search_runs_at_a_time(roomless):
    for _ in range(2):
        roomless.watch._check()
    searches = other_tasks()
    await asyncio.gather(*searches)
    assert len(searches) == 1


async def test_a_handover_whose_write_fails_is_no_fault_and_no_problem_of_the_holder(roomless):
    roomless.error, roomless.writes = JobModified("changed"), 0
    await roomless.run(1, WAITING)
    assert (roomless.writes, len(roomless.live("holder"))) == (1, 1)


async def test_a_view_that_the_store_no_longer_covers_is_rebuilt(roomless, monkeypatch):
    views = []
    monkeypatch.setattr(endpoint_watch, "choose_victims", lambda _, view, spare, now: views.append(view) or [])
    await roomless.run(4, WAITING)
    with monkeypatch.context() as patch:
        patch.setattr(StateStore, "covers", lambda *_: False)
        roomless.now += 3 * SECOND
        await roomless.watch._make_room()
    assert [view is views[0] for view in views] == [True, True, False]


async def test_a_view_of_the_state_before_a_restore_is_not_kept(roomless, monkeypatch):
    def restore(*_, now):
        roomless.store = copy.copy(roomless.store)
        return []

    monkeypatch.setattr(endpoint_watch, "choose_victims", restore)
    await roomless.watch._make_room()
    assert roomless.watch._view is None


async def test_a_rejected_write_that_is_no_scaling_is_no_problem(world, monkeypatch):
    world.serve("chat")
    world.error = BadRequest("the deployment has ended")
    write = InterruptTrial(deployment_id="gone", alloc_ids=())
    monkeypatch.setattr(endpoint_watch.Control, "follow", lambda *_, now: write)
    await world.run(2)
    assert (world.writes, world.status().problems) == (2, ())


@cases("name", purged="gone", no_longer_an_endpoint="web")
async def test_a_late_report_of_a_former_endpoint_causes_no_write(world, name):
    world.submit(job("web"))
    await world.run(1, {f"/default/{name}": Load(waiting=1)})
    assert world.writes == 0


async def test_a_namesake_in_another_namespace_has_its_own_requests(asleep):
    asleep.ask("namespace.upsert", Namespace={"Name": "other"})
    asleep.serve("chat", gpus=0, namespace="other")
    await asleep.run(15)
    asleep.hear(2, {"/other/chat": Load(waiting=1)})
    await asyncio.gather(*other_tasks())
    statuses = asleep.watch.describe(EndpointQuery(""), {})
    assert [(one.namespace, one.count, one.waiting) for one in statuses] == [("default", 0, 0), ("other", 1, 1)]
