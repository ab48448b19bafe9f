"""The servers' rules for routes, trials, drains, yielding and the status, each in a small world without chance."""

import math

import pytest
from msgspec.structs import replace

from orch.core.operations.endpoints import InterruptTrial
from orch.core.operations.evals import StopAlloc
from orch.core.serving import reasons, trials
from orch.core.serving.autoscale import Replicas, replicas_of
from orch.core.serving.control import HANDOVER_LIMIT, Control
from orch.core.serving.releases import roomless_canary, served_releases, slow_drains
from orch.core.serving.routes import Routes
from orch.core.serving.yielding import live_replicas
from orch.model.allocs.alloc import FAILED, STOP, AllocDeploymentStatus
from orch.model.errors import BadRequest
from orch.model.jobs.options import Endpoint
from orch.model.serving.endpoint_load import Load, LoadReport, ServedRelease
from orch.model.serving.endpoints import DEFAULT_PORT, RELAY_PORT, relay_key
from orch.model.serving.routes import Target, Update
from orch.model.spec.intake.endpoints import port_of
from orch.model.values import SECOND
from tests.core.serving.simulation.world import SERVERS, START_TIMEOUT, ServingSimulation, Spec
from tests.support.cases import cases
from tests.support.virtual_cluster import job as plain_job

DIGEST = "a" * 64


def serving(gpus=1, **fields):
    """A world in which `chat` has a stable release, which sleeps if its `idle_timeout` is short."""
    spec = Spec("chat", **fields)
    world = ServingSimulation([gpus], [spec])
    world.serve(spec)
    world.run(15 + spec.load_seconds)
    return world, spec


def release(world, spec, *, is_bad=True, **update):
    spec.release, spec.is_bad = spec.release + 1, is_bad
    document = spec.job()
    if update:
        document["TaskGroups"][0]["Update"] = update
    world.ask("job.register", Job=document, JobID=spec.name, Namespace="default")
    world.run(4)


def live(world, name="chat"):
    """Each replica's release, with a "c" for a canary."""
    allocs = [alloc for alloc in world.state.allocs_by_job("default", name) if not alloc.is_terminal]
    releases = [world.state.job_of(alloc).task_groups[0].tasks[0].env["RELEASE"] for alloc in allocs]
    return sorted(number + "c" * alloc.is_canary for number, alloc in zip(releases, allocs, strict=True))


def deployment(world):
    return world.state.latest_deployment("default", "chat")


# --- routes ----------------------------------------------------------------------------------------------------------


def test_routes_follow_tokens_stops_and_purges():
    world, _ = serving(concurrency=3, most=2)
    routes, job = Routes(), {"JobID": "chat", "Namespace": "default"}
    first = routes.changes(world.state)
    (route,) = first.routes
    assert (first.is_whole, route.path, len(route.targets)) == (True, "/default/chat", 1)
    assert (route.concurrency, route.max_replicas, route.wait_seconds, route.host_header) == (3, 2, 300, "")
    assert routes.changes(world.state) is None
    world.ask("endpoint.token.create", Name="caller", Digest=DIGEST, **job)
    update = routes.changes(world.state)
    assert (update.is_whole, update.routes[0].digests) == (False, {DIGEST})
    world.ask("endpoint.token.revoke", Name="caller", **job)
    assert not routes.changes(world.state).routes[0].digests
    world.ask("job.deregister", **job)
    (route,) = routes.changes(world.state).routes
    assert (route.is_stopped, route.targets) == (True, ())
    world.ask("job.deregister", Purge=True, **job)
    world.run(3)
    assert routes.changes(world.state).removed == ("/default/chat",)


