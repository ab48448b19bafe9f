"""A cluster in virtual time, made of the production cores.

The state store, the leader's queues, a scheduler and the plan check are the real code. Only the nodes are fake: they
start and stop tasks instantly, and the caller says how long each allocation runs.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from heapq import heappop, heappush
from itertools import count

from msgspec.structs import replace

from orch.core.scheduling.one_thread import OneThreadLeader
from orch.core.state.store import StateStore
from orch.core.watchers import clients
from orch.model.allocs.alloc import COMPLETE, FAILED, PENDING, RUNNING, TASK_DEAD, Allocation, TaskState
from orch.model.command import Event, PurgedAllocsRelease
from orch.model.jobs.job import TaskGroup
from orch.model.nodes.node import is_unreachable
from orch.model.scheduling.evaluation import Evaluation
from orch.model.tenants.quota import holds_capacity


class VirtualTime(OneThreadLeader):
    """One leader and one scheduler, which take over `store` at `now`. Scheduling takes no virtual time (stateful).

    `run_time` gives the ns after which a group's allocation succeeds, or 0 if it runs until it is stopped.
    """

    def __init__(self, store: StateStore, *, now: int, run_time: Callable[[TaskGroup], int]) -> None:
        numbers = count(1)
        super().__init__(store, now=now, ids=lambda: f"{next(numbers):08x}-0000-4000-9000-{store.index:012x}")
        self.evaluations = 0
        self._run_time = run_time
        self._reports: list[tuple[int, tuple[str, str, str, int], str, str]] = []
        self.elect()
        for alloc in store.snapshot().allocs():
            if holds_capacity(alloc) and not (alloc.awaits_quota and not alloc.is_terminal):
                starts = [state.started_at for state in alloc.task_states.values() if state.started_at]
                self._plan_end(alloc, since=min(starts, default=alloc.create_time or now))

    @property
    def has_reports(self) -> bool:
        """Whether a node will report anything."""
        return bool(self._reports or self.state.purged_allocs())

    def elect(self) -> None:
        """Replace the leader with a leader that knows only the state."""
        self.begin_term()

    def _tell_nodes(self, events: Sequence[Event]) -> None:
        for event in events:
            if not isinstance(alloc := event.payload, Allocation) or alloc.is_client_terminal:
                continue
            if alloc.is_server_terminal:
                self._plan_end(alloc, since=self.now)
            elif not alloc.awaits_quota and (event.previous is None or event.previous.awaits_quota):
                self._plan_end(alloc, since=self.now)
                self.on_started(alloc)

    def on_started(self, alloc: Allocation) -> None:
        """A node starts a new allocation now. For subclasses."""

    def _plan_end(self, alloc: Allocation, *, since: int) -> None:
        if alloc.is_terminal:
            self._plan_report(alloc, self.now + 1, FAILED if alloc.client_status == FAILED else COMPLETE)
            return
        job = self.state.job_of(alloc)
        group = None if job is None else job.group(alloc.task_group)
        if group is not None and (run_time := self._run_time(group)):
            self._plan_report(alloc, max(since + run_time, self.now), COMPLETE)
        elif alloc.client_status == PENDING:
            self._plan_report(alloc, self.now + 1, RUNNING)

    def _plan_report(self, alloc: Allocation, time: int, status: str) -> None:
        """Reports of one instant go in the order of names, because IDs are random and would make the forecast vary."""
        order = (alloc.namespace, alloc.job_id, alloc.name, alloc.create_index)
        heappush(self._reports, (time, order, alloc.id, status))

    def report(self, alloc_id: str, status: str) -> None:
        """Have a node report an allocation's status, unless the node is unreachable."""
        alloc = self.state.alloc(alloc_id)
        if alloc is None or not holds_capacity(alloc) or is_unreachable(self.state.node(alloc.node_id)):
            return
        job = self.state.job_of(alloc)
        group = None if job is None else job.group(alloc.task_group)
        names = [task.name for task in group.tasks] if group is not None and status != RUNNING else []
        dead = TaskState(state=TASK_DEAD, failed=status != COMPLETE, finished_at=self.now)
        update = replace(alloc, client_status=status, task_states=dict.fromkeys(names, dead))
        self.write(clients.update_allocs(self.state, alloc.node_id, (update,), now=self.now, ids=self.ids))

    def advance(self, end: int) -> None:
        """Go to the next event, but not beyond `end`. The evaluations that follow are left to `evaluate_next`."""
        if purged := self.state.rows("purged_allocs"):
            self.write((PurgedAllocsRelease(alloc_ids=tuple(sorted(purged)), time=self.now),))
            return
        due = (end, self.queues.next_wake(), self._reports[0][0] if self._reports else None)
        self.now = max(self.now, min(time for time in due if time is not None))
        while self._reports and self._reports[0][0] <= self.now:
            self.report(*heappop(self._reports)[2:])
        self.fire_timers()

    def _schedule(self, evaluation: Evaluation, token: str) -> None:
        self.evaluations += 1
        super()._schedule(evaluation, token)
