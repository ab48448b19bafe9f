"""Each step of a handover: the search, the scheduler's choice, and the writes. No leader acts between the steps."""

import pytest
from msgspec.structs import replace

from orch.core.operations.quotas import UpsertQuota
from orch.core.serving import control, yielding
from orch.core.serving.control import SEARCH_INTERVAL
from orch.core.serving.yielding import choose_victims, live_replicas, spare_replicas
from orch.core.watchers import nodes
from orch.model.serving.endpoint_load import Load, LoadReport
from orch.model.tenants.quota import QuotaDevice, QuotaLimit, QuotaResources, QuotaSpec
from orch.model.values import SECOND
from tests.core.serving.simulation.world import SERVERS, ServingSimulation, Spec
from tests.support.cases import cases
from tests.support.virtual_cluster import job as plain_job

WAITING = Load(waiting=1)


def world_of(gpus, *holders, chat_gpus=1, gpu_quota=0):
    """`chat` sleeps, and the holders have started in this order and have had their turns."""
    chat = Spec("chat", idle_timeout=2)
    world = ServingSimulation(gpus, [chat, *holders])
    if gpu_quota:
        limit = QuotaLimit(region_limit=QuotaResources(devices=(QuotaDevice("nvidia/gpu", gpu_quota),)))
        world.execute(UpsertQuota(quota=QuotaSpec(name="team", limits=(limit,))))
        world.ask("namespace.upsert", Namespace={"Name": "default", "Quota": "team"})
    document = chat.job()
    document["TaskGroups"][0]["Tasks"][0]["Resources"]["Devices"][0]["Count"] = chat_gpus
    world.ask("job.register", Job=document, JobID="chat", Namespace="default")
    world.run(17)
    for holder in holders:
        world.serve(holder)
    world.run(17)
    return world


def hear(world, **loads):
    by_path = {f"/default/{name}": load for name, load in loads.items()}
    world.control.hear(replace(world.control.reports[1], loads=by_path), now=world.now)


def scale(world, name, count):
    world.ask("job.scale", JobID=name, Namespace="default", Group="g", Count=count)
    world.settle()


def search_for_chat(world, **loads):
    scale(world, "chat", 1)
    hear(world, chat=WAITING, **loads)
    return world.control.next_search(world.state, now=world.now)


def victims_of(world, search):
    world.view.apply(world.store.view_delta(world.view.index))
    before = dict(world.view.allocs)
    victims = choose_victims(search.bundle, world.view, search.spare, now=world.now)
    assert dict(world.view.allocs) == before
    return victims


def hand_over(world, victims):
    writes = world.control.hand_over(world.state, world.job("chat"), victims, now=world.now)
    return [(write.job_id, write.count) for write in writes]


def names(allocs):
    return [alloc.job_id for alloc in allocs]


# --- the search ------------------------------------------------------------------------------------------------------


@cases(
    "loads, spare",
    idle=({}, ["holder"]),
    a_request_that_has_ended=({"holder": Load(requests=1)}, ["holder"]),
    its_own_requests_wait=({"holder": WAITING}, []),
)
def test_what_an_endpoint_can_spare(loads, spare):
    search = search_for_chat(world_of([1], Spec("holder")), **loads)
    assert names(search.spare if search else ()) == spare


@cases("least, busy, spare", all_idle=(0, 0, 3), not_the_busy_one=(0, 1, 2), not_the_minimum=(2, 0, 1), none=(3, 1, 0))
def test_how_many_of_three_replicas_are_spare(least, busy, spare):
    world = world_of([3], Spec("holder", least=least, most=3))
    scale(world, "holder", 3)
    job = world.job("holder")
    busy_ids = {alloc.id for alloc in live_replicas(world.state, job)[:busy]}
    found = {alloc.id for alloc in spare_replicas(world.state, job, busy_ids)}
    assert len(found) == spare and not found & busy_ids


def test_no_replica_is_spare_while_the_minimum_is_not_reached():
    world = world_of([2], Spec("holder", least=3, most=3))
    assert spare_replicas(world.state, world.job("holder"), ()) == []


