"""Bulk bytes between a task and a user's commands, on `orch dev`, in turns with a peer.

- `bytes`: data through a run's stdin and stdout, `alloc exec`, `alloc fs` and a forwarded port. The peer is
  `orch data put` of as many new bytes.
- `requests`: HTTP requests through a forwarded port, on one connection and on a new connection each. The peer is the
  same request to the task's own port.
- `logs`: `orch logs` and `orch job logs` of lines of 80 bytes.

`--nomad PROGRAM` adds `nomad agent -dev` as a peer for exec, files and logs. Each figure is the median of the runs.
`cpu` is the time of the commands and of the cluster's processes that are still running; for Nomad, of its agent.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

import psutil

from benchmarks.clusters import ORCH, orch_dev, poll, started
from benchmarks.nomad_peer import Ports, dev_command
from benchmarks.support import add_only, argument_parser, job, report
from orch.sdk.client.sync_client import Client
from tests.support.ports import free_port

MB: Final = 1_000_000
REQUESTS: Final = 200
SERVER: Final = """
import os, sys
from aiohttp import web

async def up(request):
    return web.Response(text=str(sum([len(part) async for part in request.content.iter_any()])))

async def down(request):
    return web.FileResponse(sys.argv[1])

async def echo(request):
    socket = web.WebSocketResponse()
    await socket.prepare(request)
    async for message in socket:
        await socket.send_bytes(message.data)
    return socket

async def small(request):
    return web.Response(text="x")

app = web.Application()
app.add_routes([web.put("/up", up), web.get("/down", down), web.get("/echo", echo), web.get("/", small)])
web.run_app(app, host="127.0.0.1", port=int(sys.argv[2]), print=None)
"""


class System(NamedTuple):
    """A running orch or Nomad: its command, its API and its first process."""

    name: str
    program: str
    client: Client
    process: psutil.Process


class Row(NamedTuple):
    """A shell command that must print `expected`. Its times are divided by `count`."""

    name: str
    system: System
    command: str
    expected: object
    count: int = 1


def cpu_seconds(system: System, helpers: list[psutil.Process]) -> float:
    """Of the system, the helpers, and the commands that have exited."""
    seconds = os.times().children_user + os.times().children_system
    for process in (system.process, *system.process.children(recursive=True), *helpers):
        with suppress(psutil.Error):
            seconds += sum(process.cpu_times()[:2])
    return seconds


def environment_of(system: System) -> dict[str, str]:
    address, token = system.client.origin, {"NOMAD_TOKEN": system.client.token} if system.client.token else {}
    return {**os.environ, "ORCH_ADDR": address, "NOMAD_ADDR": address, **token}


def start_task(system: System, directory: Path, lines: int, port: int) -> str:
    """Run the job `app`, which logs the lines and then serves HTTP. Returns its allocation."""
    script = f"cp {directory}/data ../alloc/file; yes {'x' * 79} | head -n {lines}; "
    script += f"exec {sys.executable} {directory}/server.py {directory}/data {port}"
    document = job("app")
    group = document["TaskGroups"][0]
    group["Networks"] = [{"ReservedPorts": [{"Label": "http", "Value": port}]}]
    group["Tasks"][0] |= {"Config": {"command": "/bin/sh", "args": ["-c", script]}, "Resources": {"MemoryMB": 1000}}
    poll(lambda: system.client.put("/v1/jobs", {"Job": document}), "the API")
    await_port(port)
    return str(system.client.get("/v1/job/app/allocations").data[0]["ID"])


def await_port(port: int, interval: float = 0.3) -> None:
    probe = ["curl", "-sfo", os.devnull, f"http://127.0.0.1:{port}/"]
    poll(lambda: not subprocess.run(probe, check=False).returncode, f"port {port}", interval=interval)


def task_rows(system: System, alloc: str, data: Path, lines: int) -> Iterator[tuple[str, Row]]:
    """What both systems have, with the name for `--only`."""
    program, size = system.program, data.stat().st_size
    yield "bytes", Row("exec.stdin", system, f"cat {data} | {program} alloc exec {alloc} wc -c", size)
    yield "bytes", Row("exec.stdout", system, f"{program} alloc exec {alloc} cat {data} | wc -c", size)
    yield "bytes", Row("fs", system, f"{program} alloc fs {alloc} alloc/file | wc -c", size)
    yield "logs", Row("alloc_logs", system, f"{program} alloc logs {alloc} | wc -l", lines)


def orch_rows(system: System, data: Path, lines: int, ports: dict[str, int]) -> Iterator[tuple[str, Row]]:
    """As `task_rows`, for what only orch has."""
    size = data.stat().st_size
    new = data.with_name("new")
    yield "bytes", Row("data_put", system, f"{ORCH} data put sample {new} >/dev/null", "")
    yield "bytes", Row("run.stdin", system, f"cat {new}.piped | {ORCH} run wc -c", size)
    yield "bytes", Row("run.stdout", system, f"{ORCH} run head -c {size} /dev/zero | wc -c", size)
    yield "logs", Row("logs", system, f"{ORCH} logs -stdout app | wc -l", lines)
    yield "logs", Row("job_logs", system, f"{ORCH} job logs -stdout app | wc -l", lines)
    for way, port in ports.items():
        url = f"http://127.0.0.1:{port}"
        yield "bytes", Row(f"{way}.down", system, f"curl -sf {url}/down | wc -c", size)
        yield "bytes", Row(f"{way}.up", system, f"curl -sf -H Expect: -T {data} {url}/up", size)
        for name, flag in (("request", ""), ("connection", "-H 'Connection: close'")):
            command = f"curl -sf {flag} '{url}/?[1-{REQUESTS}]' | wc -c"
            yield "requests", Row(f"{way}.{name}", system, command, REQUESTS, REQUESTS)


def time_row(row: Row, project: Path, helpers: list[psutil.Process]) -> tuple[float, float]:
    """The wall time and the CPU time."""
    cpu, began = cpu_seconds(row.system, helpers), time.perf_counter()
    done = subprocess.run(
        ["bash", "-o", "pipefail", "-c", row.command],
        cwd=project, env=environment_of(row.system), stdin=subprocess.DEVNULL,
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    wall = time.perf_counter() - began
    assert (done.returncode, done.stdout.strip()) == (0, str(row.expected)), (row.command, done.stdout, done.stderr)
    return wall / row.count, (cpu_seconds(row.system, helpers) - cpu) / row.count


@contextmanager
def nomad_dev(program: str, directory: Path) -> Iterator[System]:
    ports = Ports(free_port(), free_port(), free_port())
    with started(dev_command(program, directory, ports, free_port())) as process:
        yield System("nomad", program, Client(f"http://127.0.0.1:{ports.http}"), process)


class Rig(NamedTuple):
    """The rows, each with its name for `--only`; the ports of orch's task; and the process that forwards one."""

    rows: list[tuple[str, Row]]
    ports: dict[str, int]
    forwarder: psutil.Process


