"""The allocation's ports and network namespace."""

from __future__ import annotations

from pathlib import Path
from typing import Final, final

from orch.interfaces import MakesSandboxes
from orch.runtime.alloc_hooks.base import AllocHook
from orch.runtime.networking.network import HOST_MODES, maker_of, wanted_network
from orch.runtime.networking.ports import prove_free
from orch.runtime.networking.resolv import Resolver
from orch.runtime.prepare_lock import give_way
from orch.spec.env_ports import ports_of
from orch.spec.interpolate import fill_network

NO_NAME_SERVER: Final = (
    "Tasks cannot resolve names: the host has no name server outside loopback. "
    "Set `dns { servers }` in the group's network"
)


@final
class NetworkHook(AllocHook):
    """Checks that the host ports are free, and creates the group's network."""

    @property
    def may_block(self) -> bool:
        """A network namespace takes several programs to create and to remove."""
        return wanted_network(self.context.group).mode not in HOST_MODES

    @property
    def _maker(self) -> MakesSandboxes | None:
        shared = self.context.shared
        return maker_of(self.context.group, {**shared.disabled_drivers, **shared.drivers})

    def prerun(self) -> None:
        """Create the network, or find the network that an earlier agent created."""
        context = self.context
        group, shared = context.group, context.shared
        if not context.has_run:
            prove_free(ports_of(context.alloc, *(task.name for task in group.tasks)), context.cancellation.wait)
        if self.may_block:
            give_way()
        wanted = wanted_network(group)
        if wanted.hostname or wanted.dns or wanted.cni:
            group = group.changed(networks=(fill_network(wanted, context.environment().replace),))
        made = shared.networks.create(context.alloc, group, self._maker)
        context.network, context.network_status = made
        network = context.network
        if network.namespace and network.mode != "none" and not (context.has_run or self._has_name_server()):
            self.add_event(NO_NAME_SERVER)

    def _has_name_server(self) -> bool:
        return bool(Resolver.read(Path(self.context.network.resolv_file)).servers)

    def postrun(self) -> None:
        """Remove the network."""
        context = self.context
        if self.may_block or wanted_network(context.group).dns is not None:
            context.shared.networks.remove(context.alloc.id, self._maker)