def test_a_route_has_the_endpoints_settings_and_the_address_and_key_of_each_relay():
    world = ServingSimulation([1], [spec := Spec("chat")])
    document, origins = spec.job(), ["https://app.example"]
    settings = {"MaxQueue": 7, "MaxRequestSize": "2KiB", "AllowedOrigins": origins, "Sticky": True, "Localhost": True}
    document["Orch"]["Endpoint"].update(settings)
    world.ask("job.register", Job=document, JobID="chat", Namespace="default")
    world.run(1)
    (route,), (alloc,), (node,) = Routes().changes(world.state).routes, world.state.allocs(), world.state.nodes()
    assert (route.max_queue, route.max_request_bytes, route.allowed_origins) == (7, 2048, tuple(origins))
    assert (route.has_affinity, route.host_header) == (True, f"localhost:{DEFAULT_PORT}")
    port = port_of(alloc, RELAY_PORT).value
    assert route.targets == (Target("10.0.0.1", port, relay_key(node.secret_id, alloc.id), alloc.id, has_tls=True),)


def test_an_ingress_learns_that_no_endpoint_is_left():
    world, routes = ServingSimulation([1], []), Routes()
    assert routes.changes(world.state) == Update(is_whole=True)
    world.ask("job.register", Job=plain_job("web"), JobID="web", Namespace="default")
    assert routes.changes(world.state) is None


def test_the_status_names_a_release_by_its_first_version_and_none_after_a_stop():
    world, _ = serving(2, most=2)
    world.ask("job.scale", JobID="chat", Namespace="default", Group="g", Count=2)
    world.settle()
    assert served_releases(world.state, world.job("chat")) == (ServedRelease(0, (), 2),)
    world.ask("job.deregister", JobID="chat", Namespace="default")
    assert served_releases(world.state, world.job("chat")) == ()


@pytest.mark.parametrize(
    ("gpus", "update", "is_paused", "is_promoted"),
    [
        pytest.param(1, {}, False, True, id="the old replica has the only GPU"),
        pytest.param(2, {}, False, False, id="no node could ever take the release"),
        pytest.param(1, {"Canary": 1, "AutoPromote": False}, False, False, id="a user promotes"),
        pytest.param(1, {}, True, False, id="a user has paused"),
    ],
)
def test_when_a_canary_without_room_is_promoted(gpus, update, is_paused, is_promoted):
    world, spec = serving(least=1)
    spec.release = 1
    (group,) = (document := spec.job())["TaskGroups"]
    group["Tasks"][0]["Resources"]["Devices"][0]["Count"] = gpus
    group.update({"Update": update} if update else {})
    world.ask("job.register", Job=document, JobID="chat", Namespace="default")
    world.settle()
    if is_paused:
        world.ask("deployment.pause", DeploymentID=deployment(world).id, Pause=True)
    assert roomless_canary(world.state, world.job("chat")) == (deployment(world) if is_promoted else None)


def test_neither_a_canary_nor_a_draining_replica_is_routed_or_named_as_serving():
    world, spec = serving(2)
    stream = world.call("chat", work=1000)

    def routed():
        return [target.alloc_id for target in Routes().changes(world.state).routes[0].targets]

    def served():
        return served_releases(world.state, world.job("chat"))

    before = served()
    release(world, spec, is_bad=False, Canary=1, AutoPromote=False)
    assert (live(world), routed(), served()) == (["0", "1c"], [stream.backend.target.alloc_id], before)
    world.run(3)
    world.ask("deployment.promote", DeploymentID=deployment(world).id, All=True)
    world.run(1)
    assert len(world.programs) == 2 and len(routed()) == 1 and stream.backend.target.alloc_id not in routed()
    assert len(served()) == 1 and served() != before


# --- trials ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("loading", "start_timeout", "interruptions", "length"),
    [(5, 1800, 0, 30), (5, 20, 0, 10), (40, 1800, 0, 80), (5, 1800, 1, 120), (40, 1800, 2, 1280)],
)
def test_the_length_of_a_trial(loading, start_timeout, interruptions, length):
    assert trials.trial_length(loading * SECOND, start_timeout * SECOND, interruptions) == length * SECOND


def trial_of(length, idle_timeout=300):
    endpoint = Endpoint.trusted({"StartTimeout": 600 * SECOND, "IdleTimeout": idle_timeout * SECOND})
    return trials.Trial(length * SECOND, endpoint)


@pytest.mark.parametrize(("length", "lasted", "is_over"), [(30, 29, False), (30, 30, True), (600, 9999, False)])
def test_when_a_trial_is_interrupted(length, lasted, is_over):
    assert trial_of(length).is_over(lasted * SECOND) == is_over


