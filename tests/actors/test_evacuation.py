"""A node agent leaves a host that Ray drains exactly once."""

import asyncio
import time
from types import SimpleNamespace

import pytest

from orch.actors import node
from orch.common.protocols import to_server
from orch.common.protocols.messages import LeaveHost
from orch.model.errors import Timeout
from orch.model.values import HOUR, MINUTE
from tests.support.cluster import local_cluster, until


async def test_an_evacuation_outlasts_an_error_and_excludes_a_second_departure(tmp_path, monkeypatch):
    monkeypatch.setattr(node, "RETRY_DRAIN_SECONDS", 0)
    async with local_cluster(tmp_path, schedulers=0) as cluster:
        agent, exits, errors = cluster.nodes.pop("n1"), [], [Timeout("no leader")]
        leave = agent.leave

        async def leave_at_the_second_try(how):
            if errors:
                raise errors.pop()
            return await leave(how)

        monkeypatch.setattr(agent, "leave", leave_at_the_second_try)
        agent.exit_after_drain = lambda: exits.append(("drained", errors.copy()))
        tasks = asyncio.all_tasks()
        agent.evacuate(0)
        agent.evacuate(0)
        (evacuation,) = asyncio.all_tasks() - tasks
        agent.park(lambda: exits.append("parked"))
        await evacuation
        assert (exits, agent._parking) == ([("drained", [])], None)
        await until(lambda: [one.scheduling_eligibility for one in cluster.server.state().nodes()] == ["ineligible"])


@pytest.mark.parametrize("has_deadline", [True, False])
async def test_an_evacuation_hastens_a_slower_drain_and_exits_once_nothing_is_left(tmp_path, monkeypatch, has_deadline):
    monkeypatch.setattr(node, "RETRY_DRAIN_SECONDS", 0)
    monkeypatch.setattr(node, "Notice", SimpleNamespace(of=lambda left: round(left / MINUTE)))
    async with local_cluster(tmp_path, schedulers=0) as cluster:
        agent, left, events = cluster.nodes["n1"], [2, 1, 0], []
        call = agent._servers.call

        async def record_drains(method, request, **options):
            if method is to_server.LEAVE_NODE:
                events.append(("drain", request.how.deadline))
            return await call(method, request, **options)

        async def leave(_):
            return left.pop(0)

        monkeypatch.setattr(agent._servers, "call", record_drains)
        monkeypatch.setattr(agent.client, "note_leaving", lambda was_eligible: events.append(("noted", was_eligible)))
        monkeypatch.setattr(agent, "_give_notice", lambda minutes: events.append(("notice", minutes)))
        monkeypatch.setattr(agent, "leave", leave)
        await agent._ask_for_drain(LeaveHost(deadline=HOUR))
        agent.exit_after_drain = lambda: events.append(("exit", left.copy()))
        agent.evacuate((time.time_ns() + HOUR) * has_deadline)
        await agent._evacuation
        notice = [("notice", 60)] * has_deadline
        assert events == [("drain", HOUR), ("noted", True), *notice, ("drain", -1), ("exit", [])]


async def test_an_agent_that_parks_is_not_evacuated(tmp_path, monkeypatch):
    async with local_cluster(tmp_path, schedulers=0) as cluster:
        agent, parked = cluster.nodes["n1"], asyncio.Event()

        async def park(_):
            parked.set()

        monkeypatch.setattr(agent, "_park", park)
        agent.exit_after_drain = pytest.fail
        agent.park(pytest.fail)
        await parked.wait()
        agent.evacuate(0)
        assert agent._evacuation is None
