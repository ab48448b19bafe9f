"""What the leader tells the workers of an array besides their calls, and what the leader publishes for an array."""

import asyncio
import io
import os
from types import SimpleNamespace

import pytest

from orch.common.protocols.messages import CallRequest
from orch.common.run_data.packing import Packer
from orch.common.run_data.transfer import Sender
from orch.core.run_data.manifest import Entry, Manifest
from orch.model.allocs.alloc import Allocation, DesiredTransition
from orch.model.command import AllocClientUpdate, AllocUpdateDesiredTransition, ApplyPlanResults
from orch.model.errors import BadRequest, DataLost, NoLeader, Unavailable
from orch.model.run_data.stored import Part
from orch.model.runs.calls import CancelledItems, Exchange, Grant, Outcome
from orch.server.run_data import call_log, calls, item_publishing, pool
from orch.server.run_data.fixed_pool import FixedPool
from tests.server.run_data.parts import raising
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.cluster import until
from tests.support.state_commands import make_alloc
from tests.support.store_world import files_of, saved, send, world_of
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    with world_of(tmp_path_factory.mktemp("arrays")) as made:
        yield made


class Array:
    """A job with the running workers `a` and `b`."""

    def __init__(self, world, total, fields=None, publish=(), count=2):
        self.world, self.name = world, f"array-{os.urandom(4).hex()}"
        self.options = run_blocks.array(total, **fields or {}) if total > 1 else run_blocks.function(total)
        self.task = {"Orch": {"Publish": list(publish)}} if publish else {}
        self.scale(count)
        fields = {"task_group": "g", "client_status": "running"}
        workers = tuple(
            make_alloc(self.id_of(worker), self.name, name=f"{self.name}.g[{slot}]", **fields)
            for slot, worker in enumerate("ab")
        )
        self.propose(ApplyPlanResults(job=self.job, allocs_updated=workers))

    def scale(self, count):
        self.world.register(self.name, Orch=self.options, task=self.task, group={"Count": count})
        self.job = self.world.cluster.read(lambda state: state.job("default", self.name))

    def id_of(self, worker):
        return f"{self.name}-{worker}"

    def propose(self, command):
        self.world.do(self.world.parts.server.replica.propose(command))

    def serve(self, **request):
        return self.world.do(
            self.world.parts.server.call_logs.serve(CallRequest(job=("default", self.name), **request))
        )

    def exchange(self, worker, *finished, is_error=False, head=b"", want=1, **fields):
        outcomes = tuple(Outcome(call=call, head=head, is_error=is_error) for call in finished)
        return self.serve(exchange=Exchange(worker=self.id_of(worker), outcomes=outcomes, want=want, **fields))

    def end(self, worker, status):
        self.propose(AllocClientUpdate(alloc=(Allocation(id=self.id_of(worker), node_id="n1", client_status=status),)))

    def transition(self, worker):
        return self.world.cluster.read(lambda state: state.alloc(self.id_of(worker)).desired_transition)

    def store_outputs(self, name, files):
        with self.world.node(self.name) as remote, Sender(remote) as sender:
            packer = Packer(sender)
            for path, content in files.items():
                packer.add_file(Entry(path.encode(), size=len(content)), io.BytesIO(content).read)
            remote.commit(sender.finish(Manifest.plain(packer.entries()), "blob", name), alloc_id=self.id_of("a"))

    def candidates(self):
        owner = "default", self.name, self.job.create_index
        records = self.world.cluster.read(lambda state: state.data_records(owner))
        with self.world.node(self.name) as remote:
            return {record.name: files_of(remote, (record,)) for record in records if record.kind == "input"}


def head_of(item, blob=""):
    return f"item {item} 0 0 0 = 0 {f'@{blob}.0' if blob else '='}".encode()


@cases(
    "total, claims, is_scaled, want, should_wait, is_dismissed",
    other_worker_runs_the_last_call=(2, 1, False, 1, False, True),
    worker_only_reports=(2, 1, False, 0, False, False),
    other_worker_may_give_calls_back=(3, 8, False, 1, True, False),
    scheduler_may_yet_stop_the_other_worker=(2, 1, True, 1, True, False),
)
def test_a_worker_without_calls_is_dismissed_or_waits(world, total, claims, is_scaled, want, should_wait, is_dismissed):
    array = Array(world, total)
    array.exchange("a")
    array.exchange("b", want=claims)
    if is_scaled:
        array.scale(1)
    grant = array.exchange("a", 0, want=want)
    assert (grant.calls, grant.should_wait) == ((), should_wait)
    assert [bool(array.transition(worker).dismissed) for worker in "ab"] == [is_dismissed, False]


