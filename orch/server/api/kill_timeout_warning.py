"""Warns at registration about a `kill_timeout` that nodes would shorten."""

from __future__ import annotations

from contextlib import suppress

from orch.core.lifecycle.task import DEFAULT_KILL_TIMEOUT
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.stopping import KILL_LIMIT_ATTRIBUTE
from orch.model.lang.durations import format_duration, parse_duration
from orch.model.values import DEFAULT_NODE_POOL
from orch.server.api.driver_checks import field_of, tasks_of


def kill_timeout_warning(document: object, snapshot: Snapshot) -> str:
    """Empty if every node of an accepted job's pool grants the time that the tasks ask for."""
    timeouts = (field_of(task, "killtimeout") or 0 for _, task in tasks_of(document))
    longest = max((parse_duration(time) if isinstance(time, str) else int(time) for time in timeouts), default=0)
    if longest <= DEFAULT_KILL_TIMEOUT:  # spares most registrations a scan of the nodes
        return ""
    namespace = snapshot.namespace(field_of(document, "namespace"))
    pools = namespace.node_pool_configuration if namespace else None
    pool = field_of(document, "nodepool") or (pools.default if pools else "") or DEFAULT_NODE_POOL
    granted = longest
    for limit in {node.attributes.get(KILL_LIMIT_ATTRIBUTE, "") for node in snapshot.nodes_by_pool(pool)}:
        with suppress(ValueError):  # a fake node reports no limit
            granted = min(granted, parse_duration(limit))
    if granted == longest:
        return ""
    return (
        f'the kill timeout is {format_duration(longest)}, but the pool "{pool}" has nodes that kill a task '
        f"after {format_duration(granted)}; raise their option max_kill_timeout, or shorten the timeout"
    )
