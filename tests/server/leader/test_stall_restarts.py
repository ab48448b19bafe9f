"""The leader reads the stacks of a stalled attempt, and then has its members stopped."""

import asyncio
from types import SimpleNamespace

import pytest

from orch.common.protocols import to_node
from orch.common.tasks import end_tasks
from orch.model.allocs.alloc import RUNNING, TaskEvent
from orch.model.errors import Forbidden, Timeout
from orch.model.runs import stalls
from orch.model.runs.stacks import AllocStacks
from orch.model.values import MINUTE
from orch.server.leader import stall_watch
from orch.server.leader.stall_watch import StallWatch
from tests.server.lone_replica import LoneReplica, other_tasks
from tests.support.cases import cases
from tests.support.cluster import until
from tests.support.virtual_cluster import job


class WatchedTraining(LoneReplica):
    """Also the node's agent, which notes its calls. `on_stacks` runs while the agent reads stacks."""

    def __init__(self):
        super().__init__()
        self.watch = StallWatch(self, self, self.clock)
        self.calls, self.ends, self.proposed = [], [], []
        self.on_stacks, self.can_stop = lambda: None, (0, 1)

    def train(self, *minutes, **options):
        """Start a job with a `stall_timeout` of 10 minutes, whose allocations have been quiet for so long."""
        self.submit(job("train", count=len(minutes), seconds=1, Orch={"StallTimeout": 10 * MINUTE, **options}))
        for alloc, quiet in zip(self.live("train"), minutes, strict=True):
            self.report(alloc, RUNNING, TaskEvent(type=stalls.QUIET, details={stalls.QUIET_FOR: str(quiet * MINUTE)}))

    async def call_node(self, node_id, method, request, *, timeout):
        number = [alloc.id for alloc in self.live("train")].index(request["alloc_id"])
        if method is to_node.STACKS:
            self.calls.append(f"stacks {number}")
            self.on_stacks()
            return AllocStacks()
        self.calls.append(f"stop {number}")
        self.ends.append(request)
        return number in self.can_stop

    async def propose(self, command):
        self.proposed.append(command)

    async def check(self):
        for _ in range(2):  # the second check must leave the work of the first alone
            self.watch._check()
        await asyncio.gather(*other_tasks())


@pytest.fixture
def world(monkeypatch):
    monkeypatch.setattr(stall_watch, "RETRY_SECONDS", 0)
    return WatchedTraining()


@cases(
    "minutes, options, calls",
    not_yet=((9,), {}, []),
    at_the_timeout=((10,), {}, ["stacks 0", "stop 0"]),
    only_the_quiet_allocation=((0, 10), {}, ["stacks 1", "stop 1"]),
    a_gang_with_an_active_rank=((0, 10), {"Gang": True}, []),
    all_stacks_of_a_gang_come_first=((10, 10), {"Gang": True}, ["stacks 0", "stacks 1", "stop 0", "stop 1"]),
)
async def test_what_is_stopped(world, minutes, options, calls):
    world.train(*minutes, **options)
    await world.check()
    assert (world.calls, world.proposed) == (calls, [])


async def test_all_members_learn_the_reason_and_the_first_gets_the_stacks(world):
    world.train(10, 10, Gang=True)
    await world.check()
    first, second = world.ends
    assert first["message"] == second["message"]
    assert first["message"].startswith("Stalled: no rank has written to its log, checkpoint or outputs for 10m")
    assert first["message"].endswith(f"stderr of allocation {first['alloc_id'][:8]}")
    assert ("The stacks:" in first["stacks"], second["stacks"]) == (True, "")


@cases("options, label", a_gang=({"Gang": True}, "rank"), single_allocations=({}, "allocation"))
async def test_the_report_names_each_member(world, options, label):
    def forbid():
        raise Forbidden("exec is disabled")

    world.train(10, 10, **options)
    world.on_stacks = forbid
    await world.check()
    assert label in world.ends[0]["stacks"].partition("The stacks:")[2].lower()


async def test_an_attempt_that_wakes_while_its_stacks_are_read_is_not_stopped(world):
    world.train(10)
    world.on_stacks = lambda: world.report(world.live("train")[0], RUNNING, TaskEvent(type=stalls.ACTIVE))
    await world.check()
    assert world.calls == ["stacks 0"]


