"""Warns at registration about a `kill_timeout` that nodes would shorten."""

from __future__ import annotations

from contextlib import suppress

from orch.lang.durations import format_duration, parse_duration
from orch.lifecycle.task import DEFAULT_KILL_TIMEOUT
from orch.model.job import Job
from orch.model.stopping import KILL_LIMIT_ATTRIBUTE
from orch.state.snapshot import Snapshot


def kill_timeout_warning(job: Job, snapshot: Snapshot) -> str:
    """Empty if every node of the job's pool grants the time that the tasks ask for."""
    longest = max((task.kill_timeout for group in job.task_groups for task in group.tasks), default=0)
    if longest <= DEFAULT_KILL_TIMEOUT:  # spares most registrations a scan of the nodes
        return ""
    granted = longest
    for limit in {node.attributes.get(KILL_LIMIT_ATTRIBUTE, "") for node in snapshot.nodes_by_pool(job.node_pool)}:
        with suppress(ValueError):  # a node of an earlier release reports no limit
            granted = min(granted, parse_duration(limit))
    if granted == longest:
        return ""
    return (
        f'the kill timeout is {format_duration(longest)}, but the pool "{job.node_pool}" has nodes that kill a task '
        f"after {format_duration(granted)}; raise their option max_kill_timeout, or shorten the timeout"
    )
