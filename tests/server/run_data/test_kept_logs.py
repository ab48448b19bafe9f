"""The leader's side of a kept worker: calls, waits and the end of the job, also through a change of leader."""

import asyncio
import pickle
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

import orch
from orch.common.protocols.messages import CallRequest
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.outcome import job_outcome
from orch.model.allocs.alloc import Allocation, TaskEvent, TaskState
from orch.model.command import AllocClientUpdate, ApplyPlanResults
from orch.model.errors import BadRequest, DiskFull, Forbidden, NoLeader, OrchError, Timeout
from orch.model.runs.arrays import is_to_be_replaced
from orch.model.runs.calls import Exchange, LogEntry, Outcome, PrintedOutput, Submission
from orch.model.runs.listing import ListedJob
from orch.model.runs.run_json import in_next_round
from orch.model.values import HOUR, MINUTE
from orch.server.api.runs import rows
from orch.server.api.runs.summary import Run
from orch.server.run_data.call_log import CallLog, Leader
from orch.server.run_data.open_pool import OpenPool
from orch.task.calls import heads
from tests.server.run_data.parts import raising
from tests.support import run_blocks
from tests.support.cli import run as run
from tests.support.cli import use_terminal
from tests.support.history import batch
from tests.support.wait import wait_until

JOB = ("default", "kept")
PRINTED = PrintedOutput(stdout=b"hi\n", stdout_size=3)


class Kept:
    def __init__(self, world, milliseconds=3_600_000):
        self.world = world
        world.register("kept", Orch=run_blocks.kept_worker(milliseconds))

    @property
    def logs(self):
        return self.world.parts.server.call_logs

    def start(self, **request):
        return asyncio.run_coroutine_threadsafe(
            self.logs.serve(CallRequest(job=JOB, **request)), self.world.cluster.loop
        )

    def serve(self, **request):
        return self.start(**request).result(8)  # less than the longest wait, which must not be what ends a wait

    def submit(self, key):
        return self.serve(submission=Submission(key=key, arguments=key.encode())).calls

    def exchange(self, *finished, is_error=False, **fields):
        outcomes = tuple(Outcome(call=call, head=b"value", is_error=is_error) for call in finished)
        return self.start(exchange=Exchange(**{"worker": "w", "outcomes": outcomes, "want": 1, **fields}))

    def await_waiting_worker(self):
        wait_until(
            lambda: any(isinstance(pool, OpenPool) and pool.idle.waiting for pool in tuple(self.logs._pools.values()))
        )

    def place(self, age=0, time_limit=None):
        """Make the job a run, with a running worker `w`."""
        server = self.world.parts.server
        run = server.state().job(*JOB).run.changed(fetches_upload=False)
        document = batch("kept", "true", Orch={"Run": run.to_json()})
        document["TaskGroups"][0]["MaxRunDuration"] = time_limit
        self.world.client.put("/v1/jobs", {"Job": document})
        job = server.state().job(*JOB)
        worker = Allocation(
            id="w",
            name="kept[0]",
            namespace="default",
            job_id="kept",
            job_version=job.version,
            job_create_index=job.create_index,
            task_group=job.task_groups[0].name,
            node_id="0" * 36,
            desired_status="run",
            client_status="running",
            create_time=server.clock.now() - age,
        )
        self.world.do(server.replica.propose(ApplyPlanResults(allocs_updated=(worker,))))

    def end(self, status, **fields):
        """Whether the leader has the worker replaced, when its node reports this status."""
        server = self.world.parts.server
        worker = server.state().alloc("w")
        self.world.do(self.logs.replace_workers(worker.node_id, [replace(worker, client_status=status, **fields)]))
        return is_to_be_replaced(server.state().alloc("w"))

    def entries(self):
        state = self.world.parts.server.state()
        return state.data_records((*JOB, state.job(*JOB).create_index))


@pytest.fixture(autouse=True)
def running_workers(monkeypatch):
    monkeypatch.setattr(Leader, "standing", lambda _, worker: "live" if worker else "gone")


