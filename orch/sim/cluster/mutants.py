"""Bugs to inject into the leader, the schedulers and request handling, to test the checkers.

Each mutant patches the real code for the duration of a `with` block.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from msgspec.structs import replace

from orch.core.broker import apply, verify
from orch.core.broker.deliveries import Deliveries
from orch.core.broker.eval_broker import EvalBroker
from orch.core.broker.gang_holds import GangHolds
from orch.core.broker.inflight_plans import InflightPlans
from orch.core.broker.job_queue import JobQueue
from orch.core.broker.loads import NodeLoads
from orch.core.broker.protocol import Adopt, Enqueue
from orch.core.broker.proxy import BrokerProxy
from orch.core.broker.queues import LeaderQueues
from orch.core.broker.wake_conditions import WakeConditions
from orch.core.operations import children
from orch.core.operations.base import JobOperation, Subject
from orch.core.scheduling import evaluate
from orch.core.state.apply import jobs as apply_jobs
from orch.core.state.apply import plans as apply_plans
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quota_admission import QuotaAdmission
from orch.core.state.workloads import placing
from orch.core.watchers import migration, nodes, periodic, rollout, upgrade
from orch.core.watchers.deployments import DeploymentWatcher
from orch.core.watchers.drains import Drainer
from orch.core.watchers.heartbeats import Heartbeats
from orch.core.watchers.retention import Retention
from orch.model.allocs.alloc import RUN, Allocation
from orch.model.scheduling.evaluation import Plan, PlanResult
from orch.model.values import SECOND
from orch.node.watchers.disconnect_watch import DisconnectWatch
from orch.reconcile import gang, placements
from orch.reconcile.names import NameIndex
from orch.server.consensus import replica
from orch.server.consensus.replica import Applied, Replica
from orch.server.leader import plan_apply
from orch.server.rpc.poll_relay import PollRelay
from orch.sim.planted import Mutant, altered, always, called_with, instead


def _accept_all(snapshot: Snapshot, plan: Plan, **_: object) -> PlanResult:
    return verify._accept(
        snapshot, plan, dict.fromkeys((*plan.node_update, *plan.node_allocation)), ahead=InflightPlans()
    )


def _share_jobs(self: EvalBroker, evaluation: Any, queue: str) -> None:
    self._owners.setdefault((evaluation.namespace, evaluation.job_id), evaluation.id)
    self._ready.put(evaluation, queue)
    self._ready_at[evaluation.id] = self._now


def _take_none(original: Callable[..., None]) -> Callable[..., None]:
    """A new leader does not restore existing evaluations, and queues only those created after the election."""

    def mutated(self: LeaderQueues[BrokerProxy], snapshot: Any, *, now: int) -> None:
        taken, self._take = self._take, lambda *_: None  # type: ignore[method-assign]
        try:
            original(self, snapshot, now=now)
        finally:
            self._take = taken  # type: ignore[method-assign]

    return mutated


def _rebuild_without(kind: type) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """A rebuilt broker is not told the changes of this kind."""

    def mutate(original: Callable[..., None]) -> Callable[..., None]:
        def mutated(self: BrokerProxy) -> None:
            original(self)
            self._changes = [change for change in self._changes if not isinstance(change, kind)]

        return mutated

    return mutate


class _Anything(str):
    """A token that equals every other."""

    __slots__ = ()
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        return True

    def __ne__(self, other: object) -> bool:
        return False


def _respond_early(original: Callable[..., Any]) -> Callable[..., Any]:
    """Writes are acknowledged as soon as they are in the leader's own log."""

    def mutated(self: Replica, command: Any) -> Any:
        waiter = original(self, command)
        if not waiter.done():
            waiter.set_result(Applied(self.core.member.log.last, ()))
        return waiter

    return mutated


async def _no_barrier(self: Replica, timeout: float = 5.0) -> None:
    return None


def _want(alloc: Allocation) -> Allocation:
    return replace(alloc, desired_status=RUN)


def _launch_now(original: Callable[..., Any]) -> Callable[..., Any]:
    return lambda self, job, due, now: original(self, job, now, now)


def _restore_from_now(original: Callable[..., None]) -> Callable[..., None]:
    def mutated(self: Any, job: Any, *, after: int) -> None:
        original(self, job, after=after + 3600 * SECOND)

    return mutated


def _expire_at_once(original: Callable[..., None]) -> Callable[..., None]:
    return lambda self, snapshot, *, now: original(self, snapshot, now=now - 3600 * SECOND)


