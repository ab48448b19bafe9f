"""The headline benchmark: placements a second for jobs that all differ, on durable servers with fake nodes.

    python -m benchmarks.mixed [--servers 3] [--nodes 10000] [--runs 3] [--only mixed-5,mixed-1] [--scale 1.0]
    python -m benchmarks.mixed --nomad /usr/bin/nomad    # runs orch and Nomad in turns, and prints ratios

Every run starts a new cluster on loopback and submits the cases in order to the leader's API. A job counts as placed
when the event stream shows its evaluation as complete; afterwards the job summaries must add up. CPU time is given for
each kind of process, from the first submission until the cluster is idle again, so it includes the status updates of
orch's nodes. Each figure is one JSON line; progress and a table of the medians go to stderr.

With `--batch-seconds 5`, orch's batch jobs also finish during their burst, and enter history.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Final, Literal, NamedTuple

import aiohttp
import psutil

from benchmarks.clusters import CLIENTS, orch_up, poll, started
from benchmarks.load import Load, Timing
from benchmarks.nomad_peer import HOST, NomadNodes, Ports, server_command
from benchmarks.support import add_only, argument_parser, note, report, spread
from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port
from tests.support.workload import Json, identical_job, mixed_job, parameterized_job, similar_job

RUN_SECONDS: Final = 900.0
BATCH_SECONDS: Final = 3600
"""As the jobs' commands say. No task ends on Nomad's fake nodes either."""
IDLE_SECONDS: Final = 0.4
IDLE_SHARE: Final = 0.35
"""A cluster that uses less than this share of one core for `IDLE_SECONDS` is idle."""
IDLE_CHECKS: Final = 25


class Case(NamedTuple):
    """One row of the results."""

    name: str
    jobs: int
    allocations: int
    kind: Literal["mixed", "identical", "similar", "dispatch"] = "mixed"
    one_at_a_time: bool = False


WARM_UP: Final = Case("warm-up", 10, 1, one_at_a_time=True)
CASES: Final = (
    Case("single", 40, 1, one_at_a_time=True),
    Case("identical-100", 100, 100, kind="identical"),
    Case("mixed-100", 50, 100),
    Case("mixed-5", 400, 5),
    Case("mixed-1", 600, 1),
    Case("dispatch-1", 2000, 1, kind="dispatch"),
    Case("similar-1", 2000, 1, kind="similar"),
)
Results = dict[tuple[str, str], list[float]]
"""The main figure of every run, by system and case."""


class Cluster(NamedTuple):
    """A running system under test."""

    system: str
    port: int
    """Of the leader's API."""
    load: Load


class Measured(NamedTuple):
    """Each job's seconds until placement, placements a second, and CPU µs per placement by kind of process."""

    waits: list[float]
    rate: float
    costs: dict[str, float]


@cache
def roles(cluster: Cluster) -> dict[psutil.Process, str]:
    """The processes of a started cluster, each with its kind: the role of an actor, or `ray` for Ray's processes."""
    found = {}
    for process in psutil.Process().children(recursive=True):
        with suppress(psutil.Error):
            title = "".join(process.cmdline()[:1])
            role = title.removeprefix("ray::Orch").partition(".")[0].lower() if "ray::Orch" in title else "ray"
            if role == "server" or cluster.system != "orch":
                leads = any(one.laddr.port == cluster.port for one in process.net_connections("tcp"))
                role = "server" if leads else "followers"
            found[process] = role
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


def job_of(case: Case, number: int) -> Json:
    """One job of a case. Seeds are fixed, so every system and run gets the same jobs."""
    job_id = f"{case.name}-job-{number}"
    if case.kind == "identical":
        return identical_job(job_id, case.allocations)
    if case.kind == "similar":
        return similar_job(job_id, case.allocations, number)
    first_seed = 1_000_000 * case.allocations + 100_000 * case.one_at_a_time + 10_000 * (case is WARM_UP)
    return mixed_job(job_id, case.allocations, first_seed + number)


async def submit(cluster: Cluster, case: Case) -> list[Timing]:
    """Submit the jobs of a case."""
    if case.kind == "dispatch":
        parent = parameterized_job(f"{case.name}-job-parent", case.allocations)
        return await cluster.load.dispatch(parent, times=case.jobs, clients=CLIENTS)
    jobs = [job_of(case, number) for number in range(case.jobs)]
    clients = 1 if case.one_at_a_time else CLIENTS
    return await cluster.load.submit(jobs, clients=clients, one_at_a_time=case.one_at_a_time)


async def run_case(cluster: Cluster, case: Case) -> Measured:
    """Submit the jobs of a case to an idle cluster, and check that all are placed."""
    before = await wait_until_idle(cluster)
    timings = await submit(cluster, case)
    spent = await wait_until_idle(cluster) - before
    total, placed = case.jobs * case.allocations, await cluster.load.count_allocations(f"{case.name}-job-")
    assert placed == total, f"{cluster.system} has {placed} of the {total} allocations of {case.name}"
    return Measured(
        waits=[one.placed - one.submitted for one in timings],
        rate=total / (max(one.placed for one in timings) - min(one.submitted for one in timings)),
        costs={kind: seconds / total * 1e6 for kind, seconds in spent.most_common()},
    )


