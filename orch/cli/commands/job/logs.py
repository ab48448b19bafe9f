"""`job logs`, and waiting for a job to finish."""

from __future__ import annotations

import re
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Final

from orch.cli.command import Call, command, option, switch
from orch.cli.commands.alloc.logs import tail_of, warn_of_gap
from orch.cli.commands.job.items import print_log
from orch.cli.display.render import nanoseconds
from orch.cli.failure import Failure, has_responded
from orch.cli.lookup import find_job
from orch.cli.runs.run_end import report_end
from orch.model import responses
from orch.model.errors import NotFound, OrchError
from orch.model.jobs.state import Goal, Reach, State
from orch.sdk.client import api
from orch.sdk.client.base import BUSY_SECONDS
from orch.sdk.client.log_position import ARCHIVE_UNREADABLE
from orch.sdk.client.logs import IN_ARCHIVE, follow_all, line_blocks, log_chunks, previous_attempts
from orch.sdk.jobs.job_text import check_deadlock, goal_of

if TYPE_CHECKING:
    from orch.sdk.script.attached_output import AttachedOutput

COLOURS: Final = ("36", "32", "33", "35", "34", "96", "92", "93", "95", "94")
KINDS: Final = ("stdout", "stderr")
TERMINAL: Final = ("complete", "failed", "lost")
POLL: Final = "2s"
DISCOVERY_SECONDS: Final = 1.0
"""The interval at which a follower looks for further tasks. The first task and the job's end are noticed at once."""
PARALLEL_READS: Final = 16
"""Limit on concurrent reads of logs that are not followed."""
REDRAW: Final = re.compile(rb"\r(?!\n)")
Key = tuple[str, str, str]
"""A log stream: the allocation's ID, the task, and `stdout` or `stderr`."""


@command(
    "[options] <job>",
    switch("f", "Follow the logs, including those of new allocations, until the job finishes."),
    switch("stderr", "Print only the tasks' standard error."),
    switch("stdout", "Print only the tasks' standard output."),
    option("group", "Print only the logs of this task group.", value="name"),
    option("task", "Print only the logs of this task.", value="name"),
    option("item", "Print only the log of this finished item of an array, without prefixes.", value="index"),
    takes=(1, 1),
)
def logs(call: Call) -> None:
    """Print the logs of all of a job's allocations.

    Each line is prefixed with its allocation and task, and with the attempt if a batch job has run an
    allocation more than once. Exits 1 if some logs cannot be read, for example because the node has garbage-collected
    the allocation. Of an endpoint, the logs of the last ended replicas come first, and -f continues while it sleeps.
    """
    if call.has("item"):
        print_log(call, chosen_kinds(call))
    else:
        print_logs(call, task=call.text("task"))


def chosen_kinds(call: Call) -> tuple[str, ...]:
    """The streams that -stdout and -stderr select."""
    return tuple(kind for kind in KINDS if call.on(kind)) or KINDS


def print_logs(call: Call, *, task: str, is_plain: bool = False, is_tail: bool = False) -> None:
    """Print the logs of the job that the first argument names. With `is_plain`, a single task has no prefix."""
    job_id, call.client.namespace = find_job(call, call.args[0])
    streams = _Streams(call, job_id, chosen_kinds(call), group=call.text("group"), task=task, is_tail=is_tail)
    with call.trying("Error: cannot list the job allocations"):
        job = call.read(api.get_job(job_id))
        if _is_endpoint(job):
            streams.add_ended_replicas()
        elif is_plain and _is_single(call, job, task):
            streams.omit_prefixes()
    streams.run(follows=call.on("f"))
    if streams.problem and _only_launches_jobs(job):
        launches = call.command_for("logs", f"{job_id}/*")
        raise Failure(f'Job "{job_id}" only launches other jobs: `{launches}` prints the newest job\'s logs')
    if streams.problem:
        may_start = is_plain and job["Status"] == "pending" and not call.on("f")
        advice = f". `{call.command_for('logs -f', job_id)}` waits for the job" if may_start else ""
        raise Failure(streams.problem + advice)


