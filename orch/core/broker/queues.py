"""The leader's eval broker and blocked evaluations, kept in step with the Raft log.

The queues are derived from the state store. After each applied command, `observe` enqueues pending evaluations, tracks
blocked evaluations, releases what waited on terminal evaluations, and unblocks evaluations on node and allocation
changes (R-719, R-801). A new leader calls `restore` once. Outstanding deliveries are then repeated, and the old tokens
are invalid.

`tick` returns the commands that cancel superseded evaluations and fail those at the delivery limit.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, cast, final, overload

from msgspec.structs import replace

from orch.core.broker.blocked_evals import BlockedEvals, Woken
from orch.core.broker.deliveries import Deliveries, DeliveryPolicy
from orch.core.broker.eval_broker import EvalBroker
from orch.core.broker.gang_holds import GangHolds
from orch.core.broker.job_queue import JobQueue
from orch.core.broker.order import queued_job
from orch.core.broker.system_scopes import SystemScopes
from orch.core.broker.wake_conditions import ANY_VOLUME, NODES, RETRY
from orch.core.state.events import PLANNED
from orch.core.state.snapshot import Snapshot
from orch.core.state.tenants.quotas import changes_entitlements, released_keys, share_of
from orch.core.state.workloads.bundles import eval_bundle
from orch.model.allocs import alloc as alloc_words
from orch.model.allocs.alloc import Allocation
from orch.model.command import EvalUpdate, Event
from orch.model.jobs.job import CORE, SERVICE, SYSTEM
from orch.model.nodes.node import Node
from orch.model.scheduling import evaluation as words
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import Evaluation, PreemptionConfig
from orch.model.scheduling.waiting import QUOTA_KEY, GangHold
from orch.model.tenants.quota import QuotaSpec
from orch.model.tenants.security import Namespace
from orch.model.util.timer_heap import TimerHeap
from orch.model.values import MINUTE, SECOND, Rng
from orch.model.volumes.volume import CSIVolume

MAX_CANCELED: Final = 728
"""Maximum evaluations cancelled by one command, which keeps a log entry well under a megabyte."""
CLEAN_UP_INTERVAL: Final = 1 * SECOND
RETRY_FAILED_INTERVAL: Final = 1 * MINUTE
FOLLOW_UP_MIN_WAIT: Final = 1 * MINUTE
FOLLOW_UP_SPREAD: Final = 5 * MINUTE
_PLAIN_TOPICS: Final = frozenset({"Allocation", "Job", "Deployment"})


@final
class LeaderQueues[B: Deliveries]:
    """The leader's eval broker and blocked evaluations."""

    broker: B

    @overload
    def __init__(
        self: LeaderQueues[EvalBroker], *, ids: Callable[[], str], rng: Rng, policy: DeliveryPolicy | None = None
    ) -> None: ...

    @overload
    def __init__(
        self, *, ids: Callable[[], str], rng: Rng, policy: DeliveryPolicy | None = None, broker: B
    ) -> None: ...

    def __init__(
        self, *, ids: Callable[[], str], rng: Rng, policy: DeliveryPolicy | None = None, broker: Any = None
    ) -> None:
        """`broker` is the proxy of a broker actor. By default the queues have an eval broker of their own."""
        self.broker = cast(B, broker or EvalBroker(ids=ids, policy=policy))
        self.blocked = BlockedEvals()
        self.waiting = JobQueue(share_of)
        self._scopes = SystemScopes()
        self._holds = GangHolds()
        self._ids = ids
        self._rng = rng
        self._delivery_limit = (policy or DeliveryPolicy()).delivery_limit
        self._given_up: dict[str, str] = {}  # evaluations whose final update is being replicated, with tokens
        self._next_clean_up = 0
        self._next_retry = 0
        self._protections: TimerHeap[str] = TimerHeap()  # blocked evaluations, by `Waiting.retry_at`
        self._preemption: PreemptionConfig | None = None

    # --- following the state --------------------------------------------------------------------------------

    def restore(self, snapshot: Snapshot, *, now: int) -> None:
        """Flush the queues and refill them with the non-terminal evaluations in the state store."""
        self.broker.set_enabled(False)
        self.blocked = BlockedEvals()
        self.waiting = JobQueue(share_of)
        self._scopes = SystemScopes()
        self._holds = GangHolds(snapshot)
        self._given_up, self._protections = {}, TimerHeap()
        self._next_retry = now + RETRY_FAILED_INTERVAL
        config = snapshot.scheduler_config()
        if config is not None and config.pause_eval_broker:
            return
        self.broker.set_enabled(True)
        self._preemption = None if config is None else config.preemption_config
        for computed_class, index in _last_changes(snapshot).items():
            self.blocked.remember(computed_class, index=index, now=now)
            self.waiting.class_changed(computed_class, index)
        self.waiting.key_changed(NODES, max((node.modify_index for node in snapshot.nodes()), default=0), now=now)
        for name in snapshot.rows("quota_specs"):
            self._release_key(QUOTA_KEY + name, snapshot, now)
        queued = []
        for evaluation in snapshot.evals():
            if evaluation.status == words.BLOCKED and (job := queued_job(snapshot, evaluation)) is not None:
                queued.append((job, evaluation))
                self._time_retry(evaluation)
            elif not evaluation.is_terminal:  # an old complete evaluation must not untrack a newer blocked one
                self._take(evaluation, snapshot, now)
        for duplicate in self.waiting.restore(queued, snapshot, now=now):
            self.blocked.add_duplicate(duplicate)
        self._advance(snapshot, now)

    def observe(self, events: Iterable[Event], snapshot: Snapshot, *, now: int) -> None:
        """Update the queues from a command's events, even if it was rejected. `snapshot` is the state after it."""
        config = snapshot.scheduler_config()
        if config is not None and config.pause_eval_broker == self.broker.is_enabled:
            self.restore(snapshot, now=now)
        if not self.broker.is_enabled:
            return
        if config is not None and config.preemption_config != self._preemption:
            self._preemption = config.preemption_config
            self._all_nodes_have_capacity(snapshot, now)
        events = tuple(events)
        self._scopes.observe(events, snapshot)
        self._release_holds(self._holds.observe(events, snapshot), snapshot, now)
        freed: dict[str, bool] = {}  # by node: whether nothing changed but its free capacity
        keys: dict[str, None] = {}
        has_quotas, has_reservations = bool(snapshot.rows("quota_specs")), self.waiting.has_reservations
        for event in events:
            if event.topic in _PLAIN_TOPICS and not (has_quotas or has_reservations):  # most events; `match` is slow
                if event.topic == "Allocation" and _has_ended(event.previous, event.payload):
                    freed[event.payload.node_id] = False
                continue
            match event.payload:
                case Evaluation() as evaluation:
                    if not (event.deleted or _is_only_touched(event, snapshot)):
                        self._take(evaluation, snapshot, now)
                    continue
                case Node() as node if node.is_ready and not event.deleted:
                    if _may_add_capacity(event):
                        freed[node.id] = False
                    if node.id in freed or node.modify_index == snapshot.index:
                        keys[NODES] = None
                case Allocation() as alloc if _has_ended(event.previous, alloc):
                    is_queued = (alloc.namespace, alloc.job_id) in self.waiting  # such a job may now fit elsewhere
                    freed[alloc.node_id] = freed.get(alloc.node_id, True) and not is_queued
                case Allocation() as alloc if has_reservations and event.previous is None:
                    self.waiting.quota_taken(alloc.namespace, snapshot)
                case CSIVolume() as volume if not event.deleted and _has_free_claims(event.previous, volume):
                    name = f"csi-volume:{volume.namespace}:{volume.id}"
                    self._wake(self.blocked.unblock_volume(name, index=snapshot.index, now=now), now)
                    keys |= {name: None, ANY_VOLUME: None}
                case QuotaSpec() | Namespace() if changes_entitlements(event):
                    self.waiting.capacity_changed(snapshot.index)
            if has_reservations and (node_id := _node_that_lost_capacity(event, snapshot)):
                self.waiting.node_lost_capacity(node_id)
            if has_quotas:
                keys |= dict.fromkeys(released_keys(event, snapshot))
        for node_id, is_vacancy in freed.items():
            self._node_has_capacity(node_id, snapshot, now, is_vacancy=is_vacancy)
        for key in keys:
            self._release_key(key, snapshot, now)
        self._advance(snapshot, now)

    def _take(self, evaluation: Evaluation, snapshot: Snapshot, now: int) -> None:
        """Enqueue, block or remove an evaluation according to its status (R-150)."""
        self._time_retry(evaluation)
        if evaluation.status == words.PENDING:
            self.broker.enqueue(evaluation, now=now)
        elif evaluation.status == words.BLOCKED:
            self._block(evaluation, snapshot, now)
        else:
            job = (evaluation.namespace, evaluation.job_id)
            is_placed = evaluation.status == words.COMPLETE and not evaluation.failed_tg_allocs
            if is_placed:
                self.blocked.untrack(*job)
            self.waiting.untrack(job, index=snapshot.index, eval_id="" if is_placed else evaluation.id)
            self.broker.drop_waiting(evaluation.id)
            self.broker.forget(evaluation.id)
            token = self._given_up.pop(evaluation.id, None)
            if token is not None and self.broker.outstanding(evaluation.id) == token:
                self.broker.ack(evaluation.id, token, now=now)

    def _time_retry(self, evaluation: Evaluation) -> None:
        self._protections.drop(evaluation.id)
        if evaluation.status == words.BLOCKED and evaluation.waiting is not None and evaluation.waiting.retry_at:
            self._protections.put(evaluation.id, evaluation.waiting.retry_at)

    def _retry_unprotected(self, snapshot: Snapshot, now: int) -> None:
        while (eval_id := self._protections.take(now)) is not None:
            if (evaluation := snapshot.eval(eval_id)) is not None:
                job = (evaluation.namespace, evaluation.job_id)
                self.waiting.retry(job)
                self._wake(self.blocked.unblock_job(job), now)

    def _block(self, evaluation: Evaluation, snapshot: Snapshot, now: int) -> None:
        job = queued_job(snapshot, evaluation)
        if job is None:
            self.waiting.untrack((evaluation.namespace, evaluation.job_id), index=snapshot.index)
            token = self.broker.outstanding(evaluation.id) or ""
            self._wake(self.blocked.block(evaluation, now=now, token=token), now)
        elif (duplicate := self.waiting.block(job, evaluation, snapshot, now=now)) is not None:
            self.blocked.add_duplicate(duplicate)

    def _advance(self, snapshot: Snapshot, now: int) -> None:
        """Move the next waiting jobs to the broker. An evaluation that is not acked yet becomes ready at the ack."""
        for evaluation in self.waiting.release(snapshot, now=now):
            self.broker.enqueue(evaluation, now=now, token=self.broker.outstanding(evaluation.id) or "")

    def _release_holds(self, ended: Iterable[GangHold], snapshot: Snapshot, now: int) -> None:
        for hold in ended:
            self.waiting.capacity_changed(snapshot.index)
            if (namespace := snapshot.namespace(hold.namespace)) is not None and namespace.quota:
                self._release_key(QUOTA_KEY + namespace.quota, snapshot, now)

    def _release_key(self, key: str, snapshot: Snapshot, now: int) -> None:
        self.waiting.key_changed(key, snapshot.index, now=now)
        if key.startswith(QUOTA_KEY):
            self._wake(self.blocked.unblock_key(key, index=snapshot.index), now)

    def _node_has_capacity(self, node_id: str, snapshot: Snapshot, now: int, *, is_vacancy: bool) -> None:
        node = snapshot.node(node_id)
        if node is None or not node.is_ready:
            return
        if is_vacancy:
            self.waiting.allocs_ended(node, snapshot, now=now)
        else:
            self.waiting.class_changed(node.computed_class, snapshot.index)
        self._wake(self.blocked.unblock_class(node.computed_class, index=snapshot.index, now=now), now)
        self._wake(self.blocked.unblock_node(node_id), now)

    def _all_nodes_have_capacity(self, snapshot: Snapshot, now: int) -> None:
        for computed_class in _last_changes(snapshot):
            self.waiting.class_changed(computed_class, snapshot.index)
            self._wake(self.blocked.unblock_class(computed_class, index=snapshot.index, now=now), now)
        self._wake(self.blocked.unblock_all_nodes(), now)

    def _wake(self, woken: Iterable[Woken], now: int) -> None:
        for item in woken:
            self.broker.enqueue(item.evaluation, now=now, token=item.token)

    def reblock(self, evaluation: Evaluation, token: str, *, now: int) -> None:
        """Check that a scheduler may block its evaluation again. `observe` blocks it when the update is applied.

        Raises: NotFound; Conflict if the scheduler does not hold the evaluation.
        """
        self.broker.reset_timer(evaluation.id, token, now=now)

    def bundle(self, snapshot: Snapshot, evaluation: Evaluation, token: str, *, takes_scope: bool = True) -> EvalBundle:
        """What a scheduler needs for an evaluation, with the reservations and holds that the job must respect."""
        scope = self._scopes.scope(snapshot, evaluation)
        may_omit = not evaluation.annotate_plan
        bundle = eval_bundle(
            snapshot,
            evaluation,
            token=token,
            may_omit=may_omit,
            scope=scope if takes_scope else None,
            delivered_at=self.broker.delivered_at(evaluation.id),
        )
        terms = self.waiting.terms(snapshot, evaluation)
        if self._holds:
            terms = replace(terms or bundle.terms, holds=self._holds.current(snapshot))
        return bundle if terms is None else replace(bundle, terms=terms)

    def blocked_evals(self) -> tuple[Evaluation, ...]:
        """All blocked evaluations that are not in the broker."""
        return (*self.blocked.tracked(), *self.waiting.tracked())

    # --- timers and cleanup ---------------------------------------------------------------------------------

    def next_wake(self) -> int | None:
        """When `tick` next has work; None if no timer is set."""
        retry = self._next_retry if len(self.blocked) or len(self.waiting) else None
        times = (
            self.broker.next_wake(),
            self.waiting.next_wake(),
            retry,
            self._clean_up_at(),
            self._protections.next_time(),
            self._holds.next_wake(),
        )
        return min((due for due in times if due is not None), default=None)

    @property
    def changes_with_time(self) -> bool:
        """Whether time alone may start a job: an evaluation is delayed, or a reservation or a protection may end."""
        return self.waiting.has_reservations or bool(self.broker.next_wake() or self._protections.next_time())

    def _clean_up_at(self) -> int | None:
        waiting = self.broker.has_cancelable or self.blocked.has_duplicates or self.broker.has_failed
        return self._next_clean_up if waiting else None

    def tick(self, snapshot: Snapshot, *, now: int) -> EvalUpdate | None:
        """Advance time. Returns the commands that cancel or fail evaluations that will not run."""
        self.broker.tick(now)
        if now >= self._next_retry:
            self._next_retry = now + RETRY_FAILED_INTERVAL
            self._wake(self.blocked.unblock_failed(), now)
            self.waiting.key_changed(RETRY, snapshot.index, now=now)
        self.waiting.tick(now, index=snapshot.index)
        self._release_holds(self._holds.expire(now), snapshot, now)
        self._retry_unprotected(snapshot, now)
        self._advance(snapshot, now)
        due = self._clean_up_at()
        if due is None or now < due:
            return None
        self._next_clean_up = now + CLEAN_UP_INTERVAL
        ended = (*self._cancel(now), *self._give_up(snapshot, now))
        return EvalUpdate(evals=ended) if ended else None

    def _cancel(self, now: int) -> Iterator[Evaluation]:
        for evaluation in self.broker.take_cancelable(MAX_CANCELED):
            yield _end(evaluation, words.CANCELED, "canceled after more recent eval was processed", now)
        for evaluation in self.blocked.take_duplicates():
            text = f'job "{evaluation.job_id}" already has a blocked evaluation'
            yield _end(evaluation, words.CANCELED, text, now)

    def _give_up(self, snapshot: Snapshot, now: int) -> Iterator[Evaluation]:
        """Fail an evaluation at the delivery limit, and create a delayed follow-up (R-709)."""
        for evaluation, token in self.broker.take_failed(MAX_CANCELED, now=now):
            if evaluation.type == CORE:
                self.broker.ack(evaluation.id, token, now=now)
                continue
            self._given_up[evaluation.id] = token
            text = f"evaluation reached delivery limit ({self._delivery_limit})"
            failed = _end(evaluation, words.FAILED, text, now)
            if snapshot.job(evaluation.namespace, evaluation.job_id) is None:
                yield failed
                continue
            follow_up = self._follow_up(evaluation, now)
            yield replace(failed, next_eval=follow_up.id)
            yield follow_up

    def _follow_up(self, evaluation: Evaluation, now: int) -> Evaluation:
        return Evaluation(
            id=self._ids(),
            namespace=evaluation.namespace,
            priority=evaluation.priority,
            type=evaluation.type,
            triggered_by=words.FAILED_FOLLOW_UP,
            job_id=evaluation.job_id,
            job_modify_index=evaluation.job_modify_index,
            status=words.PENDING,
            wait=FOLLOW_UP_MIN_WAIT + self._rng.randrange(FOLLOW_UP_SPREAD),
            previous_eval=evaluation.id,
            create_time=now,
            modify_time=now,
        )


