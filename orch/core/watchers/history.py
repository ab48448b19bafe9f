"""Decides which job history the servers evict, and which history has expired."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import histories, is_in_state
from orch.core.watchers.results import HistoryPolicy, awaits_notice
from orch.model.command import HistoryUpdate
from orch.model.jobs.job_history import LOSS_SHOWN, HistoryKey, HistoryLoss, JobHistory
from orch.model.options.server import HISTORY_MAX_JOBS, HISTORY_MAX_MB
from orch.model.tenants.security import policy_of
from orch.model.tenants.shares import eviction_order

MAX_KEYS: Final = 2000
"""Jobs of each kind in one command."""
LARGE_BYTES: Final = 512 << 20
RELIEF_BYTES: Final = 1 << 30
"""What one round evicts from a store that is low on space."""
NO_ARCHIVE: Final = "it was evicted while it waited for an archive that is no longer configured"
TOO_MUCH: Final = "its checkpoint was evicted, because more than archive.max_pending_mb waited for the archive"
LOW_SPACE: Final = "its checkpoint or outputs were evicted early, because the run data store was low on space"
QUOTA: Final = "its checkpoint or outputs were evicted, because the namespace had reached its max_stored_bytes"
BUDGET: Final = "its checkpoint or outputs were evicted, because history exceeded history.max_mb"
TOO_MANY: Final = "it was evicted, because history had more than history.max_jobs"
EXPIRED: Final = "it was deleted, because it was older than archive.retention"


class Kind(IntEnum):
    """What a namespace gives up, in this order."""

    CHECKPOINT = 0
    LARGE_OUTPUTS = 1
    OUTPUTS = 2
    PIECES = 3


class Item(NamedTuple):
    """A part of one job's history. `is_pending`: the part waits for the archive."""

    kind: Kind
    time: int
    key: HistoryKey
    size: int
    is_pending: bool = False


def stored_bytes(row: JobHistory) -> int:
    """The size of the job's pieces on each server."""
    return sum(piece.size for piece in row.pieces)


def trim(
    state: Snapshot,
    policy: HistoryPolicy,
    run_data: Mapping[str, int],
    *,
    now: int,
    cached: Mapping[str, int] | None = None,
    is_low: bool = False,
    doubt: int = 0,
) -> HistoryUpdate:
    """Evict what exceeds a limit, purge what has expired, and announce the results that will expire soon.

    `run_data` is what namespaces store besides history, and `cached` what their caches take. Ages are `doubt` shorter
    than `now` says.
    """
    rows = {key: row for key, row in histories(state).items() if not row.is_purged}
    collected = {key for key in rows if not is_in_state(state, key)}
    items = sorted(item for key, row in rows.items() for item in _items(row, policy, is_collected=key in collected))
    evicted = dict.fromkeys(_over_quota(state, items, run_data, cached or {}), QUOTA)
    kept = {key for key, row in rows.items() if row.is_kept}
    settled = [item for item in items if not item.is_pending and item.key not in kept and item not in evicted]
    limits = _Limits(rows, collected - kept, settled, policy)
    due, purged = limits.exceeding(now - doubt, is_announced=True)
    evicted |= due
    retained = limits.retained(now - doubt)
    if is_low:
        budget = max(limits.budget, _total(settled) - RELIEF_BYTES)
        evicted |= dict.fromkeys(_over([item for item in settled if item not in evicted], budget), LOW_SPACE)
    if policy.max_pending_mb is not None:
        pending = [item for item in items if item.is_pending]
        checkpoints = [item for item in pending if item.kind is Kind.CHECKPOINT and item.key not in kept]
        overflow = _over(checkpoints, (policy.max_pending_mb << 20) - _total(pending) + _total(checkpoints))
        evicted |= dict.fromkeys(overflow, TOO_MUCH)
    chosen = {item: evicted[item] for item in sorted(evicted)[:MAX_KEYS]}
    update = _evicting(chosen, sorted(purged)[:MAX_KEYS], lost=_losses(chosen, rows, retained, policy, now))
    reasons = {item.key: reason for item, reason in chosen.items() if item.kind is not Kind.PIECES} | purged
    reasons = {key: reasons[key] for key in sorted(reasons)[:MAX_KEYS] if _is_last_copy(rows[key], key in purged)}
    expiring = sorted(limits.unannounced(now - doubt + policy.notice) - reasons.keys())[:MAX_KEYS]
    return replace(
        update,
        reasons=tuple((key, HistoryLoss(time=now, reason=reason)) for key, reason in reasons.items()),
        expiring=tuple((key, now + policy.notice) for key in expiring),
        time=now if expiring else 0,
    )


