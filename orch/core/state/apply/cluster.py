"""Applies commands for the scheduler configuration, namespaces, services, host volumes and the cluster ID."""

from __future__ import annotations

from msgspec.structs import replace

from orch.core.state.rows.stamps import stamped
from orch.core.state.rows.tables import Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.accounting import start_accounting
from orch.core.state.tenants.namespace_purge import data_obstacles, purge_namesake, purge_namespace
from orch.formats import run_meta
from orch.model.command import (
    ClusterMetadata,
    HostVolumeDelete,
    HostVolumeRegister,
    NamespaceDelete,
    NamespaceUpsert,
    SchedulerConfigUpdate,
    ServiceRegistrationDeleteByID,
    ServiceRegistrationDeleteByNodeID,
    ServiceRegistrationUpsert,
)
from orch.model.errors import Conflict, NotFound
from orch.model.jobs.history import ClusterIdentity
from orch.model.jobs.job import DEAD
from orch.model.jobs.service import ServiceRegistration
from orch.model.levels import TLS_LEVEL
from orch.model.volumes.volume import HostVolume


def update_config(command: SchedulerConfigUpdate, view: Snapshot, *, into: Tables) -> None:
    """Update the scheduler configuration.

    Raises: Conflict, with the current configuration, if `cas` is set and the check-and-set fails.
    """
    existing = view.scheduler_config()
    modified = 0 if existing is None else existing.modify_index
    if command.cas and modified != command.config.modify_index:
        raise Conflict("the scheduler configuration was modified concurrently: read it again", current=existing)
    into.scheduler_config.put(stamped(command.config, existing, view.index))


def record_cluster(command: ClusterMetadata, view: Snapshot, *, into: Tables) -> None:
    """Give the cluster its identity, once, raise its feature level, and start usage accounting."""
    if not view.cluster_id:
        identity = ClusterIdentity(cluster_id=command.cluster_id, create_time=command.create_time, level=command.level)
        into.cluster_meta.put(identity)
    elif command.level > view.level:
        if view.level < run_meta.BLOCK_LEVEL <= command.level:
            _migrate_runs(view, into=into)
        identity = replace(view.rows("cluster_meta")["cluster"], level=command.level)
        if view.level < TLS_LEVEL <= command.level:
            identity = replace(identity, tls_index=view.index)
        into.cluster_meta.put(identity)
    if command.accounting_start:
        start_accounting(command.accounting_start, into=into)


def _migrate_runs(view: Snapshot, *, into: Tables) -> None:
    """All versions change together and keep their indexes, so that no scheduler sees an update."""
    for table in (into.jobs, into.kept_version):
        for job in list(table.rows.values()):
            if (migrated := run_meta.migrated(job)) is not job:
                table.put(migrated)
    for versions in list(view.rows("job_version").values()):
        if (all_migrated := tuple(map(run_meta.migrated, versions))) != versions:
            into.job_version.put(all_migrated)


def upsert_namespaces(command: NamespaceUpsert, view: Snapshot, *, into: Tables) -> None:
    """Create or update namespaces. Raises: NotFound if a namespace's quota does not exist."""
    for namespace in command.namespaces:
        if namespace.quota and view.quota(namespace.quota) is None:
            raise NotFound(f'the quota "{namespace.quota}" of namespace "{namespace.name}" does not exist')
        view.rule(purge_namesake)(namespace.name, view, into=into)
        into.namespaces.put(stamped(namespace, view.namespace(namespace.name), view.index))


def delete_namespaces(command: NamespaceDelete, view: Snapshot, *, into: Tables) -> None:
    """Delete namespaces atomically. They must have no non-terminal objects."""
    for name in command.namespaces:
        if name == "default":
            raise Conflict("the default namespace cannot be deleted")
        if view.namespace(name) is None:
            raise NotFound("namespace not found: see `orch namespace list`")
        _check_empty(name, view)
        into.namespaces.delete(name)
        view.rule(purge_namespace)(name, view, into=into)


def _check_empty(name: str, view: Snapshot) -> None:
    job = next((job.id for job in view.jobs(name) if job.status != DEAD), None)
    if job is not None:
        raise Conflict(f'namespace "{name}" has non-terminal jobs, such as "{job}": stop them first')
    if obstacles := data_obstacles(name, view):
        raise Conflict("\n".join(obstacles))


def upsert_services(command: ServiceRegistrationUpsert, view: Snapshot, *, into: Tables) -> None:
    """Register service instances; an unchanged registration writes nothing."""
    for service in command.services:
        existing = view.service(service.namespace, service.id)
        if existing is None or not _same_service(existing, service):
            into.service_registrations.put(stamped(service, existing, view.index))


def _same_service(old: ServiceRegistration, new: ServiceRegistration) -> bool:
    return replace(new, create_index=old.create_index, modify_index=old.modify_index) == old


def delete_service(command: ServiceRegistrationDeleteByID, view: Snapshot, *, into: Tables) -> None:
    """Deregister one service instance."""
    if view.service(command.namespace, command.id) is None:
        raise NotFound("service registration not found: see `orch service info`")
    into.service_registrations.delete((command.namespace, command.id))


def delete_node_services(command: ServiceRegistrationDeleteByNodeID, view: Snapshot, *, into: Tables) -> None:
    """Deregister all service instances of a node."""
    for service in view.services_by_node(command.node_id):
        into.service_registrations.delete((service.namespace, service.id))


def register_volume(command: HostVolumeRegister, view: Snapshot, *, into: Tables) -> None:
    """Store a dynamic host volume. It is ready once its node fingerprints it."""
    volume = command.volume
    node = view.node(volume.node_id)
    if view.namespace(volume.namespace) is None:
        raise Conflict(f"the namespace {volume.namespace} of host volume {volume.id} does not exist")
    if node is None:
        raise Conflict(f"the node {volume.node_id} of host volume {volume.id} does not exist")
    existing = view.host_volume(volume.namespace, volume.id)
    if volume.name in node.host_volumes:
        volume = replace(volume, state="ready")
    into.host_volumes.put(stamped(volume, existing, view.index))


def delete_volume(command: HostVolumeDelete, view: Snapshot, *, into: Tables) -> None:
    """Delete a dynamic host volume that is not in use."""
    volume = view.host_volume(command.namespace, command.volume_id)
    if volume is not None:
        user = _user_of(volume, view)
        if user is not None:
            raise Conflict(f"volume {volume.id} is still used: stop the allocation {user} first")
        into.host_volumes.delete((command.namespace, command.volume_id))
        for claim in list(view.rows("task_volume").values()):
            if claim.volume_id == volume.id:
                into.task_volume.delete(claim.id)
    into.host_volumes.touch()


def _user_of(volume: HostVolume, view: Snapshot) -> str | None:
    for alloc in view.allocs_by_node(volume.node_id):
        job = view.job_of(alloc)
        group = None if job is None else job.group(alloc.task_group)
        if alloc.is_client_terminal or group is None:
            continue
        if any(request.type == "host" and request.source == volume.name for request in group.volumes.values()):
            return alloc.id
    return None
