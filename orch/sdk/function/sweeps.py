"""Following and steering the calls of a function run; `JobHandle` offers these as methods."""

from __future__ import annotations

import functools
import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol

from orch.model import responses
from orch.model.errors import BadRequest, SystemFailure, Timeout
from orch.model.jobs.state import State
from orch.model.runs.calls import Outcome, OutcomePage
from orch.model.runs.run_json import calls_of, in_next_round, run_of
from orch.sdk.array.item_results import Item
from orch.sdk.function.following import Followed, JobEnd, follow
from orch.sdk.function.results import OutcomeReader, RemoteError
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.settings.array_items import check_max_parallel
from orch.sdk.progress_bar import ProgressBar

BAR_SECONDS: Final = 0.1


class Watched(Followed, Protocol):
    """What a sweep needs of its `JobHandle`."""

    def _get(self) -> responses.Job: ...
    def _arrive(self, goal: str, timeout: float) -> float: ...
    def _state(self) -> tuple[responses.JobState, int]: ...


class CallCounts(NamedTuple):
    """How far a function run is. `running` counts the calls that workers have claimed."""

    total: int
    succeeded: int
    failed: int
    running: int
    waiting: int


def gang_outcome(outcomes: Sequence[Outcome], state: responses.JobState) -> Outcome | None:
    """The outcome of a gang that has ended: the last attempt's first error, else its result."""
    last = [one for one in outcomes if one.attempt == outcomes[-1].attempt]
    has_failed = state["State"] != State.SUCCEEDED
    if last and not has_failed and not last[-1].is_error:  # also after a round that failed
        return last[-1]
    return next((one for one in last if one.is_error), last[-1] if last and not has_failed else None)