def expiring(state: Snapshot, policy: HistoryPolicy, now: int) -> list[JobHistory]:
    """The jobs whose results end within the time of notice, oldest first."""
    then = now + policy.notice
    retention = policy.archive_retention if policy.archive_url else policy.output_retention
    if next(state.results_until(then - retention), None) is None:
        return []
    rows = {key: row for key, row in histories(state).items() if not row.is_purged}
    collected = {key for key in rows if not is_in_state(state, key)}
    kept = {key for key, row in rows.items() if row.is_kept}
    items = (item for key in rows.keys() - kept for item in _items(rows[key], policy, is_collected=key in collected))
    limits = _Limits(rows, collected - kept, sorted(item for item in items if not item.is_pending), policy)
    return sorted((rows[key] for key in limits.losing(then)), key=lambda row: (row.updated_at, row.key))


@dataclass(frozen=True, slots=True)
class _Limits:
    """The limits that depend on a job's age, for the `removable` jobs and the `settled` items."""

    rows: Mapping[HistoryKey, JobHistory]
    removable: set[HistoryKey]
    settled: Sequence[Item]
    policy: HistoryPolicy

    @property
    def budget(self) -> int:
        return (self.policy.max_mb or HISTORY_MAX_MB.default) << 20

    def retained(self, now: int) -> set[HistoryKey]:
        """The jobs that no default limit evicts."""
        after = now - self.policy.output_retention
        return {
            key
            for key, row in self.rows.items()
            if row.output_bytes and (row.updated_at > after or (self.policy.spares_results and row.has_result))
        }

    def exceeding(self, now: int, *, is_announced: bool) -> tuple[dict[Item, str], dict[HistoryKey, str]]:
        """The items to evict and the jobs to purge, with the reasons. If `is_announced`, results await their notice."""
        rows, policy = self.rows, self.policy
        waiting = {key for key in self.removable if is_announced and awaits_notice(rows[key], now)}
        retained = self.retained(now) | (
            set() if policy.archive_url else {key for key in waiting if rows[key].has_result}
        )
        exempt = retained if policy.max_mb is None or policy.has_bucket else set()
        evicted = dict.fromkeys(_over([item for item in self.settled if item.key not in exempt], self.budget), BUDGET)
        surplus = _surplus(
            rows.values(), self.removable - retained if policy.max_jobs is None else self.removable, policy
        )
        archived = {key for key in surplus if policy.archive_url and rows[key].is_archived}
        evicted |= {item: TOO_MANY for item in self.settled if item.key in archived}
        staying = waiting if policy.archive_url else set()
        expired = (key for key in self.removable - staying if _has_expired(rows[key], policy, now))
        return evicted, dict.fromkeys(surplus - archived, TOO_MANY) | dict.fromkeys(expired, EXPIRED)

    def unannounced(self, then: int) -> set[HistoryKey]:
        """The jobs that would lose their results at that time, and whose webhooks do not know yet."""
        untold = {key for key in self.removable if self.rows[key].webhooks and not self.rows[key].expires_at}
        return untold and untold & self.losing(then)

    def losing(self, then: int) -> set[HistoryKey]:
        """The jobs that would lose their results at that time."""
        evicted, purged = self.exceeding(then, is_announced=False)
        losing = {item.key for item in evicted if item.kind is not Kind.PIECES} | purged.keys()
        return {key for key in losing if _is_last_copy(self.rows[key], key in purged)}


def _is_last_copy(row: JobHistory, is_purge: bool) -> bool:
    """Whether an eviction, or a purge, ends the job's result."""
    return row.has_result or row.is_archived if is_purge else row.has_result and not row.is_archived


def _losses(
    chosen: Mapping[Item, str],
    rows: Mapping[HistoryKey, JobHistory],
    retained: set[HistoryKey],
    policy: HistoryPolicy,
    now: int,
) -> tuple[tuple[HistoryKey, HistoryLoss], ...]:
    """The evictions that need attention."""
    lost = []
    for item, reason in chosen.items():
        row = rows[item.key]
        is_early = item.key in retained and not row.is_archived
        is_result = item.kind is not Kind.PIECES and row.has_result
        if item.kind is Kind.PIECES and not policy.archive_url and row.awaits_archive:
            lost.append((item.key, HistoryLoss(time=now, reason=NO_ARCHIVE)))
        elif reason == TOO_MUCH or (is_early and (reason == LOW_SPACE or (reason == QUOTA and is_result))):
            lost.append((item.key, HistoryLoss(time=now, reason=reason)))
    return tuple(lost)


