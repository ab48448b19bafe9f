"""A plan that is in flight while its job is purged and registered again."""

from orch.actors.wiring.fake_nodes import open_fake_nodes
from orch.config.settings.records import FakeNodeSettings
from orch.core.operations.jobs import DeregisterJob, RegisterJob
from orch.server.leader.plan_apply import PlanApplier
from tests.support.cluster import local_cluster, until
from tests.support.workload import identical_job


async def test_the_new_job_gets_no_allocation_of_the_purged_job(tmp_path, monkeypatch):
    async with local_cluster(tmp_path, nodes=0) as cluster:
        server, submit = cluster.server, PlanApplier.submit
        settings = FakeNodeSettings(actor="fleet", servers=("server-1",), size=1)
        nodes = open_fake_nodes(settings, cluster.peers.seen_from("fleet"))
        await until(lambda: any(node.is_ready for node in server.state().nodes()))

        async def replace_the_job_first(applier, request):
            monkeypatch.undo()
            await server.execute(DeregisterJob(job_id="web", purge=True))
            await server.execute(RegisterJob(job_id="web", job=identical_job("web", 2)))
            return await submit(applier, request)

        monkeypatch.setattr(PlanApplier, "submit", replace_the_job_first)
        await server.execute(RegisterJob(job_id="web", job=identical_job("web", 3)))
        await until(lambda: any(server.state().allocs()) and not server.state().live_eval_count("default", "web"))
        await nodes.close()
        state = server.state()
        assert [one.job_create_index for one in state.allocs()] == [state.job("default", "web").create_index] * 2
