"""Renews the Vault token of a running task, and applies `change_mode` when the token is replaced."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, final

from orch.interfaces import Driver, TaskHandle
from orch.lifecycle import events
from orch.model.alloc import TaskEvent
from orch.model.backoff import Backoff
from orch.model.errors import OrchError
from orch.model.values import SECOND
from orch.platform.jitter import JITTER
from orch.runtime.config import Shared
from orch.runtime.vault.session import VaultSession

FIRST_DELAY: Final = SECOND
MAX_DELAY: Final = 30 * SECOND
"""Backoff between attempts while Vault is unreachable or denies the request."""
CHANGED: Final = "the task has a new Vault token"


@final
class VaultWatch:
    """Renews one task's Vault token while the task runs."""

    def __init__(
        self,
        name: str,
        session: VaultSession,
        shared: Shared,
        *,
        running: Callable[[], tuple[Driver, TaskHandle]],
        note: Callable[[TaskEvent], None],
        restart: Callable[[TaskEvent], None],
    ) -> None:
        self._name = name
        self._session = session
        self._shared = shared
        self._running = running
        self._note = note
        self._restart = restart
        self._backoff = Backoff(FIRST_DELAY, MAX_DELAY)
        self._reported = ""

    def start(self, *, at_once: bool = False) -> None:
        """Renew the token at half of its TTL, or after a denied request.

        `at_once`: the token is from an earlier agent and may have expired since.
        """
        self._session.on_doubt = lambda: self._plan(time.time_ns())
        self._plan(time.time_ns() if at_once else self._session.next_look)

    def stop(self) -> None:
        """The task has exited."""
        self._session.on_doubt = lambda: None
        self._plan(None)

    def _plan(self, when: int | None) -> None:
        def poll() -> None:
            self._shared.workers.submit(self._poll)

        self._shared.timers.set(self._name, when, poll)

    def _poll(self) -> None:
        known = self._session.login
        try:
            driver, handle = self._running()
        except OrchError:
            return
        try:
            is_new = self._session.keep_up()
        except (OSError, OrchError) as error:
            self._try_again(str(error))
            return
        self._backoff.reset()
        self._reported = ""
        config = self._session.config
        may_end = known.token and not known.is_renewable  # a token that may expire is replaced silently
        if is_new and not may_end:
            if config.change_mode in ("", "restart"):
                self._restart(events.restart_signaled(CHANGED))
                return  # the restarted task gets a new watch
            if config.change_mode == "signal":
                self._signal(driver, handle, config.change_signal)
        self._plan(self._session.next_look)

    def _try_again(self, problem: str) -> None:
        if problem != self._reported:
            self._reported = problem
            self._note(events.hook_message(f"Failed to renew the Vault token; retrying: {problem}"))
        self._plan(time.time_ns() + int(self._backoff.take() * JITTER.uniform(0.5, 1.0)))  # jitter spreads the retries

    def _signal(self, driver: Driver, handle: TaskHandle, signal: str) -> None:
        self._note(events.signaled_for(CHANGED, signal))
        try:
            driver.signal(handle, signal)
        except OrchError as error:
            self._note(events.hook_message(f"Failed to signal the task about its new Vault token: {error}"))