@cases(
    "error, calls",
    a_node_that_forbids_stacks_still_stops=(Forbidden("exec is disabled"), ["stacks 0", "stop 0"] * 2),
    a_silent_node_is_asked_again=(Timeout("no response"), ["stacks 0"] * 2),
)
async def test_stacks_that_cannot_be_read(world, error, calls):
    def fail():
        raise error

    world.train(10)
    world.on_stacks = fail
    await world.check()
    await world.check()
    assert world.calls == calls
    assert all("exec is disabled" in end["stacks"] for end in world.ends)


@cases("can_stop, notified", after_any_stop=((1,), ["stalled"]), not_if_all_were_active_again=((), []))
async def test_a_webhook_hears_of_the_restart(world, can_stop, notified):
    secret = "whsec_" + "A" * 32
    world.ask("webhook.upsert", Namespace="default", Name="ops", NewSecret=secret, URL="http://127.0.0.1/")
    world.train(10, 10, Gang=True, Notify=["ops:degraded"])
    world.can_stop = can_stop
    await world.check()
    assert [job.reason for update in world.proposed for job in update.degraded] == notified


async def test_the_loop_works_only_on_the_leader(world, monkeypatch):
    monkeypatch.setattr(stall_watch, "POLL_SECONDS", 0)
    world.train(10)
    world.is_established = False
    running = asyncio.create_task(world.watch.run())
    for _ in range(10):
        await asyncio.sleep(0)
    assert world.calls == []
    world.is_established = True
    await until(lambda: world.ends)
    await end_tasks([running])


@cases("term, restored", second_term=(3, 0), restore=(1, 7))
async def test_a_job_whose_event_the_leader_has_not_seen_is_found_after_a(world, monkeypatch, term, restored):
    await world.check()
    world.train(10)
    await world.check()
    assert world.calls == [], "one term has one scan"
    world.core.status = lambda: SimpleNamespace(term=term)
    monkeypatch.setattr(world.store, "restored", restored)
    await world.check()
    assert world.calls == ["stacks 0", "stop 0"]


async def test_a_job_that_is_pending_at_one_check_is_still_watched(world):
    world.is_busy = True
    world.submit(job("train", seconds=1, Orch={"StallTimeout": 10 * MINUTE}))
    await world.check()
    world.is_busy = False
    world.train(10)
    await world.check()
    assert world.calls == ["stacks 0", "stop 0"]


async def test_a_job_that_has_given_up_its_timeout_is_not_stopped(world):
    world.train(9)
    await world.check()
    world.is_busy = True
    world.submit(job("train", seconds=1))
    await world.check()
    assert world.calls == []


async def test_the_ranks_of_a_gang_count_across_its_groups(world):
    def forbid():
        raise Forbidden(f"problem {len(world.calls)}")

    (group,) = job("train", seconds=1)["TaskGroups"]
    groups, options = [group, {**group, "Name": "h"}], {"StallTimeout": 10 * MINUTE, "Gang": True}
    world.submit(job("train", seconds=1, TaskGroups=groups, Orch=options))
    for alloc in world.live("train"):
        world.report(alloc, RUNNING, TaskEvent(type=stalls.QUIET, details={stalls.QUIET_FOR: str(10 * MINUTE)}))
    world.on_stacks = forbid
    await world.check()
    assert "problem 1" in world.ends[0]["stacks"] and "problem 2" in world.ends[0]["stacks"]


@cases("trouble", a_silent_node=Timeout("no response"), a_node_that_stops_nothing=None)
async def test_a_pause_that_ends_with_the_watch_follows(world, monkeypatch, trouble):
    def read_stacks():
        if trouble:
            raise trouble

    monkeypatch.setattr(stall_watch, "POLL_SECONDS", 0)
    monkeypatch.setattr(stall_watch, "RETRY_SECONDS", 600)
    world.train(10)
    world.on_stacks, world.can_stop = read_stacks, ()
    running = asyncio.create_task(world.watch.run())
    for _ in range(50):
        await asyncio.sleep(0)
    await end_tasks([running])
    assert (world.calls.count("stacks 0"), other_tasks()) == (1, set())
