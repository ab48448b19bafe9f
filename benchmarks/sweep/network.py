"""Bytes and requests between a user and a task: the rows of `benchmarks.streams`, followed logs, and endpoints."""

from __future__ import annotations

import asyncio
import os
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from functools import partial
from itertools import islice
from typing import Final

import aiohttp

import orch
from benchmarks import streams
from benchmarks.clusters import poll, started
from benchmarks.streams import MB, System
from benchmarks.sweep.bench import Bench, allocs, beside, shell_job, submit
from benchmarks.sweep.rows import Action, Elapsed, Row
from benchmarks.sweep.tasks import CLOCK
from tests.support.ports import free_port

RELAYED: Final = "the bytes pass through the CLI, a server and the node"
PROXIED: Final = "the ingress checks a token, and relays to the replica"
EXTRA_WORK: Final = {
    "run.stdin": "a run starts, its input is stored for retries as by a put, and the node then fetches that input",
    "forward.connection": (
        "each connection takes a WebSocket, a Ray call, a check of the listener's owner and a key exchange; the server "
        "and the node each use 40% of the CPU time"
    ),
}
"""By the row of `benchmarks.streams`."""
STREAMS: Final = (
    ("exec.stdin", "alloc exec, stdin", "nomad", "exec.stdin"),
    ("exec.stdout", "alloc exec, stdout", "nomad", "exec.stdout"),
    ("fs", "alloc fs", "nomad", "fs"),
    ("alloc_logs", "alloc logs", "nomad", "alloc_logs"),
    ("logs", "orch logs", "nomad", "alloc_logs"),
    ("job_logs", "job logs", "nomad", "alloc_logs"),
    ("run.stdin", "run, piped stdin", "orch", "data_put"),
    ("run.stdout", "run, piped stdout", "orch", "data_put"),
    ("exec.stdin", "alloc exec, stdin", "orch", "data_put"),
    ("exec.stdout", "alloc exec, stdout", "orch", "data_put"),
    ("fs", "alloc fs", "orch", "data_put"),
    ("forward.down", "port-forward, download", "orch", "data_put"),
    ("forward.up", "port-forward, upload", "orch", "data_put"),
    ("forward.down", "port-forward, download", "orch", "direct.down"),
    ("forward.up", "port-forward, upload", "orch", "direct.up"),
    ("forward.request", "port-forward, request", "orch", "direct.request"),
    ("forward.connection", "port-forward, new connection", "orch", "direct.connection"),
)
"""A row of `benchmarks.streams`, its name in the table, and the system and the row of its peer."""


def bulk(bench: Bench) -> Iterator[Row]:
    """Exec, files, logs, pipes and forwarded ports."""
    has_nomad = shutil.which("nomad") is not None
    systems = bench.orch_and_nomad() if has_nomad else (bench.orch(),)
    mb, lines, directory = bench.size(2, 200), bench.size(5000, 500_000), bench.directory()
    rig = streams.set_up(bench.stack, directory, systems, mb, lines)
    actions = {
        (row.system.name, row.name): (bench.command(row.system, row.command, prints=row.expected), row.count)
        for _, row in rig.rows
    }
    for key, name, system, peer_key in STREAMS:
        (ours, per), (theirs, _) = actions["orch", key], actions.get((system, peer_key), actions["orch", key])
        size = f"{lines:,} lines" if "logs" in key else "" if per > 1 else f"{mb} MB"
        if system == "nomad":
            yield Row(name, size, ours, "Nomad", theirs, needs=("nomad",))
        elif peer_key == "data_put":
            renew = partial(streams.renew_files, directory, mb)
            yield Row(name, size, ours, "orch data put", theirs, before=renew, extra_work=EXTRA_WORK.get(key, ""))
        else:
            yield Row(name, size, ours, "direct", theirs, per=per, extra_work=EXTRA_WORK.get(key, RELAYED))
    forward, direct = (f"http://127.0.0.1:{rig.ports[way]}" for way in ("forward", "direct"))
    yield from _websocket_rows(bench, "port-forward", forward, {}, direct, RELAYED)


def logs(bench: Bench) -> Iterator[Row]:
    """Logs through the other interfaces, and how soon a followed log shows a line."""
    both = ours, nomad = bench.orch_and_nomad()
    lines, script = bench.size(5000, 500_000), "yes {} | head -n {}; exec sleep 3600"
    keeps_all = {"task": {"LogConfig": {"MaxFiles": 10, "MaxFileSizeMB": 10}}, "group": {"EphemeralDisk": {}}}
    for system in both:
        submit(system, shell_job("long", script.format("x" * 79, lines), **keeps_all))
    long = {system.name: allocs(system, "long")[0] for system in both}

    def over_http(system: System) -> bool:
        parts = system.client.read(f"/v1/client/fs/logs/{long[system.name]}", task="main", type="stdout", plain=True)
        return sum(map(len, parts)) == 80 * lines

    def in_python() -> None:
        assert sum(1 for _ in orch.job("long").logs()) == lines

    def tail(system: System) -> None:
        bench.sh(system, f"$CLI alloc logs -tail -n 10 {long[system.name]}")

    for system in both:
        poll(partial(over_http, system), "the whole log", interval=0.5)
    orch.connect(ours.client.address)
    size, theirs = f"{lines:,} lines", bench.command(nomad, f"$CLI alloc logs {long['nomad']} | wc -l", prints=lines)
    yield beside(both, "HTTP logs", size, over_http)
    yield beside(both, "alloc logs -tail", size, tail)
    yield Row("job.logs() in Python", size, in_python, "Nomad alloc logs", theirs)
    for system in both:
        submit(system, shell_job("ticks", f"while {CLOCK}; do sleep 0.05; done"))
    yield beside(both, "alloc logs -f, a line's delay", "", _line_delay)


