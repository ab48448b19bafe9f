"""One region: the production cores around a log that commits after a delay."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from itertools import count
from random import Random
from typing import Final, final

from msgspec.structs import replace

from orch.core.broker.apply import plan_command
from orch.core.broker.queues import LeaderQueues
from orch.core.broker.verify import verify_plan
from orch.core.lifecycle.fake_nodes import FakeNodes, Script, fake_node
from orch.core.operations import Context, Settings
from orch.core.operations.multiregion import offers
from orch.core.operations.multiregion.driver import Driver
from orch.core.operations.multiregion.messages import Call, region_operation
from orch.core.scheduling.evaluate import Committed, CreateEvals, Evaluator
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.snapshot import Snapshot
from orch.core.state.store import StateStore
from orch.core.watchers import clients, nodes
from orch.core.watchers.deployments import DeploymentWatcher
from orch.model.allocs.alloc import Allocation
from orch.model.command import EvalUpdate, Event
from orch.model.command_base import Command
from orch.model.encoding.codec import together
from orch.model.errors import NoLeader, OrchError, UserError
from orch.model.jobs.job import BATCH, SERVICE, Job
from orch.model.nodes.node import READY
from orch.model.regions.multiregion import Report
from orch.model.scheduling.bundle import NodeAllocs
from orch.model.scheduling.evaluation import Evaluation, Plan
from orch.model.values import SECOND

Respond = Callable[[Report | OrchError], None]
NODES: Final = 2
START_ERROR: Final = "start_error"
"""In a task's configuration, fails the task everywhere. In the `meta` of a `region` block, only in that region."""


@final
class Region:
    """One simulated region, whose log commits after a delay.

    `term` counts leader changes. `clock` is this region's time, which may be skewed.
    """

    def __init__(self, name: str, clock: Callable[[], int], on_write: Callable[[Region], None]) -> None:
        self.name, self.term, self.clock = name, 0, clock
        self.store = StateStore()
        self._on_write: Callable[[Region], None] = lambda _: None
        numbers = count(1)
        self._ids = lambda: f"{next(numbers):08x}-0000-4000-9000-000000000000"
        self._nodes = FakeNodes(Script(start_after=SECOND // 2), Random(name))
        self._view = ClusterView()
        self._uncommitted: deque[tuple[Command, Report, Respond]] = deque()
        self.elect(0)
        for number in range(1, NODES + 1):
            node = fake_node(number)
            self._write(nodes.register(self.state, node, now=clock(), ids=self._ids))
            self._write(nodes.update_status(self.state, node.id, READY, now=clock(), ids=self._ids))
        self._on_write = on_write

    @property
    def state(self) -> Snapshot:
        """The committed state."""
        return self.store.snapshot()

    def elect(self, surviving: int) -> None:
        """Change the leader. The first `surviving` uncommitted entries commit, but their callers get no response."""
        pending, self._uncommitted = self._uncommitted, deque()
        self._write(command for command, _, _ in list(pending)[:surviving])
        self.term += 1
        self.driver = Driver(self.name)
        self._queues = LeaderQueues(ids=self._ids, rng=Random(self.term))
        self._watcher = DeploymentWatcher(ids=self._ids)
        for part in (self._queues, self._watcher):
            part.restore(self.state, now=self.clock())
        for _, _, respond in pending:
            respond(NoLeader())

    # --- requests --------------------------------------------------------------------------------------------------

    def receive(self, call: Call, respond: Respond) -> None:
        """Decide a call on the committed state, without the per-job lock, as after a timeout. `commit` writes it."""
        context = Context(now=self.clock(), ids=self._ids, settings=Settings.of({"region": self.name}))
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
        while self._uncommitted:
            command, report, respond = self._uncommitted.popleft()
            respond(self._write((command,)) or report)

    def _write(self, commands: Iterable[Command]) -> UserError | None:
        rejection = None
        for command in tuple(commands):
            try:
                events = self.store.apply(self.store.index + 1, command)
            except UserError as error:
                events, rejection = tuple(one for one in error.events if isinstance(one, Event)), error
            self._on_write(self)
            self._queues.observe(events, self.state, now=self.clock())
            self._watcher.observe(events, now=self.clock())
            allocs = tuple(one.payload for one in events if isinstance(one.payload, Allocation) and not one.deleted)
            jobs = {(job.id, job.version): job for job in map(self.state.job_of, allocs) if job is not None}
            self._nodes.sync(NodeAllocs(allocs=allocs, jobs=tuple(map(_as_run, jobs.values()))), now=self.clock())
        return rejection

    # --- the leader's and the nodes' own work ------------------------------------------------------------------------

    def work(self) -> None:
        """Do all that is due in this region."""
        now = self.clock()
        if (ended := self._queues.tick(self.state, now=now)) is not None:
            self._write((ended,))
        self._write(self._watcher.tick(self.state, now=now))
        for report in self._nodes.reports(now=now, limit=1000):
            self._write(clients.update_allocs(self.state, report.node_id, (report,), now=now, ids=self._ids))
        while given := self._queues.broker.dequeue((SERVICE, BATCH), 1, now=now):
            self._evaluate(*given[0])

    def _current_view(self) -> ClusterView:
        self._view.apply(self.store.view_delta(self._view.index))
        return self._view

    def _evaluate(self, evaluation: Evaluation, token: str) -> None:
        now = self.clock()
        bundle = self._queues.bundle(self.state, evaluation, token)
        evaluator = Evaluator(bundle, self._current_view(), now=now, seed=token)
        request = evaluator.begin()
        while isinstance(request, Plan | CreateEvals):
            if isinstance(request, CreateEvals):
                self._write((EvalUpdate(evals=request.evals),))
                request = evaluator.resume()
                continue
            result = verify_plan(self.state, request)
            self._write((plan_command(self.state, request, result, now=now, ids=self._ids),))
            request = evaluator.resume(Committed(result=result, bundle=bundle))
        if request.reblock:
            self._queues.reblock(request.eval, token, now=now)
        self._write((EvalUpdate(evals=(request.eval,)),))
        self._queues.broker.ack(evaluation.id, token, now=now)


def _as_run(job: Job) -> Job:
    """The job with the start error of its metadata in its task, since fake nodes interpolate nothing."""
    if START_ERROR not in job.meta:
        return job
    (group,) = job.task_groups
    tasks = tuple(task.changed(config={START_ERROR: job.meta[START_ERROR]}) for task in group.tasks)
    return job.changed(task_groups=(group.changed(tasks=tasks),))
