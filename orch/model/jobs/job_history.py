"""What the servers keep of batch jobs and endpoints after their nodes and their state are gone.

The replicated state has only an index, one `JobHistory` for each job. The content is in *pieces*, which are blobs in
one directory for each namespace, and in the archive if there is one. What can be large is in records of the job
itself, which history keeps like its outputs: the segments of long logs, and the outcomes of calls.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from orch.model.allocs.alloc import Allocation
from orch.model.jobs.history import JobSummary, StoredSubmission
from orch.model.jobs.holds import JobHold
from orch.model.jobs.job import Job
from orch.model.record import Record
from orch.model.runs.calls import OutcomePage
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import DAY, MINUTE

HISTORY: Final = "job_history"
"""The table of the index."""
SHORT_ID: Final = 13
"""The index has this many characters of each allocation's ID."""
HOLD: Final = MINUTE
"""How long after an allocation has stopped its logs may delay a drain."""
LOSS_SHOWN: Final = DAY
"""How long a loss of history needs attention."""
OUTPUT_PREFIX: Final = "output-"
"""Blobs with this prefix hold outputs that have not yet been converted to a generation."""
SEGMENT_PREFIX: Final = "log."
OUTCOMES_PREFIX: Final = "outcomes."
"""Both start names of a job's records. No route takes a name with a dot, so only the servers read and write those."""
WHOLE_RESULTS_LEVEL: Final = 7
"""From this feature level on, history keeps long logs and the outcomes of calls."""
MAX_LOG_BYTES: Final = 1 << 30
"""What history keeps of one task's stdout or stderr, besides its tail."""
NOTHING_STORED: Final = 1
"""The `output_bytes` of a run, or of a job that names outputs, that has stored nothing; 0 would mean an eviction."""
OUTPUTS_EVICTED: Final = "evicted from the history of jobs, which keeps them for history.output_retention"
CUT: Final = b"[orch: earlier output was not kept]\n"
FAKE_ATTRIBUTE: Final = "unique.orch.fake"
"""Marks a fake node, which has no logs."""

HistoryKey = tuple[str, str, int]
"""A job's namespace, ID and create index."""


class HistoryPiece(Record):
    """One blob: a job's final record, or the last output of some allocations of one node.

    `name` is empty if the allocations had no output. `allocs` are their short IDs, separated by spaces. A piece that
    `is_partial` was read while its allocations ran. `size` is 0 once the blob has been evicted from the servers.
    `is_cut`: the node had more of a log than the piece has. `kept_on` is a node whose spool has the piece.
    Only an endpoint's record has `allocs`: the ended replicas in that record.
    """

    name: str = ""
    size: int = 0
    node_id: str = ""
    allocs: str = ""
    is_partial: bool = False
    awaits_archive: bool = False
    is_archived: bool = False
    is_cut: bool = False
    kept_on: str = ""

    @property
    def is_readable(self) -> bool:
        """Whether the servers, a node or the archive has the blob."""
        return bool(self.size or self.is_archived or (self.awaits_archive and self.kept_on))


class HistoryLoss(Record):
    """When and why a part of a job's history was lost before it was stored or archived."""

    time: int
    reason: str


