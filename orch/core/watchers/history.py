"""Decides which job history the servers evict, and which history has expired.

No limit takes the last copy of anything before the job's date (`results.py`). What has no date, is past its date or is
in the archive stays while it fits.
"""

from __future__ import annotations

import dataclasses
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple

from msgspec.structs import replace

from orch.core.state.run_data import repeats, stored
from orch.core.state.snapshot import Snapshot
from orch.core.state.workloads.job_history import histories, is_in_state
from orch.core.watchers.results import HistoryPolicy, awaits_notice, date_of, has_archived_copy
from orch.model.command import HistoryUpdate
from orch.model.jobs.job_history import LOSS_SHOWN, HistoryKey, HistoryLoss, JobHistory
from orch.model.options.server import HISTORY_MAX_JOBS, HISTORY_MAX_MB
from orch.model.run_data.stored import RecordKey
from orch.model.runs.kinds import has_result
from orch.model.tenants.security import policy_of
from orch.model.tenants.shares import eviction_order

MAX_KEYS: Final = 2000
"""Jobs of each kind in one command."""
LARGE_BYTES: Final = 512 << 20
RELIEF_BYTES: Final = 1 << 30
"""What one round evicts from a store that is low on space."""
NO_ARCHIVE: Final = "it was evicted while it waited for an archive that is no longer configured"
LOW_SPACE: Final = "it was past its date, and the run data store was low on space"
QUOTA: Final = "it was past its date, and the namespace had reached its max_stored_bytes"
BUDGET: Final = "it was past its date, and history exceeded history.max_mb"
TOO_MANY: Final = "it was past its date, and history had more than history.max_jobs"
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
    *,
    now: int,
    cached: Mapping[str, int] | None = None,
    is_low: bool = False,
    doubt: int = 0,
) -> HistoryUpdate:
    """Evict what exceeds a limit, purge what has expired, and announce the results that will expire soon.

    `cached` is what the namespaces' caches take. Ages are `doubt` shorter than `now` says.
    """
    limits = _limits(state, policy, histories(state).values())
    movable = limits.movable(now - doubt)
    evicted = dict.fromkeys(_over_quota(state, movable, cached or {}), QUOTA)
    limits = dataclasses.replace(limits, settled=[item for item in limits.settled if item not in evicted])
    due, purged = limits.exceeding(now - doubt, is_announced=True)
    evicted |= due
    if is_low:
        left = [item for item in movable if item not in evicted]
        evicted |= dict.fromkeys(_over(left, _total(movable) - RELIEF_BYTES), LOW_SPACE)
    update = _update(evicted, purged, limits.rows, policy, now)
    expiring = sorted(limits.unannounced(now - doubt + policy.notice) - dict(update.reasons).keys())[:MAX_KEYS]
    return replace(update, expiring=tuple((key, now + policy.notice) for key in expiring), time=now if expiring else 0)


def making_room(state: Snapshot, policy: HistoryPolicy, namespace: str, size: int, *, now: int) -> HistoryUpdate:
    """Evict `size` bytes of a namespace's history for a new write, as far as the jobs' dates allow."""
    limits = _limits(state, policy, (row for row in histories(state).values() if row.namespace == namespace))
    movable = limits.movable(now)
    return _update(dict.fromkeys(_over(movable, _total(movable) - size), QUOTA), {}, limits.rows, policy, now)


def expired_uploads(state: Snapshot, policy: HistoryPolicy, now: int) -> Iterator[RecordKey]:
    """What history has kept to repeat runs. It is no result, so it ends at the date even if there is room."""
    for row in histories(state).values():
        is_due = row.output_bytes and not row.is_kept and row.updated_at + policy.output_retention <= now
        if is_due and not is_in_state(state, row.key):
            yield from (record.key for record in repeats.starting_records(state, row.key))


def expiring(state: Snapshot, policy: HistoryPolicy, now: int) -> list[JobHistory]:
    """The jobs whose results end within the time of notice, oldest first."""
    then = now + policy.notice
    retention = policy.archive_retention if policy.archive_url else policy.output_retention
    if next(state.results_until(then - retention), None) is None:
        return []
    limits = _limits(state, policy, histories(state).values())
    return sorted((limits.rows[key] for key in limits.losing(then)), key=lambda row: (row.updated_at, row.key))


