"""A paused server forwards a node's old writes long after the node has repeated them through another server."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest
from msgspec.structs import replace

from orch.common.protocols.messages import NodeResponse, ReportAllocs
from orch.common.rpc.ordering import OrderedWrites, WriteOrder
from orch.model.jobs.service import ServiceRegistration
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.secured import job_of, shell_task


def record_writes(server, monkeypatch, *, replay=False):
    """The nodes' writes. With `replay`, each write is followed by copies of all earlier writes before its commit."""
    writes, handle = [], server.handle

    async def recording(method, payload):
        if method not in ("node.report", "node.register"):
            return await handle(method, payload)
        writes.insert(0, partial(handle, method, payload))
        return (await asyncio.gather(*(write() for write in (writes if replay else writes[:1]))))[0]

    monkeypatch.setattr(server, "handle", recording)
    return writes


async def test_a_late_report_does_not_revive_an_allocation_whose_end_is_still_uncommitted(tmp_path, monkeypatch):
    async with local_cluster(tmp_path / "cluster") as cluster:
        server = cluster.server
        record_writes(server, monkeypatch, replay=True)
        task = shell_task(f"until [ -e {tmp_path}/end ]; do sleep 0.05; done")
        await ask(server, "job.register", {"Job": job_of("once", task, Type="batch")})
        await until(lambda: server.state().job_summary("default", "once").summary["g"].running)
        (tmp_path / "end").touch()
        await until(lambda: server.state().job_summary("default", "once").summary["g"].complete)
        await until(lambda: not server.replica.unapplied)
        assert [alloc.client_status for alloc in server.state().allocs()] == ["complete"]


@pytest.mark.parametrize("has_new_leader", [False, True])
async def test_late_copies_restore_no_service_and_no_old_node_record(tmp_path, monkeypatch, has_new_leader):
    async with local_cluster(tmp_path) as cluster:
        server, agent = cluster.server, cluster.nodes["n1"]
        node, writes = agent.client.node, record_writes(server, monkeypatch)
        tasks = agent.for_tasks(node.id, agent.client.secret_id)
        service = ServiceRegistration(id="s", namespace="default", service_name="web", node_id=node.id)
        await agent._send_node(replace(node, meta={"age": "old"}))
        await asyncio.to_thread(tasks.register_services, [service])
        assert server.state().rows("service_registrations")
        late = list(writes)
        await agent._send_node(node)
        await asyncio.to_thread(tasks.deregister_services, "default", ["s"])
        if has_new_leader:
            server.on_role(True)
        await asyncio.gather(*(write() for write in late))
        assert "age" not in server.state().node(node.id).meta
        assert not server.state().rows("service_registrations")


async def test_concurrent_writes_may_overtake_each_other_and_a_new_agent_counts_from_the_start():
    order, verdicts, overtaken = WriteOrder("leader"), [], asyncio.Event()

    async def leader(request, *, is_slow=False):
        if is_slow:
            await overtaken.wait()
        verdicts.append(order.admit("n", request.epoch, request.stamp))
        overtaken.set()
        return NodeResponse() if verdicts[-1] else order.rejection

    for epoch in (1, 2):
        writes, request = OrderedWrites(), ReportAllocs(node_id="n", secret_id="", epoch=epoch)
        await writes.send(request, leader)
        overtaken.clear()
        await asyncio.gather(writes.send(request, partial(leader, is_slow=True)), writes.send(request, leader))
    assert verdicts == [False, True, True, True] * 2, "only the first call, which learns the leader, is rejected"