def test_a_worker_that_gets_a_call_or_finishes_last_is_not_marked_as_dismissed(world):
    array = Array(world, 2)
    assert [array.exchange("a").calls, array.exchange("a", 0).calls, array.exchange("a", 1).calls] == [(0,), (1,), ()]
    assert array.transition("a") == DesiredTransition(completes_job=True)


@pytest.mark.parametrize("is_error", [False, True])
def test_the_end_of_all_items_is_recorded_once(world, is_error):
    array = Array(world, 2)
    array.exchange("a", 0, want=0, is_error=is_error)
    array.exchange("b", 1, want=0)
    array.exchange("a")
    assert [bool(array.transition(worker).completes_job) for worker in "ab"] == [False, True]
    assert array.transition("b").job_failure == ("1 of 2 items has failed" if is_error else None)


@cases(
    "first, is_replayed, code",
    the_highest=(b"7", False, 7),
    after_a_change_of_leader=(b"7", True, 7),
    a_cancelled_item=(None, True, 130),
    a_number_that_is_no_exit_code=(b"9" * 30, False, 3),
    a_damaged_record=(b"x", False, 3),
)
def test_the_exit_code_of_an_array_is_recorded(world, first, is_replayed, code):
    array = Array(world, 2)
    if first is None:
        array.serve(cancels=(CancelledItems(count=1),))
    else:
        array.exchange("a", 0, want=0, is_error=True, head=b"item 0 %s 0 0 = 0 =" % first)
    if is_replayed:
        world.parts.server.call_logs._pools.clear()
    array.exchange("a", 1, is_error=True, head=b"item 1 3 0 0 = 0 =")
    assert array.transition("a").job_exit_code == code


def test_a_retry_forgets_the_exit_codes_of_the_round_before(world):
    array = Array(world, 2)
    array.exchange("a", 0, want=0, is_error=True, head=b"item 0 7 0 0 = 0 =")
    array.options["Run"]["Array"]["Round"] = 1
    array.scale(2)
    array.exchange("a", 0, 1, is_error=True, head=b"item 1 3 0 0 = 0 =")
    assert array.transition("a").job_exit_code == 3


@cases(
    "status, finished, is_replaced",
    failed_worker_with_open_items=("failed", (), True),
    failed_worker_after_the_last_item=("failed", (0, 1), False),
    successful_worker=("complete", (), False),
)
def test_the_replacement_of_a(world, status, finished, is_replaced):
    array = Array(world, 2)
    array.exchange("a", *finished)
    report = Allocation(id=array.id_of("a"), client_status=status)
    world.do(world.parts.server.call_logs.replace_workers("n1", [report]))
    assert bool(array.transition("a").reschedule) == is_replaced


def test_the_leader_asks_for_a_worker_for_each_long_call(world, monkeypatch):
    monkeypatch.setattr("orch.server.run_data.worker_counts.STEP_SECONDS", 0.01)
    monkeypatch.setattr("orch.core.watchers.worker_ramp.MAX_SILENCE", 0.05)
    array = Array(world, 9, count=50)
    array.exchange("a")

    def requests():
        evaluations = world.cluster.read(lambda state: state.evals_by_job("default", array.name))
        return [evaluation.wanted_workers for evaluation in evaluations if evaluation.wanted_workers]

    wait_until(requests)
    assert requests() == [9]


def test_the_call_of_a_single_function_has_a_plain_grant(world):
    function = Array(world, 1)
    assert [function.exchange("a"), function.exchange("b")] == [Grant(calls=(0,)), Grant()]
    assert function.transition("b") == DesiredTransition()
    assert function.exchange("a", 0, is_error=True) == function.exchange("b") == Grant(has_errors=True)


