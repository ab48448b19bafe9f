"""Random walks in which each write must leave every job in the state that `orch.sim.job_states` expects.

`python -m tests.guarantees.states SEED` repeats a walk. The walks use the model checker's scopes and actions, and add
the kinds of job that the model checker lacks.
"""

import sys
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any

from msgspec.structs import replace

from orch.core.watchers import clients
from orch.model.allocs.alloc import COMPLETE, FAILED, RUNNING, Allocation, DesiredTransition, TaskEvent, TaskState
from orch.model.command import AllocUpdateDesiredTransition
from orch.model.errors import OrchError
from orch.model.runs.holding import keep_on_failure
from orch.model.runs.kinds import has_items
from orch.model.values import HOUR
from orch.sim.checkers import Violation
from orch.sim.job_states import JobStates
from tests.support import run_blocks
from tests.support.checker.actions import actions, play
from tests.support.checker.scopes import JOB, SCOPES, Scope
from tests.support.checker.world import CheckedCluster

STEPS = 25
HELD = {"Run": {"Script": {"KeepOnFailure": HOUR}}}
DETACHED = {"Run": {"Shell": {"Detached": True}}}


@dataclass(frozen=True)
class KindScope(Scope):
    """`fields` are further fields of the job."""

    fields: Any = None

    def job(self, release, count, second="good"):
        return super().job(release, count, second) | self.fields


KINDS = {
    **SCOPES,
    "script": KindScope(kind="batch", count=1, attempts=1, fields={"Orch": run_blocks.script()}),
    "function": KindScope(kind="batch", count=1, attempts=0, fields={"Orch": run_blocks.function(1)}),
    "map": KindScope(kind="batch", attempts=1, fields={"Orch": run_blocks.function(10)}),
    "items": KindScope(kind="batch", attempts=0, stops_slowly=True, fields={"Orch": run_blocks.array(10)}),
    "kept worker": KindScope(kind="batch", count=1, attempts=0, fields={"Orch": run_blocks.kept_worker()}),
    "periodic": KindScope(kind="batch", attempts=0, fields={"Periodic": {"Enabled": True, "Spec": "@daily"}}),
    "parameterized": KindScope(kind="batch", attempts=0, fields={"ParameterizedJob": {}}),
    "held script": KindScope(kind="batch", count=1, attempts=0, stops_slowly=True, fields={"Orch": HELD}),
    "held gang": KindScope(
        kind="batch", count=2, attempts=0, stops_slowly=True, fields={"Orch": HELD | {"Gang": True}}
    ),
    "detached shell": KindScope(kind="batch", count=1, attempts=0, fields={"Orch": DETACHED}),
}


class StateWorld(CheckedCluster):
    """Checks states in place of the guarantees."""

    def __init__(self, scope):
        self.states = JobStates()
        self.held = {}
        """The task state of each allocation that its node has held."""
        super().__init__(scope)

    def _check_write(self, events):
        self.states.check(events, self.state, now=self.now)

    def end(self, alloc, status, *, event="Terminated"):
        """As the leader does, this marks a worker that has found all items done."""
        job = self.state.job_of(alloc)
        if has_items(job) and (status, event) == (COMPLETE, "Terminated"):
            self.finish_items(alloc)
        super().end(alloc, status, event=event)

    def hold(self, alloc):
        """The program exits with code 3, or for its gang's hold, and the node holds the task."""
        events = (TaskEvent(type="Killing"), TaskEvent(type="Terminated", exit_code=3), TaskEvent(type="Held"))
        has_failed = not alloc.desired_transition.hold
        self.held[alloc.id] = TaskState(
            state="running", failed=has_failed, started_at=1, held_since=self.now, events=events[has_failed:]
        )
        self.report(alloc, RUNNING)

    def report(self, alloc, status, **details):
        """Whatever ends a hold, the node keeps the task's failure."""
        task = self.held.get(alloc.id)
        if task is None:
            super().report(alloc, status, **details)
            return
        if status != RUNNING:
            status, task = FAILED if task.failed else COMPLETE, replace(task, state="dead", finished_at=self.now)
        update = Allocation(id=alloc.id, node_id=alloc.node_id, client_status=status, task_states={"t": task})
        self.write(clients.update_allocs(self.state, alloc.node_id, (update,), now=self.now, ids=self.ids))

    def finish_items(self, worker, failure=None):
        if not any(
            alloc.desired_transition.completes_job for alloc in self.allocs() if alloc.job_version == worker.job_version
        ):
            mark = DesiredTransition(completes_job=True, job_failure=failure)
            self.write((AllocUpdateDesiredTransition(allocs={worker.id: mark}),))


def more_actions(world):
    job = world.job
    if job.is_periodic:
        yield "launch", partial(world.ask, "job.force", JobID=JOB)
    if job.is_parameterized:
        yield "dispatch", partial(world.ask, "job.dispatch", JobID=JOB)
    if job.type in ("batch", "sysbatch") and not job.is_template:
        dependant = Scope(kind="batch", cpu=100).job("good", 1) | {"ID": "next", "Orch": {"After": [JOB]}}
        yield "add a dependant", partial(world.ask, "job.register", Job=dependant)
    if keep_on_failure(job):
        yield "extend", partial(world.ask, "job.extend", JobID=JOB, Duration=HOUR)
    for alloc in world.state.allocs():
        if alloc.id not in world.processes or alloc.node_id in world.unreachable:
            continue
        if alloc.job_id != JOB:
            yield f"finish {alloc.job_id}", partial(world.end, alloc, COMPLETE)
            yield f"crash {alloc.job_id}", partial(world.end, alloc, FAILED)
        elif has_items(job):
            yield "last item succeeds", partial(world.finish_items, alloc)
            yield "last item fails", partial(world.finish_items, alloc, "1 of 10 items has failed")
        elif keep_on_failure(job) and alloc.id not in world.held:
            yield f"hold {alloc.name}", partial(world.hold, alloc)


def walk(seed, kind=""):
    """The world after the walk. Raises: Violation, which names the actions."""
    rng, kind = Random(seed), kind or list(KINDS)[seed % len(KINDS)]
    taken = []
    try:
        world = play(StateWorld(KINDS[kind]), *KINDS[kind].start)
        for _ in range(STEPS):
            own = dict(more_actions(world))
            names = [*own, *dict(actions(world))]
            # Each submission restarts the job, so ends would be rare without the weights.
            weights = [0.2 if name.startswith(("submit", "scale", "edit", "both")) else 1 for name in names]
            weights = [8 if name.startswith("hold") else weight for name, weight in zip(names, weights, strict=True)]
            taken += rng.choices(names, weights)
            try:
                if taken[-1] in own:
                    own[taken[-1]]()
                    world.settle()
                else:
                    play(world, taken[-1])
            except OrchError:  # the servers reject the action for this kind of job
                taken[-1] += " (rejected)"
    except Violation as violation:
        raise Violation(
            violation.rule, f"{str(violation).partition(': ')[2]}; in scope {kind} after: {', '.join(taken)}"
        ) from None
    return world


def violation_of(seed, kind=""):
    try:
        walk(seed, kind)
    except Violation as violation:
        return str(violation)
    return ""


if __name__ == "__main__":
    sys.exit(violation_of(int(sys.argv[1])) or 0)
