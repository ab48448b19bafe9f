"""The allocation's ports and network namespace."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final, final

from msgspec.structs import replace

from orch.common.interfaces import MakesSandboxes
from orch.common.limits.prepare_lock import give_way
from orch.core.lifecycle import events
from orch.model.errors import DriverError
from orch.model.jobs.job import BATCH, SYSBATCH, TaskGroup
from orch.model.jobs.resources import NetworkResource, PortMapping
from orch.model.serving.endpoints import RELAY_PORT
from orch.model.spec.intake.networks import BRIDGE, leaves_network_open
from orch.model.spec.tasks.env_ports import ports_of
from orch.model.spec.tasks.interpolate import fill_network
from orch.node.alloc_hooks.base import AllocHook
from orch.node.networking import cni
from orch.node.networking.host_networks import local_addresses, reachable_addresses
from orch.node.networking.network import HOST_MODES, Made, close, maker_of, port_map, wanted_network
from orch.node.networking.ports import prove_free
from orch.node.networking.resolv import Resolver
from orch.node.tasks.task_paths import RETRY_SECONDS

NO_NAME_SERVER: Final = (
    "Tasks cannot resolve names: the host has no name server outside loopback. "
    "Set `dns { servers }` in the group's network"
)


@final
class NetworkHook(AllocHook):
    """Checks that the host ports are free, and creates the group's network."""

    _reported = ""
    _has_network = False
    _adds_bridge: bool | None = None

    @property
    def may_block(self) -> bool:
        """A network namespace takes several programs to create and to remove."""
        job, group = self.context.job, self.context.group
        return wanted_network(group).mode not in HOST_MODES or leaves_network_open(job, group)

    @property
    def _group(self) -> TaskGroup:
        """The group, with a bridge in place of the container daemon's open one if this node can make a bridge.

        The node decides, since a bridge in the job would keep the run off nodes without root or Linux.
        """
        context = self.context
        if not leaves_network_open(context.job, context.group):
            return context.group
        if self._adds_bridge is None:
            can_bridge = any(network.mode == BRIDGE for network in context.shared.node().node_resources.networks)
            has_bridge = context.shared.networks.has_address(context.alloc.id)
            self._adds_bridge = has_bridge or (can_bridge and not context.has_run)
        return context.group.changed(networks=(NetworkResource(mode=BRIDGE),)) if self._adds_bridge else context.group

    @property
    def _maker(self) -> MakesSandboxes | None:
        shared = self.context.shared
        return maker_of(self._group, {**shared.disabled_drivers, **shared.drivers})

    def prerun(self) -> None:
        """Create the network, or find the network that an earlier agent created."""
        context = self.context
        group = self._group
        if self._is_replaceable and not self.state.running_tasks() and (problem := self.lost_address()):
            self.state.note("", events.network_failure("The host's address has changed"))
            raise DriverError(problem, recoverable=True)
        if not context.has_run:
            ports = ports_of(context.alloc, *(task.name for task in group.tasks))
            prove_free([port for port in ports if port.label != RELAY_PORT], context.cancellation.wait)
        if self.may_block:
            give_way()
        wanted = wanted_network(group)
        if wanted.hostname or wanted.dns or wanted.cni:
            group = group.changed(networks=(fill_network(wanted, context.environment().replace),))
        if wanted.mode.startswith(cni.MODE) and not self.state.running_tasks():
            self._await_cni()
        context.network, context.network_status = self._create(group)
        if self._is_closed and not self.state.running_tasks():
            close(context.network)
        if not self._is_replaceable:
            self._move_ports()
        self._has_network = True
        network = context.network
        if network.namespace and network.mode != "none" and not (context.has_run or self._has_name_server()):
            self.add_event(NO_NAME_SERVER)

    def _create(self, group: TaskGroup) -> Made:
        context = self.context
        try:
            return context.shared.networks.create(context.alloc, group, self._maker, self._host_ip())
        except DriverError as error:
            if error.recoverable or not self._adds_bridge:
                raise
            self._adds_bridge = False
            self.add_event(f"The run uses the container daemon's bridge, where all ports are open: {error}")
            return context.shared.networks.create(context.alloc, context.group, None)

    @property
    def _is_closed(self) -> bool:
        """Whether only declared ports are admitted.

        Other jobs keep Nomad's open bridge, and the members of a gang choose their own ports.
        """
        job = self.context.job
        is_single_run = job.run is not None and not job.is_gang
        return self.context.network.mode == BRIDGE and (is_single_run or job.endpoint is not None)

    def _await_cni(self) -> None:
        """A hung directory is the host's fault, and must not cost the job an attempt."""
        context = self.context
        named = ""
        while path := context.shared.networks.cni.hung_directory():
            if path != named:
                named = path
                self.state.note("", events.waiting_for_path(path))
            if context.cancellation.wait(RETRY_SECONDS) or context.shared.closing.is_set():
                return

    def _host_ip(self) -> str:
        """The node's address if a task has the host's name, which containers do not; otherwise ""."""
        shared = self.context.shared
        drivers = (shared.drivers.get(task.driver) for task in self.context.group.tasks)
        if not self.may_block or all(isinstance(driver, MakesSandboxes) for driver in drivers):
            return ""
        return shared.node().attributes.get("unique.network.ip-address", "127.0.0.1")

    @property
    def _is_replaceable(self) -> bool:
        """A batch job would lose its work, and may well finish without its ports."""
        return self.context.job.type not in (BATCH, SYSBATCH)

    def lost_address(self) -> str:
        """The problem, if the host has exchanged the address of one of the allocation's ports for another."""
        for port, new in self._moved_ports():
            return f'port "{port.label}" is at {port.host_ip}, but the host\'s address is now {new}'
        return ""

    def follow_address(self) -> bool:
        """Move a batch allocation's ports to a new host address, and fail any other. Returns whether ports moved."""
        if self._is_replaceable:
            if problem := self.lost_address():
                self.report_unreachable(problem)
            return False
        return self._has_network and self._move_ports()

    def _move_ports(self) -> bool:
        context = self.context
        addresses = {port.host_ip: new for port, new in self._moved_ports()}
        if addresses == context.new_addresses:
            return False
        context.new_addresses = addresses
        context.network = replace(context.network, ports=port_map(context.addressed_alloc))
        for old, new in addresses.items():
            self.add_event(
                f"The host's address is now {new}, and the allocation's ports and services have moved there. "
                f"A task that listens only on {old} is unreachable until the task restarts"
            )
        return True

    def _moved_ports(self) -> Iterator[tuple[PortMapping, str]]:
        context = self.context
        wanted = wanted_network(context.group)
        aliases = {port.label: port.host_network for port in (*wanted.reserved_ports, *wanted.dynamic_ports)}
        networks = context.shared.node().node_resources.node_networks
        for port in ports_of(context.alloc, *(task.name for task in context.group.tasks)):
            old = port.host_ip
            if not old or old.startswith("127.") or old in reachable_addresses(networks) or old in local_addresses():
                continue
            alias = context.environment().replace(aliases.get(port.label) or "default")
            for new in sorted(reachable_addresses(networks, alias)):
                if (":" in new) == (":" in old):
                    yield port, new
                    break

    def report_unreachable(self, problem: str) -> None:
        """Fail the running tasks, so that the allocation is replaced. Batch tasks only get an event."""
        text = f"The allocation is unreachable: {problem}"
        if self._is_replaceable:
            for task in self.state.running_tasks():
                self.state.fail(task, events.network_failure(text))
        elif text != self._reported:
            self._reported = text
            self.add_event(text)

    def _has_name_server(self) -> bool:
        return bool(Resolver.read(Path(self.context.network.resolv_file)).servers)

    def postrun(self) -> None:
        """Remove the network."""
        context = self.context
        context.shared.networks.host_ports.remove(context.alloc.id)
        wanted = wanted_network(self._group)
        if wanted.mode not in HOST_MODES or wanted.dns is not None:
            context.shared.networks.remove(context.alloc.id, self._maker)
