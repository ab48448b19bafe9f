"""Assembles a server, for production, tests and the simulators: its disk, its replica and its background duties."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from orch.actors.hosts.disks import check_prepared, prepare
from orch.actors.wiring.vitals import watch_vitals
from orch.common.clock import Sources
from orch.common.protocols import to_server
from orch.common.rpc.transport import Peers
from orch.common.storage.data_dir import Identity, own_directory
from orch.common.storage.keyring import Keyring, read_master
from orch.common.storage.snapshots import SnapshotStore
from orch.common.storage.wal import WriteAheadLog
from orch.config.settings.records import ServerSettings
from orch.core.raft.config import RaftConfig, StorageState
from orch.core.raft.core import RaftCore
from orch.core.raft.messages import Snapshot
from orch.core.state.snapshots.archive import before_log, load
from orch.formats.unowned_stores import UnownedStores
from orch.model.options.server import KEYRING_FILE
from orch.server.consensus.replica import Replica
from orch.server.consensus.server_status import tick_seconds
from orch.server.decision_log import DecisionLog
from orch.server.history.archived import Recalls
from orch.server.history.keeper import HistoryKeeper
from orch.server.history.notifier import Notifier
from orch.server.history.uploads import Uploader
from orch.server.leader.membership import ServerLauncher
from orch.server.leader.stall_watch import StallWatch
from orch.server.ray_readings import Readings
from orch.server.server import Server
from orch.server.serving.ingress_keeper import IngressKeeper

ELECTION_TICKS: Final = 7
"""A follower starts an election after one to two seconds without a heartbeat."""


Duty = Callable[[Server], None]
"""Starts work that no request waits for. The work lasts until the server closes."""


def maintain_run_data(server: Server) -> None:
    """Repair and delete chunks."""
    server.keep([asyncio.create_task(server.replica.telemetry.supervised("blobs", server.run_data.run))])


def trim_call_logs(server: Server) -> None:
    """Free the unused logs of function runs."""
    server.keep([asyncio.create_task(server.call_logs.run())])


def keep_history(server: Server) -> None:
    """Store job history, and copy history to the archive."""
    keeper = HistoryKeeper(server.history)
    uploader = Uploader(server.history)
    server.observe(keeper.observe)
    server.rpc.dispatcher.add((*keeper.bindings(), *uploader.bindings()))
    server.run_data.recall = Recalls(server.history).recall
    server.keep([asyncio.create_task(server.replica.telemetry.supervised("history", keeper.run))])
    server.keep([asyncio.create_task(server.replica.telemetry.supervised("archive", uploader.run))])


def deliver_notifications(server: Server) -> None:
    """Send the backlog of each webhook."""
    notifier = Notifier(server.replica, server.clock, server.settings)
    server.keep([asyncio.create_task(server.replica.telemetry.supervised("notifications", notifier.run))])


def restart_stalled(server: Server) -> None:
    """End the attempts that have exceeded their `stall_timeout`."""
    watch = StallWatch(server.replica, server.rpc, server.clock)
    server.observe(watch.observe)
    server.keep([asyncio.create_task(server.replica.telemetry.supervised("stalls", watch.run))])


def serve_endpoints(server: Server) -> None:
    """Keep this host's ingress, and as the leader scale the endpoints."""
    keeper = IngressKeeper(server)
    server.rpc.dispatcher.add(keeper.bindings())
    server.keep([asyncio.create_task(server.replica.telemetry.supervised("endpoints", keeper.run))])
    server.keep([asyncio.create_task(server.replica.telemetry.supervised("endpoints", server.endpoints.run))])


def keep_time(server: Server) -> None:
    """Compare the host's clock with the other servers' clocks."""
    server.keep([asyncio.create_task(server.replica.telemetry.supervised("autopilot", server.timekeeper.run))])


