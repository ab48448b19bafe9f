"""Restarts one host's agent and actors from the package that is installed there. Ray and the tasks keep running."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from orch.actors import supervisor
from orch.actors.hosts.dedicated import is_dedicated, replace_node
from orch.actors.hosts.host_calls import try_on_hosts
from orch.actors.hosts.ray_launcher import host_named
from orch.actors.hosts.running import call_actor, describe
from orch.actors.hosts.survey import Report, survey
from orch.actors.supervisor import Host
from orch.cluster import readiness
from orch.cluster.agent.handover import restart_agent
from orch.cluster.rollout import restart_actor
from orch.common.protocols import to_server
from orch.common.protocols.messages import MembershipChange, Nothing
from orch.common.protocols.status import GroupHealth
from orch.common.protocols.to_any import Description
from orch.model.errors import OrchError, SystemFailure, UserError
from orch.model.levels import FINALIZE, Release, UpgradeStatus
from orch.model.method import Method, Q, R
from orch.server.broker import broker_name

HEALTH_SECONDS: Final = 60.0
"""How long the other servers may take to become healthy, and a leader to hand over."""
POLL_SECONDS: Final = 0.2

Say = Callable[[str], None]


def restart_host(label: str, progress: Say, warn: Say) -> tuple[Host, Release]:
    """Restart the named host, or this host. Returns the host and the release that now runs there.

    Raises: UserError before anything has changed, SystemFailure if an actor does not come back.
    """
    host = host_named(label) if label else _this_host()
    report = _report(host)
    server_id = report.disk.server.server_id if report.disk.server else 0
    actors = _actors(host, report, warn)
    _check_release(host, report.release, actors, warn)
    if server_id:
        _wait_for_spare_voter(server_id, progress)
    (has_agent,) = try_on_hosts([(host, restart_agent, ())])
    if isinstance(has_agent, OrchError):
        raise SystemFailure(f"{has_agent}. No actor was restarted")
    if has_agent:
        progress(f"restarted the agent of {host.label}")
    for name, description in actors.items():
        is_server = name == f"server-{server_id}"
        if is_server:
            _hand_over(server_id, report.release, progress)
        elif name.startswith("node-"):
            _ask_leader(to_server.EXPECT_RESTART, readiness.ping(name).get("node_id", ""))
        has_leader = _ask_leader(to_server.GROUP_HEALTH, Nothing()) is not None
        progress(f"restarting {name}")
        try:
            _restart(name, host, description.config)
            readiness.wait_for_actor(name, needs_leader=has_leader)
        except SystemFailure as error:
            advice = "To go back, install the previous version on this host, and repeat the command"
            raise SystemFailure(f"{error}. {advice}") from error
        if is_server and has_leader:
            _wait_until_healthy(server_id, progress)
    return host, report.release


def _restart(name: str, host: Host, config: bytes) -> None:
    """A dedicated host starts its node agent itself, from its own installation. Raises: SystemFailure."""
    if not (name.startswith("node-") and is_dedicated(host)):
        restart_actor(name, host, config)
        return
    (outcome,) = try_on_hosts([(host, replace_node, (name, host, config))], timeout=readiness.LOADING_SECONDS)
    if isinstance(outcome, OrchError):
        raise SystemFailure(str(outcome))


def _this_host() -> Host:
    import ray

    hosts, node_id = supervisor.hosts(), ray.get_runtime_context().get_node_id()
    addresses = [host.address for host in hosts if host.run == node_id]
    local = [host for host in hosts if host.address in addresses]
    if len(local) != 1:
        raise UserError(f"name the host with -host: {', '.join(host.label for host in local or hosts)}")
    return local[0]


def _report(host: Host) -> Report:
    """A new process on the host reads its configuration, so a broken installation restarts nothing."""
    outcome = survey([host])
    if host not in outcome.reports:
        raise UserError(f"{(outcome.skipped | outcome.invalid)[host]}. Nothing was restarted")
    return outcome.reports[host]


def _actors(host: Host, report: Report, warn: Say) -> dict[str, Description]:
    """The host's running actors, in the order of their restart."""
    existing = supervisor.actor_names()
    names = []
    if report.disk.server is not None:
        server_id = report.disk.server.server_id
        names += [f"server-{server_id}", broker_name(server_id)]
        names += [name for name in existing if name.startswith(f"scheduler-{server_id}-")]
    if report.runs_node or f"node-{host.label}" in existing:
        names.append(f"node-{host.label}")
    descriptions = describe(name for name in names if name in existing)
    for name in names:
        if name not in existing:
            warn(f"{name} is not running: `orch up` starts it from the installed package")
        elif name not in descriptions:
            raise UserError(f"{name} does not respond: read its log, then repeat the command. Nothing was restarted")
    return {name: descriptions[name] for name in names if name in descriptions}


