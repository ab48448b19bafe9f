"""GPU jobs from the job file to the running task, on a real in-process cluster with the fake NVML."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from orch.client.sync_client import Client
from orch.model.alloc import Allocation
from orch.runtime.describe import probe_devices
from orch.runtime.device_watch import DeviceWatch
from tests.devices.nvml import FakeNvml
from tests.support.cluster import LocalCluster, local_cluster, until

JOB = """job "NAME" {
  type = "batch"
  group "g" {
    restart { attempts = 0 }
    reschedule { attempts = 0 }
    task "main" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args = ["-c",
          "sleep 1000 & echo $! $ORCH_GPU_MEMORY_MB cuda=$(printenv CUDA_VISIBLE_DEVICES || echo no); wait"]
      }
      MORE
    }
  }
}"""


class Gpus:
    """A node with four GPUs of 141 GiB, of which GPU-1 and GPU-3 are joined by NVLink."""

    def __init__(self, cluster: LocalCluster, nvml: FakeNvml, api: Client) -> None:
        self.cluster, self.nvml, self.api = cluster, nvml, api
        self.client = cluster.nodes["n1"].client

    async def submit(self, name: str, more: str) -> None:
        job = await asyncio.to_thread(self.api.post, "/v1/jobs/parse", {"JobHCL": self.text(name, more)})
        await asyncio.to_thread(self.api.register_job, job.data)

    def text(self, name: str, more: str) -> str:
        return JOB.replace("NAME", name).replace("MORE", more)

    def alloc(self, name: str, status: str) -> Allocation | None:
        allocs = self.cluster.server.state().allocs_by_job("default", name)
        return next((alloc for alloc in allocs if alloc.client_status == status), None)

    async def output(self, name: str) -> list[str]:
        """The PID of the task's child, its share if it has a share, and its CUDA mask."""
        await until(lambda: self.alloc(name, "running"))
        alloc = self.alloc(name, "running")
        assert alloc is not None
        log = self.client.runner(alloc.id).folders.logs / "main.stdout.0"
        await until(lambda: log.exists() and log.read_text())
        return log.read_text().split()

    async def run(self, name: str, more: str) -> list[str]:
        await self.submit(name, more)
        return (await self.output(name))[1:]

    async def failure(self, name: str) -> list[str]:
        await until(lambda: self.alloc(name, "failed"))
        alloc = self.alloc(name, "failed")
        assert alloc is not None
        return [event.display_message for event in alloc.task_states["main"].events]

    async def blocked(self, name: str, more: str) -> list[str]:
        def reasons() -> list[str]:
            evaluations = self.cluster.server.state().evals_by_job("default", name)
            metrics = [metric for evaluation in evaluations for metric in evaluation.failed_tg_allocs.values()]
            return [reason for one in metrics[:1] for reason in (*one.dimension_exhausted, *one.constraint_filtered)]

        await self.submit(name, more)
        await until(reasons)
        return reasons()

    async def get(self, path: str) -> Any:
        return (await asyncio.to_thread(self.api.get, path)).data


@pytest.fixture
async def gpus(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Gpus]:
    nvml = FakeNvml(tmp_path / "nvml", 4).load(monkeypatch)
    nvml.set("nvlink.1", 1)
    nvml.set("nvlink.3", 1)
    async with local_cluster(tmp_path, http=True, options={"nvidia.share_grace": "200ms"}) as cluster:
        api = Client(cluster.address)
        yield Gpus(cluster, nvml, api)
        for connection in api._idle:
            connection.close()


