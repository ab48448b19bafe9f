"""Finds jobs by the words that users have for their runs: an ID, a name, a pattern, or nothing for the latest run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from orch.cli.command import Call
from orch.cli.failure import Failure, NoSuchJob
from orch.model.errors import Forbidden
from orch.model.runs.listing import JobListing, ListedJob, is_pattern

CANDIDATES: Final = 2
"""The finished jobs that a lookup needs: the newest, and another that shows whether the word is ambiguous."""


def read_listing(call: Call, **params: str | int | bool | None) -> JobListing | None:
    """None for a token that may not read jobs. Raises: Failure."""
    with call.trying("Error: cannot list the jobs"):
        try:
            return msgspec.convert(call.client.get("/v1/runs/list", **params).data or {}, JobListing)
        except Forbidden:
            return None


def _jobs(call: Call, **params: str | int | bool) -> Sequence[ListedJob]:
    listing = read_listing(call, finished=CANDIDATES, **params)
    return listing.jobs if listing else ()


def _named_jobs(call: Call, word: str) -> Sequence[ListedJob]:
    """Raises: Failure for a pattern that matches no job, or that cannot be looked up."""
    listing = read_listing(call, finished=CANDIDATES, match=word)
    if listing and listing.jobs:
        return listing.jobs
    if not is_pattern(word):
        return ()
    if listing is None:
        raise Failure(f"A pattern needs the read-job capability; use an ID of `{call.program} job status`")
    raise NoSuchJob(f'No job matches "{word}"; `{call.program} ls` lists the jobs')


def chosen_job(call: Call, word: str) -> str:
    """The ID of the job that a word names, or without a word the ID of the user's latest run.

    Of several jobs with one name, this is the user's newest job, or else the newest of all. A word that names no job is
    returned unchanged, since it may be the prefix of an ID. Raises: Failure.
    """
    if not word:
        return _announce(call, _own_latest_run(call), "Your latest run")
    named = _named_jobs(call, word)
    if not named or any(job.id == word for job in named):
        return word
    if len(named) == 1:
        return _announce(call, named[0], "Job")
    own = _jobs(call, match=word, mine=True)
    return _announce(call, max(own or named, key=lambda job: job.index), f"{'Your' if own else 'The'} newest match")


def _own_latest_run(call: Call) -> ListedJob:
    listing = read_listing(call, mine=True, runs=True, finished=1)
    if listing is None:
        raise call.usage_error("Name a job: finding your latest run needs the read-job capability")
    if not listing.jobs:
        raise Failure(
            f"You have no recent run. `{call.program} run` starts a run, and `{call.program} ls` lists all jobs"
        )
    # What a run has started is not the user's latest run. Inside a run, the list has only such jobs.
    return max(listing.jobs, key=lambda job: (-len(job.parent_runs), job.index))


def _announce(call: Call, job: ListedJob, label: str) -> str:
    call.client.namespace = job.namespace
    call.warn(call.colour(f"{label}: {job.id} ({job.state})", "2"))
    return job.id


def jobs_to_stop(call: Call, word: str) -> Sequence[ListedJob]:
    """The job with this ID, or the user's unfinished jobs that the word names; empty if the word names no job.

    Without such a job, the result has finished jobs. Raises: Failure if only other users' jobs are unfinished.
    """
    named = _named_jobs(call, word)
    if not named or any(job.id == word for job in named):
        return named
    if own := [job for job in _jobs(call, match=word, mine=True) if not job.is_finished]:
        return own
    named = _named_jobs(call, word)  # a job of the user may have finished since the first list
    if others := [job.id for job in named if not job.is_finished]:
        raise Failure(f'"{word}" names only jobs of other users, which are stopped by ID: {", ".join(others[:10])}')
    return named


def own_unfinished_runs(call: Call) -> Sequence[ListedJob]:
    """Raises: Failure."""
    listing = read_listing(call, mine=True, runs=True, finished=0)
    if listing is None:
        raise call.usage_error("Name the jobs: finding your runs needs the read-job capability")
    return listing.jobs
