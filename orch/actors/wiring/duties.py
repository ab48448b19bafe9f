"""A server's duties: the work that no request waits for, and that lasts until the server closes.

`DUTIES` lists them all. A duty's function connects its parts to the server, and returns the loops to run. A loop that
raises is counted in `nomad_orch_leader_faults` under the duty's fault name, and starts again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from orch.actors.wiring import ray_duties
from orch.actors.wiring.ray_duties import OnRay
from orch.actors.wiring.vitals import watch_vitals
from orch.common.protocols import to_server
from orch.server.decision_log import DecisionLog
from orch.server.history.archived import Recalls
from orch.server.history.keeper import HistoryKeeper
from orch.server.history.notifier import Notifier
from orch.server.history.uploads import Uploader
from orch.server.leader.stall_watch import StallWatch
from orch.server.ray_readings import Readings
from orch.server.server import Loop, Server
from orch.server.serving.ingress_keeper import IngressKeeper

Connect: TypeAlias = Callable[[Server], list[Loop]]


class Duty(NamedTuple):
    """A duty that runs wherever a server does: in production, in tests and in the simulators."""

    connect: Connect
    fault: str


class RayDuty(NamedTuple):
    """A duty that runs only in a server that Ray has started, because it needs Ray or a process of its own."""

    connect: Callable[[Server, OnRay], list[Loop]]
    fault: str


def find_place(server: Server) -> list[Loop]:
    """Stay in touch with the peers, and notice a removal from the peer set."""
    return [server.find_place]


def keep_time(server: Server) -> list[Loop]:
    """Compare the host's clock with the other servers' clocks."""
    return [server.timekeeper.run]


def measure_vitals(server: Server) -> list[Loop]:
    """Measure the disk and the certificate, for the leader's health findings."""
    return [partial(watch_vitals, server)]


def log_decisions(server: Server) -> list[Loop]:
    """Log elections, and as the leader every decision."""
    decisions = DecisionLog(server.replica)
    server.observe(decisions.observe)
    return [decisions.follow_elections]


def read_ray(server: Server) -> list[Loop]:
    """Serve Ray's free resources to the hosts' ledgers. Ray is read only when a ledger asks, so there is no loop."""
    readings = Readings(lambda: server.replica.telemetry.fault("hosts", is_logged=True))
    server.rpc.dispatcher.add([to_server.WATCH_RAY.bind(readings.watch)])
    return []


def trim_call_logs(server: Server) -> list[Loop]:
    """Free the unused logs of function runs."""
    return [server.call_logs.run]


def maintain_run_data(server: Server) -> list[Loop]:
    """Repair and delete chunks."""
    return [server.run_data.run]


def keep_history(server: Server) -> list[Loop]:
    """Store job history."""
    keeper = HistoryKeeper(server.history)
    server.observe(keeper.observe)
    server.run_data.commits.evict_history = keeper.make_room
    server.rpc.dispatcher.add(keeper.bindings())
    return [keeper.run]


def keep_archive(server: Server) -> list[Loop]:
    """Copy history to the archive, and recall run data from there."""
    uploader = Uploader(server.history)
    server.rpc.dispatcher.add(uploader.bindings())
    server.run_data.recall = Recalls(server.history).recall
    return [uploader.run]


def deliver_notifications(server: Server) -> list[Loop]:
    """Send the backlog of each webhook."""
    return [Notifier(server.replica, server.clock, server.settings).run]


def restart_stalled(server: Server) -> list[Loop]:
    """End the attempts that have exceeded their `stall_timeout`."""
    watch = StallWatch(server.replica, server.rpc, server.clock)
    server.observe(watch.observe)
    return [watch.run]


def serve_endpoints(server: Server) -> list[Loop]:
    """Keep this host's ingress, and as the leader scale the endpoints."""
    keeper = IngressKeeper(server)
    server.rpc.dispatcher.add(keeper.bindings())
    return [keeper.run, server.endpoints.run]


DUTIES: Final = (
    Duty(find_place, fault="autopilot"),
    Duty(keep_time, fault="autopilot"),
    Duty(measure_vitals, fault="autopilot"),
    Duty(log_decisions, fault="server"),
    Duty(read_ray, fault="hosts"),
    Duty(trim_call_logs, fault="blobs"),
    Duty(maintain_run_data, fault="blobs"),
    Duty(keep_history, fault="history"),
    Duty(keep_archive, fault="archive"),
    Duty(deliver_notifications, fault="notifications"),
    Duty(restart_stalled, fault="stalls"),
    Duty(serve_endpoints, fault="endpoints"),
    RayDuty(ray_duties.serve_api, fault="server"),
    RayDuty(ray_duties.publish_level, fault="server"),
    RayDuty(ray_duties.free_memory, fault="server"),
    RayDuty(ray_duties.fail_over_fast, fault="autopilot"),
    RayDuty(ray_duties.start_agents, fault="hosts"),
    RayDuty(ray_duties.spare_hosts, fault="hosts"),
    RayDuty(ray_duties.publish_peer_set, fault="hosts"),
    RayDuty(ray_duties.look_up_early, fault="hosts"),
    RayDuty(ray_duties.follow_drains, fault="hosts"),
)

ESSENTIAL: Final = (find_place,)
"""The duties of every server."""
OPTIONAL: Final = tuple(duty.connect for duty in DUTIES if isinstance(duty, Duty) and duty.connect not in ESSENTIAL)
"""The duties among which tests and simulators choose."""


def start_duties(server: Server, chosen: Collection[Connect] = OPTIONAL, on_ray: OnRay | None = None) -> None:
    """Start the chosen duties on a running server, in the table's order. `on_ray` adds every `RayDuty`."""
    for duty in DUTIES:
        if isinstance(duty, RayDuty):
            loops = duty.connect(server, on_ray) if on_ray is not None else []
        else:
            loops = duty.connect(server) if duty.connect in chosen else []
        for loop in loops:
            server.spawn(duty.fault, loop)
