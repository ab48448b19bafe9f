"""A replica of an endpoint: its relay, its readiness, and the end of its shutdown delay."""

from __future__ import annotations

import json
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, final

from msgspec.structs import replace

from orch.core.lifecycle import events
from orch.core.lifecycle.alloc import AllocMachine
from orch.core.lifecycle.health import CheckStatus
from orch.model.errors import DriverError
from orch.model.jobs.options import Endpoint
from orch.model.serving.endpoints import PROGRAM_PORT, RELAY_PORT, relay_key
from orch.model.spec.files.durations import format_duration
from orch.model.spec.intake.endpoints import port_of, program_port
from orch.model.values import MILLISECOND, SECOND
from orch.node.alloc_hooks.base import AllocHook
from orch.node.networking.dial import LOOPBACK
from orch.node.networking.network import in_namespace
from orch.node.networking.ports import prove_free
from orch.node.processes.detached import start_detached
from orch.node.serving.relay import wire
from orch.node.serving.relay.wire import Order, State
from orch.node.state.alloc_control import AllocControl
from orch.node.state.context import AllocContext

POLL_READY: Final = 2 * SECOND
POLL_UNREADY: Final = 250 * MILLISECOND
ASK_SECONDS: Final = 10.0


@final
class EndpointHook(AllocHook):
    """Runs the relay of an endpoint's replica, and follows the replica's readiness.

    Only a replica has this hook. `on_result` is called when `status` has changed.
    """

    def __init__(self, context: AllocContext, control: AllocControl, on_result: Callable[[], None]) -> None:
        super().__init__(context, control)
        self.status: CheckStatus = "pending"
        self._on_result = on_result
        self._lock = threading.Lock()
        self._is_active = False
        self._unready_since: int | None = None
        self._timer = f"{context.alloc.id}/relay"

    @property
    def may_block(self) -> bool:
        """The hook waits for the relay."""
        return True

    @property
    def _endpoint(self) -> Endpoint:
        assert self.context.job.endpoint is not None, "a version without an endpoint replaces the allocation"
        return self.context.job.endpoint

    @property
    def _address(self) -> tuple[str, int]:
        port = port_of(self.context.alloc, RELAY_PORT)
        if port is None:
            raise DriverError(f'the allocation has no port "{RELAY_PORT}"')
        return port.host_ip, port.value

    @property
    def _key(self) -> bytes:
        return relay_key(self.context.shared.node().secret_id, self.context.alloc.id)

    def _ask(self, order: Order) -> State:
        return wire.ask(self._address, self._key, order, ASK_SECONDS)

    def prerun(self) -> None:
        """Start the relay, unless an earlier agent has done so."""
        with self._lock:
            if not self.state.running_tasks():  # or else the first poll finds the relay
                port = port_of(self.context.alloc, PROGRAM_PORT)
                if port and not self.context.network.namespace:  # the relay must find no other program there
                    prove_free([replace(port, host_ip=LOOPBACK[0])], self.context.cancellation.wait)
                try:
                    self._ask(Order.PAUSE)
                except OSError:
                    self._start_relay()
            self._is_active = True
        self.changed()

    def _start_relay(self) -> None:
        """The listener stays in the host's network, and the process runs in the replica's network."""
        context, (host, port) = self.context, self._address
        try:
            listener = socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
        except OSError as error:
            raise DriverError(f"the replica's relay cannot listen: {error.strerror}", recoverable=True) from None
        settings: wire.Settings = {
            "listener": listener.fileno(),
            "key": self._key.hex(),
            "addresses": [*LOOPBACK, context.network.address or host],
            "port": program_port(self._endpoint, context.alloc),
            "check": self._endpoint.check,
            "directory": str(context.directories.root),
        }

        def start() -> None:
            errors = context.directories.root / ".relay.log"
            start_detached("orch.node.serving.relay", json.dumps(settings).encode(), errors, [listener.fileno()])

        with listener:
            wire.probe_when_quiet(listener)
            in_namespace(context.network.namespace, start)

    def changed(self) -> None:
        """A task may have started or begun to stop."""
        self._plan_poll(f"{self._timer}/change", 0)

    def _plan_poll(self, timer: str, delay: int) -> None:
        def begin() -> None:
            self.context.shared.workers.submit(self._poll)

        if self._is_active:
            self.context.shared.timers.set(timer, time.time_ns() + delay, begin)

    def _poll(self) -> None:
        try:
            with self._lock:
                if self._is_active:
                    self._follow_relay()
        finally:
            self._plan_poll(self._timer, POLL_READY if self.status == "success" else POLL_UNREADY)

    def _follow_relay(self) -> None:
        main = [task.name for task in self.context.group.tasks if task.lifecycle is None]
        is_serving = all(map(self.state.is_serving, ("", *main)))
        is_delayed = self.state.is_delayed
        try:
            state = self._ask(Order.OPEN if is_serving else Order.PAUSE)
        except ConnectionRefusedError:
            state = State.IDLE
            self._replace_relay()
        except OSError:
            return  # a slow relay may still have requests
        if is_delayed and not is_serving and state is State.IDLE:
            self.state.step(AllocMachine.end_delay)
        self._restart_if_stuck(is_stuck=is_serving and state is State.IDLE)
        status: CheckStatus = "success" if state is State.READY else "failure"
        if status != self.status:
            self.status = status
            self._on_result()

    def _replace_relay(self) -> None:
        try:
            self._start_relay()
        except (DriverError, OSError) as error:
            for task in self.state.running_tasks():
                self.state.fail_or_requeue(task, events.network_failure(f"The replica is unreachable: {error}"))
        else:
            self.add_event("The replica's relay had exited, and was started again")

    def _restart_if_stuck(self, *, is_stuck: bool) -> None:
        """A program that its relay calls busy is not stuck, however long that lasts."""
        now, limit = time.monotonic_ns(), self._endpoint.start_timeout
        self._unready_since = (self._unready_since or now) if is_stuck else None
        if self._unready_since is not None and now - self._unready_since > limit:
            self._unready_since = None
            reason = f"{self._problem} for {format_duration(limit)} (start_timeout)"
            self.state.restart("", events.restart_signaled(reason), is_failure=True)

    @property
    def _problem(self) -> str:
        """What a program that is not ready has failed to do."""
        port = program_port(self._endpoint, self.context.alloc)
        missing = (
            f"passed the check {self._endpoint.check}"
            if self._endpoint.check
            else "responded to / without a server error"
        )
        return f"The program has not {missing} on port {port}"

    def postrun(self) -> None:
        """End the relay."""
        with self._lock, suppress(OSError):
            self._is_active = False
            self._ask(Order.QUIT)
