"""`overview` and `top`: the whole cluster at a glance."""

from __future__ import annotations

import math
import os
import re
import shutil
import textwrap
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from typing import Final, NamedTuple, TypedDict

from orch.cli.command import JSON, Call, command, option
from orch.cli.commands.queue import HEAD as QUEUE_HEAD
from orch.cli.commands.queue import queue_row
from orch.cli.display.capacity import ACCELERATORS, NodeLoad, capacity_lines, node_loads, share, with_hidden_allocations
from orch.cli.display.devices import HEAD, device_rows
from orch.cli.display.keys import QuitKey
from orch.cli.display.problems import cluster_problems
from orch.cli.display.render import age, short, table, wrapped
from orch.cli.display.terminal import control
from orch.cli.failure import Failure
from orch.model import responses
from orch.model.errors import OrchError
from orch.sdk.client import api

MOST_NODES: Final = 10
LABEL_WIDTH: Final = 13
QUEUES: Final = {
    "nomad.broker.total_ready": "waiting",
    "nomad.broker.total_unacked": "at work",
    "nomad.blocked_evals.total_blocked": "blocked",
    "nomad.plan.queue_depth": "plans",
}
"""Labels of the queue metrics: ready, dequeued and blocked evaluations, and queued plans."""


_LABELS: Final = {"at work": "in progress", "plans": "queued plans"}


class _Failure(TypedDict):
    """A recent failure in `overview -json`."""

    ID: str
    Name: str
    Node: str
    Time: int
    Why: str


class _Overview(TypedDict):
    """The output of `overview -json`."""

    Address: str
    Servers: list[str]
    Leader: str
    Troubles: list[str]
    Queues: dict[str, int]
    Nodes: dict[str, int]
    Ineligible: int
    Jobs: dict[str, int]
    Allocations: dict[str, int]
    LastMinute: dict[str, int]
    Writes: int
    GPUNodes: dict[str, str]
    Failures: list[_Failure]
    Busiest: list[tuple[str, int]]
    IdleJobs: int
    Queued: int


class _Activity(TypedDict):
    """The part of the overview that is about jobs and allocations."""

    Jobs: dict[str, int]
    Allocations: dict[str, int]
    LastMinute: dict[str, int]
    Failures: list[_Failure]
    Busiest: list[tuple[str, int]]
    IdleJobs: list[tuple[str, str]]
    Queued: int


def _fetch(call: Call) -> tuple[_Overview, list[NodeLoad]]:
    """Query the cluster once. The loads lack the allocations, which `with_hidden_allocations` adds."""
    with call.trying("Error: cannot get the cluster"):
        activity: _Activity = call.client.get("/v1/ui/activity", namespace="*").data
        nodes = call.send(api.get_nodes(resources=True))
        measured: Mapping[str, float] = call.client.get("/v1/ui/gauges").data
    gauges = {name.removeprefix("nomad."): int(value) for name, value in measured.items()}
    loads = node_loads(nodes)
    seen: _Overview = {
        "Address": call.client.address,
        "Servers": call.optional(api.get_status_peers()) or [],
        "Leader": call.optional(api.get_status_leader()) or "",
        "Troubles": cluster_problems(call),
        "Queues": {word: gauges.get(name, 0) for name, word in QUEUES.items()},
        "Nodes": dict(Counter(one["Status"] for one in nodes)),
        "Ineligible": sum(one["SchedulingEligibility"] != "eligible" for one in nodes),
        "Jobs": activity["Jobs"],
        "Allocations": activity["Allocations"],
        "LastMinute": activity["LastMinute"],
        "Writes": gauges.get("raft.appliedIndex", 0),
        "GPUNodes": {one.id: one.name for one in loads if one.capacity.gpus},
        "Failures": activity["Failures"],
        "Busiest": activity["Busiest"],
        "IdleJobs": len(activity["IdleJobs"]),
        "Queued": activity["Queued"],
    }
    return seen, loads