def _only_launches_jobs(job: responses.Job) -> bool:
    """A dispatched job keeps its parent's `parameterized` block."""
    return bool(job["Periodic"] or job["ParameterizedJob"]) and not job["ParentID"]


def _is_single(call: Call, job: responses.Job, task: str) -> bool:
    """Whether the chosen logs are those of one task, in attempts that follow each other."""
    groups = [group for group in job["TaskGroups"] if call.text("group") in ("", group["Name"])]
    count = sum(group["Count"] or 0 for group in groups for one in group["Tasks"] if task in ("", one["Name"]))
    if count != 1 or job["Type"].startswith("sys"):
        return False
    allocs = call.read(api.get_job_allocations(job["ID"]))
    return all(alloc["Name"].endswith("[0]") for alloc in allocs if call.text("group") in ("", alloc["TaskGroup"]))


def until_end(call: Call, job_id: str, *, with_logs: bool) -> int:
    """Wait until the job has finished. Report its failures and return the exit code."""
    with call.trying(f'Error: cannot wait for job "{job_id}"'):
        job = call.read(api.get_job(job_id))
        if with_logs:
            streams = _Streams(call, job_id, ("stdout", "stderr"), version=job["Version"])
            streams.run(follows=True)
            if streams.problem and not call.read(api.get_job(job_id))["StatusDescription"]:
                call.warn(streams.problem)
        state, code = _await_end(call, job_id)
    if code:
        report_end(call, state)
    return code


def _await_end(call: Call, job_id: str) -> tuple[responses.JobState, int]:
    """The job's last state, and the exit code of its outcome.

    A busy server or an election says nothing about the job, so the wait continues, with one warning.
    """
    index, has_warned = 0, False
    while True:
        try:
            state, meta = api.get_state_job(job_id).exchange(call.client, index=index, wait=POLL)
            check_deadlock(state)
            if _has_ended(state):
                return state, call.send(api.get_outcome_job(job_id))["ExitCode"]
            index = meta.index
        except OrchError as error:
            if not (error.is_temporary and has_responded(error)):
                raise
            if not has_warned:
                call.warn(f'Still waiting for job "{job_id}": {error}')
            has_warned = True
            time.sleep(BUSY_SECONDS)


def _is_endpoint(job: responses.Job) -> bool:
    options = job.get("Orch")
    return options is not None and options.get("Endpoint") is not None


def _has_ended(state: responses.JobState) -> bool:
    """A system job never finishes, but can fail for good. A failed endpoint keeps trying."""
    is_hopeless = state["State"] == State.FAILED and goal_of(state, Goal.RUNNING)["Reach"] == Reach.IMPOSSIBLE
    return state["IsFinished"] or (is_hopeless and state["Reason"] is None and state["Release"] is None)


def _attempts(allocs: Sequence[responses.AllocationListStub]) -> list[tuple[responses.AllocationListStub, str]]:
    """The allocations, oldest attempt first, each with its label. Labels are empty unless batch work ran again."""
    runs: Counter[tuple[str, int]] = Counter()
    numbered = []
    for alloc in sorted(allocs, key=lambda one: one["CreateIndex"]):
        runs[alloc["Name"], alloc["JobVersion"]] += 1
        numbered.append((alloc["JobVersion"], runs[alloc["Name"], alloc["JobVersion"]], alloc))
    if len({name for name, _ in runs}) == len(allocs) or allocs[0]["JobType"] != "batch":
        return [(alloc, "") for _, _, alloc in numbered]
    has_versions = len({version for _, version in runs}) > 1
    return [
        (alloc, f" (version {version}, attempt {number})" if has_versions else f" (attempt {number})")
        for version, number, alloc in sorted(numbered, key=lambda one: one[:2])
    ]