def _check_release(host: Host, installed: Release, actors: dict[str, Description], warn: Say) -> None:
    for name, description in actors.items():
        if not description.release.newest:
            raise UserError(
                f"{name} runs orch {description.version or 'of an earlier release'}, which cannot run beside another "
                "version: upgrade all hosts together, as docs/upgrades.md describes"
            )
    status = _ask_leader(to_server.UPGRADE_STATUS, None)
    if status is None:
        warn("no leader responds, so the feature level and the other servers are not checked")
    elif not installed.supports(status.level):
        raise UserError(
            f"host {host.label} has orch {installed.version}, which supports feature level {installed.levels}, but the "
            f"cluster is at level {status.level}: {_level_advice(status, installed)}. Nothing was restarted; install a "
            f"version that supports level {status.level} before an actor restarts by itself"
        )


def _level_advice(status: UpgradeStatus, installed: Release) -> str:
    """What to do about a cluster whose level the installed release does not support."""
    if installed.newest < status.level:
        return "there is no way back after finalization"
    together = "upgrade all hosts together, as docs/upgrades.md describes"
    if installed.supports(status.newest_level):
        return f"finish the last upgrade with `{FINALIZE}` and repeat this command, or {together}"
    return together


def _ask_leader(method: Method[Q, R], request: Q) -> R | None:
    """The response through the first server that reaches a leader; None if no server does."""
    import ray

    for name in supervisor.actor_names():
        if name.startswith("server-"):
            try:
                return call_actor(name, method, request)
            except OrchError, ValueError, ray.exceptions.RayError:
                continue
    return None


def _other_healthy_voters(health: GroupHealth, server_id: int) -> list[int]:
    return [
        one.facts.id for one in health.servers if one.facts.is_voter and one.is_healthy and one.facts.id != server_id
    ]


def _wait_for_spare_voter(server_id: int, progress: Say) -> None:
    """Wait until a quorum remains without this server. Fewer than three voters never have a spare voter."""
    deadline, is_reported = time.monotonic() + HEALTH_SECONDS, False
    while (health := _ask_leader(to_server.GROUP_HEALTH, Nothing())) is not None:
        voters = {one.facts.id: one for one in health.servers if one.facts.is_voter}
        is_needed = server_id in voters and voters[server_id].is_healthy and len(voters) >= 3
        has_quorum = len(_other_healthy_voters(health, server_id)) > len(voters) // 2
        if voters and (has_quorum or not is_needed):
            return
        if time.monotonic() > deadline:
            raise UserError(
                f"the cluster would lose its quorum without server {server_id}: first repair the servers that "
                "`orch operator autopilot health` shows as unhealthy. Nothing was restarted"
            )
        if not is_reported:
            progress("waiting until the other servers are healthy")
            is_reported = True
        time.sleep(POLL_SECONDS)


def _hand_over(server_id: int, installed: Release, progress: Say) -> None:
    """Have another server lead; if possible a server that need not restart again."""
    deadline = time.monotonic() + HEALTH_SECONDS
    while (health := _ask_leader(to_server.GROUP_HEALTH, Nothing())) is not None and health.leader == server_id:
        versions = {one.facts.id: one.facts.release.version for one in health.servers}
        if not (others := _other_healthy_voters(health, server_id)):
            progress(f"no other server can lead, so writes pause while server {server_id} restarts")
            return
        if time.monotonic() > deadline:
            raise SystemFailure(f"server {server_id} did not hand over its leadership: repeat the command")
        successor = max(others, key=lambda other: versions[other] == installed.version)
        progress(f"transferring leadership to server {successor}")
        _ask_leader(to_server.CHANGE_GROUP, MembershipChange(what="transfer", server=successor))
        retry_at = time.monotonic() + readiness.ERROR_SECONDS
        while readiness.ping(f"server-{server_id}").get("leader") in (0, server_id) and time.monotonic() < retry_at:
            time.sleep(readiness.POLL_SECONDS)


def _wait_until_healthy(server_id: int, progress: Say) -> None:
    """Wait until the leader has seen the new process catch up, so that the next host may follow."""
    progress(f"waiting until server {server_id} has caught up")
    started = call_actor(f"server-{server_id}", to_server.FACTS, None).since
    deadline = time.monotonic() + readiness.LOADING_SECONDS
    while time.monotonic() < deadline:
        health = _ask_leader(to_server.GROUP_HEALTH, Nothing()) or GroupHealth()
        if any(one.facts.id == server_id and one.facts.since >= started and one.is_healthy for one in health.servers):
            return
        time.sleep(POLL_SECONDS)
    raise SystemFailure(
        f"server {server_id} has restarted, but did not catch up within {readiness.LOADING_SECONDS:g} s: "
        "see `orch operator autopilot health`, then repeat the command"
    )
