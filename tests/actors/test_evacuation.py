"""A node agent leaves a host that Ray drains exactly once."""

import asyncio

from orch.actors import node
from orch.model.errors import Timeout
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
