"""Faults that leave a host alive: a flood of requests, a hung mount, and a slow or read-only disk."""

from __future__ import annotations

import subprocess
import sys
import uuid
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import Final

from benchmarks.campaign.host_cgroups import HostCgroups
from benchmarks.campaign.hosts import Hosts, until
from benchmarks.campaign.workload import task_group
from tests.support.network import run
from tests.support.owner import OWNER

FLOOD_NAMESPACE: Final = "flood"
WAITING_TASKS: Final = 10
"""More than a node has threads for quick starts."""
START_SECONDS: Final = 90.0
SLOW_WRITES_PER_SECOND: Final = 4
_HOLD_MOUNT: Final = """
import pathlib, sys
from tests.support.hung_mount import hung_mount
with hung_mount(pathlib.Path(sys.argv[1])):
    print("mounted", flush=True)
    sys.stdin.read()
"""

Repair = Callable[[], object]


def flood(hosts: Hosts, host: str) -> Repair:
    """The flood has the CPU weight of a host. With the clients' weight, the flood would overload nobody."""
    hosts.write(f"namespace/{FLOOD_NAMESPACE}", {"Name": FLOOD_NAMESPACE})
    cgroups = HostCgroups(f"{hosts.root.name}-flood-{host}")
    cgroups.create()
    program = [sys.executable, "-P", str(Path(__file__).with_name("flooder.py"))]
    command = [*cgroups.entering(), *program, hosts.url(host), OWNER, FLOOD_NAMESPACE]
    command.append(hosts.tls.ca if hosts.tls else "")
    flooder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    if flooder.stdout is None or flooder.stdout.readline() != "flooding\n":
        cgroups.remove()
        raise LookupError("the flood did not start")

    def end() -> None:
        print(f"the flood's requests by status: {flooder.communicate()[0].strip()}", flush=True)
        cgroups.remove()
        if flooder.returncode:
            raise LookupError(f"the flood exited with code {flooder.returncode}")

    return end


def hang_mount(hosts: Hosts, host: str) -> Repair:
    """Tasks wait for a volume that never responds. Raises: TimeoutError unless another task starts on that host."""
    command = [*hosts.among_mounts(host), sys.executable, "-c", _HOLD_MOUNT, str(hosts.shared(host))]
    environment = {"PYTHONPATH": str(Path(__file__).parents[2])}
    holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)
    waiting, other = (f"{name}-{uuid.uuid4().hex[:8]}" for name in ("waiting", "other"))

    def submit(job_id: str, count: int, volume: str) -> None:
        group = task_group("g", "true", count, Volumes={"records": {"Type": "host", "Source": volume}})
        here = {"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": host}
        hosts.write("jobs", {"Job": {"ID": job_id, "Type": "batch", "Constraints": [here], "TaskGroups": [group]}})

    def statuses(job_id: str) -> list[str]:
        return [alloc["ClientStatus"] for alloc in hosts.api(f"job/{job_id}/allocations") or ()]

    def end() -> None:
        hosts.write(f"job/{waiting}?purge=true", None, "DELETE")
        holder.communicate()

    try:
        if holder.stdout is None or holder.stdout.readline() != b"mounted\n":
            raise LookupError("this machine allows no FUSE mount")
        submit(waiting, WAITING_TASKS, "shared")
        until(lambda: len(statuses(waiting)) == WAITING_TASKS, START_SECONDS)
        submit(other, 1, "records")
        if not until(lambda: statuses(other) == ["complete"], START_SECONDS):
            raise TimeoutError(f"a hung mount keeps other work from host {host}: {statuses(other)}")
        if statuses(waiting) != ["pending"] * WAITING_TASKS:
            raise LookupError(f"the tasks of the hung mount are {statuses(waiting)}")
    except BaseException:
        with suppress(OSError):
            holder.communicate()
        raise
    return end


def slow_down_disk(hosts: Hosts, host: str) -> Repair:
    """Each write of the host's actors waits for its turn."""
    hosts.limit_disk(host, SLOW_WRITES_PER_SECOND)
    return lambda: hosts.limit_disk(host, 0)


def abort_disk(hosts: Hosts, host: str) -> Repair:
    """The file system rejects all writes, as after an error of the device. The repair is a reboot."""
    run(*hosts.among_mounts(host), "mount", "-o", "remount,abort", str(hosts.root / host / "disk"))
    return lambda: (hosts.power_off(host), hosts.boot(host))


def release_repaired(hosts: Hosts, repaired: Collection[str]) -> None:
    """End the quarantines that the disks of these hosts have caused, as an operator does after the repair."""
    for node in (hosts.api("nodes") or ()) if repaired else ():
        sources = {fault["Source"] for fault in node.get("Quarantine", ())}
        if node["Name"] in repaired and sources == {"disk"} and not node.get("FailingChecks"):
            print(f"releasing node {node['Name']}: {node['Quarantine'][0]['Message']}", flush=True)
            hosts.api(f"node/{node['ID']}/eligibility", {"Eligibility": "eligible"})
