"""The invariants after a chaos run: for jobs, processes, and leftovers on the hosts."""

from __future__ import annotations

import os
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Protocol
from urllib.error import URLError
from urllib.request import urlopen

import psutil

from benchmarks.chaos_jobs import EVERY, MARK
from tests.support.group import HOSTS
from tests.support.ray_cluster import RayCluster


def processes() -> dict[str, list[str]]:
    """The versions of the running tasks, one for each top-level process of a task."""
    found: dict[int, tuple[int, str, str]] = {}
    for one in psutil.process_iter():
        with suppress(psutil.Error, OSError):
            variables = one.environ()
            if variables.get(MARK) == str(os.getpid()):
                found[one.pid] = one.ppid(), variables["NOMAD_ALLOC_ID"], variables["VERSION"]
    tasks = defaultdict(list)
    for parent, alloc_id, version in found.values():
        if parent not in found:
            tasks[alloc_id].append(version)
    return tasks


class Wishes(Protocol):
    """The last requested state of each job, and access to the actual state."""

    wanted: dict[str, dict[str, Any]]
    stopped: set[str]
    values: dict[str, str]

    def ask(self, method: str, path: str, *body: Any) -> Any:
        """The response of any server."""


def differences(users: Wishes) -> Iterator[str]:
    """The differences between the requested and the actual state."""
    nodes = users.ask("get", "/v1/nodes")
    if len(nodes) != len(HOSTS):
        yield f"there are {len(nodes)} nodes"
    for node in nodes:
        if (node["Status"], node["SchedulingEligibility"]) != ("ready", "eligible"):
            yield f"node {node['ID']} is {node['Status']} and {node['SchedulingEligibility']}"
    allocs, tasks = defaultdict(list), processes()
    for alloc in users.ask("get", "/v1/allocations"):
        allocs[alloc["JobID"]].append(alloc)
    for job_id, job in users.wanted.items():
        if "Periodic" in job:
            yield from _late(job_id, allocs, tasks, is_stopped=job_id in users.stopped)
        else:
            yield from _wrong(job, allocs[job_id], tasks, users)
    yield from (f"no node tracks a process of {alloc_id}" for alloc_id in tasks)


def _wrong(
    job: dict[str, Any], allocs: Sequence[dict[str, Any]], tasks: dict[str, list[str]], users: Wishes
) -> Iterator[str]:
    """The problems with a job's allocations. Removes their processes from `tasks`."""
    job_id, group = job["ID"], job["TaskGroups"][0]
    is_stopped = job_id in users.stopped
    end = "complete" if job["Type"] == "batch" else "running"
    count = 0 if is_stopped else len(HOSTS) if job["Type"] == "system" else group["Count"]
    found = [one for one in allocs if one["DesiredStatus"] == "run" and one["ClientStatus"] == end]
    if len(found) != count and not (is_stopped and end == "complete"):
        states = Counter((one["DesiredStatus"], one["ClientStatus"]) for one in allocs)
        yield f"{job_id} has {len(found)} of {count}: {dict(states)}"
    version = group["Tasks"][0]["Env"]["VERSION"]
    for alloc in found:
        versions = tasks.pop(alloc["ID"], [])
        if end == "running" and versions != [version] and "crash" not in job_id:
            yield f"{job_id} runs as {versions} in {alloc['ID']}"
        if job_id in users.values:
            told = users.ask("get", f"/v1/client/fs/cat/{alloc['ID']}?path=main/local/value")
            if told != users.values[job_id]:
                yield f"the template of {alloc['ID']} has {told}, expected {users.values[job_id]}"
    if "Services" in group:
        yield from _unreachable(job_id, version, {alloc["ID"] for alloc in found}, users)


def _unreachable(job_id: str, version: str, alloc_ids: set[str], users: Wishes) -> Iterator[str]:
    """The problems with a service: its catalog entries, and their HTTP responses."""
    entries = users.ask("get", f"/v1/service/{job_id}")
    if {entry["AllocID"] for entry in entries} != alloc_ids or len(entries) != len(alloc_ids):
        yield f"the service catalog has {len(entries)} entries for the {len(alloc_ids)} allocations of {job_id}"
    for entry in entries:
        address = f"http://{entry['Address']}:{entry['Port']}"
        try:
            with urlopen(address, timeout=2) as response:
                told = response.read().decode().strip()
        except (URLError, OSError) as error:
            told = str(error)
        if told != version:
            yield f"{address} of {job_id} has {told}, expected {version}"


def _late(
    job_id: str, allocs: Mapping[str, Sequence[dict[str, Any]]], tasks: dict[str, list[str]], *, is_stopped: bool
) -> Iterator[str]:
    """Checks that a periodic job launches on time. Removes the processes of its launches from `tasks`."""
    launches = {int(child.rpartition("-")[2]): child for child in allocs if child.startswith(f"{job_id}/periodic-")}
    for child in launches.values():
        for alloc in allocs[child]:
            if alloc["ClientStatus"] == "running":
                tasks.pop(alloc["ID"], None)
    if not is_stopped and max(launches, default=0) < time.time() - 3 * EVERY:
        yield f"{job_id} was launched last at {max(launches, default=0)}"


def leftovers(data: Path) -> list[str]:
    """Leftovers of stopped allocations on the hosts."""
    directories = [*data.glob("node-*/alloc/*"), *data.glob("node-*/run/tasks/*")]
    mounts = [line for line in Path("/proc/mounts").read_text().splitlines() if str(data) in line]
    return [*map(str, directories), *mounts, *processes()]


def tracebacks(ray: RayCluster) -> Iterator[str]:
    """The tracebacks that orch's actors have logged."""
    for file in ray.folder.glob("session_2*/logs/worker-*.err"):
        for part in file.read_text(errors="replace").split("\nTraceback")[1:]:
            yield f"a traceback in {file.name}: {part[:2000]}"
