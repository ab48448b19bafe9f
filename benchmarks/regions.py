"""Two federated regions on this machine, each a Ray cluster: forwarding, replication and placement.

    python -m benchmarks.regions [--nodes 10000] [--tokens 10000] [--jobs 200] [--count 50] [--samples 500]

The regions talk over loopback without TLS, so the network's round trip is close to zero. ACLs are enabled.
"""

from __future__ import annotations

import argparse
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import Any, Final

from benchmarks.clusters import CLIENTS, TIMEOUT, Placed, orch_dev
from benchmarks.support import argument_parser, job, progress, report, seconds_of, spread
from orch.model.errors import Forbidden
from orch.sdk.client.sync_client import Client
from tests.support.wait import wait_until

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


def placement(eu: Client, us: Client, wanted: argparse.Namespace) -> None:
    """Submit jobs for both regions to `eu`, and wait until all allocations are placed."""
    placed = {"eu": Placed(eu), "us": Placed(us)}

    def submit(number: int) -> tuple[str, str]:
        region = ("eu", "us")[number % 2]
        document = job(f"job-{number}", count=wanted.count, Constraints=FAKE_ONLY)
        return region, eu.put("/v1/jobs", {"Job": document}, region=region).data["EvalID"]

    began = time.monotonic()
    with ThreadPoolExecutor(CLIENTS) as workers:
        evals = list(workers.map(submit, range(2 * wanted.jobs)))
    for region, listener in placed.items():
        listener.wait({eval_id for name, eval_id in evals if name == region})
    seconds = max(placed[region].at[eval_id] for region, eval_id in evals) - began
    summaries = [one["JobSummary"]["Summary"]["g"] for client in (eu, us) for one in client.get("/v1/jobs").data]
    total = sum(one["Starting"] + one["Running"] for one in summaries)
    assert total == 2 * wanted.jobs * wanted.count, f"only {total} allocations were placed: use more nodes"
    report("placements", total / seconds, "1/s", regions=2, nodes_each=wanted.nodes, allocations=total)


def main() -> None:
    """Start and join both regions, measure, and stop them."""
    parser = argument_parser(__doc__, tokens=10_000)
    parser.add_argument("--nodes", type=int, default=10_000, help="fake nodes in each region")
    parser.add_argument("--jobs", type=int, default=200, help="jobs in each region")
    parser.add_argument("--count", type=int, default=50, help="allocations of each job")
    parser.add_argument("--samples", type=int, default=500, help="forwarded requests; a tenth as many token changes")
    wanted = parser.parse_args()
    with ExitStack() as stack:
        addresses = [start(region, wanted.nodes, stack) for region in ("eu", "us")]
        token = Client(addresses[0]).put("/v1/acl/bootstrap").data["SecretID"]
        eu, us = (Client(address, token, timeout=TIMEOUT) for address in addresses)
        joined = eu.put(
            "/v1/agent/join", {"PeerToken": Client(addresses[1]).current_token()}, address=addresses[1]
        ).data
        assert joined["num_joined"], joined["error"]
        await_token(us, token, is_valid=True)
        forwarding(eu, us, wanted.samples)
        replication(eu, us, wanted.tokens, max(wanted.samples // 10, 1))
        placement(eu, us, wanted)


if __name__ == "__main__":
    main()
