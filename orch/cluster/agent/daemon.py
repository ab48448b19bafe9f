"""The step of `orch agent`: poll the server hosts, follow the election, keep Ray and orch running."""

from __future__ import annotations

import asyncio
import logging
import secrets
import shlex
import time
from collections.abc import Callable
from typing import Final, final

from orch.actors.wiring.waiting_hosts import WaitingHosts
from orch.cluster.agent.auto_mode import must_follow
from orch.cluster.agent.bring_up import BringUp
from orch.cluster.agent.discovery import Discovery
from orch.cluster.agent.election import Election, Head
from orch.cluster.agent.handover import Handover, ray_settings
from orch.cluster.agent.joining import Joining
from orch.cluster.agent.local_ray import ENVIRONMENT_FILE
from orch.cluster.agent.node_starter import NodeStarter, posted_order
from orch.cluster.agent.ray_process import SERVER_TITLE, RayProcess, client_environment
from orch.cluster.agent.settings import AgentSettings
from orch.cluster.agent.status import Status, runtime, versions
from orch.cluster.agent.tls import allows_tls
from orch.cluster.agent.watch import TIMEOUT
from orch.common.installation import own_release
from orch.common.platform import LINUX
from orch.common.platform.stalled import reset_stalled
from orch.common.storage.data_dir import write_file
from orch.config.settings.ray_settings import LONG_MS
from orch.model.util.backoff import delay_after
from orch.model.values import host_port

log: Final = logging.getLogger("orch.agent")

POLL_SECONDS: Final = 1.0
TAKEOVER_POLL_SECONDS: Final = 0.1
"""Between the polls of a server host that has two Rays: writes pause until a quorum has stopped the old Ray."""
STANDBY_SECONDS: Final = 180.0
"""How long a standby waits for `orch up` to end, and for unreachable server hosts."""
NO_QUORUM_SECONDS: Final = 5.0
"""How long a head stays a standby while the old Ray lacks a quorum of servers."""
RETURN_SECONDS: Final = LONG_MS / 1000
"""A head that was away for longer may have declared hosts dead."""
HUNG_RAYLET_SECONDS: Final = 30.0
STOP_SECONDS: Final = 5.0
LAST_RETRY: Final = 30.0
REMIND_SECONDS: Final = 300.0
"""How often a lasting problem is logged again."""


