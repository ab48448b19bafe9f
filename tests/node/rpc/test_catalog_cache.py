"""Templates repeat their reads every few seconds, and the servers see none of those reads until the data changes."""

from __future__ import annotations

import asyncio
import os
import threading
from collections import Counter
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import pytest
from msgspec.structs import replace as changed

from orch.common.protocols import to_server
from orch.common.protocols.messages import FindServices, ReadVariables
from orch.common.protocols.watch_messages import CatalogRead, ReadCatalog, WatchCatalog, WatchedRead, version_of
from orch.model.command import ServiceRegistrationUpsert
from orch.model.errors import Forbidden
from orch.model.jobs.service import ServiceRegistration
from orch.model.jobs.task import Template
from orch.model.method import Method
from orch.node.rpc import catalog_cache
from orch.node.templates.manager import TaskTemplates
from orch.server import catalog_batch, catalog_watch
from tests.support.call_counts import count_calls
from tests.support.cluster import local_cluster, until
from tests.support.secured import job_of, secured, shell_task
from tests.support.template_sources import sources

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
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("web", shell_task("exec sleep 600"))})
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


def template_of(task, root, text):
    made = replace(sources(root, task.servers), alloc_id=task.owner[0], task=task.owner[1])
    block = Template.model_validate({"DestPath": "local/f", "EmbeddedTmpl": text})
    return TaskTemplates([block], made, lambda: (os.getuid(), os.getgid()), print)


async def fill(task, count):
    """Variables that each name the next variable, and services. The task may read the variables below `app/`."""
    rules = 'namespace "default" { variables { path "app/*" { capabilities = ["read", "list"] } } }'
    policy = {"Name": "app", "Rules": rules, "JobACL": {"Namespace": "default", "JobID": "web"}}
    await task.api.ok("PUT", "/v1/acl/policy/app", policy)
    await asyncio.gather(*(task.put(f"app/{n}", f"app/{n + 1}") for n in range(count)))
    services = tuple(instance(f"s{n}", 1) for n in range(count))
    await task.api.cluster.server.replica.propose(ServiceRegistrationUpsert(services=services))


async def render(task, root, text):
    """The rendered words, the number of calls for them, and the templates."""
    templates, before = template_of(task, root, text), sum(task.calls[name] for name in READS)
    await asyncio.to_thread(templates.start, threading.Event())
    return (root / "main/local/f").read_text().split(), sum(task.calls[name] for name in READS) - before, templates


async def test_a_template_reads_many_dependencies_in_few_calls_with_the_same_results(tmp_path, monkeypatch):
    monkeypatch.setattr(catalog_batch, "MOST_READS", 40)
    async with running_task(tmp_path, monkeypatch) as task:
        await fill(task, 60)
        values = sorted(f"app/{n + 1}" for n in range(60))
        indexes = sorted(str(one.modify_index) for one in task.api.state.variables("default"))
        for text, expected in {
            "{{ range nomadServices }}{{ range nomadService .Name }}{{ .ID }} {{ end }}{{ end }}": sorted(
                f"s{n}-1" for n in range(60)
            ),
            '{{ range nomadVarList "app/" }}{{ .ModifyIndex }} {{ end }}': indexes,
            '{{ range loop 70 }}{{ if nomadVarExists (printf "app/no%d" .) }}wrong{{ end }}{{ end }}': [],
            '{{ range nomadVarList "app/" }}{{ with nomadVar .Path }}{{ .key }} {{ end }}{{ end }}': values,
        }.items():
            words, calls, templates = await render(task, tmp_path, text)
            assert sorted(words) == expected
            assert calls <= 7, text

        await task.put("app/30", "changed")
        async with asyncio.timeout(30):
            while not await asyncio.to_thread(templates.poll):
                await asyncio.sleep(0.01)
        assert "changed" in (tmp_path / "main/local/f").read_text().split()

        await task.put("hidden", "secret")
        values = [f"app/{n + 1}" for n in range(12)]
        chain = '{{ $p := "app/0" }}{{ range loop 12 }}{{ $p = (nomadVar $p).key.Value }}{{ $p }} {{ end }}'
        assert (await render(task, tmp_path, chain))[0] == values

        each = '{{ range loop 12 }}{{ with nomadVar (printf "app/%d" .) }}{{ .key }} {{ else }}ELSE{{ end }}{{ end }}'
        assert (await render(task, tmp_path, each.replace("ELSE", '{{ nomadVar "hidden" }}')))[0] == values
        owner = ReadVariables(
            node_id=task.agent.client.node_id, secret_id=task.agent.client.secret_id, namespace="default",
            alloc_id=task.owner[0], task=task.owner[1],
        )  # fmt: skip
        wanted = ReadCatalog(
            reads=tuple(CatalogRead(variables=changed(owner, path=one)) for one in ("hidden", "app/0"))
        )
        results = catalog_batch.read_catalog(task.api.state, task.api.cluster.server.secrets, wanted)
        assert [one and one.items for one in results] == [None, {"key": "app/1"}]

        monkeypatch.setattr(to_server, "READ_CATALOG", Method("unknown", ReadCatalog, tuple[None, ...], is_secret=True))
        older_server = '{{ range loop 12 }}{{ range nomadService (printf "s%d" .) }}{{ .ID }} {{ end }}{{ end }}'
        assert (await render(task, tmp_path, older_server))[0] == [f"s{n}-1" for n in range(12)]
