"""What sleeping endpoints and open streams cost: an ingress's memory, and a server's CPU time."""

from __future__ import annotations

import asyncio
import re
import tempfile
import time
from argparse import Namespace
from pathlib import Path
from statistics import median
from typing import Final

import aiohttp
import psutil

from benchmarks.serving_parts import TOKEN, Backend, backend, caller, ingress, judge
from benchmarks.serving_program import BODY, CHUNK
from benchmarks.support import report
from orch.actors.wiring.duties import serve_endpoints, start_duties
from orch.common.protocols import to_server
from tests.support.cluster import until
from tests.support.ports import free_port
from tests.support.secured import Secured, secured
from tests.support.serving import endpoint_job

MAX_MIB: Final = 300
AT_ONCE: Final = 20
"""New connections. On a busy machine, this process must still finish their handshakes within the ingress's limit."""


def peak_mib(process: psutil.Process) -> float:
    (kib,) = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text())
    return int(kib) / 1024


async def hold_streams(behind: Backend, options: Namespace, *, has_tls: bool) -> bool:
    """Each stream gets a chunk a second, and outlasts the measurement."""
    async with (
        ingress(behind, has_tls=has_tls, sleeping=options.endpoints) as (url, process),
        caller(TOKEN, behind.trust) as session,
    ):
        config = {"endpoints": options.endpoints, "tls": has_tls}
        report("serving.memory.asleep", peak_mib(process), "MiB", **config)
        streams: list[aiohttp.ClientResponse] = []
        while count := min(options.streams - len(streams), AT_ONCE):
            streams += await asyncio.gather(*(session.post(f"{url}/stream/3600/1", data=BODY) for _ in range(count)))
        for stream in streams:
            assert await stream.content.readexactly(3 * len(CHUNK)) == 3 * CHUNK
        assert not any(stream.closed for stream in streams)
        return judge("memory.streams", peak_mib(process), "MiB", MAX_MIB, **config, streams=len(streams))


def measure_memory(options: Namespace) -> bool:
    with backend() as behind:
        report("serving.memory.relay", peak_mib(behind.relay), "MiB", streams=0)
        verdicts = [asyncio.run(hold_streams(behind, options, has_tls=has_tls)) for has_tls in (False, True)]
        report("serving.memory.relay", peak_mib(behind.relay), "MiB", streams=options.streams)
    return all(verdicts)


async def add_sleeping(api: Secured, name: str) -> None:
    await api.ok("PUT", "/v1/jobs", {"Job": endpoint_job(name, MinReplicas=0)})
    await api.ok("PUT", f"/v1/job/{name}/scale", {"Target": {"Group": "main"}, "Count": 0})


async def report_idle(api: Secured, options: Namespace) -> None:
    await until(lambda: all(one.status != "pending" for one in api.state.evals()))
    turns = []
    for _ in range(options.turns):
        before = time.process_time()
        await asyncio.sleep(options.seconds)
        turns.append(round((time.process_time() - before) / options.seconds * 100, 2))
    assert not any(job.task_groups[0].count for job in api.state.endpoints())
    report("serving.idle.server", median(turns), "% of a core", endpoints=len(api.state.endpoints()), turns=turns)


async def idle_server(directory: Path, options: Namespace) -> None:
    """The server runs in this process, without Ray and without nodes. Its ingress is a real process."""
    async with secured(directory, **{"ingress.port": str(free_port())}) as api:
        server = api.cluster.server
        await report_idle(api, options)
        for number in range(options.endpoints):
            await add_sleeping(api, f"asleep-{number}")
        start_duties(server, (serve_endpoints,))
        try:
            await until(lambda: any(one.url for one in server.endpoints.reports.values()))
            await report_idle(api, options)
        finally:
            await server.rpc.call(to_server.STOP_INGRESS, None)


def measure_idle(options: Namespace) -> bool:
    """This figure has no target."""
    with tempfile.TemporaryDirectory(prefix="orch-benchmark-") as directory:
        asyncio.run(idle_server(Path(directory), options))
    return True
