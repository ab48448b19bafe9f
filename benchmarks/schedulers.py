"""What more schedulers cost: plan conflicts and CPU per placement by stage, and the ceiling that follows.

    python -m benchmarks.schedulers [--schedulers 4] [--nodes 10000] [--runs 1] [--only mixed-100,mixed-5]

The cases of `benchmarks.mixed` run with one scheduler and with `--schedulers`, in turns. The ceiling for more cores is
a projection from CPU time, not a measurement. It assumes one core each for the server, the broker and every scheduler,
with nodes and clients on other hosts. Evaluating is divided among the schedulers, but each follows all changes; the two
runs give the cost of both parts.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import tempfile
from collections import defaultdict
from pathlib import Path
from typing import Final

import aiohttp
import psutil

from benchmarks import mixed
from benchmarks.load import Load
from benchmarks.nomad_peer import HOST
from benchmarks.support import report

STAGES: Final = ("server", "broker", "scheduler")
CORES: Final = (8, 32)

Figures = dict[str, float]
Results = dict[tuple[str, int], list[Figures]]
"""The figures of every run, by case and number of schedulers."""


async def plan_counts(load: Load) -> tuple[float, float]:
    """How many plans the leader has checked, and how many of them it rejected at least in part."""
    metrics = await load.get("/v1/metrics?node_id=none")
    checked = sum(one["Count"] for one in metrics["Samples"] if one["Name"] == "nomad.nomad.plan.evaluate")
    return checked, sum(one["Sum"] for one in metrics["Counters"] if one["Name"] == "nomad.orch.plan.conflicts")


async def measure(cluster: mixed.Cluster, case: mixed.Case) -> Figures:
    """Placements a second, the percentage of plans that conflict, and each stage's CPU µs per placement."""
    plans, conflicts = await plan_counts(cluster.load)
    before = await mixed.wait_until_idle(cluster)
    timings = await mixed.submit(cluster, case)
    spent = await mixed.wait_until_idle(cluster) - before
    plans_after, conflicts_after = await plan_counts(cluster.load)
    total, placed = case.jobs * case.allocations, await cluster.load.count_allocations(f"{case.name}-job-")
    assert placed == total, f"only {placed} of the {total} allocations of {case.name} were placed"
    return {
        "rate": total / (max(one.placed for one in timings) - min(one.submitted for one in timings)),
        "conflicts": 100 * (conflicts_after - conflicts) / (plans_after - plans),
        **{stage: spent[stage] / total * 1e6 for stage in STAGES},
    }


async def run(directory: Path, wanted: argparse.Namespace, *, into: Results) -> None:
    """Start a cluster, measure the selected cases, and stop the cluster."""
    (port,) = mixed.free_ports(1)
    mixed.progress(f"starting orch with {wanted.schedulers} scheduler(s) and {wanted.nodes} fake nodes")
    session = aiohttp.ClientSession(f"http://{HOST}:{port}", timeout=aiohttp.ClientTimeout(total=None))
    with mixed.started(mixed.orch_command(directory, port, wanted), directory / "log") as process:
        async with session, asyncio.timeout(mixed.RUN_SECONDS), asyncio.TaskGroup() as group:
            cluster = mixed.Cluster("orch", psutil.Process(process.pid), Load(session))
            await mixed.wait_for_leader(cluster.load, process)
            await mixed.prepare_orch(cluster.load, process, directory / "log")
            follower = group.create_task(cluster.load.follow_evaluations())
            await mixed.wait_until_idle(cluster)
            await mixed.submit(cluster, mixed.WARM_UP)
            for case in (one for one in mixed.CASES if one.name in wanted.only):
                figures = await measure(cluster, case._replace(jobs=max(round(case.jobs * wanted.scale), 1)))
                mixed.progress(f"{case.name}: " + ", ".join(f"{name} {value:.1f}" for name, value in figures.items()))
                into[case.name, wanted.schedulers].append(figures)
            follower.cancel()


def ceiling(one: Figures, many: Figures, schedulers: int, cores: int) -> tuple[float, str]:
    """The projected placements a second on so many cores, and the stage that limits them."""
    following = min(max((many["scheduler"] - one["scheduler"]) / (schedulers - 1), 0.0), one["scheduler"])
    per_core = {
        "server": many["server"],
        "broker": many["broker"],
        "scheduler": (one["scheduler"] - following) / (cores - 2) + following,
    }
    stage = max(per_core, key=per_core.__getitem__)
    return 1e6 / per_core[stage], stage


def summarize(results: Results, wanted: argparse.Namespace) -> None:
    """Print the medians of the runs, and the projections."""
    units = {"rate": "1/s", "conflicts": "%", **dict.fromkeys(STAGES, "us/allocation")}
    for case in dict.fromkeys(case for case, _ in results):
        one, many = (
            {name: statistics.median(run[name] for run in results[case, number]) for name in units}
            for number in (1, wanted.schedulers)
        )
        for number, figures in ((1, one), (wanted.schedulers, many)):
            for name, value in figures.items():
                report(f"{case}.{name}", value, units[name], nodes=wanted.nodes, schedulers=number)
        report(f"{case}.server.growth", 100 * (many["server"] / one["server"] - 1), "%", schedulers=wanted.schedulers)
        for cores in CORES:
            rate, stage = ceiling(one, many, wanted.schedulers, cores)
            report(f"{case}.projected_ceiling", rate, "1/s", cores=cores, limited_by=stage)


def main() -> None:
    """Run with one scheduler and with several, in turns."""
    names = [case.name for case in mixed.CASES if case.is_mixed and not case.one_at_a_time]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=10_000)
    parser.add_argument("--schedulers", type=int, default=4, choices=range(2, 33), metavar="N")
    parser.add_argument("--runs", type=int, default=1)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the number of jobs of each case")
    parser.add_argument("--only", type=lambda text: text.split(","), default=names, help=",".join(names))
    wanted = parser.parse_args()
    results: Results = defaultdict(list)
    for number in (1, wanted.schedulers) * wanted.runs:
        with tempfile.TemporaryDirectory(prefix="orch-schedulers-") as directory:
            asyncio.run(run(Path(directory), argparse.Namespace(**vars(wanted) | {"schedulers": number}), into=results))
    summarize(results, wanted)


if __name__ == "__main__":
    main()
