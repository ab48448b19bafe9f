"""Run data, caches and history share a namespace's `max_stored_bytes`."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from orch.core.state.workloads.job_history import histories
from orch.core.watchers.caches import EXPIRY, Caches
from orch.core.watchers.history import stored_bytes
from orch.model.allocs.termination import termination_of
from orch.model.run_data.names import CacheOrders, NodeCache
from orch.server.history.keeper import HistoryKeeper
from tests.support.quota_world import QuotaWorld
from tests.support.secured import job_of, secured, shell_task

IDLE: dict[str, bool] = {}
READ = {"is_used": True}
WRITTEN = {"is_used": True, "has_grown": True}
RETIRED = {"is_retired": True}


@pytest.mark.parametrize(
    ("found", "run_data", "retire", "fail", "kept", "in_use"),
    [
        ({"a": (600, IDLE)}, 200, "", "", 600, 0),
        ({"a": (600, IDLE)}, 201, "a", "", 0, 0),
        ({"a": (900, WRITTEN)}, 100, "a", "", 900, 900),
        ({"a": (901, WRITTEN)}, 100, "a", "a", 0, 0),
        ({"a": (5000, READ)}, 0, "a", "", 5000, 5000),
        ({"a": (100, IDLE), "b": (700, WRITTEN)}, 0, "a", "", 700, 700),
        ({"a": (800, READ | RETIRED), "b": (200, WRITTEN)}, 0, "", "", 1000, 1000),
        ({"a": (800, READ | RETIRED), "b": (201, WRITTEN)}, 0, "b", "b", 800, 800),
        ({"a": (800, READ | RETIRED), "b": (201, IDLE)}, 0, "b", "", 800, 800),
        ({"a": (1001, WRITTEN | RETIRED), "b": (200, IDLE)}, 0, "", "a", 200, 0),
    ],
)
def test_caches_get_what_run_data_leaves(
    found: dict[str, tuple[int, dict[str, bool]]], run_data: int, retire: str, fail: str, kept: int, in_use: int
) -> None:
    world, caches = QuotaWorld(), Caches()
    world.act("namespace.upsert", Namespace={"Name": "team", "Policy": {"MaxStoredBytes": 1000}})
    namespace = world.state.namespace("team")
    assert namespace is not None
    report = tuple(
        NodeCache(name=name, namespace="team", namespace_index=namespace.create_index, size=size, **flags)
        for name, (size, flags) in found.items()
    )
    orders = caches.report(world.state, "n", report, {"team": run_data}, now=0)
    assert orders == CacheOrders(retire=tuple(retire), fail=tuple(fail))
    assert caches.usage(world.state, "kept", now=0).get("team", 0) == kept
    assert caches.usage(world.state, "in use", now=0).get("team", 0) == in_use
    assert caches.usage(world.state, now=0) == {"team": sum(one.size for one in report)}
    assert caches.usage(world.state, now=EXPIRY) == {}


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="the tasks are shell scripts")
async def test_a_running_tasks_cache_displaces_history_and_run_data_and_may_not_outgrow_the_limit(
    tmp_path: Path,
) -> None:
    async with secured(tmp_path, nodes=1) as api:
        server, (agent,) = api.cluster.server, api.cluster.nodes.values()
        keeper = HistoryKeeper(server.history)
        server.observe(keeper.observe)
        server.spawn("history", keeper.run)
        await api.ok("PUT", "/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 100_000}})
        noisy = shell_task("head -c 30000 /dev/urandom")
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("logged", noisy, Type="batch")})
        for name in ("writer", "other"):
            await api.ok("PUT", "/v1/jobs", {"Job": job_of(name, shell_task("sleep 600"))})

        async def history() -> int:
            await keeper.trim(server.clock.now())
            return sum(map(stored_bytes, histories(api.state).values()))

        await api.alloc("logged", "complete")
        await keeper.flush("")
        assert await history() > 30_000
        writer, _ = await api.alloc("writer"), await api.alloc("other")
        directory = next(one for one in agent.client.runners() if one.alloc.id == writer.id).folders.task("t")
        namespace = api.state.namespace("default")
        assert namespace is not None
        caches = agent.client.drivers["python"].caches
        model = caches.acquire("default/nobody", namespace.create_index, None, "task", str(directory)) / "model"
        model.write_bytes(bytes(72_000))
        await agent.cache_reports.report()
        assert await history() < 28_000
        status, text = await api.raw("PUT", "/v1/blob/part-0?job=j", "x" * 30_000)
        assert status == 400 and "72000 bytes of caches" in text
        await api.ok("PUT", "/v1/blob/part-0?job=j", "x" * 20_000)
        model.write_bytes(bytes(81_000))
        await agent.cache_reports.report()
        ended = termination_of(await api.alloc("writer", "failed"))
        assert ended is not None and "max_stored_bytes" in ended.message
        assert await api.alloc("other")


async def test_the_limit_bounds_the_number_of_empty_blobs(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=0) as api:
        await api.ok("PUT", "/v1/namespace/default", {"Name": "default", "Policy": {"MaxStoredBytes": 1000}})
        responses = [await api.raw("PUT", f"/v1/blob/part-0?job=j{number}", "") for number in range(17)]
        assert [status for status, _ in responses] == [200] * 16 + [400]
        assert "may store 16 uploads" in responses[-1][1]
        await api.ok("PUT", "/v1/blob/part-0?job=j0", "")
