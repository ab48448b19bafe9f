"""Real actors with an injected fault, which tests run on Ray in place of the entry points of `orch.actors.entry`."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from orch.actors.entry import make_server
from orch.actors.wiring.scheduler import open_scheduler
from orch.common.rpc.transport import Peers, RayPeers, Receiver
from orch.config.settings.records import SchedulerSettings
from orch.core.broker import verify
from orch.model.encoding.codec import unpack

AGE_SECONDS: Final = 5.0
REJECTED: Final = "fake-1"
"""Name of the node on which no plan is accepted."""

ENTRIES: Final = {
    "orch.actors.entry:make_scheduler": "tests.support.faults:make_late_scheduler",
    "orch.actors.entry:make_server": "tests.support.faults:make_rejecting_server",
}
"""Maps an entry point to its faulty replacement."""


class _Late:
    """Wraps the peers and delays dequeue responses, so that their view of the cluster is stale on arrival."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers

    def __getattr__(self, name: str) -> Any:
        return getattr(self._peers, name)

    async def call(self, target: str, method: str, payload: bytes = b"", *, timeout: float = 10.0) -> bytes:
        response = await self._peers.call(target, method, payload, timeout=timeout)
        if method == "eval.dequeue":
            await asyncio.sleep(AGE_SECONDS)  # the injected fault
        return response


def make_late_scheduler(config: bytes) -> Receiver:
    """A scheduler that always works on a stale view."""
    return open_scheduler(unpack(config, SchedulerSettings), _Late(RayPeers()))


def make_rejecting_server(config: bytes) -> Receiver:
    """A server that rejects plans for one node, for a reason that schedulers cannot see."""
    check, is_plain = verify.check_node, verify._is_plain

    def is_refused(snapshot: Any, node_id: str) -> bool:
        node = snapshot.node(node_id)
        return node is not None and node.name == REJECTED

    def check_node(snapshot: Any, plan: Any, node_id: str, **others: Any) -> verify.NodeResult:
        if is_refused(snapshot, node_id) and plan.node_allocation.get(node_id):
            return verify.NodeResult(False, "a test refuses it")
        return check(snapshot, plan, node_id, **others)

    def plain(snapshot: Any, plan: Any, node_id: str, **others: Any) -> bool:
        return not is_refused(snapshot, node_id) and is_plain(snapshot, plan, node_id, **others)

    verify.check_node, verify._is_plain = check_node, plain
    return make_server(config)
