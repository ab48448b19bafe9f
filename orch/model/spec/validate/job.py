"""Checks of a whole job, including the cluster's limits."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from orch.model.encoding.path_segments import DOT_SEGMENTS, MAX_SEGMENT, encoded
from orch.model.jobs.job import BATCH, CORE, SYSBATCH, SYSTEM, Job, JobUI, ParameterizedJobConfig, PeriodicConfig
from orch.model.lang.cron import BadCron, parse_cron, time_zone
from orch.model.lang.quoting import quoted
from orch.model.spec.faults import Faults
from orch.model.spec.intake.settings import ServerSettings
from orch.model.spec.names import has_control
from orch.model.spec.schema import WORDS
from orch.model.spec.validate.cluster import check_cluster
from orch.model.spec.validate.group import check_group
from orch.model.spec.validate.mesh import check_mesh_use
from orch.model.spec.validate.options import check_options
from orch.model.spec.validate.placement import check_affinities, check_constraints, check_spreads
from orch.model.spec.validate.regions import check_regions
from orch.model.spec.validate.run import check_run
from orch.model.spec.validate.work import check_work

MAX_DESCRIPTION: Final = 1000


def validate(job: Job, settings: ServerSettings, *, into: Faults) -> None:
    """Find every error that keeps the job from running on this cluster."""
    if not check_work(job, settings, into=into):
        return
    check_mesh_use(job, into=into)
    check_cluster(job, settings, into=into)
    _check_job(job, into=into)
    if job.type == CORE:
        into.add('the job type "_core" is reserved for the servers', "Type")
    if job.payload:
        into.add("only a dispatch can have a payload: remove Payload from the job", "Payload")
    if not 1 <= job.priority <= settings.job_max_priority:
        into.add(f"priority must be from 1 to {settings.job_max_priority}", "Priority")
    if problem := settings.count_problem(sum(group.count for group in job.task_groups)):
        into.add(problem, "TaskGroups")
    _check_vault_identities(job, into=into)


def _check_job(job: Job, *, into: Faults) -> None:
    check_regions(job, into=into)
    check_names(job, into=into)
    if not job.datacenters:
        into.add("the job lists no datacenters", "Datacenters")
    for at, datacenter in enumerate(job.datacenters):
        if not datacenter:
            into.add("datacenters has an empty name", f"Datacenters[{at}]")
    if not job.task_groups:
        into.add("the job has no group", "TaskGroups")
    check_constraints(job.constraints, into=into)
    check_affinities(job.affinities, job.type, into=into)
    check_spreads(job.spreads, job.type, into=into)
    _check_groups(job, into=into)
    check_options(job, into=into)
    check_run(job, into=into)
    if job.periodic is not None and job.periodic.enabled:
        _only_batch(job, "Periodic", "periodic", into=into)
        inner = into.inside("Periodic")
        check_periodic(job.periodic, into=inner)
        into.head("", inner)
    if job.parameterized_job is not None and not job.dispatched:
        _only_batch(job, "ParameterizedJob", "parameterized", into=into)
        inner = into.inside("ParameterizedJob")
        _check_parameterized(job.parameterized_job, into=inner)
        into.head("", inner)
    if job.ui is not None:
        inner = into.inside("UI")
        _check_ui(job.ui, into=inner)
        into.join(inner)


def check_names(job: Job, *, into: Faults) -> None:
    """Check the job's region, ID, name, namespace and type."""
    if not job.region:
        into.add("the job has no region", "Region")
    if not job.id:
        into.add("the job has no ID", "ID")
    elif " " in job.id:
        into.add("the job's ID must not have spaces", "ID")
    elif "\0" in job.id:
        into.add("the job's ID must not have a NUL character", "ID")
    elif has_control(job.id):
        into.add("the job's ID must not have control characters", "ID")
    elif job.id in DOT_SEGMENTS:
        into.add(f'the job\'s ID must not be "{job.id}", which HTTP clients remove from a URL', "ID")
    elif len(job.id) > MAX_SEGMENT or len(encoded(job.id)) > MAX_SEGMENT:
        into.add(f"the job's ID must fit in a URL: use at most {MAX_SEGMENT} characters after percent-encoding", "ID")
    if not job.name:
        into.add("the job has no name", "Name")
    elif "\0" in job.name:
        into.add("the job's name must not have a NUL character", "Name")
    elif has_control(job.name) and job.name != job.id:
        into.add("the job's name must not have control characters", "Name")
    if not job.namespace:
        into.add("the job has no namespace", "Namespace")
    if not job.type:
        into.add("the job has no type", "Type")
    elif job.type not in (CORE, *WORDS["Job.Type"]):
        into.add(f'{quoted(job.type)} is not a job type: use "service", "batch", "system" or "sysbatch"', "Type")