async def measure(cluster: Cluster, case: Case, wanted: argparse.Namespace) -> float:
    """Print the figures of a case, and return its main figure."""
    config = {
        "system": cluster.system,
        "servers": wanted.servers,
        "nodes": wanted.nodes,
        "jobs": case.jobs,
        "count": case.allocations,
    }
    waits, rate, costs = await run_case(cluster, case)
    spread(f"{case.name}.submit_to_placed", waits, **config)
    if case.one_at_a_time:
        median = statistics.median(waits) * 1e3
        note(f"{cluster.system} {case.name}: p50 {median:.1f} ms")
        return median
    report(f"{case.name}.placements", rate, "1/s", **config)
    for kind, cost in costs.items():
        report(f"{case.name}.cpu.{kind}", cost, "us/allocation", **config)
    shown = ", ".join(f"{kind} {cost:.0f}" for kind, cost in costs.items())
    note(f"{cluster.system} {case.name}: {rate:,.0f} a second; CPU µs for each allocation: {shown}")
    return rate


# --- clusters --------------------------------------------------------------------------------------------------------


def leader_among(ports: Sequence[int]) -> int:
    """Wait for an election, and return the port of the leader's API."""

    def leads(port: int) -> bool:
        return bool(Client(f"http://{HOST}:{port}").get("/v1/agent/self").data["stats"]["nomad"]["leader"] == "true")

    return poll(lambda: next(filter(leads, ports), 0), "a leader", 0.2)


async def prepare_orch(load: Load) -> None:
    """Wait for the fake nodes, and make the real node ineligible, so that no task runs."""
    nodes = await load.get("/v1/nodes")
    while any(node["Status"] != "ready" for node in nodes):
        await asyncio.sleep(0.5)
        nodes = await load.get("/v1/nodes")
    for node in nodes:
        if not node["Name"].startswith("fake-"):
            await load.put(f"/v1/node/{node['ID']}/eligibility", b'{"Eligibility": "ineligible"}')


@asynccontextmanager
async def warm_cluster(
    system: str, *, nodes: int, schedulers: int, servers: int = 1, nomad: str = "", batch_seconds: int = BATCH_SECONDS
) -> AsyncIterator[Cluster]:
    """A new cluster of orch or Nomad that has its fake nodes and has placed its first jobs."""
    peers = [Ports(free_port(), free_port(), free_port()) for _ in range(servers)]
    ports: Sequence[int] = [one.http for one in peers]
    note(f"starting {system} with {nodes} fake nodes")
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="orch-mixed-")))
        if system == "orch":
            config = directory / "orch.json"
            config.write_text(json.dumps({"server": {"num_schedulers": schedulers}}))
            up = orch_up(f"-config={config}", servers=servers, fake_nodes=nodes, batch_seconds=batch_seconds)
            ports = stack.enter_context(up)
        else:
            for one in peers:
                stack.enter_context(started(server_command(nomad, directory, one, peers)))
        http = leader_among(ports)
        headers = Client(f"http://{HOST}:{http}").headers()
        session = aiohttp.ClientSession(
            f"http://{HOST}:{http}", headers=headers, timeout=aiohttp.ClientTimeout(total=None)
        )
        async with session, asyncio.timeout(RUN_SECONDS), asyncio.TaskGroup() as group:
            cluster, background = Cluster(system, http, Load(session)), []
            if system == "orch":
                await prepare_orch(cluster.load)
            else:
                fake_nodes = NomadNodes(peers[ports.index(http)].rpc, nodes)
                background.append(group.create_task(fake_nodes.run()))
                while fake_nodes.absent:
                    await asyncio.sleep(0.2)
            background.append(group.create_task(cluster.load.follow_evaluations()))
            await wait_until_idle(cluster)
            await submit(cluster, WARM_UP)
            yield cluster
            for task in background:
                task.cancel()


def selected_cases(wanted: argparse.Namespace) -> list[Case]:
    """The cases of `--only`, with `--scale` applied."""
    return [case._replace(jobs=max(round(case.jobs * wanted.scale), 1)) for case in CASES if case.name in wanted.only]


async def run(system: str, wanted: argparse.Namespace, *, into: Results) -> None:
    """Start a cluster, measure the selected cases, and stop the cluster."""
    async with warm_cluster(
        system,
        nodes=wanted.nodes,
        schedulers=wanted.schedulers,
        servers=wanted.servers,
        nomad=wanted.nomad,
        batch_seconds=wanted.batch_seconds,
    ) as cluster:
        for case in selected_cases(wanted):
            into[system, case.name].append(await measure(cluster, case, wanted))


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
            note(f"{case.name:<14}{line}")
    if any(system == "nomad" for system, _ in results):
        note("Nomad signs each workload identity at placement; orch signs later, when a task starts.")


def main() -> None:
    """Run the systems in turns."""
    parser = argument_parser(__doc__, nodes=10_000, batch_seconds=BATCH_SECONDS)
    parser.add_argument("--servers", type=int, default=1, choices=(1, 3))
    parser.add_argument(
        "--schedulers", type=int, default=1, help="for each orch server; Nomad has one worker for each core"
    )
    parser.add_argument("--runs", type=int, default=3, help="of each system")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the number of jobs of each case")
    add_only(parser, (case.name for case in CASES))
    parser.add_argument("--nomad", default="", metavar="BINARY", help="also measure this Nomad binary")
    wanted = parser.parse_args()
    turns = ["orch", "nomad"] * wanted.runs if wanted.nomad else ["orch"] * wanted.runs
    results: Results = defaultdict(list)
    for system in turns:
        asyncio.run(run(system, wanted, into=results))
    summarize(results)


if __name__ == "__main__":
    main()
