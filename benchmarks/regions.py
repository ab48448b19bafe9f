"""Federated regions on this machine, each a Ray cluster: forwarding, replication and placement.

    python -m benchmarks.regions [--regions 2] [--nodes 10000] [--jobs 200] [--count 50] [--only NAME,...]

The regions talk over loopback without TLS, so the network's round trip is close to zero. ACLs are enabled.
Forwarding and replication are measured between the first two regions.
"""

from __future__ import annotations

import argparse
import statistics
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import Any, Final

from benchmarks.clusters import CLIENTS, TIMEOUT, Placed, orch_dev, poll
from benchmarks.support import add_only, argument_parser, job, progress, report, seconds_of, spread
from orch.model.errors import Forbidden
from orch.sdk.client.sync_client import Client
from tests.support.wait import wait_until

NAMES: Final = ("eu", "us", "asia", "africa")
"""The first is the authoritative region."""
BURSTS: Final = 3
TOKEN: Final = {"Type": "client", "Policies": ["none"], "Global": True}
FAKE_ONLY: Final = [{"LTarget": "${attr.rack}", "Operand": "is_set"}]


def start(region: str, nodes: int, stack: ExitStack) -> str:
    """Run `orch dev` until the stack is closed; returns its address."""
    progress(f"starting region {region}")
    flags = (f"-region={region}", "-authoritative-region=eu", f"-fake-nodes={nodes}")
    return stack.enter_context(orch_dev(*flags)).client.address.removeprefix("http://")


def await_token(client: Client, secret: str, *, is_valid: bool) -> None:
    """Poll until the client's region accepts the token, or rejects it."""
    asking = Client(client.address, secret)

    def is_accepted() -> bool:
        try:
            return bool(asking.get("/v1/acl/token/self").data)
        except Forbidden:
            return False

    wait_until(lambda: is_accepted() == is_valid, "the token to replicate", TIMEOUT, interval=0.002)


def await_scheduler(client: Client) -> None:
    """Wait until a job is placed. A scheduler lags while tens of thousands of nodes register on the same cores."""
    placed = Placed(client)
    placed.wait({client.put("/v1/jobs", {"Job": job("first", Constraints=FAKE_ONLY)}).data["EvalID"]})


def replication(eu: Client, us: Client, tokens: int, samples: int) -> None:
    """The lag at the end of a burst of new tokens, then the lag of single changes with all those tokens stored."""

    def create(number: int = 0) -> Any:
        if number % 100 == 1:
            progress(f"{number} of {tokens} tokens")
        return eu.put("/v1/acl/token", TOKEN).data

    eu.put("/v1/acl/policy/none", {"Name": "none", "Rules": 'node { policy = "deny" }'})
    began = time.perf_counter()
    with ThreadPoolExecutor(CLIENTS) as workers:
        last = max(workers.map(create, range(tokens)), key=lambda token: token["CreateIndex"])
    rate = tokens / (time.perf_counter() - began)
    lag = seconds_of(partial(await_token, us, last["SecretID"], is_valid=True))
    report("replication.lag_after_burst", lag * 1e3, "ms", tokens=tokens, tokens_per_second=round(rate))
    created, revoked = [], []
    for _ in range(samples):
        token = create()
        created.append(seconds_of(partial(await_token, us, token["SecretID"], is_valid=True)))
        eu.delete(f"/v1/acl/token/{token['AccessorID']}")
        revoked.append(seconds_of(partial(await_token, us, token["SecretID"], is_valid=False)))
    spread("replication.creation", created, tokens=tokens)
    spread("replication.revocation", revoked, tokens=tokens)


def forwarding(eu: Client, us: Client, samples: int) -> None:
    """The same request to `us`, sent directly and through `eu` in turn."""
    progress("forwarding")
    through = Client(eu.address, eu.token, region="us")
    requests: dict[str, Callable[[Client], object]] = {
        "read": lambda client: client.get("/v1/namespace/default"),
        "write": lambda client: client.put("/v1/var/benchmark", {"Items": {"time": str(time.time())}}),
    }
    for name, request in requests.items():
        pairs = [[seconds_of(partial(request, client)) for client in (us, through)] for _ in range(samples)]
        direct, forwarded = (statistics.median(column) * 1e3 for column in zip(*pairs, strict=True))
        report(f"forwarding.{name}.overhead.p50", forwarded - direct, "ms", direct_ms=round(direct, 3), samples=samples)


