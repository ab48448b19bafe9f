"""How long lists, a metrics scrape, a snapshot and garbage collection hold the event loop of a large server.

    python -m benchmarks.pauses [--nodes 10000] [--allocations 100000] [--queued 0]

One process runs a server with ACLs, a scheduler and the fake nodes. A pause is the time between two runs of a
1 ms timer on the server's loop; `cpu_ms` is the loop's CPU time in a pause, on which other load has little effect. The
nodes are stopped during each measurement. Each figure is the longest pause of the first request, when no cache helps.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import aiohttp

from benchmarks.support import argument_parser, job, progress, report
from benchmarks.ui import fill
from orch.actors.scheduler import WAIT_MS
from orch.actors.wiring.fake_nodes import open_fake_nodes
from orch.common.platform.memory_tuning import calm_collector, shorten_pauses
from orch.config.settings.records import FakeNodeSettings
from tests.support.asking import ask
from tests.support.secured import Secured, secured

TICK_SECONDS: Final = 0.001
AT_ONCE: Final = 50
READS: Final = (
    "nodes", "nodes?resources=true", "node/pool/default/nodes", "jobs", "jobs/statuses", "allocations", "evaluations",
    "deployments", "queue", "metrics", "metrics?format=prometheus",
    "metrics?format=prometheus&max_jobs=1000", "operator/snapshot",
)  # fmt: skip


@asynccontextmanager
async def measured(name: str, wanted: argparse.Namespace) -> AsyncIterator[None]:
    """Report the longest pause inside the block, and the block's duration."""
    pause, cpu, start = 0.0, 0.0, time.perf_counter()

    async def watch() -> None:
        nonlocal pause, cpu
        while True:
            began, spent = time.perf_counter(), time.thread_time()
            await asyncio.sleep(TICK_SECONDS)
            pause, cpu = max(pause, time.perf_counter() - began), max(cpu, time.thread_time() - spent)

    watcher = asyncio.create_task(watch())
    await asyncio.sleep(0)
    yield
    await asyncio.sleep(2 * TICK_SECONDS)
    watcher.cancel()
    seconds = round(time.perf_counter() - start, 2)
    report(f"pause.{name}", pause * 1e3, "ms", **vars(wanted), cpu_ms=round(cpu * 1e3), seconds=seconds)


async def enqueue(api: Secured, count: int) -> None:
    """Submit batch jobs that are too large for every node, and wait until all are in the queue."""

    async def submit(number: int) -> None:
        document = job(f"queued-{number}", kind="batch")
        document["TaskGroups"][0]["Tasks"][0] |= {"Resources": {"MemoryMB": 1 << 22}, "Env": {"TRIAL": str(number)}}
        await ask(api.cluster.server, "job.register", {"Job": document})
        while not api.state.blocked_evals_by_job("default", document["ID"]):
            await asyncio.sleep(0.05)

    for first in range(0, count, AT_ONCE):
        progress(f"{first} of {count} jobs are queued")
        await asyncio.gather(*map(submit, range(first, min(first + AT_ONCE, count))))


async def stop_all(api: Secured, nodes: int) -> None:
    """Stop every job, and wait until its allocations have ended."""
    settings = FakeNodeSettings(actor="fleet", servers=("server-1",), size=nodes)
    agent = open_fake_nodes(settings, api.cluster.peers.seen_from("fleet"))
    jobs = list(api.state.jobs())
    for first in range(0, len(jobs), AT_ONCE):
        await asyncio.gather(*(api.ok("DELETE", f"/v1/job/{one.id}") for one in jobs[first : first + AT_ONCE]))
    while not all(alloc.is_client_terminal for alloc in api.state.allocs()):
        await asyncio.sleep(1)
    while not all(one.is_terminal for one in api.state.evals()):
        await asyncio.sleep(1)
    await agent.close()
    await asyncio.sleep(WAIT_MS / 1000)  # until the scheduler, which shares the loop, has caught up


async def read_all(api: Secured, prefix: str, wanted: argparse.Namespace) -> None:
    """Measure each of `READS`, and a full collection of Python's garbage collector."""
    await asyncio.sleep(TICK_SECONDS)  # the loop's current callback still refers to the nodes' cancelled tasks
    gc.collect()  # frees the stopped fake nodes, which a real server does not hold
    async with aiohttp.ClientSession(headers={"X-Nomad-Token": api.root}, auto_decompress=False) as session:
        for path in READS:
            url = f"{api.cluster.address}/v1/{path}"
            async with measured(prefix + path, wanted), session.get(url, raise_for_status=True) as response:
                async for _ in response.content.iter_any():
                    pass
    async with measured(prefix + "full_collection", wanted):
        gc.collect()


async def measure(directory: Path, wanted: argparse.Namespace) -> None:
    """Fill a cluster, read it, and empty it."""
    calm_collector()
    shorten_pauses()
    async with secured(directory, heartbeat_grace="1h", **{"audit.enabled": "0"}) as api:
        await (await fill(api, wanted.nodes, wanted.allocations)).close()
        api.cluster.peers.remove("fleet")
        await enqueue(api, wanted.queued)
        await read_all(api, "", wanted)
        for name, explain in (("plan", False), ("plan.explain", True)):
            async with measured(name, wanted):
                await api.ok("PUT", "/v1/job/next/plan", {"Job": job("next", kind="batch"), "Explain": explain})
        async with measured("raft_snapshot", wanted):
            await api.cluster.server.replica.need_snapshot()
        await stop_all(api, wanted.nodes)
        await read_all(api, "stopped.", wanted)
        async with measured("system/gc", wanted):
            await api.ok("PUT", "/v1/system/gc")
            while any(api.state.jobs()):
                await asyncio.sleep(0.1)


def main() -> None:
    """Run the benchmark."""
    wanted = argument_parser(__doc__, nodes=10_000, allocations=100_000, queued=0).parse_args()
    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(measure(Path(directory), wanted))


if __name__ == "__main__":
    main()