def log_decisions(server: Server) -> None:
    """Log elections, and as the leader every decision."""
    decisions = DecisionLog(server.replica)
    server.observe(decisions.observe)
    server.keep([asyncio.create_task(decisions.follow_elections())])


def measure_vitals(server: Server) -> None:
    """Measure the disk and the certificate, for the leader's health findings."""
    server.keep([asyncio.create_task(server.replica.telemetry.supervised("autopilot", lambda: watch_vitals(server)))])


def read_ray(server: Server) -> None:
    """Read Ray's free resources for the hosts' ledgers."""
    readings = Readings(lambda: server.replica.telemetry.fault("hosts", is_logged=True))
    server.rpc.dispatcher.add([to_server.WATCH_RAY.bind(readings.watch)])


DUTIES: Final = (
    read_ray,
    log_decisions,
    keep_time,
    measure_vitals,
    trim_call_logs,
    maintain_run_data,
    keep_history,
    deliver_notifications,
    restart_stalled,
    serve_endpoints,
)


def start_duties(server: Server, duties: Iterable[Duty] = DUTIES) -> None:
    """Start these duties on a running server."""
    for start in duties:
        start(server)


def open_server(
    settings: ServerSettings,
    peers: Peers,
    fleet: ServerLauncher | None = None,
    *,
    sources: Sources | None = None,
    duties: Iterable[Duty] = DUTIES,
) -> Server:
    """Start a server from its directory. `fleet` lets it start other servers while it is the leader.

    Raises: DiskLost if the directory is empty, StorageError if it is damaged, in use, or another server's.
    """
    if settings.voters:
        prepare(settings.data_dir, Identity(server_id=settings.id, voters=settings.voters))
    identity = check_prepared(settings.data_dir, settings.id, settings.cluster_id)
    directory = own_directory(settings.data_dir, mode=0o700)
    log = WriteAheadLog(directory / "log")
    try:
        server = _serve_from(directory, log, identity, settings, peers, fleet, sources or Sources())
    except BaseException:
        log.close()
        raise
    start_duties(server, duties)
    return server


def _serve_from(
    directory: Path,
    log: WriteAheadLog,
    identity: Identity,
    settings: ServerSettings,
    peers: Peers,
    launcher: ServerLauncher | None,
    sources: Sources,
) -> Server:
    keyring = Keyring(read_master(KEYRING_FILE.text(settings.options)))
    for note in log.recovered.notes:
        logging.getLogger("orch.storage").warning(note)
    snapshots = SnapshotStore(directory / "snapshots")
    saved = log.recovered
    newest = sources.release.newest
    store = load(snapshots.load(saved.snapshot.index), newest) if saved.snapshot.index > 1 else before_log()
    state = StorageState(hard_state=saved.hard_state, snapshot=Snapshot(saved.snapshot), entries=saved.entries)
    core = RaftCore(RaftConfig(id=settings.id, election_ticks=ELECTION_TICKS), state, sources.rng.randrange)
    cluster_id = identity.cluster_id or settings.cluster_id
    server = Server(
        settings.id,
        peers,
        settings={**_shown(settings), "is_reader": identity.is_reader, "cluster_id": cluster_id},
        keyring=keyring,
        sources=sources,
    )
    server.fleet = launcher
    replica = Replica(
        core,
        store,
        log=log,
        snapshots=snapshots,
        links=server.links(lambda meta: b"".join(snapshots.chunks(meta.index))),
        on_applied=server.on_applied,
        on_role=server.on_role,
        on_fatal=sources.give_up,
        release=sources.release,
        unowned_stores=UnownedStores(directory),
        tick_seconds=tick_seconds(settings.options),
    )
    server.start(replica)
    return server


def _shown(settings: ServerSettings) -> dict[str, object]:
    """The settings that request handlers and the API read."""
    names = ("region", "datacenter", "name", "http_host", "http_port", "http_advertise", "data_dir", "host")
    return {**{name: getattr(settings, name) for name in names}, **settings.options}
