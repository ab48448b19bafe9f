"""Reads and operations on a durable server with ACLs and many fake nodes, and a cluster of three hosts.

Nomad's fake nodes do not report, so its allocations stay pending, and their records are smaller than orch's.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from itertools import takewhile
from typing import Any, Final

import psutil

from benchmarks.clusters import CLIENTS, ORCH, orch_up, poll, started
from benchmarks.nomad_peer import HOST, NomadNodes, Ports, server_command
from benchmarks.streams import MB, System
from benchmarks.sweep.bench import (
    DRIVERS,
    Bench,
    allocs,
    beside,
    put_variable,
    repeated,
    shell_job,
    submit,
    with_nodes,
)
from benchmarks.sweep.data import write_files
from benchmarks.sweep.rows import REMOTE, Elapsed, Row
from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port

POLICIES: Final = 30
HOSTS: Final = 3
EVENTS: Final = 50
EVENT_SECONDS: Final = 60
LISTS: Final = (
    "node status", "node status -verbose", "node status -allocs", "job status", "job status -json", "job status wide",
    "job allocs -json wide", "eval list", "alloc status -short {alloc}", "operator snapshot save {snapshot}",
)  # fmt: skip
READS: Final[dict[str, tuple[str, dict[str, str]]]] = {
    "allocations": ("allocations", {}),
    "allocations, filter": ("allocations", {"filter": 'JobID == "none"'}),
    "allocations, regexp": ("allocations", {"filter": 'Name matches "^none" or TaskGroup == "none"'}),
    "jobs, filter": ("jobs", {"filter": 'Name contains "none"'}),
    "metrics": ("metrics", {}),
}
SEARCHES: Final = {"prefix": ("search", {"Prefix": "don"}), "fuzzy": ("search/fuzzy", {"Text": "none"})}
RAFT_ON_RAY: Final = "each message of Raft, and each forwarded write, is a Ray call with TLS; Nomad has no TLS"
TASK_STATES: Final = "orch's fake nodes report task states and events, which the list has; Nomad's report none"
SUBMISSIONS: Final = "with one reader, the durable submissions alone take 90% of the time"
INSTANT: Final = {"Driver": "mock_driver", "Config": {"run_for": "1ms"}}


def _ports() -> Ports:
    return Ports(free_port(), free_port(), free_port())


def _nomad_server(stack: ExitStack, command: list[str], ports: Ports, token: str = "") -> System:
    return System("nomad", "nomad", Client(f"http://{HOST}:{ports.http}", token), stack.enter_context(started(command)))


def _nomad_nodes(stack: ExitStack, port: int, count: int) -> None:
    """Keep fake nodes alive on a thread, until the end of `stack`."""
    stop = threading.Event()

    async def run() -> None:
        nodes = asyncio.create_task(NomadNodes(port, count).run())
        await asyncio.to_thread(stop.wait)
        nodes.cancel()
        with suppress(asyncio.CancelledError):
            await nodes

    stack.enter_context(ThreadPoolExecutor(1)).submit(asyncio.run, run())
    stack.callback(stop.set)


def fleet(bench: Bench) -> Iterator[Row]:
    """A service with many allocations, and a fifth as many batch jobs."""
    nodes, count, directory, ports = bench.size(20, 1000), bench.size(50, 5000), bench.directory(), _ports()
    size = f"{nodes:,} nodes, {count + count // 5:,} allocations"
    start_orch = partial(bench.orch, f"-data-dir={directory}/orch", f"-fake-nodes={nodes}", port=free_port())
    nomad_command = server_command("nomad", directory, ports, [ports], acl={"enabled": True})
    with ExitStack() as servers, ExitStack() as fake_nodes:
        nomad = _nomad_server(servers, nomad_command, ports)
        both = ours, _ = start_orch(stack=servers), nomad
        bootstrap: Any = poll(partial(nomad.client.put, "/v1/acl/bootstrap", {}), "Nomad's first token")
        nomad.client.token = token = bootstrap.data["SecretID"]
        _nomad_nodes(fake_nodes, ports.rpc, nodes)
        bench.sh(ours, "orch node eligibility -disable -self")
        for system in both:
            _fill(with_nodes(system, nodes), count)
        allocs(ours, "wide", "running", count)
        yield from _reads(bench, both, size, count)
        for readers in bench.sizes(1, 50):
            publish = partial(_publish, readers)
            yield beside(both, f"{EVENTS} jobs to event streams", f"{readers} at once", publish, extra_work=SUBMISSIONS)
        fake_nodes.close()

        def snapshot(verb: str, system: System) -> None:
            bench.sh(system, f"$CLI operator snapshot {verb} {directory}/{system.name}.snap")

        for system in both:
            snapshot("save", system)
        yield beside(both, "operator snapshot restore", size, partial(snapshot, "restore"), is_single=True)

    def restart(old: System) -> Elapsed:
        with ExitStack() as stack:
            began = time.perf_counter()
            new = start_orch(stack=stack) if old is ours else _nomad_server(stack, nomad_command, ports, token)
            _await_write(new)
            return Elapsed(time.perf_counter() - began)

    yield beside(both, "a restart, until a write", size, restart, is_single=True, extra_work="orch also starts Ray")


def _fill(system: System, count: int) -> None:
    documents = [shell_job(f"done-{number}", kind="batch", task=INSTANT) for number in range(count // 5)]
    with ThreadPoolExecutor(CLIENTS // 2) as pool:
        responses = list(pool.map(partial(submit, system), [shell_job("wide", count=count), *documents]))
    for response in (responses[0], responses[-1]):
        poll(partial(_is_complete, system, response["EvalID"]), "the placements", interval=0.3)


def _is_complete(system: System, evaluation: str) -> bool:
    return bool(system.client.get(f"/v1/evaluation/{evaluation}").data["Status"] == "complete")


def _await_write(system: System) -> None:
    def write() -> bool:
        put_variable(system, "ready")
        return True

    poll(write, f"the first write to {system.name}")


def _reads(bench: Bench, both: tuple[System, System], size: str, count: int) -> Iterator[Row]:
    prefixes = {system.name: system.client.get("/v1/job/done-0/allocations").data[0]["ID"][:8] for system in both}
    members, directory, requests = {system.name: _member(system) for system in both}, bench.directory(), 50

    def run(command: str, system: System) -> None:
        bench.sh(system, command.format(alloc=prefixes[system.name], snapshot=f"{directory}/{time.time_ns()}"))

    def get(path: str, parameters: dict[str, str], system: System) -> None:
        assert sum(map(len, system.client.read(f"/v1/{path}", **parameters)))

    def put(path: str, body: object, system: System) -> None:
        system.client.put(f"/v1/{path}", body)

    def as_member(system: System) -> None:
        repeated(requests, partial(members[system.name].get, "/v1/job/wide"))

    for words in LISTS:
        name = words.format(alloc="PREFIX", snapshot="FILE")
        yield beside(both, name, size, partial(run, f"$CLI {words} >/dev/null"))
    complete = partial(run, 'COMP_LINE="$CLI alloc status {alloc:.4}" $CLI | grep .')
    yield beside(both, "complete an allocation", size, complete)
    for words in ("ls", "ls 'done-*7'"):
        ours, theirs = partial(run, f"orch {words}", both[0]), partial(run, "$CLI job status", both[1])
        yield Row(f"orch {words}", size, ours, "Nomad job status", theirs)
    for name, (path, parameters) in READS.items():
        extra = TASK_STATES if name == "allocations" else ""
        yield beside(both, f"HTTP {name}", size, partial(get, path, parameters), warms_up=True, extra_work=extra)
    for name, (path, body) in SEARCHES.items():
        yield beside(both, f"HTTP {name} search", size, partial(put, path, body | {"Context": "all"}), warms_up=True)
    change = {"Job": shell_job("wide", "sleep 1", count=count), "Diff": True}
    yield beside(both, "HTTP plan of one change", size, partial(put, "job/wide/plan", change))
    yield beside(both, f"HTTP job, with a token of {POLICIES} policies", size, as_member, per=requests)


def _member(system: System) -> Client:
    """A client whose token has many policies, of which one is for the default namespace."""
    names = ["default", *(f"team{number}" for number in range(1, POLICIES))]
    for name in names:
        rules = f'namespace "{name}*" {{\n  policy = "read"\n}}'
        system.client.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules})
    token = system.client.put("/v1/acl/token", {"Type": "client", "Policies": names}).data
    return Client(system.client.address, token["SecretID"])


def _publish(readers: int, system: System) -> Elapsed:
    """From the first submission until every reader has the event of the last."""
    job_ids = [f"event-{time.time_ns()}-{number}" for number in range(EVENTS + 1)]
    index = submit(system, shell_job(job_ids[0], count=0))["JobModifyIndex"]
    connected, is_over = threading.Barrier(readers + 1, timeout=EVENT_SECONDS), threading.Event()

    def read() -> None:
        parts, seen, last = system.client.read("/v1/event/stream", topic="Job", index=index), b"", job_ids[-1].encode()
        next(parts)
        connected.wait()
        wanted = takewhile(lambda _: not is_over.is_set(), parts)  # an idle stream still has heartbeats
        assert any(last in (seen := seen[-len(last) :] + part) for part in wanted), "the stream has ended"

    with ThreadPoolExecutor(readers) as pool, ExitStack() as stack:
        stack.callback(is_over.set)  # after a failure or an interrupt, the pool must not wait for its readers
        reading = [pool.submit(read) for _ in range(readers)]
        connected.wait()
        began = time.perf_counter()
        for job_id in job_ids[1:]:
            submit(system, shell_job(job_id, count=0))
        for one in reading:
            one.result(EVENT_SECONDS)
        return Elapsed(time.perf_counter() - began)


def hosts(bench: Bench) -> Iterator[Row]:
    """Three hosts on this machine's loopback, each with a raylet, a server and a node."""
    up = orch_up(f"-option=driver.allowlist={DRIVERS}", servers=HOSTS)
    servers = [
        System("orch", ORCH, Client(f"http://{HOST}:{port}"), psutil.Process())
        for port in bench.stack.enter_context(up)
    ]
    system, gang = with_nodes(servers[0], HOSTS), f"orch run -nodes {HOSTS}"
    yield from _replicated_writes(bench, servers)  # first, because the servers go on copying the other rows' data
    single = bench.command(system, "orch run true")
    yield Row("a gang", f"{HOSTS} hosts", bench.command(system, f"{gang} true"), "orch run", single, warms_up=True)
    source, copies = bench.directory(), bench.directory()

    def renew(mb: int) -> None:
        write_files(source, 1, mb * MB)
        bench.sh(system, f"rm -rf {copies}/*; orch data put sample {source}")

    for mb in bench.sizes(2, 200):
        ours = bench.command(system, f"{gang} -input sample:in ls in")
        theirs = bench.command(None, f"seq {HOSTS} | xargs -P{HOSTS} -n1 rclone copy {source}", copies)
        size, put = f"{mb} MB, {HOSTS} hosts", partial(renew, mb)
        yield Row(
            "a gang's new input", size, ours, "rclone copy", theirs, before=put, needs=("rclone",), extra_work=REMOTE
        )


def _replicated_writes(bench: Bench, servers: list[System]) -> Iterator[Row]:
    """Each of the three servers gets a third of the writes, so two thirds are forwarded to the leader."""
    rounds, group, directory = bench.size(3, 50), [_ports() for _ in range(HOSTS)], bench.directory()
    peers: list[System] = []

    def start_nomad() -> None:
        for ports in group[len(peers) :]:
            peers.append(_nomad_server(bench.stack, server_command("nomad", directory, ports, group), ports))
        for peer in peers:
            _await_write(peer)

    def write(action: Any, systems: list[System]) -> None:
        for system in systems * rounds:
            action(system)

    for name, action in {
        "HTTP var put": partial(put_variable, path="replicated"),
        "HTTP job register": lambda system: submit(system, shell_job(f"empty-{time.time_ns()}", count=0)),
    }.items():
        sides = partial(write, action, servers), "Nomad", partial(write, action, peers)
        row = Row(name, f"{HOSTS} servers", *sides, per=HOSTS * rounds, before=start_nomad, warms_up=True)
        yield row._replace(needs=("nomad",), extra_work=RAFT_ON_RAY)
