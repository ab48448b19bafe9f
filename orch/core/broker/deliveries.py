"""The evaluations that schedulers hold: their tokens and nack timers, and the ways in which a delivery ends."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, Generic, NamedTuple

from orch.core.broker.stats import Delivery
from orch.core.broker.ticket import E
from orch.model.errors import Conflict, NotFound
from orch.model.values import SECOND

FAILED_QUEUE: Final = "_failed"


@dataclass(frozen=True, slots=True)
class DeliveryPolicy:
    """The nack timeout, the delivery limit and the redelivery backoff (R-706, R-707)."""

    nack_timeout: int = 60 * SECOND
    delivery_limit: int = 3
    first_delay: int = 1 * SECOND
    later_delay: int = 20 * SECOND

    def delay_after(self, deliveries: int) -> int:
        """The backoff before the next delivery: short the first time, then growing."""
        return self.first_delay if deliveries <= 1 else (deliveries - 1) * self.later_delay


class Redelivery(NamedTuple):
    """How a nacked evaluation is delivered again."""

    at_once: bool = False
    """There is no backoff."""
    is_suspect: bool = False
    """The evaluation may have crashed its scheduler, so it is next delivered alone."""
    is_counted: bool = True
    """The delivery that ended counts towards the delivery limit."""


class Deliveries(ABC, Generic[E]):
    """What `EvalBroker` and the leader's `BrokerProxy` share, and the interface through which the leader uses them."""

    def __init__(self, policy: DeliveryPolicy | None) -> None:
        self._policy = policy or DeliveryPolicy()
        self._enabled = True
        self.on_timing: Callable[[str, E, int], None] = lambda name, evaluation, duration: None
        """Receives `wait_time` at a dequeue, and `process_time` and `response_time` at an ack, in nanoseconds."""
        self._flush()

    def _flush(self) -> None:
        self._out: dict[str, Delivery[E]] = {}
        # Nack deadlines. The timeout is constant, so insertion order is deadline order.
        self._deadlines: dict[str, int] = {}
        self._requeue: dict[str, E] = {}
        self._cancelable: list[E] = []
        self._superseded: set[str] = set()  # cancelable evaluations, until the cancellation is applied

    # --- enqueuing ------------------------------------------------------------------------------------------

    @property
    def is_enabled(self) -> bool:
        """Whether the broker enqueues and dequeues evaluations."""
        return self._enabled

    def set_enabled(self, enabled: bool) -> None:
        """Pause or resume. Pausing flushes the broker; `LeaderQueues.restore` refills it from the state store."""
        self._enabled = enabled
        if not enabled:
            self._flush()

    def enqueue(self, evaluation: E, *, now: int, token: str = "") -> None:
        """Add an evaluation, unless it is already tracked.

        With `token`, a scheduler re-enqueues an evaluation that it still holds; it becomes ready after the ack.
        """
        if not self._enabled or evaluation.id in self._superseded:
            return
        held = self._out.get(evaluation.id)
        if held is None:
            self._add(evaluation, now)
        elif token and held.token == token:
            self._requeue[token] = evaluation

    @abstractmethod
    def _add(self, evaluation: E, now: int) -> None:
        """Queue an evaluation that no scheduler holds, unless it is queued already."""

    @abstractmethod
    def drop_waiting(self, eval_id: str) -> object:
        """Drop a delayed evaluation whose cause no longer exists (R-710)."""

    # --- deliveries -----------------------------------------------------------------------------------------

    def _open(self, delivery: Delivery[E]) -> None:
        evaluation = delivery.evaluation
        self._out[evaluation.id] = delivery
        self._deadlines[evaluation.id] = delivery.dequeued_at + self._policy.nack_timeout
        self.on_timing("wait_time", evaluation, delivery.dequeued_at - delivery.ready_at)

    def outstanding(self, eval_id: str) -> str | None:
        """The token of the current delivery, if the evaluation is dequeued and unacknowledged."""
        delivery = self._out.get(eval_id)
        return None if delivery is None else delivery.token

    def delivered_at(self, eval_id: str) -> int:
        """When the evaluation's current delivery began; 0 if no scheduler holds the evaluation."""
        delivery = self._out.get(eval_id)
        return 0 if delivery is None else delivery.dequeued_at

    def unacked(self) -> tuple[Delivery[E], ...]:
        """All current deliveries."""
        return tuple(self._out.values())

    def is_holder(self, scheduler: str) -> bool:
        """Whether the scheduler with this name holds any evaluation."""
        return any(delivery.holder == scheduler for delivery in self._out.values())

    def ack(self, eval_id: str, token: str, *, now: int) -> None:
        """Acknowledge an evaluation, which releases the job's next evaluation (R-706).

        Raises: NotFound; Conflict if the token is stale or the nack timer is paused.
        """
        requeued = self._requeue.pop(token, None)
        delivery = self._current(eval_id, token)
        if eval_id not in self._deadlines:
            raise Conflict("the ack came after the delivery timed out")
        del self._out[eval_id], self._deadlines[eval_id]
        self.on_timing("process_time", delivery.evaluation, now - delivery.dequeued_at)
        self.on_timing("response_time", delivery.evaluation, now - delivery.ready_at)
        self._acked(delivery, now)
        if requeued is not None:
            self.enqueue(requeued, now=now)

    @abstractmethod
    def _acked(self, delivery: Delivery[E], now: int) -> None:
        """Finish an evaluation whose delivery has ended."""

    def nack(self, eval_id: str, token: str, *, now: int, at_once: bool = False) -> None:
        """Redeliver an evaluation after a backoff, or fail it at the delivery limit (R-707).

        Raises: NotFound; Conflict if the token is stale.
        """
        self.redeliver(eval_id, token, Redelivery(at_once=at_once), now=now)

    def redeliver(self, eval_id: str, token: str, how: Redelivery, *, now: int) -> None:
        """End a delivery without an ack. Raises: NotFound; Conflict if the token is stale."""
        self._requeue.pop(token, None)
        delivery = self._current(eval_id, token)
        del self._out[eval_id]
        self._deadlines.pop(eval_id, None)
        self._nacked(delivery, how, now)

    @abstractmethod
    def _nacked(self, delivery: Delivery[E], how: Redelivery, now: int) -> None:
        """Queue an evaluation again whose delivery has ended."""

    def take_back(self, holder: str, *, now: int) -> int:
        """Requeue a dead scheduler's evaluations immediately, subject to the delivery limit. Returns how many.

        If the scheduler held several, the delivery is not counted: at most one is to blame, and each is next delivered
        alone. An evaluation whose plan is in the plan queue is left until the plan is decided (`is_holder`).
        """
        lost, held = self._unplanned(holder), sum(one.holder == holder for one in self._out.values())
        how = Redelivery(at_once=True, is_suspect=True, is_counted=held == 1)
        for delivery in lost:
            self.redeliver(delivery.evaluation.id, delivery.token, how, now=now)
        return len(lost)

    def give_again(self, holder: str, known: Iterable[str], *, now: int) -> int:
        """Requeue a live scheduler's deliveries whose tokens are not in `known`. Returns how many were lost.

        Lost deliveries are not counted. They wait briefly, because after a leader pause more dequeue requests may be
        queued whose responses will also be lost.
        """
        known = frozenset(known)
        lost = [delivery for delivery in self._unplanned(holder) if delivery.token not in known]
        for delivery in lost:
            self.redeliver(delivery.evaluation.id, delivery.token, Redelivery(is_counted=False), now=now)
        return len(lost)

    def _unplanned(self, holder: str) -> list[Delivery[E]]:
        """A scheduler's evaluations, except those whose plans are in the plan queue."""
        return [one for one in self._out.values() if one.holder == holder and one.evaluation.id in self._deadlines]

    def _current(self, eval_id: str, token: str) -> Delivery[E]:
        delivery = self._out.get(eval_id)
        if delivery is None:
            raise NotFound("the evaluation is not delivered to any scheduler")
        if delivery.token != token:
            raise Conflict("the token is not that of the evaluation's current delivery")
        return delivery

    # --- nack timers ----------------------------------------------------------------------------------------

    def reset_timer(self, eval_id: str, token: str, *, now: int) -> None:
        """Restart the nack timer.

        Raises: NotFound; Conflict if the token is stale or the timer is paused.
        """
        self.pause_timer(eval_id, token)
        self._deadlines[eval_id] = now + self._policy.nack_timeout

    def pause_timer(self, eval_id: str, token: str) -> None:
        """Pause the nack timer while the scheduler's plan is queued.

        Raises: NotFound; Conflict if the token is stale or the timer is already paused.
        """
        self._check_timed(eval_id, token)
        if self._deadlines.pop(eval_id, None) is None:
            raise Conflict("the evaluation's delivery has timed out")

    def resume_timer(self, eval_id: str, token: str, *, now: int) -> None:
        """Restart the nack timer after the plan result.

        Raises: NotFound; Conflict if the token is stale.
        """
        self._check_timed(eval_id, token)
        self._deadlines.pop(eval_id, None)
        self._deadlines[eval_id] = now + self._policy.nack_timeout

    def _check_timed(self, eval_id: str, token: str) -> None:
        delivery = self._out.get(eval_id)
        if delivery is None:
            raise NotFound("the evaluation is not delivered to any scheduler")
        if delivery.token != token:
            raise Conflict("the token is not that of the evaluation's current delivery")

    def tick(self, now: int) -> None:
        """Run the timers that are due, in order."""
        while (due := self.next_wake()) is not None and due <= now:
            self._fire(due)

    def _fire(self, due: int) -> None:
        """Nack the delivery that has timed out first."""
        expired = self._out[next(iter(self._deadlines))]
        self.redeliver(expired.evaluation.id, expired.token, Redelivery(is_suspect=True), now=due)

    def next_wake(self) -> int | None:
        """When `tick` next has work; None if no timer is set."""
        return next(iter(self._deadlines.values()), None)

    # --- evaluations that will not run ----------------------------------------------------------------------

    @property
    def has_cancelable(self) -> bool:
        """Whether `take_cancelable` would return something."""
        return bool(self._cancelable)

    def take_cancelable(self, limit: int) -> tuple[E, ...]:
        """Up to `limit` superseded evaluations, which the caller must cancel in the state."""
        taken, self._cancelable = self._cancelable[:limit], self._cancelable[limit:]
        return tuple(taken)

    def forget(self, eval_id: str) -> None:
        """Stop tracking a superseded evaluation once its cancellation is applied."""
        self._superseded.discard(eval_id)

    @property
    @abstractmethod
    def has_failed(self) -> bool:
        """Whether `take_failed` would return something."""

    @abstractmethod
    def take_failed(self, limit: int, *, now: int) -> list[tuple[E, str]]:
        """Dequeue up to `limit` evaluations that reached the delivery limit, with their tokens."""
