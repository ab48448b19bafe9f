"""A sample of each kind of file that orch stores and reads back. Each function writes one into a directory."""

import json
import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import msgspec

from orch.actors.wiring.waiting_hosts import WAITING_FILE, WaitingHosts, read_waiting
from orch.common.interfaces import Write
from orch.common.logs import settings as log_settings
from orch.common.platform import processes
from orch.common.run_data.disk import ChunkDirectory
from orch.common.run_data.index_file import IndexFile
from orch.common.storage import data_dir, level_file
from orch.common.storage.node_db import NodeDatabase
from orch.common.storage.segments import segment_path
from orch.common.storage.snapshots import SnapshotStore
from orch.common.storage.wal import WriteAheadLog
from orch.config.files.layers import Setting
from orch.config.settings import stored
from orch.core.raft import messages as raft
from orch.core.run_data import chunks, index_objects
from orch.core.run_data.lineage import Lineage
from orch.core.run_data.manifest import Entry
from orch.core.run_data.saves import GoodFiles
from orch.core.run_data.tree import Baseline, Status
from orch.core.state.snapshots.backup import unpack_snapshot
from orch.drivers.containers.image_access import ImageAccess, Requester
from orch.drivers.containers.images import _Ledger
from orch.drivers.hidden_paths import HiddenPaths
from orch.model.allocs.alloc import Allocation
from orch.model.run_data.stored import Chunk
from orch.node.artifacts.artifact_record import ArtifactRecord
from orch.node.fs.confined import Confined
from orch.node.fs.spool import ENTRY, Spool
from orch.node.networking.cni import CniNetworks
from orch.node.processes import run_directory
from orch.node.run_data.tasks import baseline, sent_files
from orch.node.run_data.tasks.declared import state_file
from orch.node.supervisor.messages import Exit, State
from orch.node.templates import manager as templates
from orch.node.templates.render import Version
from orch.node.vault.session import Login, VaultSession
from orch.sdk.client.contexts import SETTINGS_FILE, Context, Contexts
from orch.sdk.launch import user_cache
from orch.server.api.backup import pack_parts
from orch.task import layout

PARTS = (b"the first part", b"the second part" * 20)


class Stored(NamedTuple):
    """`read` reads the file as a process that has just started."""

    file: Path
    read: Callable[[], object]
    instead: tuple | None = None
    """For a file with a checksum: the results that stand for "absent". Without one, damage may change a value."""
    if_cut: tuple = ()
    """The further results for a file that lacks its end, as after a crash."""


def _written(file, data):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(data)
    return file


def _task(directory):
    """The parts of a `TaskContext` that say where its files are."""
    alloc = SimpleNamespace(directories=SimpleNamespace(root=directory))
    return SimpleNamespace(alloc=alloc, name="main", files=Confined(directory))


# --- a server ---------------------------------------------------------------------------------------------------------


def raft_log(directory):
    entries = tuple(raft.Entry(1, index, data=b"command") for index in (1, 2))
    with WriteAheadLog(directory, segment_bytes=4096) as log:
        for entry in entries:
            log.append(raft.HardState(1, 1, entry.index), [entry])
            log.sync()

    def read():
        with WriteAheadLog(directory, segment_bytes=4096) as log:
            return log.recovered.entries

    return Stored(segment_path(directory, 1), read, instead=(), if_cut=((), entries[:1]))


def raft_snapshot(directory):
    store = SnapshotStore(directory)
    store.save(raft.SnapshotMeta(7, 2), PARTS)
    return Stored(next(directory.iterdir()), lambda: (store.meta(7), tuple(store.load(7))), instead=())


def saved_snapshot(directory):
    with pack_parts(PARTS, index=7, term=2).file as packed:
        file = _written(directory / "backup.snap", packed.read())

    def read():
        with file.open("rb") as packed:
            return unpack_snapshot(packed)

    return Stored(file, read, instead=())


def identity(directory):
    data_dir.claim_directory(directory, data_dir.Identity(server_id=1, cluster_id="c", voters=(1,), hosts=("a",)))
    return Stored(directory / data_dir.IDENTITY_FILE, lambda: data_dir.read_identity(directory))


def feature_level(directory):
    level_file.store_level(directory, 7)
    return Stored(directory / level_file.LEVEL_FILE, lambda: level_file.is_below(directory, 8))


def cluster_settings(directory):
    values = {"region": Setting(value="east", source="-region")}
    stored.write_settings(str(directory), stored.StoredSettings(revision=3, values=values))
    return Stored(directory / stored.SETTINGS_FILE, lambda: stored.read_settings(str(directory)))


def waiting_hosts(directory):
    WaitingHosts(directory).publish({"a", "b"})
    return Stored(directory / WAITING_FILE, lambda: read_waiting(directory))


def _chunk(directory, content):
    objects = ChunkDirectory(directory)
    file = _written(directory / "chunk", chunks.encode(content))
    return Stored(file, lambda: chunks.decode(chunks.digest_of(content), objects.get(file.name)), instead=(None,))


def plain_chunk(directory):
    return _chunk(directory, bytes(range(100)))


def compressed_chunk(directory):
    return _chunk(directory, b"loss 0.25\n" * 100)


def chunk_index(directory):
    content = index_objects.encode(1, [Chunk(space="", digest=chunks.digest_of(b""), size=1, incarnation="a")])
    with closing(IndexFile(directory)) as index:
        index.add({1: content})

    def read():
        with closing(IndexFile(directory)) as index:
            return index.content(1, chunks.digest_of(content))

    return Stored(directory / "index.sqlite", read, instead=(b"",))


# --- a node -----------------------------------------------------------------------------------------------------------