@cases(
    "status, is_retried, takes_over",
    running=("running", False, False),
    failed=("failed", False, False),
    lost=("lost", False, True),
    failed_in_an_earlier_version=("failed", True, True),
)
def test_only_the_last_worker_fails_the_job_unless_that_worker_is(world, status, is_retried, takes_over):
    array = Array(world, 2)
    array.exchange("a")
    array.exchange("b")
    assert not array.exchange("a", 0, is_error=True).has_errors
    assert not array.exchange("b", 1, want=0).has_errors
    assert [array.exchange(worker).has_errors for worker in "bab"] == [True, False, True]
    array.end("b", status)
    if is_retried:
        array.scale(3)
    assert array.exchange("a").has_errors == takes_over


def test_a_grant_names_the_calls_with_checkpoints_and_the_held_calls_that_have_finished(world):
    array = Array(world, 3)
    with world.node(array.name) as remote:
        remote.commit(send(remote, {"step": b"1"}, Part(slot="item-1", number=1))[0], alloc_id=array.id_of("a"))
    level = world.cluster.read(lambda state: state.level)
    assert array.exchange("a", want=8) == Grant(calls=(0, 1), checkpointed=(1,), level=level)
    assert array.exchange("a", holding=(0, 1), want=0, skips_checkpoints=True).checkpointed == ()
    array.exchange("b", 0, want=0)
    assert array.exchange("a", holding=(0, 1), only_asks=True).finished == (0,)
    array.exchange("a", only_asks=True)
    assert array.serve(counts_only=True).claimed == 1


@cases(
    "is_wanted, total, finished, want, gives_way",
    between_two_items=(True, 3, (0,), 1, True),
    nothing_is_ahead=(False, 3, (0,), 1, False),
    worker_has_finished_nothing=(True, 3, (), 1, False),
    worker_only_reports=(True, 3, (0,), 0, False),
    no_item_is_left=(True, 2, (0, 1), 1, False),
)
def test_when_a_worker_gives_way_to_a_waiting_job(world, monkeypatch, is_wanted, total, finished, want, gives_way):
    monkeypatch.setattr(pool, "should_give_way", lambda *_, now: is_wanted)
    array = Array(world, total)
    array.exchange("a")
    grant = array.exchange("a", *finished, want=want)
    evaluations = world.cluster.read(lambda state: state.evals_by_job("default", array.name))
    stops = [evaluation for evaluation in evaluations if evaluation.triggered_by == "alloc-stop"]
    preempted = DesiredTransition(migrate=True, reason="preempted", reschedule=False)
    assert (array.transition("a") == preempted, len(stops), grant.should_wait) == (gives_way,) * 3
    assert array.serve(counts_only=True).succeeded == len(finished)
    if gives_way:
        assert (grant.calls, array.exchange("b").calls) == ((), (1,))


def test_the_report_of_a_worker_is_stored_before_the_worker_is_stopped(world, monkeypatch):
    async def fail_to_stop(command, *arguments, propose=world.parts.server.replica.propose, **settings):
        if isinstance(command, AllocUpdateDesiredTransition):
            raise Unavailable("the outcome is unknown")
        return await propose(command, *arguments, **settings)

    array = Array(world, 3)
    array.exchange("a")
    monkeypatch.setattr(pool, "should_give_way", lambda *_, now: True)
    monkeypatch.setattr(world.parts.server.replica, "propose", fail_to_stop)
    with pytest.raises(Unavailable):
        array.exchange("a", 0)
    assert array.serve(counts_only=True).succeeded == 1


def test_a_draining_worker_is_not_preempted_and_a_dismissal_is_recorded_once(world, monkeypatch):
    monkeypatch.setattr(pool, "should_give_way", lambda *_, now: True)
    array = Array(world, 2)
    array.propose(AllocUpdateDesiredTransition(allocs={array.id_of("a"): DesiredTransition(migrate=True)}))
    assert (array.exchange("a", 0).calls, array.transition("a")) == ((1,), DesiredTransition(migrate=True))
    indexes = set()
    for _ in range(2):
        array.exchange("b", wait=10)
        indexes.add(world.cluster.read(lambda state: state.alloc(array.id_of("b")).modify_index))
    assert (len(indexes), array.transition("b").dismissed) == (1, True)


def test_an_unknown_worker_only_waits(world):
    array = Array(world, 2)
    array.exchange("a")
    grant = array.exchange("unknown", 1, wait=10)
    assert (grant.calls, grant.should_wait, array.serve(counts_only=True).total) == ((), True, 0)


