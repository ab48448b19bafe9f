"""The restart policy: whether a task that exited restarts on its node, and after what delay.

A policy allows some attempts in an interval. The interval starts with the tracker, and again with the first outcome
after its end, which is inclusive. A stop or a requested restart never uses up an
attempt. Asking for the decision without any report counts as an attempt, as in Nomad.
"""

from __future__ import annotations

from typing import Final, Literal, NamedTuple, final

import msgspec

from orch.model.allocs.exit_rules import UNPUBLISHED, rule_for
from orch.model.allocs.gang import UNRECOVERABLE as UNRECOVERABLE
from orch.model.jobs.job import BATCH, SYSBATCH, JobOptions
from orch.model.jobs.policies import RestartPolicy
from orch.model.jobs.task import Lifecycle
from orch.model.spec.files.durations import format_duration
from orch.model.values import SECOND

NO_RESTARTS: Final = "Policy allows no restarts"
SUCCESSFUL: Final = "Restart unnecessary as task terminated successfully"
WITHIN_POLICY: Final = "Restart within policy"
IN_GANG: Final = "The task is part of a gang; the servers apply the restart policy to the whole gang"
CHARGED_TO_ITEM: Final = "The worker was killed during an item, which does not count as an attempt of the worker"
DELAYED: Final = "Exceeded allowed attempts, applying a delay"

JITTER: Final = 0.25
"""A restart delay is longer by up to this fraction, so that tasks that failed together do not restart together."""


class ExitResult(msgspec.Struct, frozen=True, kw_only=True):
    """How a task exited. `error` is the reason if no exit code is known."""

    exit_code: int = 0
    signal: int = 0
    oom_killed: bool = False
    error: str = ""
    lost_output: int = 0
    """Bytes of output that could not be written because the disk was full or failed."""
    is_charged_to_item: bool = False
    """The task is a worker, and was killed during an item. The item loses an attempt, and the task does not."""
    cannot_publish: bool = False
    """The program has succeeded, but its files cannot become a version. No further attempt follows."""
    exception: str = ""
    """What a run's Python or its launcher has reported as its end."""

    @property
    def is_successful(self) -> bool:
        """Whether the task exited with code 0."""
        return self.exit_code == 0 and self.signal == 0 and not self.error


RestartDecision = Literal["", "Restarting", "Not Restarting", "Terminated", "Killed"]


class Decision(NamedTuple):
    """The restart decision. `delay`, in ns, applies to a restart."""

    verdict: RestartDecision
    reason: str = ""
    delay: int = 0


class _Reports(msgspec.Struct, frozen=True):
    """What was reported since the last decision."""

    exit: ExitResult | None = None
    start_error_recoverable: bool | None = None
    restart_wanted: bool = False
    check_failed: bool = False
    stalled: bool = False
    killed: bool = False


@final
class RestartTracker:
    """The restart attempts of one task. Report each outcome, then call `decide`."""

    def __init__(self, policy: RestartPolicy, *, restarts_on_success: bool, now: int, is_gang: bool = False) -> None:
        self.options: JobOptions | None = None
        """The job's `orch` block, which has the exit-code rules."""
        self._is_gang = is_gang
        self.policy = policy
        self.count = 0
        self.reason = ""
        self.restarts_on_success = restarts_on_success
        self._interval_start = now
        self._reports = _Reports()

    def change_policy(self, policy: RestartPolicy) -> None:
        """Apply another policy; attempts so far still count."""
        self.policy = policy

    def exited(self, result: ExitResult) -> None:
        """The task exited."""
        self._reports = msgspec.structs.replace(self._reports, exit=result)

    def start_failed(self, *, recoverable: bool) -> None:
        """Record that the task failed to start."""
        self._reports = msgspec.structs.replace(self._reports, start_error_recoverable=recoverable)

    def restart_asked(self) -> None:
        """A restart was requested, which uses up no attempt."""
        self._reports = msgspec.structs.replace(self._reports, restart_wanted=True)

    def check_failed(self) -> None:
        """A health check requests a restart, which counts as a failure."""
        self._reports = msgspec.structs.replace(self._reports, check_failed=True)

    def stalled(self) -> None:
        """The task is stopped for a stall, which is a failure even if the task then exits with code 0."""
        self._reports = msgspec.structs.replace(self._reports, check_failed=True, stalled=True)

    def killed(self) -> None:
        """The task was stopped."""
        self._reports = msgspec.structs.replace(self._reports, killed=True)

    def decide(self, *, now: int, fraction: float) -> Decision:
        """Decide whether and when to restart. `fraction` is a random number in [0, 1) that sets the jitter."""
        reports, self._reports = self._reports, _Reports()
        decision = self._decide(reports, now, fraction)
        self.reason = decision.reason
        return decision

    def _decide(self, reports: _Reports, now: int, fraction: float) -> Decision:
        if reports.killed:
            return Decision("Killed")
        if reports.restart_wanted:
            return Decision("Restarting")
        if reports.exit is not None and reports.exit.cannot_publish:
            return Decision("Not Restarting", UNPUBLISHED)
        if (
            reports.exit is not None
            and not reports.check_failed
            and (rule := rule_for(self.options, reports.exit.exit_code))
        ):
            return Decision("Not Restarting", rule)
        if reports.exit is not None and reports.exit.is_charged_to_item:
            return Decision("Restarting", CHARGED_TO_ITEM, max(self.policy.delay, SECOND))
        done = not self.restarts_on_success and reports.exit is not None and reports.exit.is_successful
        done = done and not reports.stalled
        if self.policy.attempts == 0:
            return Decision("Terminated" if done else "Not Restarting", NO_RESTARTS)
        self._count_attempt(now)
        if reports.start_error_recoverable is False:
            return Decision("Not Restarting", UNRECOVERABLE)
        if done and reports.start_error_recoverable is None:
            return Decision("Terminated", SUCCESSFUL)
        if reports == _Reports():
            return Decision("", self.reason)
        return self._after_failure(now, fraction)

    def _count_attempt(self, now: int) -> None:
        if now > self._interval_start + self.policy.interval:
            self.count = 0
            self._interval_start = now
        self.count += 1

    def _after_failure(self, now: int, fraction: float) -> Decision:
        if self._is_gang:
            return Decision("Not Restarting", IN_GANG)
        if self.count <= self.policy.attempts:
            delay = max(self.policy.delay, 1)
            delay += int(delay * JITTER * fraction)
            return Decision("Restarting", WITHIN_POLICY, delay)
        if self.policy.mode == "fail":
            interval = format_duration(self.policy.interval)
            reason = f'Exceeded allowed attempts {self.policy.attempts} in interval {interval} and mode is "fail"'
            return Decision("Not Restarting", reason)
        return Decision("Restarting", DELAYED, self._interval_start + self.policy.interval - now)


def restarts_on_success(job_type: str, lifecycle: Lifecycle | None) -> bool:
    """Whether a task restarts after a successful exit: services and sidecars do, batch and lifecycle tasks do not."""
    if lifecycle is not None and lifecycle.hook:
        return lifecycle.sidecar and lifecycle.hook != "poststop"
    return job_type not in (BATCH, SYSBATCH)
