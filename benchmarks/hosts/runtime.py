"""The stub runtime of a hollow host. It starts no process and writes no file, but sends what the real runtime sends.

The real state machine makes the task states and events, and the real clients call the servers.
"""

from __future__ import annotations

import asyncio
import base64
import random
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import cycle
from typing import Any, Final, final

from msgspec.structs import replace

from benchmarks.hosts import jobs
from benchmarks.hosts.background import Background
from orch.common.platform.jitter import JITTER
from orch.common.protocols import to_node
from orch.common.protocols.messages import FindServices
from orch.common.run_data.packing import unpack
from orch.common.run_data.remote import Remote
from orch.common.run_data.transfer import read_manifest
from orch.core.lifecycle import events
from orch.core.lifecycle.alloc import AllocMachine
from orch.core.lifecycle.restart import ExitResult
from orch.model.allocs.alloc import RUNNING, Allocation, NetworkStatus
from orch.model.errors import OrchError, SystemFailure
from orch.model.jobs.job import Job
from orch.model.jobs.job_history import LogTail
from orch.model.jobs.service import ServiceRegistration
from orch.model.nodes.node import Node
from orch.model.run_data.names import CacheOrders, NodeCache
from orch.model.runs.kinds import has_upload
from orch.model.scheduling.bundle import NodeAllocs
from orch.node.allocs.reporter import RETRY_DELAY, never_ran
from orch.node.consul.records import service_id
from orch.node.rpc.task_rpc import ServersForTasks
from orch.node.templates import watch

DOWNLOADS: Final = 6
"""Concurrent downloads of one generator, each with the threads and buffers of a real download."""
CALLERS: Final = 64
TEMPLATE_STEPS: Final = 12
SIGTERM: Final = 15


@final
class Shared:
    """What the runtimes of one generator have in common."""

    def __init__(self, caches: tuple[NodeCache, ...]) -> None:
        self.caches = caches
        self.counts: Counter[str] = Counter()
        self.callers = ThreadPoolExecutor(CALLERS, "hollow-call")
        self.downloads = ThreadPoolExecutor(DOWNLOADS, "hollow-download")
        self._reads: list[dict[asyncio.Event, Callable[[], None]]] = [{} for _ in range(TEMPLATE_STEPS)]
        self.background = Background()
        self.spawn = self.background.spawn
        self.spawn(self._repeat_reads())

    async def repeat_until_missed(self, read: Callable[[], None]) -> None:
        """Repeat a template's read until it raises LookupError. A timer for each host would cost too much CPU."""
        missed = asyncio.Event()
        reads = random.choice(self._reads)
        reads[missed] = read
        try:
            await missed.wait()
        finally:
            del reads[missed]

    async def _repeat_reads(self) -> None:
        for reads in cycle(self._reads):
            await asyncio.sleep(watch.PERIOD / TEMPLATE_STEPS)
            for missed, read in reads.items():
                try:
                    read()
                except LookupError:
                    missed.set()