def _line_delay(system: System) -> Elapsed:
    """The median for lines that are written while the command follows."""
    words = [system.program, "alloc", "logs", "-f", allocs(system, "ticks")[0]]
    with subprocess.Popen(words, env=streams.environment_of(system), stdout=subprocess.PIPE) as follower:
        try:
            assert follower.stdout is not None and follower.stdout.readline(), "the command printed nothing"
            caught_up = time.time() + 0.5
            written = (int(line.split()[-1]) / 1e3 for line in follower.stdout)
            return Elapsed(statistics.median(islice((time.time() - at for at in written if at > caught_up), 20)))
        finally:
            follower.terminate()


def endpoints(bench: Bench) -> Iterator[Row]:
    """The peer is the same program on this host, without orch."""
    system, project, mb = bench.orch(), bench.directory(), bench.size(2, 200)
    (project / "server.py").write_text(streams.SERVER)
    (data := bench.directory() / "data").write_bytes(os.urandom(mb * MB))

    def serve(name: str, flags: str = "") -> tuple[str, dict[str, str]]:
        program = f"truncate -s {mb * MB} data; exec python server.py data $PORT"
        url = bench.sh(system, f"orch serve -name {name} -memory 500MiB {flags} sh -c '{program}'", project).split()[-1]
        return url.rstrip("/"), {"Authorization": f"Bearer {bench.sh(system, f'orch endpoint token {name}')}"}

    def start_directly(stack: ExitStack) -> str:
        port = free_port()
        stack.enter_context(started([sys.executable, str(project / "server.py"), str(data), str(port)]))
        streams.await_port(port, interval=0.02)
        return f"http://127.0.0.1:{port}"

    def curl(words: str, url: str, headers: Mapping[str, str], prints: object) -> Action:
        flags = "".join(f" -H '{name}: {value}'" for name, value in headers.items())
        return bench.command(None, f"curl -sf{flags} {words.format(url)}", prints=prints)

    (url, headers), direct, count = serve("echo"), start_directly(bench.stack), bench.size(20, streams.REQUESTS)
    for name, size, words, prints, per in (
        ("download", f"{mb} MB", "{}/down | wc -c", mb * MB, 1),
        ("upload", f"{mb} MB", f"-H Expect: -T {data} {{}}/up", mb * MB, 1),
        ("request", "", f"'{{}}/?[1-{count}]' | wc -c", count, count),
        ("new connection", "", f"-H 'Connection: close' '{{}}/?[1-{count}]' | wc -c", count, count),
    ):
        ours, theirs = curl(words, url, headers, prints), curl(words, direct, {}, prints)
        yield Row(f"endpoint, {name}", size, ours, "direct", theirs, per=per, extra_work=PROXIED)
    yield from _websocket_rows(bench, "endpoint", url, headers, direct, PROXIED)

    def is_asleep() -> bool:
        return all(one["ClientStatus"] == "complete" for one in system.client.get("/v1/job/idle/allocations").data)

    def start_and_stop() -> Elapsed:
        with ExitStack() as stack:
            began = time.perf_counter()
            start_directly(stack)
            return Elapsed(time.perf_counter() - began)

    wake = curl("{}/", *serve("idle", "-replicas 0..1 -idle-timeout 2s"), "x")
    sleep = partial(poll, is_asleep, "the idle endpoint's stop", interval=0.3)
    yield Row("wake an endpoint", "", wake, "start the program", start_and_stop, before=sleep)


def _websocket_rows(
    bench: Bench, way: str, url: str, headers: Mapping[str, str], direct: str, extra_work: str
) -> Iterator[Row]:
    count = bench.size(10, 100)

    async def exchange(base: str, sent: Mapping[str, str], size: int) -> Elapsed:
        async with aiohttp.ClientSession(headers=sent) as session, session.ws_connect(f"{base}/echo") as socket:
            message, began = os.urandom(size), time.perf_counter()
            for _ in range(count):
                await socket.send_bytes(message)
                assert await socket.receive_bytes() == message
            return Elapsed(time.perf_counter() - began)

    def action(base: str, sent: Mapping[str, str], size: int) -> Action:
        return lambda: asyncio.run(exchange(base, sent, size))

    for size in bench.sizes(100, MB):
        ours, theirs = action(url, headers, size), action(direct, {}, size)
        yield Row(f"{way}, WebSocket round trip", f"{size:,} B", ours, "direct", theirs, count, extra_work=extra_work)
