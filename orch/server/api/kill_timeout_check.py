"""Finds a `kill_timeout` that a node would cut short, before the job queues."""

from __future__ import annotations

from contextlib import suppress

from orch.core.lifecycle.task import DEFAULT_KILL_TIMEOUT
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.stopping import KILL_LIMIT_ATTRIBUTE, RUN_KILL_LIMIT_ATTRIBUTE, RUN_KILL_TIMEOUT
from orch.model.errors import BadRequest
from orch.model.lang.durations import format_duration, parse_duration
from orch.model.nodes.node import DOWN
from orch.model.values import DEFAULT_NODE_POOL
from orch.server.api.driver_checks import field_of, tasks_of


def check_kill_timeout(document: object, snapshot: Snapshot) -> str:
    """A warning for a job file, whose timeout the operator's limit caps, as in Nomad. Raises: BadRequest for a run."""
    is_run = bool(field_of(field_of(document, "orch"), "run"))
    asked = _asked_timeout(document, RUN_KILL_TIMEOUT if is_run else DEFAULT_KILL_TIMEOUT)
    if not asked:
        return ""
    namespace = snapshot.namespace(field_of(document, "namespace"))
    pools = namespace.node_pool_configuration if namespace else None
    pool = field_of(document, "nodepool") or (pools.default if pools else "") or DEFAULT_NODE_POOL
    for node in snapshot.nodes_by_pool(str(pool)):
        limit = node.attributes.get(KILL_LIMIT_ATTRIBUTE)  # a fake node reports no limit
        if is_run:
            limit = node.attributes.get(RUN_KILL_LIMIT_ATTRIBUTE, limit)
        if limit and node.status != DOWN and parse_duration(limit) < asked:
            problem = (
                f'the kill timeout is {format_duration(asked)}, but the node "{node.name}" of the pool "{pool}" kills '
                f"a task after {limit}: shorten the timeout, or ask an operator to raise the option max_kill_timeout"
            )
            if is_run:
                raise BadRequest(problem)
            return problem
    return ""


def _asked_timeout(document: object, default: int) -> int:
    """0 for the default, which yields to any limit, and for a malformed job, which the job's validation reports."""
    with suppress(TypeError, ValueError):
        written = (field_of(task, "killtimeout") or 0 for _, task in tasks_of(document))
        timeouts = {parse_duration(time) if isinstance(time, str) else int(time) for time in written}
        return max(timeouts - {default}, default=0)
    return 0
