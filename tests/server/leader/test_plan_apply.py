"""The plan applier keeps the capacity of a restarting gang from a scheduler that did not know of the hold."""

import asyncio
from types import SimpleNamespace

from orch.common.protocols.messages import Proposal, SubmitPlans
from orch.common.telemetry import Telemetry
from orch.core.broker.rejections import RejectionPolicy
from orch.core.state.workloads.gang_holds import AFTER_EXIT
from orch.model.allocs.alloc import GangAttempt
from orch.model.allocs.blocks import to_blocks
from orch.model.command import JobDeregister
from orch.model.scheduling.evaluation import Plan
from orch.server.leader.node_writes import NodeWrites
from orch.server.leader.plan_apply import PlanApplier
from tests.support.broker_cluster import make_alloc, make_job, make_node
from tests.support.cases import cases
from tests.support.given_state import store_of


@cases(
    "job_id, cpu, now, is_stopped, is_placed",
    beside_the_hold=("web", 400, 0, False, True),
    within_the_hold=("web", 401, 0, False, False),
    of_the_gang_itself=("gang", 600, 0, False, True),
    after_the_hold=("web", 401, AFTER_EXIT, False, True),
    after_the_gangs_stop=("web", 401, 0, True, True),
)
async def test_a_new_leader_and_a_placement(job_id, cpu, now, is_stopped, is_placed):
    member = make_alloc(
        "m", "n1", cpu=600, job_id="gang", gang=GangAttempt(size=1), client_status="failed", job_create_index=1
    )
    gang = make_job("gang", CreateIndex=1, Type="batch", Status="pending", Orch={"Gang": True})
    store = store_of(make_node("n1"), make_job("web", CreateIndex=1), gang, member)

    async def write(command):
        applier.applied(store.apply(store.index + 1, command))
        return SimpleNamespace(index=store.index)

    replica = SimpleNamespace(store=store, telemetry=Telemetry(), offer=lambda one: asyncio.ensure_future(write(one)))
    replica.node_writes = NodeWrites()
    broker = SimpleNamespace(outstanding=lambda _: "t", pause_timer=lambda *_: None, resume_timer=lambda *_, now: None)
    applier = PlanApplier(
        replica, broker, now=lambda: now, ids=str, on_end=lambda: None, refusals=None, rejections=RejectionPolicy()
    )
    if is_stopped:
        await write(JobDeregister(namespace="default", job_id="gang"))
    plan = Plan(eval_id="", eval_token="t", namespace="default", job_id=job_id)
    placed = to_blocks([make_alloc("new", "n1", cpu=cpu, job_id=job_id)])
    async with asyncio.timeout(10):
        (response,) = await applier.submit(SubmitPlans(proposals=(Proposal(plan=plan, placed=placed),)))
    applier.close()
    assert (response.is_whole, store.snapshot().alloc("new") is not None) == (is_placed, is_placed)