def _check_groups(job: Job, *, into: Faults) -> None:
    seen: dict[str, int] = {}
    for at, group in enumerate(job.task_groups):
        if not group.name:
            into.add(f"group {at + 1} has no name", f"TaskGroups[{at}].Name")
        elif group.name in seen:
            first = seen[group.name]
            into.add(f'groups {first} and {at + 1} are both named "{group.name}"', f"TaskGroups[{at}].Name")
        else:
            seen[group.name] = at + 1
        if group.shutdown_delay is not None and group.shutdown_delay < 0:
            into.add("shutdown_delay must not be negative", f"TaskGroups[{at}].ShutdownDelay")
        if job.type == SYSTEM and group.count > 1:
            into.add(
                f'a system job runs one allocation on each node, but group "{group.name}" has count {group.count}',
                f"TaskGroups[{at}].Count",
            )
    for at, group in enumerate(job.task_groups):
        inner = into.inside(f"TaskGroups[{at}]")
        check_group(group, job, into=inner)
        into.head(f'In group "{group.name}": ', inner)


def _only_batch(job: Job, field: str, subject: str, *, into: Faults) -> None:
    if job.type not in (BATCH, SYSBATCH):
        into.add(f'a {subject} job must have the type "{BATCH}" or "{SYSBATCH}"', field)


def check_periodic(periodic: PeriodicConfig, *, into: Faults) -> None:
    """Check when the job launches: expressions and time zone. A disabled block may hold anything."""
    if not periodic.enabled:
        return
    if not periodic.spec and not periodic.specs:
        into.add("the periodic block has no schedule: set crons", "Specs")
        return
    if periodic.spec and periodic.specs:
        into.add("the periodic block has both cron and crons: keep only crons", "Specs")
        return
    try:
        time_zone(periodic.time_zone)
    except BadCron as error:
        into.add(f"time_zone {quoted(periodic.time_zone)} cannot be used: {error}", "TimeZone")
    if periodic.spec_type == "_internal_test":  # used by Nomad's tests, and present in jobs copied from them
        return
    if periodic.spec_type != "cron":
        into.add(f'SpecType must be "cron", not {quoted(periodic.spec_type)}', "SpecType")
        return
    for at, spec in enumerate(periodic.specs or (periodic.spec,)):
        try:
            parse_cron(spec)
        except BadCron as error:
            into.add(f"{quoted(spec)} is not a cron expression: {error}", f"Specs[{at}]" if periodic.specs else "Spec")


def _check_parameterized(parameterized: ParameterizedJobConfig, *, into: Faults) -> None:
    if parameterized.payload not in WORDS["ParameterizedJobConfig.Payload"]:
        into.add(
            f'payload must be "optional", "required" or "forbidden", not {quoted(parameterized.payload)}', "Payload"
        )
    both = set(parameterized.meta_required) & set(parameterized.meta_optional)
    if both:
        keys = _in_order(both, parameterized.meta_required)
        into.add(f"meta_required and meta_optional both list: {keys}")


def _in_order(chosen: set[str], order: Iterable[str]) -> str:
    return ", ".join(dict.fromkeys(key for key in order if key in chosen))


def _check_ui(ui: JobUI, *, into: Faults) -> None:
    if len(ui.description) > MAX_DESCRIPTION:
        into.add(f"the ui description has {len(ui.description)} characters, and the limit is 1000", "Description")


def _check_vault_identities(job: Job, *, into: Faults) -> None:
    """A Vault cluster other than the default needs a workload identity."""
    for number, group in enumerate(job.task_groups):
        for at, task in enumerate(group.tasks):
            if task.vault is None or task.vault.cluster == "default":
                continue
            name = f"vault_{task.vault.cluster}"
            if not any(identity.name == name for identity in task.identities):
                into.add(
                    f'task "{task.name}" needs an identity named "{name}" to log in to the Vault cluster '
                    f'"{task.vault.cluster}", because the servers have no default identity',
                    f"TaskGroups[{number}].Tasks[{at}].Vault",
                )
