"""The leader delivers each webhook's backlog, and finds the jobs that have become degraded.

A notification leaves the replicated backlog only after its receiver has accepted it, so delivery is at least once.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final, final
from urllib.parse import quote

import aiohttp

from orch.common.clock import Clock
from orch.common.integrations.outside_session import outside_session
from orch.common.integrations.webhooks import Refused, body_of, send
from orch.common.tasks import end_tasks
from orch.model.command import DegradedJobsUpdate, NotificationsSettle
from orch.model.errors import OrchError, SystemFailure
from orch.model.jobs.webhook import (
    DEGRADED_JOBS,
    MAX_MESSAGE,
    NOTIFICATIONS,
    WEBHOOKS,
    DegradedJob,
    Notification,
    Webhook,
    webhooks_for,
)
from orch.model.options.server import UI_URL
from orch.model.util.backoff import Backoff
from orch.model.values import DAY, host_port
from orch.server.api.http.lists import in_time_slices
from orch.server.api.summaries.health import degraded
from orch.server.api.summaries.notified import shown_with
from orch.server.consensus.replica import Replica
from orch.server.options import is_tls_on

log: Final = logging.getLogger("orch.server")

POLL_SECONDS = 0.5
HEALTH_SECONDS = 10.0
RECOVERY_SECONDS = 600.0
"""How long a job must not be degraded before it is reported again."""
FIRST_BACKOFF = 1.0
LONGEST_BACKOFF: Final = 300.0
MAX_AGE: Final = 3 * DAY

Key = tuple[str, str]


@final
class Notifier:
    """Runs on every server, and works on the leader. Each webhook has its own task, so none delays another."""

    def __init__(self, replica: Replica, clock: Clock, settings: Mapping[str, Any]) -> None:
        self._replica = replica
        self._clock = clock
        self._settings = settings
        self._senders: dict[Key, asyncio.Task[None]] = {}
        self._last_degraded: dict[Key, float] = {}
        self._next_health = 0.0

    async def run(self) -> None:
        """Work until cancelled."""
        try:
            while True:
                await asyncio.sleep(POLL_SECONDS)
                if not self._replica.is_leader:
                    self._last_degraded = {}
                elif self._replica.store.snapshot().rows(WEBHOOKS):
                    with self._replica.telemetry.containing("notifications"):
                        self._start_senders()
                        with suppress(OrchError):  # no longer the leader
                            await self._check_health()
        finally:
            await end_tasks(self._senders.values())

    def _start_senders(self) -> None:
        self._senders = {key: task for key, task in self._senders.items() if not task.done()}
        for one in self._replica.store.snapshot().rows(NOTIFICATIONS).values():
            if (key := (one.namespace, one.webhook)) not in self._senders:
                sending = self._replica.telemetry.supervised("notifications", partial(self._deliver, key))
                self._senders[key] = asyncio.create_task(sending)

    def _hook(self, key: Key) -> Webhook | None:
        return self._replica.store.snapshot().rows(WEBHOOKS).get(key) if self._replica.is_leader else None

    async def _deliver(self, key: Key) -> None:
        """Send the backlog, oldest first, until it is empty."""
        backoff = Backoff(FIRST_BACKOFF, LONGEST_BACKOFF)
        with suppress(OrchError):  # no longer the leader
            async with outside_session() as session:
                while (hook := self._hook(key)) is not None:
                    rows = self._replica.store.snapshot().rows(NOTIFICATIONS).values()
                    if not (backlog := [one for one in rows if (one.namespace, one.webhook) == key]):
                        return
                    result = await self._attempt(session, hook, backlog)
                    if result.delivered or result.dropped or result.error != hook.last_error:
                        await self._replica.propose(result)
                    if result.delivered or result.dropped:
                        backoff.reset()
                    else:
                        await self._pause(hook, backoff.take())

    async def _attempt(
        self, session: aiohttp.ClientSession, hook: Webhook, backlog: list[Notification]
    ) -> NotificationsSettle:
        settle = partial(NotificationsSettle, namespace=hook.namespace, name=hook.name)
        notice = min(backlog, key=lambda one: (one.time, one.id))
        shown = await in_time_slices(shown_with(notice, self._replica.store.lasting(), self._clock.now()))
        try:
            body = body_of(notice, hook.format, self._link(notice), self._settings["region"], shown)
            await send(session, hook, notice.id, body)
        except SystemFailure as error:
            if str(error) != hook.last_error:
                log.warning('webhook "%s" of namespace "%s" failed: %s', hook.name, hook.namespace, error)
            expired = tuple(one.id for one in backlog if one.time < self._clock.deletion_time() - MAX_AGE)
            return settle(dropped=(notice.id,) if isinstance(error, Refused) else expired, error=str(error))
        return settle(delivered=(notice.id,))

    async def _pause(self, hook: Webhook, seconds: float) -> None:
        """Wait before the next attempt, unless an operator changes the webhook."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            await asyncio.sleep(POLL_SECONDS)
            if (now := self._hook((hook.namespace, hook.name))) is None or not now.last_error:
                return

    def _link(self, notice: Notification) -> str:
        settings = self._settings
        host = settings["http_advertise"] or settings["http_host"]
        host = settings["host"] or socket.gethostname() if host in ("", "0.0.0.0", "::") else host
        own = f"{'https' if is_tls_on(settings) else 'http'}://{host_port(host, settings['http_port'])}"
        address = (UI_URL.text(settings) or own).rstrip("/").removesuffix("/ui")
        return f"{address}/ui/jobs/{quote(notice.job_id, safe='', errors='replace')}@{notice.namespace}"

    async def _check_health(self) -> None:
        if (moment := time.monotonic()) < self._next_health:
            return
        self._next_health = moment + HEALTH_SECONDS
        state, now = self._replica.store.lasting(), self._clock.now()
        found = await in_time_slices(
            degraded(state, [one for one in state.jobs() if webhooks_for(one, "degraded")], now)
        )
        notified = state.rows(DEGRADED_JOBS)
        self._last_degraded = {key: self._last_degraded.get(key, moment) for key in notified}
        self._last_degraded |= {(one.namespace, one.job_id): moment for one in found}
        new = tuple(
            DegradedJob(
                namespace=one.namespace,
                job_id=one.job_id,
                reason=(first := one.problems[0]).kind,
                message=(f"{first.name}: {first.message}" if first.name else first.message)[:MAX_MESSAGE],
            )
            for one in found
            if (one.namespace, one.job_id) not in notified
        )
        recovered = tuple(key for key in notified if self._last_degraded[key] < moment - RECOVERY_SECONDS)
        if new or recovered:
            await self._replica.propose(DegradedJobsUpdate(time=now, degraded=new, recovered=recovered))
