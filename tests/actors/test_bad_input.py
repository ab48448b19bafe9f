"""Invalid input is rejected with a reason and counted, and the cluster keeps working."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from orch.actors.wiring.duties import keep_time, start_duties
from orch.common.clock import Clock
from orch.common.protocols.messages import PlanResponse, PollNode, Proposal, ReportAllocs, SubmitPlans
from orch.model.allocs.alloc import FAILED, Allocation
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import NotFound, UserError
from orch.model.scheduling.evaluation import Plan
from orch.model.values import DAY, SECOND
from orch.server.server import Server
from tests.support.asking import ask
from tests.support.cluster import LocalCluster, local_cluster, until
from tests.support.small_jobs import mock_job, ready, sleeper, start_fake_nodes, statuses


async def rejected(server: Server) -> dict[tuple[str, str], int]:
    """Return the leader's rejection counters, by request and reason."""
    counted = (one for one in server.replica.telemetry.measures(0.0) if one.name == "nomad.orch.refused")
    return {(one.labels["request"], one.labels["reason"]): one.value for one in counted}


async def test_bad_input_is_rejected_with_a_reason_and_counted(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0) as cluster:
        agent, server = start_fake_nodes(cluster, size=3), cluster.server
        await until(lambda: ready(cluster) == 3)
        await ask(server, "job.register", {"Job": mock_job("web", "service", 3)})
        await until(lambda: statuses(cluster, "web") == {"running": 3})

        with pytest.raises(NotFound, match="node nobody is not registered"):
            await server.handle("node.poll", pack(PollNode(node_id="nobody", secret_id="x")))

        alloc = server.state().allocs_by_job("default", "web")[0]
        other = next(node for node in server.state().nodes() if node.id != alloc.node_id)
        lie = Allocation(id=alloc.id, node_id=other.id, client_status=FAILED)
        report = ReportAllocs(node_id=other.id, secret_id=other.secret_id, epoch=agent.epoch, allocs=(lie,))
        await server.handle("node.report", pack(report))
        assert server.state().alloc(alloc.id).client_status == "running"

        evaluation = next(server.state().evals())
        plan = Plan(eval_id=evaluation.id, eval_token="old", namespace="default", job_id="web")
        response = await server.handle("plan.submit", pack(SubmitPlans(proposals=(Proposal(plan=plan),))))
        (told,) = unpack(response, tuple[PlanResponse, ...])
        assert not told.is_held and "has been dequeued by another scheduler" in told.refusal

        with pytest.raises(UserError, match="no parameterized block"):
            await ask(server, "job.dispatch", {"Namespace": "default", "JobID": "web"})
        with pytest.raises(UserError, match="not found"):
            await ask(server, "job.evaluate", {"Namespace": "default", "JobID": "gone"})

        assert await rejected(server) == {
            ("node.poll", "NotFound"): 1,
            ("node.report", "ForeignAllocation"): 1,
            ("plan.submit", "StaleToken"): 1,
            ("job.dispatch", "UserError"): 1,
            ("job.evaluate", "NotFound"): 1,
        }
        await ask(server, "job.register", {"Job": mock_job("more", "service", 3)})
        await until(lambda: statuses(cluster, "more") == {"running": 3})
        await agent.close()


async def test_a_cron_spec_that_is_never_due_does_not_block_other_jobs(tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0) as cluster:
        agent = start_fake_nodes(cluster, size=3)
        never = {"Enabled": True, "Spec": "0 0 30 2 *", "SpecType": "cron"}
        response = await ask(
            cluster.server, "job.register", {"Job": mock_job("never", "batch", 1) | {"Periodic": never}}
        )
        assert 'cron spec "0 0 30 2 *" never matches' in response["Warnings"]
        await ask(cluster.server, "job.register", {"Job": mock_job("web", "service", 3)})
        await until(lambda: statuses(cluster, "web") == {"running": 3})
        assert cluster.server.state().job("default", "never").status == "running"
        await agent.close()


@pytest.mark.parametrize("shift", [3600 * SECOND, -DAY], ids=["an hour ahead", "back a day"])
def test_a_wall_clock_jump_moves_no_deadline(monkeypatch: pytest.MonkeyPatch, shift: int) -> None:
    clock = Clock()
    before = clock.now()
    monkeypatch.setattr(time, "time_ns", lambda: before + shift)
    assert 0 <= clock.now() - before < 60 * SECOND


async def test_setting_the_clock_back_a_day_does_not_block_scheduling(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    every_second = {"Enabled": True, "Spec": "* * * * * * *", "SpecType": "cron"}

    def launched(cluster: LocalCluster) -> set[str]:
        return {job.id for job in cluster.server.state().jobs_by_parent("default", "often")}

    async with local_cluster(tmp_path) as cluster:
        await ask(cluster.server, "job.register", {"Job": sleeper("web")})
        await ask(
            cluster.server, "job.register", {"Job": sleeper("often") | {"Type": "batch", "Periodic": every_second}}
        )
        await until(lambda: statuses(cluster, "web") == {"running": 1} and launched(cluster))
        (alloc,) = cluster.server.state().allocs_by_job("default", "web")
        before = launched(cluster)

        real = time.time_ns
        monkeypatch.setattr(time, "time_ns", lambda: real() - DAY)
        await cluster.end_server(1)
        cluster.start_server(1)
        start_duties(cluster.server, [keep_time])
        await until(lambda: "is 23h" in cluster.server._facts(None).trouble)
        await ask(cluster.server, "job.register", {"Job": sleeper("more")})
        await until(lambda: statuses(cluster, "more") == {"running": 1})
        await until(lambda: launched(cluster) - before)
        assert [one.id for one in cluster.server.state().allocs_by_job("default", "web")] == [alloc.id]
        assert statuses(cluster, "web") == {"running": 1}
