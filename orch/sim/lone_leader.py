"""A leader's store, queues, scheduler and watchers in one thread, and the check of guarantee 6 on such a leader."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from random import Random
from typing import Any, Final, final

from orch.core.broker.apply import plan_command
from orch.core.broker.queues import LeaderQueues
from orch.core.broker.verify import verify_plan
from orch.core.operations import Context, execute
from orch.core.scheduling.evaluate import TRIES, Committed, Evaluator, Finish
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.snapshot import Snapshot
from orch.core.state.store import StateStore
from orch.core.watchers import gc, nodes
from orch.core.watchers.deployments import DeploymentWatcher
from orch.core.watchers.drains import Drainer
from orch.model.command import EvalUpdate, Event
from orch.model.command_base import Command
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import Evaluation, Plan
from orch.model.values import MILLISECOND
from orch.sim.checkers import Violation

MAX_ROUNDS: Final = 60
"""How many rounds of writes each job may cause before the servers count as restless."""

JobKey = tuple[str, str]


@final
class Ids:
    """Consecutive IDs. Unlike a closure, an instance can be pickled."""

    def __init__(self) -> None:
        self._last = 0

    def __call__(self) -> str:
        self._last += 1
        return f"{self._last:08x}-0000-4000-9000-000000000000"


class LoneLeader:
    """The production control plane without Raft and actors. Time passes only when the caller sets `now`."""

    def __init__(self, store: StateStore, *, now: int) -> None:
        self.store = store
        self.view = ClusterView()
        self.now = now
        self.ids = Ids()
        self.is_busy = False
        """The schedulers take no evaluation."""
        self.elect()

    @property
    def state(self) -> Snapshot:
        """The newest state."""
        return self.store.snapshot()

    def elect(self) -> None:
        """Start a leader that knows only the store."""
        self.queues = LeaderQueues(ids=self.ids, rng=Random(1))
        self.queues.broker.on_timing = _ignore  # the default cannot be pickled
        self.watchers = (DeploymentWatcher(ids=self.ids), Drainer(ids=self.ids))
        for part in (self.queues, *self.watchers):
            part.restore(self.state, now=self.now)
        self.write(nodes.after_election(self.state, now=self.now, ids=self.ids))

    def write(self, commands: Iterable[Command]) -> None:
        """Apply commands, and show their events to the queues and the watchers."""
        for command in tuple(commands):
            events = self.store.apply(self.store.index + 1, command)
            self._check_write(events)
            self.queues.observe(events, self.state, now=self.now)
            for watcher in self.watchers:
                watcher.observe(events, now=self.now)

    def ask(self, operation: str, **arguments: Any) -> None:
        """Execute a user's request."""
        self.write(execute(operation, self.state, arguments, Context(now=self.now, ids=self.ids)).commands)

    def collect(self) -> None:
        """Delete whatever garbage collection may delete at any age, except jobs."""
        keep = gc.Thresholds(*[-MILLISECOND] * 6)
        for name in ("eval-gc", "deployment-gc", "node-gc"):
            self.write(gc.collect(name, self.state, keep=keep, now=self.now, ids=self.ids))

    def evaluate(self, jobs: Iterable[JobKey]) -> None:
        """Evaluate each job, as `orch job eval` does, and do all that follows."""
        for namespace, job_id in jobs:
            self.ask("job.evaluate", Namespace=namespace, JobID=job_id)
        self.settle()

    def settle(self) -> None:
        """Do all that is due now. Raises: Violation if that never ends."""
        for _ in range(MAX_ROUNDS * max(len(self.state.rows("jobs")), 1)):
            index = self.store.index
            self.write(filter(None, [self.queues.tick(self.state, now=self.now)]))
            for watcher in self.watchers:
                self.write(watcher.tick(self.state, now=self.now))
            if not self.is_busy:
                for evaluation, token in self.queues.broker.dequeue(tuple(TRIES), 1, now=self.now):
                    self._schedule(evaluation, token)
            self._run_nodes()
            if self.store.index == index:
                return
        raise Violation("guarantee 6", "the servers keep writing although no time passes")

    def _schedule(self, evaluation: Evaluation, token: str) -> None:
        self.view.apply(self.store.view_delta(self.view.index))
        self._process(self.queues.bundle(self.state, evaluation, token), self.view)

    def _process(self, bundle: EvalBundle, view: ClusterView) -> None:
        """Run a scheduler whose bundle and view may be out of date, and apply its plans."""
        evaluation, token = bundle.eval, bundle.token
        is_stale = bundle.index < self.store.index
        evaluator = Evaluator(bundle, view, now=self.now, seed=token)
        request = evaluator.begin()
        while not isinstance(request, Finish):
            if isinstance(request, Plan):
                result = verify_plan(self.state, request)
                if result.refresh_index and not is_stale:
                    raise Violation("guarantee 1", "the plan applier rejects a plan that was made on the newest state")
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

    def _check_write(self, events: Sequence[Event]) -> None:
        """A subclass may check the events of each command."""

    def _run_nodes(self) -> None:
        """A subclass may let nodes act; here they report nothing."""


def check_decisions_stay(leader: LoneLeader, jobs: Sequence[JobKey]) -> None:
    """Guarantee 6, for a settled leader whose time stands still. Writes to the leader. Raises: Violation."""
    before = decisions(leader.state, jobs)
    leader.evaluate(jobs)
    compare_decisions(before, decisions(leader.state, jobs), after="a second evaluation")
    leader.collect()
    leader.settle()
    leader.elect()
    leader.settle()
    leader.evaluate(jobs)
    compare_decisions(before, decisions(leader.state, jobs), after="garbage collection and an election")


def decisions(state: Snapshot, jobs: Iterable[JobKey]) -> set[str]:
    """The jobs' allocations that are meant to run, and their active deployments."""
    decided = set()
    for namespace, job_id in jobs:
        for alloc in state.allocs_by_job(namespace, job_id):
            if not alloc.is_terminal:
                decided.add(f"{alloc.name} v{alloc.job_version} ({alloc.id[:8]})")
        deployment = state.latest_deployment(namespace, job_id)
        if deployment is not None and deployment.is_active:
            decided.add(f"the {deployment.status} deployment of {job_id} v{deployment.job_version}")
    return decided


def compare_decisions(expected: set[str], actual: set[str], *, after: str) -> None:
    """Raises: Violation, with the difference."""
    if actual != expected:
        difference = f"gone: {sorted(expected - actual)}; new: {sorted(actual - expected)}"
        raise Violation("guarantee 6", f"after {after}, {difference}")


def _ignore(*_: object) -> None:
    pass
