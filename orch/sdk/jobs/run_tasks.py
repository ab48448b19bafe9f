"""Finds the running tasks of a run, in which a command can start."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

import msgspec

from orch.model import responses
from orch.model.allocs.index import index_in
from orch.model.errors import BadRequest, Forbidden, NotFound, Unavailable
from orch.model.jobs.state import State
from orch.model.run_data.names import LAUNCH_SUFFIX
from orch.model.runs.listing import JobListing, ListedJob, is_pattern
from orch.model.runs.run_json import run_of
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.task.pasting import shell_command

TASK: Final = "main"
ENDED: Final = (State.SUCCEEDED, State.FAILED, State.STOPPED, State.UNKNOWN)
FINISHED_CANDIDATES: Final = 50
"""A failed run that is held counts as finished, and later runs of the same name may have ended since."""
POLL_SECONDS: Final = 0.1
QUIET_SECONDS: Final = 1.0
PROGRESS_SECONDS: Final = 10.0

Tell = Callable[[str], None]
_log: Final = logging.getLogger("orch.sdk").warning


class RunTask(NamedTuple):
    """What an exec request names. `rank` is a gang's rank, or else the index of a worker or a replica."""

    job_id: str
    namespace: str
    alloc_id: str
    task: str
    rank: int


def find_task(client: Client, run: str, rank: int = 0, *, tell: Tell = _log) -> RunTask:
    """The task of a run's rank. `run` is an ID, a prefix, a name or a pattern. `tell` gets the progress of a wait.

    Raises: OrchError, which says why no command can start there.
    """
    (task,) = running_tasks(client, find_run(client, run), rank, tell=tell)
    return task


def find_run(client: Client, word: str) -> ListedJob:
    """Of several runs, those that have not ended come first, then the user's, then the newest. Raises: OrchError."""
    namespace = client.namespace or "default"
    try:
        named = _without_schedules(client, _listed(client, word) or _with_prefix(client, word))
    except Forbidden:
        raise Forbidden(f'this token may not read the runs of namespace "{namespace}"') from None
    if not named:
        raise NotFound(f'namespace "{namespace}" has no run "{word}"; `orch ls` lists the runs')
    candidates = [job for job in named if job.id == word] or [job for job in named if job.state not in ENDED] or named
    if len(candidates) > 1:
        own = {(job.namespace, job.id) for job in _listed(client, word, mine=True)}
        candidates = [job for job in candidates if (job.namespace, job.id) in own] or candidates
    job = max(candidates, key=lambda job: job.index)
    if not (job.is_run or job.state in ENDED or run_of(api.get_job(job.id, namespace=job.namespace).send(client))):
        raise BadRequest(
            f"job {job.id} is no run: `{shell_command('orch exec -job', job.id)} COMMAND` enters a job file's task"
        )
    return job


def _listed(client: Client, word: str, *, mine: bool = False) -> Sequence[ListedJob]:
    if not word:
        return ()
    reply = client.get("/v1/runs/list", match=word, mine=mine or None, finished=FINISHED_CANDIDATES)
    return msgspec.convert(reply.data or {}, JobListing).jobs


def _without_schedules(client: Client, named: Sequence[ListedJob]) -> Sequence[ListedJob]:
    """A schedule has no task, so it stands for its launches, and for the runs whose name its ID hides in a list.

    Raises: BadRequest if there is no such run.
    """
    schedules = [job for job in named if job.schedule]
    runs = [job for job in named if not job.schedule]
    for schedule in schedules:
        runs += _listed(client, f"{schedule.id}{LAUNCH_SUFFIX}*")
        runs += (job for job in _listed(client, f"{schedule.id}-*") if job.name == schedule.id)
    if schedules and not runs:
        forcing = shell_command("orch job periodic force", schedules[0].id)
        raise BadRequest(f"schedule {schedules[0].id} has launched no run yet: `{forcing}` launches one now")
    return runs


def _with_prefix(client: Client, word: str) -> Sequence[ListedJob]:
    ids = sorted({job["ID"] for job in api.get_jobs(prefix=word).send(client)}) if word and not is_pattern(word) else []
    if len(ids) > 1:
        raise BadRequest(f'several jobs start with "{word}"; type more of the ID: {", ".join(ids[:10])}')
    return [job for job_id in ids for job in _listed(client, job_id) if job.id == job_id]


def running_tasks(
    client: Client, job: ListedJob, rank: int, *, with_others: bool = False, tell: Tell = _log
) -> list[RunTask]:
    """The task of this rank, and `with_others` those of all other ranks. Waits while they start. Raises: OrchError."""
    if job.state in ENDED:
        raise _ended(job.id, job.state)
    began = time.monotonic()
    next_line = QUIET_SECONDS
    while True:
        allocs = api.get_job_allocations(job.id, namespace=job.namespace).send(client)
        oldest_first = sorted(allocs, key=lambda alloc: alloc["CreateIndex"])
        by_rank = {index_in(alloc["Name"], job.id, alloc["TaskGroup"]): alloc for alloc in oldest_first}
        live = {number: alloc for number, alloc in by_rank.items() if _is_live(alloc)}
        ranks = [rank, *(sorted(live.keys() - {rank}) if with_others else ())]
        if rank not in live:
            _check_state(client, job, rank, sorted(live))
        elif all([_is_running(job, live[number]) for number in ranks]):  # noqa: C419 - each may raise
            return [RunTask(job.id, job.namespace, live[number]["ID"], TASK, number) for number in ranks]
        seconds = time.monotonic() - began
        if seconds >= next_line:
            tell(f"Waiting while run {job.id} starts ({seconds:.0f} s)")
            next_line += PROGRESS_SECONDS
        time.sleep(POLL_SECONDS)


def _is_live(alloc: responses.AllocationListStub) -> bool:
    return alloc["DesiredStatus"] == "run" and alloc["ClientStatus"] in ("pending", "running", "unknown")


def _is_running(job: ListedJob, alloc: responses.AllocationListStub) -> bool:
    if alloc["ClientStatus"] == "unknown":
        raise Unavailable(
            f"node {alloc['NodeName']} of run {job.id} is disconnected: try again when `orch node status` says ready"
        )
    return any(state["State"] == "running" for state in (alloc["TaskStates"] or {}).values())


def _check_state(client: Client, job: ListedJob, rank: int, live_ranks: Sequence[int]) -> None:
    """Returns only if the rank is about to be placed."""
    if live_ranks:
        raise BadRequest(
            f"run {job.id} has no running rank {rank}; choose with -rank from {', '.join(map(str, live_ranks))}"
        )
    state = api.get_state_job(job.id, namespace=job.namespace).send(client)
    if state["State"] in ENDED:
        raise _ended(job.id, state["State"])
    if state["State"] in (State.QUEUED, State.STARTING) and not state["IsWaiting"]:
        return
    cause = f": {state['Cause']}" if state["Cause"] else ""
    raise BadRequest(
        f"run {job.id} has no task now ({state['State']}{cause}); see `{shell_command('orch status', job.id)}`"
    )


def _ended(job_id: str, state: str) -> BadRequest:
    return BadRequest(
        f"run {job_id} has ended ({state}), so no command can start there. `{shell_command('orch outputs', job_id)}` "
        "downloads its files, and -keep-on-failure holds a later run after a failure"
    )