def test_a_call_reaches_a_waiting_worker_and_its_reader_with_two_writes(single):
    kept = Kept(single)
    waiting = kept.exchange(wait=10)
    kept.await_waiting_worker()
    assert kept.submit("a") == kept.submit("a") == (0,)
    assert (waiting.result(8).calls, waiting.result().arguments) == ((0,), b"a")
    assert not kept.serve(counts_only=True).is_idle
    kept.exchange(holding=(0,), only_asks=True, output=PRINTED).result()
    page = kept.serve(call=0)
    assert (page.outcomes, page.claimed, page.output) == ((), 1, PRINTED)

    reader = kept.start(call=0, wait=10)
    grant = kept.exchange(0, is_error=True, output=PrintedOutput(stderr_size=1)).result()
    assert grant.should_wait and not grant.has_errors
    assert (reader.result(8).outcomes[0].head, reader.result().output.stderr_size) == (b"value", 1)
    page = kept.serve(counts_only=True)
    assert (page.total, page.failed, page.is_idle) == (1, 1, True)
    assert sorted(record.is_upload for record in kept.entries() if "." not in record.name) == [False, True]


def test_a_reader_may_take_the_later_results_of_its_report(single):
    kept = Kept(single)
    kept.serve(submission=Submission(key="a", arguments=b"a", more_arguments=(b"b",) * 3, count=4))
    kept.exchange(want=4).result()
    outcomes = tuple(Outcome(call=call, head=b"value", is_error=call == 2) for call in range(4))
    kept.serve(exchange=Exchange(worker="w", outcomes=outcomes))
    assert kept.serve(call=1).outcomes == outcomes[1:2]
    assert kept.serve(call=1, takes_later=True).outcomes == outcomes[1::2]


def test_a_closed_job_makes_its_accepted_calls_and_then_dismisses_its_worker(single):
    kept = Kept(single)
    kept.submit("a")
    for _ in range(2):
        single.client.put("/v1/calls/close", {}, job="kept")
    assert (kept.submit("b"), kept.exchange().result().calls) == ((), (0,))
    assert not kept.exchange(0, wait=10).result(8).should_wait


def test_closing_a_job_dismisses_its_waiting_worker(single):
    kept = Kept(single)
    waiting = kept.exchange(wait=10)
    kept.await_waiting_worker()
    single.client.put("/v1/calls/close", {}, job="kept")
    assert not waiting.result(8).should_wait


def test_the_next_round_makes_only_the_calls_without_an_outcome(single):
    kept = Kept(single)
    kept.submit("a")
    kept.exchange(0, is_error=True).result()
    with pytest.raises(BadRequest, match="submit the failed calls again"):
        orch.Cluster(single.client).job("kept").retry_failed(timeout=8)
    kept.submit("b")
    job = single.client.get("/v1/job/kept").data
    single.register("kept", Orch={"Run": in_next_round(job)})
    assert kept.exchange().result().calls == (1,)


def test_the_worker_is_dismissed_after_its_time_and_then_no_call_is_taken(single):
    kept = Kept(single, milliseconds=50)
    kept.submit("a")
    kept.submit("b")
    assert [kept.exchange().result().calls, kept.exchange(0).result().calls] == [(0,), (1,)]
    grant = kept.exchange(1, wait=10).result(8)
    assert not (grant.calls or grant.should_wait)
    assert (kept.submit("c"), kept.submit("b")) == ((), (1,))


def test_a_waiting_worker_is_dismissed_when_it_is_asked_to_leave(single):
    kept = Kept(single)
    kept.submit("a")
    kept.exchange().result()
    waiting = kept.exchange(0, wait=10)
    kept.await_waiting_worker()
    (pool,) = kept.logs._pools.values()
    single.cluster.loop.call_soon_threadsafe(pool.idle.ask_to_leave, "w")
    assert not waiting.result(8).should_wait


def test_a_waiting_worker_is_dismissed_when_a_job_depends_on_its_job(single):
    kept = Kept(single)
    kept.place()
    kept.submit("a")
    kept.exchange().result()
    waiting = kept.exchange(0, wait=10)
    kept.await_waiting_worker()
    single.register("other", Orch={"After": ["kept"]})
    assert not waiting.result(8).should_wait


