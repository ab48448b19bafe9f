"""Every route declares its permission."""

from __future__ import annotations

from functools import cache, partial
from importlib import import_module

import pytest

from orch.core.acl.acl import ACL
from orch.core.acl.policy import read_policy
from orch.core.state.store import StateStore
from orch.model.run_data.names import ARGUMENTS_PREFIX, STDIN_PREFIX
from orch.server.api.http.permissions import PUBLIC
from orch.server.api.http.query import Query
from orch.server.api.http.routes import ROUTES, Undocumented, call, raw, read
from orch.server.api.http.server import ROUTE_MODULES, import_routes
from tests.server.api.markers import outsider, single_capabilities
from tests.server.lone_replica import LoneReplica
from tests.support.cases import cases
from tests.support.given_state import state_of, version
from tests.support.state_commands import make_alloc
from tests.support.virtual_cluster import job


@pytest.mark.parametrize("declare", [read, call, partial(raw, "GET")])
def test_a_route_without_a_permission_cannot_be_declared(declare) -> None:
    with pytest.raises(TypeError, match="needs"):
        declare("/v1/new")


def test_the_only_public_writes_are_the_ways_to_get_a_token() -> None:
    for module in ROUTE_MODULES:
        import_module(f"orch.server.api.routes.{module}")
    writes = (route for route in ROUTES if route.methods != ("GET",) and route.gives is not Undocumented)
    assert {route.path for route in writes if route.needs is PUBLIC} == {
        "/v1/acl/bootstrap",
        "/v1/acl/login",
        "/v1/acl/oidc/auth-url",
        "/v1/acl/oidc/complete-auth",
        "/v1/acl/token/onetime/exchange",
    }


READERS = {"read-job"}
SUBMITTERS = {"submit-job", "register-job"}
FILE_READERS = {"read-fs", "read-logs"}
ADMITTED = {
    "GET /v1/data": READERS,
    "GET /v1/data/name/{ref:.*}": READERS,
    "GET /v1/data/inputs": READERS,
    "GET /v1/data/deletion/{ref:.*}": READERS,
    "GET /v1/data/lineage/{ref:.*}": READERS,
    "PUT /v1/data/name/{ref:.*}": {"submit-job"},
    "DELETE /v1/data/name/{ref:.*}": {"submit-job"},
    "PUT /v1/data/note/{ref:.*}": {"submit-job"},
    "PUT /v1/data/tag/{ref:.*}": {"submit-job"},
    "DELETE /v1/data/tag/{ref:.*}": {"submit-job"},
    "PUT /v1/data/share/{ref:.*}": {"submit-job"},
    "DELETE /v1/data/share/{ref:.*}": {"submit-job"},
    "GET /v1/tree": FILE_READERS,
    "GET /v1/tree/file": FILE_READERS,
    "GET /v1/run-data/version/{ref:.*}": {"read-fs"},
    "GET /v1/run-data/shared/{ref:.*}": {"read-fs"},
    "GET /v1/run-data/generations": FILE_READERS,
    "GET /v1/blobs": FILE_READERS,
    "DELETE /v1/blobs": SUBMITTERS,
    "GET /v1/calls": FILE_READERS,
    "PUT /v1/calls": set(),
    "PUT /v1/runs/certificate": set(),
    "PUT /v1/calls/submit": SUBMITTERS,
    "PUT /v1/calls/close": SUBMITTERS,
    "PUT /v1/calls/cancel": SUBMITTERS,
    "PUT /v1/calls/cancel-ranges": SUBMITTERS,
    "GET /v1/history/jobs": {"list-jobs"},
    "GET /v1/history/expiry": READERS,
    "PUT /v1/history/keep": SUBMITTERS,
    "DELETE /v1/history/keep": SUBMITTERS,
    "GET /v1/runs/list": READERS,
    "GET /v1/runs/counts": READERS,
    "GET /v1/runs/summary": READERS,
    "GET /v1/runs/output": FILE_READERS,
    "GET /v1/ui/activity": {*READERS, "list-jobs"},
    "GET /v1/ui/jobs": READERS,
    "GET /v1/ui/allocations": READERS,
    "GET /v1/ui/gang-log": FILE_READERS,
    "GET /v1/run-data/describe": FILE_READERS,
    "GET /v1/run-data/blob/{name}": FILE_READERS,
    "GET /v1/run-data/access": FILE_READERS | SUBMITTERS,
    "GET /v1/run-data/chunk/{digest}": FILE_READERS | SUBMITTERS,
    "PUT /v1/run-data/chunk/{digest}": SUBMITTERS,
    "PUT /v1/run-data/reserve": SUBMITTERS,
    "PUT /v1/run-data/blobs": SUBMITTERS,
    "PUT /v1/run-data/commit": SUBMITTERS,
    "PUT /v1/run-data/resume": SUBMITTERS,
    "PUT /v1/run-data/repeat": SUBMITTERS,
    "GET /v1/run-data/health": {"list-jobs", "outsider", "operator-read", "operator-write"},
    "GET /v1/history/health": {"list-jobs", "outsider", "operator-read", "operator-write"},
    "GET /v1/multiregion/job/{job_id:.*}": READERS,
    "PUT /v1/operator/snapshot/preview": set(),
    "PUT /v1/operator/archive/take-over": set(),
    "PUT /v1/operator/run-data/take-over": set(),
    "PUT /v1/operator/upgrade/finalize": set(),
}
"""For the routes of runs and their data: the single capabilities that are enough. Other teams get nothing."""


