"""Placements a second of this checkout, as a share of another release's.

    python -m benchmarks.two_releases --other CHECKOUT [--rounds 16] [--nodes 5000]

Whole runs of `benchmarks.mixed` differ by more than releases do. So both clusters of three servers stay up, and get the
same short bursts in turns. A figure is the geometric mean of the rounds' ratios, with two standard errors around it.
"""

from __future__ import annotations

import asyncio
import math
import os
import runpy
import statistics
import subprocess
import sys
from collections import defaultdict
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from typing import Final

from benchmarks.clusters import CLIENTS
from benchmarks.mixed import wait_until_idle, warm_cluster
from benchmarks.support import argument_parser, note, report

BURSTS: Final = {100: 12, 5: 80, 1: 120}
"""The jobs of a burst, by the allocations of each job."""
WORKER: Final = "--worker"


async def serve_bursts(nodes: int) -> None:
    """Runs with the modules of either checkout. Prints a line when the cluster is ready, then each burst's time."""
    # Both checkouts get the jobs of this checkout.
    mixed_job = runpy.run_path(str(Path(__file__).parents[1] / "tests/support/workload.py"))["mixed_job"]
    async with warm_cluster("orch", nodes=nodes, schedulers=1, servers=3) as cluster:
        print("ready", flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            turn, count = map(int, line.split())
            seeds = [1_000_000 * count + 1000 * turn + number for number in range(BURSTS[count])]
            jobs = [mixed_job(f"job-{seed}", count, seed) for seed in seeds]
            timings = await cluster.load.submit(jobs, clients=CLIENTS, one_at_a_time=False)
            await wait_until_idle(cluster)
            print(max(one.placed for one in timings) - min(one.submitted for one in timings), flush=True)


def start_worker(checkout: Path, nodes: int) -> subprocess.Popen[str]:
    """The worker stops its cluster at the end of its input."""
    command = [sys.executable, "-P", __file__, WORKER, str(nodes)]
    environment = {**os.environ, "PYTHONPATH": str(checkout.resolve())}
    pipe = subprocess.PIPE
    return subprocess.Popen(command, cwd=checkout, env=environment, stdin=pipe, stdout=pipe, text=True)


def response_of(worker: subprocess.Popen[str]) -> str:
    assert worker.stdout is not None, "the output is a pipe"
    return worker.stdout.readline().strip() or sys.exit("a cluster has failed: see the error above")


def main() -> None:
    """The first round only warms the clusters up."""
    parser = argument_parser(__doc__, rounds=16, nodes=5000)
    parser.add_argument("--other", type=Path, required=True, metavar="CHECKOUT")
    wanted = parser.parse_args()
    if wanted.rounds < 2 or not (wanted.other / "benchmarks/mixed.py").exists():
        parser.error("give at least two rounds, and a checkout of release 0.4.0 or later")
    logarithms: defaultdict[int, list[float]] = defaultdict(list)
    with ExitStack() as stack:
        workers = []
        for checkout in (Path(__file__).parents[1], wanted.other):
            workers.append(stack.enter_context(start_worker(checkout, wanted.nodes)))
            note(f"{checkout}: {response_of(workers[-1])}")
        for turn, count in product(range(wanted.rounds + 1), BURSTS):
            seconds = {}
            for worker in workers[:: -1 if turn % 2 else 1]:
                print(turn, count, file=worker.stdin, flush=True)
                seconds[worker] = float(response_of(worker))
            own, other = (seconds[worker] for worker in workers)
            note(f"round {turn}, jobs of {count}: {own:.2f} s, and {other:.2f} s on the other release")
            if turn:
                logarithms[count].append(math.log(other / own))
    for count, values in logarithms.items():
        mean = statistics.mean(values)
        error = 2 * statistics.stdev(values) / math.sqrt(len(values))
        low, share, high = (round(100 * math.exp(mean + offset), 1) for offset in (-error, 0, error))
        report(f"mixed-{count}.share", share, "%", low=low, high=high)


if __name__ == "__main__":
    if sys.argv[1:2] == [WORKER]:
        asyncio.run(serve_bursts(int(sys.argv[2])))
    else:
        main()
