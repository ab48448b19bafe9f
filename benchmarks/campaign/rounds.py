"""One fault, from the arrangement of the hosts' roles to the recovery."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable
from itertools import pairwise
from typing import Final, NamedTuple

from benchmarks.campaign.checkpoints import Checkpoints
from benchmarks.campaign.faults import DESTRUCTIVE_KINDS, QUARANTINING_KINDS, Fault, inject
from benchmarks.campaign.hosts import FAR, FAR_REGION, HOSTS, REGION, Hosts, until
from benchmarks.campaign.names import Names
from benchmarks.campaign.report import Outcome
from benchmarks.campaign.sick_faults import release_repaired
from benchmarks.campaign.variables import Variables
from benchmarks.campaign.workload import Workload

GAP_SECONDS: Final = 1.0
"""A longer time without an acknowledged write counts as an outage."""
STABLE_SECONDS: Final = 5.0
"""How long a cluster must stay whole to count as recovered."""


class Load(NamedTuple):
    """The clients that take part in each round."""

    variables: Variables
    workload: Workload
    checkpoints: Checkpoints
    names: Names
    only_checkpoints: bool
    """Then a round has no map or input, and ends once the cluster is whole, so that faults hit more transfers."""


def cluster_problem(hosts: Hosts) -> str:
    """Empty if there is one Ray, every host accepts writes, and all servers and nodes are healthy."""
    programs = {host: hosts.programs(host) for host in HOSTS}
    if len(heads := [one for host in HOSTS for one in programs[host]["gcs"]]) != 1:
        return f"{len(heads)} Ray heads are running"
    for host in HOSTS:
        for program in ("raylet", "server", "node"):
            if len(found := programs[host][program]) != 1:
                return f"host {host} runs {len(found)} {program} processes"
            if found[0].create_time() < heads[0].create_time():
                return f"the {program} of host {host} belongs to an earlier Ray"
        if missing := [program for program in ("broker", "scheduler") if not programs[host][program]]:
            return f"host {host} runs no {missing[0]}"
        if hosts.request(host, "var/probe", {"Items": {"v": "1"}}, timeout=2).status != 200:
            return f"host {host} accepts no write"
        status, body = hosts.request(host, "agent/members", timeout=2)
        members = [one for one in body["Members"] if one["Tags"]["region"] == REGION] if status == 200 else []
        if sum(one["Status"] == "alive" for one in members) < len(HOSTS):
            return f"the server of host {host} does not reach all servers"
    nodes = hosts.api("nodes") or ()
    if (ready := sorted(one["Name"] for one in nodes if one["Status"] == "ready")) != list(HOSTS):
        return f"the ready nodes are {ready}"
    for node in nodes:
        if node["SchedulingEligibility"] != "eligible":
            return f"node {node['Name']} takes no work"
        if not hosts.api(f"client/stats?node_id={node['ID']}", timeout=2):
            return f"the node agent of {node['Name']} does not respond"
    health = hosts.api("operator/autopilot/health") or {}
    if not health.get("Healthy"):
        return "a server is unhealthy"
    if not all(server["Voter"] for server in health["Servers"]):
        return "a server is not a voter"
    return _federation_problem(hosts) if hosts.has_far else ""


def _federation_problem(hosts: Hosts) -> str:
    """Empty if every host forwards writes to the other region, and the second region's node is ready."""
    for host, region in ((FAR, REGION), *((host, FAR_REGION) for host in HOSTS)):
        if hosts.request(host, "var/probe", {"Items": {"v": "1"}}, timeout=2, region=region).status != 200:
            return f"host {host} forwards no write to region {region}"
    status, nodes = hosts.request(FAR, "nodes", region=FAR_REGION)
    return "" if status == 200 and [one["Status"] for one in nodes] == ["ready"] else f"node {FAR} is not ready"