def node_database(directory):
    with closing(NodeDatabase(directory / "node.db")) as database:
        database.put(Write("alloc", "a1", Allocation(id="a1", job_id="web")))

    def read():
        with closing(NodeDatabase(directory / "node.db")) as database:
            return database.read("alloc", Allocation)

    return Stored(directory / "node.db", read)


def logging_settings(directory):
    settings = log_settings.LogSettings(host={"log_level": "debug"})
    file = _written(log_settings.settings_path(directory), msgspec.json.encode(settings))
    return Stored(file, lambda: log_settings.read_settings(directory))


def task_process(directory):
    pid, start = os.getpid(), processes.start_time(os.getpid())
    state = State(pid=pid, start=start, supervisor=pid, supervisor_start=start, boot_id=processes.boot_id())
    file = _written(directory / "state.json", json.dumps(state).encode())
    return Stored(file, lambda: run_directory.is_supervised(directory))


def task_exit(directory):
    file = _written(directory / "exit.json", json.dumps(Exit(exit_code=3, signal=0, time=17)).encode())
    return Stored(file, lambda: (run_directory.read_exit(directory), run_directory.read_exit_time(directory)))


def spooled_logs(directory):
    (directory / "logs").mkdir()
    spool = Spool(directory)
    spool.keep_logs(Allocation(id="a1", namespace="default", job_id="web"), ["main"], directory / "logs")
    return Stored(directory / "spool/a1" / ENTRY, lambda: spool.tasks("a1"))


def artifact_record(directory):
    record = ArtifactRecord(directory, "main")
    record.admit(0, _written(directory / "model", b"weights"), "model", is_repair=False)
    record.store()

    def read():
        record = ArtifactRecord(directory, "main")
        return record.is_known, record.damaged()

    return Stored(directory / ".main.artifacts", read)


def cni_attachment(directory):
    _written(directory / "bin/plugin", b"""#!/bin/sh\necho '{"ips": [{"address": "10.9.0.2/24"}]}'""").chmod(0o755)
    _written(directory / "config/blue.conf", b'{"name": "blue", "type": "plugin"}')
    networks = CniNetworks(directory / "state", config_dir=f"{directory}/config", plugin_dirs=f"{directory}/bin")
    networks.add("a1", "blue", "netns", {}, {})
    file = directory / "state/a1.json"

    def read():
        found = file.read_bytes()
        status = networks.add("a1", "blue", "netns", {}, {})
        file.write_bytes(found)
        networks.remove("a1")
        return status

    return Stored(file, read)


def task_baseline(directory):
    task = _task(directory)
    baseline.save_baseline(task, Baseline(listing={b"out": Status()}, uploaded={b"a": Entry(b"a", size=1)}))
    return Stored(state_file(task, baseline.NAME), lambda: baseline.load_baseline(task))


def task_lineage(directory):
    task = _task(directory)
    baseline.save_lineage(task, Lineage(base="1-2", suspicion="a file is open"))
    return Stored(state_file(task, baseline.LINEAGE), lambda: baseline.load_lineage(task))


def good_files(directory):
    task = _task(directory)
    baseline.save_good_files(task, GoodFiles({b"state": Status()}))
    return Stored(state_file(task, baseline.GOOD_FILES), lambda: baseline.load_good_files(task))


def files_sent_to_a_task(directory):
    sent = {"a.py": {"version": "644:" + "ab" * 32, "size": 1}}
    file = _written(directory / layout.LOCAL / layout.SENT_FILES, json.dumps(sent).encode())
    return Stored(file, lambda: sent_files._load(_task(directory)))


def template_versions(directory):
    file = _written(directory / templates.SAVED, msgspec.json.encode([Version("inputs", "output")]))
    sources = SimpleNamespace(environment=SimpleNamespace(directories=SimpleNamespace(task=directory)))

    def read():
        adopting = templates.TaskTemplates([], sources, owner=None, note=None)
        adopting.adopt()
        return adopting._saved

    return Stored(file, read)


def vault_login(directory):
    file = _written(directory / "login", msgspec.json.encode(Login(token="token", life=60)))

    def read():
        session = VaultSession(vault=None, config=None, sign=None, write=None)
        session.recall(file.read_bytes())
        return session.login

    return Stored(file, read)


def private_images(directory):
    file, owner = directory / "access.json", Requester("team", ".")
    ImageAccess(file).add_load("app:1", "sha256:1", owner, earlier=())
    return Stored(file, lambda: ImageAccess(file).allows("sha256:1", owner))


def pulled_images(directory):
    file = directory / "images.json"
    _Ledger(file).note("app:1")
    return Stored(file, lambda: _Ledger(file).names)


def hidden_paths(directory):
    link, file = directory / "link", directory / "cache.json"
    link.symlink_to("/etc")
    HiddenPaths([str(link)], file).resolved()
    return Stored(file, lambda: HiddenPaths([str(link)], file).resolved(), instead=())


# --- a user's machine -------------------------------------------------------------------------------------------------


def context(directory):
    contexts = Contexts({"XDG_CONFIG_HOME": str(directory)})
    contexts.save("lab", Context(address="http://127.0.0.1:9", token="token"))
    return Stored(contexts.directory / "lab" / SETTINGS_FILE, lambda: contexts.load("lab"))


def cache_entry(_):
    user_cache.save("kind", b"key", b"cached")
    (file,) = Path(os.environ["XDG_CACHE_HOME"]).glob("orch/kind/*")
    return Stored(file, lambda: user_cache.load("kind", b"key"), instead=(b"",))


SAMPLES = [one for name, one in vars().items() if getattr(one, "__module__", "") == __name__ and name[0].islower()]
