"""Turns blocked jobs into demand for Ray's autoscaler: placement groups that stay pending until a host has capacity.

A granted group has done its job and is removed at once, so that it does not take the capacity from the blocked job. If
the job stays blocked, more capacity may not be what it lacks, so its demand returns only after an exponential backoff.

Demand never exceeds a quota, so a job that no host helps could keep the team's other jobs from asking. Such a job
therefore *stalls*: it moves behind all other jobs, and moves there again whenever it has asked in vain for another
`STALLED_SECONDS`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from hashlib import blake2b
from math import ceil, inf
from typing import Final, NamedTuple, final

from orch.core.ledger.allowance import Allowance
from orch.core.ledger.layout import ACCELERATORS, CPU, DEFAULT_CORE_MHZ, MEMORY, MIB, core_speed
from orch.core.scheduling.ask import Ask
from orch.core.scheduling.assignment.shares import ShareRequest
from orch.core.scheduling.feasibility.distinct import wants_distinct_hosts
from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import SYSBATCH, SYSTEM, Job
from orch.model.jobs.resources import RequestedDevice
from orch.model.util.backoff import delay_after

MAX_PER_GROUP: Final = 100
MAX_TOTAL: Final = 1000
FIRST_BACKOFF: Final = 30.0
MAX_BACKOFF: Final = 3600.0
STALLED_SECONDS: Final = 900.0
"""Demand stalls when it has asked for this long without progress. In that time even a GPU host would have started."""
STALLED_RETRIES: Final = 2
"""Demand also stalls once Ray has granted it this often in vain."""


@dataclass(frozen=True, slots=True)
class Need:
    """What one blocked task group asks of Ray's autoscaler.

    `count` bundles of Ray resources would place the `queued` allocations of one task group.

    A gang needs one placement group, with a bundle for its first member and `others` for the remaining members.
    """

    bundle: Mapping[str, float]
    count: int
    queued: int
    others: tuple[Mapping[str, float], ...] = ()
    is_spread: bool = False
    """Whether each bundle needs a host of its own."""
    withheld: int = 0
    """The further queued allocations, for which the quota leaves nothing. If that is all of them, `count` is 0."""

    @property
    def bundles(self) -> tuple[Mapping[str, float], ...]:
        """The bundles of each placement group."""
        return (self.bundle, *self.others)


def blocked_needs(snapshot: Snapshot, stalled: Mapping[str, float] | None = None) -> dict[str, Need]:
    """The needs of blocked task groups within their quotas, under keys for group names.

    The needs use up the quotas in order: by priority, and then the `stalled` needs by the time of their last stall.
    """
    speeds = (core_speed(node) for node in snapshot.nodes() if node.node_resources.cpu.total_cpu_cores)
    core_mhz = next(speeds, DEFAULT_CORE_MHZ)
    blocked, stalled_at = list(_blocked(snapshot)), stalled or {}
    blocked.sort(key=lambda one: (stalled_at.get(one.key, -inf), -one.job.priority))
    needs = {}
    allowance = Allowance(snapshot)
    for key, job, queued in blocked:
        admitted = job_needs(job, allowance.take(job, queued), core_mhz)
        need = next(iter(admitted.values()), Need({}, count=0, queued=0))
        needs[key] = replace(need, withheld=sum(queued.values()) - need.queued)
    return needs


class _Blocked(NamedTuple):
    """What one need is for: a task group, or all task groups of a gang."""

    key: str
    job: Job
    queued: Mapping[str, int]


def _blocked(snapshot: Snapshot) -> Iterator[_Blocked]:
    for job in snapshot.jobs():
        if job.stop or job.type in (SYSTEM, SYSBATCH) or not snapshot.blocked_evals_by_job(job.namespace, job.id):
            continue
        summary = snapshot.job_summary(job.namespace, job.id)
        counts = summary.summary if summary else {}
        names = [group.name for group in job.task_groups if group.name in counts]
        queued = {name: counts[name].queued for name in names if counts[name].queued > 0}
        if not job.is_gang:
            yield from (_Blocked(_key(job, name), job, {name: count}) for name, count in queued.items())
        elif queued:
            yield _Blocked(_key(job, ""), job, queued)


def _key(job: Job, group: str) -> str:
    return blake2b(repr((job.namespace, job.id, job.version, group)).encode(), digest_size=8).hexdigest()


def job_needs(job: Job, queued: Mapping[str, int], core_mhz: float) -> dict[str, Need]:
    """A job's needs by task group. A gang has one need, or a single free host would satisfy each member in turn."""
    groups = [group for group in job.task_groups if group.name in queued]
    if not (job.is_gang and groups):
        return {group.name: _need(Ask(job, group), queued[group.name], core_mhz) for group in groups}
    apart = [group for group in groups if wants_distinct_hosts(group.constraints)]
    is_spread = wants_distinct_hosts(job.constraints) or (len(apart) == len(groups) == 1)
    bundles: list[Mapping[str, float]] = []
    for group in groups:
        count = min(queued[group.name], MAX_TOTAL)
        need = _need(Ask(job, group), 1 if is_spread else count, core_mhz, MAX_TOTAL)
        bundles += [need.bundle] * (count if is_spread else need.count)
    return {"": Need(bundles[0], 1, sum(queued.values()), tuple(bundles[1:MAX_TOTAL]), is_spread)}