def set_up(stack: ExitStack, directory: Path, systems: Sequence[System], mb: int, lines: int) -> Rig:
    """Start the task on each system, of which orch is the first."""
    (data := directory / "data").write_bytes(os.urandom(mb * MB))
    (directory / "server.py").write_text(SERVER)
    orch, *peers = systems
    ports = {"forward": free_port(), "direct": free_port()}
    alloc = start_task(orch, directory, lines, ports["direct"])
    command = [ORCH, "alloc", "port-forward", alloc, f"{ports['forward']}:http"]
    forwarder = stack.enter_context(started(command, "Forwarding", environment_of(orch)))
    await_port(ports["forward"])
    rows = [*orch_rows(orch, data, lines, ports), *task_rows(orch, alloc, data, lines)]
    for peer in peers:
        rows += task_rows(peer, start_task(peer, directory, lines, free_port()), data, lines)
    return Rig(rows, ports, forwarder)


def renew_files(directory: Path, mb: int) -> None:
    """New bytes for the rows that store them, because the store sends no chunk twice."""
    for name in ("new", "new.piped"):
        (directory / name).write_bytes(os.urandom(mb * MB))


def main() -> None:
    """Print each row."""
    parser = argument_parser(__doc__, mb=200, lines=500_000, runs=3)
    parser.add_argument("--nomad", default="", help="the path of Nomad's program")
    add_only(parser, ("bytes", "requests", "logs"))
    options = parser.parse_args()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="orch-benchmark-")))
        (project := directory / "project").mkdir()
        dev = stack.enter_context(orch_dev())
        systems = [System("orch", ORCH, dev.client, dev.process)]
        if options.nomad:
            systems.append(stack.enter_context(nomad_dev(options.nomad, directory)))
        rows, _, forwarder = set_up(stack, directory, systems, options.mb, options.lines)
        times = defaultdict(list)
        for _ in range(options.runs):
            renew_files(directory, options.mb)
            for row in (row for group, row in rows if group in options.only):
                times[row.name, row.system.name].append(time_row(row, project, [forwarder]))
        for (name, system), samples in sorted(times.items()):
            wall, cpu = (statistics.median(column) * 1e3 for column in zip(*samples, strict=True))
            report(f"streams.{name}", wall, "ms", system=system, cpu=round(cpu, 2), mb=options.mb, lines=options.lines)


if __name__ == "__main__":
    main()
