"""A leader in one thread that checks guarantee 1, and the check of guarantee 6 on such a leader."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

from orch.core.operations import Context, execute
from orch.core.scheduling.one_thread import ConsecutiveIds, OneThreadLeader
from orch.core.state.snapshot import Snapshot
from orch.core.state.store import StateStore
from orch.core.watchers import gc, nodes
from orch.core.watchers.deployments import DeploymentWatcher
from orch.core.watchers.drains import Drainer
from orch.model.command import Event
from orch.model.command_base import Command
from orch.model.scheduling.evaluation import PlanResult
from orch.model.values import MILLISECOND
from orch.sim.checkers import Violation

MAX_ROUNDS: Final = 60
"""How many rounds of writes each job may cause before the servers count as restless."""

JobKey = tuple[str, str]


class LoneLeader(OneThreadLeader):
    """Also watches deployments and drains, and reports a violated guarantee."""

    def __init__(self, store: StateStore, *, now: int) -> None:
        super().__init__(store, now=now, ids=ConsecutiveIds())
        self.is_busy = False
        """The schedulers take no evaluation."""
        self.elect()

    def elect(self) -> None:
        """Start a leader that knows only the store."""
        self.begin_term(DeploymentWatcher(ids=self.ids), Drainer(ids=self.ids))
        self.write(nodes.after_election(self.state, now=self.now, ids=self.ids))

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
            self.fire_timers()
            if not self.is_busy:
                self.evaluate_next()
            self._run_nodes()
            if self.store.index == index:
                return
        raise Violation("guarantee 6", "the servers keep writing although no time passes")

    def _apply(self, command: Command) -> Sequence[Event]:
        events = super()._apply(command)
        self._check_write(events)
        return events

    def _check_plan(self, result: PlanResult, *, is_stale: bool) -> None:
        if result.refresh_index and not is_stale:
            raise Violation("guarantee 1", "the plan applier rejects a plan that was made on the newest state")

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
