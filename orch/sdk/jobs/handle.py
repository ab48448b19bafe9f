"""A job on a cluster: wait for it, read its output, stop it."""

from __future__ import annotations

import logging
import math
import secrets
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, aclosing, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NoReturn, Self, TypedDict

from orch.model import responses
from orch.model.errors import BadRequest, NotFound, OrchError, SystemFailure, Timeout, Unavailable
from orch.model.jobs.state import Goal, Reach, State
from orch.model.runs.run_json import calls_of, run_of
from orch.sdk.array.item_results import Item
from orch.sdk.client import api
from orch.sdk.client.logs import IN_ARCHIVE, previous_attempts
from orch.sdk.client.regions import has_regions
from orch.sdk.client.request import Request
from orch.sdk.client.sync_client import Client
from orch.sdk.function import results
from orch.sdk.function.call_output import CallOutput, Positions, is_watched
from orch.sdk.function.call_results import CallResults, R
from orch.sdk.function.sweeps import CallCounts, Sweep, memory_in_mib
from orch.sdk.jobs import habits, job_text
from orch.sdk.jobs.interrupts import Interruptible
from orch.sdk.jobs.logs import Source, follow_logs, read_chunks, read_lines
from orch.sdk.jobs.submission import submit_job
from orch.sdk.launch import regions, retries, threads
from orch.task.pasting import job_command

if TYPE_CHECKING:
    from orch.model.run_data.generations import StoredGeneration

log: Final = logging.getLogger("orch.sdk")


POLL_SECONDS: Final = 1.0
"""Longest wait for a change of the job, after which a wait looks for Ctrl-C and its deadline."""
QUIET_SECONDS: Final = 5.0
"""How long a job may wait for capacity before `wait` logs the reason."""


def register(client: Client, job: Mapping[str, Any], reported: Sequence[str] = ()) -> tuple[JobHandle, bool]:
    """Submit a job; also returns whether it made a new version. A retry carries the same idempotency token.

    A job without a namespace gets the client's. A client without a region follows the job to the job's region.
    `reported` are the warnings that the user has already seen.
    """
    namespace = job.get("Namespace") or ("default" if client.namespace in ("", "*") else client.namespace)
    if not client.region and job.get("Region") not in (None, "", "global") and not has_regions(job):
        client = regions.in_region(client, job["Region"])

    response = submit_job(client, job, namespace, reported)
    index, eval_id = response["JobModifyIndex"], response.get("EvalID") or ""
    home = client if has_regions(job) else None
    handle = JobHandle(client, job["ID"], namespace, eval_id, submitted_index=index, home=home)
    return handle, not eval_id or index >= response["EvalCreateIndex"]


class _Seen(TypedDict, total=False):
    """What a handle has found out, and need not read again."""

    region: str
    work: str
    """The servers' digest of the submitted version."""
    shown: Positions


