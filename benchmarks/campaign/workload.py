"""A service, dispatches, gangs under a quota, and maps. The checks compare the tasks' own logs with the API."""

from __future__ import annotations

import re
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import psutil

import orch
from benchmarks.campaign.churn_jobs import NAMESPACE
from benchmarks.campaign.hosts import HOSTS, Hosts, until
from orch.model.values import SECOND
from tests.support.owner import OWNER

GANG_SIZE: Final = 3
MEMBER_MB: Final = 32
SERVICE_COMMAND: Final = ["sleep", "7d"]
QUOTA_MB: Final = (GANG_SIZE + 1) * MEMBER_MB
"""Space for one gang and one more member, so that a gang that is placed in part would show."""
RECORDS: Final = "/records"
"""Where a task sees `Hosts.records`."""
CALLS: Final = 6
FINISH_SECONDS: Final = 180.0
MAP_SECONDS: Final = 1800.0

Json = Mapping[str, Any]


def task_group(name: str, script: str, count: int = 1, **fields: Any) -> Json:
    """A small group that runs a shell script."""
    task = {
        "Name": "t",
        "Driver": "exec",
        "VolumeMounts": [{"Volume": "records", "Destination": RECORDS}],
        "Config": {"command": "/bin/sh", "args": ["-c", script]},
        "Resources": {"CPU": 20, "MemoryMB": MEMBER_MB},
        "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1},
    }
    restart = {"Attempts": 20, "Delay": SECOND, "Interval": 600 * SECOND, "Mode": "fail"}
    disk = {"SizeMB": 10}
    volumes = {"records": {"Name": "records", "Type": "host", "Source": "records"}}
    group = {"Name": name, "Count": count, "Tasks": [task], "EphemeralDisk": disk, "Volumes": volumes}
    return {**group, "RestartPolicy": restart, **fields}


def _reported_reruns(alloc: Json) -> int:
    """How many further runs of its task an allocation accounts for."""
    is_lost = alloc["ClientStatus"] in ("lost", "failed") or "lost" in alloc.get("DesiredDescription", "")
    return is_lost + sum(state["Restarts"] for state in (alloc.get("TaskStates") or {}).values())