def _need(ask: Ask, queued: int, core_mhz: float, limit: int = MAX_PER_GROUP) -> Need:
    """Small allocations share a bundle, because orch reserves whole CPUs and whole cards."""
    amounts = {CPU: ask.cores + ask.usage.cpu / core_mhz}
    for name, amount in _accelerators(ask.devices):
        amounts[name] = amounts.get(name, 0) + amount
    largest = max(amounts.values())
    together = min(max(int(1 / largest), 1), queued) if largest else queued
    bundle = {name: float(ceil(round(amount * together, 6))) for name, amount in amounts.items() if amount}
    bundle[MEMORY] = float(max(ask.usage.memory, 1) * together * MIB)
    return Need(bundle, min(ceil(queued / together), limit), queued)


def _accelerators(requests: tuple[RequestedDevice, ...]) -> Iterator[tuple[str, float]]:
    """A share that is given in MiB counts as a whole card, since the size of a future card is unknown."""
    for request in requests:
        for name, kinds in ACCELERATORS.items():
            if kinds[0][1] in request.name.split("/")[:2]:
                yield name, (request.options.gpus if isinstance(request, ShareRequest) else 0) or request.count


@dataclass(slots=True)
class _Attempt:
    """What a need has tried since its last progress."""

    blocked: int
    """All queued allocations. The quota's part of them changes with other jobs, which is no progress."""
    asked: float = 0.0
    """The seconds in which the need has had a part of its quota, since its last stall."""
    stalled_at: float | None = None
    retries: int = 0
    retry_at: float | None = None
    granted: set[int] = field(default_factory=set)

    def wait(self, seconds: float, now: float) -> None:
        """Count time without progress: end a backoff that is over, and stall if that is due."""
        self.asked += seconds
        if self.retry_at is not None and now >= self.retry_at:
            self.retries, self.retry_at, self.granted = self.retries + 1, None, set()
        if self.asked >= STALLED_SECONDS or (self.stalled_at is None and self.retries >= STALLED_RETRIES):
            self.asked, self.stalled_at = 0.0, now


@final
class Demand:
    """Which demand groups should exist. A group's name is `KEY/NUMBER`."""

    def __init__(self) -> None:
        self._attempts: dict[str, _Attempt] = {}
        self._updated_at = 0.0

    def groups(self, needs: Mapping[str, Need], now: float) -> dict[str, Need]:
        """The need behind each group. A change in the number of queued allocations ends the backoff and the stall."""
        known, self._attempts = self._attempts, {}
        elapsed, self._updated_at = now - self._updated_at, now
        groups: dict[str, Need] = {}
        for key, need in needs.items():
            attempt, blocked = known.get(key), need.queued + need.withheld
            if attempt is None or attempt.blocked != blocked:
                attempt = _Attempt(blocked)
            elif need.count:
                attempt.wait(elapsed, now)
            self._attempts[key] = attempt
            numbers = [number for number in range(need.count) if number not in attempt.granted]
            groups |= {f"{key}/{number}": need for number in numbers[: MAX_TOTAL - len(groups)]}
        return groups

    def stalled(self) -> dict[str, float]:
        """The time of the last stall, for each need for which no host has come, or which new hosts did not help."""
        return {key: one.stalled_at for key, one in self._attempts.items() if one.stalled_at is not None}

    def granted(self, name: str, now: float) -> None:
        """Ray has found capacity for a group."""
        key, _, number = name.partition("/")
        if attempt := self._attempts.get(key):
            attempt.granted.add(int(number))
            attempt.retry_at = now + delay_after(attempt.retries, FIRST_BACKOFF, MAX_BACKOFF)
