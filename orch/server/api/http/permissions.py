"""The permissions that routes require. Each route names its permission with `needs=`.

When the namespace is in the body, the route requires the capability `somewhere`, and the handler checks the actual
namespace (`query.demand`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from orch.core.acl.acl import ACL
from orch.core.run_data import blobs
from orch.core.state.snapshot import Snapshot
from orch.model.nodes.isolation import is_isolated
from orch.server.api.http.query import Query

Check = Callable[[ACL, Snapshot, Query], bool]
Find = Callable[[Snapshot, Query], Any]


@dataclass(frozen=True, slots=True)
class Need:
    """A route's permission. `shows`: capabilities that make a namespace's jobs visible in the response.

    `finds`: looks up the request's object, when that object determines the namespace.
    """

    check: Check
    shows: tuple[str, ...] = ("read-job",)
    finds: Find | None = None
    is_late: bool = False
    """The token may arrive after the request, because browsers cannot set headers on a WebSocket."""
    is_exact: bool = False
    """The stream's content depends on the token's privileges, so it ends when they change."""


def spaces(*capabilities: str) -> Need:
    """Require any of the capabilities in the request's namespace. Responses show only namespaces with one of them."""
    return Need(lambda acl, state, query: acl.allows(query.namespace, *capabilities), capabilities)


def somewhere(*capabilities: str) -> Need:
    """Require any of the capabilities in at least one namespace; the handler checks the specific namespace."""
    return Need(lambda acl, state, query: acl.allows("*", *capabilities), capabilities)


def level(subject: str, needed: str) -> Need:
    """Require a policy level, such as `agent { policy = "read" }`."""
    return Need(lambda acl, state, query: acl.allows_level(subject, needed))


def special(capability: str) -> Need:
    """Require an operator capability."""
    return Need(lambda acl, state, query: acl.allows_special("operator", capability))


def _belonging(find: Find, *capabilities: str) -> Need:
    """Any of the capabilities in the object's namespace. For a missing object the handler responds."""

    def check(acl: ACL, state: Snapshot, query: Query) -> bool:
        found = find(state, query)
        return found is None or acl.allows(found.namespace, *capabilities)

    return Need(check, capabilities, find)


def _alloc(state: Snapshot, query: Query) -> Any:
    return state.alloc(query.path.get("alloc_id") or query.text("allocID"))


def _deployment(state: Snapshot, query: Query) -> Any:
    return state.deployment(query.path["deployment_id"])


def _eval(state: Snapshot, query: Query) -> Any:
    return state.eval(query.path["eval_id"])


def _volume(state: Snapshot, query: Query) -> Any:
    return next((one for one in state.host_volumes() if one.id == query.path["volume_id"]), None)


def _claim(state: Snapshot, query: Query) -> Any:
    return state.rows("task_volume").get(query.path["claim_id"])


of_alloc: Final = partial(_belonging, _alloc)
of_deployment: Final = partial(_belonging, _deployment)
of_eval: Final = partial(_belonging, _eval)
of_host_volume: Final = partial(_belonging, _volume)
of_claim: Final = partial(_belonging, _claim)


def _may_run_commands(acl: ACL, state: Snapshot, query: Query) -> bool:
    """A task without isolation, or with the Ray token, controls its host: exec in it needs `alloc-node-exec`."""
    alloc = _alloc(state, query)
    job = None if alloc is None else state.job_of(alloc)
    group = None if alloc is None or job is None else job.group(alloc.task_group)
    if alloc is None or not acl.allows(alloc.namespace, "alloc-exec"):
        return alloc is None
    node = state.node(alloc.node_id)
    attributes = node.attributes if node else {}
    is_open = group is None or any(
        not is_isolated(task.driver, attributes) or (task.orch is not None and task.orch.ray_driver)
        for task in group.tasks
        if query.text("task") in ("", task.name)
    )
    return not is_open or acl.allows(alloc.namespace, "alloc-node-exec")


def _may_read_files(acl: ACL, state: Snapshot, query: Query) -> bool:
    alloc = _alloc(state, query)
    enough = ("read-logs", "read-fs") if query.path.get("verb") == "logs" else ("read-fs",)
    return alloc is None or acl.allows(alloc.namespace, *enough)


def is_own_job(acl: ACL, query: Query) -> bool:
    own = acl.workload
    return own is not None and (own.namespace, own.launch or own.job) == (query.namespace, query.text("job"))


def _may_read_blobs(acl: ACL, state: Snapshot, query: Query) -> bool:
    is_private = blobs.is_private(query.path.get("name", ""))
    return is_own_job(acl, query) or (not is_private and acl.allows(query.namespace, "read-logs", "read-fs"))


def may_read_upload(query: Query) -> bool:
    """An upload holds a whole project, which may include credentials, so `read-logs` is not enough."""
    acl = query.principal.acl
    return acl.is_management or is_own_job(acl, query) or acl.allows(query.namespace, "read-fs")


def _may_write_chunks(acl: ACL, state: Snapshot, query: Query) -> bool:
    if query.text("space"):
        return acl.is_management
    return acl.allows(query.namespace, "submit-job", "register-job")


def _may_read_chunks(acl: ACL, state: Snapshot, query: Query) -> bool:
    if query.text("space"):
        return acl.is_management
    return _may_write_chunks(acl, state, query) or _may_read_blobs(acl, state, query)


def _may_write_blob(acl: ACL, state: Snapshot, query: Query) -> bool:
    """Submitters upload input. Only the job's own tasks write results, which the caller will unpickle."""
    is_input = blobs.writer_of(query.path["name"]) in (blobs.Writer.SUBMITTER, blobs.Writer.TEAM)
    return is_own_job(acl, query) or (is_input and acl.allows(query.namespace, "submit-job", "register-job"))


