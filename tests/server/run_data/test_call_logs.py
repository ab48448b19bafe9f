"""An acknowledged exchange survives every change of leader."""

import pytest

from orch.common.protocols.messages import CallRequest
from orch.core.watchers.calls import standing
from orch.model.allocs.alloc import Allocation
from orch.model.errors import BadRequest, DiskFull, NoLeader, Timeout
from orch.model.runs.calls import Exchange, Outcome
from orch.server.run_data.call_log import Leader
from tests.support import run_blocks
from tests.support.cluster import until
from tests.support.store_world import flip, noise

JOB = ("default", "run")


class Run:
    def __init__(self, world):
        self.world = world
        world.register(Orch=run_blocks.function(4), group={"Count": 2})

    def serve(self, **request):
        return self.world.do(self.world.parts.server.call_logs.serve(CallRequest(job=JOB, **request)))

    def exchange(self, worker, *finished, head=b"value"):
        outcomes = tuple(Outcome(call=call, head=head) for call in finished)
        return self.serve(exchange=Exchange(worker=worker, outcomes=outcomes, want=1)).calls

    def page(self, cursor=""):
        return self.serve(cursor=cursor)


@pytest.fixture(autouse=True)
def running_workers(monkeypatch):
    running = standing(Allocation(id="", desired_status="run", client_status="running"))
    monkeypatch.setattr(Leader, "standing", lambda *_: running)


def test_a_new_leader_knows_the_claims_and_outcomes_that_it_missed(three):
    run = Run(three)
    three.stop(3)
    assert [run.exchange("a"), run.exchange("b"), run.exchange("a", 0, head=noise(5000))] == [(0,), (1,), (2,)]
    cursor = run.page().cursor
    flip(three.copies(1)[0])
    three.start(3)
    three.elect(3)
    assert run.exchange("c") == (3,)
    assert run.exchange("b", 1, 0, head=b"later") == ()
    assert run.page(cursor).outcomes == (Outcome(call=1, head=b"later"),)
    assert run.page().outcomes[0] == Outcome(call=0, head=noise(5000))


def test_an_entry_whose_write_timed_out_is_superseded(three, monkeypatch):
    run = Run(three)
    run.exchange("a")
    contents = three.parts.server.run_data.contents
    write = contents.write

    async def unconfirmed(*arguments, **settings):
        await write(*arguments, **settings)
        raise Timeout

    with monkeypatch.context() as patch, pytest.raises(Timeout):
        patch.setattr(contents, "write", unconfirmed)
        run.exchange("a", 0, head=b"unconfirmed")
    run.exchange("a", 0)
    three.elect(2)
    assert run.page("a cursor of another chain").outcomes == (Outcome(call=0, head=b"value"),)


def test_a_leader_that_is_deposed_during_a_write_does_not_acknowledge_it(three, monkeypatch):
    run = Run(three)
    leader = three.parts.server
    write = leader.run_data.contents.write

    async def slow_write(*arguments, **settings):
        leader.replica.core.transfer_leader(2)
        await until(lambda: leader.replica.leader == 2)
        await write(*arguments, **settings)

    monkeypatch.setattr(leader.run_data.contents, "write", slow_write)
    with pytest.raises(NoLeader):
        run.exchange("a")


def test_a_full_disk_is_shown_to_the_reader(single, monkeypatch):
    run = Run(single)
    run.exchange("a")
    with monkeypatch.context() as patch, pytest.raises(DiskFull):
        patch.setattr("orch.common.run_data.disk.RESERVED_BYTES", 1 << 60)
        run.exchange("a", 0, head=noise(5000))
    assert "disk space left" in run.page().trouble
    run.exchange("a", 0)
    assert (run.page().trouble, run.page().succeeded) == ("", 1)


def test_only_a_function_run_has_calls(single):
    run = Run(single)
    single.register(Orch=run_blocks.script())
    with pytest.raises(BadRequest, match="has no calls"):
        run.page()
