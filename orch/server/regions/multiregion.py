"""Runs the conversations of multi-region rollouts and overflow jobs (`core/operations/multiregion/`) on a server."""

from __future__ import annotations

import asyncio
import logging
from base64 import b64decode, b64encode
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Protocol, final

from msgspec.structs import replace

from orch.common.clock import Clock
from orch.common.protocols import to_server
from orch.common.protocols.region_messages import Reply
from orch.common.tasks import drop_tasks
from orch.common.telemetry import RESTART_SECONDS
from orch.core.operations import Context
from orch.core.operations.multiregion import documents, driver, offers, parts, status
from orch.core.operations.multiregion.driver import Driver, Task
from orch.core.operations.multiregion.messages import UNKNOWN_REGION, Call, Conversation, region_operation
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.snapshot import Snapshot
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import NoLeader, OrchError, SystemFailure
from orch.model.regions import multiregion as states
from orch.model.regions.federation import UnknownRegion
from orch.model.regions.multiregion import Message, Report
from orch.model.scheduling import evaluation as evals
from orch.model.values import SECOND
from orch.server.consensus.replica import Replica
from orch.server.regions import uploads
from orch.server.regions.interface import Execute
from orch.server.rpc.router import Router
from orch.server.run_data.store import RunDataStore

log: Final = logging.getLogger("orch.multiregion")

ROUTE: Final = "/v1/multiregion/call"
FOR_PEERS: Final = frozenset(
    {documents.CHECK, parts.STEP, status.DESCRIBE, driver.PING, *uploads.OPERATIONS}
    | {offers.PROBE, offers.OFFER, offers.REVOKE, offers.POLL}
)
"""The operations that another region may call."""
PLACEMENT_SECONDS: Final = 1.0
"""How long a capacity check waits for the previously accepted job to be placed."""
BLOB_SECONDS: Final = 60.0


class Federation(Protocol):
    """The server's way to other regions."""

    def names(self) -> tuple[str, ...]: ...

    def api_ports(self, region: str) -> list[tuple[str, int]]: ...

    async def request(
        self, region: str, method: str, path: str, *, body: Any, as_server: bool, timeout: float
    ) -> Reply: ...


@dataclass(frozen=True, slots=True)
class Owner:
    """What the conversations need of their server."""

    clock: Clock
    replica: Replica
    rpc: Router
    run_data: RunDataStore
    regions: Federation
    context: Callable[[], Context]
    execute: Execute

    def state(self) -> Snapshot:
        """The local state; valid until the next await."""
        return self.replica.store.snapshot()