def test_an_allocation_of_another_job_is_neither_stopped_nor_dismissed(world, monkeypatch):
    monkeypatch.setattr(pool, "should_give_way", lambda *_, now: True)
    array, other = Array(world, 3), Array(world, 2)
    array.exchange("a")
    for call in (1, 2):
        array.serve(exchange=Exchange(worker=other.id_of("a"), outcomes=(Outcome(call=call),), want=1))
    assert other.transition("a") == DesiredTransition()


OUTPUTS = {"5/out/same": b"5", "5/out/own": b"own", "5/logs/log": b"log", "6/out/same": b"stale", "5/private": b"x"}


@cases(
    "fields, model, logs",
    one_directory=({}, {"same.item-5": b"5", "same.item-6": b"6", "own": b"own"}, {"log": b"log"}),
    directory_for_each_item=(
        {"ItemDirectories": True},
        {"item-5/same": b"5", "item-6/same": b"6", "item-5/own": b"own"},
        {"item-5/log": b"log"},
    ),
)
def test_the_last_outcome_commits_the_outputs_of_the_attempts_that_count(world, fields, model, logs):
    array = Array(world, 3, fields, ["model:items/out", "logs:items/logs"])
    array.store_outputs("values-first", OUTPUTS)
    array.store_outputs("values-second", {"6/out/same": b"6"})
    array.exchange("a", 0, head=head_of(5, "values-first"))
    array.exchange("a", 1, head=head_of(6, "values-first"), is_error=True)
    array.exchange("a", 2, head=head_of(7))
    assert array.candidates() == {}
    array.options["Run"]["Array"]["Round"] = 1
    array.scale(2)
    array.exchange("a", 1, head=head_of(6, "values-second"))
    assert array.candidates() == {"publish.model/items-1/0": model, "publish.logs/items-1/0": logs}
    assert not item_publishing.lacks_candidates(world.parts.server.run_data, array.job)


@cases(
    "outputs, heads, failure",
    first_item_wrote_all=(["out", "logs/log"], [head_of(5, "values-first"), head_of(6, "values-gone")], None),
    only_the_last_item_wrote=(["out"], [head_of(7), head_of(6, "values-first")], None),
    listing_of_an_old_worker=(["out"], [b"item 5 0 0 0 = 9 =", head_of(6)], None),
    one_is_missing=(["out", "log"], [head_of(5, "values-first"), head_of(6)], "no item has written the output log"),
    only_an_attempt_without_an_outcome_wrote=(
        ["logs", "private"],
        [head_of(5), head_of(6, "values-first")],
        "no item has written the outputs logs, private",
    ),
)
def test_an_array_fails_for_an_output_that_no_item_wrote(world, outputs, heads, failure):
    array = Array(world, 2, {"Outputs": outputs})
    array.store_outputs("values-first", OUTPUTS)
    for call, head in enumerate(heads):
        array.exchange("a", call, head=head)
    assert array.transition("a") == DesiredTransition(completes_job=True, job_failure=failure)


@cases(
    "head, max_entries, error, message",
    damaged_record=(b"item", 9, DataLost, "is damaged"),
    lost_outputs=(head_of(5, "values-gone"), 9, DataLost, "outputs of item 5"),
    blob_that_has_no_outputs=(head_of(5, "other"), 9, DataLost, "outputs of item 5"),
    no_data=(head_of(5), 9, BadRequest, "no item wrote data to out"),
    too_many_files=(head_of(5, "values-first"), 1, BadRequest, "at most 1 files"),
)
def test_no_worker_succeeds_if_the_array_cannot_publish(world, monkeypatch, head, max_entries, error, message):
    monkeypatch.setattr(item_publishing, "MAX_ENTRIES", max_entries)
    array = Array(world, 2, publish=["model:items/out"])
    for name in ("values-first", "other"):
        array.store_outputs(name, OUTPUTS)
    for worker in "ab":
        with pytest.raises(error, match=message):
            array.exchange(worker, 0, 1, head=head)
    assert array.candidates() == {}


def test_a_repeated_request_publishes_after_a_failure(world):
    array = Array(world, 2, publish=["model:items/out"])
    with pytest.raises(DataLost):
        array.exchange("a", 0, 1, head=head_of(6, "values-late"))
    array.store_outputs("values-late", {"6/out/same": b"6"})
    array.exchange("a")
    assert array.candidates() == {"publish.model/items-0/0": {"same": b"6"}}


