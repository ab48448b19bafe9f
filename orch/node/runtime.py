"""The node side as one plain class, which the node actor wraps and tests use directly."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, final

from msgspec.structs import replace

from orch.common.interfaces import Consul, Device, Driver, Host, NodeStore, Servers, Write
from orch.common.platform import processes
from orch.common.workers import Workers, containing, fault
from orch.core.lifecycle import events
from orch.model.allocs.alloc import PENDING, RUNNING, UNKNOWN, Allocation
from orch.model.errors import NotFound
from orch.model.jobs.job import SYSTEM, Job, Task
from orch.model.nodes.node import Node
from orch.model.options.node import UPLOAD_CACHE_MB, VOLUME_PLUGIN_DIR
from orch.model.scheduling.bundle import NodeAllocs
from orch.model.tenants.shares import NO_NAMESPACE, Owner
from orch.node.allocs.admission import Admission
from orch.node.allocs.alloc_runner import AllocRunner
from orch.node.allocs.reporter import Reporter, cannot_run, never_ran, report_of
from orch.node.allocs.runner_table import RunnerTable
from orch.node.background.outbox import Outbox
from orch.node.background.repeat import repeat
from orch.node.background.timers import Timers
from orch.node.config import ClientConfig, ConsulCluster, Shared
from orch.node.csi.plugins import CONTROLLER, NODE, Connect, StoragePlugins
from orch.node.csi.volumes import StorageVolumes
from orch.node.describe import describe_node, reserved_ports
from orch.node.fs.disk_capacity import DiskCapacity
from orch.node.fs.files import AllocFiles
from orch.node.fs.follow import Piece, check_log_request, follow_logs
from orch.node.fs.host_volumes import HostVolumes
from orch.node.host.node_identity import node_identity
from orch.node.host.node_meta import NodeMeta
from orch.node.host.vault import VaultHost
from orch.node.networking.network import Networks
from orch.node.run_data.host.cache import UploadCache
from orch.node.run_data.host.input_trees import InputTrees
from orch.node.run_data.host.peers.node import PeerNode
from orch.node.state.run_state import (
    EarlierStarts,
    RunState,
    job_key,
    last_boot_id,
    remembered_by_servers,
    stored_allocs,
)
from orch.node.watchers.contention import Contention
from orch.node.watchers.device_watch import DeviceWatch
from orch.node.watchers.disconnect_watch import DisconnectWatch
from orch.node.watchers.disk.disk_watch import DiskWatch
from orch.node.watchers.disk.gc import Collector
from orch.node.watchers.host_watch import PERIOD, HostWatch
from orch.node.watchers.network_watch import NETWORK_PERIOD, NetworkWatch

MAX_WORKERS: Final = 4096
"""Worker threads are created on demand and reused; many may wait for artifacts or templates at the same time."""
MAX_STARTERS: Final = 8
MAX_REMOVERS: Final = MAX_STARTERS
"""Threads that remove finished allocations. The servers delete thousands at once, and a thread never exits."""
CLEAN_UP_TIMEOUT: Final = 30.0
SHUTDOWN_TIMEOUT: Final = 120.0
ORPHAN_PERIOD: Final = 300.0
"""Seconds between scans for orphaned tasks, which no allocation owns."""


@final
class NodeRuntime:
    """Runs allocations on this host.

    `on_updates` is called from one thread with the newest state of every allocation that changed; when it raises an
    `OrchError`, the same allocations are reported again later. Call `recover` once before the first `sync`.
    """

    def __init__(
        self,
        config: ClientConfig,
        *,
        drivers: Mapping[str, Driver],
        devices: tuple[Device, ...],
        store: NodeStore,
        measure: Callable[[], Host],
        servers: Servers,
        on_updates: Callable[[tuple[Allocation, ...]], None],
        remove_orphans: Callable[[Callable[[str], bool]], None] = lambda is_known: None,
        retire: Callable[[], None] = lambda: None,
        look_far: Callable[[], bool] = lambda: False,
        connect_storage: Connect,
        vaults: VaultHost,
        consuls: Mapping[str, Consul] | None = None,
        disabled_drivers: Mapping[str, Driver] | None = None,
        start_times: Mapping[str, int] | None = None,
    ) -> None:
        """`retire` stops the helpers of running tasks; it is called after all tasks were stopped.

        `look_far` queries the cloud metadata service, which may be slow; it returns whether `measure` has changed.
        """
        self.node_id, self.secret_id = node_identity(config.data_dir)
        self._database = store
        self._measure = measure
        self._disk_capacity = DiskCapacity(config.data_dir)
        self._remove_orphans = remove_orphans
        self._retire = retire
        self._poll_remote = look_far
        self._next_search = 0.0
        self._is_complete = False
        """Whether the servers have sent the full list of this node's allocations."""
        self._contention = Contention()
        self._removers = Workers(MAX_REMOVERS, "remover")
        self._earlier_starts = EarlierStarts(start_times or {})
        self._table = RunnerTable(store, self._removers)
        self._runners: Mapping[str, AllocRunner] = self._table.by_id
        self.data_dir = config.data_dir
        self.meta = NodeMeta(config.meta, store)
        self.node = Node(id=self.node_id, secret_id=self.secret_id, name=config.name)
        """This node's latest fingerprint."""
        self._has_left = bool(store.read("left", bool))
        volume_plugins = VOLUME_PLUGIN_DIR.of(config.options)
        self.volumes = HostVolumes(config.data_dir / "host_volumes", store, volume_plugins)
        self.storage = StoragePlugins(config.data_dir / "csi", connect_storage)
        self.servers = servers
        self.storage_volumes = StorageVolumes(self.storage, store, servers)
        self.uploads = UploadCache(config.data_dir / "uploads", UPLOAD_CACHE_MB.of(config.options) << 20)
        self.inputs = InputTrees(config.data_dir / "inputs", config.data_dir / "alloc", processes.boot_id())
        self._reporter = Reporter(self._report, on_updates, self._acknowledge)
        self._outbox = Outbox()
        self.devices, self.drivers = devices, drivers
        self.admission: Admission | None = None
        """Set before `recover`."""
        self.task_env: Callable[[Task], Mapping[str, str]] = lambda task: {}
        """More variables for a task's environment. Raises: DriverError."""
        self._shared = self._share(config, drivers, disabled_drivers or {}, servers, vaults, consuls or {})
        self.counters = self._shared.counters
        self.disk = self._shared.disk
        self._collector = Collector(self._shared, self.runners, self._table.destroy, self._removers)
        self._disconnect = DisconnectWatch(self._shared.timers)
        self.poll_wait_ms = self._disconnect.poll_wait_ms
        self._disk_watch = DiskWatch(self._shared, self.runners, self._table.destroy)

    def _share(
        self,
        config: ClientConfig,
        drivers: Mapping[str, Driver],
        disabled: Mapping[str, Driver],
        servers: Servers,
        vaults: VaultHost,
        consuls: Mapping[str, Consul],
    ) -> Shared:
        return Shared(
            config=config,
            node=lambda: self.node,
            drivers=drivers,
            devices=self.devices,
            database=self._database,
            networks=Networks(config.data_dir / "network", config.options, config.region),
            storage=self.storage,
            volumes=self.storage_volumes,
            uploads=self.uploads,
            inputs=self.inputs,
            peers=PeerNode(self.node_id, servers.ask_store, config.peer_address),
            workers=Workers(MAX_WORKERS, "worker", spare=MAX_WORKERS // 4),
            starters=Workers(MAX_STARTERS, "starter", blocked=MAX_WORKERS),
            timers=Timers(),
            servers=servers,
            vaults=vaults,
            consuls={name: ConsulCluster.of(one, self._database, name) for name, one in consuls.items()},
            changed=self._reporter.changed,
            send=self._outbox.send,
            disabled_drivers=disabled,
            task_env=lambda task: self.task_env(task),
        )

    def fingerprint(self) -> Node:
        """Fingerprint the host, its drivers and its devices."""
        host = self._measure()._replace(disk_mb=self._disk_capacity.megabytes())
        node = describe_node(self._shared, self.node_id, self.secret_id, host, self.meta.merged())
        self.node = replace(
            node,
            attributes={**node.attributes, **self.volumes.attributes(), **self.inputs.attributes()},
            host_volumes={**self.volumes.by_name(), **node.host_volumes},
            csi_controller_plugins=self.storage.infos(CONTROLLER),
            csi_node_plugins=self.storage.infos(NODE),
        )
        return self.node

    def watch_host(self, changed: Callable[[], None], period: float = PERIOD) -> None:
        """Call `changed` (in a thread) whenever the host differs from the last `fingerprint`."""
        self.storage.on_change = self.inputs.on_change = changed
        HostWatch(self._shared, DeviceWatch(self.runners), self.volumes, changed, period)
        networks = NetworkWatch(self._shared, self.runners, self._measure, changed)
        repeat(self._shared, "host/networks", min(int(period * 1e9), NETWORK_PERIOD), networks.check)

        def poll_remote() -> None:
            if self._poll_remote():
                changed()

        def measure_disk() -> None:
            with suppress(OSError):  # the check of the disk's health reports a disk that fails
                if self._disk_capacity.refresh(is_idle=not self.count_unfinished(with_system=False)):
                    changed()

        repeat(self._shared, "host/disk-capacity", int(period * 1e9), measure_disk)

        def poll_ports() -> None:
            if reserved_ports(self._shared.config) != self.node.reserved_resources.networks.reserved_host_ports:
                changed()  # a server has come to this host, or has left

        repeat(self._shared, "host/ports", min(int(period * 1e9), NETWORK_PERIOD), poll_ports)
        repeat(self._shared, "host/cloud", int(period * 1e9), poll_remote, at_once=True)
        self._shared.vaults.watch(self._shared, changed)
        for consul in self._shared.consuls.values():
            consul.upkeep.when_changed(changed)

    # --- server sync ---------------------------------------------------------------------------------------

    def recover(self) -> None:
        """Restore the allocations of the previous agent from the node database, each independently."""
        last_boot = last_boot_id(self._database)
        for alloc, job, state in stored_allocs(self._database):
            with containing("recovery", f"the recovery of allocation {alloc.id}"):
                runner = AllocRunner(
                    alloc, job, self._shared, self._earlier_starts.add_to(state, alloc, job), last_boot
                )
                if last_boot != self._shared.boot_id:
                    runner.state.store()  # the next agent finds this boot as the last
                self._table.track(runner)
                self._recover(runner)
                self._disconnect.watch(runner)
        self._database.put_later(Write("boot", "host", self._shared.boot_id))
        for consul in self._shared.consuls.values():
            consul.upkeep.drop_unknown(self._runners)

    def _recover(self, runner: AllocRunner) -> None:
        def start() -> None:
            self._shared.workers.submit(runner.recovery.run)

        if self.admission is None or all(map(runner.state.is_dead, runner.tasks)):
            start()
        elif runner.recovery.has_run:
            self.admission.adopt(runner)
            start()
        else:
            self.admission.admit(runner, start)

    def sync(self, wanted: NodeAllocs) -> None:
        """Apply the servers' list: start new allocations, and update or stop known allocations.

        Raises: RuntimeError, after all other work, if an update failed; the caller then repeats the list.
        """
        self.heard_from_servers()  # first, or the wait for this list would count against its allocations
        jobs = {(job.namespace, job.id, job.version): job for job in wanted.jobs}
        removed = set(wanted.removed)
        if wanted.full:
            removed |= self._runners.keys() - {alloc.id for alloc in wanted.allocs}
        removed = (removed & self._runners.keys()) - self._table.removing  # the servers repeat pending removals
        self._table.removing |= removed
        for alloc_id in removed:
            pool = (
                self._shared.workers if self._table.is_unfinished(alloc_id) else self._removers
            )  # no stop waits in line
            pool.submit(self._table.remove, alloc_id)
        failed = 0
        # New allocations come last, since a replacement waits for its predecessor to stop.
        for alloc in sorted(wanted.allocs, key=lambda one: one.id not in self._runners):
            job = jobs.get((alloc.namespace, alloc.job_id, alloc.job_version))
            try:
                self._update(runner, alloc, job) if (runner := self._runners.get(alloc.id)) else self._add(alloc, job)
            except Exception as error:
                fault("sync", f"the sync of allocation {alloc.id}")
                if alloc.id in self._runners:
                    failed += 1
                else:
                    self._reporter.send(cannot_run(alloc, error))
        self._is_complete = self._is_complete or wanted.full
        if self._is_complete and time.monotonic() >= self._next_search:
            self._next_search = time.monotonic() + ORPHAN_PERIOD
            self._shared.workers.submit(self._remove_orphans, self._table.knows_task)
            self._shared.workers.submit(self._shared.networks.remove_leftovers, self._table.is_unfinished)
            self._shared.workers.submit(self.storage_volumes.remove_leftovers, self._table.is_unfinished)
        if failed:
            raise RuntimeError(f"{failed} allocations were not updated")

    def _update(self, runner: AllocRunner, alloc: Allocation, job: Job | None) -> None:
        is_repeat = alloc.modify_index and alloc.modify_index == runner.alloc.modify_index
        if not is_repeat and alloc.alloc_modify_index >= runner.alloc.alloc_modify_index:
            if alloc.client_status == UNKNOWN and not runner.is_finished:
                runner.state.note("", events.reconnected())
            runner.update(alloc, job)
            self._disconnect.watch(runner)
        runner.recovery.confirm()

    def rewind(self, restored: NodeAllocs) -> NodeAllocs | None:
        """Prepare for a restored snapshot, which may want allocations that the servers have stopped since.

        Those are removed here and then start from scratch. Returns what to `sync`, or None while removals are running.
        """
        wanted = {alloc.id for alloc in restored.allocs if not alloc.is_terminal}
        stopped = {runner.alloc.id for runner in self.runners() if runner.alloc.is_server_terminal}
        for alloc_id in (wanted & stopped) - self._table.removing:
            self._table.removing.add(alloc_id)
            self._shared.workers.submit(self._table.remove, alloc_id)
        if wanted & self._table.removing:
            return None
        fresh = wanted - self._runners.keys()
        allocs = (
            replace(one, client_status=PENDING, task_states={}) if one.id in fresh else one for one in restored.allocs
        )
        return replace(restored, allocs=tuple(allocs))

    def deleted_but_running(self) -> frozenset[str]:
        """The allocations that the servers have deleted, and that still hold resources."""
        return frozenset(filter(self._table.is_unfinished, self._table.removing.copy()))

    def _add(self, alloc: Allocation, job: Job | None) -> None:
        if alloc.is_terminal:
            if not alloc.is_client_terminal:
                self._reporter.send(never_ran(alloc))
            return
        if alloc.awaits_quota:  # the servers send the allocation again when it may start
            return
        if job is None:
            raise NotFound(f"allocation {alloc.id} arrived without its job {alloc.job_id} version {alloc.job_version}")
        has_started = any(state.started_at for state in alloc.task_states.values())
        was_here = alloc.client_status == RUNNING or has_started  # so the node database was lost
        known = self._earlier_starts.add_to(remembered_by_servers(alloc, job) if was_here else RunState(), alloc, job)
        runner = AllocRunner(alloc, job, self._shared, known)
        self._table.track(runner)
        self._disconnect.watch(runner)
        self._database.put_later(Write("job", job_key(alloc), job), Write("alloc", alloc.id, alloc))
        if known.handles:
            runner.recovery.confirm()
            self._recover(runner)
            return
        ending = [one for one in map(self._runners.get, _before(alloc)) if one and one.alloc.is_server_terminal]
        others = (one for one in self.runners() if one not in ending)
        ending += self._contention.in_the_way(alloc, others, self.deleted_but_running(), self.node)
        admit = partial(self.admission.admit, runner) if self.admission else None
        with containing("sync"):
            self._collector.free_space()
        runner.start_after(ending, admit)

    def heard_from_servers(self) -> None:
        """Call at every response of the servers; resets the timer of `stop_on_client_after`."""
        self._disconnect.heard()

    @property
    def has_left(self) -> bool:
        """Whether the previous agent began to leave, so that the node may be made eligible again."""
        return self._has_left

    def note_leaving(self, is_leaving: bool) -> None:
        """Record for the next agent that this node is leaving, or that it has returned."""
        self._database.put(Write("left", "host", True if is_leaving else None))
        self._has_left = is_leaving

    def count_unfinished(self, *, with_system: bool) -> int:
        """How many allocations still run or hold resources, with or without those of system jobs."""
        return sum(not runner.is_finished and (with_system or runner.job.type != SYSTEM) for runner in self.runners())

    def collect(self, alloc_id: str = "") -> None:
        """Garbage-collect one terminal allocation, or ("") all. Raises: NotFound."""
        ended = [runner for runner in list(self._runners.values()) if runner.state.is_terminal]
        chosen = [runner for runner in ended if alloc_id in ("", runner.alloc.id)]
        if alloc_id and not chosen:
            raise NotFound(f"allocation {alloc_id} is not terminal on this node")
        for runner in chosen:
            runner.wait_until_finished(CLEAN_UP_TIMEOUT)
            self._table.destroy(runner)

    def reports(self) -> tuple[Allocation, ...]:
        """The state of every allocation."""
        return tuple(report_of(runner) for runner in list(self._runners.values()))

    def _report(self, alloc_id: str) -> Allocation | None:
        runner = self._runners.get(alloc_id)
        return report_of(runner) if runner and alloc_id not in self._table.removing else None

    # --- user requests -------------------------------------------------------------------------------------

    def _acknowledge(self, ended: tuple[Allocation, ...]) -> None:
        for report in ended:
            if (runner := self._runners.get(report.id)) is not None:
                runner.acknowledge(report.client_status)

    def runners(self) -> list[AllocRunner]:
        """All allocations of this node."""
        return list(self._runners.values())

    def runner(self, alloc_id: str) -> AllocRunner:
        """The runner of an allocation on this node.

        Raises: NotFound.
        """
        runner = self._runners.get(alloc_id)
        if runner is None:
            raise NotFound(f'Unknown allocation "{alloc_id}"')
        return runner

    def owner(self, alloc_id: str) -> Owner:
        """Whose share a request about an allocation uses."""
        runner = self._runners.get(alloc_id)
        return Owner(runner.alloc.namespace if runner else NO_NAMESPACE, alloc_id)

    def files(self, alloc_id: str) -> AllocFiles:
        """Read access to the allocation directory. Raises: NotFound."""
        runner = self.runner(alloc_id)
        return AllocFiles(runner.folders.root, runner.tasks)

    def logs(
        self,
        alloc_id: str,
        task: str,
        kind: str = "stdout",
        *,
        offset: int = 0,
        origin: str = "start",
        follow: bool = False,
    ) -> Iterator[Piece]:
        """A task's output in chunks; with `follow` until the task is dead or held.

        Without output an empty chunk comes every few ms, so that the caller can stop. Raises: NotFound, UserError.
        """
        runner = self.runner(alloc_id)
        check_log_request(runner.tasks, task, kind, origin)
        return follow_logs(
            AllocFiles(runner.folders.root),
            f"{task}.{kind}",
            offset=offset,
            origin="end" if origin == "end" else "start",
            follow=follow,
            is_over=lambda: runner.state.is_dead(task) or runner.state.is_held,
        )

    allocs = reports

    def shutdown(self, *, stop_tasks: bool = False) -> None:
        """Shut the runtime down. Tasks keep running for the next agent, unless `stop_tasks`."""
        self.storage.on_change = lambda: None
        if stop_tasks:
            for is_plugin in (False, True):  # unmounting a volume needs its plugin
                runners = [
                    runner for runner in list(self._runners.values()) if runner.job.is_storage_plugin == is_plugin
                ]
                for runner in runners:
                    runner.stop(no_delay=True)
                for runner in runners:
                    runner.wait_until_finished(SHUTDOWN_TIMEOUT)
        self._shared.closing.set()
        self._shared.peers.close()
        self._shared.timers.close()
        for executor in (self._shared.starters, self._shared.workers, self._removers):
            executor.shutdown(wait=stop_tasks, cancel_futures=True)
        for consul in self._shared.consuls.values():
            consul.upkeep.close()
            consul.queries.close()
        self._outbox.close()
        self._reporter.close()
        self._database.close()
        if stop_tasks:
            self._retire()


def _before(alloc: Allocation) -> tuple[str, ...]:
    """The allocations that this allocation replaces or preempts; it may need their ports and disks."""
    return (alloc.previous_allocation, *alloc.preempted_allocations)
