"""Takes an executor's calls to its jobs in batches, and their outcomes to the futures.

One thread sends whatever has been submitted since its last request, and each job has a thread that reads outcomes. The
threads end when they have nothing to do, so an executor that nothing refers to is collected, and its job ends.

A caller that has no other unfinished call probably waits for this one. Then the sender's request also waits a moment
for the outcome, so a quick call takes one request and no reader.

After a change of code, an earlier job may still have calls. The newest job then gets only so many calls that all jobs
together run at most `max_workers`.
"""

from __future__ import annotations

import functools
import itertools
import logging
import math
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import CancelledError, Future, InvalidStateError
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Final, final

from orch.model.errors import Forbidden, NotFound, OrchError, SystemFailure, Unavailable
from orch.model.runs.calls import MAX_BATCH, Outcome, OutcomePage
from orch.model.spec.python.run_settings import FunctionSettings
from orch.sdk.function.following import JobEnd, follow
from orch.sdk.function.results import OutcomeReader, RemoteError
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.jobs.interrupts import continues
from orch.sdk.jobs.job_text import Deadlock
from orch.sdk.kept_worker import submissions
from orch.sdk.kept_worker.call_ends import WorkerLost, failure_of, show_output
from orch.sdk.kept_worker.executor_code import ExecutorCode, PickledCall, WorkerCode
from orch.sdk.kept_worker.kept_call import KeptCall
from orch.sdk.kept_worker.leases import Lease
from orch.sdk.kept_worker.shared_blobs import SharedBlobs
from orch.sdk.launch.functions.argument_parts import LargeArguments
from orch.sdk.launch.retries import NO_DEADLINE, RETRY_SECONDS, patiently
from orch.task.calls import heads

log: Final = logging.getLogger("orch.sdk")

LINGER_SECONDS: Final = 0.5
"""How long a thread waits for more work. It is also the most by which `Future.running` lags."""
QUICK_SECONDS: Final = 0.02
"""How long a submission may wait for outcomes, and so delay the next submission."""
THREAD_NAME: Final = "orch-executor"
_CANCELLED: Final = heads.inline(f"{heads.CANCELLED}\n".encode())


class CallFuture[T](Future[T]):
    """The future of an executor's call."""

    def __init__(self, dispatcher: Dispatcher | None) -> None:
        super().__init__()
        self._dispatcher = dispatcher
        self._call: PickledCall | None = None
        """Until the call is stored."""
        self._job: JobHandle | None = None
        self._position = 0

    def cancel(self) -> bool:
        """Cancel the call, unless a worker has claimed it. For a call that has been sent, this asks the cluster."""
        dispatcher = self._dispatcher
        if dispatcher is not None and not self.running():
            dispatcher.cancel([self])
        return self.cancelled()

    def handle(self, timeout: float | None = None) -> JobHandle[T]:
        """The call's handle, with its job's `id`, its `position` and its `logs()`. Waits until the call is stored.

        Raises: TimeoutError; the future's own exception, if the call was never stored.
        """
        dispatcher = self._dispatcher
        if dispatcher is not None:
            dispatcher.await_stored(self, timeout)
        if self._job is None:
            raise self.exception(timeout) or CancelledError()
        return KeptCall(self._job.client, self._job.id, self._job.namespace, position=self._position)

    def _mark_running(self) -> None:
        if not (self.running() or self.done()):
            self.set_running_or_notify_cancel()

    def _end_cancelled(self) -> None:
        """Wakes `wait` and `as_completed` too, which `Future.cancel` leaves to the executor."""
        self._call = self._dispatcher = None
        if super().cancel():
            self.set_running_or_notify_cancel()
        else:  # the call had started, and was cancelled through its handle
            self._end(None, RemoteError(heads.CANCELLED, "", self._position))

    def _end(self, value: Any, error: BaseException | None) -> None:
        self._call = self._dispatcher = None
        with suppress(InvalidStateError):  # the program has set a result itself
            if error is None:
                self.set_result(value)
            else:
                self.set_exception(error)


