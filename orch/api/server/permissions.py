"""The permission that each route requires: the one table that authorization uses.

A row is a method and a path as the route was registered. `PUT` also covers `POST`, and `*` covers methods without their
own row. A route without a row is denied to every caller, and fails a test. `spaces` lists capabilities, any of which
suffices in the request's namespace; responses then show only namespaces where the token has one of them. When the
namespace is in the body, the row requires the capability in any namespace, and the handler checks the actual namespace
(`query.demand`).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from orch.acl.acl import ACL
from orch.api.server.query import Query
from orch.model.run_data import PRIVATE_PREFIX
from orch.state.snapshot import Snapshot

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
    """Require any of the capabilities in the request's namespace."""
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


def belonging(find: Find, *capabilities: str) -> Need:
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


def _may_run_commands(acl: ACL, state: Snapshot, query: Query) -> bool:
    """A task without isolation, or with the Ray token, controls its host: exec in it needs `alloc-node-exec`."""
    alloc = _alloc(state, query)
    job = None if alloc is None else state.job_of(alloc)
    group = None if alloc is None or job is None else job.group(alloc.task_group)
    if alloc is None or not acl.allows(alloc.namespace, "alloc-exec"):
        return alloc is None
    node = state.node(alloc.node_id)
    unisolated = (
        ("raw_exec",) if node and node.attributes.get("driver.python.isolated") == "1" else ("raw_exec", "python")
    )
    is_open = group is None or any(
        task.driver in unisolated or (task.orch is not None and task.orch.ray_driver)
        for task in group.tasks
        if query.text("task") in ("", task.name)
    )
    return not is_open or acl.allows(alloc.namespace, "alloc-node-exec")


def _may_read_files(acl: ACL, state: Snapshot, query: Query) -> bool:
    alloc = _alloc(state, query)
    enough = ("read-logs", "read-fs") if query.path.get("verb") == "logs" else ("read-fs",)
    return alloc is None or acl.allows(alloc.namespace, *enough)


def _is_own_job(acl: ACL, query: Query) -> bool:
    own = acl.workload
    return own is not None and (own.namespace, own.job) == (query.namespace, query.text("job"))


def _may_read_blobs(acl: ACL, state: Snapshot, query: Query) -> bool:
    is_private = query.path.get("name", "").startswith(PRIVATE_PREFIX)
    return _is_own_job(acl, query) or (not is_private and acl.allows(query.namespace, "read-logs", "read-fs"))


def _may_write_blob(acl: ACL, state: Snapshot, query: Query) -> bool:
    """Submitters upload input. Only the job's own tasks write results, which the caller will unpickle."""
    is_input = query.path["name"].startswith("part-")
    return _is_own_job(acl, query) or (is_input and acl.allows(query.namespace, "submit-job", "register-job"))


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


def _variable(operation: str) -> Need:
    return Need(lambda acl, state, query: acl.allows_variable(query.namespace, query.path["path"], operation))


def _pool(capability: str, and_nodes: str = "") -> Need:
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
JOB: Final = "/v1/job/{job_id:.*}"
ALLOC: Final = "/v1/client/allocation/{alloc_id}"