def _end(evaluation: Evaluation, status: str, description: str, now: int) -> Evaluation:
    return replace(
        evaluation,
        status=status,
        status_description=description,
        queued_allocations=None,  # the job's summary has the counts of a newer evaluation
        modify_time=max(now, evaluation.create_time + 1),
    )


def _last_changes(snapshot: Snapshot) -> dict[str, int]:
    """The latest index at which a node of each class changed, had an allocation end, or got other preemption rules.

    The previous leader may have unblocked an evaluation that no scheduler has finished, which the state does not show.
    These indexes unblock it again, at the cost of an occasional needless evaluation.
    """
    changes: dict[str, int] = {}
    config = snapshot.scheduler_config()
    for node in snapshot.nodes():
        if node.is_ready:
            index = max(node.modify_index, node.last_alloc_update_index, config.modify_index if config else 0)
            changes[node.computed_class] = max(changes.get(node.computed_class, 0), index)
    return changes


def _is_only_touched(event: Event, snapshot: Snapshot) -> bool:
    """Whether a plan raised the index of a queued job's evaluation. The scheduler has yet to report the outcome."""
    is_blocked = event.type == PLANNED and event.payload.status == words.BLOCKED
    return is_blocked and queued_job(snapshot, event.payload) is not None


def _may_add_capacity(event: Event) -> bool:
    """Whether a node became ready, or a ready node registered again (R-719)."""
    return event.type == "NodeRegistration" or event.previous is None or not event.previous.is_ready


def _node_that_lost_capacity(event: Event, snapshot: Snapshot) -> str:
    """The ID of the node that the event made unavailable or gave a service or system allocation, if any."""
    match event.payload:
        case Node() as node if event.deleted or not node.is_ready:
            return node.id
        case Allocation() as alloc if not alloc.is_terminal and alloc.alloc_modify_index == snapshot.index:
            job = snapshot.job_of(alloc)
            return alloc.node_id if job is not None and job.type in (SERVICE, SYSTEM) else ""
    return ""


def _has_ended(before: Allocation | None, after: Allocation) -> bool:
    """Whether the node reported an allocation as terminal. A lost allocation frees no usable capacity."""
    ended = (alloc_words.COMPLETE, alloc_words.FAILED)
    return after.client_status in ended and before is not None and before.client_status not in ended


def _has_free_claims(before: object, volume: CSIVolume) -> bool:
    """Whether a CSI volume is new or has fewer claims than before."""
    if not isinstance(before, CSIVolume):
        return True
    return len(volume.read_allocs) + len(volume.write_allocs) < len(before.read_allocs) + len(before.write_allocs)