@cases("recent, victim", a=("a", "b"), b=("b", "a"))
def test_the_endpoint_that_has_been_idle_longest_yields_alone(recent, victim):
    world = world_of([2], Spec("a"), Spec("b"))
    search = search_for_chat(world, **{recent: Load(requests=1)})
    assert (names(search.spare), names(victims_of(world, search))) == ([victim, recent], [victim])


@cases("later, searches", too_soon=(SEARCH_INTERVAL - 1, False), after_the_interval=(SEARCH_INTERVAL, True))
def test_searches_for_one_endpoint_keep_their_distance(later, searches):
    world = world_of([1], Spec("holder"))
    assert search_for_chat(world)
    assert bool(world.control.next_search(world.state, now=world.now + later)) == searches


@pytest.mark.parametrize("purge", [False, True])
def test_a_late_report_neither_wakes_an_ended_endpoint_nor_finds_it_room(purge):
    world = world_of([1], Spec("holder"))
    scale(world, "chat", 1)
    world.ask("job.deregister", JobID="chat", Namespace="default", Purge=purge)
    hear(world, chat=WAITING)
    assert world.control.next_search(world.state, now=world.now) is None
    if job := world.job("chat"):
        replicas = world.control.replicas(world.state, job, now=world.now)
        assert world.control.follow(world.state, job, replicas, SERVERS, now=world.now) is None


@cases("age, is_searched", recent=(14, True), outdated=(15, False))
def test_only_a_recent_report_counts(age, is_searched):
    world = world_of([1], Spec("holder"))
    scale(world, "chat", 1)
    world.control.hear(LoadReport(1, loads={"/default/chat": WAITING}), now=world.now)
    assert bool(world.control.next_search(world.state, now=world.now + age * SECOND)) == is_searched


# --- the scheduler's choice ------------------------------------------------------------------------------------------


@cases(
    "holders, victims",
    both_must_go=((Spec("a"), Spec("b")), ["a", "b"]),
    none_goes_if_that_is_not_enough=((Spec("a"), Spec("b", least=1)), []),
)
def test_the_victims_of_a_replica_with_two_gpus(holders, victims):
    world = world_of([2], *holders, chat_gpus=2)
    assert sorted(names(victims_of(world, search_for_chat(world)))) == victims


def test_no_replica_yields_for_room_that_a_run_still_holds():
    world = world_of([2], Spec("holder"), chat_gpus=2)
    world.ask("job.register", Job=plain_job("train", gpus=1, seconds=600), JobID="train", Namespace="default")
    world.settle()
    assert victims_of(world, search_for_chat(world)) == []


def test_no_replica_yields_if_room_has_become_free_meanwhile():
    world = world_of([2], Spec("a"), Spec("b", least=1))
    search = search_for_chat(world)
    world.is_busy = True
    (fixed,) = live_replicas(world.state, world.job("b"))
    world.exit(fixed, "complete")
    assert victims_of(world, search) == []


@cases("namespaces, victims", in_the_same_quota=(("default",), ["holder"]), in_another=(("other",), []))
def test_a_replica_also_yields_its_share_of_a_quota(namespaces, victims):
    world = world_of([2], Spec("holder"), gpu_quota=1)
    search = search_for_chat(world)
    bundle = replace(search.bundle, quota=replace(search.bundle.quota, namespaces=namespaces))
    assert names(victims_of(world, search._replace(bundle=bundle))) == victims


# --- the writes ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_victim_that_has_got_a_request_meanwhile_saves_all_victims(is_busy):
    world = world_of([2], Spec("a"), Spec("b"), chat_gpus=2)
    victims = victims_of(world, search_for_chat(world))
    if is_busy:
        hear(world, chat=WAITING, **{victims[0].job_id: Load(open=1, busy_replicas=(victims[0].id,))})
    assert sorted(hand_over(world, victims)) == ([] if is_busy else [("a", 0), ("b", 0)])


@cases("has_victims, searches_again", room_is_on_its_way=(True, False), nothing_was_found=(False, True))
def test_a_handover_ends_the_searches(has_victims, searches_again):
    world = world_of([2], Spec("a"), Spec("b"))
    victims = victims_of(world, search_for_chat(world))
    assert len(hand_over(world, victims * has_victims)) == has_victims
    assert bool(world.control.next_search(world.state, now=world.now + SEARCH_INTERVAL)) == searches_again


