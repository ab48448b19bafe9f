"""Keeps a late copy of a node's write from undoing the node's later writes.

A node repeats a call that timed out through another server. The first copy may still wait in a paused or cut-off
server, and reach the leader at any time. So each write has a `Stamp`, and the leader rejects a write that had already
ended when a newer write began. A new leader has not seen those newer writes, and rejects all earlier leaders' stamps.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from itertools import count
from typing import final

from msgspec.structs import replace

from orch.common.protocols.messages import NodeResponse, RegisterNode, ReportAllocs, Stamp


@final
class OrderedWrites:
    """The node agent's side."""

    def __init__(self) -> None:
        self._leader = ""
        self._numbers = count(1)
        self._open: set[int] = set()

    def learn(self, leader: str) -> None:
        """A poll's response has named the leader's epoch, which saves the next write a rejection."""
        self._leader = leader or self._leader

    async def send[W: (RegisterNode, ReportAllocs)](
        self, request: W, call: Callable[[W], Awaitable[NodeResponse]]
    ) -> int:
        """Make the call with a stamped request, and return the write's index. Raises: the call's error."""
        while True:
            stamp = Stamp(leader=self._leader, number=next(self._numbers), concurrent=frozenset(self._open))
            self._open.add(stamp.number)
            try:
                response = await call(replace(request, stamp=stamp))
            finally:
                self._open.remove(stamp.number)
            if not response.rejected_by:
                return response.index
            self._leader = response.rejected_by


@final
class WriteOrder:
    """The leader's side, for one term."""

    def __init__(self, leader: str) -> None:
        self.rejection = NodeResponse(rejected_by=leader)
        self._leader = leader
        self._newest: dict[str, tuple[int, Stamp]] = {}

    def admit(self, node_id: str, epoch: int, stamp: Stamp | None, *, is_new_node: bool = False) -> bool:
        """Whether a write of the node's current agent may enter the log; it must do so before the next await.

        `is_new_node`: the state lacks the node, so no earlier leader has taken a write that this write could undo.
        """
        if stamp is None:  # a fake node
            return True
        if stamp.leader != self._leader and not (is_new_node and not stamp.leader):
            return False
        known_epoch, newest = self._newest.get(node_id, (epoch, stamp))
        if epoch == known_epoch and stamp.number < newest.number:
            return stamp.number in newest.concurrent
        self._newest[node_id] = epoch, stamp
        return True