def _limits(state: Snapshot, policy: HistoryPolicy, candidates: Iterable[JobHistory]) -> _Limits:
    rows = {row.key: row for row in candidates if not (row.is_purged or row.is_kept)}
    collected = {key for key in rows if not is_in_state(state, key)}
    items = (item for key, row in rows.items() for item in _items(row, policy, is_collected=key in collected))
    live = {key for key in rows.keys() - collected if _will_have_date(state, key)}
    return _Limits(rows, collected, live, sorted(item for item in items if not item.is_pending), policy)


def _will_have_date(state: Snapshot, key: HistoryKey) -> bool:
    job = state.job(key[0], key[1])
    return job is not None and job.endpoint is None and (has_result(job) or bool(state.data_records(key)))


@dataclass(frozen=True, slots=True)
class _Limits:
    """The limits that depend on a job's age, for the `rows` that are not kept.

    The `removable` jobs are collected, and the `live` jobs are not, and have a date once they end. No `settled` item
    waits for the archive.
    """

    rows: Mapping[HistoryKey, JobHistory]
    removable: set[HistoryKey]
    live: set[HistoryKey]
    settled: Sequence[Item]
    policy: HistoryPolicy

    @property
    def budget(self) -> int:
        return (self.policy.max_mb or HISTORY_MAX_MB.default) << 20

    def protected(self, now: int) -> set[HistoryKey]:
        """The jobs of which no limit evicts anything."""
        return {
            key
            for key, row in self.rows.items()
            if (key in self.live or date_of(row, self.policy) > now) and not has_archived_copy(row, self.policy)
        }

    def movable(self, now: int) -> list[Item]:
        """The items that make way where space is needed."""
        protected = self.protected(now)
        return [item for item in self.settled if item.key not in protected]

    def retained(self, now: int) -> set[HistoryKey]:
        """The jobs that only a limit evicts that the operator has set."""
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
        protected = self.protected(now)
        if not policy.archive_url:
            protected |= {key for key in waiting if rows[key].has_result}
        retained = protected | self.retained(now)
        exempt = retained if policy.max_mb is None else protected
        evicted = dict.fromkeys(_over([item for item in self.settled if item.key not in exempt], self.budget), BUDGET)
        surplus = _surplus(rows.values(), self.removable - (retained if policy.max_jobs is None else protected), policy)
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


def _update(
    evicted: Mapping[Item, str],
    purged: Mapping[HistoryKey, str],
    rows: Mapping[HistoryKey, JobHistory],
    policy: HistoryPolicy,
    now: int,
) -> HistoryUpdate:
    """The command for as many of these evictions and purges as one command holds."""
    chosen = sorted(evicted)[:MAX_KEYS]
    outputs = dict.fromkeys(item.key for item in chosen if item.kind in (Kind.LARGE_OUTPUTS, Kind.OUTPUTS))
    checkpoints = [item.key for item in chosen if item.kind is Kind.CHECKPOINT and item.key not in outputs]
    pieces = [item.key for item in chosen if item.kind is Kind.PIECES]
    unarchived = [key for key in pieces if not policy.archive_url and rows[key].awaits_archive]
    reasons = {item.key: evicted[item] for item in chosen if item.kind is not Kind.PIECES} | dict(purged)
    ended = [key for key in sorted(reasons)[:MAX_KEYS] if _is_last_copy(rows[key], key in purged)]
    return HistoryUpdate(
        evicted_checkpoints=tuple(checkpoints),
        evicted_outputs=tuple(outputs),
        evicted=tuple(pieces),
        purged=tuple(sorted(purged)[:MAX_KEYS]),
        lost=tuple((key, HistoryLoss(time=now, reason=NO_ARCHIVE)) for key in unarchived),
        reasons=tuple((key, HistoryLoss(time=now, reason=reasons[key])) for key in ended),
    )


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


def _over_quota(state: Snapshot, movable: Sequence[Item], cached: Mapping[str, int]) -> Iterator[Item]:
    """Chunks that history shares, as with a run that resumed from it, count once."""
    usage = stored.usage(state)
    for namespace, queue in _by_namespace(movable).items():
        limit = policy_of(state.namespace(namespace)).max_stored_bytes
        if limit and not state.restored_segments(stored.space_of(state, namespace)):  # twins count twice until merged
            excess = usage[namespace] + cached.get(namespace, 0) - limit
            yield from _over(queue, _total(queue) - excess)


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
        return not row.awaits_archive and date_of(row, policy) <= now
    is_loss_shown = row.loss is not None and row.loss.time > now - LOSS_SHOWN
    return not is_loss_shown and not row.output_bytes and not any(piece.is_readable for piece in row.pieces)