def test_a_worker_whose_wait_has_ended_gets_no_call_assigned(single, monkeypatch):
    monkeypatch.setattr("orch.server.run_data.calls.MAX_WAIT_SECONDS", 0.01)
    kept = Kept(single)
    assert not kept.serve(counts_only=True).is_idle  # the first call is on its way
    assert kept.exchange(wait=3600).result(8).should_wait
    kept.submit("a")
    assert kept.serve(call=0).claimed == 0
    assert kept.exchange(wait=3600).result(8).calls == (0,)


def test_a_waiting_worker_gets_the_call_that_another_worker_gives_up(single):
    kept = Kept(single)
    kept.submit("a")
    kept.exchange().result()
    waiting = kept.exchange(worker="second", wait=10)
    kept.await_waiting_worker()
    kept.exchange(want=0).result()
    assert waiting.result(8).calls == (0,)


def test_a_batch_is_added_once_and_its_calls_are_shared_also_under_a_new_leader(three):
    kept = Kept(three)
    heads_of_calls = [b"%100d" % call for call in range(200)]
    batch = Submission(key="k", arguments=heads_of_calls[0], more_arguments=tuple(heads_of_calls[1:]), count=200)
    assert kept.serve(submission=batch).calls == tuple(range(200))
    first = kept.exchange(want=100).result()
    assert [first.arguments, *first.more_arguments] == heads_of_calls[:100]
    outcomes = tuple(Outcome(call=call, head=bytes(500), output=PRINTED) for call in first.calls)
    kept.exchange(outcomes=outcomes, want=0).result()
    three.elect(2)
    assert kept.serve(submission=batch).calls == tuple(range(200))
    second = kept.exchange(want=2).result()
    assert (second.calls, second.more_arguments) == ((100, 101), (heads_of_calls[101],))
    assert kept.serve(withdraws=(99, 101, 102)).calls == (102,)
    assert (kept.serve(call=99).output, kept.serve(counts_only=True).running) == (PRINTED, (100,))
    assert sum(len(record.content.inline) for record in kept.entries()) < 25 * 200


def test_the_previous_level_takes_one_call_of_a_batch(single, monkeypatch):
    Kept(single)
    monkeypatch.setattr("orch.server.run_data.open_pool.POOL_LEVEL", 1000)
    batch = {"Key": "k", "Arguments": "YQ==", "MoreArguments": ["Yg=="]}
    assert single.client.put("/v1/calls/submit", batch, job="kept").data == {"Call": 0, "Count": 1}


def test_the_page_of_a_call_has_only_that_outcome_and_what_the_call_has_printed(single):
    kept = Kept(single)
    for key in "ab":
        kept.submit(key)
    kept.exchange(holding=(0,), only_asks=True, output=PRINTED).result()
    kept.exchange(0, 1, want=0).result()
    pages = [kept.serve(call=call) for call in (0, 1)]
    assert [([one.call for one in page.outcomes], page.output) for page in pages] == [([0], PRINTED), ([1], None)]


@pytest.mark.parametrize(("age", "stays"), [(29 * MINUTE, True), (31 * MINUTE, False)])
def test_a_worker_gets_no_further_call_after_half_of_its_time_limit(single, age, stays):
    kept = Kept(single)
    kept.place(age, time_limit=HOUR)
    assert kept.submit("first") == kept.exchange().result().calls == (0,)
    assert kept.submit("second") == ((1,) if stays else ())
    assert kept.exchange(0, 1).result().should_wait == stays


@pytest.mark.parametrize("cancelled", [(1,), (0, 1, 2)])
def test_a_cancelled_call_keeps_what_it_has_printed(single, cancelled):
    kept = Kept(single)
    for key in "abcd":
        kept.submit(key)
    kept.exchange(holding=(1,), only_asks=True, output=PRINTED).result()
    orch.Cluster(single.client).job("kept").cancel_items(cancelled)
    kept.exchange(holding=(3,), only_asks=True, output=replace(PRINTED, stdout=b"no\n")).result()
    assert [kept.serve(call=call).output for call in range(3)] == [None, PRINTED, None]