def placement(clients: Mapping[str, Client], wanted: argparse.Namespace) -> None:
    """Submit bursts of jobs for all regions to `eu`. A burst ends when all its allocations are placed."""
    placed = {region: Placed(client) for region, client in clients.items()}
    eu, regions = clients["eu"], len(clients)
    jobs = regions * wanted.jobs

    def submit(number: int) -> tuple[str, str]:
        region = NAMES[number % regions]
        document = job(f"job-{number}", count=wanted.count, Constraints=FAKE_ONLY)
        return region, eu.put("/v1/jobs", {"Job": document}, region=region).data["EvalID"]

    def burst(first: int) -> float:
        began = time.monotonic()
        with ThreadPoolExecutor(CLIENTS) as workers:
            evals = list(workers.map(submit, range(first, first + jobs)))
        for region, listener in placed.items():
            listener.wait({eval_id for name, eval_id in evals if name == region})
        return jobs * wanted.count / (max(placed[region].at[eval_id] for region, eval_id in evals) - began)

    rates = [burst(number * jobs) for number in range(BURSTS)]
    listed = (one for client in clients.values() for one in client.get("/v1/jobs", prefix="job-").data)
    summaries = [one["JobSummary"]["Summary"]["g"] for one in listed]
    total = sum(one["Starting"] + one["Running"] for one in summaries)
    assert total == BURSTS * jobs * wanted.count, f"only {total} allocations were placed: use more nodes"
    config = {"regions": regions, "nodes_each": wanted.nodes, "allocations": total, "each": list(map(round, rates))}
    report("placements", statistics.median(rates), "1/s", **config)


def multiregion(clients: Mapping[str, Client], count: int) -> None:
    """The time from the submission of one job for all regions until its allocations run in each."""

    def runs_in(client: Client) -> bool:
        return bool(client.get("/v1/job/everywhere/summary").data["Summary"]["g"]["Running"] == count)

    block = {"Regions": [{"Name": region, "Count": count} for region in clients]}
    began = time.monotonic()
    clients["eu"].put("/v1/jobs", {"Job": job("everywhere", count=0, Constraints=FAKE_ONLY, Multiregion=block)})
    for region, client in clients.items():
        poll(partial(runs_in, client), f"the job to run in {region}")
    report("multiregion.submit_to_running", time.monotonic() - began, "s", regions=len(clients), count=count)


def main() -> None:
    """Start and join the regions, measure, and stop them."""
    parser = argument_parser(__doc__, tokens=10_000)
    parser.add_argument("--regions", type=int, default=2, choices=range(2, len(NAMES) + 1))
    add_only(parser, ("forwarding", "replication", "multiregion", "placement"))
    parser.add_argument("--nodes", type=int, default=10_000, help="fake nodes in each region")
    parser.add_argument("--jobs", type=int, default=200, help="jobs of a burst in each region")
    parser.add_argument("--count", type=int, default=50, help="allocations of each job")
    parser.add_argument("--samples", type=int, default=500, help="forwarded requests; a tenth as many token changes")
    wanted = parser.parse_args()
    with ExitStack() as stack:
        addresses = {region: start(region, wanted.nodes, stack) for region in NAMES[: wanted.regions]}
        token = Client(addresses["eu"]).put("/v1/acl/bootstrap").data["SecretID"]
        clients = {region: Client(address, token, timeout=TIMEOUT) for region, address in addresses.items()}
        eu, us = clients["eu"], clients["us"]
        for region in NAMES[1 : wanted.regions]:
            address = addresses[region]
            joined = eu.put("/v1/agent/join", {"PeerToken": Client(address).current_token()}, address=address).data
            assert joined["num_joined"], joined["error"]
            await_token(clients[region], token, is_valid=True)
        for client in clients.values():
            await_scheduler(client)
        if "forwarding" in wanted.only:
            forwarding(eu, us, wanted.samples)
        if "replication" in wanted.only:
            replication(eu, us, wanted.tokens, max(wanted.samples // 10, 1))
        if "multiregion" in wanted.only:
            multiregion(clients, wanted.count)
        if "placement" in wanted.only:
            placement(clients, wanted)


if __name__ == "__main__":
    main()
