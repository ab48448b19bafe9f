"""Whether tasks outlast the loss of the Ray head's host: `--only head-loss`.

Each hollow host runs one task of a service. All processes of the head's host are killed, and that host stays away.

Real: the server hosts, both Ray clusters, the election, the waves and the takeover. The takeover stops the old Ray, and
with it the old generators. Their successors on the new Ray then start all node agents at once, which register again.

Simulated: the tasks, and the start of each host's raylet. `head_move.py` measures what the raylets cost the new head.
"""

from __future__ import annotations

import argparse
import time
from typing import Final

import psutil

from benchmarks.hosts import jobs, probe
from benchmarks.hosts.cases import pause
from benchmarks.hosts.fleet import Fleet, Size, running_fleet
from benchmarks.hosts.region import Region

HOSTS: Final = (2000,)
JOB: Final = "steady"


def measure(wanted: argparse.Namespace) -> None:
    """Print the durations and the replaced tasks for each number of hosts."""
    for hosts in wanted.hosts or HOSTS:
        with running_fleet(Size(hosts, regions=1), wanted, {}) as fleet:
            region = fleet.regions[0]
            fleet.join()
            fleet.submit(region, jobs.service(JOB, probe.HOLLOW, hosts))
            fleet.await_count(f"running {JOB}", hosts)
            before = _running(region)
            assert len(before) == hosts, f"the servers count {len(before)} running allocations, not {hosts}"
            _lose_head(fleet, region)
            pause(wanted.seconds, "after the move")
            fleet.report("head_loss.tasks_replaced", len(before - _running(region)), "tasks", seconds=wanted.seconds)
            fleet.report("head_loss.tasks_adopted", fleet.counts()["adopted"], "tasks")


def _lose_head(fleet: Fleet, region: Region) -> None:
    """Returns when every host has polled a server on the new Ray."""
    old_generators = [psutil.Process(status["pid"]) for status in fleet.statuses()]
    old_servers = _servers(region)
    was_leader = region.leader() == region.head_host()
    region.power_off(region.head_host())
    began = time.monotonic()
    fleet.wait(lambda: len(region.servers) - len(_servers(region) - old_servers), "servers are not on the new Ray")
    fleet.report("head_loss.new_servers", time.monotonic() - began, "s", was_leader=was_leader)
    fleet.start_generators(region)
    fleet.wait(lambda: len(psutil.wait_procs(old_generators, timeout=0)[1]), "generators are still on the old Ray")
    fleet.report("head_loss.takeover", time.monotonic() - began, "s")
    fleet.join(at_once=fleet.size.hosts)
    fleet.report("head_loss.seconds", time.monotonic() - began, "s")


def _servers(region: Region) -> set[psutil.Process]:
    return {process for host in region.servers for process in region.processes(host, "ray::OrchServer")}


def _running(region: Region) -> set[str]:
    allocs = region.get(f"/v1/job/{JOB}/allocations")
    return {alloc["ID"] for alloc in allocs if (alloc["DesiredStatus"], alloc["ClientStatus"]) == ("run", "running")}