def arrange_roles(hosts: Hosts, *, is_together: bool) -> dict[str, str]:
    """Move the Raft leader to the head's host or away from that host, and return the host of each target."""
    (head,) = hosts.heads()
    wanted = head if is_together else next(host for host in HOSTS if host != head)

    def placed_leader() -> str:
        address = str(hosts.api("status/leader")).partition(":")[0]
        leader = next((host for host in HOSTS if hosts.net.address(host) == address), "")
        if leader and (leader == head) == is_together:
            return leader
        for server in (hosts.api("operator/raft/configuration") or {}).get("Servers", ()):
            if server["Address"].startswith(f"{hosts.net.address(wanted)}:"):
                hosts.api(f"operator/raft/transfer-leadership?id={server['ID']}", {})
        return ""

    if not (leader := until(placed_leader, 60)):
        raise TimeoutError(f"cannot transfer leadership to host {wanted}")
    plain = next(host for host in HOSTS if host not in (head, leader))
    return {"head": head, "both": head, "leader": leader, "plain": plain, "far": FAR}


def outages(acknowledged: Iterable[float], start: float, end: float) -> list[tuple[float, float]]:
    """The offset and length of each gap between acknowledged writes."""
    times = [start, *sorted(at for at in acknowledged if start < at < end), end]
    return [
        (round(one - start, 1), round(later - one, 1)) for one, later in pairwise(times) if later - one > GAP_SECONDS
    ]


def rejoined_after(acknowledged: Iterable[tuple[float, str]], start: float) -> float | None:
    """How long after `start` each host of the first region had acknowledged a write; None if a host never did."""
    first = {host: at for at, host in sorted(acknowledged, reverse=True) if at > start and host in HOSTS}
    return round(max(first.values()) - start, 1) if len(first) == len(HOSTS) else None


def run_round(hosts: Hosts, load: Load, fault: Fault, *, timeout: float) -> Outcome:
    """Inject a fault into a whole cluster, end the fault, and wait up to `timeout` for the recovery."""
    variables, workload, checkpoints, names, only_checkpoints = load
    stable_seconds = 0.0 if only_checkpoints else STABLE_SECONDS
    if fault.kinds.intersection(DESTRUCTIVE_KINDS) and not until(lambda: not checkpoints.copy_problem(), timeout):
        raise TimeoutError(checkpoints.copy_problem())
    variables.round += 1
    workload.spread_service()
    roles = arrange_roles(hosts, is_together=any(target == "both" for _, target in fault.parts))
    victims = [roles[target] for _, target in fault.parts]
    if not only_checkpoints:
        workload.start_map(min(HOSTS, key=victims.count), f"round {variables.round} ({fault})")
    tasks, raylets = workload.service_processes(), {host: hosts.processes(host, "raylet") for host in hosts.net.hosts}
    if not only_checkpoints:
        names.start_fetch()
    start = time.monotonic()
    repairs = [inject(hosts, kind, roles[target]) for kind, target in fault.parts]
    time.sleep(fault.seconds)
    for repair in repairs:
        repair()
    repaired, whole_since, last_problem = time.monotonic(), None, ""
    while whole_since is None or time.monotonic() < whole_since + stable_seconds:
        release_repaired(hosts, [roles[target] for kind, target in fault.parts if kind in QUARANTINING_KINDS])
        if problem := cluster_problem(hosts) or workload.service_problem() or checkpoints.problem():
            whole_since, last_problem = None, problem
            if time.monotonic() > repaired + timeout:
                break
        else:
            whole_since = whole_since or time.monotonic()
        time.sleep(0.5)
    remaining, acknowledged = workload.service_processes(), variables.acknowledged[:]
    return Outcome(
        fault=fault.name,
        seconds=fault.seconds,
        hosts=victims,
        outages=outages([at for at, _ in acknowledged], start, time.monotonic()),
        rejoined_after=rejoined_after(acknowledged, repaired),
        whole_after=None if whole_since is None else round(whole_since - repaired, 1),
        last_problem=last_problem,
        tasks_replaced=sorted(host for name, host in tasks.items() if name not in remaining),
        ray_restarted=[host for host in raylets if hosts.processes(host, "raylet") != raylets[host]],
        load=round(os.getloadavg()[0], 1),
    )
