"""Decides which job history the servers evict, and which history has expired."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from orch.model.command_history import HistoryUpdate
from orch.model.job_history import LOSS_SHOWN, HistoryKey, HistoryLoss, JobHistory
from orch.model.security import policy_of
from orch.options.server import (
    ARCHIVE_MAX_PENDING_MB,
    ARCHIVE_RETENTION,
    HISTORY_LOG_KB,
    HISTORY_MAX_JOBS,
    HISTORY_MAX_MB,
)
from orch.state.job_history import histories, is_in_state
from orch.state.snapshot import Snapshot

MAX_KEYS: Final = 2000
"""Jobs of each kind in one command."""
NO_ARCHIVE: Final = "it was evicted while it waited for an archive that is no longer configured"


@dataclass(frozen=True, slots=True)
class HistoryPolicy:
    """The limits of job history. `retention` is in ns; it and `max_pending_mb` apply with an archive."""

    max_mb: int = HISTORY_MAX_MB.default
    log_kb: int = HISTORY_LOG_KB.default
    max_jobs: int = HISTORY_MAX_JOBS.default
    retention: int = ARCHIVE_RETENTION.default
    max_pending_mb: int = ARCHIVE_MAX_PENDING_MB.default
    archive_url: str = ""


def stored_bytes(row: JobHistory) -> int:
    """The size of the job's pieces on each server."""
    return sum(piece.size for piece in row.pieces)


class Excess(NamedTuple):
    """A job's outputs, or else its pieces, which exceed a limit. `is_pending`: they wait for the archive."""

    key: HistoryKey
    is_outputs: bool
    is_pending: bool


def is_pending(row: JobHistory, policy: HistoryPolicy) -> bool:
    """Whether the archive has yet to receive a part of the job's history."""
    return bool(policy.archive_url) and row.awaits_archive


def trim(state: Snapshot, policy: HistoryPolicy, run_data: Mapping[str, int], *, now: int) -> HistoryUpdate:
    """Evict what is `over_budget` and does not wait for the archive, and purge what has expired."""
    rows = [row for row in histories(state).values() if not row.is_purged]
    rows.sort(key=lambda row: (is_pending(row, policy), row.updated_at))
    collected = [row for row in rows if not is_in_state(state, row.key)]
    evicted = [one for one in over_budget(state, policy, run_data) if not one.is_pending]
    excess = max(len(rows) - policy.max_jobs, 0)
    expired = collected[:excess] + [row for row in collected[excess:] if _has_expired(row, policy, now)]
    keys = tuple(one.key for one in evicted if not one.is_outputs)[:MAX_KEYS]
    unwanted = (key for key in keys if histories(state)[key].awaits_archive)  # an archive was configured earlier
    return HistoryUpdate(
        evicted_outputs=tuple(one.key for one in evicted if one.is_outputs)[:MAX_KEYS],
        evicted=keys,
        purged=tuple(row.key for row in expired)[:MAX_KEYS],
        lost=tuple((key, HistoryLoss(time=now, reason=NO_ARCHIVE)) for key in unwanted),
    )


def _has_expired(row: JobHistory, policy: HistoryPolicy, now: int) -> bool:
    if policy.archive_url and row.updated_at < now - policy.retention:
        return not row.awaits_archive
    is_loss_shown = row.loss is not None and row.loss.time > now - LOSS_SHOWN
    return not is_loss_shown and not any(piece.is_readable for piece in row.pieces)


def over_budget(state: Snapshot, policy: HistoryPolicy, run_data: Mapping[str, int]) -> list[Excess]:
    """What exceeds the budget, or what `run_data` leaves of a namespace's limit, oldest first.

    The outputs of collected jobs go first, because they are large. What waits for the archive has a budget of its own,
    and goes last at a namespace's limit.
    """
    rows = sorted(histories(state).values(), key=lambda row: row.updated_at)
    sizes = [
        (Excess(row.key, True, bool(policy.archive_url) and row.outputs_await_archive), row.output_bytes)
        for row in rows
        if row.output_bytes and not is_in_state(state, row.key)
    ]
    sizes += [(Excess(row.key, False, is_pending(row, policy)), size) for row in rows if (size := stored_bytes(row))]
    sizes.sort(key=lambda one: one[0].is_pending)
    used: Counter[str] = Counter()
    free = {False: policy.max_mb << 20, True: policy.max_pending_mb << 20}
    for one, size in sizes:
        used[one.key[0]] += size
        free[one.is_pending] -= size
    found = []
    for one, size in sizes:
        namespace = one.key[0]
        limit = policy_of(state.namespace(namespace)).max_stored_bytes
        if free[one.is_pending] < 0 or (limit and used[namespace] + run_data.get(namespace, 0) > limit):
            found.append(one)
            used[namespace] -= size
            free[one.is_pending] += size
    return found