class Workload:
    """The jobs of one run."""

    def __init__(self, hosts: Hosts) -> None:
        self._hosts = hosts
        self._dispatched: dict[str, bool] = {}
        """Whether each dispatch was acknowledged."""
        self._gangs = self._quota_samples = 0
        self._maps: list[threading.Thread] = []
        self._violations: list[str] = []

    def _log(self, name: str, words: str) -> str:
        return f'echo "{words} $NOMAD_ALLOC_ID" >>{RECORDS}/{name}.log'

    def _logged(self, name: str) -> list[list[str]]:
        path = self._hosts.records / f"{name}.log"
        return [line.split() for line in path.read_text().splitlines()] if path.exists() else []

    def _timed(self, name: str, label: str, seconds: int) -> str:
        return f"{self._log(name, f'start {label}')}; sleep {seconds}; {self._log(name, f'end {label}')}"

    def register(self) -> None:
        """Create the service, the parameterized job and the quota. Raises: TimeoutError."""
        serve = f"exec {' '.join(SERVICE_COMMAND)}"
        near = {"LTarget": "${node.unique.name}", "Operand": "=", "Weight": 100}
        groups = [
            task_group(one, serve, Affinities=[{**near, "RTarget": one}], Update={"MaxParallel": 0}) for one in HOSTS
        ]
        once = {"ID": "once", "Type": "batch", "ParameterizedJob": {"MetaRequired": ["n"]}}
        for path, body in (
            ("jobs", {"Job": {"ID": "service", "TaskGroups": groups}}),
            ("jobs", {"Job": {**once, "TaskGroups": [task_group("g", self._timed("dispatch", "$NOMAD_META_n", 3))]}}),
            ("quota", {"Name": "team", "Limits": [{"RegionLimit": {"MemoryMB": QUOTA_MB}}]}),
            ("namespace/team", {"Name": "team", "Quota": "team"}),
        ):
            self._hosts.write(path, body)

    def service_processes(self) -> dict[str, str]:
        """The host of each of the service's allocations that has a process, according to the process table."""
        hosts = {pid: host for host in HOSTS for pid in self._hosts.net.pids(host)}
        return {f"{alloc_id}/{pid}": host for pid, host in hosts.items() if (alloc_id := _service_alloc(pid))}

    def service_problem(self) -> str:
        """Empty if the service has one process for each group, and no orphan."""
        allocs = self._hosts.api("job/service/allocations") or ()
        listed = sorted(one["ID"] for one in allocs if one["ClientStatus"] == "running")
        running = sorted(name.partition("/")[0] for name in self.service_processes())
        if len(listed) != len(HOSTS) or listed != running:
            return f"the service has {len(listed)} running allocations and {len(running)} processes"
        return ""

    def spread_service(self) -> None:
        """Move replaced tasks back, so that the next fault finds one task on each host."""
        for one in self._hosts.api("job/service/allocations") or ():
            if one["ClientStatus"] == "running" and one["NodeName"] != one["TaskGroup"]:
                self._hosts.api(f"allocation/{one['ID']}/stop", {})
        until(lambda: sorted(self.service_processes().values()) == list(HOSTS), 20)

    def dispatch(self) -> None:
        """Dispatch once. A request of unknown outcome is repeated under its idempotency key."""
        name = f"dispatch-{len(self._dispatched)}"
        response = until(lambda: self._hosts.api("job/once/dispatch", {"Meta": {"n": name}}, key=name), 20)
        self._dispatched[name] = bool(response)

    def keep_gangs(self) -> None:
        """Sample the quota's use, and keep two gangs competing for the quota."""
        allocs = self._hosts.api("allocations?namespace=team&task_states=false")
        live = [one for one in allocs or () if one["ClientStatus"] in ("pending", "running", "unknown")]
        used = MEMBER_MB * sum(one["DesiredStatus"] == "run" for one in live)
        self._quota_samples += allocs is not None
        if used > QUOTA_MB:
            self._violations.append(f"allocations used {used} MiB of a quota of {QUOTA_MB} MiB")
        jobs = self._hosts.api("jobs?namespace=team")
        if jobs is not None and sum(one["Status"] != "dead" for one in jobs) < 2:
            self._gangs += 1
            job = {"ID": f"gang-{self._gangs}", "Namespace": "team", "Type": "batch", "Orch": {"Gang": True}}
            group = task_group("g", self._timed("gang", "$NOMAD_JOB_ID", 6), GANG_SIZE)
            spread = {"Attribute": "${node.unique.id}", "Weight": 100}
            self._hosts.api("jobs", {"Job": {**job, "Spreads": [spread], "TaskGroups": [group]}})

    def start_map(self, host: str, label: str) -> None:
        """Start a map through `host`, and collect its results in the background."""

        def square(number: int) -> int:
            time.sleep(3)
            return number * number

        def collect() -> None:
            try:
                results = job.results(timeout=MAP_SECONDS, progress=False)
            except orch.OrchError as error:
                self._violations.append(f"the map of {label} raised {type(error).__name__}: {error}")
                return
            if results != [number * number for number in range(CALLS)]:
                self._violations.append(f"the map of {label} returned {results}")

        cluster = orch.connect(self._hosts.url(host), OWNER, tls=self._hosts.tls)
        function = orch.function(cpu=20, memory=128, retries=3, cluster=cluster)(square)

        def submit() -> Any:
            with suppress(orch.SystemFailure):  # the leader may still be changing for this round
                return function.map(range(CALLS), max_parallel=2)

        if not (job := until(submit, 30)):
            raise TimeoutError(f"host {host} accepts no map")
        self._maps.append(threading.Thread(target=collect, name=label, daemon=True))
        self._maps[-1].start()

    def _unfinished(self) -> list[str]:
        jobs = self._hosts.api("jobs?namespace=*", timeout=60)
        if jobs is None:
            return ["no server lists the jobs"]
        batch = (one for one in jobs if one["Namespace"] != NAMESPACE and one["ID"] not in ("service", "once"))
        live = [one["ID"] for one in batch if one["Status"] != "dead"]
        maps = [f"the map of {one.name} did not return" for one in self._maps if one.is_alive()]
        return [*(f"job {name} did not finish" for name in live), *maps]

    def audit(self) -> tuple[Counter[str], list[str]]:
        """The counts and the violations, once the batch jobs have had time to finish."""
        until(lambda: not self._unfinished(), FINISH_SECONDS)
        listed = until(lambda: self._hosts.api("allocations?namespace=*", timeout=60), 60) or ()
        allocs = {one["ID"]: one for one in listed}
        violations = [
            *self._violations,
            *self._unfinished(),
            *dispatch_violations(self._dispatched, self._logged("dispatch"), allocs),
            *gang_violations(self._logged("gang"), allocs),
            *filter(None, [self.service_problem()]),
        ]
        counts = {
            "dispatches": sum(self._dispatched.values()),
            "gangs": len({one["JobID"] for one in listed if one["Namespace"] == "team"}),
            "quota samples": self._quota_samples,
            "maps": len(self._maps),
        }
        return Counter(counts), [*violations, *(f"the run had no {name}" for name in counts if not counts[name])]


