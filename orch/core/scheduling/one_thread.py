"""A leader in one thread: the production store, queues, watchers, scheduler and plan check, without Raft and actors.

The queue forecast, the simulators and the tests subclass it, and add their own nodes and their own passing of time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from random import Random
from typing import final

from orch.core.broker.apply import plan_command
from orch.core.broker.queues import LeaderQueues
from orch.core.broker.verify import verify_plan
from orch.core.scheduling.evaluate import TRIES, Committed, Evaluator, Finish
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.snapshot import Snapshot
from orch.core.state.store import StateStore
from orch.core.watchers import nodes
from orch.core.watchers.watcher import Watcher
from orch.model.command import EvalUpdate, Event
from orch.model.command_base import Command
from orch.model.nodes.node import READY, Node
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import Evaluation, Plan, PlanResult


@final
class ConsecutiveIds:
    """A source of IDs that, unlike a closure, can be pickled (stateful)."""

    def __init__(self) -> None:
        self._last = 0

    def __call__(self) -> str:
        self._last += 1
        return f"{self._last:08x}-0000-4000-9000-000000000000"


class OneThreadLeader:
    """Leads `store` from the first `begin_term`. Time passes only when the owner sets `now` (stateful)."""

    def __init__(self, store: StateStore, *, now: int, ids: Callable[[], str]) -> None:
        self.store = store
        self.now = now
        self.ids = ids
        self.view = ClusterView()

    @property
    def state(self) -> Snapshot:
        """The newest state."""
        return self.store.snapshot()

    def begin_term(self, *watchers: Watcher, seed: int = 1) -> None:
        """Replace the leader with one that has these new watchers, and knows only the store."""
        self.queues = LeaderQueues(ids=self.ids, rng=Random(seed))
        self.queues.broker.on_timing = _ignore  # the default cannot be pickled
        self.watchers = watchers
        self._restore()

    def add_node(self, node: Node) -> None:
        """Register a node and make it ready."""
        self.write(nodes.register(self.state, node, now=self.now, ids=self.ids))
        self.write(nodes.update_status(self.state, node.id, READY, now=self.now, ids=self.ids))

    def write(self, commands: Iterable[Command]) -> None:
        """Apply commands, and show their events to the queues, the watchers and the nodes."""
        for command in tuple(commands):
            events = self._apply(command)
            self.queues.observe(events, self.state, now=self.now)
            for watcher in self.watchers:
                watcher.observe(events, now=self.now)
            self._tell_nodes(events)

    def fire_timers(self) -> None:
        """Write what is due now in the queues and the watchers."""
        if (ended := self.queues.tick(self.state, now=self.now)) is not None:
            self.write((ended,))
        for watcher in self.watchers:
            self.write(watcher.tick(self.state, now=self.now))

    def evaluate_next(self) -> bool:
        """Process one evaluation. Returns whether the broker had one."""
        given = self.queues.broker.dequeue(tuple(TRIES), 1, now=self.now)
        if given:
            self._schedule(*given[0])
        return bool(given)

    def _restore(self) -> None:
        self.queues.restore(self.state, now=self.now)
        for watcher in self.watchers:
            watcher.restore(self.state, now=self.now)

    def _current_view(self) -> ClusterView:
        self.view.apply(self.store.view_delta(self.view.index))
        return self.view

    def _schedule(self, evaluation: Evaluation, token: str) -> None:
        view = self._current_view()
        self._process(self.queues.bundle(self.state, evaluation, token), view)

    def _process(self, bundle: EvalBundle, view: ClusterView) -> None:
        """Run a scheduler whose bundle and view may be out of date, and apply its plans."""
        evaluation, token = bundle.eval, bundle.token
        is_stale = bundle.index < self.store.index
        evaluator = Evaluator(bundle, view, now=self.now, seed=token)
        request = evaluator.begin()
        while not isinstance(request, Finish):
            if isinstance(request, Plan):
                result = verify_plan(self.state, request)
                self._check_plan(result, is_stale=is_stale)
                self.write((plan_command(self.state, request, result, now=self.now, ids=self.ids),))
                fresh = None
                if result.refresh_index:
                    view.apply(self.store.view_delta(view.index))
                    fresh = self.queues.bundle(self.state, evaluation, token)
                    is_stale = False
                request = evaluator.resume(Committed(result=result, bundle=fresh))
            else:
                self.write((EvalUpdate(evals=request.evals),))
                request = evaluator.resume()
        if request.reblock:
            self.queues.reblock(request.eval, token, now=self.now)
        self.write((EvalUpdate(evals=(request.eval,)),))
        self.queues.broker.ack(evaluation.id, token, now=self.now)

    # --- for subclasses -----------------------------------------------------------------------------------------------

    def _apply(self, command: Command) -> Sequence[Event]:
        """Commit one command. Raises: UserError if the store rejects it."""
        return self.store.apply(self.store.index + 1, command)

    def _tell_nodes(self, events: Sequence[Event]) -> None:
        """The leader has seen these events."""

    def _check_plan(self, result: PlanResult, *, is_stale: bool) -> None:
        """The leader has verified a plan. `is_stale`: the scheduler has made the plan on an earlier state."""


def _ignore(*_: object) -> None:
    pass
