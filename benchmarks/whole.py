"""End-to-end latency of one job on Ray, from an HTTP API request to a real process. Prints one JSON line per figure.

    python -m benchmarks.whole [--single 50] [--burst 400]

"Placed" means that the client has seen the job's evaluation complete. Many jobs on many nodes: `benchmarks.scale`.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

from benchmarks.support import Processor, job, report, spread
from orch import cluster
from orch.agent.settings import ClusterSettings
from orch.client.sync_client import Client


def wait_for(client: Client, eval_id: str) -> None:
    """Wait until the evaluation is no longer pending."""
    path, index = f"/v1/evaluation/{eval_id}", 0
    while True:
        response = client.get(path, index=index or None, wait="10s")
        if response.data["Status"] != "pending":
            return
        index = response.meta.index


def single(client: Client, runs: int) -> None:
    """P6, P7: one job at a time on an idle cluster."""
    placed, started, completed = [], [], []
    for number in range(runs):
        began = time.monotonic()
        response = client.put("/v1/jobs", {"Job": job(f"one-{number}", kind="batch", command="/bin/true")}).data
        wait_for(client, response["EvalID"])
        placed.append(time.monotonic() - began)
        completed.append(_until(client, f"one-{number}", {"complete"}) - began)
        began = time.monotonic()
        client.put("/v1/jobs", {"Job": job(f"long-{number}")})
        started.append(_until(client, f"long-{number}", {"running"}) - began)
        client.delete(f"/v1/job/long-{number}", purge=True)
    spread("one_job.placed", placed, runs=runs)
    spread("one_job.started", started, runs=runs)
    spread("one_job.complete_visible", completed, runs=runs)


def _until(client: Client, job_id: str, statuses: set[str]) -> float:
    index = 0
    while True:
        response = client.get(f"/v1/job/{job_id}/allocations", index=index or None, wait="10s")
        if any(alloc["ClientStatus"] in statuses for alloc in response.data):
            return time.monotonic()
        index = response.meta.index


def burst(client: Client, count: int, processor: Processor, rounds: int = 5) -> float:
    """P8: one job of many short tasks, until the servers have all completions; CPU time of all processes."""
    small = {"Resources": {"CPU": 1, "MemoryMB": 10}, "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1}}
    rates, spent = [], []
    for number in range(rounds):
        wanted = job(f"burst-{number}", kind="batch", command="/bin/true", count=count)
        wanted["TaskGroups"][0]["Tasks"][0] |= small
        wanted["TaskGroups"][0]["EphemeralDisk"] = {"SizeMB": 10}
        began, used, index = time.monotonic(), processor.seconds(), 0
        client.put("/v1/jobs", {"Job": wanted})
        while True:
            response = client.get(f"/v1/job/burst-{number}/summary", index=index or None, wait="10s")
            if response.data["Summary"].get("g", {}).get("Complete") == count:
                break
            index = response.meta.index
        rates.append(count / (time.monotonic() - began))
        spent.append((processor.seconds() - used) / count)
        client.delete(f"/v1/job/burst-{number}", purge=True)
    report("burst.rate", max(rates), "tasks/s", tasks=count, rounds=rounds)
    report("burst.cpu", min(spent) * 1e3, "ms/task", tasks=count, rounds=rounds)
    return max(rates)


def command_line(address: str, runs: int = 10) -> None:
    """P15: `orch status` as a whole process."""
    program = str(Path(sys.executable).with_name("orch"))

    def once() -> float:
        began = time.monotonic()
        subprocess.run([program, "status"], env={**os.environ, "ORCH_ADDR": address}, capture_output=True, check=True)
        return time.monotonic() - began

    spread("command.status", [once() for _ in range(runs)], runs=runs)


def main() -> None:
    """Measure everything."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--single", type=int, default=50)
    parser.add_argument("--burst", type=int, default=400)
    wanted = parser.parse_args()
    processor = Processor()
    began = time.monotonic()
    with cluster.dev(ClusterSettings(http_port=4793)) as running:
        report("dev.ready", time.monotonic() - began, "s")
        client = Client(running.address)
        single(client, wanted.single)
        burst(client, wanted.burst, processor)
        command_line(running.address)
    processor.close()


if __name__ == "__main__":
    threading.current_thread().name = "benchmark"
    main()