async def test_tasks_see_only_their_own_gpus_and_blocked_jobs_name_the_holders(gpus: Gpus) -> None:
    assert await gpus.run("none", "") == ["cuda="]
    assert await gpus.run("one", "orch { gpus = 1 }") == ["cuda=GPU-0"]
    assert await gpus.run("linked", "orch { gpus = 2 }") == ["cuda=GPU-1,GPU-3"]
    await gpus.submit("wrong", 'orch { gpus = 1 }\nenv { CUDA_VISIBLE_DEVICES = "1" }')
    assert "but the task has 1 GPU(s): count its own GPUs from 0" in "".join(await gpus.failure("wrong"))
    assert await gpus.run("numbered", 'orch { gpus = 1 }\nenv { CUDA_VISIBLE_DEVICES = "0" }') == ["cuda=2"]
    assert await gpus.blocked("late", "orch { gpus = 1 }") == [
        'devices: 4 of 4 GPUs held by job "linked", job "numbered", job "one"'
    ]
    alloc = gpus.alloc("one", "running")
    assert alloc is not None
    [group] = (await gpus.get(f"/v1/client/stats?node_id={alloc.node_id}"))["DeviceStats"]
    card = group["InstanceStats"]["GPU-0"]
    assert (card["Holders"], card["Healthy"]) == ([{"AllocID": alloc.id, "MemoryMB": 0}], True)
    assert card["Summary"] == {
        "IntNumeratorVal": 1024,
        "IntDenominatorVal": 144384,
        "Unit": "MiB",
        "Desc": "Memory state",
    }
    assert card["Stats"]["Attributes"]["Temperature"]["IntNumeratorVal"] == 41
    [group] = (await gpus.get(f"/v1/client/allocation/{alloc.id}/stats"))["ResourceUsage"]["DeviceStats"]
    assert list(group["InstanceStats"]) == ["GPU-0"]


async def test_shares_are_packed_and_enforced(gpus: Gpus) -> None:
    assert await gpus.run("half", "orch { gpus = 0.5 }") == ["72192", "cuda=GPU-0"]
    assert await gpus.run("big", 'orch { gpu_memory = "100GiB" }') == ["102400", "cuda=GPU-2"]
    assert await gpus.run("small", 'orch { gpu_memory = "12GiB" }') == ["12288", "cuda=GPU-2"]
    assert await gpus.blocked("three", "orch { gpus = 3 }") == [
        'devices: 2 of 4 GPUs held by job "big", job "half", job "small"'
    ]
    assert await gpus.blocked("huge", 'orch { gpu_memory = "200GiB" }') == [
        "GPU share too large: 204800 MiB requested, the largest GPU has 144384 MiB"
    ]
    big, small = (await gpus.output("big"))[0], (await gpus.output("small"))[0]
    gpus.nvml.set("processes.2", f"{big} 102400\n{small} 13000\n1 9000\n")
    assert (
        "The task uses 13000 MiB of GPU GPU-2, but its share is 12288 MiB. Raise gpus or gpu_memory in its orch block"
        in await gpus.failure("small")
    )
    assert gpus.alloc("big", "running")


async def test_an_nvml_failure_stops_nothing_and_a_lost_gpu_stops_only_its_task(gpus: Gpus) -> None:
    assert await gpus.run("first", "orch { gpus = 1 }") == ["cuda=GPU-0"]
    assert await gpus.run("second", "orch { gpus = 1 }") == ["cuda=GPU-2"]
    watch = DeviceWatch(gpus.client.runners)

    def check_twice() -> set[str]:
        for _ in range(2):
            watch.look(*probe_devices(gpus.client._shared))
        [group] = gpus.client.fingerprint().node_resources.devices
        return {item.health_description for item in group.instances}

    gpus.nvml.set("error.Init", 18)
    reason = "NVML failed with NVML_ERROR_LIB_RM_VERSION_MISMATCH; reboot to finish the driver update"
    assert await asyncio.to_thread(check_twice) == {f"state unknown: {reason}"}
    assert gpus.client.node.attributes["unique.device_error.nvidia"] == reason
    gpus.nvml.set("error.Init", None)
    gpus.nvml.set("error.all.0", 999)
    gpus.nvml.set("error.all.2", 15)
    await asyncio.to_thread(check_twice)
    lost = "device nvidia/gpu/Fake H200 GPU-2: it has fallen off the bus (NVML_ERROR_GPU_IS_LOST)"
    assert lost in await gpus.failure("second")
    first = gpus.alloc("first", "running")
    assert first is not None
    assert gpus.client.runner(first.id).running_tasks() == ("main",)


async def test_a_numa_block_is_satisfied_on_a_host_with_one_numa_node(gpus: Gpus) -> None:
    if gpus.client.node.attributes["numa.node.count"] != "1":
        pytest.skip("the fake GPUs are on no NUMA node of this host")
    resources = 'resources {\ncores = 1\ndevice "gpu" {}\nnuma {\naffinity = "require"\ndevices = ["gpu"]\n}\n}'
    assert await gpus.run("near", resources) == ["cuda=GPU-0"]