@dataclass(eq=False)
class _Job:
    """A job of the executor. Only this program adds calls, so a call's position is known before it is sent."""

    code: WorkerCode
    lease: Lease
    reader: OutcomeReader
    shared: SharedBlobs
    futures: dict[int, CallFuture[Any]] = field(default_factory=dict)
    """By position: the calls that are stored or on their way, and have no outcome yet."""
    stored: int = 0
    """The number of calls that the job has accepted."""
    blobs: set[str] = field(default_factory=set)
    is_open: bool = True
    has_reader: bool = False
    """Whether a thread uses `reader`."""


@final
class Dispatcher:
    """Of one executor. Whoever takes a future from `_unsent` or from its job, under the lock, ends that future."""

    def __init__(self, settings: FunctionSettings, max_workers: int) -> None:
        self._code = ExecutorCode(settings, max_workers)
        self._max_workers = max_workers
        self._changed = threading.Condition()
        self._unsent: deque[CallFuture[Any]] = deque()
        """A future without a `_call` is cancelled, and only waits for its removal."""
        self._unfinished = 0
        """The futures that are unsent or have a job."""
        self._ending = 0
        """The threads that are ending futures, and so running their callbacks."""
        self._jobs: list[_Job] = []
        """The newest job, after the earlier jobs that have calls."""
        self._failed_starts = 0
        self._has_sender = False
        self.is_closed = False
        self.is_abandoned = False

    def submit(self, function: Callable[..., Any], args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> CallFuture[Any]:
        """Raises: RuntimeError after `close`."""
        self._check_open()
        future: CallFuture[Any] = CallFuture(self)
        try:
            future._call = self._code.pickle(function, args, kwargs, checks_files=not self._unfinished)
        except Exception as error:  # any class may raise anything while it is pickled
            future._end(None, error)
            return future
        with self._changed:
            self._check_open()
            self._start_sender()
            self._unsent.append(future)
            self._unfinished += 1
            if len(self._unsent) == 1:
                self._changed.notify_all()
        return future

    def _check_open(self) -> None:
        if self.is_closed:
            raise RuntimeError("cannot schedule new futures after shutdown")

    def close(self, *, cancels: bool = False) -> None:
        """Take no further call. The workers leave after the last call."""
        with self._changed:
            self.is_closed = True
            if cancels:  # as in Python's own executors, a call that finds an idle worker starts
                self._changed.wait_for(self._has_offered_call, LINGER_SECONDS)
            futures = [*(future for job in self._jobs for future in job.futures.values()), *self._unsent]
            if any(job.is_open for job in self._jobs):
                self._start_sender()
            self._changed.notify_all()
        if cancels:
            self.cancel(futures)

    def _has_offered_call(self) -> bool:
        """Whether the workers have been sent a call, as far as there are workers and calls."""
        return self._next_call() is None or all(job.futures or not job.is_open for job in self._jobs)

    def join(self) -> None:
        """Wait until all futures have ended, and their callbacks have run. A callback would wait for itself."""
        if threading.current_thread().name != THREAD_NAME:
            with self._changed:
                self._changed.wait_for(lambda: not (self._unfinished or self._ending))

    def abandon(self) -> None:
        """After an interrupt: say which jobs continue, and let the program exit without its calls."""
        with self._changed:
            jobs = [] if self.is_abandoned else [job.lease.job for job in self._jobs if job.futures]
            self.is_abandoned = True
        for job in jobs:
            log.warning("The wait was interrupted, but %s", continues(job, "results()"))

    def await_stored(self, future: CallFuture[Any], timeout: float | None) -> None:
        with self._changed:
            if not self._changed.wait_for(lambda: future._call is None, timeout):
                raise TimeoutError(f"the call was not stored within {timeout:g} s")

    def cancel(self, futures: Iterable[CallFuture[Any]]) -> None:
        """Cancel those of these calls that no worker has claimed. An outage leaves the stored calls as they are."""
        unsent = []
        with self._changed:
            futures = [future for future in futures if not (future.running() or future.done())]
            deadline = time.monotonic() + RETRY_SECONDS
            for future in reversed(futures):  # the newest first, which are the next to be sent
                while future._call is not None and future._job is not None and time.monotonic() < deadline:
                    self._changed.wait(deadline - time.monotonic())  # the call is on its way
                if future._call is not None and future._job is None:
                    future._call = None
                    unsent.append(future)
            jobs = list(self._jobs)
        with self._ending_futures(lambda: unsent[::-1]) as ended:
            for future in ended:
                future._end_cancelled()
        for job in jobs:
            positions = [future._position for future in futures if future._job is job.lease.job and not future._call]
            withdrawn: list[int] = []
            with suppress(OrchError):
                withdrawn += submissions.withdraw_calls(job.lease.job, positions)
            with self._ending_futures(functools.partial(_take, job, withdrawn)) as ended:
                for future in ended:
                    future._end_cancelled()
            if threading.current_thread().name != THREAD_NAME:
                self._await_cancelled(job, futures, set(withdrawn))

    def _await_cancelled(self, job: _Job, futures: Sequence[CallFuture[Any]], withdrawn: set[int]) -> None:
        """The reader may have taken a withdrawn call first."""
        for future in futures:
            if future._job is job.lease.job and future._position in withdrawn:
                with suppress(CancelledError):
                    future.exception()

    @contextmanager
    def _ending_futures(self, take: Callable[[], list[CallFuture[Any]]]) -> Iterator[list[CallFuture[Any]]]:
        """`take` runs under the lock. The block ends the futures without the lock, because their callbacks run then."""
        with self._changed:
            futures = take()
            self._unfinished -= len(futures)
            self._ending += 1
        try:
            yield futures
        finally:
            with self._changed:
                self._ending -= 1
                self._jobs = [job for job in self._jobs if job.futures or job.is_open]
                self._changed.notify_all()

    def _fail(self, take: Callable[[], list[CallFuture[Any]]], error: Exception) -> None:
        with self._ending_futures(take) as futures:
            for future in futures:
                future._end(None, error)

    # --- sending ---------------------------------------------------------------------------------------------------

    def _start_sender(self) -> None:
        if not self._has_sender:
            start_thread(self._send_all)
            self._has_sender = True

    def _send_all(self) -> None:
        while self._await_work():
            job = self._send_next()
            if job is not None and not self._end_quick_calls(job):
                return

    def _end_quick_calls(self, job: _Job) -> bool:
        """End the futures of the page that came with a submission. Returns whether this thread is still the sender.

        A callback may wait for a further call to be sent, so another thread can become the sender meanwhile.
        """
        with self._changed:
            self._has_sender = False
            if self._next_call() is not None:
                self._start_sender()
        self._end_calls(job, job.reader.page)
        with self._changed:
            self._leave_reading(job)
            is_sender = not self._has_sender
            self._has_sender = True
        return is_sender

    def _await_work(self) -> bool:
        """False if the thread is to end."""
        with self._changed:
            self._changed.wait_for(self._has_work, LINGER_SECONDS)
            has_job_to_close = self.is_closed and any(job.is_open for job in self._jobs)
            self._has_sender = self._next_call() is not None or has_job_to_close
            return self._has_sender

    def _send_next(self) -> _Job | None:
        """Close the job, send a batch, or start a job, as the next call needs. Returns a job that has sent a page."""
        with self._changed:
            call = self._next_call()
            job = next((job for job in self._jobs if job.is_open), None)
            is_outdated = job is not None and (job.code is not call.code if call else self.is_closed)
            batch = self._take_batch(job) if job is not None and not is_outdated else []
            has_room = self._room() > 0
            reads = job is not None and bool(batch) and self._claim_reading(job, len(batch))
        if job is not None and is_outdated:
            job.is_open = False
            job.lease.end()
        elif job is not None and batch:
            if (page := self._send(job, batch, reads=reads)) is not None:
                job.reader.take(page)
                return job
            if reads:
                with self._changed:
                    self._leave_reading(job)
        elif call is not None and job is None and has_room:
            self._start_job(call.code)
        return None

    def _next_call(self) -> PickledCall | None:
        while self._unsent and self._unsent[0]._call is None:
            self._unsent.popleft()
        return self._unsent[0]._call if self._unsent else None

    def _has_work(self) -> bool:
        call = self._next_call()
        if call is None:
            return self.is_closed
        return self._room() > 0 or any(job.is_open and job.code is not call.code for job in self._jobs)

    def _room(self) -> int:
        """How many calls may be sent now."""
        if any(job.futures and not job.is_open for job in self._jobs):
            return self._max_workers - sum(len(job.futures) for job in self._jobs)
        return MAX_BATCH

    def _take_unsent(self, code: WorkerCode, most: int) -> list[CallFuture[Any]]:
        """The first unsent calls, as far as they have this code."""
        taken: list[CallFuture[Any]] = []
        while len(taken) < most and (call := self._next_call()) is not None and call.code is code:
            taken.append(self._unsent.popleft())
        return taken

    def _take_batch(self, job: _Job) -> list[CallFuture[Any]]:
        sizes = (len(future._call.arguments) for future in self._unsent if future._call)
        batch = self._take_unsent(job.code, min(self._room(), submissions.batch_length(sizes)))
        for position, future in enumerate(batch, job.stored):
            future._job, future._position = job.lease.job, position
            job.futures[position] = future
        self._changed.notify_all()
        return batch

    def _claim_reading(self, job: _Job, calls: int) -> bool:
        """Give the job a reader for so many new calls. Returns whether the sender is that reader."""
        if job.has_reader:
            return False
        job.has_reader = True
        if job.stored and calls == self._unfinished:  # a job's first call waits for a worker
            return True
        start_thread(self._read_all, job)
        return False

    def _leave_reading(self, job: _Job) -> None:
        """The sender leaves the unfinished calls to a thread of their own."""
        job.has_reader = bool(job.futures)
        if job.has_reader:
            start_thread(self._read_all, job)

    def _start_job(self, code: WorkerCode) -> None:
        try:
            if self._failed_starts >= submissions.STARTS:
                raise Unavailable(submissions.NO_START)
            handle = code.start()
        except Exception as error:  # whatever stops the upload is the error of the calls that wait for it
            self._failed_starts = 0
            self._fail(functools.partial(self._take_unsent, code, sys.maxsize), error)
            return
        self._failed_starts += 1  # until the job has accepted a call
        reader = OutcomeReader(handle.client, handle.namespace, handle.id, math.inf)
        with self._changed:
            self._jobs.append(_Job(code, Lease(handle), reader, SharedBlobs(handle)))

    def _send(self, job: _Job, batch: Sequence[CallFuture[Any]], *, reads: bool) -> object:
        """Returns the page that has come with the response, if any."""
        try:
            added = self._add_calls(job, batch, job.reader.next_page(QUICK_SECONDS) if reads else None)
        except Exception as error:  # such as arguments beyond the namespace's limit
            self._fail(functools.partial(_take, job, [future._position for future in batch]), error)
            for future in batch:
                future._job = None
            return None
        accepted = len(added.positions)
        with self._changed:
            job.stored += accepted
            for future in batch[:accepted]:
                future._call = None
            for future in reversed(_take(job, [future._position for future in batch[accepted:]])):
                future._job = None
                self._unsent.appendleft(future)
            if accepted:
                self._failed_starts = 0
            else:
                job.is_open = False
            self._changed.notify_all()
        return added.page

    def _add_calls(
        self, job: _Job, batch: Sequence[CallFuture[Any]], read: Mapping[str, str] | None
    ) -> submissions.Added:
        """Continues through an outage. Raises: OrchError."""
        calls = [future._call for future in batch if future._call]
        try:
            for addition in itertools.chain.from_iterable(call.additions for call in calls):
                if addition.blob not in job.blobs:
                    submissions.put_blobs(job.lease.job, {addition.blob: addition.data}, NO_DEADLINE)
                    job.blobs.add(addition.blob)
            arguments = [call.arguments for call in calls]
            shared = job.shared.store(arguments[0], batch[0]) if isinstance(arguments[0], LargeArguments) else None
            added = submissions.add_calls(job.lease.job, arguments, NO_DEADLINE, read, shared)
        except NotFound, Forbidden:  # the job is gone, or another token has scaled it and so taken it over
            if not job.stored:
                raise
            return submissions.Added()
        if added.positions and added.positions.start != job.stored:
            job.is_open = False
            raise OrchError(f"another program has added calls to job {job.lease.job.id!r}: submit the calls again")
        return added

    # --- reading ---------------------------------------------------------------------------------------------------

    def _read_all(self, job: _Job) -> None:
        while True:
            try:
                self._follow(job)
            except Exception as error:  # such as a purge of the job, or a token that has expired
                job.is_open = False
                if isinstance(error, Deadlock):  # or the calls would run after their futures have failed
                    with suppress(OrchError):
                        job.lease.job.stop()
                self._fail(functools.partial(_take_stored, job), error)
            with self._changed:
                if not job.futures:
                    job.has_reader = False
                    return

    def _follow(self, job: _Job) -> None:
        """End futures until none is left, or until the job has ended."""
        read = functools.partial(_read_page, job)
        for news in follow(
            job.lease.job, read, math.inf, time.monotonic(), reads_first=True, poll_seconds=LINGER_SECONDS
        ):
            if isinstance(news, JobEnd):
                self._end_job(job, news)
                return
            self._end_calls(job, news)
            if not job.futures:
                return

    def _end_calls(self, job: _Job, page: OutcomePage) -> None:
        outcomes = {outcome.call: outcome for outcome in page.outcomes}
        with self._changed:
            for position in page.running:
                if position in job.futures and position not in outcomes:
                    job.futures[position]._mark_running()
        with self._ending_futures(functools.partial(_take, job, outcomes)) as futures:
            futures.reverse()
            while futures:  # a value that the program has dropped must not stay until the batch has ended
                _end_with(futures.pop(), outcomes, job)

    def _end_job(self, job: _Job, end: JobEnd) -> None:
        """Fail the calls that the job has accepted, and that have no outcome."""
        job.is_open = False
        explain = end.explanation()
        with self._ending_futures(functools.partial(_take_stored, job)) as futures:
            for future in futures:
                future._end(None, WorkerLost(explain(future._position), "", future._position))


def _read_page(job: _Job, seconds: float) -> OutcomePage:
    """Continues through an outage."""
    read = functools.partial(job.reader.read_page, seconds)
    try:
        return patiently(read)
    except SystemFailure as error:
        log.warning("the executor waits for the cluster, to read job %r: %s", job.lease.job.id, error)
        return patiently(read, NO_DEADLINE)


def start_thread(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, name=THREAD_NAME, daemon=True).start()


def _take(job: _Job, positions: Iterable[int]) -> list[CallFuture[Any]]:
    return [job.futures.pop(position) for position in positions if position in job.futures]


def _take_stored(job: _Job) -> list[CallFuture[Any]]:
    return _take(job, [position for position in job.futures if position < job.stored])


def _end_with(future: CallFuture[Any], outcomes: Mapping[int, Outcome], job: _Job) -> None:
    outcome = outcomes[future._position]
    if outcome.is_error and outcome.head == _CANCELLED:
        future._end_cancelled()
        return
    value, error = None, None
    try:
        if outcome.is_error:
            remote = patiently(functools.partial(job.reader.remote_error, outcome), NO_DEADLINE)
            error = failure_of(outcome, remote)
        elif heads.is_inline(outcome.head):
            value = job.reader.value(outcome)
        else:
            value = patiently(functools.partial(job.reader.value, outcome), NO_DEADLINE)
    except BaseException as failure:  # unpickling may even exit, and the other calls need this thread
        error = failure
    show_output(job.lease.job, outcome)
    future._end(value, error)
