"""A scheduler: receives the evaluations that the broker grants it through the leader, and submits plans.

The scheduler does not wait for a plan's result. It assumes that the plan is accepted and continues with the next
evaluation. Nearly all plans are fully accepted, which also completes their evaluations. After a rejection, the
evaluation is repeated step by step on the leader's latest state.

The scheduler has no durable state. If it dies, the leader notices (`scheduler_liveness.py`) and redelivers its
evaluations; a plan from an old delivery has a stale token and is rejected. Each dequeue request lists the deliveries in
progress, so that the leader can redeliver at once what was lost in transit.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from functools import partial
from itertools import chain, count
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from orch.actors.inflight_plans import NOTHING, InflightPlans
from orch.common.clock import SMALLEST_STEP, Clock
from orch.common.platform.memory_tuning import freeze_heap
from orch.common.protocols import to_any, to_scheduler, to_server
from orch.common.protocols.messages import (
    Dequeue,
    EndDelivery,
    LoadView,
    PlanResponse,
    Proposal,
    Refresh,
    SubmitPlans,
    UpdateEvals,
    ViewChanges,
    Work,
)
from orch.common.rpc.dispatch import Dispatcher
from orch.common.rpc.leader_route import LeaderRoute
from orch.common.rpc.server_pool import Servers
from orch.common.rpc.transport import NoActor
from orch.common.tasks import drop_tasks, end_tasks
from orch.core.scheduling.evaluate import Committed, CreateEvals, Evaluator, Finish
from orch.core.scheduling.ranking.select import Shard
from orch.core.scheduling.requests import Request
from orch.core.scheduling.timing import timed
from orch.core.scheduling.views.view import ClusterView, ViewDrift
from orch.model.allocs.blocks import from_blocks, to_blocks
from orch.model.encoding.codec import unpack
from orch.model.errors import NotHeld, OrchError, SystemFailure, UserError
from orch.model.jobs.job import BATCH, SERVICE, SYSBATCH, SYSTEM
from orch.model.scheduling.bundle import EvalBundle
from orch.model.scheduling.evaluation import Plan, PlanResult
from orch.server.leader.scheduler_liveness import HEARTBEAT_SECONDS

log: Final = logging.getLogger("orch.scheduler")

WAIT_MS: Final = 5_000
BATCH_SIZE: Final = 16
"""Evaluations per dequeue: enough to hide the round trip, few enough to share the work."""
MAX_OPEN: Final = 64
"""The most evaluations in progress at once."""
ALLOCS_PER_CALL: Final = 400
"""The number of allocations at which a batch of plans is submitted early."""
PARTS_AHEAD: Final = 3
"""Parts of a large view that are prefetched."""
PLAN_SECONDS: Final = 20.0
"""The timeout of a plan submission. The server may hang; the evaluation is then redelivered."""
AHEAD: Final = 1 << 62
"""The index of allocations that are not committed yet."""


class _Sent(NamedTuple):
    """A submitted proposal and its bundle."""

    bundle: EvalBundle
    proposal: Proposal


class _Begun(NamedTuple):
    """An evaluation in progress and its next request."""

    evaluator: Evaluator
    request: Request
    rejections: int
    """`InflightPlans.rejections` when the evaluation began."""


class Scheduler:
    """Processes evaluations on its own view of the cluster."""

    def __init__(self, name: str, servers: Servers, *, shard: Shard | None = None, clock: Clock | None = None) -> None:
        self._name = name
        self._servers = LeaderRoute(servers)
        self._shard = shard
        self._clock = clock or Clock()
        self._view = ClusterView()
        self._has_frozen_view = False
        self._expected = InflightPlans()
        self._seeds = count()
        self._done = self._rejected = 0
        self.open: set[str] = set()
        """Tokens of the evaluations in progress."""
        self._has_capacity = asyncio.Event()
        self._life = f"{name}/{self._clock.now()}"
        self._is_over = asyncio.Event()
        self._under_way: set[asyncio.Task[None]] = set()
        self._tasks: tuple[asyncio.Task[None], ...] = ()
        liveness = to_scheduler.LIVENESS.bind(lambda call: self._lives_on(call.run))
        self._dispatcher = Dispatcher("scheduler", [liveness, to_any.PING.bind(self._status)])

    def start(self) -> None:
        """Start dequeuing evaluations."""
        self._tasks = (asyncio.create_task(self._run()), asyncio.create_task(self._servers.watch()))

    async def close(self) -> None:
        """Stop; the leader redelivers the evaluations in progress."""
        self._is_over.set()
        await end_tasks((*self._tasks, *self._under_way))

    async def handle(self, method: str, payload: bytes) -> bytes:
        """Serve a message of `common/protocols/to_scheduler.py`."""
        return await self._dispatcher.handle(method, payload)

    def _status(self, _: None) -> to_any.Status:
        return {
            "name": self._name,
            "pid": os.getpid(),
            "view_index": self._view.index,
            "evaluations": self._done,
            "refused_plans": self._rejected,
        }

    async def _lives_on(self, run: str) -> bool:
        """Whether `run` is the current run and is still alive after the liveness interval."""
        if run != self._life:
            return False
        with suppress(TimeoutError):
            await asyncio.wait_for(self._is_over.wait(), HEARTBEAT_SECONDS)
        return not self._is_over.is_set()

    async def _run(self) -> None:
        while True:
            try:
                while len(self.open) >= MAX_OPEN:
                    self._has_capacity.clear()
                    await self._has_capacity.wait()
                work = await self._dequeue()
                if work.changes is None or not self._view.index:
                    await self._load_view()
                await self._execute(work.bundles)
            except SystemFailure, NotHeld, NoActor:
                await asyncio.sleep(0.2)  # there is no leader, the leader changed, or a server was removed
            except Exception:
                log.exception("a scheduler failed; restarting it with an empty view")
                self._view = ClusterView()
                await asyncio.sleep(1.0)

    # --- the view -------------------------------------------------------------------------------------------------

    async def _dequeue(self) -> Work:
        request = Dequeue(
            scheduler=self._name,
            types=(SERVICE, BATCH, SYSTEM, SYSBATCH),
            view_index=self._view.index,
            limit=BATCH_SIZE,
            wait_ms=WAIT_MS,
            run=self._life,
            open=tuple(self.open),
            takes_scope=True,
        )
        return self._learn(await self._servers.call(to_server.DEQUEUE, request, timeout=WAIT_MS / 1000 + 5))

    def _learn(self, work: Work) -> Work:
        if work.time and abs(skew := work.time - self._clock.now()) >= SMALLEST_STEP:
            self._clock.step(skew)
        try:
            _catch_up(work, into=self._view)
        except ViewDrift as error:
            log.warning("%s", error)
            self._view = ClusterView()
            raise
        return work

    async def _load_view(self) -> None:
        """Load the whole view in parts, prefetching the next parts while one part is applied.

        Raises: NotHeld when the leader changed meanwhile.
        """
        view, numbers = ClusterView(), count()
        _catch_up(await self._ask_part(next(numbers)), into=view)
        coming = deque(self._ask_part(next(numbers)) for _ in range(PARTS_AHEAD))
        try:
            while not view.index:
                part = await coming.popleft()
                coming.append(self._ask_part(next(numbers)))
                await asyncio.sleep(0)  # send the request before this part is applied
                _catch_up(part, into=view)
        finally:
            drop_tasks(coming)
        self._view = view
        freeze_heap(thaws=self._has_frozen_view)  # the view lives long, and the previous view has reference cycles
        self._has_frozen_view = True

    def _ask_part(self, number: int) -> asyncio.Task[Work]:
        request = LoadView(run=self._life, number=number)
        return asyncio.create_task(self._servers.call(to_server.LOAD_VIEW, request, timeout=PLAN_SECONDS))

    # --- evaluations ----------------------------------------------------------------------------------------------

    async def _execute(self, bundles: tuple[EvalBundle, ...]) -> None:
        """Start every evaluation; plans are submitted in batches."""
        ready: list[_Sent] = []
        size = 0
        for bundle in bundles:
            self._expected.give_up(bundle.eval.id)
            try:
                proposal = self._propose(bundle)
            except Exception:
                log.exception("evaluation %s of job %s failed", bundle.eval.id, bundle.eval.job_id)
                self._start(self._give_back(bundle), bundle)
                continue
            if isinstance(proposal, _Begun):
                self._start(self._step_by_step(bundle, proposal), bundle)
                continue
            ready.append(_Sent(bundle, proposal))
            size += sum(map(len, proposal.plan.node_allocation.values()))
            if size >= ALLOCS_PER_CALL:
                self._start(self._submit(tuple(ready)), *(item.bundle for item in ready))
                ready, size = [], 0
                await asyncio.sleep(0)  # send the plans before the next evaluation starts
        if ready:
            self._start(self._submit(tuple(ready)), *(item.bundle for item in ready))
            await asyncio.sleep(0)  # and before the next dequeue

    def _start(self, work: Coroutine[Any, Any, None], *bundles: EvalBundle) -> None:
        tokens = {bundle.token for bundle in bundles}
        self.open |= tokens

        def end(task: asyncio.Task[None]) -> None:
            self._under_way.discard(task)
            self.open -= tokens
            self._done += len(tokens)
            self._has_capacity.set()

        task = asyncio.create_task(work)
        self._under_way.add(task)
        task.add_done_callback(end)

    def _propose(self, bundle: EvalBundle) -> Proposal | _Begun:
        """Process an evaluation on the assumption that its plan is accepted, if the plan only adds allocations."""
        evaluator, plan, _ = begun = self._begin(bundle, bundle.token)
        if not (isinstance(plan, Plan) and plan.only_adds) or evaluator.has_several_plans:
            return begun
        expected = PlanResult(
            node_update=plan.node_update,
            node_allocation=plan.node_allocation,
            deployment=plan.deployment,
            deployment_updates=plan.deployment_updates,
            alloc_index=AHEAD,
        )
        end = _measured(partial(evaluator.resume, Committed(result=expected)))
        assert isinstance(end, Finish), "an evaluation ends when its plan is accepted"
        if end.reblock:  # blocking again needs a call to the leader
            self._view.take_back(chain.from_iterable(plan.node_allocation.values()))
            return self._begin_again(bundle)
        self._expected.count(plan, self._view)
        return Proposal(plan=plan, finish=end.eval)

    def _begin(self, bundle: EvalBundle, seed: str) -> _Begun:
        evaluator = Evaluator(bundle, self._view, now=self._clock.now(), seed=seed, shard=self._shard)
        return _Begun(evaluator, _measured(evaluator.begin), self._expected.rejections)

    def _begin_again(self, bundle: EvalBundle) -> _Begun:
        return self._begin(bundle, f"{bundle.token}/{next(self._seeds)}")

    async def _submit(self, sent: tuple[_Sent, ...]) -> None:
        """Submit plans; an evaluation whose plan is not fully accepted continues step by step."""
        try:
            responses = await self._ask_leader(tuple(item.proposal for item in sent))
            for item, response in zip(sent, responses, strict=True):
                self._expected.end(item.proposal.plan, None if response.is_whole else response.result or NOTHING)
        except OrchError as error:
            log.warning("%d plans got no response; their evaluations will be redelivered: %s", len(sent), error)
            return
        finally:
            for item in sent:
                self._expected.end(item.proposal.plan, NOTHING)  # if there was no response
        rejected = [
            (item.bundle, response) for item, response in zip(sent, responses, strict=True) if not response.is_whole
        ]
        for bundle, response in rejected:
            if response.is_held:
                await self._again(bundle, response)

    async def _ask_leader(self, proposals: Iterable[Proposal]) -> tuple[PlanResponse, ...]:
        """Submit plans, with their allocations as columns."""
        request = SubmitPlans(proposals=tuple(map(_in_columns, proposals)))
        responses = await self._servers.call(to_server.SUBMIT_PLANS, request, timeout=PLAN_SECONDS)
        self._rejected += sum(bool(one.refusal or (one.result and one.result.refresh_index)) for one in responses)
        return responses

    async def _again(self, bundle: EvalBundle, response: PlanResponse) -> None:
        """Retry an evaluation on the leader's latest state."""
        index = response.result.refresh_index if response.result is not None else 0
        try:
            bundle = await self._refresh(bundle, index)
        except OrchError as error:
            log.warning("evaluation %s will be redelivered: %s", bundle.eval.id, error)
            return
        await self._step_by_step(bundle, self._begin_again(bundle))

    async def _refresh(self, bundle: EvalBundle, index: int) -> EvalBundle:
        request = Refresh(
            eval_id=bundle.eval.id,
            token=bundle.token,
            index=index,
            view_index=self._view.index,
        )
        work = self._learn(await self._servers.call(to_server.REFRESH, request))
        if not self._view.index:
            raise ViewDrift("the view of the cluster was discarded and must be reloaded")
        return work.bundles[0]

    # --- step by step ---------------------------------------------------------------------------------------------

    async def _step_by_step(self, bundle: EvalBundle, begun: _Begun) -> None:
        """Finish an evaluation one request at a time, and nack the evaluation on any error."""
        try:
            await self._resume(bundle, begun)
        except (NotHeld, SystemFailure) as error:
            log.info("evaluation %s was redelivered to another scheduler: %s", bundle.eval.id, error)
        except OrchError as error:
            log.warning("evaluation %s is nacked: %s", bundle.eval.id, error)
            await self._give_back(bundle)
        except Exception:
            log.exception("evaluation %s of job %s failed", bundle.eval.id, bundle.eval.job_id)
            await self._give_back(bundle)

    async def _give_back(self, bundle: EvalBundle) -> None:
        try:
            await self._servers.call(
                to_server.END_DELIVERY, EndDelivery(eval_id=bundle.eval.id, token=bundle.token, ok=False)
            )
        except OrchError as error:
            log.info("evaluation %s will be redelivered: %s", bundle.eval.id, error)

    async def _resume(self, bundle: EvalBundle, begun: _Begun) -> None:
        """Execute the evaluator's requests in order.

        A placement failure or a preemption must not rest on in-flight plans, which may yet be rejected.
        """
        if begun.evaluator.short_of_room and begun.rejections != self._expected.rejections:
            bundle = await self._refresh(bundle, 0)  # a plan was rejected before this coroutine started
            begun = self._begin_again(bundle)
        evaluator, request, _ = begun
        update = partial(UpdateEvals, eval_id=bundle.eval.id, token=bundle.token)
        certain = 0
        while True:
            if evaluator.short_of_room > certain:
                certain = evaluator.short_of_room
                if not await self._expected.is_certain():
                    bundle = await self._refresh(bundle, 0)
                    evaluator, request, _ = self._begin_again(bundle)
                    certain = 0
                    continue
            match request:
                case Plan():
                    response = await self._commit(bundle, request)
                    request = _measured(partial(evaluator.resume, response))
                case CreateEvals(evals=evals):
                    await self._write(update(evals=evals))
                    request = _measured(evaluator.resume)
                case finish:
                    await self._write(update(evals=(finish.eval,), reblock=finish.reblock, is_last=True))
                    return

    async def _write(self, update: UpdateEvals) -> None:
        await self._servers.call(to_server.UPDATE_EVALS, update)

    async def _commit(self, bundle: EvalBundle, plan: Plan) -> Committed:
        """Submit a plan; after a partial rejection, catch up with the leader's state."""
        (response,) = await self._ask_leader((Proposal(plan=plan),))
        if not response.is_held:
            raise NotHeld(response.refusal)
        if response.refusal:
            raise UserError(response.refusal)
        if response.is_whole:
            return Committed(
                result=PlanResult(
                    node_update=plan.node_update,
                    node_allocation=plan.node_allocation,
                    deployment=plan.deployment,
                    deployment_updates=plan.deployment_updates,
                    alloc_index=response.alloc_index,
                )
            )
        assert response.result is not None, "a partial rejection comes with the accepted part"
        if not response.result.refresh_index:
            return Committed(result=response.result)
        return Committed(result=response.result, bundle=await self._refresh(bundle, response.result.refresh_index))


def _catch_up(work: Work, *, into: ClusterView) -> None:
    """Apply the changes of a response, except those that a later response has already brought."""
    for encoded in work.changes or ():
        changes = unpack(encoded, ViewChanges)
        if changes.delta.index >= into.index:
            into.apply(replace(changes.delta, allocs=tuple(from_blocks(changes.allocs))))


def _in_columns(proposal: Proposal) -> Proposal:
    plan = proposal.plan
    placed = to_blocks(chain.from_iterable(plan.node_allocation.values()))
    return replace(proposal, plan=replace(plan, node_allocation={}), placed=placed)


def _measured(step: Callable[[], Request]) -> Request:
    """The evaluator's next request, with the time that the step took."""
    started = time.perf_counter_ns()
    request = step()
    return timed(request, time.perf_counter_ns() - started)
