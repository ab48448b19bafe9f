"""`orch doctor -gpu`: runs `gang_check.py` on two GPU nodes, as `orch run -nodes 2 -gpus N` does."""

from __future__ import annotations

import json
import shutil
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from orch.cli.checks.gpu_doctor import PLACEMENT_TIMEOUT, POLL, Result
from orch.devices import gang_check
from orch.model.errors import OrchError
from orch.sdk.client.sync_client import Client
from orch.sdk.cluster import Cluster
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.runs import run_script

TIME_LIMIT: Final = 1200
"""Seconds, including an image pull or the installation of torch."""


def check_gang(client: Client, *, image: str = "", pip: Sequence[str] = ()) -> Iterator[Result]:
    """Check two nodes with all of their GPUs, or with one GPU each if they are busy. Raises: OrchError."""
    pool, count = _largest_pair(client.get("/v1/nodes", resources=True).data)
    if not count:
        yield Result(None, "no two ready nodes of one pool have GPUs of one vendor, so no two-node job was run")
        return
    for gpus in dict.fromkeys((count, 1)):
        job = _submit(client, pool, gpus, image, pip)
        try:
            if _is_placed(job):
                yield Result(True, f"job {job.id} runs on two nodes with {gpus} GPU(s) each")
                yield from _results(job)
                return
        finally:
            client.stop_job(job.id, purge=True)
    yield Result(None, "no two nodes have a free GPU and can run a script, so no two-node job was run")


def _largest_pair(nodes: Sequence[Mapping[str, Any]]) -> tuple[str, int]:
    """A node pool, and the most GPUs of one vendor that each of two of its nodes has."""
    counts: dict[tuple[str, str], list[int]] = {}
    for node in nodes:
        most: dict[str, int] = {}
        for group in node["NodeResources"]["Devices"] or ():
            if node["Status"] == "ready" and group["Type"] == "gpu":
                healthy = sum(instance["Healthy"] for instance in group["Instances"])
                most[group["Vendor"]] = max(healthy, most.get(group["Vendor"], 0))
        for vendor, count in most.items():
            counts.setdefault((node["NodePool"], vendor), []).append(count)
    pairs = [(pool, sorted(each)[-2]) for (pool, _), each in counts.items() if len(each) > 1]
    return max(pairs, key=lambda pair: pair[1], default=("", 0))


def _submit(client: Client, pool: str, gpus: int, image: str, pip: Sequence[str]) -> JobHandle:
    with tempfile.TemporaryDirectory() as directory:
        script = shutil.copy(gang_check.__file__, Path(directory, "orch-doctor-gang.py"))
        return run_script(
            script,
            working_dir=directory,
            profile="none",
            nodes=2,
            gpus=gpus,
            node_pool=pool,
            priority=1,
            time_limit=f"{TIME_LIMIT}s",
            image=image,
            pip=pip,
            cluster=Cluster(client),
        )


def _is_placed(job: JobHandle) -> bool:
    deadline = time.monotonic() + PLACEMENT_TIMEOUT
    while not job.state()["Slots"]:
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL)
    return True


def _results(job: JobHandle) -> Iterator[Result]:
    try:
        job.wait("complete", timeout=TIME_LIMIT + PLACEMENT_TIMEOUT)
    except OrchError as error:
        yield Result(False, f"the two-node job failed: {error}")
        return
    reports = {}
    for alloc in job.client.get(f"/v1/job/{job.id}/allocations", namespace=job.namespace).data:
        path = f"/v1/client/fs/logs/{alloc['ID']}"
        output = b"".join(job.client.read(path, task="main", type="stdout", plain=True)).decode(errors="replace")
        if report := output.partition(gang_check.MARK)[2]:
            reports[alloc["NodeName"]] = json.loads(report.partition("\n")[0])
    yield from judge(dict(sorted(reports.items())))


def judge(reports: Mapping[str, Mapping[str, Any]]) -> Iterator[Result]:
    """The findings from what `gang_check.py` printed, by node name."""
    for node, report in reports.items():
        if problem := report.get("compiler_problem"):
            yield Result(False, f"torch.compile cannot work on node {node}: {problem}; install gcc and python3-dev")
        else:
            yield Result(True, f"the compiler {report['compiler']} builds Python modules on node {node}")
    if not reports or not all("backend" in report for report in reports.values()):
        advice = "add -gpu-pip torch, or -gpu-image with an image that has torch"
        yield Result(None, f"the job has no torch, so the transport and the bandwidth were not checked; {advice}")
        return
    report = min(reports.values(), key=lambda report: report["bytes_per_second"])
    if report["backend"] != "nccl":
        yield Result(False, f"torch {report['torch']} sees no GPU, so the job used gloo over TCP instead of NCCL")
    elif report["transport"] != "Socket":
        yield Result(True, f"NCCL uses the network {report['transport']}")
    elif report["has_rdma"]:
        yield Result(False, "NCCL uses TCP although the job has RDMA adapters; install libibverbs and its providers")
    else:
        yield Result(None, "NCCL uses TCP: not both nodes offer an RDMA adapter with an active port")
    if all(report["is_right"] for report in reports.values()):
        bandwidth = report["bytes_per_second"] / 1e9
        yield Result(True, f"all-reduce among {report['ranks']} processes: {bandwidth:.3g} GB/s of bus bandwidth")
    else:
        yield Result(False, f"all-reduce among {report['ranks']} processes returned a wrong sum")