def _evicting(
    chosen: Collection[Item], purged: Sequence[HistoryKey], lost: tuple[tuple[HistoryKey, HistoryLoss], ...]
) -> HistoryUpdate:
    outputs = dict.fromkeys(item.key for item in chosen if item.kind in (Kind.LARGE_OUTPUTS, Kind.OUTPUTS))
    return HistoryUpdate(
        evicted_checkpoints=tuple(
            item.key for item in chosen if item.kind is Kind.CHECKPOINT and item.key not in outputs
        ),
        evicted_outputs=tuple(outputs),
        evicted=tuple(item.key for item in chosen if item.kind is Kind.PIECES),
        purged=tuple(purged),
        lost=lost,
    )


def namespaces_losing_results(update: HistoryUpdate) -> list[str]:
    """The namespaces in which the update evicts the last copy of a result for their `max_stored_bytes`."""
    return sorted({key[0] for key, loss in update.reasons if loss.reason == QUOTA})


def is_full(update: HistoryUpdate) -> bool:
    """Whether `trim` may have left work for another command."""
    evictions = len(update.evicted) + len(update.evicted_outputs) + len(update.evicted_checkpoints)
    return (
        max(len(update.purged), len(update.expiring), 2 * evictions) >= MAX_KEYS
    )  # a job's checkpoint and outputs share one key


def _items(row: JobHistory, policy: HistoryPolicy, *, is_collected: bool) -> Iterator[Item]:
    has_archive = bool(policy.archive_url)
    if is_collected and row.output_bytes:
        is_pending = has_archive and row.outputs_await_archive
        is_recallable = has_archive and row.record is not None and row.record.is_archived
        checkpoint = 0 if is_recallable else row.checkpoint_bytes
        if checkpoint:
            yield Item(Kind.CHECKPOINT, row.updated_at, row.key, checkpoint, is_pending)
        size = row.output_bytes - checkpoint
        yield Item(
            Kind.LARGE_OUTPUTS if size > LARGE_BYTES else Kind.OUTPUTS, row.updated_at, row.key, size, is_pending
        )
    if size := stored_bytes(row):
        yield Item(Kind.PIECES, row.updated_at, row.key, size, has_archive and row.awaits_archive)


def _total(items: Iterable[Item]) -> int:
    return sum(item.size for item in items)


def _by_namespace(items: Iterable[Item]) -> dict[str, deque[Item]]:
    queues: defaultdict[str, deque[Item]] = defaultdict(deque)
    for item in items:
        queues[item.key[0]].append(item)
    return queues


def _over(items: Sequence[Item], limit: int) -> list[Item]:
    """What must go to meet a limit."""
    excess = _total(items) - limit
    chosen = []
    for item in eviction_order(items, lambda item: item.key[0], lambda item: item.size):
        if excess <= 0:
            break
        chosen.append(item)
        excess -= item.size
    return chosen


def _over_quota(
    state: Snapshot, items: Sequence[Item], run_data: Mapping[str, int], cached: Mapping[str, int]
) -> Iterator[Item]:
    """Chunks that history shares, as with a run that resumed from it, count once. No result makes way for a cache."""
    rows = histories(state)
    only_history: Counter[str] = stored.usage(state) - stored.usage(state, with_history=False)
    for namespace, queue in _by_namespace(item for item in items if not item.is_pending).items():
        limit = policy_of(state.namespace(namespace)).max_stored_bytes
        if limit and not state.restored_segments(stored.space_of(state, namespace)):  # twins count twice until merged
            shared = max(_total(queue) - only_history[namespace], 0)
            excess = _total(queue) - (limit - run_data.get(namespace, 0) + shared)
            movable = [item for item in queue if not rows[item.key].is_kept]
            chosen = dict.fromkeys(_over(movable, _total(movable) - excess))
            excess += cached.get(namespace, 0) - _total(chosen)
            logs = [item for item in movable if item not in chosen and not rows[item.key].has_result]
            yield from (*chosen, *_over(logs, _total(logs) - excess))


def _surplus(rows: Iterable[JobHistory], removable: set[HistoryKey], policy: HistoryPolicy) -> set[HistoryKey]:
    """The jobs beyond `max_jobs`. A job that waits for the archive, or that only the archive has, does not count."""
    limit = policy.max_jobs or HISTORY_MAX_JOBS.default
    jobs = []
    for row in rows:
        if policy.archive_url and (row.awaits_archive or not (row.output_bytes or stored_bytes(row))):
            continue
        if row.key in removable:
            jobs.append(Item(Kind.PIECES, row.updated_at, row.key, 1))
    return {item.key for item in _over(sorted(jobs), limit)}


def _has_expired(row: JobHistory, policy: HistoryPolicy, now: int) -> bool:
    if policy.archive_url and row.updated_at < now - policy.archive_retention:
        return not row.awaits_archive
    is_loss_shown = row.loss is not None and row.loss.time > now - LOSS_SHOWN
    return not is_loss_shown and not row.output_bytes and not any(piece.is_readable for piece in row.pieces)
