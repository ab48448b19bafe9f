"""The queue as the state shows it, and the terms that the leader derives from that state."""

from orch.core.broker.job_queue import RELEASE_TIMEOUT, REVIEW_INTERVAL, JobQueue
from orch.core.broker.order import Standing, list_queue, queue_in_steps, queue_reasons, with_stored_terms
from orch.core.state.workloads.bundles import eval_bundle
from orch.model.scheduling.waiting import RESERVED, RESOURCES, Claim, Reservation
from tests.core.broker.states import State


def on(*nodes):
    return Reservation(claims=tuple(Claim(node_id=node) for node in nodes))


def queued(**jobs):
    """Each job has its fields, and the fields of its `Waiting`."""
    state = State()
    stored = {name: state.register(name, SubmitTime=3, **fields) for name, (fields, _) in jobs.items()}
    if "running" in stored:
        state.run(stored["running"])
    plain = {"message": "full", "lacks_only_capacity": True}
    return state, {name: (job, state.block(job, **plain | jobs[name][1])) for name, job in stored.items()}


def mixed():
    return queued(
        low=({"Priority": 49}, {"reason": RESERVED, "lacks_only_capacity": False}),
        first=({}, {}),
        head=({}, {"reservation": on("n1")}),
        later=({"Type": "service"}, {}),
        apart=({"NodePool": "other"}, {}),
        running=({"Type": "service"}, {}),
        high=({"Priority": 51}, {}),
    )


def restored(state, waiting):
    queue = JobQueue(lambda *_: 0.0)
    assert queue.restore(waiting.values(), state.snapshot, now=7) == []
    return queue


def released(queue, state, now=7):
    return [evaluation.job_id for evaluation in queue.release(state.snapshot, now=now)]


def test_the_order_and_the_messages_of_the_queue():
    state, _ = mixed()
    for name, fields in (("system", {"Type": "system"}), ("stopped", {"Stop": True})):
        state.block(state.register(name, **fields))
    for priority in (70, 90, 80):
        state.register(f"held{priority}", Priority=priority, Orch={"After": ["head"]})
    entries = list_queue(state.snapshot, now=0)
    assert [(one.job.id, one.message, one.since) for one in entries[:7]] == [
        ("high", "full", 3),
        ("running", "full", 9),
        ("head", "full; capacity is reserved for this job on 1 node", 3),
        ("first", "full; a job ahead in the queue has a reservation", 3),
        ("later", "full; a job ahead in the queue has a reservation", 3),
        ("apart", "full", 3),
        ("low", "full", 3),
    ]
    assert [one.job.id for one in entries[7:]] == ["held90", "held80", "held70"]
    assert [one.position for one in entries] == list(range(1, 11)) and entries[6].reason == RESERVED
    reasons = sorted((job.id, reason, since) for job, _, reason, since in filter(None, queue_reasons(state.snapshot)))
    assert reasons == sorted((one.job.id, one.reason, one.since) for one in entries)


def test_the_steps_of_a_listing_do_not_grow_with_the_jobs_that_do_not_wait():
    state, _ = queued(first=({}, {}))
    state.register("held", Orch={"After": ["first"]})

    def steps():
        return len(list(queue_in_steps(state.snapshot, now=0))), len(list(queue_reasons(state.snapshot)))

    with_few = steps()
    for number in range(20):
        state.register(f"other{number}")
    assert steps() == with_few
    assert [one.job.id for one in list_queue(state.snapshot, now=0)] == ["first", "held"]


def test_a_job_no_longer_blames_a_reservation_that_has_ended():
    state, _ = queued(run=({}, {"reason": RESERVED}))
    assert list_queue(state.snapshot, now=0)[0].reason == RESOURCES


def test_a_running_service_goes_before_the_head_but_after_a_higher_priority():
    places = [(51, False, False), (50, True, False), (50, False, True), (50, False, False), (49, True, False)]
    ranks = [Standing(priority, is_running, "", 0).rank(is_head=is_head) for priority, is_running, is_head in places]
    assert ranks == sorted(set(ranks))


