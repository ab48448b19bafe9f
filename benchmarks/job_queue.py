"""The job queue: `python -m benchmarks.job_queue cost` and `python -m benchmarks.job_queue trace`.

`cost` measures the CPU time that the leader and a scheduler spend on each job that finishes and is replaced, with a
short and a long backlog; `--deep` adds a backlog of 100,000 jobs, which takes minutes to submit. `trace` plays a seeded
trace of gangs in virtual time, so its figures do not depend on the machine. Each figure is one JSON line.
"""

from __future__ import annotations

import gc
import statistics
from typing import Final

from benchmarks.support import argument_parser, note, report
from tests.support.queue_loads import Backlogged, play

COST_ROUNDS: Final = 20
DEEP_BACKLOG: Final = 100_000


def cost(sizes: list[int], jobs: int, workload: str) -> None:
    """Compare backlogs in alternating rounds. `uniform` jobs have one size, and `mixed` jobs nearly all differ."""
    note(f"queueing {sum(sizes)} {workload} jobs")
    backlogs = {size: Backlogged(size, is_mixed=workload == "mixed") for size in sizes}
    gc.collect()
    gc.freeze()
    each = max(jobs // COST_ROUNDS, 1)
    rounds = [{size: one.measure(each) for size, one in backlogs.items()} for _ in range(COST_ROUNDS)]
    seconds = {size: statistics.mean(one[size][0] for one in rounds) for size in sizes}
    for size in sizes:
        evaluations = statistics.mean(one[size][1] for one in rounds)
        report("queue.cpu_per_job", seconds[size] * 1e3, "ms", queued=size, workload=workload)
        report("queue.evaluations_per_job", evaluations, "evaluations", queued=size, workload=workload)
    report("queue.cost_ratio", seconds[sizes[-1]] / seconds[sizes[0]], "x", queued=sizes, workload=workload)


def trace(gpus: int, hours: float, seed: int) -> None:
    """Report orch's policy and strict FIFO."""
    for policy in ("orch", "fifo"):
        note(f"playing {hours:g} hours with policy {policy}")
        outcome = play(gpus=gpus, hours=hours, seed=seed, is_fifo=policy == "fifo")
        config = {"policy": policy, "gpus": gpus, "hours": hours, "seed": seed}
        report("trace.allocated", outcome.allocated * 100, "%", **config)
        for team, used in outcome.gpu_hours.items():
            report("trace.gpu_hours", used, "h", team=team, **config)
        report("trace.team_difference", outcome.difference * 100, "%", **config)
        report("trace.jobs_started", outcome.started, "jobs", **config)
        if waits := outcome.largest_waits:
            report("trace.largest_gangs_started", len(waits), "jobs", **config)
            report("trace.largest_gangs_longest_wait", max(waits), "h", **config)


def main() -> None:
    """Run the benchmark that the command line names."""
    parser = argument_parser(__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    of_cost, of_trace = commands.add_parser("cost"), commands.add_parser("trace")
    of_cost.add_argument("--queued", type=int, nargs="+", default=[1_000, 10_000])
    of_cost.add_argument("--deep", action="store_true", help=f"also measure {DEEP_BACKLOG:,} queued jobs")
    of_cost.add_argument("--jobs", type=int, default=200, help="job starts that are measured for each backlog")
    of_cost.add_argument("--workload", choices=("mixed", "uniform"), default="mixed")
    of_trace.add_argument("--gpus", type=int, default=512)
    of_trace.add_argument("--hours", type=float, default=24)
    of_trace.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    if options.command == "cost":
        cost(options.queued + [DEEP_BACKLOG] * options.deep, options.jobs, options.workload)
    else:
        trace(options.gpus, options.hours, options.seed)


if __name__ == "__main__":
    main()
