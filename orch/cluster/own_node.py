"""Runs on a dedicated host, in its agent's Ray directory: starts or restarts the node agent as the order says.

Ray's head announces every driver to every raylet. So this program joins Ray only if the node agent has to change.
"""

from __future__ import annotations

import hashlib
import os
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil
from msgspec.structs import replace

from orch.actors import supervisor
from orch.actors.hosts import survey
from orch.actors.hosts.dedicated import Board, Order, Result, Started, host_problems, replace_node, server_hosts
from orch.actors.hosts.host_checks import check_host
from orch.actors.hosts.ray_launcher import differs, host_settings, node_settings
from orch.actors.hosts.running import call_actor, describe
from orch.actors.supervisor import Host
from orch.cluster import readiness
from orch.cluster.agent.node_starter import NO_RETRY
from orch.cluster.agent.ray_process import SESSION_FILES
from orch.cluster.ray_job import join_ray
from orch.common.platform.jitter import JITTER
from orch.common.protocols import to_server
from orch.common.rpc import ray_internals
from orch.config.files.layers import to_settings
from orch.config.settings.records import NodeSettings
from orch.config.settings.stored import remember_data_dir
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import OrchError, SystemFailure, UserError
from orch.model.options.drivers import RAW_EXEC
from orch.task.pasting import shell_word

NODE_TITLE: Final = f"ray::{supervisor.OrchNode.__name__}"
POLL_SECONDS: Final = 0.2


class Restored(UserError):
    """The node agent did not work with its new settings, and has its previous settings again."""


def main() -> None:
    """The only argument is the host's name. The last line of the output is the reason for a failure."""
    client = ray_internals.head_client(os.environ["RAY_ADDRESS"])
    board = Board(client)
    if (order := board.order()) is None:
        return
    hosts = supervisor.hosts_among(ray_internals.live_nodes(client, node_name=sys.argv[1]))
    if len(hosts) != 1:
        sys.exit(f"Ray's head knows {len(hosts)} raylets with this host's name")
    (host,) = hosts
    try:
        result = _follow(order, host, board)
    except OrchError as error:
        board.report(order, host.label, Result(address=host.address, error=str(error)))
        _say("; ".join(str(error).splitlines()))
        sys.exit(NO_RETRY if isinstance(error, Restored) else 1)
    board.report(order, host.label, result)
    for warning in result.warnings:
        _say(f"WARNING: {warning}")


def _follow(order: Order, host: Host, board: Board) -> Result:
    report = unpack(survey.report(pack(host), to_settings(order.layer).data_dir), survey.Report)
    if not report.runs_node:
        _check_no_node(host, board)
        return Result(address=host.address, warnings=report.warnings)
    if problem := "\n".join(host_problems(report.layer)) or report.moved(host.label):
        raise UserError(problem)
    settings, warnings = check_host(host_settings(order.layer, report, host, (host,)), False, True, False)
    if report.remembered != settings.data_dir:
        warnings += filter(None, [remember_data_dir(host.label, settings.data_dir)])
    wanted = node_settings(settings, order.servers, host)
    digest = hashlib.sha256(pack(replace(wanted, servers=()))).hexdigest()
    started = board.started(host.label)
    if started.digest != digest or not _is_node_agent(started.pid):
        _join(host)
        running = _running(wanted.actor) if _may_run(started, host) else None
        board.note_started(host.label, Started(ray_node=host.run))
        _run(wanted, running, order, host, board)
        pid = readiness.ping(wanted.actor).get("pid", 0)
        board.note_started(host.label, Started(ray_node=host.run, digest=digest, pid=pid))
    has_raw_exec = RAW_EXEC.of(wanted.options)
    return Result(
        address=host.address, runs_node=True, has_raw_exec=has_raw_exec, warnings=(*report.warnings, *warnings)
    )


def _may_run(started: Started, host: Host) -> bool:
    """Ray restarts the actor of an earlier raylet only on a server host, because it cannot find a silent raylet."""
    return started.ray_node == host.run or bool(started.ray_node and server_hosts([host]))


def _check_no_node(host: Host, board: Board) -> None:
    name, started = f"node-{host.label}", board.started(host.label)
    if not started.ray_node:
        return
    _join(host)
    if _may_run(started, host) and supervisor.has_actor(name):
        raise UserError(
            f"the host is disabled, but runs a node: drain it with `orch down -host {shell_word(host.label)}`"
        )
    supervisor.end_actor(name)
    board.note_started(host.label, Started())


def _is_node_agent(pid: int) -> bool:
    try:
        process = psutil.Process(pid)
        return bool(pid) and process.name().startswith(NODE_TITLE) and process.status() != psutil.STATUS_ZOMBIE
    except psutil.Error:
        return False


def _join(host: Host) -> None:
    join_ray(os.environ["RAY_ADDRESS"], _node_ip_address=host.address)


def _running(name: str) -> NodeSettings | None:
    description = describe([name]).get(name)
    return unpack(description.config, NodeSettings) if description and description.config else None


def _run(wanted: NodeSettings, running: NodeSettings | None, order: Order, host: Host, board: Board) -> None:
    """Have a registered node agent with the wanted settings. Raises: OrchError."""
    name = wanted.actor
    if running is not None and running.data_dir != wanted.data_dir:
        raise UserError(
            f"cannot change the data directory from {Path(running.data_dir).parent} to {Path(wanted.data_dir).parent} "
            "while orch is running: stop the agent and move the data first"
        )
    if running is not None and not differs(running, wanted):
        _wait(name)
        return
    was_working = running is not None and _prepare_restart(name, order)
    _replace(wanted, host, board)
    _say("==> restarted the node agent with new settings" if running else "==> started the node agent")
    try:
        _wait(name)
    except SystemFailure as error:
        if running is None or not was_working:
            raise
        _replace(running, host, board)
        raise Restored(f"{error}. This host runs with its previous settings again") from error


def _prepare_restart(name: str, order: Order) -> bool:
    """Wait for this host's turn, and ask the leader for a longer deadline. Returns whether the node agent works."""
    import ray

    time.sleep(JITTER.uniform(0, order.spread_seconds))
    status = readiness.ping(name)
    for server in JITTER.sample(order.servers, len(order.servers)):
        with suppress(OrchError, ValueError, ray.exceptions.RayError):
            call_actor(server, to_server.EXPECT_RESTART, status.get("node_id", ""))
            break
    return readiness.is_working(name, status)


def _replace(settings: NodeSettings, host: Host, board: Board) -> None:
    if board.order() is not None:
        replace_node(settings.actor, host, pack(settings))
    if board.order() is None:  # `orch down` has run meanwhile, and may have missed the new actor
        supervisor.end_actor(settings.actor)
        sys.exit(0)


def _wait(name: str) -> None:
    """While the head moves, the node agent on this host's old Ray has the data directory."""
    while len(list(Path().glob(SESSION_FILES))) > 1:
        time.sleep(POLL_SECONDS)
    readiness.wait_for_actor(name, needs_leader=True)


def _say(text: str) -> None:
    print(text, file=sys.stderr)