def _replicas(allocs: Sequence[responses.AllocationListStub]) -> list[tuple[responses.AllocationListStub, str]]:
    """As `_attempts`, for an endpoint, whose replicas get the same names at each wake."""
    ordered = sorted(allocs, key=lambda alloc: (alloc["ClientStatus"] not in TERMINAL, alloc["CreateIndex"]))
    return [(alloc, f" ({alloc['ID'][:8]})") for alloc in ordered]


class _Streams:
    """Prints the lines of all log streams of a job's tasks."""

    def __init__(
        self,
        call: Call,
        job_id: str,
        kinds: tuple[str, ...],
        *,
        version: int = 0,
        group: str = "",
        task: str = "",
        is_tail: bool = False,
    ) -> None:
        self._call = call
        self._job_id = job_id
        self._kinds = kinds
        self._version = version
        self._group = group
        self._task = task
        self._is_tail = is_tail
        self._has_prefixes = True
        self._attempt_of: dict[str, str] = {}
        self._streams: dict[Key, tuple[bytes, bool]] = {}
        """The prefix of each stream's lines, and whether the stream is followed."""
        self._previous: dict[tuple[str, str], str] = {}
        self._slots = threading.Semaphore(PARALLEL_READS)
        self._errors: dict[str, OrchError] = {}
        self._ended_replicas: list[responses.AllocationListStub] = []
        self._labelled = _attempts
        self._over = threading.Event()

    def add_ended_replicas(self) -> None:
        """Also print the logs of an endpoint's replicas that only history has."""
        self._ended_replicas = self._call.read(api.get_job_allocations(self._job_id, history=True, ended_replicas=True))
        self._labelled = _replicas

    def omit_prefixes(self) -> None:
        """For a single task. Its stdout comes before its stderr, and a line on stderr introduces each attempt."""
        self._has_prefixes = False

    @property
    def problem(self) -> str:
        """After `run`: which logs are missing, and why; empty if none is."""
        if not self._streams:
            return f'No logs found for job "{self._job_id}": no matching task has started'
        total = len({alloc_id for alloc_id, _, _ in self._streams})
        removed = [alloc_id for alloc_id, error in self._errors.items() if isinstance(error, NotFound)]
        others = [error for error in self._errors.values() if not isinstance(error, NotFound)]
        lines = []
        if removed:
            lines.append(
                f"The logs of {len(removed)} of {total} allocations are gone: their nodes garbage-collected the "
                "allocations. Raise the node option gc_max_allocs to keep more."
            )
        if others:
            lines.append(f"The logs of {len(others)} of {total} allocations could not be read: {others[0]}")
        return "\n".join(lines)

    def run(self, *, follows: bool) -> None:
        """Print until every stream has ended and, when following, the job has finished."""
        try:
            if follows:
                threading.Thread(target=self._notice_end, daemon=True).start()
                self._attached.await_start()
            discover = partial(self._discover, follows)
            self._print(
                follow_all(discover, self._blocks, DISCOVERY_SECONDS, after=self._last_attempt, ended=self._over)
            )
        finally:
            self._over.set()

    @cached_property
    def _attached(self) -> AttachedOutput:
        """The follower of `orch run`, which continues after an outage."""
        from orch.sdk.jobs.handle import JobHandle  # a read that does not follow is faster without the import
        from orch.sdk.script.attached_output import AttachedOutput

        return AttachedOutput(JobHandle(self._call.client, self._job_id), self._over, lambda _: None, lambda _: None)

    def _notice_end(self) -> None:
        request, index = api.get_state_job(self._job_id), 0
        with suppress(OrchError):  # `_discover` reports an error, and also finds the end
            while not self._over.is_set():
                state, meta = request.exchange(self._call.client, index=index, wait=POLL)
                index = meta.index
                if _has_ended(state) or state.get("Deadlock"):
                    self._over.set()

    def _print(self, blocks: Iterator[tuple[Key, bytes]]) -> None:
        unfinished, attempt = None, ""
        for key, block in blocks:
            if not self._has_prefixes and attempt != (attempt := self._attempt_of[key[0]]) and attempt:
                self._call.warn(self._call.colour(f"--- {attempt.strip(' ()')} ---", "2"))
            prefix, is_followed = self._streams[key]
            start = b""
            if key != unfinished:
                start = b"\n" + prefix if unfinished else prefix
            if prefix:
                block = block[:-1].replace(b"\n", b"\n" + prefix) + block[-1:]
            if prefix and is_followed and self._call.is_terminal:
                block = (b"\r" + prefix).join(REDRAW.split(block))
            self._call.stdout.write_raw(start + block)
            unfinished = None if block.endswith(b"\n") else key

    def _last_attempt(self, key: Key) -> Key:
        alloc_id, task, kind = key
        previous = self._previous.get((alloc_id, task), "")
        if self._has_prefixes or self._streams[key][1]:
            return previous, task, kind
        return (previous, task, self._kinds[-1]) if kind == self._kinds[0] else (alloc_id, task, self._kinds[0])

    def _discover(self, follows: bool) -> tuple[Iterator[Key], bool]:
        """The new streams, and whether more tasks may start."""
        with self._call.trying("Error: cannot list the job allocations"):
            state = self._call.send(api.get_state_job(self._job_id)) if follows else None
            found = self._call.read(api.get_job_allocations(self._job_id))
        if state is not None:
            with self._call.trying("Error: cannot follow the logs"):
                check_deadlock(state)
        is_over = state is None or _has_ended(state)
        if is_over:
            self._over.set()
        by_id = {one["ID"]: one for one in (*self._ended_replicas, *found)}
        found = [one for one in by_id.values() if one["JobVersion"] >= self._version]
        self._previous = previous_attempts(found)
        return self._new_streams(found, follows), not is_over

    def _new_streams(self, allocs: Sequence[responses.AllocationListStub], follows: bool) -> Iterator[Key]:
        """Yield each stream when its read may start."""
        shown = ""
        for alloc, attempt in self._labelled(allocs):
            if self._group not in ("", alloc["TaskGroup"]):
                continue
            if attempt != shown:  # first finish the logs that are not followed
                for _ in range(PARALLEL_READS):
                    self._slots.acquire()
                self._slots.release(PARALLEL_READS)
            shown = attempt
            for task, state in sorted((alloc["TaskStates"] or {}).items()):
                if nanoseconds(state["StartedAt"]) and self._task in ("", task):
                    yield from self._add(alloc, task, attempt, follows and alloc["ClientStatus"] not in TERMINAL)

    def _add(self, alloc: responses.AllocationListStub, task: str, attempt: str, follows: bool) -> Iterator[Key]:
        colour = COLOURS[len(self._streams) // len(self._kinds) % len(COLOURS)]
        name = alloc["Name"].removeprefix(f"{self._job_id}.")
        self._attempt_of[alloc["ID"]] = attempt
        prefix = self._call.colour(f"{name} {task}{attempt} |", colour) + " " if self._has_prefixes else ""
        for kind in self._kinds:
            if (key := (alloc["ID"], task, kind)) not in self._streams:
                self._streams[key] = self._call.stdout.encoded(prefix), follows
                if not follows:
                    self._slots.acquire()
                yield key

    def _blocks(self, key: Key) -> Iterator[tuple[Key, bytes]]:
        _, follows = self._streams[key]
        on_gap = partial(warn_of_gap, self._call, *key)
        try:
            if self._is_tail:
                chunks = tail_of(self._call, *key, follow=follows)
            elif follows:
                chunks = replace(self._attached, on_gap=on_gap).read(key[:2], key[2])
            else:
                chunks = log_chunks(self._call.client, *key, on_gap=on_gap)
            is_only_stream = not self._has_prefixes and len(self._kinds) == 1
            for number, block in enumerate(chunks if is_only_stream else line_blocks(chunks, is_live=follows)):
                if number == 0 and block.startswith(ARCHIVE_UNREADABLE):
                    self._errors[key[0]] = OrchError(IN_ARCHIVE)
                yield key, block
        except OrchError as error:
            self._errors[key[0]] = error
        if not follows:
            self._slots.release()