@pytest.mark.parametrize(
    ("length", "idle_timeout", "paused_for", "idle_for", "may_begin"),
    [
        (120, 300, 119, 59, False),
        (120, 300, 120, 0, True),
        (120, 300, 0, 60, True),
        (120, 5, 0, 5, True),
        (999, 300, 600, 0, True),
    ],
)
def test_when_the_next_trial_begins(length, idle_timeout, paused_for, idle_for, may_begin):
    trial = trial_of(length, idle_timeout)
    assert trial.may_begin(paused_for=paused_for * SECOND, idle_for=idle_for * SECOND, is_served=True) == may_begin


@pytest.mark.parametrize(("paused_for", "may_begin"), [(29, False), (30, True)])
def test_a_stable_release_that_does_not_serve_gets_as_long_as_the_last_trial(paused_for, may_begin):
    assert trial_of(120).may_begin(paused_for=paused_for * SECOND, idle_for=0, is_served=False) == may_begin


def test_a_repair_does_not_wait_long_for_a_stable_release_that_has_broken():
    world, spec = serving(idle_timeout=2)
    spec.load_seconds = 50
    release(world, spec, is_bad=False)
    call = world.call("chat")
    while not trials.is_interrupted(deployment(world)):
        world.step()
    world.run(2)
    (stable,) = world.programs.values()
    stable.loaded_at = math.inf
    world.run(30 + 50 + 10)
    assert call.status == 200


@pytest.mark.parametrize(("loading", "interruptions"), [(2, 1), (40, 0)])
def test_a_restarted_server_knows_how_long_the_stable_release_loads(loading, interruptions):
    world, spec = serving(load_seconds=loading, idle_timeout=2)
    world.control = Control()
    world.run(2)
    release(world, spec)
    world.call("chat")
    world.run(41)
    assert trials.interruptions_of(world.state, deployment(world)) == interruptions


def test_without_a_record_of_the_stable_releases_loading_a_trial_is_not_interrupted():
    world, _ = serving()
    (alloc,) = world.state.allocs()
    assert trials.recorded_loading_time([replace(alloc, deployment_status=None)]) is None
    assert trials.trial_length(None, 1800 * SECOND, 0) == 1800 * SECOND


@pytest.mark.parametrize(
    ("update", "replicas"),
    [({}, ["1c"]), ({"Canary": 1, "AutoPromote": False}, ["1"]), ({"Canary": 2, "AutoPromote": True}, ["1"])],
)
def test_a_sleeping_endpoints_release_is_a_canary_only_if_that_needs_no_user_and_no_more_room(update, replicas):
    world, spec = serving(2, idle_timeout=2)
    release(world, spec, **update)
    assert live(world) == replicas


@pytest.mark.parametrize(
    ("gpus", "least", "loading", "has_request", "replicas"),
    [
        pytest.param(1, 0, 2, True, ["0"], id="a waiting request interrupts a sleeping endpoint's trial"),
        pytest.param(1, 0, 2, False, ["1c"], id="no request waits"),
        pytest.param(1, 0, 40, True, ["1c"], id="the stable release was slow too"),
        pytest.param(1, 1, 2, True, ["1"], id="the release has replaced the last replica"),
        pytest.param(2, 1, 2, True, ["0", "1c"], id="the stable release serves beside the trial"),
    ],
)
def test_what_runs_after_45_seconds_of_a_bad_release(gpus, least, loading, has_request, replicas):
    world, spec = serving(gpus, least=least, load_seconds=loading, idle_timeout=8)
    release(world, spec)
    if has_request:
        world.call("chat")
    world.run(41)
    assert live(world) == replicas
    assert trials.is_interrupted(deployment(world)) == (replicas == ["0"])


def test_a_first_release_is_never_interrupted():
    world = ServingSimulation([1], [spec := Spec("chat", is_bad=True)])
    world.serve(spec)
    world.run(2)
    world.call("chat")
    world.run(60)
    assert deployment(world).status == "running"


