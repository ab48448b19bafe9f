"""Warnings about settings that are accepted but are probably mistakes, are deprecated, or have no effect."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC
from typing import Final

from orch.model.allocs.gang import PORT_LABEL
from orch.model.allocs.stopping import DEFAULT_STOP_LIMITS
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.jobs.service import Identity
from orch.model.lang.cron import BadCron, parse_cron
from orch.model.lang.quoting import quoted
from orch.model.spec.faults import Faults
from orch.model.spec.files.durations import format_duration
from orch.model.spec.intake.settings import ServerSettings
from orch.model.spec.validate.endpoint import warn_endpoint
from orch.model.spec.validate.placement import warn_unknown_targets
from orch.model.spec.validate.references import warn_references

_DELAY: Final = 'With `shutdown_delay = "5s"`, the service is deregistered before the task stops.'


def warn(job: Job, settings: ServerSettings, *, into: Faults) -> None:
    """Add the warnings for an accepted job."""
    for at, group in enumerate(job.task_groups):
        inner = into.inside(f"TaskGroups[{at}]")
        _warn_group(group, into=inner)
        into.head(f"In group {quoted(group.name)}: ", inner)
    _warn_auto_promote(job, into=into)
    _warn_constraints(job, into=into)
    if job.periodic is not None and job.periodic.spec:
        into.add('cron is obsolete: write crons = ["..."]', "Periodic.Spec")
    warn_endpoint(job, into=into)
    _warn_no_launch(job, into=into)
    _warn_gang_containers(job, into=into)
    for at, group in enumerate(job.task_groups):
        inner = into.inside(f"TaskGroups[{at}]")
        _warn_abrupt_end(group, into=inner)
        _warn_long_stop(group, into=inner)
        warn_references(group, into=inner)
        into.join(inner)
    _warn_vault_identities(job, into=into)
    if settings.is_known and not settings.allows_memory_oversubscription(job.node_pool):
        _warn_memory(job, into=into)


def _warn_constraints(job: Job, *, into: Faults) -> None:
    warn_unknown_targets(job.constraints, "", into=into)
    for at, group in enumerate(job.task_groups):
        warn_unknown_targets(group.constraints, f"TaskGroups[{at}].", into=into)
    for path, _, task in _tasks(job):
        warn_unknown_targets(task.constraints, f"{path}.", into=into)
        for at, device in enumerate(task.resources.devices if task.resources is not None else ()):
            warn_unknown_targets(device.constraints, f"{path}.Resources.Devices[{at}].", into=into)


def _warn_gang_containers(job: Job, *, into: Faults) -> None:
    for path, group, task in _tasks(job) if job.is_gang else ():
        has_own_network = any(network.mode not in ("", "host") for network in group.networks)
        is_published = task.config.get("network_mode") or PORT_LABEL in str(task.config.get("ports"))
        if task.driver in ("docker", "podman") and not (has_own_network or is_published or task.lifecycle):
            into.add(
                f"other gang members cannot reach MASTER_PORT in the container of task {quoted(task.name)}",
                f"{path}.Config",
                'Set `network_mode = "host"` in its config.',
            )


def _warn_no_launch(job: Job, *, into: Faults) -> None:
    periodic = job.periodic
    if periodic is None or not periodic.enabled or periodic.spec_type != "cron":
        return
    for at, spec in enumerate(periodic.specs or (periodic.spec,)):
        with suppress(BadCron):  # validation reports an invalid expression as an error
            if parse_cron(spec).next_after(0, UTC) is None:
                where = f"Periodic.Specs[{at}]" if periodic.specs else "Periodic.Spec"
                into.add(f"cron spec {quoted(spec)} never matches: there is no such day", where)


def _warn_auto_promote(job: Job, *, into: Faults) -> None:
    updates = {at: group.update for at, group in enumerate(job.task_groups) if group.update is not None}
    waiting = [at for at, update in updates.items() if update.canary and not update.auto_promote]
    if waiting and any(update.auto_promote for update in updates.values()):
        text = "some groups with canaries lack auto_promote, so the deployment waits for a manual promotion"
        into.add(text, f"TaskGroups[{waiting[0]}].Update.AutoPromote")


def _warn_group(group: TaskGroup, *, into: Faults) -> None:
    update = group.update
    if update is not None and group.count > 1 and update.max_parallel > group.count:
        into.add(
            f"max_parallel ({update.max_parallel}) exceeds the group's count ({group.count}), so an update "
            "replaces all allocations at once",
            "Update.MaxParallel",
        )
    if group.networks and group.networks[0].mbits > 0:
        into.add(
            "mbits is obsolete: remove it from the network block",
            "Networks[0].MBits",
        )
    for at, service in enumerate(group.services):
        if service.identity is not None:
            for text in _identity_warnings(service.identity):
                into.add(f"the identity of service {quoted(service.name)} {text}", f"Services[{at}].Identity")
    for at, task in enumerate(group.tasks):
        inner = into.inside(f"Tasks[{at}]")
        _warn_task(task, into=inner)
        into.head(f"In task {quoted(task.name)}: ", inner)


def _warn_task(task: Task, *, into: Faults) -> None:
    if task.orch is not None and task.orch.fresh:
        into.add("fresh is obsolete: remove it, since a version has only what its run wrote", "Orch.Fresh")
    resources = task.resources
    if resources is not None and resources.iops != 0:
        into.add("iops is obsolete: remove it from the resources block", "Resources.IOPS")
    if resources is not None and resources.networks:
        into.add(
            "a network block in a task's resources is obsolete: move it to the group",
            "Resources.Networks",
        )
    for at, template in enumerate(task.templates):
        inner = into.inside(f"Templates[{at}]")
        if template.vault_grace != 0:
            inner.add(
                f"vault_grace is obsolete and has no effect: remove it from template {at + 1}",
                "VaultGrace",
            )
        into.head("", inner)
    for at, identity in enumerate(task.identities):
        inner = into.inside(f"Identities[{at}]")
        for text in _identity_warnings(identity):
            inner.add(f'identity "{identity.name}" {text}')
        into.head("", inner)


def _identity_warnings(identity: Identity) -> tuple[str, ...]:
    found = []
    if not identity.audience:
        found.append("has no aud, so it does not say which service may accept it")
    elif len(identity.audience) > 1:
        found.append("has several audiences, and each of them can present it to the others")
    if identity.ttl == 0:
        found.append("has no ttl, so a leaked token does not expire")
    return tuple(found)


def _warn_long_stop(group: TaskGroup, *, into: Faults) -> None:
    delays = {f"Tasks[{at}].ShutdownDelay": task.shutdown_delay for at, task in enumerate(group.tasks)}
    for path, delay in {"ShutdownDelay": group.shutdown_delay or 0, **delays}.items():
        if delay > DEFAULT_STOP_LIMITS.ordinary:
            most = format_duration(DEFAULT_STOP_LIMITS.ordinary)
            into.add(f"nodes cut a shutdown_delay to {most}, unless their option max_stop_delay is higher", path)


def _warn_abrupt_end(group: TaskGroup, *, into: Faults) -> None:
    """Without a shutdown delay, clients still call a service while its task stops."""
    for at, task in enumerate(group.tasks):
        if task.services and not task.shutdown_delay:
            into.add(
                f"task {quoted(task.name)} of group {quoted(group.name)} has services and no shutdown_delay, so "
                "clients may still call it as it stops",
                f"Tasks[{at}].ShutdownDelay",
                _DELAY,
            )
    if group.shutdown_delay:
        return
    for service in group.services:
        named = group.task(service.task_name) if service.task_name else None
        if named is not None and not named.shutdown_delay:
            into.add(
                f"task {quoted(named.name)} serves a service of group {quoted(group.name)} and has no "
                "shutdown_delay, so clients may still call it as it stops",
                hint=_DELAY,
            )
    if any(not service.task_name for service in group.services) and not any(
        task.shutdown_delay for task in group.tasks
    ):
        into.add(
            f"group {quoted(group.name)} has services and no shutdown_delay, so clients may still call them "
            "as they stop",
            "ShutdownDelay",
            _DELAY,
        )


def _warn_vault_identities(job: Job, *, into: Faults) -> None:
    for path, _, task in _tasks(job):
        for at, identity in enumerate(task.identities if task.vault is None else ()):
            if identity.name.startswith("vault_"):
                into.add(
                    f'the identity "{identity.name}" of task "{task.name}" is unused without a vault block',
                    f"{path}.Identities[{at}]",
                )


def _warn_memory(job: Job, *, into: Faults) -> None:
    for path, group, task in _tasks(job):
        if task.resources is not None and task.resources.memory_max_mb != 0:
            into.add(
                f'memory_max of task "{group.name}.{task.name}" has no effect: memory oversubscription is off '
                "in the scheduler configuration",
                f"{path}.Resources.MemoryMaxMB",
            )


def _tasks(job: Job) -> Iterator[tuple[str, TaskGroup, Task]]:
    """All tasks, with their paths and groups."""
    for at, group in enumerate(job.task_groups):
        for task_at, task in enumerate(group.tasks):
            yield f"TaskGroups[{at}].Tasks[{task_at}]", group, task