async def _confirm_unsent(self: PollRelay, batch: list[Any]) -> None:
    for held in batch:
        held.confirmed_by = self._leader.epoch
        held.ttl_ms = 2 * held.request.wait_ms


def _same_names(original: Callable[..., Any]) -> Callable[..., Any]:
    def mutated(self: NameIndex, *arguments: Any) -> Any:
        return original(self, *arguments)[0], self

    return mutated


CLUSTER_MUTANTS: Final[tuple[Mutant, ...]] = (
    Mutant("plans are not checked", plan_apply, "verify_plan", instead(_accept_all)),
    Mutant("in-flight plans do not count", plan_apply, "verify_plan", called_with(ahead=())),
    Mutant("node loads omit new allocations", NodeLoads, "_enter", always(None)),
    Mutant("two schedulers work on one job at once", EvalBroker, "_make_ready", instead(_share_jobs)),
    Mutant("plans with old tokens are accepted", Deliveries, "outstanding", always(_Anything())),
    Mutant("evaluations of unresponsive schedulers are lost", BrokerProxy, "_nacked", always(None)),
    Mutant("a rebuilt broker lacks the ready evaluations", BrokerProxy, "rebuild", _rebuild_without(Enqueue)),
    Mutant("a rebuilt broker lacks the deliveries in progress", BrokerProxy, "rebuild", _rebuild_without(Adopt)),
    Mutant("blocked evaluations never wake", JobQueue, "release", always([])),
    Mutant("capacity freed during an evaluation is missed", WakeConditions, "last_change", always(0)),
    Mutant("reservations are ignored", evaluate, "attempt_behind", instead(lambda attempt, *_: attempt())),
    Mutant("restarting gangs hold nothing", GangHolds, "current", always(())),
    Mutant("a lost host costs an attempt", gang, "_next_attempt", called_with(has_lost=False)),
    Mutant("a new leader drops pending evaluations", LeaderQueues, "restore", _take_none),
    Mutant("the plan applier ignores quotas", QuotaAdmission, "admits", always(True)),
    Mutant("replacements start beside what they replace", apply, "may_overlap", always(False)),
    Mutant("a purge frees quota at once", apply_jobs, "hold_purged", always(None)),
    Mutant("a new leader skips evaluations of down nodes", nodes, "after_election", always(())),
    Mutant("missed heartbeats are not detected", Heartbeats, "silent", always(())),
    Mutant("a new leader gives nodes no time", Heartbeats, "restore", _expire_at_once),
    Mutant("heartbeats expire before the next poll", Heartbeats, "hear", altered(lambda ttl: 10 * ttl)),
    Mutant("followers confirm heartbeats that the leader lacks", PollRelay, "_send", instead(_confirm_unsent)),
    Mutant("polls outlast stop_on_client_after", DisconnectWatch, "poll_wait_ms", instead(lambda _, wanted: wanted)),
    Mutant("garbage collection deletes the history of slots", Retention, "keeps_alloc", always(False)),
    Mutant("rolling updates ignore max_parallel", placements, "update_turns", always(10**6)),
    Mutant("drains ignore max_parallel", migration, "_allowance", always(10**6)),
    Mutant("drains ignore their deadline", Drainer, "_pass_deadlines", always(None)),
    Mutant("deployments ignore their deadline", rollout, "deadlines", always({})),
    Mutant("deployments stop after their first step", DeploymentWatcher, "_push", always(())),
    Mutant("allocation names are assigned twice", NameIndex, "take", _same_names),
    Mutant("stopped jobs get new allocations", placing, "is_stopped", always(False)),
    Mutant(
        "stopped allocations are set to run again",
        apply_plans,
        "_changed",
        altered(_want),
    ),
    Mutant("periodic jobs are launched at any time", periodic.PeriodicLauncher, "_launch", _launch_now),
    Mutant("periodic jobs skip launches", periodic.PeriodicLauncher, "_plan", _restore_from_now),
    Mutant("dispatch ignores idempotency tokens", children, "launch", called_with(idempotency_token="")),
    Mutant("requests about one job overtake each other", JobOperation, "subject", always(Subject())),
    Mutant("the leader writes above the active level", replica, "check_level", always(None)),
    Mutant("an upgrade is finalized beside older servers", upgrade, "obstacle", always("")),
    Mutant("writes are acknowledged too early", Replica, "offer", _respond_early),
    Mutant("consistent reads skip the read barrier", Replica, "read_barrier", instead(_no_barrier)),
)
