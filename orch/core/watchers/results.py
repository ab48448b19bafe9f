"""Until when a finished job's history stays, and what that history has. Times are in ns."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import DEAD, Job
from orch.model.jobs.job_history import WHOLE_RESULTS_LEVEL, JobHistory, ResultExpiry
from orch.model.levels import FINALIZE
from orch.model.options.server import ARCHIVE_RETENTION, HISTORY_RETENTION
from orch.model.runs.calls import VALUES_PREFIX
from orch.model.runs.kinds import array_outputs, has_calls, has_item_files, has_result, is_array
from orch.model.values import DAY

NOTICE: Final = DAY
"""How long before an expiry the job's webhooks are told."""


@dataclass(frozen=True, slots=True)
class HistoryPolicy:
    """The limits of job history. A limit is None unless the operator has set it."""

    max_mb: int | None = None
    max_jobs: int | None = None
    output_retention: int = HISTORY_RETENTION.default
    archive_retention: int = ARCHIVE_RETENTION.default
    archive_url: str = ""
    has_bucket: bool = False

    @property
    def notice(self) -> int:
        """Shorter than the retention, so that no job is told at its end already."""
        return min(NOTICE, (self.archive_retention if self.archive_url else self.output_retention) // 2)

    @property
    def spares_results(self) -> bool:
        """A bucket has room for all results, so no default limit applies to them."""
        return self.has_bucket and self.max_mb is None


def date_of(row: JobHistory, policy: HistoryPolicy) -> int:
    """Until when no limit takes the last copy of any of the job's history; 0 for a job without a date.

    A run has a date, and so has any other job that names files, has a long log, or is copied to the archive.
    """
    if policy.archive_url and row.record is not None and (row.record.is_archived or row.record.awaits_archive):
        retention = policy.archive_retention
    elif row.output_bytes:
        retention = policy.output_retention
    else:
        return 0
    return max(row.updated_at + retention, row.expires_at)


def has_archived_copy(row: JobHistory, policy: HistoryPolicy) -> bool:
    """Whether the archive has the job's record, which is uploaded together with the job's own records."""
    return bool(policy.archive_url) and row.record is not None and row.record.is_archived


def expiry_of(row: JobHistory | None, policy: HistoryPolicy) -> ResultExpiry:
    """The date of a finished job whose record history has."""
    if row is None:
        return ResultExpiry()
    return ResultExpiry(
        time=0 if row.is_kept else date_of(row, policy),
        is_kept=row.is_kept,
        is_stored=row.has_result or has_archived_copy(row, policy),
        eviction=row.eviction,
    )


def expiry_in(
    state: Snapshot, job: Job | None, row: JobHistory | None, policy: HistoryPolicy, now: int
) -> ResultExpiry:
    """As `expiry_of`, also before history has followed the job's end, and with the parts that are stored or gone.

    `job` is from the state or from the final record.
    """
    expiry = expiry_of(row, policy)
    if job is not None and job.status != DEAD:
        expiry = replace(expiry, time=0)
    elif job is not None and has_result(job) and not expiry.is_kept and (row is None or row.record is None):
        expiry = replace(
            expiry, time=now + (policy.archive_retention if policy.archive_url else policy.output_retention)
        )
    if row is None:
        return expiry
    is_collected = (present := state.job(row.namespace, row.job_id)) is None or present.create_index != row.job_index
    parts = dict(_collected_parts(state, job, row, policy) if is_collected else _live_parts(state, job, row))
    gone = [part for part, is_stored in parts.items() if not is_stored]
    if row.loss is not None:
        gone.append(f"a part of its history, because {row.loss.reason}")
    return replace(expiry, stored=tuple(part for part, is_stored in parts.items() if is_stored), gone=tuple(gone))


def _live_parts(state: Snapshot, job: Job | None, row: JobHistory) -> Iterator[tuple[str, bool]]:
    """What history will have after the job's garbage collection, each part with whether that part is kept."""
    is_whole = state.level >= WHOLE_RESULTS_LEVEL
    has_items = job is not None and (is_whole or is_array(job)) and _may_have_item_files(state, job, row)
    if job is not None and (job.status != DEAD or has_items or stored.lasting_records(state, row.key)):
        yield "files", True
    if job is not None and has_calls(job):
        is_kept = is_whole or is_array(job)
        yield "results" if is_kept else f"results, which history keeps only after `{FINALIZE}`", is_kept
    yield "logs", all(piece.is_readable for piece in row.logs if piece.name)
    if not is_whole:
        yield f"the start of long logs, which history keeps only after `{FINALIZE}`", False


def _collected_parts(
    state: Snapshot, job: Job | None, row: JobHistory, policy: HistoryPolicy
) -> Iterator[tuple[str, bool]]:
    """What the job has had, each part with whether history still has that part."""
    is_archived = has_archived_copy(row, policy)
    records = state.data_records(row.key)
    has_items = job is not None and bool(records) and _may_have_item_files(state, job, row)
    if has_items or any(record.kind == "generation" for record in records) or (is_archived and not records):
        yield "files", True
    elif row.eviction and not is_archived:
        yield "any files, and the start of long logs", False
    if row.is_checkpoint_evicted and not is_archived:
        yield "checkpoint", False
    if job is not None and has_calls(job):
        results = stored.item_records if is_array(job) else stored.outcome_records
        yield "results", bool(results(state, row.key)) or (is_archived and not records)
    pieces = [piece for piece in row.logs if piece.name]
    yield "logs", all(piece.is_readable for piece in pieces)
    if any(piece.is_cut and not (piece.is_archived or piece.awaits_archive) for piece in pieces):
        yield "the start of long logs", False
    if any(piece.is_partial for piece in pieces):
        yield "the last output of a lost node", False


def _may_have_item_files(state: Snapshot, job: Job, row: JobHistory) -> bool:
    """Only the outcomes say which blobs of an array or a map are manifests, and which are values."""
    has_blobs = any(record.name.startswith(VALUES_PREFIX) for record in state.data_records(row.key))
    return bool(array_outputs(job)) or (has_item_files(job) and has_blobs)


def awaits_notice(row: JobHistory, now: int) -> bool:
    """Whether the job's webhooks have not been told of the expiry yet, or only lately."""
    return bool(row.webhooks) and (not row.expires_at or now < row.expires_at)