@final
class Agent:
    """The state of one host's agent."""

    def __init__(self, settings: AgentSettings, on_change: Callable[[], None] = lambda: None) -> None:
        """`on_change` is called when a step should follow at once."""
        self._settings = settings
        self._versions = versions()
        self._runtime = runtime()
        self._election = Election(
            settings.name, is_server=settings.is_server, servers=settings.servers, timeout=settings.head_timeout
        )
        self._waiting = WaitingHosts(settings.ray_dir)
        self.discovery = Discovery(settings, self._status, on_change)
        self.node = NodeStarter(settings)
        self._joining = Joining(settings.name)
        self._ray: RayProcess | None = None
        self._old: RayProcess | None = None
        """The Ray of an earlier head, whose actors keep working until the new head has taken over."""
        self._server_heads: list[Head] = []
        """The heads on whose Ray a server runs on this host, the older first."""
        self._up: BringUp | None = None
        self._order = ""
        self._allows_tls = allows_tls(settings)
        self._ray_started = 0.0
        self._retries = 0
        self._retry_at = 0.0
        self._quorum_at = 0.0
        self._old_quorum_at = 0.0
        self._linked_at = 0.0
        """When this host last reached the head of its older Ray or, if that head is its own, a quorum."""
        self._head_misses = self._raylet_misses = 0
        self._logged: dict[str, float] = {}

    @property
    def pause(self) -> float:
        """The seconds until the next step."""
        is_taking_over = self._settings.is_server and self._old is not None and self._ray is not None and self._ray.run
        return TAKEOVER_POLL_SECONDS if is_taking_over else self._joining.pause(POLL_SECONDS, time.monotonic())

    @property
    def head(self) -> Head | None:
        """The head of the Ray on which this host's actors run; None while no Ray runs here."""
        return next((ray.head for ray in self._rays() if ray.run), None)

    @property
    def must_change_mode(self) -> bool:
        """Whether this host follows a cluster that has the other value of `ray.dedicated`."""
        return must_follow(self._status(), self.discovery.in_other_mode)

    def handover(self) -> Handover | None:
        """What the agent's next program needs; None while Ray starts, its head moves, or `orch up` runs."""
        ray, election = self._ray, self._election
        if ray is None or not ray.run or ray.head != election.head or self._old is not None or election.is_standby:
            return None
        if self._up is not None and self._up.is_running:
            return None
        return Handover(
            ray_settings=ray_settings(self._settings),
            ray_dir=str(self._settings.ray_dir),
            head=ray.head,
            term=election.vote(now=time.monotonic()).term,
            ray_pid=ray.pid,
            ray_run=ray.run,
            settled_runs=self._up.settled_runs if self._up is not None else frozenset(),
            settled_order=self.node.settled_order,
        )

    def resume(self, handover: Handover) -> None:
        """Continue with the Ray that this process started before it re-executed itself."""
        settings, head, now = self._settings, handover.head, time.monotonic()
        self._election.resume(head, handover.term, now=now)
        self._ray = RayProcess(settings, head, pid=handover.ray_pid, run=handover.ray_run)
        self._up = BringUp(settings, head, handover.settled_runs) if self._ray.is_head else None
        self._server_heads = [head] if settings.is_server and self._ray.own_pids((SERVER_TITLE,)) else []
        self._quorum_at = self._linked_at = now
        self.node.resume(handover.ray_run, handover.settled_order)

    def _status(self) -> Status:
        settings, ray = self._settings, self._ray
        return Status(
            vote=self._election.vote(now=time.monotonic()),
            address=(settings.ip, settings.port),
            is_server=settings.is_server,
            versions=self._versions,
            runtime=self._runtime,
            release=own_release(),
            ray_run=ray.run if ray is not None and ray.head == self._election.head else "",
            server_head=self._server_head,
            waves=self._joining.arrivals.waves,
            has_new_server=self._election.head in self._server_heads,
            is_dedicated=settings.is_dedicated,
            is_mode_open=settings.follows_cluster and self.head is None,
            allows_tls=self._allows_tls,
            node_order=self._order if ray is not None and ray.head == self._election.head else "",
        )

    @property
    def _server_head(self) -> Head | None:
        """The head of the server that has this host's data directory."""
        return next(iter(self._server_heads), None)

    async def step(self) -> None:
        """One round of polling, and whatever follows from it."""
        settings = self._settings
        self.discovery.in_other_mode = None
        self._allows_tls = allows_tls(settings)
        statuses, rejections = await self.discovery.poll()
        if self.must_change_mode:
            return
        self._reconnect()
        if failure := await self._ray_failure():
            await self._ray_failed(failure)
        rays, now = self._rays(), time.monotonic()
        self._server_heads = [ray.head for ray in rays if settings.is_server and ray.own_pids((SERVER_TITLE,))]
        has_quorum = len({settings.name, *(one.vote.host for one in statuses)}) > settings.servers // 2
        self._quorum_at = now if has_quorum else self._quorum_at
        awaits_network = (
            self._server_head and settings.health_checks == "long" and now < self._quorum_at + RETURN_SECONDS
        )
        heads_in_use = (self._old and self._old.head, *(one.server_head for one in statuses))
        self._election.is_last_resort = any(head and head.host == settings.name for head in heads_in_use)
        self._election.step(
            (one.vote for one in statuses),
            now=now,
            run=secrets.token_hex(8),
            address=host_port(settings.ip, settings.ray_port),
            may_start=(has_quorum or not (rejections or awaits_network)) and now >= self._retry_at,
            in_use=self._head_in_use(now),
            has_tls=self._allows_tls and all(one.allows_tls for one in statuses),
        )
        if rays and rays[0].head == self._election.head:
            is_linked = has_quorum if rays[0].is_head else any(one.vote.host == rays[0].head.host for one in statuses)
            self._linked_at = now if is_linked else self._linked_at
        if settings.is_server and (head := self._election.head) is not None:
            self._joining.count(head, self.discovery.census(head), statuses, now)
        self._log_problems(rejections, statuses, now)
        try:
            await self._follow(statuses)
            self._bring_up(statuses, now)
            self._order = posted_order(settings, self._ray)
            self.node.step(self._ray, (self._status(), *statuses), now)
        except OSError as error:  # a full disk, for example: keep voting, and try again
            await self._ray_failed(f"cannot start Ray or orch: {error}")
        self._end_standby(statuses, now)
        self.discovery.publish()
        await self._leave_old_ray(statuses)
        old = self._old
        self._waiting.publish({one.vote.host for one in statuses if one.server_head != old.head} if old else None)

    async def close(self) -> None:
        """Stop Ray. A head does not resign: the timeout lets the other servers first replace this host's tasks."""
        self._release()
        await asyncio.gather(*(ray.stop(STOP_SECONDS) for ray in self._rays()))

    def _rays(self) -> list[RayProcess]:
        """The runs of Ray on this host, the older first."""
        return [ray for ray in (self._old, self._ray) if ray is not None]

    def _head_in_use(self, now: float) -> Head | None:
        """The head on whose Ray this host's actors run, unless that head may have declared hosts dead."""
        ray = self._old or self._ray
        if ray is None or self._settings.health_checks != "long" or now - self._linked_at > RETURN_SECONDS:
            return None
        return self._server_head if self._settings.is_server else ray.head

    def _reconnect(self) -> None:
        if not (peers := self.discovery.take_returned()) or not LINUX:
            return
        try:
            count = reset_stalled((pid for ray in self._rays() for pid in ray.own_pids()), peers)
        except OSError as error:
            log.warning("cannot reset stalled connections (%s): they resume at TCP's next retransmission", error)
            return
        if count:
            log.info("%s responded again: reset %d stalled connection(s)", ", ".join(sorted(peers)), count)

    async def _ray_failure(self) -> str:
        ray = self._ray
        if ray is None:
            return ""
        was_running = bool(ray.run)
        if (failure := ray.failure()) or not ray.run:
            return failure
        if not was_running:
            log.info("Ray is running")
        has_head, has_raylet = await asyncio.gather(ray.head_responds(TIMEOUT), ray.raylet_responds(TIMEOUT))
        self._head_misses = 0 if has_head else self._head_misses + 1
        self._raylet_misses = 0 if has_raylet else self._raylet_misses + 1
        miss_seconds = TIMEOUT + POLL_SECONDS  # count probes, not the clock: the whole host may have been suspended
        if self._raylet_misses * miss_seconds > HUNG_RAYLET_SECONDS:
            return "the raylet does not respond"
        return "the Ray head does not respond" if self._head_misses * miss_seconds > self._settings.head_timeout else ""

    async def _ray_failed(self, failure: str) -> None:
        log.error("%s", failure)
        now, head = time.monotonic(), self._election.head
        if head is not None and head.host == self._settings.name:
            self._election.resign(now=now)
        was_stable = self._ray is not None and self._ray.run and now - self._ray_started > LAST_RETRY
        self._retries = 0 if was_stable else self._retries + 1
        self._retry_at = now + delay_after(self._retries, POLL_SECONDS, LAST_RETRY)
        await self._retire(keeps_actors=self._ray is not None and self._ray.is_head and not self._raylet_misses)

    async def _follow(self, statuses: list[Status]) -> None:
        """Make this host's Ray part of the elected head's cluster."""
        head = self._election.head
        if head is None:
            return
        if self._ray is not None and self._ray.head != head:
            log.warning("the Ray head moves from %s to %s", self._ray.head.host, head.host)
            await self._retire(keeps_actors=True)
            self._retry_at = 0.0
        if self._old is not None and self._old.head == head:
            log.info("the Ray head of %s is back: staying with it", head.host)
            self._publish(head)
            self._ray, self._old = self._old, None
        if self._old is not None and self._old.head.address == head.address:  # the new head would reject its raylet
            await self._stop_old_ray()
        is_own = head.host == self._settings.name
        is_ready = any(one.vote.host == head.host and one.vote.head == head and one.ray_run for one in statuses)
        if self._ray is None and is_ready and not self._settings.is_server:
            is_ready = self._joining.is_turn(head, statuses, time.monotonic())
        if self._ray is None and (is_own or (is_ready and time.monotonic() >= self._retry_at)):
            self._start_ray(head)
        elif self._ray is not None and not (self._settings.data_dir / ENVIRONMENT_FILE).exists():
            self._publish(head)  # in an upgrade, the previous release's agent removes the file when it stops

    def _start_ray(self, head: Head) -> None:
        settings = self._settings
        if head.host == settings.name:
            log.info("starting the Ray head at %s (term %d)", head.address, head.term)
        else:
            log.info("joining the Ray head of %s at %s (term %d)", head.host, head.address, head.term)
        self._publish(head)
        self._ray = RayProcess(settings, head)
        self._ray_started = self._old_quorum_at = time.monotonic()
        self._up = BringUp(settings, head) if self._ray.is_head else None

    def _publish(self, head: Head) -> None:
        """Tell the other commands on this host which Ray to join."""
        variables = client_environment(self._settings, head)
        text = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
        write_file(self._settings.data_dir / ENVIRONMENT_FILE, text.encode())

    def _release(self) -> None:
        """End what refers to the current Ray."""
        if self._up is not None:
            self._up.close()
        self.node.close()
        self._order = ""
        self._up, self._head_misses, self._raylet_misses = None, 0, 0
        (self._settings.data_dir / ENVIRONMENT_FILE).unlink(missing_ok=True)

    async def _retire(self, *, keeps_actors: bool) -> None:
        """Give up the current Ray. With `keeps_actors` it becomes the old Ray, unless the actors run on an older."""
        ray, self._ray = self._ray, None
        self._release()
        if ray is not None and keeps_actors and self._old is None and ray.has_raylet:
            ray.kill_head()
            self._old = ray
        elif ray is not None:
            await ray.stop()

    def _bring_up(self, statuses: list[Status], now: float) -> None:
        if self._up is not None and self._ray is not None and self._ray.run:
            hosts = (self._status(), *statuses)
            runs = {one.ray_run for one in hosts if one.ray_run and one.vote.head == self._ray.head}
            is_complete = all(one.ray_run in runs for one in hosts)
            awaits_takeover = self._election.is_standby and self._has_new_quorum(statuses)
            self._up.awaits_hosts = self._joining.arrivals.is_pending
            self._up.step(runs, is_complete=is_complete, awaits_takeover=awaits_takeover, now=now)

    def _has_new_quorum(self, statuses: list[Status]) -> bool:
        """Whether a quorum of servers has started on the elected head's Ray."""
        hosts = (self._status(), *statuses)
        started = sum(host.has_new_server and host.vote.head == self._election.head for host in hosts)
        return started > self._settings.servers // 2

    def _end_standby(self, statuses: list[Status], now: float) -> None:
        """Take over once the new actors have started, or once the old Ray cannot accept writes anyway.

        The old Ray keeps serving while `orch up` cannot start a quorum of servers, or many hosts have yet to join.
        """
        election = self._election
        if not election.is_standby or self._up is None:
            return
        old_servers = sum(one.server_head not in (None, election.head) for one in (self._status(), *statuses))
        is_cut_off = self._quorum_at < now and election.head is not None and election.head.term > 0
        arrivals = self._joining.arrivals
        is_late = now > max(self._ray_started, arrivals.settled_at) + STANDBY_SECONDS
        may_serve_elsewhere = is_cut_off and not is_late  # unreachable hosts may still serve on the old Ray
        if may_serve_elsewhere or old_servers > self._settings.servers // 2:
            self._old_quorum_at = now
        is_ready = self._has_new_quorum(statuses) and not arrivals.is_pending and (self._up.has_ended or is_late)
        if is_ready or now > self._old_quorum_at + NO_QUORUM_SECONDS:
            election.is_standby = False

    async def _leave_old_ray(self, statuses: list[Status]) -> None:
        """All hosts leave together: a leader on the old Ray would mark the nodes that have moved as down."""
        head = self._election.head
        votes = (one.vote for one in (self._status(), *statuses))
        has_taken_over = head and any(
            one.host == head.host and one.head == head and not one.is_standby for one in votes
        )
        if self._old is not None and (has_taken_over or not self._old.has_raylet):
            await self._stop_old_ray()

    async def _stop_old_ray(self) -> None:
        old, self._old = self._old, None
        if old is not None:
            log.info("stopping the Ray of the old head on %s", old.head.host)
            await old.stop()

    def _log_problems(self, rejections: set[str], statuses: list[Status], now: float) -> None:
        problems = dict.fromkeys((f"cannot join: {text}" for text in rejections), logging.ERROR)
        if self._election.head is None and not rejections:
            reachable = ", ".join(sorted({one.vote.host for one in statuses})) or "none"
            problems[f"waiting for a Ray head; other server hosts that respond: {reachable}"] = logging.INFO
        self._logged = {text: at for text, at in self._logged.items() if now - at < REMIND_SECONDS}
        for text in sorted(problems.keys() - self._logged.keys()):
            log.log(problems[text], "%s", text)
            self._logged[text] = now
