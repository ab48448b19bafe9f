"""Removes what a deleted namespace owned, so that a namesake starts empty.

Every table is purged unless this module names the table, so a new table cannot be forgotten.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from operator import attrgetter
from typing import Any, Final

from msgspec.structs import replace

from orch.core.state.apply import run_data
from orch.core.state.rows.tables import Tables, scaling_target
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads import job_history, releases
from orch.core.state.workloads.jobs import remove_job
from orch.model.command import NamespaceDelete
from orch.model.errors import short_list
from orch.model.jobs.job import DEAD
from orch.model.jobs.job_history import HISTORY
from orch.model.run_data import stored
from orch.model.run_data.names import release_of, variable_path
from orch.model.run_data.segments import LAYOUTS, SEGMENTS
from orch.model.runs.kinds import owns_secrets
from orch.model.tenants.usage import NONE

CLUSTER_WIDE: Final = frozenset(
    {"nodes", "node_pools", "csi_plugins", "namespaces", "scheduler_config", "cluster_meta", "autopilot-config",
     "acl_policy", "acl_token", "acl_token_bootstrap", "acl_roles", "acl_auth_methods", "acl_binding_rules",
     "one_time_token", "root_keys", "quota_specs", "regions", "federation", "restore_parts", "receipts",
     "revoked_tokens", stored.GARBAGE, stored.CLOCK}
)  # fmt: skip
EXEMPT: Final[Mapping[str, str]] = {
    "variables": "a run's own variable goes with its job, and a namespace that has others cannot be deleted",
    **dict.fromkeys(("host_volumes", "csi_volumes"), "a namespace that has any cannot be deleted"),
    **dict.fromkeys(("namespace_usage", "daily_usage"), "totals are kept, and renamed when a namesake is created"),
    **dict.fromkeys(
        (stored.RECORDS, stored.CHUNKS, stored.USAGE, SEGMENTS, LAYOUTS), "reference counts decide when the bytes go"
    ),
    HISTORY: "a row stays as an empty tombstone until its archived pieces are deleted",
    "purged_allocs": "they hold a node's capacity until their tasks have exited",
}
"""Tables with namespaces whose rows are not simply deleted, with the reasons."""
NAMESPACE_OF: Final[Mapping[str, Callable[[Any], str]]] = {
    "job_version": lambda versions: versions[0].namespace,
    "scaling_policy": lambda policy: scaling_target(policy)[0],
}
"""The tables whose rows have no field `namespace`."""


def lasting_variables(name: str, view: Snapshot) -> list[str]:
    """The variable paths that would outlast the namespace."""
    purged = {*view.rule(variables_of_runs)(name, view), *releases.release_variables(view, name)}
    return [variable.path for variable in view.variables(name) if variable.path not in purged]


def variables_of_runs(name: str, view: Snapshot) -> list[str]:
    """The paths of the variables that go with their jobs."""
    return [variable_path(job.id, release_of(job)) for job in view.jobs(name) if owns_secrets(job)]


def data_obstacles(name: str, view: Snapshot) -> list[str]:
    """A message for each kind of data that the user must delete before the namespace."""
    kinds = {
        "CSI volume": [f'"{volume.id}"' for volume in view.csi_volumes() if volume.namespace == name],
        "host volume": [f'"{volume.name}" ({volume.id})' for volume in view.host_volumes() if volume.namespace == name],
        "variable": [f'"{path}"' for path in lasting_variables(name, view)],
        "data name": sorted(f'"{one.name}"' for one in view.data_names(name)),
    }
    messages = []
    for kind, labels in kinds.items():
        if labels:
            noun = kind if len(labels) == 1 else f"{kind}s"
            messages.append(f'namespace "{name}" still has the {noun} {short_list(labels)}: delete its {kind}s first')
    return messages


def purge_namespace(name: str, view: Snapshot, *, into: Tables) -> None:
    """Delete the rows of a namespace in which nothing runs."""
    deletion = NamespaceDelete(namespaces=(name,))
    job_history.follow_purges(deletion, into=into)
    run_data.follow_jobs(deletion, view, len(into.journal.changes), into=into)
    for job_id in sorted(job.id for job in view.jobs(name)):
        remove_job(name, job_id, view, into=into)
    for table_name in sorted(into.all.keys() - CLUSTER_WIDE - EXEMPT.keys()):
        namespace_of = NAMESPACE_OF.get(table_name, attrgetter("namespace"))
        for key in sorted(key for key, row in into.all[table_name].rows.items() if namespace_of(row) == name):
            into.all[table_name].delete(key)


def purge_namesake(name: str, view: Snapshot, *, into: Tables) -> None:
    """Before a namespace is created: set the usage totals of a deleted namesake aside, under a name that is invalid
    for a namespace, and delete any finished jobs that the namesake has left."""
    if view.namespace(name) is not None or any(job.status != DEAD for job in view.jobs(name)):
        return
    usage = view.namespace_usage(name)
    if usage is not None or any(True for _ in view.jobs(name)):
        purge_namespace(name, view, into=into)
    if usage is None:
        return
    former = f"{name}~{view.index}"
    into.namespace_usage.delete(name)
    into.namespace_usage.put(replace(usage, namespace=former, rate=NONE))
    for day in sorted(into.days_by_namespace.find(name), key=attrgetter("day")):
        into.daily_usage.delete((name, day.day))
        into.daily_usage.put(replace(day, namespace=former))
