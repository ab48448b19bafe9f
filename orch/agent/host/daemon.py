"""The main loop of `orch agent`: poll the server hosts, follow the election, keep Ray and orch running."""

from __future__ import annotations

import asyncio
import logging
import os
import secrets
import shlex
import signal
import socket
import sys
import time
from contextlib import AsyncExitStack, suppress
from typing import Final, final

from orch.agent.host.bring_up import BringUp
from orch.agent.host.discovery import TIMEOUT, Discovery, Status, versions
from orch.agent.host.election import Election, Head
from orch.agent.host.local_ray import ENVIRONMENT_FILE
from orch.agent.host.ray_process import RayProcess, client_environment, kill_own_ray
from orch.agent.host.settings import AgentSettings
from orch.model.errors import UserError
from orch.storage.data_dir import LOCK_FILE, lock_directory, own_directory, write_file

log: Final = logging.getLogger("orch.agent")

POLL_SECONDS: Final = 1.0
STOP_SECONDS: Final = 5.0
LAST_RETRY: Final = 30.0
REMIND_SECONDS: Final = 300.0
"""How often a lasting problem is logged again."""


async def run_agent(settings: AgentSettings) -> None:
    """Run until SIGINT or SIGTERM, then stop Ray and leave tasks running. Raises: UserError, StorageError."""
    if sys.platform == "win32":
        raise UserError("`orch agent` does not run on Windows: use `orch dev`, or `ray start` and then `orch up`")
    agent, stop = Agent(settings), asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stop.set)
    loop.add_signal_handler(signal.SIGHUP, log.warning, "SIGHUP reloads nothing: run `orch up` to apply configuration")
    async with AsyncExitStack() as stack:
        stack.callback(os.close, _claim_directories(settings))
        await kill_own_ray(settings.ray_dir)
        _check_ray_port(settings)
        if settings.is_server:
            stack.callback((await agent.discovery.listen()).close)
        stack.push_async_callback(agent.close)
        log.info("agent of host %s on %s (%s)", settings.name, settings.ip, versions())
        while not stop.is_set():
            await agent.step()
            with suppress(TimeoutError):
                await asyncio.wait_for(stop.wait(), POLL_SECONDS)
        log.info("stopping Ray; tasks keep running")


def _claim_directories(settings: AgentSettings) -> int:
    """Create the directories, and lock Ray's against a second agent."""
    own_directory(settings.data_dir, mode=0o711)  # tasks that run as other users must reach their directories
    if not (settings.ray_dir / LOCK_FILE).exists() and any(settings.ray_dir.glob("*")):
        raise UserError(f"{settings.ray_dir} has files that no orch agent made: set ray.temp_dir to an empty directory")
    return lock_directory(own_directory(settings.ray_dir, mode=0o700))


def _check_ray_port(settings: AgentSettings) -> None:
    port = settings.ray_port if settings.is_server else 0
    try:
        family = socket.AF_INET6 if ":" in settings.ip else socket.AF_INET
        socket.create_server((settings.ip, port), family=family).close()
    except OSError as error:
        raise UserError(
            f"Ray cannot listen on {settings.ip}:{port}: {os.strerror(error.errno or 0)}. Check advertise.rpc and "
            "ray.port. If another Ray runs here, stop it or use `orch up` on it: the agent manages only its own Ray"
        ) from None