def test_a_new_leader_knows_the_calls_their_keys_and_the_end(three):
    kept = Kept(three, milliseconds=1)
    assert [kept.submit("a"), kept.submit("b"), kept.exchange().result().calls] == [(0,), (1,), (0,)]
    kept.exchange(0, want=0, output=PRINTED).result()
    three.elect(2)
    assert (kept.submit("b"), kept.serve(call=0).output, kept.exchange().result().arguments) == ((1,), PRINTED, b"b")
    assert not kept.exchange(1, wait=10).result(8).should_wait
    three.elect(3)
    assert (kept.submit("c"), kept.serve(counts_only=True).succeeded) == ((), 2)


def test_a_long_log_stays_small_and_keeps_every_outcome_and_open_call_also_for_a_new_leader(three, monkeypatch):
    monkeypatch.setattr("orch.core.watchers.kept_calls.SUMMARY_ENTRIES", 8)
    monkeypatch.setattr("orch.server.run_data.log_compaction.MERGED_BYTES", 3000)
    monkeypatch.setattr("orch.server.run_data.call_arguments.BATCH_SECONDS", 0.01)
    kept = Kept(three)
    kept.submit("slow")
    kept.exchange(worker="other").result()
    cursors = {}
    for call in range(1, 41):
        assert kept.submit(f"key {call}") == (call,)
        kept.exchange(call, want=0, is_error=call == 2, output=PRINTED if call == 3 else None).result()
        page = kept.serve(cursor=cursors.get(call - 1, ""))
        assert page.outcomes[-1].call == call and len(page.outcomes) <= 3
        cursors[call] = page.cursor
    wait_until(lambda: sum(".from-" not in record.name for record in kept.entries()) < 30)
    three.elect(2)
    page = kept.serve()
    assert ([outcome.call for outcome in page.outcomes], page.failed, page.running) == (list(range(1, 41)), 1, (0,))
    for call, cursor in cursors.items():
        later = [outcome.call for outcome in kept.serve(cursor=cursor).outcomes]
        assert set(range(call + 1, 41)) <= set(later) <= set(range(call - 1, 41))
    assert [kept.serve(call=call).output for call in (2, 3, 4)] == [None, PRINTED, None]
    assert (kept.submit("key 1"), kept.exchange(worker="other").result().arguments) == ((1,), b"slow")


def test_a_submission_can_wait_for_the_outcomes(single):
    kept = Kept(single)
    waiting = kept.exchange(wait=10)
    kept.await_waiting_worker()
    with ThreadPoolExecutor(1) as thread:
        call = {"Key": "k", "Arguments": "YQ=="}
        response = thread.submit(single.client.put, "/v1/calls/submit", call, job="kept", wait="10s")
        kept.exchange(*waiting.result(8).calls).result()
        assert [outcome.get("Call", 0) for outcome in response.result(8).data["Page"]["Outcomes"]] == [0]


def test_an_earlier_leader_shows_no_outcome_that_it_has_written_too_late(three):
    kept = Kept(three)
    kept.submit("a")
    (pool,) = kept.logs._pools.values()
    pool.used = 0
    readers = [kept.start(call=0, wait=10), kept.start(wait=10)]
    wait_until(lambda: pool.used)
    three.elect(2)
    kept.exchange(0, is_error=True, want=0).result()
    three.do(pool.append(LogEntry(outcomes=(Outcome(call=0, head=b"late"),))))
    assert kept.serve(call=0).outcomes[0].is_error
    for reader in readers:
        with pytest.raises(NoLeader):
            reader.result(8)


