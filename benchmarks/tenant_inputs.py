"""The most expensive requests of each kind that a tenant can send, at or just within the server's limits."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import count
from typing import Any, NamedTuple
from urllib.parse import quote

from benchmarks.support import job

NAMESPACE = "tenant"
LISTED = 200
"""Jobs that the tenant's filters are applied to."""
NUMBER = "@number@"
ALLOC_ID = "00000000-0000-4000-8000-00000000a110"
"""An allocation of the job `g`, which has 5,000 groups."""


class Request(NamedTuple):
    """A request of the tenant. `is_unfinished`: the last byte of the body is never sent.

    `first_event`: the response is a stream, which the tenant leaves after the first event.
    """

    method: str
    path: str
    body: bytes = b""
    headers: Mapping[str, str] = {}
    is_unfinished: bool = False
    first_event: bool = False


class Kind(NamedTuple):
    """Requests that the tenant repeats on so many connections, and the status of a request that did its work.

    `needs` names the entry of `STORED` that the requests are about. `beside` has requests for one more connection.
    """

    requests: Callable[[], Iterator[Request]]
    connections: int = 8
    status: int = 200
    needs: str = ""
    beside: Callable[[], Iterator[Request]] | None = None


def put(path: str, body: Any) -> Request:
    return Request("PUT", f"{path}?namespace={NAMESPACE}", json.dumps(body, separators=(",", ":")).encode())


def get(path: str) -> Request:
    return Request("GET", f"{path}{'&' if '?' in path else '?'}namespace={NAMESPACE}")


def same(make: Callable[[], Request], connections: int = 8, *, status: int = 200, needs: str = "") -> Kind:
    def requests() -> Iterator[Request]:
        request = make()
        while True:
            yield request

    return Kind(requests, connections, status, needs)


def varied(make: Callable[[int], Request], *, status: int = 200, needs: str = "") -> Kind:
    """Requests that differ, so that no cache helps."""
    return Kind(lambda: map(make, count()), status=status, needs=needs)


def numbered(make: Callable[[], Request], connections: int = 8) -> Kind:
    """Like `varied` for large requests, which are built once: each has its number in place of `NUMBER`."""

    def requests() -> Iterator[Request]:
        request = make()
        for number in count():
            yield request._replace(body=request.body.replace(NUMBER.encode(), b"%d" % number))

    return Kind(requests, connections)


def filtered(text: str, prefix: str = "") -> Request:
    return get(f"/v1/jobs?prefix={prefix}&filter={quote(text, safe='=')}")


def register(job_id: str, **fields: Any) -> Request:
    return put("/v1/jobs", {"Job": job(job_id, kind="batch", **fields)})


def plan(**fields: Any) -> Request:
    return put("/v1/job/p/plan", {"Job": job("p", **fields), "Diff": True})


def parse(expression: str, path: str = "/v1/jobs/parse") -> Request:
    text = f'job "j" {{\n  meta {{\n    k = {expression}\n  }}\n}}\n'
    return put(path, {"JobHCL": text, "Source": text})


def rule(operand: str, right: str, left: str = "${node.unique.name}") -> dict[str, Any]:
    return {"LTarget": left, "Operand": operand, "RTarget": right}


def groups(number: int) -> list[dict[str, Any]]:
    group = job("")["TaskGroups"][0]
    return [{**group, "Name": f"g{at}"} for at in range(number)]


def with_small_maps(number: int) -> list[dict[str, Any]]:
    """Groups with about 800,000 values together, in maps that are too small to count as large maps."""
    small = {f"k{at}": "" for at in range(48)}
    tasks = [{**groups(1)[0]["Tasks"][0], "Env": small, "Meta": small}]
    return [{**group, "Meta": small, "Tasks": tasks} for group in groups(number)]


def two_tagged_versions() -> Iterator[Request]:
    """The job `g`. Its versions differ only in their last group, and their tags keep them for reverts."""
    *equal, last = groups(5_000)
    for version in range(2):
        yield register("g", TaskGroups=[*equal, {**last, "Meta": {"version": str(version)}}])
        yield put(f"/v1/job/g/versions/v{version}/tag", {"Version": version})


def bomb(path: str, token: Mapping[str, str]) -> Request:
    body = gzip.compress(b" " * ((16 << 20) - 1))
    return Request("PUT", path, body, {"Content-Encoding": "gzip", **token}, is_unfinished=True)