def test_a_namesake_in_another_namespace_is_neither_stopped_nor_dismissed(world, monkeypatch):
    monkeypatch.setattr(pool, "should_give_way", lambda *_, now: True)
    array = Array(world, 3)
    world.client.put("/v1/namespace/team", {"Name": "team"})
    world.register(array.name, "team")
    namesake = world.cluster.read(lambda state: state.job("team", array.name))
    foreign = make_alloc(array.id_of("foreign"), array.name, namespace="team", task_group="g")
    array.propose(ApplyPlanResults(job=namesake, allocs_updated=(foreign,)))
    array.exchange("a")
    for call in (1, 2):
        array.exchange("foreign", call)
    assert array.transition("foreign") == DesiredTransition()


def test_a_batch_is_a_share_among_the_live_workers_and_not_among_the_wanted_workers(world):
    array = Array(world, 40)
    array.scale(10)
    assert len(array.exchange("a", want=12).calls) == 40 // (2 * 2) + 1


def test_the_replacement_of_the_failed_worker_fails_the_job_in_its_place(world):
    array = Array(world, 2)
    assert array.exchange("a", 0, 1, is_error=True).has_errors
    array.end("a", "failed")
    fields = {"task_group": "g", "client_status": "running", "previous_allocation": array.id_of("a")}
    array.propose(ApplyPlanResults(job=array.job, allocs_updated=(make_alloc(array.id_of("c"), array.name, **fields),)))
    assert array.exchange("c").has_errors


def test_an_interrupted_replay_repeats_no_outcome(world, monkeypatch):
    array = Array(world, 3)
    for call in range(3):
        array.exchange("a", call)
    with monkeypatch.context() as patch:
        patch.setattr(calls, "IDLE_SECONDS", -1)
        world.parts.server.call_logs.trim()
        patch.setattr(call_log, "ENTRIES_AT_ONCE", 2)
        pauses = iter([asyncio.sleep, raising(Unavailable("interrupted"))])  # while it reads, and while it replays
        patch.setattr(
            call_log, "asyncio", SimpleNamespace(**vars(asyncio) | {"sleep": lambda time: next(pauses)(time)})
        )
        with pytest.raises(Unavailable, match="interrupted"):
            array.serve()
    assert [outcome.call for outcome in array.serve().outcomes] == [0, 1, 2]


def test_a_restore_replaces_the_log_that_the_leader_has_loaded(single):
    array = Array(single, 3)
    array.exchange("a", 0)
    restore = saved(single)
    array.exchange("a", 1)
    single.purge(array.name)
    restore()
    assert array.serve(counts_only=True).succeeded == 1


def test_an_exchange_is_acknowledged_only_after_a_quorum_has_confirmed_the_leader(world, monkeypatch):
    array, server = Array(world, 2), world.parts.server

    async def write_and_lose_the_quorum(*arguments, write=server.run_data.contents.write, **settings):
        await write(*arguments, **settings)
        monkeypatch.setattr(server.replica, "read_barrier", raising(NoLeader()))

    monkeypatch.setattr(server.run_data.contents, "write", write_and_lose_the_quorum)
    with pytest.raises(NoLeader):
        array.exchange("a")


def test_publishing_outlasts_its_request_and_runs_once(world, monkeypatch):
    array, runs, may_commit = Array(world, 2, publish=["model:items/out"]), [], asyncio.Event()
    array.store_outputs("values-first", {"6/out/same": b"6"})

    async def commit_late(*arguments, commit=item_publishing.commit_candidates):
        runs.append(None)
        await may_commit.wait()
        await commit(*arguments)

    async def abandon_a_request(worker):
        outcomes = tuple(Outcome(call=call, head=head_of(6, "values-first")) for call in (0, 1))
        request = CallRequest(job=("default", array.name), exchange=Exchange(worker=worker, outcomes=outcomes))
        waits = calls_of(monkeypatch, FixedPool, "_publish")
        serving = asyncio.ensure_future(world.parts.server.call_logs.serve(request))
        await until(lambda: waits)
        serving.cancel()

    monkeypatch.setattr(item_publishing, "commit_candidates", commit_late)
    for worker in "ab":
        world.do(abandon_a_request(array.id_of(worker)))
    world.cluster.loop.call_soon_threadsafe(may_commit.set)
    wait_until(array.candidates)
    assert len(runs) == 1