def test_what_the_routes_reject(single):
    Kept(single)
    single.register("map", Orch=run_blocks.function(2))
    call = {"Key": "k", "Arguments": "YQ=="}
    put = single.client.put
    assert [put("/v1/calls/submit", call, job=job).data["Call"] for job in ("kept", "gone", "")] == [0, None, None]
    for job, body, error in [
        ("map", call, "does not run a function with keep_warm"),
        ("kept", b"[", "is not a call"),
        ("kept", {"Key": "k"}, "needs Arguments"),
        ("kept", {**call, "MoreArguments": [""]}, "needs Arguments"),
        ("kept", {**call, "MoreArguments": ["YQ=="] * 4096}, "at most 4096 calls"),
        ("kept", {**call, "Key": "k" * 65}, "1 to 64"),
        ("kept", {**call, "Arguments": "YWFh" * 40_000}, "store its arguments as blobs"),
    ]:
        with pytest.raises(OrchError, match=error):
            put("/v1/calls/submit", body, job=job)
    for body, error in [(b"[", "not a list of calls"), ({}, "needs Calls"), ({"Calls": [0] * 5000}, "at most 4096")]:
        with pytest.raises(OrchError, match=error):
            put("/v1/calls/withdraw", body, job="kept")
    for job, position, error in [("kept", 1, "no call 1"), ("kept", -1, "from 0"), ("map", 0, "no call 0")]:
        with pytest.raises(BadRequest, match=error):
            single.client.get("/v1/calls", job=job, call=position)


def test_the_handle_of_a_call_concerns_that_call(single, capsys):
    kept = Kept(single)
    for key in "abc":
        kept.submit(key)
    cluster = orch.Cluster(single.client)
    job = cluster.job("kept")
    cancelled, finished, waiting = (cluster.job("kept", call=position) for position in range(3))
    cancelled.stop()
    assert kept.exchange().result().calls == (1,)
    assert [call.status() for call in (cancelled, finished, waiting)] == ["dead", "running", "pending"]
    value = Outcome(call=1, head=heads.inline(pickle.dumps(7)))
    kept.exchange(outcomes=(value,), want=0, output=PRINTED).result()

    assert finished.result(progress=False) == 7 and capsys.readouterr().err == ""
    assert finished.results(progress=True) == list(finished) == [finished.result(progress=True)] == [7]
    assert capsys.readouterr().err == "hi\n"
    assert (list(finished.logs()), list(finished.logs(stderr=True)), list(finished.output())) == (["hi"], [], [b"hi\n"])
    assert finished.wait("complete") is finished
    assert repr(finished) == "<call 1 of job kept: dead>" and "call 1" in finished._repr_html_()
    with pytest.raises(BadRequest, match="submit the call again"):
        cancelled.retry_failed(timeout=0.1)
    with pytest.raises(orch.RemoteError, match=r"(?s)call 0 of job.*cancelled"):
        cancelled.wait("complete")
    with pytest.raises(Timeout):
        waiting.result(0.01, progress=True)
    assert capsys.readouterr().err == "Waiting for call 2 of job kept\n"
    assert (job.progress(), waiting.progress()) == ((3, 1, 1, 0, 1), (1, 0, 0, 0, 1))


@pytest.mark.parametrize(
    ("finished", "state", "shown"), [((), "running", "running"), ((0,), "running", "idle"), ((0,), "queued", "queued")]
)
def test_a_list_shows_a_running_job_without_open_calls_as_idle(single, finished, state, shown):
    kept = Kept(single)
    kept.submit("a")
    kept.exchange(*finished).result()
    server = single.parts.server
    run = Run(server.state().job(*JOB), server.state)
    row = ListedJob(id="kept", namespace="default", state=state, index=1, is_run=True)
    assert rows.has_details(row, run.job)
    row = single.do(rows.with_details(server, None, row, run))
    assert (row.state, row.item_count, row.items_done) == (shown, 1, len(finished))


def test_every_view_of_jobs_shows_an_idle_worker(single, run, monkeypatch):
    kept = Kept(single)
    kept.place()
    kept.submit("a")
    monkeypatch.setenv("ORCH_ADDR", single.cluster.address)
    use_terminal(monkeypatch)
    views = {
        "status": "1 idle",
        "status kept": "= idle",
        "job status": "running (idle)",
        "job status kept": "= running (idle)",
        "overview": "running (1 idle)",
        "top -n 1": "running (1 idle)",
    }
    assert [words for words in views if "idle" in run(*words.split()).out] == []
    kept.exchange(0).result()
    assert [words for words, text in views.items() if text not in run(*words.split()).out] == []
    assert {row["ID"]: row["Status"] for row in single.client.get("/v1/ui/jobs").data["Items"]}["kept"] == "idle"


