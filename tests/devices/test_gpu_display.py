"""Holder, utilization, memory, temperature and health of a GPU in the CLI and in metrics."""

from __future__ import annotations

import asyncio
import io
import re
from contextlib import redirect_stdout

from orch.cli.main import main
from tests.support.cluster import until
from tests.support.gpu_node import Gpus, gpus

__all__ = ["gpus"]


async def test_commands_and_metrics_show_a_gpu_and_the_job_that_uses_it(gpus: Gpus) -> None:
    await gpus.run("train", "orch { gpus = 0.5 }")
    alloc = gpus.alloc("train", "running")
    assert alloc is not None

    def orch(*arguments: str) -> str:
        with redirect_stdout(io.StringIO()) as output:
            assert main([*arguments[:-1], f"-address={gpus.cluster.address}", arguments[-1]]) == 0
        return re.sub(" +", " ", output.getvalue())

    row = f"GPU-0 nvidia/gpu/Fake H200 train ({alloc.id[:8]}, 72192 MiB) 87 % 1024/144384 MiB 41 C healthy"
    for command in (("node", "status", alloc.node_id), ("alloc", "status", alloc.id), ("top", "-n=1")):
        assert row in await asyncio.to_thread(orch, *command)
    await gpus.submit("late", "orch { gpus = 4 }")
    await until(lambda: gpus.cluster.server.state().blocked_evals_by_job("default", "late"))
    top = await asyncio.to_thread(orch, "top", "-n=1")
    assert re.search(r"0\.1 GHz of .*\nMemory \S+ \d+% 300 MiB of .*\nGPUs \S+ 25% 1 of 4 allocated", top), top
    assert re.search(r"\nn1 1 \d+% \d+% \d+% \d+% 1/4\n", top) and re.search(r"\n1 late default 50 .* 4 GPUs", top), top
    gauges = (await gpus.get("/v1/metrics"))["Gauges"]
    assert {one["Name"]: one["Value"] for one in gauges if one["Labels"].get("device") == "GPU-0"} == {
        f"nomad.client.device.{name}": value
        for name, value in {
            "healthy": 1, "held_by_ray": 0, "utilization": 87, "memory.used": 1 << 30, "memory.total": 141 << 30,
            "temperature": 41, "power": 71.5, "allocated": 1,
        }.items()
    }  # fmt: skip
