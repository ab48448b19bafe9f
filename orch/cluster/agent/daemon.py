"""The step of `orch agent`: observe the hosts and the processes, and perform what `head_move.py` decides."""

from __future__ import annotations

import asyncio
import logging
import secrets
import shlex
import time
from collections.abc import Callable
from typing import Final, final

from orch.actors.wiring.waiting_hosts import WaitingHosts
from orch.cluster.agent import host_events as on
from orch.cluster.agent.auto_mode import must_follow
from orch.cluster.agent.bring_up import BringUp
from orch.cluster.agent.discovery import Discovery
from orch.cluster.agent.election import Election, Head
from orch.cluster.agent.handover import Handover, ray_settings
from orch.cluster.agent.head_move import transition
from orch.cluster.agent.host_state import Host, HostState, OneRay, Ray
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
from orch.model.values import host_port

log: Final = logging.getLogger("orch.agent")

POLL_SECONDS: Final = 1.0
TAKEOVER_POLL_SECONDS: Final = 0.1
"""Between the polls of a server host that has two Rays: writes pause until a quorum has stopped the old Ray."""
STOP_SECONDS: Final = 5.0
REMIND_SECONDS: Final = 300.0
"""How often a lasting problem is logged again."""


@final
class Agent:
    """One host's agent: its state, and the processes that the state describes."""

    def __init__(self, settings: AgentSettings, on_change: Callable[[], None] = lambda: None) -> None:
        """`on_change` is called when a step should follow at once."""
        self._settings = settings
        self._versions = versions()
        self._runtime = runtime()
        self._election = Election(
            settings.name, is_server=settings.is_server, servers=settings.servers, timeout=settings.head_timeout
        )
        host = Host(
            name=settings.name,
            is_server=settings.is_server,
            servers=settings.servers,
            head_timeout=settings.head_timeout,
            has_long_checks=settings.health_checks == "long",
        )
        self._state = HostState(host=host)
        self._processes: dict[Head, RayProcess] = {}
        self._waiting = WaitingHosts(settings.ray_dir)
        self.discovery = Discovery(settings, self._status, on_change)
        self.node = NodeStarter(settings)
        self._joining = Joining(settings.name)
        self._up: BringUp | None = None
        self._order = ""
        self._allows_tls = allows_tls(settings)
        self._logged: dict[str, float] = {}

    @property
    def pause(self) -> float:
        """The seconds until the next step."""
        if self._state.is_taking_over:
            return TAKEOVER_POLL_SECONDS
        return self._joining.pause(POLL_SECONDS, time.monotonic())

    @property
    def head(self) -> Head | None:
        """The head of the Ray on which this host's actors run; None while no Ray runs here."""
        return next((ray.head for ray in self._state.all_rays if ray.run), None)

    @property
    def must_change_mode(self) -> bool:
        """Whether this host follows a cluster that has the other value of `ray.dedicated`."""
        return must_follow(self._status(), self.discovery.in_other_mode)

    def handover(self) -> Handover | None:
        """What the agent's next program needs; None while Ray starts, its head moves, or `orch up` runs."""
        rays, election = self._state.rays, self._election
        if not isinstance(rays, OneRay) or not rays.ray.run or rays.ray.head != election.head or election.is_standby:
            return None
        if self._up is not None and self._up.is_running:
            return None
        return Handover(
            ray_settings=ray_settings(self._settings),
            ray_dir=str(self._settings.ray_dir),
            head=rays.ray.head,
            term=election.vote(now=time.monotonic()).term,
            ray_pid=self._processes[rays.ray.head].pid,
            ray_run=rays.ray.run,
            settled_runs=self._up.settled_runs if self._up is not None else frozenset(),
            settled_order=self.node.settled_order,
        )

    def resume(self, handover: Handover) -> None:
        """Continue with the Ray that this process started before it re-executed itself."""
        settings, head, now = self._settings, handover.head, time.monotonic()
        self._election.resume(head, handover.term, now=now)
        process = self._processes[head] = RayProcess(settings, head, pid=handover.ray_pid, run=handover.ray_run)
        self._up = BringUp(settings, head, handover.settled_runs) if process.is_head else None
        resumed = on.Resumed(head=head, run=handover.ray_run, has_server=self._has_server(head))
        self._state, _ = transition(self._state, resumed, now=now)
        self.node.resume(handover.ray_run, handover.settled_order)

    async def step(self) -> None:
        """One round of polling, and whatever follows from it."""
        self.discovery.in_other_mode = None
        self._allows_tls = allows_tls(self._settings)
        statuses, rejections = await self.discovery.poll()
        if self.must_change_mode:
            return
        self._reconnect()
        await self._check_ray()
        others, now = tuple(statuses), time.monotonic()
        server_heads = tuple(ray.head for ray in self._state.all_rays if self._has_server(ray.head))
        await self._handle(on.Polled(others=others, server_heads=server_heads))
        self._vote(others, is_rejected=bool(rejections), now=now)
        self._log_problems(rejections, others, now)
        try:
            await self._follow(others)
            self._bring_up(others, now)
            self._order = posted_order(self._settings, self._newest)
            self.node.step(self._newest, (self._status(), *others), now)
        except OSError as error:  # a full disk, for example: keep voting, and try again
            await self._ray_failed(f"cannot start Ray or orch: {error}")
        await self._check_standby(others)
        self.discovery.publish()
        await self._check_old_ray(others)
        old = self._state.old
        self._waiting.publish({one.vote.host for one in others if one.server_head != old.head} if old else None)

    async def close(self) -> None:
        """Stop Ray. A head does not resign: the timeout lets the other servers first replace this host's tasks."""
        self._release()
        await asyncio.gather(*(process.stop(STOP_SECONDS) for process in self._processes.values()))

    # --- observations -------------------------------------------------------------------------------------------------

    def _status(self) -> Status:
        settings, state = self._settings, self._state
        ray = state.ray if state.ray is not None and state.ray.head == self._election.head else None
        return Status(
            vote=self._election.vote(now=time.monotonic()),
            address=(settings.ip, settings.port),
            is_server=settings.is_server,
            versions=self._versions,
            runtime=self._runtime,
            release=own_release(),
            ray_run=ray.run if ray is not None else "",
            server_head=state.server_head,
            waves=self._joining.arrivals.waves,
            has_new_server=self._election.head in state.server_heads,
            is_dedicated=settings.is_dedicated,
            is_mode_open=settings.follows_cluster and self.head is None,
            allows_tls=self._allows_tls,
            node_order=self._order if ray is not None else "",
        )

    @property
    def _newest(self) -> RayProcess | None:
        ray = self._state.ray
        return self._processes[ray.head] if ray is not None else None

    def _has_raylet(self, ray: Ray | None) -> bool:
        return ray is not None and self._processes[ray.head].has_raylet

    def _has_server(self, head: Head) -> bool:
        return self._settings.is_server and bool(self._processes[head].own_pids((SERVER_TITLE,)))

    async def _check_ray(self) -> None:
        process = self._newest
        if process is None:
            return
        was_running = bool(process.run)
        failure = process.failure()
        if process.run and not was_running:
            await self._handle(on.Started(run=process.run))
        if failure:
            await self._ray_failed(failure)
        elif process.run:
            if not was_running:
                log.info("Ray is running")
            head, raylet = await asyncio.gather(process.head_responds(TIMEOUT), process.raylet_responds(TIMEOUT))
            await self._handle(on.Probed(head_responds=head, raylet_responds=raylet, seconds=TIMEOUT + POLL_SECONDS))

    async def _ray_failed(self, failure: str) -> None:
        log.error("%s", failure)
        await self._handle(on.Failed(elected=self._election.head, has_raylet=self._has_raylet(self._state.ray)))

    def _vote(self, others: tuple[Status, ...], *, is_rejected: bool, now: float) -> None:
        settings, state = self._settings, self._state
        self._election.is_last_resort = state.is_last_resort(others)
        self._election.step(
            (one.vote for one in others),
            now=now,
            run=secrets.token_hex(8),
            address=host_port(settings.ip, settings.ray_port),
            may_start=state.may_start_head(is_rejected=is_rejected, now=now),
            in_use=state.head_in_use(now=now),
            has_tls=self._allows_tls and all(one.allows_tls for one in others),
        )
        if settings.is_server and (head := self._election.head) is not None:
            self._joining.count(head, self.discovery.census(head), others, now)

    async def _follow(self, others: tuple[Status, ...]) -> None:
        head = self._election.head
        if head is None:
            return
        await self._handle(on.Elected(head=head, others=others, has_raylet=self._has_raylet(self._state.ray)))
        may_join = any(one.runs_head and one.vote.head == head and one.ray_run for one in others)
        if may_join and not self._settings.is_server and not self._state.has_ray_of(head):
            may_join = self._joining.is_turn(head, others, time.monotonic())
        is_published = (self._settings.data_dir / ENVIRONMENT_FILE).exists()
        await self._handle(on.HeadChecked(head=head, may_join=may_join, is_published=is_published))

    async def _check_standby(self, others: tuple[Status, ...]) -> None:
        head, arrivals = self._election.head, self._joining.arrivals
        if head is None or not self._election.is_standby or self._up is None:
            return
        event = on.StandbyChecked(
            head=head,
            hosts=(self._status(), *others),
            has_up_ended=self._up.has_ended,
            awaits_hosts=arrivals.is_pending,
            hosts_settled_at=arrivals.settled_at,
        )
        await self._handle(event)

    async def _check_old_ray(self, others: tuple[Status, ...]) -> None:
        if (old := self._state.old) is not None:
            hosts, has_raylet = (self._status(), *others), self._has_raylet(old)
            await self._handle(on.OldRayChecked(elected=self._election.head, hosts=hosts, has_raylet=has_raylet))

    # --- actions ------------------------------------------------------------------------------------------------------

    async def _handle(self, event: on.Event) -> None:
        self._state, actions = transition(self._state, event, now=time.monotonic())
        for action in actions:
            await self._perform(action)

    async def _perform(self, action: on.Action) -> None:
        match action:
            case on.StartRay(head=head):
                self._start_ray(head)
                await self._handle(on.Spawned(head=head))
            case on.ReturnTo(head=head):
                log.info("the Ray head of %s is back: staying with it", head.host)
                self._publish(head)
                await self._handle(on.Returned())
            case on.Publish(head=head):
                self._publish(head)
            case on.ReportMove(old=old, new=new):
                log.warning("the Ray head moves from %s to %s", old.host, new.host)
            case on.ReportHang(reason=reason):
                await self._ray_failed(reason)
            case on.Resign():
                self._election.resign(now=time.monotonic())
            case on.Release():
                self._release()
            case on.KillHead(head=head):
                self._processes[head].kill_head()
            case on.StopRay(head=head):
                await self._processes.pop(head).stop()
            case on.StopOldRay(head=head):
                log.info("stopping the Ray of the old head on %s", head.host)
                await self._processes.pop(head).stop()
            case on.EndStandby():
                self._election.is_standby = False

    def _start_ray(self, head: Head) -> None:
        settings = self._settings
        if head.host == settings.name:
            log.info("starting the Ray head at %s (term %d)", head.address, head.term)
        else:
            log.info("joining the Ray head of %s at %s (term %d)", head.host, head.address, head.term)
        self._publish(head)
        process = self._processes[head] = RayProcess(settings, head)
        self._up = BringUp(settings, head) if process.is_head else None

    def _publish(self, head: Head) -> None:
        """Tell the other commands on this host which Ray to join."""
        variables = client_environment(self._settings, head)
        text = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
        write_file(self._settings.data_dir / ENVIRONMENT_FILE, text.encode())

    def _release(self) -> None:
        """End what refers to the newest Ray."""
        if self._up is not None:
            self._up.close()
        self.node.close()
        self._up, self._order = None, ""
        (self._settings.data_dir / ENVIRONMENT_FILE).unlink(missing_ok=True)

    def _bring_up(self, others: tuple[Status, ...], now: float) -> None:
        ray = self._state.ray
        if self._up is None or ray is None or not ray.run:
            return
        hosts = (self._status(), *others)
        runs = {one.ray_run for one in hosts if one.ray_run and one.vote.head == ray.head}
        is_complete = all(one.ray_run in runs for one in hosts)
        awaits_takeover = self._election.is_standby and self._state.has_new_quorum(self._election.head, hosts)
        self._up.awaits_hosts = self._joining.arrivals.is_pending
        self._up.step(runs, is_complete=is_complete, awaits_takeover=awaits_takeover, now=now)

    def _reconnect(self) -> None:
        if not (peers := self.discovery.take_returned()) or not LINUX:
            return
        try:
            count = reset_stalled((pid for ray in self._processes.values() for pid in ray.own_pids()), peers)
        except OSError as error:
            log.warning("cannot reset stalled connections (%s): they resume at TCP's next retransmission", error)
            return
        if count:
            log.info("%s responded again: reset %d stalled connection(s)", ", ".join(sorted(peers)), count)

    def _log_problems(self, rejections: set[str], statuses: tuple[Status, ...], now: float) -> None:
        problems = dict.fromkeys((f"cannot join: {text}" for text in rejections), logging.ERROR)
        if self._election.head is None and not rejections:
            reachable = ", ".join(sorted({one.vote.host for one in statuses})) or "none"
            problems[f"waiting for a Ray head; other server hosts that respond: {reachable}"] = logging.INFO
        self._logged = {text: at for text, at in self._logged.items() if now - at < REMIND_SECONDS}
        for text in sorted(problems.keys() - self._logged.keys()):
            log.log(problems[text], "%s", text)
            self._logged[text] = now