class Sweep:
    """One wait for the calls of a run. It continues through an outage, and raises Timeout at its deadline."""

    def __init__(self, handle: Watched, timeout: float | None) -> None:
        self._handle, self._timeout = handle, math.inf if timeout is None else timeout
        self._begun = handle._arrive("complete", self._timeout)
        self.job = self._patiently(handle._get)
        calls = calls_of(self.job)
        if calls is None:
            raise BadRequest(
                f"job {handle.id!r} does not run an @orch.function, so it has no result; use wait() and logs()"
            )
        self.total = calls
        self._reader = OutcomeReader(handle.client, self.job["Namespace"], handle.id, self._begun + self._timeout)
        if "KeptWorker" in run_of(self.job):  # the calls that the job has now
            self.total = self._patiently(self._reader.counts).total
        self._first = 0
        """The job's number for the call at position 0."""
        self._seen: set[int] = set()
        self._provisional: list[Outcome] = []
        self._has_read = False

    def _patiently[T](self, request: Callable[[], T]) -> T:
        try:
            return patiently(request, self._begun + self._timeout)
        except SystemFailure as error:
            raise Timeout(f"job {self._handle.id!r} could not be read within {self._timeout:g} s: {error}") from error

    def page(self, seconds: float = 0) -> OutcomePage:
        """The next outcomes. The first page comes at once, because nothing ends the wait of a run without a log."""
        wait = seconds if self._has_read else 0
        self._has_read = True
        return self._patiently(functools.partial(self._reader.read_page, wait))

    def _follow(self) -> Iterator[OutcomePage | JobEnd]:
        return follow(self._handle, self.page, self._timeout, self._begun)

    def _new(self, page: OutcomePage) -> Iterator[Outcome]:
        for outcome in page.outcomes:
            if outcome.attempt:
                self._provisional.append(outcome)
            elif outcome.call not in self._seen and outcome.call < self._first + self.total:
                self._seen.add(outcome.call)
                yield outcome

    def _outcomes(self) -> Iterator[Outcome | RemoteError]:
        """Each call's outcome as it arrives; at the end of the job, an error for each call without one."""
        for news in self._follow():
            if isinstance(news, JobEnd):
                yield from self._at_end(news)
                return
            yield from self._new(news)
            if len(self._seen) == self.total:
                return

    def _at_end(self, end: JobEnd) -> Iterator[Outcome | RemoteError]:
        if (outcome := gang_outcome(self._provisional, end.state)) is not None:
            yield outcome
            return
        explain = end.explanation()
        for call in range(self._first, self._first + self.total):
            if call not in self._seen:
                yield RemoteError(explain(call), "", call)

    def completed(self, *, return_errors: bool) -> Iterator[tuple[int, Any]]:
        """Each call's position and value, as the calls finish."""
        for outcome in self._outcomes():
            yield outcome.call - self._first, self._value(outcome, return_errors=return_errors)

    def _value(self, outcome: Outcome | RemoteError, *, return_errors: bool) -> Any:
        if isinstance(outcome, Outcome) and not outcome.is_error:
            return self._patiently(functools.partial(self._reader.value, outcome))
        if isinstance(outcome, Outcome):
            outcome = self._patiently(functools.partial(self._reader.error, outcome))
        if not return_errors:
            raise outcome
        return outcome

    def items(self) -> Iterator[Item | RemoteError]:
        """Each item of an array as it finishes; at the end of the job, an error for each item that has not."""
        for outcome in self._outcomes():
            yield self._reader.contents.item(outcome) if isinstance(outcome, Outcome) else outcome

    def values(self, *, return_errors: bool, show_bar: Callable[[str], None] | None = None) -> list[Any]:
        """The values in order. `show_bar` gets each state of a progress bar."""
        values: list[Any] = [None] * self.total
        bar = ProgressBar(self._handle.id, self.total, "call")
        if show_bar and self.total:
            show_bar(bar.drawn(0))
        shown = time.monotonic()
        for done, (call, value) in enumerate(self.completed(return_errors=return_errors), 1):
            values[call] = value
            if show_bar and (done == self.total or time.monotonic() - shown > BAR_SECONDS):
                show_bar(bar.drawn(done))
                shown = time.monotonic()
        return values

    def in_order(self) -> Iterator[Any]:
        """Each value once the calls before it have finished. A call's error is raised at the call's position."""
        early: dict[int, Outcome | RemoteError] = {}
        position = self._first
        for outcome in self._outcomes():
            early[outcome.call] = outcome
            while position in early:
                yield self._value(early.pop(position), return_errors=False)
                position += 1

    def counts(self) -> CallCounts:
        """The present counts."""
        page = self._patiently(self._reader.counts)
        succeeded, failed, running = page.succeeded, page.failed, page.claimed
        if not page.is_logged or self._is_gang:
            state = self._patiently(self._handle._state)[0]
            outcomes = list(self._new(self.page()))
            while self._reader.page.has_more:
                outcomes += self._new(self.page())
            if state["IsFinished"] and (outcome := gang_outcome(self._provisional, state)) is not None:
                outcomes.append(outcome)
            failed = sum(one.is_error for one in outcomes)
            succeeded = len(outcomes) - failed
            running = int(self._is_gang and not outcomes and self.job["Status"] == "running")
        return CallCounts(self.total, succeeded, failed, running, self.total - succeeded - failed - running)

    @property
    def _is_gang(self) -> bool:
        return bool((self.job.get("Orch") or {}).get("Gang"))

    def _check_has_log(self, action: str) -> None:
        if not self._patiently(self._reader.counts).is_logged and self._patiently(self._reader.own_blobs):
            raise BadRequest(f"job {self._handle.id!r} was submitted by an earlier release, and cannot {action}")

    def workers_for(self, max_parallel: int) -> int:
        """The count of the job's group. Raises: BadRequest."""
        check_max_parallel(max_parallel)
        if self._is_gang:
            raise BadRequest(f"job {self._handle.id!r} is one call on several nodes, so it has no max_parallel")
        self._check_has_log("change its number of workers")
        return min(max_parallel, self.total)

    def next_round(self, memory_mb: int | None) -> dict[str, object] | None:
        """Once the job has ended: its version that makes the calls without a result; None if there are none."""
        missing = sum(not isinstance(one, Outcome) or one.is_error for one in self._outcomes())
        if missing and len(self._seen) == self.total and "KeptWorker" in run_of(self.job):
            raise BadRequest(
                f"job {self._handle.id!r} has keep_warm, which deletes the arguments of a finished call: "
                "submit the failed calls again"
            )
        if not missing:
            return None
        self._check_has_log("retry its calls")
        next(state for state in self._handle._watch("complete", self._timeout, self._begun) if state["IsFinished"])
        job = self._patiently(self._handle._get)
        groups = [
            {
                **group,
                "Count": group["Count"] if self._is_gang else min(group["Count"] or 1, missing),
                "Tasks": [task if memory_mb is None else _with_memory(task, memory_mb) for task in group["Tasks"]],
            }
            for group in job["TaskGroups"]
        ]
        return {
            **job,
            "Stop": False,
            "Orch": {**(job.get("Orch") or {}), "Run": in_next_round(job)},
            "TaskGroups": groups,
        }


def _with_memory(task: Mapping[str, Any], memory_mb: int) -> dict[str, object]:
    resources = {**task["Resources"], "MemoryMB": memory_mb}
    if 0 < (resources.get("MemoryMaxMB") or 0) < memory_mb:
        resources["MemoryMaxMB"] = memory_mb
    return {**task, "Resources": resources}


def memory_in_mib(memory: int | str | None) -> int | None:
    """Raises: TypeError."""
    from orch.model.spec.python.builders import to_mib

    size = to_mib("memory", memory)
    if size is not None and (type(size) is not int or size < 1):
        raise TypeError(f'memory is a number of MiB or a size such as "8GiB", not {memory!r:.60}')
    return size
