"""One run: clients, the network between the regions, and the faults."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial
from heapq import heappop, heappush
from itertools import count
from random import Random
from typing import Any, Final, final

from orch.core.operations.multiregion import documents, overflow, rollouts
from orch.core.operations.multiregion.driver import Task
from orch.core.operations.multiregion.messages import Call, Conversation
from orch.model.encoding.codec import pack
from orch.model.errors import OrchError, Timeout
from orch.model.regions.multiregion import Message, Report, StopOptions
from orch.model.values import MILLISECOND, SECOND, Json
from orch.sim.checkers import Violation
from orch.sim.regions import jobs
from orch.sim.regions.checkers import Checkers
from orch.sim.regions.options import RegionsOptions
from orch.sim.regions.region import Region, Respond
from orch.sim.regions.tokens import Tokens
from orch.sim.story import Story

START: Final = 1_700_000_000 * SECOND
TICK: Final = 100 * MILLISECOND
SETTLE: Final = 600 * SECOND
"""How long after the last fault the regions must have converged."""
STRAGGLER: Final = 30 * SECOND


@final
class RegionsRun:
    """One simulation of several regions, with clients and faults.

    `run` returns how often each kind of event happened, or raises `Violation`.
    """

    def __init__(self, options: RegionsOptions, story: Story | None = None) -> None:
        self._options, self._story = options, story
        self._rng = Random(options.seed)
        self._now = 0
        self._events: list[tuple[int, int, Callable[[], None]]] = []
        self._order = count()
        self._cuts = Counter[tuple[str, str]]()
        self._counts = Counter[str]()
        self._clients = 0
        self._batch: list[tuple[str, Json]] = []
        self._regions: dict[str, Region] = {}
        self._checkers = Checkers(self._regions)
        for name in jobs.REGIONS:
            skew = self._rng.randint(-options.skew_seconds, options.skew_seconds) * SECOND
            self._regions[name] = Region(name, partial(self._clock, skew), self._checkers.after_write)
            self._mark(name, "up")

    def run(self) -> dict[str, int]:
        """Inject faults for `options.seconds`, then wait for convergence and for all delayed messages."""
        options, length = self._options, self._options.seconds * SECOND
        for number in range(options.requests):
            rng = Random(f"{options.seed} request {number}")
            self._after(rng.randrange(length), partial(self._request, rng, number))
        for number in sorted(set(range(options.faults)) - options.skipped):
            rng = Random(f"{options.seed} fault {number}")
            self._after(rng.randrange(length), partial(self._fault, rng))
        quiet = length + (STRAGGLER if options.stragglers else 0)
        while self._now < quiet or self._clients or self._checkers.unsettled():
            if self._now > length + SETTLE:
                raise Violation("convergence", self._checkers.unsettled() or "a client got no response")
            self._tick()
        self._checkers.at_end()
        Tokens(Random(f"{options.seed} tokens"), self._trace).run()
        return dict(sorted(self._counts.items()))

    def _tick(self) -> None:
        end = self._now + TICK
        while self._events and self._events[0][0] <= end:
            self._now, _, action = heappop(self._events)
            action()
        self._now = end
        for region in self._regions.values():
            region.commit()
            region.work()
            for task, conversation in region.driver.due(region.state, now=region.clock()):
                self._converse(region, conversation, partial(self._finished, region, task), region.term)

    def _finished(self, region: Region, task: Task, result: object) -> None:
        region.driver.finished(task, region.state, now=region.clock())

    def _clock(self, skew: int) -> int:
        return START + skew + self._now

    def _after(self, delay: int, action: Callable[[], None]) -> None:
        heappush(self._events, (self._now + delay, next(self._order), action))

    def _trace(self, kind: str, text: str) -> None:
        self._counts[kind] += 1
        if self._story is not None:
            self._story.trace(self._now / SECOND, f"{kind}: {text}")

    def _mark(self, region: str, state: str) -> None:
        if self._story is not None:
            self._story.mark(self._now / SECOND, region, state)

    # --- the network -----------------------------------------------------------------------------------------------

    def _converse(self, region: Region, talk: Conversation[Any], done: Callable[[Any], None], term: int = 0) -> None:
        """Run a conversation. A leader's conversation, which has a `term`, dies with the leader."""

        def resume(call: Call | None, result: Report | OrchError | None) -> None:
            if term not in (0, region.term):
                return
            if call is not None and term:
                region.driver.note_call(call.region, has_failed=isinstance(result, OrchError))
            try:
                call = next(talk) if result is None else _respond(talk, result)
            except StopIteration as end:
                done(end.value)
            except OrchError as error:
                done(error)
            else:
                self._call(region.name, call, partial(resume, call))

        resume(None, None)

    def _call(self, source: str, call: Call, respond: Respond) -> None:
        waiting = [respond]

        def once(result: Report | OrchError) -> None:
            if waiting:
                waiting.pop()(result)

        def reply(result: Report | OrchError) -> None:
            shown = f"{result.state} {result.description}" if isinstance(result, Report) else repr(result)
            what = f"{call.message.job_id} {call.message.goal} {call.message.stamp[0] % (1000 * SECOND)}"
            self._trace(call.operation, f"{source} -> {call.region} {what}: {shown}")
            self._send(call.region, source, partial(once, result))

        self._after(int(call.seconds * SECOND), partial(once, Timeout(f"no response from {call.region}")))
        self._send(source, call.region, partial(self._regions[call.region].receive, call, reply))

    def _send(self, source: str, target: str, deliver: Callable[[], None]) -> None:
        options, rng = self._options, self._rng
        is_faulty = source != target and self._now < options.seconds * SECOND
        if self._cuts[source, target] or (is_faulty and rng.random() < options.loss):
            self._trace("lost", f"{source} -> {target}")
            return
        for _ in range(2 if is_faulty and rng.random() < options.duplicates else 1):
            is_late = is_faulty and rng.random() < options.stragglers
            self._after(rng.randrange(STRAGGLER if is_late else 50 * MILLISECOND), deliver)

    def _fault(self, rng: Random) -> None:
        name, other = rng.sample(jobs.REGIONS, 2)
        if rng.random() < 0.5:
            self._trace("fault, leader change", name)
            self._regions[name].elect(rng.randint(0, 2))
            return
        others = [one for one in jobs.REGIONS if one != name]
        isolation = [link for one in others for link in ((name, one), (one, name))]
        links = Counter(rng.choice(([(name, other)], [(name, other), (other, name)], isolation)))
        self._trace("fault, partition", str(list(links)))
        self._mark(name, "cut off")
        self._cuts.update(links)
        self._after(rng.randrange(20 * SECOND), partial(self._heal, name, links))

    def _heal(self, name: str, links: Counter[tuple[str, str]]) -> None:
        self._cuts.subtract(links)
        self._trace("healed", str(list(links)))
        self._mark(name, "up")

    # --- clients ---------------------------------------------------------------------------------------------------

    def _request(self, rng: Random, number: int) -> None:
        home, choice = rng.choice(jobs.REGIONS), rng.random()
        if choice < 0.3:
            self._submit(home, jobs.service(rng, number))
            if rng.random() < 0.5:
                self._submit(rng.choice(jobs.REGIONS), jobs.service(rng, -number - 1))
        elif choice < 0.35:
            message = _message(home, rng.choice(jobs.SERVICES), regions=jobs.REGIONS, stop=StopOptions())
            self._client("global stop", message, rollouts.submit(message))
        elif choice < 0.8 or not self._batch:
            self._batch.append((home, jobs.batch(rng, number)))
            self._submit(*self._batch[-1])
        else:
            home, job = rng.choice(self._batch[-3:])
            if choice < 0.9:
                self._checkers.stopped.add(job["ID"])
                message = _message(home, job["ID"], stop=StopOptions())
                self._client("stop", message, _single(Call(home, overflow.STOP, message)))
                self._batch.remove((home, job))
            else:
                self._checkers.resubmitted.add(job["ID"])
                self._submit(home, job)

    def _submit(self, home: str, document: Json) -> None:
        job = documents.spanning(document)
        assert job is not None, "the simulated jobs are readable"
        regions = documents.rollout_regions(job)
        request = pack({"Job": job})
        message = _message(home, job["ID"], request=request, regions=regions or documents.overflow_regions(job))
        self._client("submission", message, (rollouts.submit if regions else overflow.submit)(message))

    def _client(self, kind: str, message: Message, talk: Conversation[Report]) -> None:
        def done(result: Report | OrchError) -> None:
            self._clients -= 1
            self._trace(f"{kind} {'acknowledged' if isinstance(result, Report) else 'failed'}", message.job_id)
            if isinstance(result, Report) and result.stamp[0]:
                known = self._checkers.acknowledged
                known[message.job_id] = max(known.get(message.job_id, result.stamp), result.stamp)

        self._clients += 1
        self._converse(self._regions[message.origin], talk, done)


def _respond(talk: Conversation[Any], result: Report | OrchError) -> Call:
    return talk.throw(result) if isinstance(result, OrchError) else talk.send(result)


def _single(call: Call) -> Conversation[Report]:
    return (yield call)


def _message(home: str, job_id: str, **fields: Any) -> Message:
    return Message(namespace="default", job_id=job_id, origin=home, **fields)
