"""A user who submits, updates, scales and stops jobs. At the end each job must match its last requested state."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from random import Random
from typing import Any, Final
from urllib.request import ProxyHandler, build_opener

import psutil

from benchmarks.campaign.churn_jobs import EVERY, KINDS, NAMESPACE, document, variable_of
from benchmarks.campaign.hosts import HOSTS, Hosts, until

MAX_JOBS: Final = 4
SETTLE_SECONDS: Final = 240.0

Json = Mapping[str, Any]
Versions = dict[str, list[str]]
"""For each allocation, the job version of each process tree."""


def _settled(problems: Callable[[], Iterable[str]]) -> list[str]:
    """No problems as soon as one check finds none; otherwise those that remain after the settling time."""
    return [] if until(lambda: not list(problems()), SETTLE_SECONDS) else list(problems())


class Churn:
    """The jobs of one namespace, and what the user last requested of each."""

    def __init__(self, hosts: Hosts, rng: Random) -> None:
        self._hosts, self._rng = hosts, rng
        self._wanted: dict[str, Json] = {}
        self._stopped: set[str] = set()
        self._values: dict[str, str] = {}
        """The expected output of each job's template."""
        self._requests = 0

    def _api(self, path: str, body: Any = None, **options: Any) -> Any:
        return self._hosts.api(f"{path}{'&' if '?' in path else '?'}namespace={NAMESPACE}", body, **options)

    def _write(self, path: str, body: Json | None, method: str = "PUT") -> None:
        """Repeats the request under one idempotency key, so that an earlier attempt cannot undo a later request."""
        self._requests += 1
        if not until(lambda: self._api(path, body, key=f"churn-{self._requests}", method=method) is not None, 1200):
            raise TimeoutError(f"no server accepts {method} /v1/{path}")

    def step(self) -> None:
        """Send one random request."""
        if not self._requests:
            self._write(f"namespace/{NAMESPACE}", {"Name": NAMESPACE})
        live = sorted(self._wanted.keys() - self._stopped)
        if len(live) < MAX_JOBS:
            job = document(self._rng.choice(KINDS), self._requests, self._rng.randint(1, 3))
            self._set_variable(job["ID"])
            self._register(job)
        else:
            self._rng.choice((self._update, self._scale, self._stop, self._set_variable))(self._rng.choice(live))

    def _register(self, job: Json, **group: Any) -> None:
        job = {**job, "TaskGroups": [{**job["TaskGroups"][0], **group}]}
        self._write("jobs", {"Job": job})
        self._wanted[job["ID"]] = job

    def _update(self, job_id: str) -> None:
        if (job := self._wanted[job_id])["Type"] != "batch":
            self._register(job, Tasks=[{**job["TaskGroups"][0]["Tasks"][0], "Env": {"VERSION": str(self._requests)}}])

    def _scale(self, job_id: str) -> None:
        if (job := self._wanted[job_id])["Type"] == "service":
            self._register(job, Count=self._rng.randint(0, 4))

    def _stop(self, job_id: str) -> None:
        self._write(f"job/{job_id}", None, "DELETE")
        self._stopped.add(job_id)

    def _set_variable(self, job_id: str) -> None:
        if job_id.startswith("template"):
            self._values[job_id] = str(self._requests)
            self._write(f"var/{variable_of(job_id)}", {"Items": {"value": self._values[job_id]}})

    def audit(self) -> tuple[Counter[str], list[str]]:
        """The counts and the violations. Purges the jobs, which must leave no process and no directory behind."""
        counts = Counter({"job changes": self._requests})
        violations = _settled(self._differences)
        allocs = {one["ID"] for one in self._api("allocations", timeout=60) or ()}
        for job in self._api("jobs", timeout=60) or ():
            self._write(f"job/{job['ID']}?purge=true", None, "DELETE")
        return counts, [*violations, *_settled(lambda: self._leftovers(allocs))]

    def _processes(self) -> Versions:
        found: dict[int, tuple[int, str, str]] = {}
        for process in (one for host in HOSTS for one in self._hosts.processes(host)):
            with suppress(psutil.Error, OSError, KeyError):
                if (variables := process.environ())["NOMAD_NAMESPACE"] == NAMESPACE:
                    found[process.pid] = process.ppid(), variables["NOMAD_ALLOC_ID"], variables["VERSION"]
        versions = defaultdict(list)
        for parent, alloc_id, version in found.values():
            if parent not in found:
                versions[alloc_id].append(version)
        return versions

    def _leftovers(self, allocs: set[str]) -> list[str]:
        self._hosts.request(HOSTS[0], "system/gc", {}, timeout=60)
        directories = [one for host in HOSTS for one in self._hosts.disk(host).glob("node-*/alloc/*")]
        return [
            *(
                f"the directory of the purged allocation {one.name} remains"
                for one in directories
                if one.name in allocs
            ),
            *(f"a process of the purged allocation {alloc_id} remains" for alloc_id in self._processes()),
        ]

    def _differences(self) -> Iterator[str]:
        """The differences between the requested and the actual state."""
        allocs, versions = defaultdict(list), self._processes()
        for alloc in self._api("allocations", timeout=60) or ():
            allocs[alloc["JobID"]].append(alloc)
        for job_id, job in self._wanted.items():
            if "Periodic" in job:
                yield from self._late_launches(job_id, allocs, into=versions)
            else:
                yield from self._wrong_allocations(job, allocs[job_id], into=versions)
        yield from (f"a process of {alloc_id} is an orphan" for alloc_id in versions)

    def _wrong_allocations(self, job: Json, allocs: Sequence[Json], *, into: Versions) -> Iterator[str]:
        """Removes the job's processes from `into`."""
        job_id, group = job["ID"], job["TaskGroups"][0]
        is_stopped, end = job_id in self._stopped, "complete" if job["Type"] == "batch" else "running"
        count = 0 if is_stopped else len(HOSTS) if job["Type"] == "system" else group["Count"]
        wanted = ("pending", end) if job_id.startswith("crash") else (end,)  # pending between two runs
        found = [one["ID"] for one in allocs if one["DesiredStatus"] == "run" and one["ClientStatus"] in wanted]
        if len(found) != count and not (is_stopped and end == "complete"):
            states = Counter((one["DesiredStatus"], one["ClientStatus"]) for one in allocs)
            yield f"{job_id} has {len(found)} of {count} allocations: {dict(states)}"
        version = group["Tasks"][0]["Env"]["VERSION"]
        for alloc_id in found:
            versions = into.pop(alloc_id, [])
            if end == "running" and versions != [version] and not job_id.startswith("crash"):
                yield f"{job_id} runs as {versions} in {alloc_id}, and not as version {version}"
            if job_id in self._values:
                rendered = str(self._api(f"client/fs/cat/{alloc_id}?path=main/local/value"))
                if rendered != self._values[job_id]:
                    yield f"the template of {alloc_id} has {rendered}, and not {self._values[job_id]}"
        if "Services" in group:
            yield from self._wrong_instances(job_id, version, found)

    def _wrong_instances(self, job_id: str, version: str, alloc_ids: Sequence[str]) -> Iterator[str]:
        entries = self._api(f"service/{job_id}") or ()
        if sorted(one["AllocID"] for one in entries) != sorted(alloc_ids):
            yield f"the service catalog has {len(entries)} entries for the {len(alloc_ids)} allocations of {job_id}"
        for address in (f"http://{one['Address']}:{one['Port']}" for one in entries):
            try:
                with build_opener(ProxyHandler({})).open(address, timeout=2) as response:
                    served = response.read().decode().strip()
            except OSError as error:
                served = str(error)
            if served != version:
                yield f"{address} of {job_id} serves {served}, and not {version}"

    def _late_launches(self, job_id: str, allocs: Mapping[str, Sequence[Json]], *, into: Versions) -> Iterator[str]:
        """Removes the processes of the job's launches from `into`."""
        launches = {int(one.rpartition("-")[2]): one for one in allocs if one.startswith(f"{job_id}/periodic-")}
        for alloc in (one for child in launches.values() for one in allocs[child]):
            if alloc["ClientStatus"] == "running":
                into.pop(alloc["ID"], None)
        if job_id not in self._stopped and max(launches, default=0) < time.time() - 3 * EVERY:
            yield f"{job_id} was launched last at {max(launches, default=0)}"