def test_a_users_pause_is_not_resumed():
    world, spec = serving(least=1)
    release(world, spec)
    world.ask("deployment.pause", DeploymentID=deployment(world).id, Pause=True)
    world.call("chat")
    world.run(140)
    assert (deployment(world).status, live(world)) == ("paused", ["1"])


def test_an_interruption_that_comes_after_the_release_is_healthy_changes_nothing():
    world, spec = serving(2)
    release(world, spec, is_bad=False, Canary=1, AutoPromote=False)
    world.run(3)
    world.execute(InterruptTrial(deployment_id=deployment(world).id, alloc_ids=tuple(world.programs)))
    world.run(1)
    assert (deployment(world).status, live(world)) == ("running", ["0", "1c"])


@pytest.mark.parametrize(("gpus", "new_timeout", "is_cut"), [(1, 5, True), (1, 3600, False), (2, 5, False)])
def test_the_newest_drain_timeout_applies_only_while_nothing_serves(gpus, new_timeout, is_cut):
    world, spec = serving(gpus, load_seconds=1)
    stream = world.call("chat", work=1000)
    spec.drain_timeout = new_timeout
    release(world, spec, is_bad=False)
    assert stream in world.calls
    world.run(10)
    assert (stream not in world.calls) == is_cut


# --- yielding --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("priority", "loading", "has_yielded"),
    [
        pytest.param(50, 2, True, id="the same priority"),
        pytest.param(51, 2, False, id="a higher priority"),
        pytest.param(50, 60, False, id="its turn is not over"),
    ],
)
def test_which_endpoint_yields(priority, loading, has_yielded):
    holder, sleeper = Spec("holder", load_seconds=loading), Spec("chat", idle_timeout=2)
    world = ServingSimulation([1], [holder, sleeper])
    world.serve(sleeper)
    world.run(15)
    world.ask("job.register", Job={**holder.job(), "Priority": priority}, JobID="holder", Namespace="default")
    world.run(loading + 15)
    world.call("chat")
    world.run(8)
    assert (live(world, "holder") == []) == has_yielded


@pytest.mark.parametrize(("quiet_seconds", "has_yielded"), [(10, False), (60, True)])
def test_an_endpoint_that_serves_takes_room_only_from_a_quiet_endpoint(quiet_seconds, has_yielded):
    specs = [Spec("holder"), Spec("chat", most=2, concurrency=1)]
    world = ServingSimulation([2], specs)
    for spec in specs:
        world.serve(spec)
    world.run(20)
    world.call("holder")
    world.run(quiet_seconds)
    for _ in range(4):
        world.call("chat", work=100)
    world.run(14)
    assert (live(world, "holder") == []) == has_yielded


def sleeper_beside_holder():
    """A world in which `chat` sleeps, and `holder` has the only GPU and has had its turn."""
    holder, sleeper = Spec("holder"), Spec("chat", idle_timeout=2)
    world = ServingSimulation([1], [holder, sleeper])
    for spec in (sleeper, holder):
        world.serve(spec)
        world.run(17)
    return world


@pytest.mark.parametrize(("later", "grows"), [(0, False), (HANDOVER_LIMIT + 1, True)])
def test_an_endpoint_that_has_yielded_does_not_take_the_room_back_during_the_handover(later, grows):
    world = sleeper_beside_holder()
    world.call("chat")
    while live(world, "holder"):
        world.step()
    control, now = world.control, world.now + later
    control.hear(LoadReport(1, 0, 1.0, {"/default/holder": Load(waiting=1)}), now=now)
    writes = {}
    for name in ("chat", "holder"):
        job = world.job(name)
        writes[name] = control.follow(world.state, job, control.replicas(world.state, job, now=now), SERVERS, now=now)
    assert (writes["holder"] is not None) == grows


# --- the status ------------------------------------------------------------------------------------------------------


def reason(world):
    job = world.job("chat")
    return reasons.wait_reason(world.state, job, world.control.replicas(world.state, job, now=world.now))


def freeze(world, spec):
    next(iter(world.programs.values())).fall_ill("frozen", world.second, math.inf)
    world.run(40)


