"""The state as filtered for one token: every read method is covered, and hidden objects appear not to exist."""

from __future__ import annotations

from orch.core.acl.acl import ACL
from orch.core.acl.policy import read_policy
from orch.core.acl.visible import JOB_KEYS, MANY, OF_JOB, ONE, VisibleState, hears
from orch.core.state.snapshot import Snapshot
from orch.core.state.store import StateStore
from orch.model.command import EvalUpdate, Event, NamespaceUpsert, VarApplyState
from orch.model.scheduling.waiting import Reservation, Waiting
from orch.model.tenants.security import Namespace, StoredVariable
from tests.support.broker_cluster import Cluster, make_alloc, make_eval, make_node

PLAIN = {
    "expire", "rows", "table_names", "table_index", "job_allocs_index", "node_allocs_index", "job_evals_index",
    "job_deployments_index", "waiting_alloc_count", "node", "node_by_secret", "scheduler_config", "cluster_id",
    "autopilot_config", "root_key", "root_keys", "one_time_tokens", "receipt", "namespaces_by_quota", "reserved",
    "stopping", "purged_allocs", "node_count", "service_index", "has_generation", "output_bytes", "unfinished_bytes",
}  # fmt: skip
"""Methods that return no namespaced data, or are called only by routes that check their own permission."""


def _rights(text: str) -> ACL:
    return ACL([read_policy(text)])


def test_every_state_read_method_has_a_visibility_rule() -> None:
    """A new read method must declare which tokens may see its records."""
    without_records = {"had_tls_at", "index", "level", "rule", "old_rules"}
    methods = {name for name in dir(Snapshot) if not name.startswith(("_", "acl_"))} - without_records
    assert methods - PLAIN == {*ONE, *MANY, *OF_JOB, *JOB_KEYS}


def test_unauthorized_namespaces_and_variables_are_hidden() -> None:
    """Other namespaces and their variables are missing from lists, tables and lookups by name."""
    store = StateStore()
    store.apply(2, NamespaceUpsert(namespaces=(Namespace(name="mine"), Namespace(name="theirs"))))
    for index, namespace in enumerate(("mine", "theirs"), start=3):
        variable = StoredVariable(namespace=namespace, path="config/db")
        store.apply(index, VarApplyState(op="set", var=variable))
    acl = _rights('namespace "mine" {\n policy = "read"\n variables { path "config/*" { capabilities = ["read"] } }\n}')
    state = VisibleState(store.snapshot(), acl, ("read-job",))
    assert [one.name for one in state.namespaces()] == ["mine"]
    assert [one.namespace for one in state.variables()] == ["mine"]
    assert state.variable("theirs", "config/db") is None
    assert [key[0] for key in state.rows("variables")] == ["mine"]


def test_events_reach_only_tokens_that_may_read_their_subject() -> None:
    """This also holds for a subscription to all namespaces. Topics without a rule need a management token."""
    acl = _rights('namespace "mine" { policy = "read" }')

    def event(topic: str, namespace: str) -> Event:
        return Event(topic=topic, type="", key="k", namespace=namespace, index=1, payload=None)

    assert hears(acl, event("Job", "mine"))
    assert not hears(acl, event("Job", "theirs"))
    assert not hears(acl, event("Node", ""))
    assert not hears(acl, event("ACLToken", ""))
    assert hears(ACL(is_management=True), event("ACLToken", ""))


def test_jobs_and_their_related_objects_need_the_routes_capability() -> None:
    cluster = Cluster(make_node("n1"))
    cluster.place(make_alloc("a", "n1"))
    cluster.apply(EvalUpdate(evals=(make_eval("b", status="blocked", waiting=Waiting(reservation=Reservation())),)))

    def seen(rules: str) -> list[bool]:
        state = VisibleState(cluster.store.snapshot(), _rights(rules), ("read-job",))
        return [
            state.job("default", "web") is not None, state.alloc("a") is not None, any(state.evals()),
            len(state.allocs_by_node("n1")) == 1, state.job_summary("default", "web") is not None,
            state.live_alloc_count("default", "web") > 0, state.eval_count("default", "web") > 0,
            state.live_eval_count("default", "web") > 0, any(state.blocked_jobs()), any(state.reserving_jobs()),
        ]  # fmt: skip

    assert all(seen('namespace "default" { policy = "read" }'))
    assert not any(seen('namespace "other" { policy = "read" }'))
    assert not any(seen('namespace "default" { capabilities = ["list-jobs"] }'))
