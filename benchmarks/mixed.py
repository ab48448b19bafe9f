"""The headline benchmark: placements a second for jobs that all differ, on one durable server with fake nodes.

    python -m benchmarks.mixed [--nodes 10000] [--runs 3] [--schedulers 1] [--only mixed-5,mixed-1] [--scale 1.0]
    python -m benchmarks.mixed --nomad /usr/bin/nomad    # runs orch and Nomad in turns, and prints ratios

Every run starts a new cluster on loopback and submits the cases in order through the HTTP API. A job counts as placed
when the event stream shows its evaluation as complete; afterwards the job summaries must add up. CPU time is given for
each kind of process, from the first submission until the cluster is idle again, so it includes the status updates of
orch's nodes. Each figure is one JSON line; progress and a table of the medians go to stderr.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

import aiohttp
import psutil

from benchmarks.load import Load, Timing
from benchmarks.nomad_peer import HOST, NomadNodes, server_command
from benchmarks.support import report
from benchmarks.workload import identical_job, mixed_job

CLIENTS: Final = 16
RUN_SECONDS: Final = 900.0
IDLE_SECONDS: Final = 0.4
IDLE_SHARE: Final = 0.35
"""A cluster that uses less than this share of one core for `IDLE_SECONDS` is idle."""
IDLE_CHECKS: Final = 25


class Case(NamedTuple):
    """One row of the results."""

    name: str
    jobs: int
    allocations: int
    is_mixed: bool = True
    one_at_a_time: bool = False


WARM_UP: Final = Case("warm-up", 10, 1, one_at_a_time=True)
CASES: Final = (
    Case("single", 40, 1, one_at_a_time=True),
    Case("identical-100", 100, 100, is_mixed=False),
    Case("mixed-100", 50, 100),
    Case("mixed-5", 400, 5),
    Case("mixed-1", 600, 1),
)
Results = dict[tuple[str, str], list[float]]
"""The main figure of every run, by system and case."""


class Cluster(NamedTuple):
    """A running system under test."""

    system: str
    process: psutil.Process
    load: Load


def progress(text: str) -> None:
    """Show progress."""
    print(text, file=sys.stderr, flush=True)


@cache
def roles(cluster: Cluster) -> dict[psutil.Process, str]:
    """The processes of a started cluster, each with its kind: the role of an actor, or `ray` for Ray's processes."""
    found = {}
    for process in (cluster.process, *cluster.process.children(recursive=True)):
        with suppress(psutil.Error):
            title = "".join(process.cmdline()[:1])
            role = title.removeprefix("ray::Orch").partition(".")[0].lower() if "ray::Orch" in title else "ray"
            found[process] = role if cluster.system == "orch" else "server"
    return found


def cpu_seconds(cluster: Cluster) -> Counter[str]:
    """CPU time by kind of process, and of this client."""
    spent: dict[str, float] = defaultdict(float, client=time.process_time())
    for process, role in roles(cluster).items():
        with suppress(psutil.Error):
            spent[role] += sum(process.cpu_times()[:2])
    return Counter(spent)


async def wait_until_idle(cluster: Cluster) -> Counter[str]:
    """Wait for the work that follows placement, and return the CPU times."""
    after = cpu_seconds(cluster)
    for _ in range(IDLE_CHECKS):
        await asyncio.sleep(IDLE_SECONDS)
        before, after = after, cpu_seconds(cluster)
        if (spent := after - before).total() - spent["client"] < IDLE_SHARE * IDLE_SECONDS:
            break
    return after


async def submit(cluster: Cluster, case: Case) -> list[Timing]:
    """Submit the jobs of a case. Seeds are fixed, so every system and run gets the same jobs."""
    first_seed = 1_000_000 * case.allocations + 100_000 * case.one_at_a_time + 10_000 * (case is WARM_UP)
    jobs = [
        mixed_job(f"{case.name}-job-{number}", case.allocations, first_seed + number)
        if case.is_mixed
        else identical_job(f"{case.name}-job-{number}", case.allocations)
        for number in range(case.jobs)
    ]
    clients = 1 if case.one_at_a_time else CLIENTS
    return await cluster.load.submit(jobs, clients=clients, one_at_a_time=case.one_at_a_time)