@final
class Agent:
    """The state of one host's agent."""

    def __init__(self, settings: AgentSettings) -> None:
        self._settings = settings
        self._versions = versions()
        self._election = Election(
            settings.name, is_server=settings.is_server, servers=settings.servers, timeout=settings.head_timeout
        )
        self.discovery = Discovery(settings, self._status)
        self._ray: RayProcess | None = None
        self._up: BringUp | None = None
        self._ray_started = 0.0
        self._retry = POLL_SECONDS
        self._retry_at = 0.0
        self._hung_seconds = 0.0
        self._logged: dict[str, float] = {}

    def _status(self) -> Status:
        settings, ray = self._settings, self._ray
        return Status(
            vote=self._election.vote(now=time.monotonic()),
            address=(settings.ip, settings.port),
            is_server=settings.is_server,
            versions=self._versions,
            ray_run=ray.run if ray is not None and ray.head == self._election.head else "",
        )

    async def step(self) -> None:
        """One round of polling, and whatever follows from it."""
        settings = self._settings
        statuses, rejections = await self.discovery.poll()
        if failure := await self._ray_failure():
            await self._ray_failed(failure)
        ip = f"[{settings.ip}]" if ":" in settings.ip else settings.ip
        has_quorum = len({settings.name, *(one.vote.host for one in statuses)}) > settings.servers // 2
        now = time.monotonic()
        self._election.step(
            (one.vote for one in statuses),
            now=now,
            run=secrets.token_hex(8),
            address=f"{ip}:{settings.ray_port}",
            may_start=(has_quorum or not rejections) and now >= self._retry_at,
        )
        self._log_problems(rejections, statuses, now)
        try:
            await self._follow(statuses)
            self._bring_up(statuses, now)
        except OSError as error:  # a full disk, for example: keep voting, and try again
            await self._ray_failed(f"cannot start Ray or orch: {error}")

    async def close(self) -> None:
        """Stop Ray. A head does not resign: the timeout lets the other servers first replace this host's tasks."""
        await self._stop_ray(STOP_SECONDS)

    async def _ray_failure(self) -> str:
        ray = self._ray
        if ray is None:
            return ""
        was_running = bool(ray.run)
        if failure := ray.failure():
            return failure
        if ray.run and not was_running:
            log.info("Ray is running")
        if ray.run and ray.is_head:  # count probes, not the clock: the whole host may have been suspended
            self._hung_seconds = 0 if await ray.head_responds(TIMEOUT) else self._hung_seconds + TIMEOUT + POLL_SECONDS
        return "the Ray head does not respond" if self._hung_seconds > self._settings.head_timeout else ""

    async def _ray_failed(self, failure: str) -> None:
        log.error("%s", failure)
        now, head = time.monotonic(), self._election.head
        if head is not None and head.host == self._settings.name:
            self._election.resign(now=now)
        was_stable = self._ray is not None and self._ray.run and now - self._ray_started > LAST_RETRY
        self._retry = POLL_SECONDS if was_stable else min(2 * self._retry, LAST_RETRY)
        self._retry_at = now + self._retry
        await self._stop_ray()

    async def _follow(self, statuses: list[Status]) -> None:
        """Make this host's Ray part of the elected head's cluster."""
        head = self._election.head
        if head is None:
            return
        if self._ray is not None and self._ray.head != head:
            # Leave at once: a leader that stayed in the old cluster would mark the nodes that have moved as down.
            log.warning("the Ray head moves from %s to %s", self._ray.head.host, head.host)
            await self._stop_ray()
            self._retry_at = 0.0
        is_own = head.host == self._settings.name
        is_ready = any(one.vote.host == head.host and one.vote.head == head and one.ray_run for one in statuses)
        if self._ray is None and (is_own or (is_ready and time.monotonic() >= self._retry_at)):
            self._start_ray(head)

    def _start_ray(self, head: Head) -> None:
        settings = self._settings
        if head.host == settings.name:
            log.info("starting the Ray head at %s (term %d)", head.address, head.term)
        else:
            log.info("joining the Ray head of %s at %s (term %d)", head.host, head.address, head.term)
        variables = client_environment(settings, head)
        text = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
        write_file(settings.data_dir / ENVIRONMENT_FILE, text.encode())
        self._ray, self._ray_started, self._hung_seconds = RayProcess(settings, head), time.monotonic(), 0.0
        self._up = BringUp(settings, head) if self._ray.is_head else None

    async def _stop_ray(self, grace: float = 0.0) -> None:
        up, ray, self._up, self._ray, self._hung_seconds = self._up, self._ray, None, None, 0.0
        if up is not None:
            up.close()
        if ray is not None:
            await ray.stop(grace)
        (self._settings.data_dir / ENVIRONMENT_FILE).unlink(missing_ok=True)

    def _bring_up(self, statuses: list[Status], now: float) -> None:
        if self._up is not None and self._ray is not None and self._ray.run:
            hosts = (self._status(), *statuses)
            runs = {one.ray_run for one in hosts if one.ray_run and one.vote.head == self._ray.head}
            self._up.step(runs, is_complete=all(one.ray_run in runs for one in hosts), now=now)

    def _log_problems(self, rejections: set[str], statuses: list[Status], now: float) -> None:
        problems = dict.fromkeys((f"cannot join: {text}" for text in rejections), logging.ERROR)
        if self._election.head is None and not rejections:
            reachable = ", ".join(sorted({one.vote.host for one in statuses})) or "none"
            problems[f"waiting for a Ray head; other server hosts that respond: {reachable}"] = logging.INFO
        self._logged = {text: at for text, at in self._logged.items() if now - at < REMIND_SECONDS}
        for text in sorted(problems.keys() - self._logged.keys()):
            log.log(problems[text], "%s", text)
            self._logged[text] = now