@dataclass(repr=False)
class JobHandle(CallResults[R]):
    """A job on a cluster. For a function's run, `R` in `JobHandle[R]` is the function's return type."""

    client: Client
    id: str
    namespace: str = ""
    eval_id: str = ""
    """The evaluation of the submission, if this program submitted the job."""
    _seen: _Seen = field(default_factory=lambda: _Seen(), compare=False)
    submitted_index: int = field(default=0, kw_only=True, compare=False)
    """The job's modify index after this program submitted it; 0 for a job that was looked up."""
    home: Client | None = field(default=None, kw_only=True, compare=False)
    """For a job that may span regions: the client of the region that received it. `client` follows the job."""
    position: int | None = field(default=None, kw_only=True)
    """For a call of a function with `keep_warm`: the call's number in the job, from 0."""

    def __post_init__(self) -> None:
        self.namespace = self.namespace or self.client.namespace

    # --- state ---------------------------------------------------------------------------------------------------

    def describe(self) -> dict[str, Any]:
        """The job as the cluster stores it."""
        return dict(self._get())

    def status(self) -> str:
        """The job's status: `pending`, `running` or `dead`."""
        if (where := self._locate()) is not None and not where.region:
            return "dead" if where.failure else "pending"
        return self._get()["Status"]

    def state(self) -> dict[str, Any]:
        """What became of the job: its `State`, such as `queued` or `succeeded`, the `Cause`, and the `ExitCode`."""
        return dict(self._state()[0])

    def outcome(self) -> dict[str, Any]:
        """How the job ended: `Status` (`unfinished`, `complete`, `failed`, `stopped`), `Reason`, `Message`."""
        return dict(self._outcome())

    def health(self) -> dict[str, Any]:
        """`Status` (`healthy`, `degraded`, `pending`, `dead`), and the `Problems` of a degraded job.

        An array or a map of several calls also has `Items`, with the counts `Succeeded` and `Failed`.
        """
        self._locate()
        health = dict(api.get_health_job(self.id, namespace=self.namespace or None).send(self.client))
        return {name: value for name, value in health.items() if name != "Items" or value is not None}

    def _outcome(self) -> responses.Outcome:
        self._locate()
        return api.get_outcome_job(self.id, namespace=self.namespace or None).send(self.client)

    def allocations(self) -> list[dict[str, Any]]:
        """The job's allocations, newest first."""
        return [dict(one) for one in self._allocations()]

    def _allocations(self) -> list[responses.AllocationListStub]:
        if (where := self._locate()) is not None and not where.region:
            return []
        return sorted(self._read(api.get_job_allocations), key=lambda one: one["CreateIndex"], reverse=True)

    def _get(self) -> responses.Job:
        return self._read(api.get_job)

    def _read[T](self, request: Callable[..., Request[T]]) -> T:
        """Read a route of the job, from the job's final record if the job was garbage-collected."""
        self._locate()
        return request(self.id, namespace=self.namespace or None, history=True).send(self.client)

    def _locate(self) -> regions.Whereabouts | None:
        """Point `client` at the region of a job that spans regions. None once there is nothing to wait for."""
        if self.home is None or "region" in self._seen:
            return None
        where = regions.whereabouts(self.home, self.id, self.namespace)
        if where is not None and where.region:
            self.client = regions.in_region(self.home, where.region)
            if where.is_overflow and not where.failure:
                self.eval_id, self.submitted_index = where.eval_id, where.job_modify_index
        if where is None or not (where.waiting or where.failure):
            self._seen["region"] = self.client.region
            return None
        return where

    def _arrive(self, goal: str, timeout: float) -> float:
        """Wait until an overflow job has a region, or a multi-region rollout has succeeded. Returns the start time."""
        begun, reason = time.monotonic(), "its region did not respond"
        while True:
            threads.checker()()
            with suppress(SystemFailure):
                if (where := self._locate()) is None:
                    return begun
                if where.failure:
                    raise OrchError(f"job {self.id!r} will not be {goal}: {where.failure}")
                reason = where.waiting
            if time.monotonic() - begun >= timeout:
                raise Timeout(f"job {self.id!r} was not {goal} after {timeout:g} s: {reason}")
            time.sleep(POLL_SECONDS / 4)

    # --- lifecycle -----------------------------------------------------------------------------------------------

    def wait(self, until: str = "running", timeout: float = 300) -> Self:
        """Wait until all allocations are `running`, the deployment is `healthy`, or all are `complete` with success.

        A job without a deployment is healthy when it runs. Waiting continues through a leader change.
        Raises: OrchError as soon as this submission cannot get there, with the reason and the end of stderr; Timeout.
        """
        if until not in Goal:
            raise BadRequest(f"a job can be waited for until it is {', '.join(Goal)}, not {until!r}")
        with Interruptible(self, f"wait({until!r})"):
            self._wait(until, timeout)
        return self

    def _wait(self, until: str, timeout: float) -> None:
        for state in self._watch(until, timeout, self._arrive(until, timeout)):
            goal = job_text.goal_of(state, until)
            if goal["Reach"] == Reach.REACHED:
                return
            if goal["Reach"] == Reach.IMPOSSIBLE:
                evidence = job_text.evidence(self.client, state, goal["Why"])
                raise OrchError(f"job {self.id!r} will not be {until}: {goal['Why']}{evidence}")

    def _sweep(self, timeout: float | None) -> Sweep:
        return Sweep(self, timeout)

    def _output(self, progress: bool | None) -> CallOutput:
        positions = self._seen.setdefault("shown", {})
        return CallOutput(self, positions, is_on=is_watched() if progress is None else progress)

    def progress(self) -> CallCounts:
        """The number of a function's calls: `total`, `succeeded`, `failed`, `running` and `waiting`."""
        return Sweep(self, retries.RETRY_SECONDS).counts()

    def items(self) -> list[Item]:
        """The items of an array that have finished so far, by index, each with `exit_code`, `error` and `log()`."""
        return self._item_reader().items()

    def _item_reader(self) -> results.OutcomeReader:
        job = retries.patiently(self._get)
        if "Array" not in run_of(job):
            raise BadRequest(f"job {self.id!r} is no array, so it has no items")
        return results.OutcomeReader(self.client, job["Namespace"], self.id, math.inf)

    def set_max_parallel(self, max_parallel: int) -> None:
        """Change the number of a map's workers. Another worker repeats the call of a worker that is stopped."""
        count = Sweep(self, retries.RETRY_SECONDS).workers_for(max_parallel)
        scaling = {"Target": {"Group": "main"}, "Count": count}
        api.put_job_scale(self.id, scaling, namespace=self.namespace or None).send(self.client)

    def cancel_items(self, items: int | str | Iterable[int]) -> list[int]:
        """Stop and fail items of an array or calls of a map, such as `"3,10-20"`. Returns the cancelled indexes."""
        from orch.sdk.array.item_cancel import cancel

        self._check_has_code()
        return cancel(self.client, retries.patiently(self._get), items)

    def retry_failed(self, timeout: float | None = None, *, memory: int | str | None = None) -> Self:
        """Wait until the run has ended, and start its calls without a result again. Returns this handle.

        `memory` replaces the memory of each worker.
        """
        with Interruptible(self, "retry_failed()"):
            job = Sweep(self, timeout).next_round(memory_in_mib(memory))
        if job is not None:
            self._check_has_code()
            self.eval_id = register(self.client, job)[0].eval_id
        return self

    def _watch(self, goal: str, timeout: float, begun: float, *, blocks: bool = True) -> Iterator[responses.JobState]:
        """The job's state at each change, or at once without `blocks`.

        Raises: Timeout, with the job's state; OrchError if a later version has replaced this submission; Deadlock.
        """
        index, has_warned = 0, False
        while True:
            threads.checker()()
            left = timeout - (time.monotonic() - begun)
            try:
                read = partial(self._state, index if blocks else 0, min(left, POLL_SECONDS))
                state, index = retries.patiently(read, begun + timeout)
            except SystemFailure as error:
                raise Timeout(f"job {self.id!r} was not seen {goal} after {timeout:g} s: {error}") from error
            if (found := job_text.goal_of(state, goal))["IsReplaced"]:
                evidence = job_text.evidence(self.client, state, "")
                raise OrchError(f"job {self.id!r} will not be {goal} as submitted: {found['Why']}{evidence}")
            job_text.check_deadlock(state)
            yield state
            if left <= 0:
                raise Timeout(f"job {self.id!r} was not {goal} after {timeout:g} s: {job_text.state_text(self, state)}")
            if not has_warned and time.monotonic() - begun > QUIET_SECONDS and state["IsWaiting"]:
                log.warning("job %r is waiting: %s", self.id, job_text.state_text(self, state))
                has_warned = True

    def _state(self, index: int = 0, seconds: float = 0) -> tuple[responses.JobState, int]:
        """The job's state, once the job has changed since `index` or the time has passed, and the state's index."""
        self._locate()
        request = api.get_state_job(
            self.id,
            namespace=self.namespace or None,
            submitted=self.submitted_index or None,
            work=self._seen.get("work"),
        )
        state, meta = request.exchange(self.client, index=index, wait=f"{max(int(seconds * 1000), 1)}ms")
        if state["SubmittedWork"]:
            self._seen["work"] = state["SubmittedWork"]
        return state, meta.index

    def rerun(self) -> JobHandle:
        """Run the job again as a new version. Submitting an unchanged batch job that has finished runs nothing."""
        job = self._get()
        if calls_of(job) is not None:
            raise BadRequest(f"the results of job {self.id!r} are final: call retry_failed(), or submit again")
        if run_of(job):
            self._check_has_code()
        options = {**(job.get("Orch") or {}), "Rerun": secrets.token_hex(8)}
        return register(self.home or self.client, {**job, "Stop": False, "Orch": options})[0]

    def _check_has_code(self) -> None:
        if not retries.patiently(self._is_stored):
            again = job_command("orch retry", self.id, self.namespace or "default")
            raise BadRequest(f"job {self.id!r} was garbage-collected: `{again}` starts it again as a new run")

    def _is_stored(self) -> bool:
        """Whether the servers have the job itself, and not only its final record."""
        with suppress(NotFound):
            return bool(api.get_job(self.id, namespace=self.namespace or None).send(self.client))
        return False

    def extend(self, duration: str | timedelta) -> datetime:
        """Add time, such as `"2h"`, to the job's time limit or to its hold, without a restart. Returns the new end."""
        from orch.model.lang.durations import parse_duration
        from orch.model.spec.python.day_durations import without_days

        text = f"{duration.total_seconds():f}s" if isinstance(duration, timedelta) else without_days(str(duration))
        try:
            body = {"Duration": parse_duration(text)}
        except ValueError:
            raise BadRequest(f'an extension is a duration such as "90m", "2h" or "1d", not {duration!r}') from None
        self._locate()
        response = api.put_extend_job(self.id, body, namespace=self.namespace or None).send(self.client)
        return datetime.fromtimestamp(response["Deadline"] / 1e9, UTC)

    def stop(self, *, purge: bool = False) -> None:
        """Stop the job, in all of its regions; `purge` also removes its record."""
        request = api.delete_job(self.id, namespace=self.namespace or None, purge=purge, global_=True)
        request.send(self.home or self.client)

    def forward(
        self, label: str | int, local_port: int | None = None, *, timeout: float = 300
    ) -> AbstractContextManager[str]:
        """For `with`: wait until the job runs, and yield a `HOST:PORT` on loopback that leads to the labelled port."""
        from orch.sdk.jobs.forwarding import forward_job

        return forward_job(self, str(label), local_port, timeout, lambda text: log.warning("port %s: %s", label, text))

    def download(
        self,
        directory: str | Path = ".",
        *,
        paths: Sequence[str | Path] = (),
        wait: bool = True,
        timeout: float | None = None,
        checkpoint: bool = False,
        edits: bool = False,
        generation: str = "",
    ) -> list[Path]:
        """Write the job's outputs, or else its `checkpoint`, below a directory. Returns the files.

        For a run without `outputs`, these are all files that the run has created or changed. With `paths`, only those
        files and directories are fetched, which may also be in the checkpoint or among the run's other files.
        With `edits`, writes only the uploaded files that the run changed and that no output names, such as notebooks.
        `generation` chooses an ID of `generations()` instead of the newest files.
        A local file is moved to `.orch-kept` if the run deleted the file, or replaces a version that the run never saw.
        Waits until the job has ended, with or without success; without `wait`, takes what was stored last.
        Raises: NotFound if the job has stored no such files; Timeout.
        """
        from orch.sdk.jobs.stored_files import FileKind, Wanted, take

        if edits and checkpoint:
            raise TypeError("pass either edits or checkpoint")
        if isinstance(paths, str | Path):
            raise TypeError(f"paths is a list, such as [{str(paths)!r}]")
        seconds = math.inf if timeout is None else timeout
        with Interruptible(self, "download()"):
            begun = self._arrive("complete", seconds)
            if wait:
                states = self._watch("complete", seconds, begun)
                next(state for state in states if state["IsFinished"])
        kind: FileKind = "edits" if edits else "checkpoint" if checkpoint else "outputs"
        wanted = Wanted(kind, [Path(path).as_posix() for path in paths], generation)
        taken = take(self.client, (self.namespace, self.id), wanted, Path(directory), log.warning)
        if taken.note:
            log.warning("%s", taken.note)
        if not taken.is_found:
            raise NotFound(f"job {self.id!r} has stored no {kind}")
        return [Path(directory) / name for name in taken.names]

    def generations(self) -> list[StoredGeneration]:
        """The stored generations of the checkpoint and outputs, newest first for each task."""
        from orch.sdk.jobs.stored_files import list_generations

        return list_generations(self.client, (self.namespace, self.id))

    def logs(self, task: str = "", *, follow: bool = False, stderr: bool = False) -> Iterator[str]:
        """The lines that the tasks print, without those of versions before this submission.

        `task` selects a task or a group. `follow` waits for tasks to start, and continues until the job has ended.
        Raises: Unavailable, after the last line, if the start of a log is in an archive that cannot be read now.
        """
        kind, incomplete = "stderr" if stderr else "stdout", set[Source]()

        def read(source: Source) -> Iterator[str]:
            return read_lines(self.client, source, kind, into=incomplete, follow=follow)

        if follow:
            with Interruptible(self, "logs(follow=True)"):
                yield from follow_logs(partial(self._sources, task, waits=True), read)
        else:
            for source in self._sources(task)[0]:
                yield from read(source)
        if incomplete:
            raise Unavailable(f"the logs of job {self.id!r} are incomplete: {IN_ARCHIVE}")

    def output(self, task: str = "", *, stderr: bool = False) -> Iterator[bytes]:
        """As `logs(follow=True)`, but the raw bytes as they arrive."""
        kind = "stderr" if stderr else "stdout"
        sources = partial(self._sources, task, waits=True)
        return follow_logs(sources, lambda one: read_chunks(self.client, one, kind, follow=True))

    def _sources(self, task: str, *, waits: bool = False) -> tuple[dict[Source, str], bool]:
        """The started tasks, oldest first, each with its previous attempt's allocation, and whether more may start."""
        if (where := self._locate()) is not None and not where.region:
            return {}, not where.failure
        found, _ = self._state()
        if waits:
            job_text.check_deadlock(found)
        job = self._get()
        names = {one["Name"] for group in job["TaskGroups"] for one in (group, *group["Tasks"])}
        allocs = self._allocations()  # read after the state, so that none of a finished job is missed
        if found["Release"] is not None:
            allocs = [*self._read(partial(api.get_job_allocations, ended_replicas=True)), *allocs]
        previous = previous_attempts(allocs)
        sources = {
            (alloc["ID"], name): previous.get((alloc["ID"], name), "")
            for alloc in sorted(allocs, key=lambda one: one["CreateIndex"])
            if alloc["JobVersion"] >= (found["SubmittedVersion"] or 0)
            for name, state in (alloc["TaskStates"] or {}).items()
            if task in ("", name, alloc["TaskGroup"]) and state["StartedAt"]
        }
        if task and not sources and task not in names:
            raise NotFound(f"job {self.id!r} has no task or group {task!r}; it has {', '.join(sorted(names))}")
        is_template = found["State"] in (State.PERIODIC, State.PARAMETERIZED)
        return sources, not found["IsFinished"] and not is_template

    # --- async versions ------------------------------------------------------------------------------------------

    async def status_async(self) -> str:
        """The async version of `status`."""
        return await threads.run(self.status)

    async def wait_async(self, until: str = "running", timeout: float = 300) -> Self:
        """The async version of `wait`."""
        return await threads.run(lambda: self.wait(until, timeout))

    async def retry_failed_async(self, timeout: float | None = None, *, memory: int | str | None = None) -> Self:
        """As `retry_failed`."""
        return await threads.run(lambda: self.retry_failed(timeout, memory=memory))

    async def download_async(
        self,
        directory: str | Path = ".",
        *,
        paths: Sequence[str | Path] = (),
        wait: bool = True,
        timeout: float | None = None,
        checkpoint: bool = False,
        edits: bool = False,
        generation: str = "",
    ) -> list[Path]:
        """As `download`."""
        download = partial(self.download, directory, wait=wait, timeout=timeout, generation=generation)
        return await threads.run(lambda: download(paths=paths, checkpoint=checkpoint, edits=edits))

    async def stop_async(self, *, purge: bool = False) -> None:
        """The async version of `stop`."""
        await threads.run(lambda: self.stop(purge=purge))

    async def logs_async(self, task: str = "", *, follow: bool = False, stderr: bool = False) -> AsyncIterator[str]:
        """The async version of `logs`."""
        async with aclosing(threads.iterate(lambda: self.logs(task, follow=follow, stderr=stderr))) as lines:
            async for line in lines:
                yield line

    # --- display -------------------------------------------------------------------------------------------------

    if not TYPE_CHECKING:  # a type checker must go on reporting unknown attributes

        def __getattr__(self, name: str) -> NoReturn:
            raise habits.missing(f"{type(self).__name__!r} object", name, habits.OF_JOBS)

    def __repr__(self) -> str:
        return job_text.as_text(self)

    def _repr_html_(self) -> str:
        return job_text.as_html(self)
