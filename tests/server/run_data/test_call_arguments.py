"""A kept call's arguments last until its outcome, and a new leader reads nothing of finished calls from the store."""

import asyncio
import os

import pytest

from orch.common.protocols.messages import CallRequest
from orch.core.state.run_data import stored
from orch.model.encoding.codec import unpack
from orch.model.errors import BadRequest
from orch.model.run_data.stored import DataCommit, DataSweep
from orch.model.runs.calls import Exchange, LogEntry, Outcome, PrintedOutput, Submission
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.kept_worker.submissions import add_calls
from orch.server.run_data import call_arguments
from orch.server.run_data.call_arguments import CallArguments
from orch.server.run_data.call_log import Leader
from orch.server.run_data.contents import Contents
from orch.task.calls import heads
from tests.support import run_blocks
from tests.support.thread_calls import calls_of
from tests.support.wait import wait_until

JOB = ("default", "kept")
LARGE = os.urandom(3000)


@pytest.fixture(autouse=True)
def running_workers(monkeypatch):
    monkeypatch.setattr(Leader, "standing", lambda _, worker: "live" if worker else "gone")
    monkeypatch.setattr(call_arguments, "BATCH_SECONDS", 0.01)


def kept(world):
    world.register("kept", Orch=run_blocks.kept_worker(3_600_000))
    return world


def serve(world, **request):
    serving = world.parts.server.call_logs.serve(CallRequest(job=JOB, **request))
    return asyncio.run_coroutine_threadsafe(serving, world.cluster.loop).result(30)


def submit(world, key, arguments=LARGE):
    serve(world, submission=Submission(key=key, arguments=arguments))


def finish(world, *finished, head=b"value", is_error=False, output=None):
    outcomes = tuple(Outcome(call=call, head=head, is_error=is_error) for call in finished)
    return serve(world, exchange=Exchange(worker="w", outcomes=outcomes, want=1, output=output))


def add_call(job, arguments):
    return next(iter(add_calls(job, [arguments]).positions), None)


def records(world, part=""):
    state = world.parts.server.state()
    return [record for record in state.data_records(stored.owner_of(state, JOB)) if part in record.name]


@pytest.mark.parametrize("is_error", [False, True])
def test_an_outcome_deletes_the_arguments_of_its_call_even_if_the_next_call_has_the_same(single, is_error):
    job = JobHandle(kept(single).client, "kept", "default")
    arguments = os.urandom(5 << 20)
    assert [add_call(job, arguments) for _ in range(2)] == [0, 1]
    finish(single)
    head = finish(single, 0, is_error=is_error).arguments
    wait_until(lambda: len(records(single, "arguments")) == 3)
    server = single.parts.server
    owner = stored.owner_of(server.state(), JOB)
    assert heads.join(head, lambda name: [single.do(server.run_data.read(owner, name))]) == arguments
    finish(single, 1)
    wait_until(lambda: stored.usage(server.state())["default"] < 1000)


def test_a_call_and_its_outcome_are_one_write_each_and_their_deletions_share_a_write(single, monkeypatch):
    monkeypatch.setattr(call_arguments, "BATCH_SECONDS", 3600)
    submit(kept(single), "first", b"a")
    finish(single)
    proposals = calls_of(monkeypatch, single.parts.server.replica, "propose")
    for number in range(5):
        submit(single, str(number), b"a")
        finish(single, number)
    writes = [type(command) for (command,) in proposals if isinstance(command, DataCommit | DataSweep)]
    assert writes == [DataCommit] * 10
    add_call(JobHandle(single.client, "kept", "default"), bytes(100_000))
    finish(single, 5, 6)
    wait_until(lambda: not records(single, "arguments"))


def test_a_new_leader_reads_only_the_open_call_and_deletes_what_the_last_leader_has_left(three, monkeypatch):
    output = PrintedOutput(stdout=LARGE, stdout_size=len(LARGE))
    with monkeypatch.context() as patch:
        patch.setattr(CallArguments, "free", lambda *_: None)
        submit(kept(three), "open", b"open" + LARGE)
        for call in range(1, 6):
            submit(three, str(call))
            finish(three, call, head=LARGE, output=output)
    three.elect(2)
    reads = calls_of(monkeypatch, Contents, "block")
    assert (finish(three).arguments, len(reads)) == (b"open" + LARGE, 1)
    wait_until(lambda: len(records(three, "arguments")) == 1)
    page = serve(three, call=3)
    assert (page.outcomes[0].head, page.output) == (LARGE, output)
    assert [outcome.head for outcome in serve(three).outcomes] == [LARGE] * 5


def test_an_earlier_leader_deletes_nothing(three):
    submit(kept(three), "a")
    (pool,) = three.parts.server.call_logs._pools.values()
    three.elect(2)
    three.elect(1)

    async def free():
        pool.arguments.free(pool.calls.submissions)
        await pool.arguments._deleting

    three.do(free())
    assert finish(three).arguments == LARGE


def test_the_previous_level_has_whole_entries_which_the_newest_level_reads(single, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("orch.formats.run_data.whole_entries.SPLIT_LEVEL", 1000)
        submit(kept(single), "a", b"old")
    (record,) = records(single)
    assert unpack(record.content.inline, LogEntry).submission.arguments == b"old"
    submit(single, "b", b"new")
    assert [finish(single).arguments, finish(single, 0).arguments] == [b"old", b"new"]


def test_a_call_whose_arguments_are_gone_fails_alone(single):
    submit(kept(single), "a")
    (record,) = records(single, "arguments")
    submit(single, "b")
    single.do(single.parts.server.replica.propose(DataSweep(decided_index=record.index, records=(record.key,))))
    assert (finish(single).should_wait, finish(single).calls) == (True, (1,))
    assert b"no longer stored" in serve(single, call=0).outcomes[0].head


def test_no_route_reads_the_arguments(single):
    submit(kept(single), "a")
    (record,) = records(single, "arguments")
    with pytest.raises(BadRequest, match="not a blob name"):
        single.client.get(f"/v1/blob/{record.name}", job="kept")


def test_arguments_beyond_the_namespaces_limit_leave_their_space_to_other_calls(single):
    job = JobHandle(kept(single).client, "kept", "default")
    single.client.put("/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 9 << 20}})
    with pytest.raises(BadRequest, match="max_stored_bytes"):
        add_call(job, os.urandom(12 << 20))
    assert add_call(job, os.urandom(5 << 20)) == 0


def test_a_job_that_takes_no_more_calls_keeps_no_arguments_of_a_rejected_call(single):
    job = JobHandle(kept(single).client, "kept", "default")
    job.stop()
    assert (add_call(job, bytes(100_000)), records(single, "arguments")) == (None, [])