def crash(world, spec):
    world.exit(world.state.alloc(next(iter(world.programs))), FAILED)
    world.run(1)


def drain(world, spec):
    world.call("chat", work=1000)
    spec.drain_timeout = 120
    release(world, spec)


@pytest.mark.parametrize(
    ("fields", "event", "words"),
    [
        ({}, lambda *_: None, "each ready replica has 8 open request(s)"),
        ({"idle_timeout": 2}, lambda *_: None, "the endpoint is waking"),
        ({}, release, "has not responded to / without a server error yet"),
        ({"check": "/health"}, release, "has not passed the check /health yet"),
        ({}, crash, "has failed, and will be replaced"),
        ({}, drain, "finishes its requests, for at most 2m"),
        ({}, drain, "has yet to start on node"),
        ({"least": 1}, freeze, "they count towards the maximum of 1, so no further substitute starts"),
        ({"least": 1, "most": 3}, freeze, "get no new requests; no room for a replica"),
    ],
)
def test_why_a_request_waits(fields, event, words):
    world, spec = serving(**fields)
    event(world, spec)
    assert words in reason(world)


def test_the_substitute_of_a_sick_replica_gets_the_gpu_of_an_idle_endpoint():
    specs = [Spec("chat", least=1, most=2), Spec("holder")]
    world = ServingSimulation([2], specs)
    for spec in specs:
        world.serve(spec)
    world.run(20)
    next(program for program in world.programs.values() if program.name == "chat").fall_ill("frozen", 20, math.inf)
    world.run(40)
    call = world.call("chat")
    world.run(15)
    assert call.status == 200


@pytest.mark.parametrize(("most", "replicas"), [(1, 1), (2, 2)])
def test_a_sick_replica_gets_a_substitute_only_within_the_maximum(most, replicas):
    world, spec = serving(2, least=1, most=most)
    freeze(world, spec)
    assert len(live(world)) == replicas


def test_a_substitute_keeps_serving_when_the_replica_that_was_sick_goes():
    world, _ = serving(2, least=1, most=2, load_seconds=20, idle_timeout=15)
    (sick,) = world.programs.values()
    sick.fall_ill("frozen", world.second, START_TIMEOUT + 10)
    world.run(START_TIMEOUT)
    (substitute,) = world.programs.keys() - {sick.id}
    world.run(50)
    assert list(world.programs) == [substitute]


def test_a_range_that_was_raised_for_a_sick_replica_is_not_reverted():
    world, spec = serving(3, least=1, concurrency=1, idle_timeout=15)
    freeze(world, spec)
    spec.most = 3
    world.serve(spec)
    world.run(START_TIMEOUT + 60)
    assert world.job("chat").endpoint.max_replicas == 3
    for _ in range(3):
        world.call("chat", work=100)
    world.run(30)
    assert sum(program.is_ready for program in world.programs.values()) == 3


def test_a_failed_release_is_reverted_with_its_range():
    world, spec = serving(2, least=1)
    spec.most = 3
    release(world, spec)
    world.run(START_TIMEOUT + 10)
    assert (live(world), world.job("chat").endpoint.max_replicas) == (["0"], 1)


@pytest.mark.parametrize(
    ("is_stopped", "replicas", "name"),
    [
        (True, Replicas(0), "stopped"),
        (False, Replicas(0), "sleeping"),
        (False, Replicas(1, sick=1), "starting"),
        (False, Replicas(2, healthy=1), "ready"),
    ],
)
def test_the_name_of_a_state(is_stopped, replicas, name):
    world, _ = serving()
    assert reasons.state_name(world.state, world.job("chat").changed(stop=is_stopped), replicas) == name


# --- rare turns ------------------------------------------------------------------------------------------------------


@cases(
    "ready, expected",
    no_report=(None, Replicas(2, healthy=2)),
    all_are_ready=(2, Replicas(2, healthy=2)),
    a_stopped_replica_is_still_reported=(3, Replicas(2, healthy=2)),
    one_is_sick=(1, Replicas(2, healthy=1, is_starting=True, sick=1)),
    all_are_sick=(0, Replicas(2, sick=2)),
)
def test_the_replicas_by_the_ingresses_count(ready, expected):
    world, _ = serving(2, least=2, most=2)
    assert replicas_of(world.state, world.job("chat"), ready) == expected


