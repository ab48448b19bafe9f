"""Decides which job history the servers evict, and which history has expired."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple

from orch.model.command_history import HistoryUpdate
from orch.model.job_history import LOSS_SHOWN, HistoryKey, HistoryLoss, JobHistory
from orch.model.security import policy_of
from orch.model.shares import eviction_order
from orch.options.server import ARCHIVE_RETENTION, HISTORY_LOG_KB, HISTORY_MAX_JOBS, HISTORY_MAX_MB, HISTORY_RETENTION
from orch.state import stored
from orch.state.job_history import histories, is_in_state
from orch.state.snapshot import Snapshot

MAX_KEYS: Final = 2000
"""Jobs of each kind in one command."""
LARGE_BYTES: Final = 512 << 20
RELIEF_BYTES: Final = 1 << 30
"""What one round evicts from a store that is low on space."""
NO_ARCHIVE: Final = "it was evicted while it waited for an archive that is no longer configured"
TOO_MUCH: Final = "its checkpoint was evicted, because more than archive.max_pending_mb waited for the archive"
LOW_SPACE: Final = "its checkpoint or outputs were evicted early, because the run data store was low on space"


@dataclass(frozen=True, slots=True)
class HistoryPolicy:
    """The limits of job history. A limit is None unless the operator has set it. Times are in ns."""

    max_mb: int | None = None
    log_kb: int = HISTORY_LOG_KB.default
    max_jobs: int | None = None
    output_retention: int = HISTORY_RETENTION.default
    archive_retention: int = ARCHIVE_RETENTION.default
    max_pending_mb: int | None = None
    archive_url: str = ""
    has_bucket: bool = False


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
    is_low: bool = False,
    doubt: int = 0,
) -> HistoryUpdate:
    """Evict what exceeds a limit, and purge what has expired. `run_data` is what namespaces store besides history.

    Ages are `doubt` shorter than `now` says.
    """
    rows = {key: row for key, row in histories(state).items() if not row.is_purged}
    collected = {key for key in rows if not is_in_state(state, key)}
    retained_after = now - doubt - policy.output_retention
    retained = {key for key, row in rows.items() if row.output_bytes and row.updated_at > retained_after}
    items = sorted(item for key, row in rows.items() for item in _items(row, policy, is_collected=key in collected))
    settled = [item for item in items if not item.is_pending]
    budget = (policy.max_mb or HISTORY_MAX_MB.default) << 20
    exempt = retained if policy.max_mb is None or policy.has_bucket else set()

    evicted = set(_over_quota(state, settled, run_data))
    evicted.update(_over([item for item in settled if item not in evicted and item.key not in exempt], budget))
    reasons: dict[Item, str] = {}
    if is_low:
        left = [item for item in settled if item not in evicted]
        relief = _over(left, max(budget, _total(settled) - RELIEF_BYTES))
        evicted.update(relief)
        reasons = {item: LOW_SPACE for item in relief if item.key in retained and not _is_archived(rows[item.key])}
    if policy.max_pending_mb is not None:
        pending = [item for item in items if item.is_pending]
        checkpoints = [item for item in pending if item.kind is Kind.CHECKPOINT]
        overflow = _over(checkpoints, (policy.max_pending_mb << 20) - _total(pending) + _total(checkpoints))
        evicted.update(overflow)
        reasons |= dict.fromkeys(overflow, TOO_MUCH)

    surplus = _surplus(rows.values(), collected - retained if policy.max_jobs is None else collected, policy)
    archived = {key for key in surplus if policy.archive_url and _is_archived(rows[key])}
    evicted.update(item for item in settled if item.key in archived)
    purged = (surplus - archived) | {key for key in collected if _has_expired(rows[key], policy, now - doubt)}

    chosen = sorted(evicted)[:MAX_KEYS]
    for item in chosen:
        if item.kind is Kind.PIECES and not policy.archive_url and rows[item.key].awaits_archive:
            reasons[item] = NO_ARCHIVE
    outputs = dict.fromkeys(item.key for item in chosen if item.kind in (Kind.LARGE_OUTPUTS, Kind.OUTPUTS))
    return HistoryUpdate(
        evicted_checkpoints=tuple(
            item.key for item in chosen if item.kind is Kind.CHECKPOINT and item.key not in outputs
        ),
        evicted_outputs=tuple(outputs),
        evicted=tuple(item.key for item in chosen if item.kind is Kind.PIECES),
        purged=tuple(sorted(purged))[:MAX_KEYS],
        lost=tuple((item.key, HistoryLoss(time=now, reason=reasons[item])) for item in chosen if item in reasons),
    )


def is_full(update: HistoryUpdate) -> bool:
    """Whether `trim` may have left work for another command."""
    evictions = len(update.evicted) + len(update.evicted_outputs) + len(update.evicted_checkpoints)
    return max(len(update.purged), 2 * evictions) >= MAX_KEYS  # a job's checkpoint and outputs share one key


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


def _over_quota(state: Snapshot, items: Sequence[Item], run_data: Mapping[str, int]) -> Iterator[Item]:
    """Chunks that history shares, as with a run that resumed from it, count once."""
    only_history: Counter[str] = stored.usage(state) - stored.usage(state, with_history=False)
    for namespace, queue in _by_namespace(items).items():
        if limit := policy_of(state.namespace(namespace)).max_stored_bytes:
            shared = max(_total(queue) - only_history[namespace], 0)
            yield from _over(queue, limit - run_data.get(namespace, 0) + shared)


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


def _is_archived(row: JobHistory) -> bool:
    return any(piece.is_archived for piece in row.pieces)


def _has_expired(row: JobHistory, policy: HistoryPolicy, now: int) -> bool:
    if policy.archive_url and row.updated_at < now - policy.archive_retention:
        return not row.awaits_archive
    is_loss_shown = row.loss is not None and row.loss.time > now - LOSS_SHOWN
    return not is_loss_shown and not row.output_bytes and not any(piece.is_readable for piece in row.pieces)
