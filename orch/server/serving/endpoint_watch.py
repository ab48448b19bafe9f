"""Every server follows the reports of all ingresses. The leader scales the endpoints by them."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, final

from msgspec.structs import replace

from orch.common.clock import Clock
from orch.common.tasks import end_tasks
from orch.core.operations.base import Operation
from orch.core.operations.endpoints import find_endpoint
from orch.core.operations.scaling import ScaleJob
from orch.core.raft.membership import members
from orch.core.scheduling.views.view import ClusterView
from orch.core.serving.autoscale import Replicas, replicas_of
from orch.core.serving.control import Control
from orch.core.serving.reasons import lack_of_room, release_failure, sickness, state_name, wait_reason
from orch.core.serving.releases import served_releases
from orch.core.serving.traffic import STEP, Totals, Traffic
from orch.core.serving.trials import is_interrupted
from orch.core.serving.yielding import choose_victims
from orch.model.errors import JobModified, OrchError, SystemFailure, UserError
from orch.model.jobs.job import Job
from orch.model.options.server import ACL_ENABLED, INGRESS_CERT_FILE, TLS_HTTP
from orch.model.serving.endpoint_load import EndpointQuery, EndpointStatus, Load, LoadReport
from orch.model.serving.endpoints import endpoint_path
from orch.server.consensus.replica import Replica
from orch.server.consensus.trial_view import caught_up

log: Final = logging.getLogger("orch.leader")

POLL_SECONDS: Final = 1.0
MAX_SCALINGS: Final = 32
"""Scale-downs in flight. A scale-up never waits for those."""


@final
class EndpointWatch:
    """Runs `Control` on a server, executes its writes on the leader, and describes the endpoints for the API.

    `own_totals` has the traffic of this server's ingress, and `reports` the last report of each server.
    """

    def __init__(
        self, server_id: int, replica: Replica, clock: Clock, execute: Callable[[Operation[Any]], Awaitable[object]]
    ) -> None:
        self.own_totals: dict[str, Totals] = {}
        self._control = Control()
        self.reports = self._control.reports
        self._id, self._replica, self._clock, self._execute = server_id, replica, clock, execute
        self._view: ClusterView | None = None
        """For the searches for room, and kept only while requests wait."""
        self._searching: asyncio.Task[None] | None = None
        self._traffic: dict[str, Traffic] = {}
        self._scaling: dict[str, asyncio.Task[None]] = {}
        self._rejections: dict[str, str] = {}

    @property
    def servers(self) -> list[int]:
        return sorted(members(self._replica.core.status().conf))

    def hear(self, report: LoadReport) -> None:
        """Take an ingress's report. An endpoint with a waiting request is scaled at once."""
        self._control.hear(report, now=time.monotonic_ns())
        for path, load in report.loads.items():
            self._traffic_of(path).add(load, now=self._clock.now())
            if report.server == self._id:
                self.own_totals.setdefault(path, Totals()).add(load)
            _, namespace, job_id = path.split("/")
            if load.waiting and (job := self._replica.store.snapshot().job(namespace, job_id)):
                self._follow(path, job, self.servers)

    def replicas(self, job: Job) -> Replicas:
        return self._control.replicas(self._replica.store.snapshot(), job, now=time.monotonic_ns())

    def _traffic_of(self, path: str) -> Traffic:
        return self._traffic.get(path) or self._traffic.setdefault(path, Traffic(now=self._clock.now()))

    async def run(self) -> None:
        """Work until cancelled."""
        try:
            while True:
                await asyncio.sleep(POLL_SECONDS)
                self._check()
        finally:
            await end_tasks(tuple(filter(None, (*self._scaling.values(), self._searching))))

    def _check(self) -> None:
        jobs = {endpoint_path(job.namespace, job.id): job for job in self._replica.store.snapshot().endpoints()}
        self._control.keep_only(jobs)
        for path in self._traffic.keys() - jobs.keys():
            for table in (self._traffic, self.own_totals, self._rejections):
                table.pop(path, None)
        servers = self.servers if jobs else []
        for path, job in jobs.items():
            self._follow(path, job, servers)
        if self._searching is not None and not self._searching.done():
            return
        loads = (load for report in self.reports.values() for load in report.loads.values())
        if self._replica.is_leader and any(load.waiting for load in loads):
            self._searching = asyncio.create_task(self._make_room())
        else:
            self._view = None

    def _follow(self, path: str, job: Job, servers: list[int]) -> None:
        replicas = self.replicas(job)
        self._traffic_of(path).set_replicas(replicas.healthy, now=self._clock.now())
        if job.endpoint is None:
            return
        write = self._control.follow(self._replica.store.snapshot(), job, replicas, servers, now=time.monotonic_ns())
        count = (write.count or 0) if isinstance(write, ScaleJob) else replicas.wanted
        if count == replicas.wanted:
            self._rejections.pop(path, None)
        has_room = count >= replicas.wanted or len(self._scaling) < MAX_SCALINGS
        if write is not None and self._replica.is_leader and path not in self._scaling and has_room:
            self._scaling[path] = asyncio.create_task(self._write(path, write))

    async def _write(self, path: str, write: Operation[Any]) -> None:
        """Execute a write. The next check repeats a failed write, and only a scaling can be rejected for good."""
        with self._replica.telemetry.containing("endpoints"):
            try:
                with suppress(SystemFailure, JobModified):
                    await self._execute(write)
            except UserError as error:
                if isinstance(write, ScaleJob):
                    if path not in self._rejections:
                        log.warning("cannot scale the endpoint %s: %s", path, error)
                    self._rejections[path] = f"cannot scale to {write.count} replica(s): {error}"
            finally:
                del self._scaling[path]

    async def _make_room(self) -> None:
        """Have idle replicas yield to an endpoint whose requests wait. The scheduler's attempts run in a thread."""
        with self._replica.telemetry.containing("endpoints"):
            store = self._replica.store
            if (search := self._control.next_search(store.snapshot(), now=time.monotonic_ns())) is None:
                return
            view, self._view = self._view, None  # an attempt that fails leaves no reliable view
            view = await caught_up(view, store)
            victims = await asyncio.to_thread(choose_victims, search.bundle, view, search.spare, now=self._clock.now())
            self._view = view if store is self._replica.store else None
            state = self._replica.store.snapshot()
            for write in self._control.hand_over(state, search.job, victims, now=time.monotonic_ns()):
                with suppress(OrchError):  # the next search finds the new state
                    await self._execute(write)

    # --- for the API -------------------------------------------------------------------------------------------------

    def describe(self, query: EndpointQuery, options: Mapping[str, object]) -> list[EndpointStatus]:
        """The status of one endpoint or of all. Only the leader knows of a rejected scaling. Raises: NotFound."""
        state = self._replica.store.snapshot()
        if query.name:
            status = self._status(find_endpoint(state, query.namespace, query.name), options)
            traffic = self._traffic_of(endpoint_path(query.namespace, query.name))
            return [replace(status, step=STEP, points=traffic.points(now=self._clock.now()))]
        jobs = sorted(state.endpoints(), key=lambda job: (job.namespace, job.id))
        return [self._status(job, options) for job in jobs if query.namespace in ("", job.namespace)]

    def _status(self, job: Job, options: Mapping[str, object]) -> EndpointStatus:
        assert job.endpoint is not None, "the caller has found an endpoint"
        path, replicas = endpoint_path(job.namespace, job.id), self.replicas(job)
        reports = [self.reports[server] for server in self.servers if self._is_heard(server)]
        loads = [report.loads[path] for report in reports if path in report.loads]
        state, waiting = self._replica.store.snapshot(), sum(load.waiting for load in loads)
        return EndpointStatus(
            namespace=job.namespace,
            name=job.id,
            state=state_name(state, job, replicas),
            urls=tuple(dict.fromkeys(report.url + path for report in reports if report.url)),
            needs_token=ACL_ENABLED.of(options),
            has_cluster_certificate=TLS_HTTP.of(options) and not INGRESS_CERT_FILE.text(options),
            check=job.endpoint.check,
            min_replicas=job.endpoint.min_replicas,
            max_replicas=job.endpoint.max_replicas,
            count=replicas.wanted,
            healthy=replicas.healthy,
            open=sum(load.open for load in loads),
            waiting=waiting,
            problems=tuple(self._problems(path, job, replicas, has_waiting=waiting > 0)),
            serving=served_releases(state, job),
            wait_reason=(self._rejections.get(path) or wait_reason(state, job, replicas)) if waiting else "",
        )

    def own_loads(self) -> Mapping[str, Load] | None:
        """The present load of this server's ingress; None while that ingress does not report."""
        return self.reports[self._id].loads if self._is_heard(self._id) else None

    def _is_heard(self, server: int) -> bool:
        return self._control.is_heard(server, now=time.monotonic_ns())

    def _problems(self, path: str, job: Job, replicas: Replicas, *, has_waiting: bool) -> Iterator[str]:
        by_server = self._control.ready(path, now=time.monotonic_ns())
        unready = [str(server) for server, ready in sorted(by_server.items()) if not ready]
        if unready and replicas_of(self._replica.store.snapshot(), job, None).healthy:
            yield (
                f"no replica is ready at the ingress of server {', '.join(unready)}: the program fails its check, "
                "or a firewall closes the nodes' dynamic ports"
            )
        if problem := sickness(job, replicas):
            yield problem
        if problem := release_failure(self._replica.store.snapshot(), job, replicas):
            yield problem
        deployment = self._replica.store.snapshot().latest_deployment(job.namespace, job.id)
        if deployment is not None and is_interrupted(deployment):
            yield deployment.status_description
        if has_waiting and (problem := lack_of_room(self._replica.store.snapshot(), job)):
            yield problem
        if path in self._rejections:
            yield self._rejections[path]
        for server in self.servers:
            if not self._is_heard(server):
                yield f"the ingress of server {server} does not report, so no replica is taken for idle"
            elif problem := self.reports[server].problem:
                yield f"server {server} has no ingress: {problem}"