def test_a_healthy_canary_that_gets_no_request_is_not_sick():
    world, spec = serving(2, least=1)
    release(world, spec, is_bad=False, Canary=1, AutoPromote=False)
    world.run(3)
    assert replicas_of(world.state, world.job("chat"), 1) == Replicas(1, healthy=1, is_unproven=True)


def test_a_held_endpoint_keeps_its_first_replica_and_says_why_requests_wait():
    world = ServingSimulation([1], [spec := Spec("chat", idle_timeout=2)])
    world.ask("job.register", Job=plain_job("train", seconds=600), JobID="train", Namespace="default")
    document = spec.job()
    document["Orch"]["After"] = ["train"]
    world.ask("job.register", Job=document, JobID="chat", Namespace="default")
    world.settle()
    assert replicas_of(world.state, world.job("chat"), None).is_unproven
    assert reason(world) == "the job is held: see `orch job status chat`"


def run_without_schedulers(world, seconds):
    world.settle = lambda: None
    world.run(seconds)
    del world.settle


@cases("is_first", a_first_release=True, a_release_of_a_sleeping_endpoint=False)
def test_a_release_keeps_its_replica_until_a_late_scheduler_has_tried_the_release(is_first):
    world, spec = (
        (ServingSimulation([1], [spec := Spec("chat", idle_timeout=2)]), spec) if is_first else serving(idle_timeout=2)
    )
    spec.release = 1
    world.ask("job.register", Job=spec.job(), JobID="chat", Namespace="default")
    submitted = world.job("chat").version
    run_without_schedulers(world, 10)
    assert world.job("chat").task_groups[0].count == 1
    world.run(20)
    assert world.state.job_version("default", "chat", submitted).stable
    assert world.job("chat").task_groups[0].count == 0


def test_waking_a_stable_release_is_no_trial():
    world, _ = serving(idle_timeout=2)
    world.ask("job.scale", JobID="chat", Namespace="default", Group="g", Count=1)
    assert not replicas_of(world.state, world.job("chat"), None).is_unproven


@cases(
    "has_failed, wait_until, is_unproven",
    a_due_evaluation=(False, 0, True),
    a_delayed_reschedule=(False, 1, False),
    the_release_has_had_its_deployment=(True, 0, False),
)
def test_which_open_evaluation_may_still_begin_a_trial(has_failed, wait_until, is_unproven):
    world, spec = serving(2, least=1)
    release(world, spec)
    latest = replace(deployment(world), status="failed") if has_failed else None
    evaluation = replace(world.state.evals_by_job("default", "chat")[0], status="pending", wait_until=wait_until)
    state = Altered(world.state, latest_deployment=latest, live_eval_count=1, evals_by_job=[evaluation])
    assert replicas_of(state, world.job("chat"), None).is_unproven == is_unproven


def test_a_trial_is_interrupted_only_while_a_request_waits():
    world, spec = serving(idle_timeout=2)
    release(world, spec)
    world.call("chat", patience=5)
    world.run(41)
    assert live(world) == ["1c"]
    world.call("chat")
    world.run(2)
    assert trials.is_interrupted(deployment(world))


def test_a_stable_release_that_its_namespace_now_rejects_is_not_woken(monkeypatch):
    def reject(job, namespace):
        raise BadRequest("the namespace allows no such driver")

    world, spec = serving(2, idle_timeout=2)
    release(world, spec)
    assert trials.must_wake_stable(world.state, world.job("chat"))
    monkeypatch.setattr(trials, "admitted", reject)
    assert not trials.must_wake_stable(world.state, world.job("chat"))


