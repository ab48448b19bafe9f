"""How fast a gang starts and restarts, on one durable server with fake nodes.

    python -m benchmarks.gangs [--members 512] [--nodes 1000] [--runs 3] [--lifetime 5]

Each member fills a node. In the case `one`, a single member fails `--lifetime` seconds after its start, and the servers
stop the others. In the case `all`, every member fails then. The restart policy has no delay. A gang counts as running
when a client sees all members running in the job summary, and a restart is timed from the first failed task's exit.
Fake tasks take 50 ms to start, and stop at once. Each figure is one JSON line.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import time
from datetime import datetime
from typing import Any, Final

from benchmarks.load import Load
from benchmarks.mixed import wait_until_idle, warm_cluster
from benchmarks.support import argument_parser, report
from orch.model.values import HOUR

POLL_SECONDS: Final = 0.02


def gang(name: str, members: int, *, failing: int, lifetime: int) -> dict[str, Any]:
    """A gang that restarts once, and ends for good when its members fail again."""

    def group(label: str, count: int, **config: object) -> dict[str, Any]:
        task = {"Name": "t", "Driver": "mock_driver", "Config": config, "Resources": {"CPU": 3000, "MemoryMB": 4096}}
        return {
            "Name": label,
            "Count": count,
            "Tasks": [task],
            "RestartPolicy": {"Attempts": 1, "Delay": 0, "Interval": HOUR, "Mode": "fail"},
            "ReschedulePolicy": {"Attempts": 0, "Unlimited": False},
        }

    groups = [group("failing", failing, run_for=f"{lifetime}s", exit_code=1)]
    if members > failing:
        groups.append(group("healthy", members - failing, run_for="1h"))
    return {"ID": name, "Type": "batch", "Orch": {"Gang": True}, "TaskGroups": groups}


async def wait_for(load: Load, name: str, *, running: int, exited: int) -> float:
    """The time at which the job's summary has these numbers of allocations."""
    while True:
        groups = (await load.get(f"/v1/job/{name}/summary"))["Summary"].values()
        terminal = sum(group["Complete"] + group["Failed"] for group in groups)
        assert terminal <= exited, f"a member of {name} failed before all members ran: raise --lifetime"
        if (sum(group["Running"] for group in groups), terminal) == (running, exited):
            return time.time()
        await asyncio.sleep(POLL_SECONDS)


async def measure(load: Load, job: dict[str, Any], members: int) -> tuple[float, float]:
    """The seconds that a gang takes to start, and to restart."""
    name, submitted = job["ID"], time.time()
    await load.submit([job], clients=1, one_at_a_time=True)
    started = await wait_for(load, name, running=members, exited=0)
    restarted = await wait_for(load, name, running=members, exited=members)
    await wait_for(load, name, running=0, exited=2 * members)
    allocs = await load.get(f"/v1/job/{name}/allocations")
    exits = (alloc["TaskStates"]["t"]["FinishedAt"] for alloc in allocs if alloc["ClientStatus"] == "failed")
    return started - submitted, restarted - min(map(datetime.fromisoformat, exits)).timestamp()


async def run(wanted: argparse.Namespace) -> None:
    """Measure both cases on one cluster, and print the medians."""
    async with warm_cluster("orch", nodes=wanted.nodes, schedulers=1) as cluster:
        for case, failing in (("one", 1), ("all", wanted.members)):
            runs = []
            for number in range(wanted.runs):
                await wait_until_idle(cluster)
                job = gang(f"{case}-{number}", wanted.members, failing=failing, lifetime=wanted.lifetime)
                runs.append(await measure(cluster.load, job, wanted.members))
            config = {"members": wanted.members, "nodes": wanted.nodes, "failing": case}
            for name, seconds in zip(("start", "restart"), zip(*runs, strict=True), strict=True):
                each = [round(one, 3) for one in seconds]
                report(f"gang.{name}", statistics.median(seconds), "s", runs=each, **config)


def main() -> None:
    """Run with the sizes of the command line."""
    asyncio.run(run(argument_parser(__doc__, members=512, nodes=1000, runs=3, lifetime=5).parse_args()))


if __name__ == "__main__":
    main()
