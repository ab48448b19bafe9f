"""The words in which every client says what became of a job. `core/job_state/` chooses among them."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final


class State(StrEnum):
    """A job's state. The values are part of the API."""

    QUEUED = "queued"
    CANNOT_FIT = "cannot fit"
    STARTING = "starting"
    RUNNING = "running"
    IDLE = "idle"
    HELD = "held"
    DEPLOYING = "deploying"
    NEEDS_PROMOTION = "needs promotion"
    DEPLOYMENT_FAILED = "deployment failed"
    DEGRADED = "degraded"
    CRASH_LOOP = "crash loop"
    SLEEPING = "sleeping"
    SCALED_TO_ZERO = "scaled to zero"
    PERIODIC = "periodic"
    PARAMETERIZED = "parameterized"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    STOPPED = "stopped"
    UNKNOWN = "unknown"


MEANINGS: Final[Mapping[State, str]] = {
    State.QUEUED: "waits for resources, a quota, a dependency or a scheduler",
    State.CANNOT_FIT: "waits, and would not fit the ready nodes even if they were empty",
    State.STARTING: "is placed, and its nodes prepare the tasks",
    State.RUNNING: "runs without a problem",
    State.IDLE: "is a kept worker that waits for a further call",
    State.HELD: "keeps its allocations for its user: a failed run with `-keep-on-failure`, or a detached shell",
    State.DEPLOYING: "rolls out a version",
    State.NEEDS_PROMOTION: "has healthy canaries, which wait for `orch job promote`",
    State.DEPLOYMENT_FAILED: "runs, but the rollout of its present version has failed",
    State.DEGRADED: "runs, and has a problem",
    State.CRASH_LOOP: "has a task that was restarted at least twice, last within ten minutes",
    State.SLEEPING: "is an endpoint without replicas, which a request wakes",
    State.SCALED_TO_ZERO: "has a count of 0 in every group",
    State.PERIODIC: "launches jobs on a schedule",
    State.PARAMETERIZED: "launches a job at each dispatch",
    State.SUCCEEDED: "has finished all of its work",
    State.FAILED: "has ended without success, or is a service of which nothing runs after a failure",
    State.STOPPED: "was stopped, or was scaled to 0 workers, before it had ended",
    State.UNKNOWN: "has ended, and not all of its allocations are on record",
}
"""The manual's table. Each text continues "The job"."""

OF_OUTCOME: Final[Mapping[str, State]] = {
    "complete": State.SUCCEEDED,
    "failed": State.FAILED,
    "stopped": State.STOPPED,
    "unknown": State.UNKNOWN,
}
"""By the status of a finished job's outcome, which history stores."""


OWN_FAILURE: Final = 125
"""The exit code for any failure that is not the program's own, as with `docker run` and timeout(1)."""


class Goal(StrEnum):
    """What a program can wait for."""

    RUNNING = "running"
    HEALTHY = "healthy"
    COMPLETE = "complete"


class Reach(StrEnum):
    """How a job stands towards a goal."""

    REACHED = "reached"
    PENDING = "pending"
    IMPOSSIBLE = "impossible"


class Verdict(StrEnum):
    """What has become of an endpoint's release."""

    PENDING = "pending"
    READY = "ready"
    FAILED = "failed"
    REPLACED = "replaced"