@cases(
    "seconds, has_request, is_stopped",
    shorter_than_a_trial=(5, True, False),
    as_long_as_a_trial=(30, True, True),
    nobody_waits=(30, False, False),
)
def test_the_loading_replica_of_a_superseded_release(seconds, has_request, is_stopped):
    world, spec = serving(least=1)
    release(world, spec)
    (superseded,) = live_replicas(world.state, world.job("chat"))
    spec.release += 1
    world.serve(spec)
    job, now = world.job("chat"), world.now + seconds * SECOND
    world.control.hear(LoadReport(1, 0, 1.0, {"/default/chat": Load(waiting=has_request)}), now=now)
    write = world.control.follow(world.state, job, world.control.replicas(world.state, job, now=now), SERVERS, now=now)
    assert (write == StopAlloc(alloc_id=superseded.id, no_shutdown_delay=True)) == is_stopped


def test_a_canary_is_not_promoted_for_room_that_a_draining_replica_is_giving_up():
    world, spec = serving(2, least=1, most=2)
    world.ask("job.scale", JobID="chat", Namespace="default", Group="g", Count=2)
    world.run(5)
    world.ask("job.scale", JobID="chat", Namespace="default", Group="g", Count=1)
    world.settle()
    spec.release = 1
    world.serve(spec)
    assert world.state.stopping("default", "chat") and world.state.blocked_evals_by_job("default", "chat")
    assert roomless_canary(world.state, world.job("chat")) is None


def test_a_drain_that_was_cut_is_not_cut_again():
    world, spec = serving()
    drain(world, spec)
    (draining,) = slow_drains(world.state, world.job("chat"))
    world.execute(StopAlloc(alloc_id=draining.id, no_shutdown_delay=True))
    assert slow_drains(world.state, world.job("chat")) == []


def test_the_drain_of_an_endpoint_that_wants_no_replica_keeps_its_own_timeout():
    world, spec = serving()
    drain(world, spec)
    job, asleep = world.job("chat"), Replicas(0)
    for now in (world.now, world.now + 600 * SECOND):
        assert world.control.follow(world.state, job, asleep, SERVERS, now=now + 60 * SECOND) is None


class Altered:
    """A state in which some queries have the given results."""

    def __init__(self, state, **results):
        self._state, self._results = state, results

    def __getattr__(self, name):
        return (lambda *_, **__: self._results[name]) if name in self._results else getattr(self._state, name)


CANARY, HEALTHY_CANARY = AllocDeploymentStatus(canary=True), AllocDeploymentStatus(canary=True, healthy=True)


def test_only_the_loading_canaries_of_an_endpoint_with_nothing_else_block_its_stable_release():
    world, spec = serving(idle_timeout=2)
    release(world, spec)
    world.call("chat")
    world.run(3)
    job, trial = world.job("chat"), deployment(world)
    (canary,) = live_replicas(world.state, job)
    (name, group), *_ = trial.task_groups.items()

    def blocking(trial=trial, **results):
        return trials.blocking_replicas(Altered(world.state, **results), job, trial)

    assert blocking() == [canary]
    assert blocking(stopping=True) == blocking(blocked_evals_by_job=()) == blocking(job_versions=()) == []
    assert blocking(replace(trial, status="paused")) == []
    assert blocking(replace(trial, task_groups={name: replace(group, healthy_allocs=1)})) == []
    for other in ({"deployment_status": None}, {"deployment_status": HEALTHY_CANARY}, {"deployment_id": "earlier"}):
        assert blocking(allocs_by_job=[canary, replace(canary, **other)]) == [], other


def test_only_a_present_deployment_with_an_old_replica_and_no_canary_is_promoted_for_lack_of_room():
    world, spec = serving(least=1)
    spec.release = 1
    world.serve(spec)
    job, stuck, (old,) = world.job("chat"), deployment(world), world.state.allocs()
    canary = replace(old, deployment_id=stuck.id, deployment_status=CANARY)
    (name, group), *_ = stuck.task_groups.items()

    def promoted(**results):
        return roomless_canary(Altered(world.state, **results), job)

    assert promoted() == promoted(allocs_by_job=[old, replace(canary, desired_status=STOP)]) == stuck
    assert promoted(blocked_evals_by_job=()) is None
    for other in ({"job_version": job.version - 1}, {"task_groups": {name: replace(group, promoted=True)}}):
        assert promoted(latest_deployment=replace(stuck, **other)) is None, other
    for allocs in ([old, canary], [replace(old, desired_status=STOP)], [replace(old, deployment_status=CANARY)]):
        assert promoted(allocs_by_job=allocs) is None