class JobHistory(Record):
    """The index of one job's history. `logs` are oldest first.

    `record` shows the job at `record_index`. `output_bytes` is the size of the job's own records, and 0 once they
    have been evicted from the servers; only the checkpoint needs `checkpoint_bytes` of them. A purged job keeps its
    row until the archive has deleted the job's objects. `outputs_kept_on` is a node whose spool has the
    outputs. `after` has the job's dependencies, and `parent_runs` the runs above the job.

    No limit evicts a job that `is_kept`. The job's `webhooks` were told that its result stays until `expires_at`.
    `eviction` is the last eviction of the outputs or the checkpoint.
    """

    namespace: str
    job_id: str
    job_index: int
    updated_at: int = 0
    logs: tuple[HistoryPiece, ...] = ()
    record: HistoryPiece | None = None
    record_index: int = 0
    outcome: str = ""
    output_bytes: int = 0
    is_purged: bool = False
    outputs_kept_on: str = ""
    loss: HistoryLoss | None = None
    after: tuple[str, ...] = ()
    checkpoint_bytes: int = 0
    is_checkpoint_evicted: bool = False
    is_kept: bool = False
    webhooks: tuple[str, ...] = ()
    expires_at: int = 0
    eviction: HistoryLoss | None = None
    parent_runs: tuple[str, ...] = ()

    @property
    def key(self) -> HistoryKey:
        return self.namespace, self.job_id, self.job_index

    @property
    def pieces(self) -> tuple[HistoryPiece, ...]:
        return self.logs if self.record is None else (*self.logs, self.record)

    @property
    def has_result(self) -> bool:
        """Whether the servers have outputs, a checkpoint, the outcomes of calls or a long log."""
        return self.output_bytes > NOTHING_STORED

    @property
    def is_archived(self) -> bool:
        return any(piece.is_archived for piece in self.pieces)

    @property
    def awaits_archive(self) -> bool:
        """Whether the archive has yet to receive a piece."""
        return any(piece.awaits_archive for piece in self.pieces)

    @property
    def outputs_await_archive(self) -> bool:
        """The outputs are uploaded together with the record."""
        return self.record is not None and self.record.awaits_archive


class ResultExpiry(Record):
    """Until when a finished job's history stays: `time`, in ns; 0 if the job is kept or has no date.

    `stored` names the parts that history has, and `gone` those that it lacks.
    """

    time: int = 0
    is_kept: bool = False
    is_stored: bool = False
    eviction: HistoryLoss | None = None
    stored: tuple[str, ...] = ()
    gone: tuple[str, ...] = ()


class FinalRecord(Record):
    """A finished job's rows of the state, from which the API responds as it did before garbage collection.

    `calls` has the counts and the failed calls of a function run. `token_names` are the submitters', by accessor ID.
    """

    index: int
    versions: tuple[Job, ...]
    kept_versions: tuple[Job, ...] = ()
    allocs: tuple[Allocation, ...] = ()
    evals: tuple[Evaluation, ...] = ()
    summary: JobSummary | None = None
    hold: JobHold | None = None
    submission: StoredSubmission | None = None
    calls: OutcomePage | None = None
    token_names: Mapping[str, str] = {}
    command: str = ""
    """The command line of a run, whose upload history does not keep."""


class LogTail(Record):
    """The end of a task's `stdout` or `stderr`. `is_cut`: the task had earlier output too.

    If the earlier output is stored in segments, `files` has the number and the size of each log file on the node.
    """

    alloc_id: str
    task: str
    kind: str
    data: bytes = b""
    is_cut: bool = False
    files: tuple[tuple[int, int], ...] = ()


class SpoolEntry(Record):
    """What a node keeps for history: an allocation's logs, or without `alloc_id`, blobs of the job.

    `is_dropped`: a full disk has cost the content.
    """

    key: HistoryKey
    time: int
    alloc_id: str = ""
    tasks: tuple[str, ...] = ()
    is_dropped: bool = False


class SpoolReport(Record):
    """A node asks which entries history still needs."""

    node_id: str
    entries: tuple[SpoolEntry, ...] = ()
    wants_to_park: bool = False


class SpoolVerdict(Record):
    """The servers' response to a node's report of its spool. `needed` are positions in the report."""

    needed: frozenset[int] = frozenset()
    may_park: bool = True


class ArchiveFailure(Record):
    """The leader's last error in updating the archive, and since when updates fail; empty while they succeed."""

    error: str = ""
    since: int = 0


def why_evicted(row: JobHistory) -> str:
    """Follows "was" or "were" in an error about the job's outputs or checkpoint."""
    return f"evicted from the history of jobs ({row.eviction.reason})" if row.eviction else OUTPUTS_EVICTED


def piece_name(now: float, unique: str) -> str:
    """The name of a piece's blob. The name has the time, in seconds."""
    return f"history-{int(now)}-{unique}"