@cases(
    "loads, writes",
    without_a_waiting_request=({}, [("rival", 1), ("holder", 0)]),
    not_with_one=({"rival": WAITING}, [("holder", 0)]),
)
def test_another_endpoint_first_withdraws_its_claim_to_the_room(loads, writes):
    world = world_of([2], Spec("holder"), Spec("rival", least=1, most=2))
    scale(world, "rival", 2)
    assert hand_over(world, victims_of(world, search_for_chat(world, **loads))) == writes


def test_a_handover_ends_with_its_waiting_endpoint():
    world = world_of([1], Spec("holder", most=2))
    hand_over(world, victims_of(world, search_for_chat(world)))
    scale(world, "holder", 0)
    hear(world, holder=WAITING)

    def next_write():
        job = world.job("holder")
        replicas = world.control.replicas(world.state, job, now=world.now)
        return world.control.follow(world.state, job, replicas, SERVERS, now=world.now)

    assert next_write() is None
    world.control.keep_only(["/default/holder"])
    write = next_write()
    assert (write.count, write.job_modify_index) == (1, world.job("holder").job_modify_index)


def unproven(patch, name):
    """The endpoint's release has yet to prove healthy, although its replicas run."""
    replicas_of = control.replicas_of
    patch.setattr(
        control,
        "replicas_of",
        lambda state, job, *more: replicas_of(state, job, *more)._replace(is_unproven=job.id == name),
    )


def test_no_replica_of_an_unproven_release_yields(monkeypatch):
    world = world_of([1], Spec("holder"))
    unproven(monkeypatch, "holder")
    assert search_for_chat(world) is None


def test_an_unproven_release_keeps_its_claim_during_a_handover(monkeypatch):
    world = world_of([2], Spec("holder"), Spec("rival", least=1, most=2))
    scale(world, "rival", 2)
    unproven(monkeypatch, "rival")
    assert hand_over(world, victims_of(world, search_for_chat(world))) == [("holder", 0)]


def test_an_endpoint_below_its_minimum_withdraws_nothing(monkeypatch):
    world = world_of([2], Spec("holder"), Spec("rival", least=2, most=2))
    unproven(monkeypatch, "no endpoint")
    assert hand_over(world, victims_of(world, search_for_chat(world))) == [("holder", 0)]


def test_a_stopped_endpoint_is_not_scaled_by_a_handover():
    world = world_of([1], Spec("holder"))
    victims = victims_of(world, search_for_chat(world))
    world.ask("job.deregister", JobID="holder", Namespace="default")
    assert hand_over(world, victims) == []


def test_a_replica_on_an_unreachable_node_is_not_spare():
    world = world_of([1], Spec("holder"))
    (node,) = world.state.nodes()
    world.write(nodes.update_status(world.state, node.id, "down", now=world.now, ids=world.ids))
    assert spare_replicas(world.state, world.job("holder"), ()) == []


def test_no_replica_yields_for_room_that_a_preempted_run_is_giving_up():
    world = world_of([2], Spec("holder"))
    world.ask("job.register", Job=plain_job("train", gpus=1, seconds=600), JobID="train", Namespace="default")
    world.settle()
    search = search_for_chat(world)
    assert names(victims_of(world, search)) == ["holder"]
    (run,) = world.state.allocs_by_job("default", "train")
    index = world.view.index
    world.view.apply(yielding.ViewDelta(from_index=index, index=index, allocs=(replace(run, desired_status="evict"),)))
    assert choose_victims(search.bundle, world.view, search.spare, now=world.now) == []


def test_no_room_is_sought_for_a_replica_that_no_node_could_take():
    world = world_of([1], Spec("holder"), chat_gpus=2)
    assert search_for_chat(world) is None


def test_the_endpoint_with_the_oldest_search_is_next():
    world = world_of([2], Spec("holder"), Spec("rival", least=1, most=2))
    scale(world, "rival", 2)
    world.now += yielding.QUIET
    first = search_for_chat(world, rival=WAITING)
    second = world.control.next_search(world.state, now=world.now + SEARCH_INTERVAL)
    assert (first.job.id, second.job.id) == ("chat", "rival")


