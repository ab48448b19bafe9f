"""A job's health as the API, the CLI, the SDK and the metrics report it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from orch.core.job_state.allocs import cause, health
from orch.core.job_state.condition import Condition, describe_stall
from orch.core.job_state.tally import MAX_BROKEN
from orch.core.state.rows.steps import Steps
from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.core.watchers.successors import may_still_run
from orch.model.allocs.alloc import PENDING, RUNNING, UNKNOWN
from orch.model.jobs.job import BATCH, DEAD, SERVICE, Job
from orch.model.nodes.node import is_unreachable
from orch.model.record import Record
from orch.model.scheduling.deployment import FAILED
from orch.reconcile.facts import is_replaced_on_disconnect
from orch.server.api.summaries.jobs import job_condition
from orch.task.pasting import shell_command

HEALTHY: Final = "healthy"
DEGRADED: Final = "degraded"
MISSING: Final = "missing allocations"
STALLED: Final = "stalled"


class HealthProblem(Record):
    """A problem. `kind` is `failing check`, `crash loop`, `missing allocations`, `stalled`, or a client status."""

    kind: str
    message: str
    alloc_id: str = ""
    name: str = ""
    task: str = ""


class StoredFiles(Record):
    """The checkpoints and outputs from which a job's tasks would continue. `time` is the oldest commit, in ns."""

    time: int
    size: int


class ItemCounts(Record):
    """The finished items of an array or a map."""

    succeeded: int
    failed: int


class Health(Record):
    """A job's health: `healthy`, `degraded`, `pending` or `dead`. `problems` are the newest of `problem_count`.

    `items` is null for a job without items, and while no leader can count them.
    """

    namespace: str
    job_id: str
    status: str
    problems: tuple[HealthProblem, ...] = ()
    problem_count: int = 0
    stored: StoredFiles | None = None
    items: ItemCounts | None = None


def health_of(state: Snapshot, job: Job, now: int) -> Steps[Health]:
    """A job that is not dead is degraded while it has a problem. A batch job that waits in the queue has none."""
    if job.status == DEAD or job.stop:
        return Health(namespace=job.namespace, job_id=job.id, status=DEAD)
    found = yield from job_condition(state, job, now)
    problems = (*_problems(found, now), *_unconfirmed_stops(state, job))
    problems = problems or tuple(_withheld_slots(state, job))
    counts = found.tally.counts
    is_starting = job.status == PENDING or ((counts[PENDING] or found.unplaced) and not counts[RUNNING])
    return Health(
        namespace=job.namespace,
        job_id=job.id,
        status=DEGRADED if problems else PENDING if is_starting else HEALTHY,
        problems=problems,
        problem_count=len(problems) + found.tally.broken_count - len(found.tally.broken),
    )


def may_be_degraded(state: Snapshot, job: Job) -> bool:
    """False for a batch job that has never had an allocation, which spares `health_of` for a long queue."""
    return job.type != BATCH or bool(state.allocs_by_job(job.namespace, job.id))


def stored_files(state: Snapshot, job: Job) -> StoredFiles | None:
    """None if no task of the job has stored a generation."""
    generations = stored.preferred_generations(state, (job.namespace, job.id, job.create_index))
    if not generations:
        return None
    oldest = min(max(record.time for record in generation) for generation in generations)
    records = (record for generation in generations for record in generation)
    return StoredFiles(time=oldest, size=stored.size_of(state, records))


def degraded(state: Snapshot, jobs: Iterable[Job], now: int) -> Steps[list[Health]]:
    """The health of those jobs that are degraded."""
    found = []
    for job in tuple(jobs):
        if (one := (yield from health_of(state, job, now))).status == DEGRADED:
            found.append(one)
        yield
    return found


def _problems(found: Condition, now: int) -> Iterator[HealthProblem]:
    for alloc in found.tally.broken:
        task, message = cause(alloc, now)
        yield HealthProblem(kind=health(alloc, now), message=message, alloc_id=alloc.id, name=alloc.name, task=task)
    for members in found.tally.stalled[:MAX_BROKEN]:
        message, first = describe_stall(found.job, members), members[0]
        name = first.name if len(members) == 1 else ""
        yield HealthProblem(kind=STALLED, message=message, alloc_id=first.id, name=name)
    if found.missing:
        yield HealthProblem(kind=MISSING, message=f"{found.missing} allocation(s) cannot be placed")


def _withheld_slots(state: Snapshot, job: Job) -> Iterator[HealthProblem]:
    """The part of a higher count that a failed deployment did not reach, and that no evaluation will place (R-254)."""
    if job.type != SERVICE or job.is_wholly_stable or state.live_eval_count(job.namespace, job.id):
        return
    deployment = state.latest_deployment(job.namespace, job.id)
    has_failed = deployment is not None and deployment.status == FAILED and deployment.job_version == job.version
    if not (has_failed or job.rejected_groups):
        return
    missing = sum(group.count for group in job.task_groups) - state.live_alloc_count(job.namespace, job.id)
    if missing > 0:
        message = f"{missing} allocation(s) are not placed, because the deployment has failed; scale or update the job"
        yield HealthProblem(kind=MISSING, message=message)


def _unconfirmed_stops(state: Snapshot, job: Job) -> Iterator[HealthProblem]:
    """Stopped allocations with `replace = false` on unreachable nodes, for which their successors wait."""
    groups = (group for version in state.job_versions(job.namespace, job.id) for group in version.task_groups)
    if job.type not in (SERVICE, BATCH) or all(map(is_replaced_on_disconnect, groups)):
        return
    for alloc in state.allocs_by_job(job.namespace, job.id):
        if alloc.is_server_terminal and is_unreachable(state.node(alloc.node_id)) and may_still_run(state, alloc):
            message = (
                "its node is unreachable; if its tasks have stopped, "
                f"run `{shell_command('orch alloc stop', alloc.id[:8])}`"
            )
            yield HealthProblem(kind=UNKNOWN, message=message, alloc_id=alloc.id, name=alloc.name)
