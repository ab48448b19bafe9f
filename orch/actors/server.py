"""Assembles a server, for production, tests and the simulators: its disk, its replica and its background duties."""

from __future__ import annotations

import logging
from collections.abc import Collection
from pathlib import Path
from typing import Final

from orch.actors.hosts.disks import check_prepared, prepare
from orch.actors.wiring.duties import ESSENTIAL, OPTIONAL, Connect, start_duties
from orch.actors.wiring.ray_duties import OnRay
from orch.common.clock import Sources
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
from orch.server.leader.membership import ServerLauncher
from orch.server.server import Server

ELECTION_TICKS: Final = 7
"""A follower starts an election after one to two seconds without a heartbeat."""


def open_server(
    settings: ServerSettings,
    peers: Peers,
    fleet: ServerLauncher | None = None,
    *,
    sources: Sources | None = None,
    duties: Collection[Connect] = OPTIONAL,
    on_ray: OnRay | None = None,
    owner_secret: str = "",
) -> Server:
    """Start a server from its directory. `fleet` lets it start other servers while it is the leader.

    `duties` and `on_ray` choose among the duties in `wiring/duties.py`.

    Raises: DiskLost if the directory is empty, StorageError if it is damaged, in use, or another server's.
    """
    if settings.voters:
        prepare(settings.data_dir, Identity(server_id=settings.id, voters=settings.voters))
    identity = check_prepared(settings.data_dir, settings.id, settings.cluster_id)
    directory = own_directory(settings.data_dir, mode=0o700)
    log = WriteAheadLog(directory / "log")
    try:
        server = _serve_from(directory, log, identity, settings, peers, fleet, sources or Sources(), owner_secret)
    except BaseException:
        log.close()
        raise
    start_duties(server, (*ESSENTIAL, *duties), on_ray)
    return server


def _serve_from(
    directory: Path,
    log: WriteAheadLog,
    identity: Identity,
    settings: ServerSettings,
    peers: Peers,
    launcher: ServerLauncher | None,
    sources: Sources,
    owner_secret: str,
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
        owner_secret=owner_secret,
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