@cache
def single_acls():
    policies = {
        **dict(single_capabilities()),
        "outsider": outsider(),
        "operator-write": 'operator { policy = "write" }',
    }
    return {name: ACL([read_policy(rules)]) for name, rules in policies.items()}


def need_of(request):
    import_routes()
    method, path = request.split()
    return next(route.needs for route in ROUTES if route.path == path and method in route.methods)


def admitted(request, **path):
    need, state, query = need_of(request), StateStore().snapshot(), Query(path=path, values={"job": "train"})
    return {name for name, acl in single_acls().items() if need.check(acl, state, query)}


@pytest.mark.parametrize("route", ADMITTED)
def test_the_capabilities_that_admit_a_request(route):
    assert admitted(route) == ADMITTED[route]


@cases(
    "name, writers, readers",
    an_upload=("part-0", SUBMITTERS, FILE_READERS),
    standard_input=(f"{STDIN_PREFIX}0", SUBMITTERS, set()),
    arguments_of_a_call=(f"{ARGUMENTS_PREFIX}0", SUBMITTERS, set()),
    a_result_that_the_caller_unpickles=("result-0", set(), FILE_READERS),
)
def test_who_may_write_and_read_a_blob(name, writers, readers):
    assert admitted("PUT /v1/blob/{name}", name=name) == writers
    assert admitted("GET /v1/blob/{name}", name=name) == readers


@cases(
    "capabilities, is_admitted",
    exec_alone_is_not_enough_without_isolation=('"alloc-exec"', False),
    node_exec_alone=('"alloc-node-exec"', False),
    both=('"alloc-exec", "alloc-node-exec"', True),
    readers=('"read-job", "read-logs", "read-fs"', False),
)
def test_stacks_need_the_permissions_of_exec(capabilities, is_admitted):
    world = LoneReplica()
    world.submit(job("train", seconds=1))
    acl = ACL([read_policy(f'namespace "default" {{ capabilities = [{capabilities}] }}')])
    need = need_of("GET /v1/client/allocation/{alloc_id}/stacks")
    assert need.check(acl, world.state, Query(path={"alloc_id": world.live("train")[0].id})) == is_admitted
    assert not need.is_late, "no later check would follow"


@cases(
    "names, routes",
    agent_readers=(
        "agent-read agent-write",
        "GET agent/self, GET agent/servers, GET agent/schedulers, GET agent/schedulers/config, GET agent/host",
    ),
    agent_writers=(
        "agent-write",
        "PUT agent/servers, PUT agent/reload, PUT agent/schedulers/config, PUT agent/keyring/{what}",
    ),
    node_readers=(
        "node-read node-write",
        "GET agent/members, GET client/stats, GET client/metadata, GET client/identity, GET ui/usage/node, "
        "GET ui/ray, GET ui/ray/holders",
    ),
    node_writers=("node-write", "PUT client/gc, POST client/metadata, PUT client/identity/renew"),
    operator_readers=(
        "operator-read operator-write",
        "GET operator/scheduler/configuration, GET operator/hardening, GET operator/upgrade/status",
    ),
    operator_writers=("operator-write", "PUT operator/scheduler/configuration, PUT operator/license"),
    only_management=(
        "",
        "PUT system/gc, PUT system/reconcile/summaries, DELETE evaluations, PUT quota, DELETE quota/{name}",
    ),
)
def test_the_routes_of_the_cluster_admit(names, routes):
    found = {route: admitted(route.replace(" ", " /v1/")) for route in routes.split(", ")}
    assert found == {route: set(names.split()) for route in found}


@cases(
    "route, names",
    forwarded_port=("GET /v1/client/allocation/{alloc_id}/port-forward", {"alloc-port-forward"}),
    files=("GET /v1/client/fs/ls/{alloc_id}", {"read-fs"}),
    statistics=("GET /v1/client/allocation/{alloc_id}/stats", READERS),
    usage_plot=("GET /v1/ui/usage/allocation/{alloc_id}", READERS),
    pause=("PUT /v1/client/allocation/{alloc_id}/pause", {"alloc-lifecycle", "pause-allocation"}),
)
def test_the_capabilities_in_an_allocations_own_namespace_that_admit_its(route, names):
    state, query = state_of(version(0), make_alloc("a")), Query(path={"alloc_id": "a"}, values={"namespace": "other"})
    assert {name for name, acl in single_acls().items() if need_of(route).check(acl, state, query)} == names
