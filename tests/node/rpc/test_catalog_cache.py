"""Templates repeat their reads every few seconds, and the servers see none of those reads until the data changes."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from functools import partial

import pytest

from orch.common.protocols import to_server
from orch.common.protocols.messages import FindServices
from orch.common.protocols.watch_messages import WatchCatalog, WatchedRead, version_of
from orch.model.command import ServiceRegistrationUpsert
from orch.model.errors import Forbidden
from orch.model.jobs.service import ServiceRegistration
from orch.node.rpc import catalog_cache
from orch.server import catalog_watch
from tests.support.call_counts import count_calls
from tests.support.cluster import local_cluster, until
from tests.support.secured import job_of, secured, shell_task

OWN = "nomad/jobs/web"
READS = (to_server.FIND_SERVICES.name, to_server.ENCRYPTED.name)


def instance(name, number):
    return ServiceRegistration(id=f"{name}-{number}", namespace="default", service_name=name, node_id="n")


class Task:
    """The reads of one task, and the calls that they cause."""

    def __init__(self, api, alloc, monkeypatch):
        self.api, self.calls, self.owner = api, Counter(), (alloc.id, "t")
        self.agent = api.cluster.nodes["n1"]
        self.servers = self.agent.for_tasks(self.agent.client.node_id, self.agent.client.secret_id)
        handle = api.cluster.server.handle
        monkeypatch.setattr(api.cluster.server, "handle", lambda *call: self.calls.update(call[:1]) or handle(*call))

    async def read(self, fetch):
        """The result, and whether the node had the result."""
        before = sum(self.calls[name] for name in READS)
        result = await asyncio.to_thread(fetch)
        return result, before == sum(self.calls[name] for name in READS)

    async def cached(self, fetch, wanted=lambda _: True):
        async with asyncio.timeout(30):
            while True:
                result, is_cached = await self.read(fetch)
                if is_cached and wanted(result):
                    return result
                await asyncio.sleep(0.01)

    async def put(self, path, value):
        await self.api.ok("PUT", f"/v1/var/{path}", {"Items": {"key": value}})


@asynccontextmanager
async def running_task(tmp_path, monkeypatch):
    monkeypatch.setattr(catalog_cache, "GATHER_SECONDS", 0.01)
    monkeypatch.setattr(catalog_cache, "UNUSED_SECONDS", 600.0)
    monkeypatch.setattr(catalog_cache, "SHORT_WAIT_MS", 120_000)  # only a change ends a query
    monkeypatch.setattr(catalog_watch, "SHORT_WAIT_MS", 120_000)
    async with secured(tmp_path, nodes=1) as api:
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("web", shell_task("sleep 600"))})
        yield Task(api, await api.alloc("web"), monkeypatch)


async def test_unchanged_data_is_read_on_the_node_and_every_change_arrives(tmp_path, monkeypatch):
    async with running_task(tmp_path, monkeypatch) as task:
        items = partial(task.servers.variable, "default", OWN, *task.owner)
        metadata = partial(task.servers.variable_metadata, "default", OWN, *task.owner)
        paths = partial(task.servers.variables, "default", "nomad/", *task.owner)
        services = partial(task.servers.services, "default", "db")
        assert [await task.cached(fetch) for fetch in (items, metadata, paths, services)] == [None, None, (), ()]
        for value in ("one", "two"):
            await task.put(OWN, value)
            await task.cached(items, lambda result, value=value: result == {"key": value})
            stored = task.api.state.variable("default", OWN)
            await task.cached(
                metadata, lambda result, stored=stored: result and result.modify_index == stored.modify_index
            )
            await task.cached(paths, lambda result: result == (OWN,))
        await task.put("nomad/jobs/other", "hidden")
        await task.api.cluster.server.replica.propose(ServiceRegistrationUpsert(services=(instance("db", 1),)))
        await task.cached(services, lambda result: len(result) == 1)
        assert [await task.read(items), await task.read(paths)] == [({"key": "two"}, True), ((OWN,), True)]
        await task.api.ok("DELETE", f"/v1/var/{OWN}")
        await task.cached(items, lambda result: result is None)
        for _ in range(3):
            with pytest.raises(Forbidden):
                await asyncio.to_thread(task.servers.variable, "default", "nomad/jobs/other", *task.owner)


@pytest.mark.parametrize("size", [3, 300])
async def test_a_write_costs_the_same_for_any_number_of_watching_nodes(tmp_path, monkeypatch, size):
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        server = cluster.server
        read = WatchedRead(version=version_of(()), services=FindServices(namespace="default", name="db"))
        query = WatchCatalog(reads=(read,), wait_ms=120_000)
        checks = count_calls(monkeypatch, catalog_watch, "_mark_of")
        queries = [asyncio.create_task(server.rpc.call(to_server.WATCH_CATALOG, query)) for _ in range(size)]
        await until(lambda: len(checks) == size)
        reads = count_calls(monkeypatch, catalog_watch, "find_services")
        await server.replica.propose(ServiceRegistrationUpsert(services=(instance("db", 1),)))
        assert {response.changed for response in await asyncio.gather(*queries)} == {(0,)}
        assert len(reads) == 1 and len(checks) == size + 1


async def test_in_a_large_fleet_each_version_of_a_service_is_read_once(tmp_path, monkeypatch):
    monkeypatch.setattr(catalog_cache, "LONG_WAIT_NODES", 0)
    async with running_task(tmp_path, monkeypatch) as task:
        services = partial(task.servers.services, "default", "db")
        assert await task.read(services) == ((), False)
        await until(lambda: task.calls[to_server.WATCH_CATALOG.name])
        assert await task.read(services) == ((), True)
        await task.api.cluster.server.replica.propose(ServiceRegistrationUpsert(services=(instance("db", 1),)))
        await task.cached(services, lambda result: len(result) == 1)