def dispatch_violations(
    dispatched: Mapping[str, bool], log: Sequence[Sequence[str]], allocs: Mapping[str, Json]
) -> Iterator[str]:
    """An acknowledged dispatch finishes, as one job, and runs again only after a reported loss or restart."""
    starts: dict[str, list[str]] = defaultdict(list)
    for event, name, alloc_id in log:
        if event == "start":
            starts[name].append(alloc_id)
    ended = {name for event, name, _ in log if event == "end"}
    for name, is_acknowledged in dispatched.items():
        known = [allocs[alloc_id] for alloc_id in set(starts[name]) if alloc_id in allocs]
        if is_acknowledged and name not in ended:
            yield f"{name} was acknowledged and never finished"
        if len(known) < len(set(starts[name])):
            yield f"{name} ran in an allocation that the servers do not list"
        elif len({one["JobID"] for one in known}) > 1:
            yield f"{name} became several jobs"
        elif len(starts[name]) > 1 + sum(map(_reported_reruns, known)):
            yield f"{name} ran {len(starts[name])} times without a reported reason"


def gang_violations(log: Sequence[Sequence[str]], allocs: Mapping[str, Json]) -> Iterator[str]:
    """Every attempt of a gang is placed whole, and all members of one attempt finish."""
    attempts = {key: (one["JobID"], one["CreateIndex"]) for key, one in allocs.items() if one["Namespace"] == "team"}
    for (job, _), size in Counter(attempts.values()).items():
        if size != GANG_SIZE:
            yield f"{job} was placed with {size} of {GANG_SIZE} members"
    ended = {alloc_id for event, _, alloc_id in log if event == "end"}
    finished = Counter(attempt for alloc_id, attempt in attempts.items() if alloc_id in ended)
    whole = {job for (job, _), size in finished.items() if size == GANG_SIZE}
    for job in sorted({job for job, _ in attempts.values()} - whole):
        yield f"no attempt of {job} finished on all members"


def _service_alloc(pid: int) -> str:
    """The allocation of a process of the service, which the process's cgroup names; empty for any other process."""
    with suppress(psutil.Error, OSError):
        if psutil.Process(pid).cmdline() == SERVICE_COMMAND:
            match = re.search(r"/orch/([0-9a-f-]{36})\.", Path(f"/proc/{pid}/cgroup").read_text())
            return match[1] if match else "without a cgroup"
    return ""