@pytest.mark.parametrize("path", ["/v1/calls/submit", "/v1/calls/close", "/v1/blob/private-arguments-1"])
def test_only_the_submitter_sends_calls_and_arguments(single, monkeypatch, path):
    Kept(single)
    monkeypatch.setattr(Snapshot, "job", lambda *_: SimpleNamespace(nomad_token_id="other", create_index=1))
    with pytest.raises(Forbidden):
        single.client.put(path, {"Key": "k", "Arguments": "YQ=="}, job="kept")


@pytest.mark.parametrize("milliseconds", [1, 3_600_000])
def test_a_worker_that_only_reports_is_neither_held_nor_dismissed(single, milliseconds):
    kept = Kept(single, milliseconds)
    kept.submit("a")
    kept.exchange().result()
    assert kept.exchange(0, want=0, wait=10).result(8).should_wait
    assert kept.submit("b") == (1,)


def test_a_waiting_worker_that_is_being_stopped_gets_no_call(single, monkeypatch):
    kept = Kept(single)
    waiting = kept.exchange(wait=10)
    kept.await_waiting_worker()
    monkeypatch.setattr(Leader, "standing", lambda *_: "stopping")
    kept.submit("a")
    assert (waiting.result(8).calls, kept.serve(call=0).claimed) == ((), 0)


def test_a_call_shows_a_full_disk_and_a_deposed_leader_acknowledges_no_submission(single, monkeypatch):
    kept, contents = Kept(single), single.parts.server.run_data.contents
    kept.submit("a")
    with monkeypatch.context() as patch, pytest.raises(DiskFull):
        patch.setattr(contents, "write", raising(DiskFull("no room")))
        kept.exchange(0).result()
    assert kept.serve(call=0).trouble == "no room"

    async def write_in_the_next_term(*arguments, write=contents.write, **settings):
        term = kept.logs._leader.term()
        monkeypatch.setattr(kept.logs._leader, "term", lambda: term + 1)
        await write(*arguments, **settings)

    monkeypatch.setattr(contents, "write", write_in_the_next_term)
    with pytest.raises(NoLeader):
        kept.submit("b")


@pytest.mark.parametrize(("age", "next_calls"), [(29 * MINUTE, (1,)), (31 * MINUTE, ())])
def test_a_worker_leaves_the_open_calls_to_a_replacement_after_half_of_its_time_limit(single, age, next_calls):
    kept = Kept(single)
    kept.submit("a")
    kept.submit("b")
    kept.place(age, time_limit=HOUR)
    assert kept.exchange().result().calls == (0,)
    grant = kept.exchange(0, wait=10).result(8)
    assert (grant.calls, grant.should_wait, kept.serve(counts_only=True).succeeded) == (next_calls, False, 1)
    assert kept.end("complete")


def test_a_job_has_not_succeeded_by_a_worker_that_has_left_open_calls(single):
    kept = Kept(single)
    kept.place()
    kept.submit("a")
    assert kept.end("complete")
    server = single.parts.server
    exited = replace(server.state().alloc("w"), client_status="complete")
    single.do(server.replica.propose(AllocClientUpdate(alloc=(exited,))))
    single.client.delete("/v1/job/kept")
    assert job_outcome(server.state(), server.state().job(*JOB)).status == "stopped"


@pytest.mark.parametrize("keys", ["a", "ab"])
def test_a_failed_worker_is_replaced_only_for_open_calls_and_otherwise_the_log_closes(single, keys):
    kept = Kept(single)
    kept.place()
    for key in keys:
        kept.submit(key)
    kept.exchange().result()
    out_of_memory = TaskEvent(type="Terminated", signal=9, details={"oom_killed": "true"})
    task = TaskState(state="dead", failed=True, events=(out_of_memory,))
    assert kept.end("failed", task_states={"main": task}) == (keys == "ab")
    assert kept.serve(call=0).outcomes[0].is_error
    assert kept.submit("later") == ((2,) if keys == "ab" else ())


def test_a_log_that_cannot_be_read_holds_up_no_report(single, monkeypatch):
    kept = Kept(single)
    kept.place()
    monkeypatch.setattr(CallLog, "load", raising(DiskFull("no room")))
    assert kept.end("failed")
