"""Every metric that orch exports, with its help text. `a.{b,c}` stands for `a.b` and `a.c`.

A series whose name is missing here is not exported. `tests/metrics/` fails for a metric that no test moves, or that
docs/reference/metrics.md does not list.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

SERVER: Final = {
    "nomad.orch.leader_known": "1 if this server knows a leader",
    "nomad.orch.archive.failing": "1 while this server's uploads to the archive fail",
    "nomad.orch.run_data.full": "1 while this server has no room for run data",
    "nomad.orch.run_data.fallback_bytes": "bytes of run data that took this server's slower path in the last hour",
    "nomad.orch.run_data.failing": "1 while this server cannot repair, verify or delete run data",
    "nomad.orch.run_data.damaged_copies": "damaged copies of run data that this server has found since its start",
    "nomad.orch.run_data.lost_records": "uploads, checkpoints and results of which this server has found no copy",
    "nomad.orch.run_data.orphan_bytes": "bytes of objects in the bucket that this cluster does not know, on the leader",
    "nomad.orch.disk_full": "1 while this server rejects writes because its disk is full",
    "nomad.orch.loop_lag": "ms by which the server's event loop was late, sampled four times a second",
    "nomad.orch.overload.rejected": "requests that this server could not start in time, by class and namespace",
    "nomad.orch.leader.faults": "internal errors in a duty of this server as the leader; the log has the details",
    "nomad.orch.refused": "requests that this server rejected as the leader, by request and reason",
    "nomad.orch.federation.replication_lag": "seconds since the copies from the authoritative region were current",
    "nomad.orch.federation.region_reachable": "1 if this server reaches the federated region in `region`",
    "nomad.nomad.agent.http.connections": "open HTTP connections",
    "nomad.nomad.job_status.{pending,running,dead}": "jobs by status",
    "nomad.nomad.job_summary.{queued,starting,running,complete,failed,lost,unknown}": (
        "allocations of a task group by status"
    ),
    "nomad.raft.{appliedIndex,lastIndex}": "the last applied and the last stored index of the Raft log",
    "nomad.state.snapshotIndex": "the index of the state store",
    "nomad.raft.apply": "writes proposed to Raft",
    "nomad.raft.state.{leader,candidate,follower}": "times that this server entered the role",
    "nomad.raft.commitNumLogs": "entries in the last batch that was applied",
    "nomad.raft.leader.dispatchNumLogs": "entries in the last batch that this server wrote as the leader",
    "nomad.raft.commitTime": "ms from proposing an entry to its commit",
    "nomad.raft.fsm.apply": "ms to apply an entry to the state store",
    "nomad.raft.leader.dispatchLog": "ms for the leader to write a batch of entries to disk",
    "nomad.raft.rpc.appendEntries.storeLogs": "ms for a follower to write a batch of entries to disk",
    "nomad.raft.leader.lastContact": "ms by which a follower's message came later than the heartbeat interval",
    "nomad.nomad.broker.wait_time": "ms that a ready evaluation waited for a scheduler",
    "nomad.nomad.broker.process_time": "ms from dequeuing an evaluation to its acknowledgement",
    "nomad.nomad.broker.response_time": "ms from an evaluation being ready to its acknowledgement",
    "nomad.nomad.plan.evaluate": "ms to check a plan against the state",
    "nomad.nomad.plan.apply": "ms to commit and apply an accepted plan",
    "nomad.nomad.plan.submit": "ms from receiving a plan to its result, including the plan queue",
    "nomad.nomad.plan.node_rejected": "nodes for which the plan applier rejected a plan",
    "nomad.orch.plan.conflicts": "plans that the plan applier rejected on at least one node",
    "nomad.orch.endpoint.requests": "requests that have ended at this server's ingress",
    "nomad.orch.endpoint.errors": "requests with a status of 500 or more, or whose response broke off",
    "nomad.orch.endpoint.latency_seconds.{bucket,sum,count}": "seconds until a response began, as a histogram",
    "nomad.orch.endpoint.{open,waiting}_requests": "requests of this ingress that replicas have, or that wait",
}
LEADER: Final = {
    "nomad.nomad.autopilot.healthy": "1 if all servers are healthy",
    "nomad.nomad.autopilot.failure_tolerance": "servers that can fail without the loss of quorum",
    "nomad.orch.server.healthy": "1 if the server in the label `server` is healthy",
    "nomad.orch.server.finding": "1 while the health finding in `kind` holds for the server in `server`",
    "nomad.orch.nodes": "nodes by status and node pool",
    "nomad.orch.job.outcome": "1 for each job that has finished, with the labels `state`, `outcome` and `reason`",
    "nomad.orch.job.degraded": "1 while a job has a failing check or store, a crash loop or missing allocations",
    "nomad.nomad.heartbeat.active": "nodes with a heartbeat timer",
    "nomad.nomad.broker.total_{ready,unacked,pending,waiting,cancelable}": "evaluations in the eval broker, by state",
    "nomad.nomad.broker.{service,batch,system,sysbatch}.{ready,unacked}": "evaluations in the broker, by scheduler",
    "nomad.orch.broker.actor_up": "1 if the eval broker runs in its actor, 0 while it runs in the leader's process",
    "nomad.orch.broker.failures": "times that the eval broker failed and was rebuilt, since the last election",
    "nomad.nomad.plan.queue_depth": "plans that wait for the plan applier",
    "nomad.nomad.blocked_evals.total_blocked": "blocked evaluations",
    "nomad.nomad.blocked_evals.total_escaped": "blocked evaluations that any node change unblocks",
    "nomad.nomad.blocked_evals.total_quota_limit": "evaluations that a quota blocks",
    "nomad.nomad.blocked_evals.{cpu,memory}": "MHz or MiB that blocked evaluations lack, by datacenter, class and pool",
    "nomad.nomad.blocked_evals.job.{cpu,memory}": "MHz or MiB that a job's blocked evaluation lacks",
    "nomad.orch.queue.{jobs,allocations,gpus}": "what waits in the job queue, by namespace and reason",
    "nomad.orch.queue.longest_wait": "seconds that the oldest of those jobs has waited",
    "nomad.orch.quota.{used,limit}": "a quota's use and limit of each limited resource, in MHz, cores, MiB or devices",
    "nomad.quota.utilization.{cpu,memory_mb}": "MHz or MiB held under a quota",
    "nomad.orch.namespace.{cores,memory,gpus}": "cores, MiB or GPUs that a namespace's allocations hold",
    "nomad.orch.archive.pending_jobs": "jobs with history that the archive has yet to receive",
    "nomad.orch.history.lost_jobs": "jobs that lost history in the last day, before it was stored or archived",
    "nomad.variables.locks.{ttl_timer,delay_timer}.num": "variable locks within their TTL, or in their lock delay",
    "nomad.orch.endpoint.{wanted,healthy}_replicas": "an endpoint's count, which is 0 while asleep; healthy replicas",
}
NODE: Final = {
    "nomad.orch.node.responding": "1 if the node's agent responded to this scrape",
    "nomad.orch.node.faults": "internal errors in a loop of the node's agent; the log has the details",
    "nomad.client.uptime": "seconds since the host booted",
    "nomad.client.allocated.{cpu,memory,max_memory,disk}": "MHz or MiB that allocations reserve",
    "nomad.client.unallocated.{cpu,memory,disk}": "MHz or MiB that neither allocations nor Ray hold",
    "nomad.client.{allocated,unallocated}.gpus": "GPUs that allocations hold, whole or in part; healthy, free GPUs",
    "nomad.client.unallocated.network": "Mbit/s of a network device, which orch does not allocate",
    "nomad.client.allocations.{pending,running,terminal}": "allocations by status",
    "nomad.client.allocations.blocked": "allocations that wait for the allocation that they replace",
    "nomad.client.allocations.migrating": "allocations that download an ephemeral disk",
    "nomad.client.tasks.{pending,running,dead}": "tasks by state",
    "nomad.client.host.cpu.{total,total_percent,user,system,idle}": "percent of a core",
    "nomad.client.host.cpu.total_ticks": "MHz of a core in use",
    "nomad.client.host.memory.{total,available,used,free}": "bytes of the host's memory",
    "nomad.client.host.disk.{size,used,available}": "bytes of a disk",
    "nomad.client.host.disk.{used_percent,inodes_percent}": "percent of a disk's space or inodes in use",
    "nomad.client.device.{healthy,held_by_ray}": "1 if the device is healthy; 1 if Ray holds it",
    "nomad.client.device.allocated": "1 for each allocation that holds the device",
    "nomad.client.device.{utilization,temperature,power}": "percent, degrees Celsius, watts",
    "nomad.client.device.memory.{used,total}": "bytes of a device's memory",
}
TASK: Final = {
    "nomad.client.allocs.restart": "restarts of a task, including requested restarts",
    "nomad.client.allocs.{failed,complete}": "tasks that reached the state dead, with or without failure",
    "nomad.client.allocs.crashed": "failures of a task, and restarts by its restart policy",
    "nomad.client.allocs.oom_killed": "exits caused by the OOM killer",
    "nomad.client.allocs.store_failed": "reports that a task's run data is overdue, or cannot be stored or fetched",
    "nomad.client.allocs.running": "starts of a running task within its allocation",
    "nomad.client.allocs.cpu.{total_percent,user,system}": "percent of one core",
    "nomad.client.allocs.cpu.{total_ticks,allocated}": "MHz in use; MHz reserved",
    "nomad.client.allocs.cpu.total_ticks_count": "MHz-seconds used, over all restarts",
    "nomad.client.allocs.cpu.{throttled_periods,throttled_time}": "periods and ns throttled by a hard CPU limit",
    "nomad.client.allocs.memory.{rss,cache,swap,usage,max_usage}": "bytes in use",
    "nomad.client.allocs.memory.allocated": "bytes reserved",
}
GROUPS: Final[Mapping[str, Mapping[str, str]]] = {"server": SERVER, "leader": LEADER, "node": NODE, "task": TASK}


def expand(pattern: str) -> Iterator[str]:
    """The names that a pattern with braces stands for."""
    found = re.search(r"\{(.*?)\}", pattern)
    if found is None:
        yield pattern
        return
    for choice in found[1].split(","):
        yield from expand(pattern[: found.start()] + choice + pattern[found.end() :])


CATALOG: Final[Mapping[str, str]] = {
    name: text for group in GROUPS.values() for pattern, text in group.items() for name in expand(pattern)
}