def _counts(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{number} {status}" for status, number in sorted(counts.items())) or "none"


def _summary(call: Call, seen: _Overview) -> list[str]:
    servers = f"{len(seen['Servers'])}, leader {seen['Leader']}" if seen["Leader"] else "no leader"
    nodes = _counts(seen["Nodes"]) + (f" ({seen['Ineligible']} ineligible)" if seen["Ineligible"] else "")
    jobs = _counts(seen["Jobs"]) + (f" ({seen['IdleJobs']} idle)" if seen["IdleJobs"] else "")
    queues = ", ".join(f"{number} {_LABELS.get(word, word)}" for word, number in seen["Queues"].items())
    return [
        f"{call.bold('Servers')}      {servers}",
        *(f"             {call.colour(one, '31')}" for one in seen["Troubles"]),
        f"{call.bold('Nodes')}        {nodes}",
        f"{call.bold('Jobs')}         {jobs}",
        f"{call.bold('Allocations')}  {_counts(seen['Allocations'])}",
        f"{call.bold('Last minute')}  {_counts(seen['LastMinute'])}",
        f"{call.bold('Evaluations')}  {queues}",
    ]


def _failure_table(seen: _Overview) -> _Section:
    rows = [
        (short(one["ID"]), one["Name"], one["Node"], age(one["Time"]), " ".join(one["Why"].split()))
        for one in seen["Failures"]
    ]
    return _Section("Failures of the last 10 minutes", ("ID", "Allocation", "Node", "When", "Why"), rows, len(rows))


@command("[options]", JSON)
def overview(call: Call) -> None:
    """Summarize servers, nodes, jobs and recent failures.

    Recent failures include failed and lost allocations, and tasks that are in a crash loop.
    """
    seen, _ = _fetch(call)
    if call.prints_data(seen):
        return
    call.say("\n".join(_summary(call, seen)))
    if (failures := _failure_table(seen)).rows:
        call.say(f"\n{call.colour(failures.title, '1;31')}\n{table((failures.head, *failures.rows))}")


@command(
    "[options]",
    option("interval", "Seconds between two refreshes.", "2", "seconds"),
    option("n", "Exit after this many refreshes. Default: run until interrupted.", 0, "n"),
)
def top(call: Call) -> None:
    """Show a live summary of the cluster.

    Adds to the output of `overview` the allocated CPU, memory and GPUs, the job queue, the fullest nodes with their
    actual usage, and each GPU with its holder. Allocations that the token may not read count only towards the
    allocated resources. On a terminal the tables show the rows that fit, q quits, and a cluster that stops responding
    is retried.
    """
    try:
        interval = max(float(call.text("interval")), 0.1)
        if not math.isfinite(interval):
            raise ValueError(interval)
    except ValueError:
        raise Failure(f'-interval takes seconds, not "{call.text("interval")}"') from None
    before: tuple[int, float] | None = None
    quit_key = QuitKey() if call.is_terminal and not call.number("n") and os.isatty(0) else None
    for refresh in count(1):
        head = f"{call.client.address}  {time.strftime('%H:%M:%S')}"
        try:
            seen, loads = _fetch(call)
            loads = with_hidden_allocations(call, loads)
            rate = "" if before is None else _write_rate(seen["Writes"] - before[0], time.monotonic() - before[1])
            before = seen["Writes"], time.monotonic()
            lines = _screen(call, [head, "", *_summary(call, seen), *capacity_lines(call, loads)], seen, loads, rate)
        except Failure as error:
            if before is None or not call.is_terminal:
                raise
            lines = [head, "", *textwrap.wrap(f"{error} Retrying.", shutil.get_terminal_size().columns)]
        _draw(call, lines)
        if refresh == call.number("n"):
            return
        if quit_key is None:
            time.sleep(interval)
        elif quit_key.wait(interval):
            return


def _write_rate(writes: int, seconds: float) -> str:
    return f"{max(writes, 0) / seconds:.1f} Raft writes per second"


def _draw(call: Call, lines: Sequence[str]) -> None:
    """On a terminal, overwrite the previous screen without flicker. Line wrapping is off meanwhile."""
    if call.is_terminal:
        body = "".join(control("2K") + line + "\n" for line in lines[: shutil.get_terminal_size().lines - 1])
        call.stdout.write(control("?7l") + control("H") + body + control("J") + control("?7h"))
    else:
        call.stdout.write("\n".join(lines) + "\n\n")
    call.stdout.flush()


class _Section(NamedTuple):
    """A table. `total` counts the rows that exist, which may be more than were fetched."""

    title: str
    head: tuple[str, ...]
    rows: Sequence[tuple[object, ...]]
    total: int


def _screen(call: Call, lines: list[str], seen: _Overview, loads: list[NodeLoad], rate: str) -> list[str]:
    with_gpus = [one for one in loads if one.capacity.gpus][:MOST_NODES]
    ids = list(dict.fromkeys(one.id for one in (*loads[:MOST_NODES], *with_gpus)))
    with ThreadPoolExecutor(MOST_NODES) as pool:
        stats = dict(zip(ids, pool.map(lambda one: call.optional(api.get_client_stats(node_id=one)), ids), strict=True))
    sections = [one for one in (_failure_table(seen), _queue(call, seen["Queued"]), _nodes(loads, stats)) if one.rows]
    if gpus := _gpu_rows(call, with_gpus, stats):
        sections.append(_Section("GPUs", ("Node", *HEAD), gpus, sum(one.capacity.gpus for one in loads)))
    lines = [*lines, *(("", rate) if rate else ())]
    if not call.is_terminal:
        return lines + [line for one in sections for line in ("", *_lines_of(call, one, len(one.rows)))]
    height, gap = shutil.get_terminal_size().lines - 1, [""]
    lines = [part for line in lines for part in _within_width(line)]
    if len(lines) + 5 * len(sections) > height:
        lines, gap = [line for line in lines if line], []
    sizes = [min(len(one.rows), max(height, 1)) for one in sections]
    tables = [_lines_of(call, one, size) for one, size in zip(sections, sizes, strict=True)]
    while tables and len(lines) + sum(len(gap) + len(one) for one in tables) > height:
        at = max(range(len(tables)), key=lambda at: (sizes[at] > 1, len(tables[at])))
        if sizes[at] > 1:
            sizes[at] -= 1
            tables[at] = _lines_of(call, sections[at], sizes[at])
        else:
            tables.pop()
    return lines + [line for one in tables for line in (*gap, *one)]


def _within_width(line: str) -> list[str]:
    """A line of the summary, wrapped below its label. Colours take no space."""
    is_short = len(re.sub(r"\x1b\[[\d;]*m", "", line)) <= shutil.get_terminal_size().columns
    return [line] if is_short else wrapped(line, " " * LABEL_WIDTH).split("\n")


def _lines_of(call: Call, section: _Section, shown: int) -> list[str]:
    more = f" ({shown} of {section.total})" if shown < section.total else ""
    return [call.bold(section.title) + more, *table((section.head, *section.rows[:shown])).split("\n")]


def _queue(call: Call, total: int) -> _Section:
    entries = call.optional(api.get_queue(namespace="*", per_page=MOST_NODES)) or []
    end = -1 if call.is_terminal and shutil.get_terminal_size().columns < 120 else None  # no room for the details
    return _Section("Queue", QUEUE_HEAD[:end], [queue_row(one)[:end] for one in entries], total)


def _nodes(loads: Sequence[NodeLoad], stats: Mapping[str, responses.HostStats | None]) -> _Section:
    rows = []
    for node in loads[:MOST_NODES]:
        cpu = memory = "-"
        if used := stats[node.id]:
            cores = used["CPU"] or ()
            cpu = f"{share(sum(core['TotalPercent'] for core in cores), 100 * len(cores)):.0%}"
            memory = f"{1 - share(used['Memory']['Available'], used['Memory']['Total']):.0%}"
        held_cpu, held_memory, _ = (f"{part:.0%}" for part in map(share, node.held, node.capacity, strict=False))
        gpus = f"{node.held.gpus}/{node.capacity.gpus}" if node.capacity.gpus else "-"
        rows.append((node.name, node.allocations, held_cpu, cpu, held_memory, memory, gpus))
    head = ("Node", "Allocs", "CPU Allocated", "CPU Used", "Mem Allocated", "Mem Used", "GPUs")
    return _Section("Busiest nodes", head, rows, len(loads))


def _gpu_rows(
    call: Call, nodes: Sequence[NodeLoad], stats: Mapping[str, responses.HostStats | None]
) -> list[tuple[object, ...]]:
    rows: list[tuple[object, ...]] = []
    for node in nodes:
        used = stats[node.id]
        groups = [one for one in (used and used["DeviceStats"]) or () if one["Type"] in ACCELERATORS]
        rows += [(node.name, *row) for row in device_rows(groups, _gpu_jobs(call, node.id))]
    return rows


def _gpu_jobs(call: Call, node_id: str) -> dict[str, str]:
    """The IDs of the jobs that hold the node's GPUs and that the token may read, by allocation ID."""
    try:
        cards = call.client.get(f"/v1/ui/node/{node_id}").data["Cards"]
    except OrchError:
        return {}
    return {holder["AllocID"]: holder["JobID"] for card in cards for holder in card["Holders"] if "JobID" in holder}