def _may_read_history_health(acl: ACL, state: Snapshot, query: Query) -> bool:
    return acl.allows("*", "list-jobs") or acl.allows_level("operator", "read")


def _may_list_webhooks(acl: ACL, state: Snapshot, query: Query) -> bool:
    return acl.allows(query.namespace, "list-jobs") or acl.allows_level("operator", "read")


def _may_stop_job(acl: ACL, state: Snapshot, query: Query) -> bool:
    part = "purge-job" if query.flag("purge") else "deregister-job"
    return acl.allows(query.namespace, "submit-job", part)


SEARCHED: Final[Mapping[str, Callable[[ACL, str], bool]]] = {
    **dict.fromkeys(("jobs", "allocs", "evals", "deployment"), lambda acl, space: acl.allows(space, "read-job")),
    "nodes": lambda acl, space: acl.allows_level("node", "read"),
    "node_pools": lambda acl, space: acl.knows_pools(),
    "plugins": lambda acl, space: acl.allows_level("plugin", "list"),
    "volumes": lambda acl, space: acl.allows(space, "csi-list-volume", "csi-read-volume"),
    "host_volumes": lambda acl, space: acl.allows(space, "host-volume-read"),
    "scaling_policy": lambda acl, space: acl.allows(space, "read-job", "list-scaling-policies"),
    "vars": lambda acl, space: acl.knows("*"),
    "namespaces": lambda acl, space: acl.knows("*"),
    "quotas": lambda acl, space: acl.allows_level("quota", "read") or acl.knows("*"),
}
"""The permission for each search context; each match is also checked individually."""


def _may_search(acl: ACL, state: Snapshot, query: Query) -> bool:
    body = query.body if isinstance(query.body, dict) else {}
    context = next((str(value) for key, value in body.items() if key.lower() == "context"), "")
    asked = [SEARCHED[context]] if context in SEARCHED else list(SEARCHED.values())
    return any(allows(acl, query.namespace) for allows in asked)


def _may_read_some_quota(acl: ACL, state: Snapshot, query: Query) -> bool:
    return acl.allows_level("quota", "read") or acl.knows("*")


def _may_read_quota(acl: ACL, state: Snapshot, query: Query) -> bool:
    """Any capability in a namespace shows that namespace's quota."""
    users = state.namespaces_by_quota(query.path["name"])
    return acl.allows_level("quota", "read") or any(acl.knows(namespace.name) for namespace in users)


def _may_list_volumes(acl: ACL, state: Snapshot, query: Query) -> bool:
    return query.text("type") != "csi" or acl.allows(query.namespace, "csi-list-volume", "csi-read-volume")


def on_variable(operation: str) -> Need:
    """Require a capability on the variable of the path."""
    return Need(lambda acl, state, query: acl.allows_variable(query.namespace, query.path["path"], operation))


def on_pool(capability: str, and_nodes: str = "") -> Need:
    """Require a capability on the node pool of the path, and optionally a policy level for nodes."""

    def check(acl: ACL, state: Snapshot, query: Query) -> bool:
        return acl.allows_pool(query.path["name"], capability) and (
            not and_nodes or acl.allows_level("node", and_nodes)
        )

    return Need(check)


PUBLIC: Final = Need(lambda acl, state, query: True)
"""The response is the same for all callers, and the token is not even validated."""
OPEN: Final = Need(lambda acl, state, query: True)
"""Any caller is admitted; the response shows what its token may see."""
SELF: Final = Need(OPEN.check)
"""The only route whose error says that a token has expired."""
MANAGEMENT: Final = Need(lambda acl, state, query: acl.is_management)
READ_JOB: Final = spaces("read-job")
AGENT_READ, AGENT_WRITE = level("agent", "read"), level("agent", "write")
NODE_READ, NODE_WRITE = level("node", "read"), level("node", "write")
OPERATOR_READ, OPERATOR_WRITE = level("operator", "read"), level("operator", "write")
DELETE_BLOBS: Final = Need(lambda acl, _, query: acl.allows(query.namespace, "submit-job", "register-job"))
EVENTS: Final = Need(OPEN.check, is_exact=True)
"""Any caller is admitted, and each event is authorized separately."""
EXEC: Final = Need(_may_run_commands, finds=_alloc, is_late=True)
LIST_VOLUMES: Final = Need(_may_list_volumes)
LIST_WEBHOOKS: Final = Need(_may_list_webhooks)
OWN_JOB: Final = Need(lambda acl, _, query: is_own_job(acl, query))
OWN_WEBHOOK: Final = Need(lambda acl, _, query: acl.allows(query.namespace, "submit-job"))
READ_BLOBS: Final = Need(_may_read_blobs)
READ_CHUNKS: Final = Need(_may_read_chunks)
READ_FILES: Final = Need(_may_read_files, finds=_alloc)
READ_HISTORY_HEALTH: Final = Need(_may_read_history_health)
READ_NAMESPACE: Final = Need(lambda acl, state, query: acl.knows(query.path["name"]))
READ_QUOTA: Final = Need(_may_read_quota)
READ_SCALING_POLICY: Final = Need(OPEN.check, ("read-scaling-policy",))
READ_SERVICES: Final = Need(lambda acl, state, query: acl.allows_services(query.namespace))
READ_SOME_QUOTA: Final = Need(_may_read_some_quota)
SEARCH: Final = Need(_may_search)
SOME_POOL: Final = Need(lambda acl, state, query: acl.knows_pools())
READ_STACKS: Final = Need(_may_run_commands, finds=_alloc)
"""As `EXEC`, but the token cannot come later."""
STOP_JOB: Final = Need(_may_stop_job)
WRITE_CHUNKS: Final = Need(_may_write_chunks)
WRITE_BLOB: Final = Need(_may_write_blob)
