"""Webhooks and their backlogs.

A notification is written by the log entry that causes it, so no leader change can come between the two.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from hashlib import blake2b

from msgspec.structs import replace

from orch.core.state.rows.tables import Change, Tables
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.holds import shown_cause
from orch.core.state.workloads.outcome import COMPLETE, FAILED, job_outcome
from orch.model.allocs.alloc import Allocation
from orch.model.allocs.termination import Reason, reason_of, termination_of
from orch.model.command import DegradedJobsUpdate, NotificationsSettle, WebhookDelete, WebhookUpsert
from orch.model.errors import NotFound
from orch.model.jobs.job import Job
from orch.model.jobs.job_history import JobHistory
from orch.model.jobs.webhook import (
    MAX_BACKLOG,
    MAX_CAUSE,
    MAX_MESSAGE,
    MAX_RECENT,
    WEBHOOKS,
    Notification,
    owners_webhook,
    webhooks_for,
)
from orch.model.runs.holding import has_ended
from orch.model.values import SECOND
from orch.task.pasting import job_command


def upsert_webhook(command: WebhookUpsert, view: Snapshot, *, into: Tables) -> None:
    """Store a webhook. An existing webhook keeps its backlog and its counts."""
    new = command.webhook
    if view.namespace(new.namespace) is None:
        raise NotFound(f'namespace "{new.namespace}" not found: see `orch namespace list`')
    known = into.webhooks.rows.get((new.namespace, new.name), new)
    into.webhooks.put(replace(known, url=new.url, secret=new.secret, format=new.format, last_error=""))


def delete_webhook(command: WebhookDelete, view: Snapshot, *, into: Tables) -> None:
    """Delete a webhook with its backlog."""
    _delete((command.namespace, command.name), into=into)


def _delete(key: tuple[str, str], *, into: Tables) -> None:
    for one in into.backlogs.find(key):
        into.notifications.delete(one.id)
    into.webhooks.delete(key)


def settle_notifications(command: NotificationsSettle, view: Snapshot, *, into: Tables) -> None:
    """Remove and count the notifications that still wait."""
    if (hook := into.webhooks.rows.get((command.namespace, command.name))) is None:
        return
    waiting = into.notifications.rows
    delivered, dropped = (sum(one in waiting for one in ids) for ids in (command.delivered, command.dropped))
    for one in (*command.delivered, *command.dropped):
        into.notifications.delete(one)
    into.webhooks.put(
        replace(hook, delivered=hook.delivered + delivered, dropped=hook.dropped + dropped, last_error=command.error)
    )


def update_degraded(command: DegradedJobsUpdate, view: Snapshot, *, into: Tables) -> None:
    """Notify once for each period in which a job is degraded."""
    for key in command.recovered:
        into.degraded_jobs.delete(key)
    for one in command.degraded:
        job = view.job(one.namespace, one.job_id)
        if job is not None and (one.namespace, one.job_id) not in into.degraded_jobs.rows:
            into.degraded_jobs.put(one)
            _enqueue(job, _notice(job, "degraded", one.reason, one.message), command.time, view, into=into)


def notify(view: Snapshot, start: int, *, into: Tables) -> None:
    """Queue the notifications for the changes since position `start` of the journal."""
    if not into.webhooks.rows:
        return
    changes = into.journal.changes[start:]
    for change in changes:
        if change.table is into.namespaces and change.after is None:
            for key in [key for key in into.webhooks.rows if key[0] == change.key]:
                _delete(key, into=into)
    finished = _finished(view, [one for one in changes if one.table is into.jobs])
    preempted = _preempted(view, [one for one in changes if one.table is into.allocs])
    time = 0
    for job, notice in (*preempted, *finished):
        time = time or max(getattr(one.after, "modify_time", 0) for one in changes)
        _enqueue(job, notice, max(time, job.submit_time), view, into=into)


def keep_command(row: JobHistory) -> str:
    return job_command("orch job keep", row.job_id, row.namespace)


def notify_of_expiry(row: JobHistory, expiry: int, now: int, view: Snapshot, *, into: Tables) -> None:
    """Tell a collected job's webhooks when its result may be evicted."""
    keeping = view.rule(keep_command)(row)
    moment = datetime.fromtimestamp(expiry // SECOND, UTC).isoformat()
    message = f"its outputs and checkpoint may be evicted from {moment}; `{keeping}` keeps them"
    notify_of_result(row, result_notice(row, "expiring", "expiry", message), now, view, into=into)


def notify_of_result(row: JobHistory, notice: Notification, now: int, view: Snapshot, *, into: Tables) -> None:
    """Tell the webhooks of a collected job."""
    _tell(row.webhooks, notice, view.index, now, view, into=into)


def result_notice(row: JobHistory, event: str, reason: str, message: str) -> Notification:
    """A notification about the result of a collected job."""
    return Notification(
        id="", namespace=row.namespace, webhook="", job_id=row.job_id, event=event, reason=reason, message=message
    )


def _finished(view: Snapshot, changes: Sequence[Change]) -> Iterator[tuple[Job, Notification]]:
    for key, before in {one.key: one.before for one in reversed(changes)}.items():
        job = view.job(*key)
        if job is None or not has_ended(job) or job.orch is None or job.stop:
            continue
        if not job.orch.notify and (job.namespace, owners_webhook(job)) not in view.rows(WEBHOOKS):
            continue
        is_new = before is None or not has_ended(before) or before.version != job.version
        if is_new and (outcome := job_outcome(view, job)).status in (FAILED, COMPLETE):
            notice = _notice(job, outcome.status, str(outcome.reason), outcome.message)
            cause = view.rule(shown_cause)(view, job)[:MAX_CAUSE]
            yield job, replace(notice, exit_code=outcome.exit_code, cause=cause)


def _preempted(view: Snapshot, changes: Sequence[Change]) -> Iterator[tuple[Job, Notification]]:
    """One notification for each job, however many of its allocations this log entry evicts."""
    evicted: dict[tuple[str, str], list[Allocation]] = {}
    for _, _, before, after in changes:
        if before and after and not before.is_terminal and reason_of(after) is Reason.PREEMPTED:
            evicted.setdefault((after.namespace, after.job_id), []).append(after)
    for key, allocs in evicted.items():
        if (job := view.job(*key)) is not None and (ended := termination_of(allocs[0])) is not None:
            more = f" and {len(allocs) - 1} more" if len(allocs) > 1 else ""
            yield job, _notice(job, "preempted", str(ended.reason), f"{allocs[0].name}{more}: {ended.message}")


def _notice(job: Job, event: str, reason: str, message: str) -> Notification:
    text = message[:MAX_MESSAGE]
    return Notification(
        id="", namespace=job.namespace, webhook="", job_id=job.id, event=event, reason=reason, message=text
    )


def _enqueue(job: Job, notice: Notification, time: int, view: Snapshot, *, into: Tables) -> None:
    """A later evaluation makes a finished job pending and then dead again, so a finish is identified by its run."""
    names = webhooks_for(job, notice.event)
    if notice.event in (FAILED, COMPLETE):
        _tell([*names, owners_webhook(job)], notice, _run_of(view, job), time, view, into=into)
    else:
        _tell(names, notice, view.index, time, view, into=into)


def _tell(
    names: Sequence[str], notice: Notification, occasion: object, time: int, view: Snapshot, *, into: Tables
) -> None:
    for name in names:
        unique = repr((view.cluster_id, occasion, notice.namespace, notice.job_id, notice.event, name)).encode()
        message_id = f"msg_{blake2b(unique, digest_size=16).hexdigest()}"
        hook = into.webhooks.rows.get((notice.namespace, name))
        if hook is None or message_id in hook.recent or message_id in into.notifications.rows:
            continue
        if notice.event in (FAILED, COMPLETE):
            hook = replace(hook, recent=(*hook.recent, message_id)[-MAX_RECENT:])
        if into.backlogs.count((notice.namespace, name)) >= MAX_BACKLOG:
            oldest = min(into.backlogs.find((notice.namespace, name)), key=lambda one: (one.time, one.id))
            into.notifications.delete(oldest.id)
            hook = replace(hook, dropped=hook.dropped + 1)
        into.webhooks.put(hook)
        into.notifications.put(replace(notice, id=message_id, webhook=name, time=time))


def _run_of(view: Snapshot, job: Job) -> tuple[int, int, int]:
    """Changes with a new version, and with each new allocation."""
    newest = max((one.create_index for one in view.allocs_by_job(job.namespace, job.id, False)), default=0)
    return job.create_index, job.version, newest