def test_a_scaling_acts_with_the_rights_of_the_jobs_submitter():
    world = world_of([1])
    job = world.job("chat").changed(nomad_token_id="submitter")
    hear(world, chat=WAITING)
    write = world.control.follow(world.state, job, control.Replicas(0), SERVERS, now=world.now)
    assert (write.count, write.submitter) == (1, "submitter")


def write_for(world, name):
    job = world.job(name)
    replicas = world.control.replicas(world.state, job, now=world.now)
    return world.control.follow(world.state, job, replicas, SERVERS, now=world.now)


def test_requests_that_do_not_wait_start_no_search():
    world = world_of([1], Spec("holder"))
    scale(world, "chat", 1)
    hear(world, chat=Load(requests=1))
    assert world.control.next_search(world.state, now=world.now) is None


def test_a_report_of_a_purged_endpoint_hinders_no_other_search():
    assert search_for_chat(world_of([1], Spec("holder")), absent=WAITING).job.id == "chat"


def test_an_endpoint_with_a_loading_replica_yields_nothing():
    world = world_of([2], Spec("holder", most=2))
    scale(world, "holder", 2)
    assert search_for_chat(world) is None


def test_only_the_chosen_replica_yields_and_its_endpoints_earlier_load_does_not_take_the_room_back():
    world = world_of([2], Spec("holder", most=2, concurrency=1))
    scale(world, "holder", 2)
    world.run(15)
    (victim,) = victims_of(world, search_for_chat(world, holder=Load(busy_seconds=100)))
    (write,) = world.control.hand_over(world.state, world.job("chat"), [victim], now=world.now)
    assert (write.alloc_ids, write.count) == ((victim.id,), 1)
    world.execute(write)
    world.control.keep_only(["/default/holder"])
    assert write_for(world, "holder") is None


def test_a_handover_ends_when_the_waiting_endpoint_has_its_replica():
    world = world_of([1], Spec("holder"))
    world.call("chat")
    while not live_replicas(world.state, world.job("chat")):
        world.step()
    write_for(world, "chat")
    hear(world, holder=WAITING)
    assert write_for(world, "holder").count == 1


def test_an_endpoint_may_shrink_during_a_handover():
    world = world_of([1], Spec("holder"), Spec("rival", idle_timeout=20))
    hand_over(world, victims_of(world, search_for_chat(world)))
    job, now = world.job("rival"), world.now + 30 * SECOND
    world.control.follow(world.state, job, control.Replicas(2), SERVERS, now=world.now)
    for report in tuple(world.control.reports.values()):
        world.control.hear(LoadReport(report.server, report.number + 1), now=now)
    assert world.control.follow(world.state, job, control.Replicas(2), SERVERS, now=now).count == 0


def test_a_namesake_inherits_no_demand():
    world = world_of([1])
    hear(world, chat=Load(requests=1))
    world.control.keep_only(())
    assert write_for(world, "chat") is None


def test_the_room_is_kept_for_the_whole_limit_of_a_handover():
    world = world_of([1], Spec("holder"))
    hand_over(world, victims_of(world, search_for_chat(world)))
    scale(world, "holder", 0)
    world.now += control.HANDOVER_LIMIT
    hear(world, chat=WAITING, holder=WAITING)
    world.control.follow(world.state, world.job("chat"), control.Replicas(1), SERVERS, now=world.now)
    assert write_for(world, "holder") is None


def test_the_idle_replica_of_an_endpoint_with_a_request_is_spare():
    world = world_of([2], Spec("holder", most=2))
    scale(world, "holder", 2)
    world.run(15)
    busy, idle = live_replicas(world.state, world.job("holder"))
    assert search_for_chat(world, holder=Load(open=1, busy_replicas=(busy.id,))).spare == [idle]


def test_a_victim_that_was_purged_meanwhile_saves_all_victims():
    world = world_of([2], Spec("a"), Spec("b"), chat_gpus=2)
    victims = victims_of(world, search_for_chat(world))
    world.ask("job.deregister", JobID="a", Namespace="default", Purge=True)
    assert hand_over(world, victims) == []


def test_a_giver_that_lacks_room_itself_is_scaled_once():
    world = world_of([1], Spec("holder", most=2))
    scale(world, "holder", 2)
    assert hand_over(world, victims_of(world, search_for_chat(world))) == [("holder", 0)]