async def measure(cluster: Cluster, case: Case, wanted: argparse.Namespace) -> float:
    """Print the figures of a case, and return its main figure."""
    config = {"system": cluster.system, "nodes": wanted.nodes, "jobs": case.jobs, "count": case.allocations}
    before = await wait_until_idle(cluster)
    timings = await submit(cluster, case)
    spent = await wait_until_idle(cluster) - before
    total, placed = case.jobs * case.allocations, await cluster.load.count_allocations(f"{case.name}-job-")
    assert placed == total, f"{cluster.system} has {placed} of the {total} allocations of {case.name}"
    waits = sorted((one.placed - one.submitted) * 1e3 for one in timings)
    rate = total / (max(one.placed for one in timings) - min(one.submitted for one in timings))
    report(f"{case.name}.submit_to_placed.p50", statistics.median(waits), "ms", **config)
    report(f"{case.name}.submit_to_placed.p99", waits[len(waits) * 99 // 100], "ms", **config)
    if case.one_at_a_time:
        progress(f"{cluster.system} {case.name}: p50 {statistics.median(waits):.1f} ms")
        return statistics.median(waits)
    report(f"{case.name}.placements", rate, "1/s", **config)
    costs = {kind: seconds / total * 1e6 for kind, seconds in spent.most_common()}
    for kind, cost in costs.items():
        report(f"{case.name}.cpu.{kind}", cost, "us/allocation", **config)
    shown = ", ".join(f"{kind} {cost:.0f}" for kind, cost in costs.items())
    progress(f"{cluster.system} {case.name}: {rate:,.0f} a second; CPU µs for each allocation: {shown}")
    return rate


# --- clusters --------------------------------------------------------------------------------------------------------


def free_ports(number: int) -> list[int]:
    """Different unused ports on loopback."""
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for _ in range(number)]


def orch_command(directory: Path, port: int, wanted: argparse.Namespace) -> list[str]:
    """`orch dev` writes its log to disk with fsync, like any other server."""
    config = directory / "orch.json"
    config.write_text(json.dumps({"server": {"num_schedulers": wanted.schedulers}}))
    program = str(Path(sys.executable).with_name("orch"))
    flags = (f"-http-port={port}", f"-fake-nodes={wanted.nodes}", f"-config={config}", "-option=cloud.metadata_url=off")
    return [program, "dev", *flags]


@contextmanager
def started(command: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """A process that is stopped at the end. After a failure its output is shown."""
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, start_new_session=True)
    try:
        yield process
    except Exception:
        progress(log.read_text(errors="replace")[-3000:])
        raise
    finally:
        process.terminate()
        process.wait()


async def wait_for_leader(load: Load, process: subprocess.Popen[bytes]) -> None:
    """Return when the API names a leader."""
    while True:
        assert process.poll() is None, f"the cluster exited with status {process.returncode}"
        with suppress(aiohttp.ClientError):
            if await load.get("/v1/status/leader"):
                return
        await asyncio.sleep(0.2)


async def prepare_orch(load: Load, process: subprocess.Popen[bytes], log: Path) -> None:
    """Wait for the fake nodes, and make the real node ineligible, so that no task runs."""
    while "ready after" not in log.read_text():
        assert process.poll() is None, f"`orch dev` exited with status {process.returncode}"
        await asyncio.sleep(0.2)
    nodes = await load.get("/v1/nodes")
    while any(node["Status"] != "ready" for node in nodes):
        await asyncio.sleep(0.5)
        nodes = await load.get("/v1/nodes")
    for node in nodes:
        if not node["Name"].startswith("fake-"):
            await load.put(f"/v1/node/{node['ID']}/eligibility", b'{"Eligibility": "ineligible"}')


async def run(system: str, directory: Path, wanted: argparse.Namespace, *, into: Results) -> None:
    """Start a cluster, measure the selected cases, and stop the cluster."""
    http, rpc, serf = free_ports(3)
    if system == "orch":
        command = orch_command(directory, http, wanted)
    else:
        command = server_command(wanted.nomad, directory, http=http, rpc=rpc, serf=serf)
    progress(f"starting {system} with {wanted.nodes} fake nodes")
    session = aiohttp.ClientSession(f"http://{HOST}:{http}", timeout=aiohttp.ClientTimeout(total=None))
    with started(command, directory / "log") as process:
        async with session, asyncio.timeout(RUN_SECONDS), asyncio.TaskGroup() as group:
            cluster, background = Cluster(system, psutil.Process(process.pid), Load(session)), []
            await wait_for_leader(cluster.load, process)
            if system == "orch":
                await prepare_orch(cluster.load, process, directory / "log")
            else:
                nodes = NomadNodes(rpc, wanted.nodes)
                background.append(group.create_task(nodes.run()))
                while nodes.absent:
                    await asyncio.sleep(0.2)
            background.append(group.create_task(cluster.load.follow_evaluations()))
            await wait_until_idle(cluster)
            await submit(cluster, WARM_UP)
            for case in CASES:
                if case.name in wanted.only:
                    scaled = case._replace(jobs=max(round(case.jobs * wanted.scale), 1))
                    into[system, case.name].append(await measure(cluster, scaled, wanted))
            for task in background:
                task.cancel()


def summarize(results: Results) -> None:
    """Print the median of the runs of each case, and how many times faster orch is than Nomad."""
    for case in CASES:
        medians = {system: statistics.median(runs) for (system, name), runs in results.items() if name == case.name}
        unit = "ms" if case.one_at_a_time else "1/s"
        for system, median in medians.items():
            report(f"{case.name}.median", median, unit, system=system, runs=results[system, case.name])
        line = "".join(f"{system:>8}{median:>10,.1f} {unit:<4}" for system, median in medians.items())
        if len(medians) == 2:
            ratio = (medians["orch"] / medians["nomad"]) ** (-1 if case.one_at_a_time else 1)
            report(f"{case.name}.ratio", ratio, "times")
            line += f"{ratio:8.1f}x"
        if line:
            progress(f"{case.name:<14}{line}")
    if any(system == "nomad" for system, _ in results):
        progress("Nomad signs each workload identity at placement; orch signs later, when a task starts.")


def main() -> None:
    """Run the systems in turns."""
    names = [case.name for case in CASES]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, default=10_000)
    parser.add_argument("--schedulers", type=int, default=1, help="of orch; Nomad has one worker for each core")
    parser.add_argument("--runs", type=int, default=3, help="of orch; Nomad runs between them, and at least once")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the number of jobs of each case")
    parser.add_argument("--only", type=lambda text: text.split(","), default=names, help=",".join(names))
    parser.add_argument("--nomad", default="", metavar="BINARY", help="also measure this Nomad binary")
    wanted = parser.parse_args()
    if unknown := set(wanted.only) - set(names):
        parser.error(f"unknown case {min(unknown)}: choose from {', '.join(names)}")
    turns = ["orch", "nomad"] * wanted.runs if wanted.nomad else ["orch"] * wanted.runs
    results: Results = defaultdict(list)
    for system in turns[:-1] if wanted.nomad and wanted.runs > 1 else turns:
        with tempfile.TemporaryDirectory(prefix="orch-mixed-") as directory:
            asyncio.run(run(system, Path(directory), wanted, into=results))
    summarize(results)


if __name__ == "__main__":
    main()