def test_only_a_replica_that_was_stopped_before_its_health_counts_as_an_interruption():
    world, _ = serving()
    (healthy,) = world.state.allocs()
    loading = replace(healthy, deployment_status=None)
    allocs = [loading, replace(loading, desired_status=STOP), replace(healthy, desired_status=STOP)]
    assert trials.interruptions_of(Altered(world.state, allocs_by_deployment=allocs), deployment(world)) == 1


def test_a_server_that_starts_beside_a_running_replica_knows_its_loading_time():
    world, spec = serving(load_seconds=40, idle_timeout=20)
    world.control = Control()
    world.run(25)
    release(world, spec)
    world.call("chat")
    world.run(41)
    assert live(world) == ["1c"]


def test_each_interruption_gives_the_stable_release_a_whole_turn():
    world, spec = serving(idle_timeout=2)
    release(world, spec)
    job, replicas, trial = world.job("chat"), Replicas(1, healthy=1, is_unproven=True), deployment(world)
    paused = replace(trial, status="paused", status_description=trials.TRIAL_INTERRUPTED)

    def write(deployment, seconds):
        now, state = world.now + seconds * SECOND, Altered(world.state, latest_deployment=deployment)
        world.control.hear(LoadReport(1, 0, 1.0, {"/default/chat": Load(requests=1)}), now=now)
        return world.control.follow(state, job, replicas, SERVERS, now=now)

    assert write(paused, 0) is None
    assert write(paused, 30).pause is False
    assert [write(trial, 31), write(paused, 60), write(paused, 89)] == [None] * 3


def test_a_drain_within_the_newest_timeout_is_left_to_its_node_and_the_status_names_its_own_limit():
    world, spec = serving(drain_timeout=60)
    drain(world, spec)
    assert slow_drains(world.state, world.job("chat")) == []
    assert "finishes its requests, for at most 1m" in reason(world)
    assert "old replica" not in reasons.wait_reason(world.state, world.job("chat"), Replicas(1, healthy=1))


@cases("replicas", serving=Replicas(1, healthy=1), sick=Replicas(1, sick=1))
def test_a_replica_whose_health_a_scaling_has_cleared_is_not_said_to_start(replicas):
    world, _ = serving()
    cleared = replace(*world.state.allocs(), deployment_status=None)
    state = Altered(world.state, allocs_by_job=[cleared, replace(cleared, client_status="complete")])
    assert "yet" not in reasons.wait_reason(state, world.job("chat"), replicas)


def test_a_failed_release_keeps_no_replica_awake():
    world, spec = serving(2, least=1)
    release(world, spec)
    state = Altered(world.state, latest_deployment=replace(deployment(world), status="failed"))
    assert not replicas_of(state, world.job("chat"), None).is_unproven


def test_only_a_loading_replica_of_a_release_after_the_stable_release_is_superseded():
    world, spec = serving(least=1)
    (stable,) = world.state.allocs()
    release(world, spec)
    (superseded,) = live_replicas(world.state, world.job("chat"))
    spec.release += 1
    world.serve(spec)
    state, job = Altered(world.state, allocs_by_job=[stable, superseded]), world.job("chat")
    assert trials.superseded_replicas(state, job, {stable.id, superseded.id}) == [superseded]
    assert trials.superseded_replicas(state, job, ()) == []


def test_a_request_that_waits_beside_a_ready_replica_wakes_no_stable_release():
    world, spec = serving(2, idle_timeout=2)
    release(world, spec)
    world.control.hear(LoadReport(1, 0, 1.0, {"/default/chat": Load(waiting=1)}), now=world.now)
    served, starved = (
        world.control.follow(world.state, world.job("chat"), Replicas(1, healthy), SERVERS, now=world.now)
        for healthy in (1, 0)
    )
    assert (served, starved.count) == (None, 1)
