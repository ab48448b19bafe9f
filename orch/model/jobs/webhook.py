"""Webhooks, and the notifications that wait for delivery to them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

import msgspec

from orch.model.jobs.job import Job
from orch.model.jobs.run import ArrayRun, FunctionRun, ScriptRun
from orch.model.record import Record
from orch.model.runs.kinds import kind_of

WEBHOOKS: Final = "webhooks"
NOTIFICATIONS: Final = "notifications"
DEGRADED_JOBS: Final = "degraded_jobs"

EVENTS: Final = ("failed", "complete", "preempted", "degraded")
FORMATS: Final = ("json", "slack")
NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,63}")
MAX_BACKLOG: Final = 1000
"""Notifications that may wait for one webhook. Each further notification displaces the oldest."""
MAX_RECENT: Final = 256
MAX_MESSAGE: Final = 1000
MAX_CAUSE: Final = 2000


class Webhook(Record):
    """An address that the jobs of one namespace may name. `url` and `secret` are credentials.

    `recent` are the IDs of the last notifications of finished jobs.
    """

    namespace: str
    name: str
    url: str = msgspec.field(default="", name="URL")
    secret: str = ""
    format: str = "json"
    delivered: int = 0
    dropped: int = 0
    last_error: str = ""
    recent: tuple[str, ...] = ()


class Notification(Record):
    """One event for one webhook. `id` is the same for each attempt. `cause` is that of a job that has failed."""

    id: str
    namespace: str
    webhook: str
    job_id: str
    event: str
    time: int = 0
    reason: str = ""
    message: str = ""
    exit_code: int = 0
    cause: str = ""


class DegradedJob(Record):
    """A job whose webhooks have been told that it is degraded. `message` names its first problem."""

    namespace: str
    job_id: str
    reason: str = ""
    message: str = ""


def parse_notify(entry: str) -> tuple[str, tuple[str, ...]]:
    """The webhook and the events of `NAME` or `NAME:EVENT,EVENT`. Raises: ValueError."""
    name, colon, listed = entry.partition(":")
    events = tuple(one.strip() for one in listed.split(",")) if colon else EVENTS
    if not NAME.fullmatch(name) or any(one.startswith("/") for one in events):
        raise ValueError("write a webhook's name, such as team or team:failed,complete; only operators set addresses")
    if unknown := [one for one in events if one not in EVENTS]:
        raise ValueError(f"{unknown[0]!r:.40} is not an event; the events are {', '.join(EVENTS)}")
    return name, events


def subscriptions(job: Job) -> Iterable[tuple[str, tuple[str, ...]]]:
    """The webhooks that a valid job names, each with its events."""
    return map(parse_notify, job.orch.notify) if job.orch is not None and job.orch.notify else ()


def member_webhook(owner: str) -> str:
    """The name of a member's own webhook, from `Job.owner`. No other webhook has such a name, and no job names it."""
    return f"~{owner.partition('/')[2]}"


def owners_webhook(job: Job) -> str:
    """The webhook that is told of a run's end without being named; empty for any other job.

    The end of a shell or a pool is no news, and a driver's thousand children would hide the driver's own end.
    """
    is_news = isinstance(kind_of(job), ScriptRun | FunctionRun | ArrayRun) and not job.parent_runs
    return member_webhook(job.owner) if job.owner and is_news else ""


def webhooks_for(job: Job, event: str) -> list[str]:
    """The names of the webhooks that the job wants told of the event."""
    return sorted({name for name, events in subscriptions(job) if event in events})