def test_an_earlier_job_outranks_the_head_only_within_its_namespace():
    others = [Standing(50, False, namespace, order) for namespace in "abc" for order in (1, 2, 3)]
    assert [one[2:] for one in others if one.outranks(Standing(50, False, "b", 2))] == [("b", 1)]


def test_the_leader_and_a_dry_run_agree_on_who_is_behind_a_reservation():
    state, waiting = mixed()
    queue = restored(state, waiting)
    for name, (_, evaluation) in waiting.items():
        terms = queue.terms(state.snapshot, evaluation)
        dry = with_stored_terms(state.snapshot, eval_bundle(state.snapshot, evaluation, token="")).terms
        assert terms.ahead == dry.ahead == (on("n1"),) * (name in ("low", "later"))
        assert (terms.may_reserve, terms.own) == (not terms.ahead, on("n1") if name == "head" else None)


def test_of_two_heads_that_share_nodes_the_later_yields_and_the_own_pool_comes_first():
    state, waiting = queued(
        wide=({"NodePool": "all"}, {"reservation": on("a")}), head=({}, {"reservation": on("b")}), last=({}, {})
    )
    ahead = [restored(state, waiting).terms(state.snapshot, evaluation).ahead for _, evaluation in waiting.values()]
    assert ahead == [(), (on("a"),), (on("b"), on("a"))]


def test_a_new_leader_evaluates_the_jobs_around_a_reservation_and_waits_briefly_for_each():
    state, waiting = mixed()
    queue = restored(state, waiting)
    assert released(queue, state) == ["head"] and len(queue.tracked()) == 6
    assert queue.next_wake() == 7 + RELEASE_TIMEOUT
    for late, following in ((-1, []), (0, ["low"])):
        queue.tick(7 + RELEASE_TIMEOUT + late, index=state.store.index)
        assert released(queue, state) == following
    queue.tick(8 + RELEASE_TIMEOUT, index=state.store.index)
    assert (released(queue, state), queue.next_wake()) == ([], 7 + REVIEW_INTERVAL)
    queue.tick(9 + REVIEW_INTERVAL, index=state.store.index)
    assert queue.next_wake() == 9 + 2 * REVIEW_INTERVAL


def test_a_head_is_evaluated_again_for_a_loss_on_its_own_nodes_even_during_an_evaluation():
    state, waiting = queued(head=({}, {"reservation": on("n1")}))
    queue, (job, _) = restored(state, waiting), waiting["head"]
    for nodes in (["n1"], ["n0", "n2"]):
        assert released(queue, state) == ["head"]
        for node in nodes:
            queue.node_lost_capacity(node)
        assert queue.block(job, state.block(job, reservation=on("n1")), state.snapshot, now=7) is None
    assert released(queue, state) == []


def test_a_reservation_is_rejected_behind_a_head_or_a_due_job():
    for ahead in ({"reservation": on("n1")}, {"reason": RESERVED}):
        state, waiting = queued(first=({"Priority": 60}, ahead))
        queue, job = restored(state, waiting), state.register("second")
        evaluation = state.block(job, reservation=on("n2"))
        queue.block(job, evaluation, state.snapshot, now=7)
        terms = queue.terms(state.snapshot, evaluation)
        assert terms is None or terms.own is None


def test_of_two_blocked_evaluations_the_newer_stays():
    state = State()
    job = state.register("run")
    old, new = state.block(job), state.block(job)
    for arrivals in ((old, new), (new, old)):
        first, second = restored(state, {}), restored(state, {})
        assert first.restore([(job, one) for one in arrivals], state.snapshot, now=0) == [old]
        assert [second.block(job, one, state.snapshot, now=0) for one in (*arrivals, new)] == [None, old, None]
        second.untrack(("default", "run"), index=99, eval_id=old.id)
        assert first.tracked() == second.tracked() == (new,)