@final
class Multiregion:
    """Any server makes and serves calls. The leader also drives the stored records, and measures capacity."""

    def __init__(self, region: str, server: Owner) -> None:
        self._server = server
        self.region = region
        self._driver: Driver | None = None
        self._index = 0
        self._changed = asyncio.Event()
        self._loop: asyncio.Task[None] | None = None
        self._conversations: set[asyncio.Task[None]] = set()
        self._view: ClusterView | None = None
        self._measuring = asyncio.Lock()
        self._last_eval = ""

    def on_role(self, leads: bool) -> None:
        """This server gained or lost leadership."""
        drop_tasks((*self._conversations, *filter(None, [self._loop])))
        self._driver = Driver(self.region) if leads else None
        self._loop, self._view, self._index = None, None, 0
        if leads:
            self.applied()

    def applied(self) -> None:
        """A command was applied. The loop starts with the first record, so other clusters do not pay for it."""
        if self._driver is None or self._index == (index := self._server.state().table_index(*states.TABLES)):
            return
        self._index = index
        self._changed.set()
        self._loop = self._loop or asyncio.create_task(self._run(self._driver))

    async def _run(self, schedule: Driver) -> None:
        server = self._server
        while schedule is self._driver:
            self._changed.clear()
            try:
                for task, conversation in schedule.due(server.state(), now=server.clock.now()):
                    running = asyncio.create_task(self._drive(schedule, task, conversation))
                    self._conversations.add(running)
                    running.add_done_callback(self._conversations.discard)
                due = schedule.next_wake()
            except Exception:
                self._rebuild_later(schedule)
                return
            with suppress(TimeoutError):
                async with asyncio.timeout(None if due is None else (due - server.clock.now()) / SECOND):
                    await self._changed.wait()
            await asyncio.sleep(0.005)  # batches a burst of writes into one scan

    async def _drive(self, schedule: Driver, task: Task, conversation: Conversation[None]) -> None:
        try:
            await self.converse(conversation)
        except OrchError as error:
            log.debug("job %r: %s; will retry", task.job_id, error)
        except Exception:
            log.exception("a step of job %r failed; will retry", task.job_id)
            self._server.replica.telemetry.fault("multiregion", is_logged=True)
        try:
            schedule.finished(task, self._server.state(), now=self._server.clock.now())
        except Exception:
            self._rebuild_later(schedule)
        self._changed.set()

    def _rebuild_later(self, schedule: Driver) -> None:
        """A driver that raised may have dropped a task, so it is rebuilt from the state, as after an election."""

        def rebuild() -> None:
            if schedule is self._driver:
                self.on_role(True)

        self._server.replica.telemetry.fault("multiregion")
        asyncio.get_running_loop().call_later(RESTART_SECONDS, rebuild)

    # --- making calls ------------------------------------------------------------------------------------------------

    async def converse[T](self, conversation: Conversation[T], name_of: Callable[[str], str] = lambda _: "") -> T:
        """Run a conversation to its end. `name_of` gives the idempotency key of an operation in this region."""
        try:
            call = next(conversation)
            while True:
                try:
                    report = await self.call(call, name_of(call.operation))
                except OrchError as error:
                    call = conversation.throw(error)
                else:
                    call = conversation.send(report)
        except StopIteration as end:
            result: T = end.value
            return result

    async def call(self, call: Call, request_id: str = "") -> Report:
        """Have a region's leader execute an operation. Raises: OrchError; the outcome is then unknown."""
        if call.region == self.region:
            return await self.serve(call.operation, call.message, request_id)
        has_failed = False
        try:
            if call.operation == offers.OFFER:
                await self._copy_upload(call)
            return await self._send(call)
        except UnknownRegion:
            known = ", ".join(self._server.regions.names())
            return Report(state=UNKNOWN_REGION, description=f'unknown region "{call.region}"; the regions are {known}')
        except OrchError:
            has_failed = True
            raise
        finally:
            if self._driver is not None:
                self._driver.note_call(call.region, has_failed=has_failed)
                self._changed.set()

    async def _send(self, call: Call) -> Report:
        body = {"Operation": call.operation, "Message": b64encode(pack(call.message)).decode()}
        reply = await self._server.regions.request(
            call.region, "PUT", ROUTE, body=body, as_server=True, timeout=call.seconds
        )
        if reply.status != 200:
            raise SystemFailure(f'region "{call.region}" responded: {reply.text}')
        return unpack(b64decode(reply.json()["Report"]), Report)

    async def _copy_upload(self, offer: Call) -> None:
        async def send(operation: str, name: str, data: bytes) -> Report:
            message = replace(offer.message, goal=name, request=data)
            return await self._send(Call(offer.region, operation, message, BLOB_SECONDS))

        job = (offer.message.namespace, offer.message.job_id)
        ports = self._server.regions.api_ports(offer.region)
        await uploads.copy_upload(self._server.run_data, self._server.state, job, send, ports)

    # --- serving calls -----------------------------------------------------------------------------------------------

    async def serve(self, operation: str, message: Message, request_id: str = "") -> Report:
        """Execute an operation in this region. Raises: OrchError."""
        server = self._server
        if operation in uploads.OPERATIONS:
            return await uploads.receive_upload(server.run_data, operation, message)
        if operation in (offers.PROBE, offers.OFFER):
            return await server.rpc.call(to_server.MEASURE_OVERFLOW, replace(message, goal=operation))
        return await server.execute(region_operation(operation, message), request_id=request_id)

    async def measure(self, message: Message) -> Report:
        """On the leader: respond to the probe or offer that `message.goal` names.

        Offers take turns, and each sees the previous job's allocations, so a burst does not count capacity twice.
        """
        async with self._measuring:
            await self._await_placement()
            fit = await self._fit(message)
            if message.goal == offers.PROBE:
                return fit
            report = await self._server.execute(region_operation(offers.OFFER, replace(message, report=fit)))
            self._last_eval = report.eval_id
            return report

    async def _await_placement(self) -> None:
        server, eval_id, self._last_eval = self._server, self._last_eval, ""
        with suppress(TimeoutError):
            async with asyncio.timeout(PLACEMENT_SECONDS):
                while (found := server.state().eval(eval_id)) is not None and found.status == evals.PENDING:
                    await asyncio.sleep(0.005)

    async def _fit(self, message: Message) -> Report:
        if self._driver is None:
            raise NoLeader
        server = self._server
        view, self._view = self._view or ClusterView(), None  # a cancelled dry run may still be reading its view
        if not server.replica.store.covers(view.index):
            view = ClusterView()
            for part in server.replica.store.view_parts():
                view.apply(part)
                await asyncio.sleep(0)
        context = server.context()
        fit = offers.measure_begin(server.state(), message, context)
        if not isinstance(fit, Report):
            view.apply(server.replica.store.view_delta(view.index))
            fit = await asyncio.to_thread(partial(offers.measure, fit, view, now=context.now))
        self._view = view
        return fit
