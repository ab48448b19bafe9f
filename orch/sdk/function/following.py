"""Follows the calls of a job to its end: for a function, a map, an array, a kept worker's call and an executor."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Final, NamedTuple, Protocol

from orch.model import responses
from orch.model.runs.calls import OutcomePage
from orch.sdk.client.sync_client import Client
from orch.sdk.jobs.job_text import evidence, goal_of

POLL_SECONDS: Final = 1.0
"""How long to wait for outcomes before the job is read again."""


class Followed(Protocol):
    """What `follow` needs of a `JobHandle`."""

    client: Client
    id: str

    def _watch(
        self, goal: str, timeout: float, begun: float, *, blocks: bool = True
    ) -> Iterator[responses.JobState]: ...


class JobEnd(NamedTuple):
    """A job has ended, so a call that has no outcome yet gets none."""

    job: Followed
    state: responses.JobState

    def explanation(self) -> Callable[[int], str]:
        """Gives the message for the position of such a call. This reads the end of a worker's stderr."""
        reason = goal_of(self.state, "complete")["Why"] or "all allocations have succeeded"
        reason += evidence(self.job.client, self.state, reason)
        return lambda call: f"call {call} of job {self.job.id!r} did not finish: {reason}"


def follow(
    job: Followed,
    read: Callable[[float], OutcomePage],
    timeout: float,
    begun: float,
    *,
    reads_first: bool = False,
    poll_seconds: float = POLL_SECONDS,
) -> Iterator[OutcomePage | JobEnd]:
    """The job's pages as they arrive, and then its end. `read` waits for a page for so many seconds.

    With `reads_first`, calls that finish soon cost no request for the job's state. `begun` is a monotonic time.
    Raises: Timeout; OrchError if a later version has replaced the job.
    """
    if reads_first:
        yield from _pages(read, min(begun + timeout, time.monotonic() + poll_seconds))
    for state in job._watch("complete", timeout, begun, blocks=False):
        if state["IsFinished"]:
            yield from _pages(read, time.monotonic())
            yield JobEnd(job, state)
            return
        yield from _pages(read, min(begun + timeout, time.monotonic() + poll_seconds))


def _pages(read: Callable[[float], OutcomePage], until: float) -> Iterator[OutcomePage]:
    """The pages that arrive until this time, and at least those that the job has now."""
    while True:
        page = read(max(until - time.monotonic(), 0))
        yield page
        if time.monotonic() >= until and not page.has_more:
            return