NEEDS: Final[Mapping[str, Need]] = {
    # jobs
    "GET /v1/jobs": spaces("list-jobs"),
    "* /v1/jobs/statuses": READ_JOB,
    "PUT /v1/jobs": somewhere("submit-job", "register-job"),
    "PUT /v1/jobs/parse": spaces("parse-job", "submit-job"),
    "PUT /v1/validate/job": READ_JOB,
    f"GET {JOB}": READ_JOB,
    f"PUT {JOB}": somewhere("submit-job", "register-job"),
    f"DELETE {JOB}": Need(_may_stop_job),
    **{f"GET {JOB}/{part}": READ_JOB for part in (
        "summary", "allocations", "evaluations", "deployments", "deployment", "services", "actions", "versions",
        "submission",
    )},
    f"GET {JOB}/scale": spaces("read-job", "read-job-scaling"),
    f"GET {JOB}/action": Need(_may_run_commands, finds=_alloc, is_late=True),
    f"PUT {JOB}/evaluate": spaces("submit-job", "evaluate-job"),
    f"PUT {JOB}/dispatch": spaces("dispatch-job"),
    f"PUT {JOB}/dispatch/payload": spaces("dispatch-job"),
    f"PUT {JOB}/periodic/force": spaces("submit-job", "dispatch-job", "force-periodic-job"),
    f"PUT {JOB}/revert": spaces("submit-job", "revert-job"),
    f"PUT {JOB}/stable": spaces("submit-job", "stable-job"),
    f"* {JOB}/versions/{{name}}/tag": spaces("submit-job", "tag-job-version"),
    f"PUT {JOB}/scale": spaces("scale-job", "submit-job"),
    f"PUT {JOB}/plan": somewhere("submit-job", "plan-job"),
    **{f"GET /v1/{path}": READ_JOB for path in ("outcome/job/{job_id:.*}", "health/job/{job_id:.*}", "health/jobs")},
    "GET /v1/multiregion/job/{job_id:.*}": READ_JOB,
    "PUT /v1/multiregion/call": MANAGEMENT,
    "GET /v1/history/health": Need(_may_read_history_health),
    "GET /v1/history/jobs": spaces("list-jobs"),
    "GET /v1/webhooks": Need(_may_list_webhooks),
    "* /v1/webhook/{name}": OPERATOR_WRITE,
    "GET /v1/scaling/policies": spaces("list-scaling-policies"),
    "GET /v1/scaling/policy/{policy_id}": Need(OPEN.check, ("read-scaling-policy",)),
    # the web UI's summaries
    **{f"GET /v1/ui/{path}": OPEN for path in (
        "session", "variable-capabilities", "overview", "allocation/{alloc_id}",
    )},
    **{f"GET /v1/ui/{path}": READ_JOB for path in ("jobs", "job", "source", "allocations")},
    **{f"GET /v1/ui/{path}": NODE_READ for path in (
        "nodes", "node/{node_id}", "capacity", "gpus", "gpu-totals", "usage/node", "ray", "ray/holders",
    )},
    "GET /v1/ui/usage/allocation/{alloc_id}": belonging(_alloc, "read-job"),
    "GET /v1/ui/gang-log": spaces("read-logs", "read-fs"),
    "PUT /v1/ui/parse": spaces("parse-job", "submit-job"),
    # allocations, evaluations, deployments
    "GET /v1/allocations": READ_JOB,
    "GET /v1/allocation/{alloc_id}": OPEN,
    "GET /v1/allocation/{alloc_id}/services": OPEN,
    "PUT /v1/allocation/{alloc_id}/stop": belonging(_alloc, "alloc-lifecycle"),
    "* /v1/allocation/{alloc_id}/{other:.*}": PUBLIC,
    "GET /v1/queue": READ_JOB,
    "PUT /v1/queue/forecast": READ_JOB,
    "GET /v1/evaluations": READ_JOB,
    "DELETE /v1/evaluations": MANAGEMENT,
    "GET /v1/evaluations/count": READ_JOB,
    "GET /v1/evaluation/{eval_id}": READ_JOB,
    "GET /v1/evaluation/{eval_id}/allocations": READ_JOB,
    "GET /v1/evaluation/{eval_id}/{other:.*}": READ_JOB,
    "PUT /v1/blob/{name}": Need(_may_write_blob),
    "GET /v1/blob/{name}": Need(_may_read_blobs),
    "GET /v1/blobs": Need(_may_read_blobs),
    "DELETE /v1/blobs": Need(lambda acl, _, query: acl.allows(query.namespace, "submit-job", "register-job")),
    "PUT /v1/calls": Need(lambda acl, _, query: _is_own_job(acl, query)),
    "GET /v1/calls": Need(_may_read_blobs),
    "GET /v1/usage/storage": Need(_may_read_some_quota),
    "GET /v1/evaluation/{eval_id}/explain": belonging(_eval, "read-job"),
    "GET /v1/deployments": READ_JOB,
    "GET /v1/deployment/{deployment_id}": READ_JOB,
    "GET /v1/deployment/{deployment_id}/{other:.*}": READ_JOB,
    "GET /v1/deployment/allocations/{deployment_id}": READ_JOB,
    **{f"PUT /v1/deployment/{verb}/{{deployment_id}}": belonging(_deployment, "submit-job", part) for verb, part in (
        ("promote", "promote-deployment"), ("pause", "pause-deployment"), ("fail", "fail-deployment"),
        ("unblock", "unblock-deployment"), ("allocation-health", "set-alloc-health-deployment"),
    )},
    # running tasks and their files
    "GET /v1/client/fs/{verb}/{alloc_id}": Need(_may_read_files, finds=_alloc),
    "* /v1/client/fs/ls/{alloc_id}": belonging(_alloc, "read-fs"),
    f"GET {ALLOC}/port-forward": belonging(_alloc, "alloc-port-forward"),
    f"GET {ALLOC}/exec": Need(_may_run_commands, finds=_alloc, is_late=True),
    f"PUT {ALLOC}/restart": belonging(_alloc, "alloc-lifecycle"),
    f"PUT {ALLOC}/signal": belonging(_alloc, "alloc-lifecycle"),
    f"GET {ALLOC}/pause": belonging(_alloc, "read-job"),
    f"PUT {ALLOC}/pause": belonging(_alloc, "alloc-lifecycle", "pause-allocation"),
    f"GET {ALLOC}/stats": belonging(_alloc, "read-job"),
    f"GET {ALLOC}/checks": belonging(_alloc, "read-job"),
    "GET /v1/allocation/{alloc_id}/checks": belonging(_alloc, "read-job"),
    f"* {ALLOC}/gc": belonging(_alloc, "submit-job", "gc-allocation"),
    f"GET {ALLOC}/snapshot": belonging(_alloc, "read-fs"),
    "* /v1/client/allocation/{rest:.*}": PUBLIC,
    # nodes and pools
    "GET /v1/client/stats": NODE_READ,
    "* /v1/client/gc": NODE_WRITE,
    "GET /v1/client/identity": NODE_READ,
    "PUT /v1/client/identity/renew": NODE_WRITE,
    "GET /v1/client/metadata": NODE_READ,
    "PUT /v1/client/metadata": NODE_WRITE,
    "GET /v1/nodes": NODE_READ,
    "GET /v1/node/{node_id}": NODE_READ,
    "GET /v1/node/{node_id}/allocations": NODE_READ,
    "GET /v1/node/{node_id}/{other:.*}": NODE_READ,
    **{f"PUT /v1/node/{{node_id}}/{verb}": NODE_WRITE for verb in ("drain", "eligibility", "evaluate", "purge")},
    "GET /v1/node/pools": OPEN,
    "PUT /v1/node/pools": Need(lambda acl, state, query: acl.knows_pools()),
    "GET /v1/node/pool/{name:.*}": _pool("read"),
    "GET /v1/node/pool/{name}/nodes": _pool("read", and_nodes="read"),
    "GET /v1/node/pool/{name}/jobs": _pool("read"),
    "PUT /v1/node/pool/{name:.*}": _pool("write"),
    "DELETE /v1/node/pool/{name:.*}": _pool("delete"),
    # namespaces, variables, services, volumes, search
    "GET /v1/namespaces": OPEN,
    "GET /v1/namespace/{name}": Need(lambda acl, state, query: acl.knows(query.path["name"])),
    "PUT /v1/namespace": MANAGEMENT,
    "PUT /v1/namespaces/plan": MANAGEMENT,
    "* /v1/namespace/{name}": MANAGEMENT,
    **{f"GET /v1/{path}": Need(_may_read_some_quota) for path in ("quotas", "quota-usages", "usage")},
    **{f"GET /v1/{path}": Need(_may_read_quota) for path in ("quota/{name}", "quota/usage/{name}")},
    "PUT /v1/quota": level("quota", "write"),
    "* /v1/quota/{name}": level("quota", "write"),
    "GET /v1/vars": OPEN,
    "GET /v1/var/{path:.*}": _variable("read"),
    "PUT /v1/var/{path:.*}": OPEN,
    "DELETE /v1/var/{path:.*}": _variable("destroy"),
    "* /v1/var/{path:.*}": PUBLIC,
    "GET /v1/services": Need(lambda acl, state, query: acl.allows_services(query.namespace)),
    "GET /v1/service/{name:.+}": Need(lambda acl, state, query: acl.allows_services(query.namespace)),
    "DELETE /v1/service/{name}/{service_id}": spaces("submit-job", "delete-service-registration"),
    "GET /v1/volumes": Need(_may_list_volumes),
    "GET /v1/volume/host/{volume_id}": spaces("host-volume-read"),
    "PUT /v1/volume/host/create": somewhere("host-volume-create"),
    "PUT /v1/volume/host/register": somewhere("host-volume-register"),
    "DELETE /v1/volume/host/{volume_id}": belonging(_volume, "host-volume-delete"),
    "DELETE /v1/volume/host/{volume_id}/delete": belonging(_volume, "host-volume-delete"),
    "* /v1/volumes/claims": spaces("host-volume-read"),
    "DELETE /v1/volumes/claim/{claim_id}": belonging(_claim, "host-volume-delete"),
    "GET /v1/volume/csi/{volume_id}": spaces("csi-read-volume"),
    "* /v1/volume/csi/{volume_id}/{part:.+}": PUBLIC,
    **{f"PUT /v1/{path}": somewhere("csi-write-volume") for path in (
        "volumes", "volume/csi/{volume_id}", "volume/csi/{volume_id}/create",
    )},
    **{f"DELETE /v1/volume/csi/{{volume_id}}{part}": spaces("csi-write-volume") for part in (
        "", "/delete", "/detach",
    )},
    "* /v1/volumes/external": spaces("csi-write-volume"),
    "* /v1/volumes/snapshot": spaces("csi-write-volume"),
    "GET /v1/plugins": level("plugin", "list"),
    "GET /v1/plugin/csi/{plugin_id}": level("plugin", "read"),
    "PUT /v1/search": Need(_may_search),
    "PUT /v1/search/fuzzy": Need(_may_search),
    # agents
    "GET /v1/agent/health": PUBLIC,
    "GET /v1/agent/members": NODE_READ,
    **{f"GET /v1/agent/{what}": AGENT_READ for what in (
        "self", "servers", "schedulers", "schedulers/config", "monitor", "monitor/export", "host",
    )},
    **{f"PUT /v1/agent/{what}": AGENT_WRITE for what in ("servers", "join", "force-leave", "schedulers/config")},
    "PUT /v1/agent/reload": AGENT_WRITE,
    "* /v1/agent/keyring/{what}": AGENT_WRITE,
    "GET /v1/agent/pprof/{profile}": AGENT_WRITE,
    "GET /debug/pprof/{profile}": AGENT_WRITE,
    "GET /v1/status/leader": PUBLIC,
    "GET /v1/status/peers": PUBLIC,
    "GET /v1/regions": PUBLIC,
    "GET /v1/federation/hello": PUBLIC,
    "GET /v1/operator/federation": OPERATOR_READ,
    "GET /v1/metrics": PUBLIC,
    # operators
    "* /v1/operator/raft/{rest:.*}": MANAGEMENT,
    "GET /v1/operator/raft/configuration": MANAGEMENT,
    "* /v1/operator/raft/peer": MANAGEMENT,
    "PUT /v1/operator/raft/promote": MANAGEMENT,
    "PUT /v1/operator/raft/transfer-leadership": MANAGEMENT,
    "* /v1/operator/autopilot/{rest:.*}": OPERATOR_READ,
    "GET /v1/operator/autopilot/configuration": OPERATOR_READ,
    "PUT /v1/operator/autopilot/configuration": OPERATOR_WRITE,
    "* /v1/operator/autopilot/health": OPERATOR_READ,
    "GET /v1/operator/scheduler/configuration": OPERATOR_READ,
    "PUT /v1/operator/scheduler/configuration": OPERATOR_WRITE,
    "GET /v1/operator/snapshot": special("snapshot-save"),
    "PUT /v1/operator/snapshot": MANAGEMENT,
    "GET /v1/operator/upgrade-check/{check}": OPERATOR_READ,
    "GET /v1/operator/hardening": OPERATOR_READ,
    "GET /v1/operator/license": special("license-read"),
    "PUT /v1/operator/license": OPERATOR_WRITE,
    "* /v1/operator/utilization": OPERATOR_READ,
    "GET /v1/operator/keyring/keys": special("keyring-read"),
    "PUT /v1/operator/keyring/rotate": special("keyring-rotate"),
    "DELETE /v1/operator/keyring/key/{key_id}": special("keyring-delete"),
    "* /v1/operator/keyring/{rest:.*}": special("keyring-read"),
    "PUT /v1/acl/identity/client-introduction-token": NODE_WRITE,
    "PUT /v1/system/gc": MANAGEMENT,
    "PUT /v1/system/reconcile/summaries": MANAGEMENT,
    # ACL endpoints
    "PUT /v1/acl/bootstrap": PUBLIC,
    "PUT /v1/acl/login": PUBLIC,
    "PUT /v1/acl/oidc/auth-url": PUBLIC,
    "PUT /v1/acl/oidc/complete-auth": PUBLIC,
    "PUT /v1/acl/token/onetime/exchange": PUBLIC,
    "PUT /v1/acl/token/onetime": OPEN,
    "GET /v1/acl/token/self": SELF,
    "GET /v1/acl/tokens": MANAGEMENT,
    "GET /v1/acl/token/{accessor_id}": OPEN,
    "PUT /v1/acl/token": MANAGEMENT,
    "* /v1/acl/token/{accessor_id}": MANAGEMENT,
    "GET /v1/acl/policies": OPEN,
    "GET /v1/acl/policy/self": OPEN,
    "GET /v1/acl/policy/{name}": OPEN,
    "* /v1/acl/policy/{name}": MANAGEMENT,
    "GET /v1/acl/roles": OPEN,
    "GET /v1/acl/role/{id}": OPEN,
    "GET /v1/acl/role/name/{name}": OPEN,
    "PUT /v1/acl/role": MANAGEMENT,
    "* /v1/acl/role/{id}": MANAGEMENT,
    "GET /v1/acl/auth-methods": PUBLIC,
    **{f"* /v1/acl/{path}": MANAGEMENT for path in (
        "auth-method", "auth-method/{name}", "binding-rules", "binding-rule", "binding-rule/{id}",
    )},
    # responses that reveal nothing about the cluster
    **{f"GET {path}": PUBLIC for path in (
        "/.well-known/jwks.json", "/.well-known/openid-configuration", "/ui/{page:.*}", "/ui/files/{name:.*}",
        "/v1/openapi.json", "/v1/node/", "/v1/service/", "/v1/volume/csi/", "/v1/volume/host/", "/v1/plugin/csi/",
        "/v1/acl/policy/",
        "/v1/client/fs/",
    )},
    **{f"* /v1/{path}": PUBLIC for path in (
        "sentinel/{rest:.*}", "recommendations",
        "recommendation", "recommendations/{rest:.*}", "recommendation/{rest:.*}",
    )},
    # each event is authorized separately
    "GET /v1/event/stream": Need(OPEN.check, is_exact=True),
}  # fmt: skip


def need_of(method: str, path: str) -> Need | None:
    """A route's permission; None denies every caller."""
    method = {"POST": "PUT", "OPTIONS": "GET"}.get(method, method)
    return NEEDS.get(f"{method} {path}") or NEEDS.get(f"* {path}")