NESTED = "any Datacenters as x { " * 3 + " or ".join(['ID == "no"'] * 11) + " }" * 3
CLASSES = r"\\PL" * 3_000
LOWER = ",>0" * 1_300
AFTER = {"After": [f"listed-{at}" for at in range(LISTED)]}
LOOPS = "length([for a in range(1000) : [for b in range(100) : a * b]])"
STORED: Mapping[str, Callable[[], Iterable[Request]]] = {
    "g": two_tagged_versions,
    "v": lambda: [register("v", TaskGroups=with_small_maps(5_000))],
}
SCALE = varied(lambda n: put("/v1/job/g/scale", {"Count": n + 2, "Target": {"Group": "g0"}}), needs="g")
EVENTS = get("/v1/event/stream?topic=Job:g&index=1")._replace(first_event=True)
KINDS: Mapping[str, Kind] = {
    "filter.nested": same(lambda: filtered(NESTED, "listed-19")),  # the budget is for each job, so 11 jobs suffice
    "filter.long": varied(lambda n: filtered(" or ".join(f"ID=={n}{at}" for at in range(450)))),
    "filter.regexp": varied(lambda n: filtered(rf"ID matches `{n}\pL{{28}}`")),
    "constraint.number": same(lambda: plan(Constraints=[rule("<", "1" * 3_000_000 + "x")])),
    "constraint.version": varied(lambda n: plan(Constraints=[rule("version", f"{n}.{at}{LOWER}") for at in range(25)])),
    "constraint.regexp": varied(lambda n: register("r", Constraints=[rule("regexp", rf"{n}\pL{{65}}")])),
    "constraint.many": same(lambda: plan(Constraints=[rule("!=", f"n{at}") for at in range(20_000)])),
    "affinity": same(lambda: plan(Affinities=[{**rule("=", f"n{at}"), "Weight": 1} for at in range(20_000)])),
    "glob": same(lambda: plan(Datacenters=["*" * 700_000 + "x"])),
    "cron": varied(
        lambda n: register(
            "c", Periodic={"Enabled": True, "Specs": [f"{at % 60} {at // 60} 30 2 {n % 7}#5" for at in range(290)]}
        )
    ),
    "hcl.loops": same(lambda: parse(LOOPS)),
    "hcl.regexp": varied(lambda n: parse(f'regex_replace("a", "{n}(?i)[{CLASSES}]", "")')),
    "hcl.editor": same(lambda: parse("1" + " " * 30_000 + "x", "/v1/ui/parse")),
    "job.empty_tasks": same(lambda: register("e", TaskGroups=[{"Name": "g", "Tasks": [{}] * 5_000}]), status=500),
    "job.small": same(lambda: register("s", TaskGroups=[{"Name": "g", "Tasks": [{}] * 80}]), 64, status=500),
    "job.unknown_keys": same(lambda: register("u", **{f"k{at}": 0 for at in range(900_000)}), status=413),
    "search": same(lambda: put("/v1/search/fuzzy", {"Text": "l" * 4_000_000, "Context": "all"})),
    "bodies.token": same(lambda: bomb("/v1/jobs", {}), 100, status=429),
    "bodies.anonymous": same(lambda: bomb("/v1/var/v", {"X-Nomad-Token": ""}), 100, status=429),
    "denied": same(lambda: Request("DELETE", f"/v1/job/{'x' * 7000}", headers={"X-Nomad-Token": ""}), 64, status=403),
    "blocking": same(lambda: get("/v1/jobs?index=99999999&wait=1s"), 1_100),
    "dependencies": varied(lambda n: register("d", Meta={"n": str(n)}, Orch=AFTER)),
    "job.groups": numbered(lambda: register("h", Meta={"n": NUMBER}, TaskGroups=groups(5_000))),
    "job.meta": numbered(lambda: register("m", Meta={f"k{at}": "" for at in range(99_000)} | {"n": NUMBER})),
    "job.read": same(lambda: get("/v1/job/g?pretty"), needs="g"),
    "job.versions": same(lambda: get("/v1/job/g/versions"), needs="g"),
    "job.allocation": same(lambda: get(f"/v1/allocation/{ALLOC_ID}?pretty"), needs="g"),
    "job.events": same(lambda: EVENTS, needs="g")._replace(beside=SCALE.requests),
    "job.scale": SCALE,
    "job.revert": varied(lambda n: put("/v1/job/g/revert", {"JobID": "g", "JobVersion": n % 2}), needs="g"),
    "job.small_maps": numbered(lambda: register("w", Meta={"n": NUMBER}, TaskGroups=with_small_maps(5_000)), 2),
    "job.small_maps.read": same(lambda: get("/v1/job/v?pretty"), needs="v"),
    "metrics": same(lambda: Request("GET", "/v1/metrics?format=prometheus")),
}  # fmt: skip
