"""One region: the production cores around a log that commits after a delay."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from random import Random
from typing import Final, final

from msgspec.structs import replace

from orch.core.lifecycle.fake_nodes import FakeNodes, Script, fake_node
from orch.core.operations import Context, Settings
from orch.core.operations.multiregion import offers
from orch.core.operations.multiregion.driver import Driver
from orch.core.operations.multiregion.messages import Call, region_operation
from orch.core.scheduling.one_thread import ConsecutiveIds, OneThreadLeader
from orch.core.state.store import StateStore
from orch.core.watchers import clients
from orch.core.watchers.deployments import DeploymentWatcher
from orch.model.allocs.alloc import Allocation
from orch.model.command import Event
from orch.model.command_base import Command
from orch.model.encoding.codec import together
from orch.model.errors import NoLeader, OrchError, UserError
from orch.model.jobs.job import Job
from orch.model.regions.multiregion import Report
from orch.model.scheduling.bundle import NodeAllocs
from orch.model.values import SECOND

Respond = Callable[[Report | OrchError], None]
NODES: Final = 2
START_ERROR: Final = "start_error"
"""In a task's configuration, fails the task everywhere. In the `meta` of a `region` block, only in that region."""


@final
class Region(OneThreadLeader):
    """One simulated region, whose log commits after a delay.

    `term` counts leader changes. `clock` is this region's time, which may be skewed.
    """

    def __init__(self, name: str, clock: Callable[[], int], on_write: Callable[[Region], None]) -> None:
        super().__init__(StateStore(), now=clock(), ids=ConsecutiveIds())
        self.name, self.term, self.clock = name, 0, clock
        self._on_write: Callable[[Region], None] = lambda _: None
        self._nodes = FakeNodes(Script(start_after=SECOND // 2), Random(name))
        self._uncommitted: deque[tuple[Command, Report, Respond]] = deque()
        self._rejection: UserError | None = None
        """Why the store has rejected the last command, if it has."""
        self.elect(0)
        for number in range(1, NODES + 1):
            self.add_node(fake_node(number))
        self._on_write = on_write

    def elect(self, surviving: int) -> None:
        """Change the leader. The first `surviving` uncommitted entries commit, but their callers get no response."""
        self.now = self.clock()
        pending, self._uncommitted = self._uncommitted, deque()
        self.write(command for command, _, _ in list(pending)[:surviving])
        self.term += 1
        self.driver = Driver(self.name)
        self.begin_term(DeploymentWatcher(ids=self.ids), seed=self.term)
        for _, _, respond in pending:
            respond(NoLeader())

    # --- requests --------------------------------------------------------------------------------------------------

    def receive(self, call: Call, respond: Respond) -> None:
        """Decide a call on the committed state, without the per-job lock, as after a timeout. `commit` writes it."""
        context = Context(now=self.clock(), ids=self.ids, settings=Settings.of({"region": self.name}))
        message = call.message
        if call.operation in (offers.PROBE, offers.OFFER):
            fit = offers.measure_begin(self.state, message, context)
            fit = fit if isinstance(fit, Report) else offers.measure(fit, self._current_view(), now=context.now)
            if call.operation == offers.PROBE:
                return respond(fit)
            message = replace(message, report=fit)
        try:
            decision = region_operation(call.operation, message).execute(self.state, context)
        except UserError as error:
            return respond(error)
        report = decision.respond(self.store.index + 1)
        if not decision.commands:
            return respond(report)
        return self._uncommitted.append((together(decision.commands), report, respond))

    def commit(self) -> None:
        """Commit the log, and respond to the callers."""
        self.now = self.clock()
        while self._uncommitted:
            command, report, respond = self._uncommitted.popleft()
            self.write((command,))
            respond(self._rejection or report)

    def _apply(self, command: Command) -> Sequence[Event]:
        self._rejection = None
        try:
            events = super()._apply(command)
        except UserError as error:
            self._rejection = error
            events = tuple(one for one in error.events if isinstance(one, Event))
        self._on_write(self)
        return events

    # --- the leader's and the nodes' own work ------------------------------------------------------------------------

    def work(self) -> None:
        """Do all that is due in this region."""
        self.now = self.clock()
        self.fire_timers()
        for report in self._nodes.reports(now=self.now, limit=1000):
            self.write(clients.update_allocs(self.state, report.node_id, (report,), now=self.now, ids=self.ids))
        while self.evaluate_next():
            pass

    def _tell_nodes(self, events: Sequence[Event]) -> None:
        allocs = tuple(one.payload for one in events if isinstance(one.payload, Allocation) and not one.deleted)
        jobs = {(job.id, job.version): job for job in map(self.state.job_of, allocs) if job is not None}
        self._nodes.sync(NodeAllocs(allocs=allocs, jobs=tuple(map(_as_run, jobs.values()))), now=self.now)


def _as_run(job: Job) -> Job:
    """The job with the start error of its metadata in its task, since fake nodes interpolate nothing."""
    if START_ERROR not in job.meta:
        return job
    (group,) = job.task_groups
    tasks = tuple(task.changed(config={START_ERROR: job.meta[START_ERROR]}) for task in group.tasks)
    return job.changed(task_groups=(group.changed(tasks=tasks),))
