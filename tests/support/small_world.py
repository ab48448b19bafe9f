"""A whole cluster in one thread on a simulated clock: state, queues, watchers, a scheduler and fake nodes.

The leader can crash at every write: before the command is written, or right after.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from random import Random
from typing import Any, Final

from orch.core.lifecycle.fake_nodes import FakeNodes, Script, fake_node
from orch.core.operations import Context, execute
from orch.core.scheduling.evaluate import TRIES
from orch.core.scheduling.one_thread import ConsecutiveIds, OneThreadLeader
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.store import StateStore
from orch.core.watchers import clients, nodes
from orch.core.watchers.deployments import DeploymentWatcher
from orch.core.watchers.drains import Drainer
from orch.core.watchers.gc import GarbageCollector
from orch.core.watchers.heartbeats import Heartbeats
from orch.core.watchers.periodic import PeriodicLauncher
from orch.model.allocs.alloc import Allocation
from orch.model.command import Event, PurgedAllocsRelease
from orch.model.command_base import Command
from orch.model.errors import UserError
from orch.model.scheduling.bundle import NodeAllocs
from orch.model.values import SECOND

START: Final = 1_700_000_000 * SECOND


class LeaderDied(Exception):
    """The leader crashed in the middle of its work."""


class SmallWorld(OneThreadLeader):
    """Runs until idle. `dies_at` is the number of the write at which the leader crashes."""

    def __init__(self, size: int, *, dies_at: int = 0, before_writing: bool = False) -> None:
        super().__init__(StateStore(), now=START, ids=ConsecutiveIds())
        self.writes = 0
        self.dies_at, self.before_writing = 0, before_writing
        self.pretended = FakeNodes(Script(start_after=SECOND, run_for=10 * SECOND), Random(3))
        self.silent: set[str] = set()
        self.seen: Callable[[SmallWorld], None] = lambda _: None
        self._start_leader()
        for number in range(1, size + 1):
            self.add_node(fake_node(number))
        self.writes, self.dies_at = 0, dies_at

    # --- writing --------------------------------------------------------------------------------------------------

    def _apply(self, command: Command) -> Sequence[Event]:
        """The leader may crash at any command."""
        self.writes += 1
        dies = self.writes == self.dies_at
        if dies and self.before_writing:
            raise LeaderDied
        try:
            events = super()._apply(command)
        except UserError as rejection:
            events = rejection.events
        self.seen(self)
        if dies:
            raise LeaderDied
        return events

    def _tell_nodes(self, events: Sequence[Event]) -> None:
        self.tell_nodes(one.payload for one in events if isinstance(one.payload, Allocation) and not one.deleted)

    def tell_nodes(self, allocs: Iterable[Allocation]) -> None:
        """Send the nodes their allocations."""
        heard = tuple(alloc for alloc in allocs if alloc.node_id not in self.silent)
        by_key = {}
        for alloc in heard:
            if (job := self.store.snapshot().job_of(alloc)) is not None:
                by_key[job.namespace, job.id, job.version] = job
        self.pretended.sync(NodeAllocs(allocs=heard, jobs=tuple(by_key.values())), now=self.now)

    def ask(self, operation: str, **arguments: Any) -> None:
        """Send a user's request, and retry it as clients do if the leader crashes."""
        context = Context(now=self.now, ids=self.ids)
        for _ in range(2):
            try:
                self.write(execute(operation, self.store.snapshot(), arguments, context).commands)
                return
            except LeaderDied:
                self.elect()

    def elect(self) -> None:
        """Elect a new leader, which knows only what is in the state store."""
        self._start_leader()
        self.write(nodes.after_election(self.store.snapshot(), now=self.now, ids=self.ids))
        self.tell_nodes(self.store.snapshot().allocs())

    def _start_leader(self) -> None:
        kinds = (DeploymentWatcher, Drainer, PeriodicLauncher, GarbageCollector)
        self.begin_term(*(kind(ids=self.ids) for kind in kinds))
        self.heartbeats = Heartbeats(rng=Random(2))
        self.heartbeats.restore(self.state, now=self.now)

    # --- time -----------------------------------------------------------------------------------------------------

    def run(self, duration: int) -> None:
        """Advance the clock from one due timer to the next."""
        end = self.now + duration
        while self.now < end:
            try:
                self.settle()
            except LeaderDied:
                self.elect()
                continue
            times = [part.next_wake() for part in self.parts()]
            due = min((time for time in times if time is not None), default=end)
            self.now = min(max(due, self.now + SECOND // 10), end)

    def parts(self) -> tuple[Any, ...]:
        """All components that have timers."""
        return (self.queues, self.heartbeats, *self.watchers, self.pretended)

    def settle(self) -> None:
        """Process everything that is due now."""
        for node in tuple(self.store.snapshot().nodes()):
            if node.id not in self.silent:
                self.heartbeats.hear(node.id, now=self.now)
        if late := self.heartbeats.silent(now=self.now):
            self.write(nodes.miss_heartbeats(self.store.snapshot(), late, now=self.now, ids=self.ids))
        self.fire_timers()
        self.report()
        while given := self.queues.broker.dequeue(tuple(TRIES), 1, now=self.now):
            self.evaluate(*given[0])

    def report(self) -> None:
        """Let the nodes report the status of their allocations. Purged allocations stop at once."""
        purged = self.store.snapshot().purged_allocs()
        if stopped := sorted(one for node_id, rows in purged.items() if node_id not in self.silent for one in rows):
            self.write((PurgedAllocsRelease(alloc_ids=tuple(stopped), time=self.now),))
        for told in self.pretended.reports(now=self.now, limit=1000):
            if told.node_id in self.silent:
                continue
            try:
                self.write(
                    clients.update_allocs(self.store.snapshot(), told.node_id, (told,), now=self.now, ids=self.ids)
                )
            except LeaderDied:
                self.elect()
                self.write(
                    clients.update_allocs(self.store.snapshot(), told.node_id, (told,), now=self.now, ids=self.ids)
                )

    def evaluate(self, evaluation: Any, token: str) -> None:
        """Process one evaluation as a scheduler does."""
        view = ClusterView()
        view.apply(self.store.view_delta(0))
        self._process(self.queues.bundle(self.state, evaluation, token), view)
