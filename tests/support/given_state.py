"""A real state store that starts with the given rows, for tables of cases in which a row is one situation."""

from collections import defaultdict

from orch.core.state.rows.tables import Tables
from orch.core.state.store import StateStore
from orch.model.allocs.alloc import AllocDeploymentStatus
from orch.model.command import ClusterMetadata
from orch.model.jobs.job import Job
from orch.model.levels import FORMAT_VERSION
from orch.model.scheduling.deployment import Deployment, GroupDeployment
from tests.support.state_commands import make_job

_INDEX = 100
_TABLE_OF = {
    "StoredVariable": "variables",
    "ACLPolicy": "acl_policy",
    "ACLToken": "acl_token",
    "Allocation": "allocs",
    "DataRecord": "data_records",
    "DataUsage": "data_usage",
    "Deployment": "deployment",
    "EndpointToken": "endpoint_tokens",
    "Evaluation": "evals",
    "HostVolume": "host_volumes",
    "JobHistory": "job_history",
    "Namespace": "namespaces",
    "Node": "nodes",
    "QuotaSpec": "quota_specs",
    "Region": "regions",
    "RevokedToken": "revoked_tokens",
    "RolloutPart": "rollout_parts",
    "ScalingHistory": "scaling_event",
    "Segment": "data_segments",
    "Webhook": "webhooks",
}
_TABLE_ORDER = tuple(Tables().all)

HEALTHY = AllocDeploymentStatus(healthy=True)
UNHEALTHY = AllocDeploymentStatus(healthy=False)
HEALTHY_CANARY = AllocDeploymentStatus(healthy=True, canary=True)


def store_of(*records, level=FORMAT_VERSION, cluster_id="c"):
    """Of several versions of a job, the highest is the current version."""
    empty = StateStore().snapshot()
    rows = defaultdict(list, node_pools=list(empty.node_pools()))
    if not any(type(record).__name__ == "Namespace" and record.name == "default" for record in records):
        rows["namespaces"] += empty.namespaces()
    versions = defaultdict(list)
    for record in records:
        if isinstance(record, Job):
            versions[record.namespace, record.id].append(record)
        else:
            rows[_TABLE_OF[type(record).__name__]].append(record)
    for jobs in versions.values():
        newest_first = tuple(sorted(jobs, key=lambda job: -job.version))
        rows["jobs"].append(newest_first[0])
        rows["job_version"].append(newest_first)
    tables = {name: rows[name] for name in sorted(rows, key=_TABLE_ORDER.index)}
    store = StateStore.restore(_INDEX, dict.fromkeys(tables, _INDEX), tables)
    after(store, ClusterMetadata(cluster_id=cluster_id, level=level))
    return store


def state_of(*records, **settings):
    return store_of(*records, **settings).snapshot()


def after(store, *commands):
    """Apply the commands, and return the new state."""
    for command in commands:
        store.apply(store.index + 1, command)
    return store.snapshot()


def group(name="api", count=2, code="a", *, task=None, **fields):
    """Groups with another `code` have other content."""
    main = {"Name": "main", "Driver": "exec", "Env": {"CODE": code}, **(task or {})}
    return {"Name": name, "Count": count, "Tasks": [main], **fields}


def version(number, *groups, stable=False, rejected=(), rollout_time=0, **fields):
    """A version of the job `web`."""
    job = make_job(TaskGroups=list(groups or [group()]), **fields)
    return job.changed(version=number, stable=stable, rejected_groups=rejected, rollout_time=rollout_time)


def endpoint(number=0, count=1, code="a", *, replicas=(0, 5), **fields):
    """A version of the endpoint `web`."""
    block = {"MinReplicas": replicas[0], "MaxReplicas": replicas[1]}
    return version(number, group(count=count, code=code), Orch={"Endpoint": block}, **fields)


def deployment(status="running", *, groups=None, **fields):
    """The deployment `d` of the job `web`. `groups` has the fields of each group."""
    states = {name: GroupDeployment(**given) for name, given in (groups or {"api": {}}).items()}
    return Deployment(**{"id": "d", **fields}, namespace="default", job_id="web", status=status, task_groups=states)