@final
class StubRuntime:
    """Stands in for `runtime.client.Client`, and for the node's caches. Only the event loop calls the methods."""

    has_left = False

    def __init__(
        self,
        node: Node,
        servers: ServersForTasks,
        report: Callable[[tuple[Allocation, ...]], Awaitable[None]],
        shared: Shared,
    ) -> None:
        self.node = node
        self.node_id = node.id
        self.secret_id = node.secret_id
        self._servers = servers
        self._report = report
        self._shared = shared
        self._runs: dict[str, asyncio.Event] = {}
        """For each known allocation, the event that stops its task."""
        self._logs: dict[str, LogTail] = {}

    # --- what the node agent calls -----------------------------------------------------------------------------------

    def recover(self) -> None:
        """A hollow host stores nothing. It adopts the allocations that the servers list as running."""

    def fingerprint(self) -> Node:
        return self.node

    def watch_host(self, changed: Callable[[], None]) -> None:
        """A hollow host never changes."""

    def poll_wait_ms(self, wanted_ms: int) -> int:
        return wanted_ms

    def deleted_but_running(self) -> frozenset[str]:
        """A stub task stops at once."""
        return frozenset()

    def runners(self) -> tuple[()]:
        return ()

    def heard_from_servers(self) -> None:
        """The workload has no `stop_on_client_after`."""

    def sync(self, wanted: NodeAllocs) -> None:
        """Start new allocations, and stop those that the servers have stopped or deleted."""
        versions = {(job.namespace, job.id, job.version): job for job in wanted.jobs}
        removed = set(wanted.removed)
        if wanted.full:
            removed |= self._runs.keys() - {alloc.id for alloc in wanted.allocs}
        for alloc_id in removed & self._runs.keys():
            self._runs.pop(alloc_id).set()
            self._logs.pop(alloc_id, None)
        for alloc in wanted.allocs:
            if alloc.id in self._runs:
                if alloc.is_terminal:
                    self._runs[alloc.id].set()
            elif not alloc.is_terminal:
                self._runs[alloc.id] = asyncio.Event()
                job = versions[alloc.namespace, alloc.job_id, alloc.job_version]
                self._shared.spawn(self._run(alloc, job, self._runs[alloc.id]))
            elif not alloc.is_client_terminal:
                self._shared.spawn(self._send(never_ran(alloc)))

    def log_tails(self, request: to_node.LogTails) -> dict[str, list[LogTail]]:
        """The logs are shorter than the limit of any request."""
        known = [alloc_id for alloc_id in request["alloc_ids"] if alloc_id in self._logs]
        self._shared.counts["logs fetched"] += len(known)
        return {alloc_id: [self._logs[alloc_id]] for alloc_id in known}

    def trim(self, now: float) -> tuple[NodeCache, ...]:
        return self._shared.caches

    def follow(self, orders: CacheOrders) -> None:
        raise AssertionError(f"the servers reject the caches of a hollow host: {orders}")

    # --- one allocation of one task ----------------------------------------------------------------------------------

    async def _run(self, alloc: Allocation, job: Job, stop: asyncio.Event) -> None:
        group = job.group(alloc.task_group)
        assert group is not None and len(group.tasks) == 1, "the workload has one task in each group"
        task = group.tasks[0]
        counts = self._shared.counts
        machine = AllocMachine(group, job.type, now=time.time_ns(), draw=JITTER.random, is_gang=job.is_gang)
        machine.begin(time.time_ns())
        machine.note(task.name, events.setup(), time.time_ns())
        is_adopted = alloc.client_status == RUNNING
        if not is_adopted:
            await self._send(_report_of(alloc, machine))
        if has_upload(job):
            downloaded = await self._blocking(self._shared.downloads, self._download, alloc)
            counts["bytes downloaded"] += downloaded
        watching = None
        if name := task.meta.get(jobs.READS_KEY):
            await self._blocking(self._shared.callers, self._servers.services, alloc.namespace, name)
            watching = self._shared.spawn(self._watch_template(alloc.namespace, name))
        if size := int(task.meta[jobs.LOG_KEY]):
            output = base64.b64encode(random.randbytes(size // 4 * 3))
            self._logs[alloc.id] = LogTail(alloc_id=alloc.id, task=task.name, kind="stdout", data=output)
        machine.task_started(task.name, time.time_ns())
        counts["adopted" if is_adopted else "started"] += 1
        await self._send(_report_of(alloc, machine))
        counts[f"running {job.id}"] += 1
        if registrations := self._registrations(alloc, task.name, task.services):
            await self._blocking(self._shared.callers, self._servers.register_services, registrations)
        result = ExitResult()
        if await is_set_within(stop, int(task.meta[jobs.SECONDS_KEY])):
            counts["stopped"] += 1
            machine.stop(time.time_ns())
            result = ExitResult(signal=SIGTERM)
        if watching is not None:
            watching.cancel()
        machine.task_exited(task.name, result, time.time_ns())
        await self._send(_report_of(alloc, machine))
        counts["ended"] += 1

    async def _send(self, report: Allocation) -> None:
        while True:
            try:
                return await self._report((report,))
            except OrchError:
                await asyncio.sleep(RETRY_DELAY)

    async def _blocking(self, threads: ThreadPoolExecutor, call: Callable[..., Any], *arguments: Any) -> Any:
        while True:
            try:
                return await asyncio.get_running_loop().run_in_executor(threads, call, *arguments)
            except SystemFailure:
                await asyncio.sleep(RETRY_DELAY)

    def _download(self, alloc: Allocation) -> int:
        """Fetch, verify and discard the upload. Returns its size."""
        with Remote(self._servers.ask_store, (alloc.namespace, alloc.job_id), is_node=True) as remote:
            upload = remote.describe().input
            assert upload is not None, "the job's input was stored before the job"
            files = unpack(remote, read_manifest(remote, upload).entries)
            return sum(len(part) for _, parts in files for part in parts)

    async def _watch_template(self, namespace: str, name: str) -> None:
        """Only a read that the node's cache cannot serve gets a thread, which costs far more than the read."""
        read = partial(self._servers._catalog.read, FindServices(namespace=namespace, name=name), _not_cached)
        while True:
            await self._shared.repeat_until_missed(read)
            await self._blocking(self._shared.callers, self._servers.services, namespace, name)

    def _registrations(self, alloc: Allocation, task: str, services: Iterable[Any]) -> list[ServiceRegistration]:
        return [
            ServiceRegistration(
                id=service_id(alloc, task, service),
                service_name=service.name,
                namespace=alloc.namespace,
                node_id=self.node_id,
                datacenter=self.node.datacenter,
                job_id=alloc.job_id,
                alloc_id=alloc.id,
            )
            for service in services
        ]


def _not_cached() -> None:
    raise LookupError


def _report_of(alloc: Allocation, machine: AllocMachine) -> Allocation:
    status, description = machine.status
    return replace(
        alloc,
        client_status=status,
        client_description=description,
        task_states=machine.states,
        network_status=NetworkStatus(),
        modify_time=time.time_ns(),
    )


async def is_set_within(event: asyncio.Event, seconds: float) -> bool:
    """Wait for an event, for a limited time."""
    try:
        async with asyncio.timeout(seconds):
            return await event.wait()
    except TimeoutError:
        return False
