"""The index of job history: its commands and its queries."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final, final

from msgspec.structs import replace

from orch.core.state.notifications import notify_of_expiry
from orch.core.state.rows.tables import Tables
from orch.core.state.run_data.stored import command_of, outcome_records
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.command import HistoryUpdate, JobDeregister, NamespaceDelete, ResultKeep
from orch.model.command_base import Command
from orch.model.errors import NotFound
from orch.model.jobs.history import StoredSubmission
from orch.model.jobs.job import BATCH, DEAD, SYSBATCH, Job
from orch.model.jobs.job_history import (
    FAKE_ATTRIBUTE,
    HISTORY,
    HOLD,
    LOSS_SHOWN,
    OUTPUT_PREFIX,
    SEGMENT_PREFIX,
    SHORT_ID,
    WHOLE_RESULTS_LEVEL,
    FinalRecord,
    HistoryKey,
    HistoryLoss,
    HistoryPiece,
    JobHistory,
    SpoolEntry,
)
from orch.model.nodes.node import AGENT_ATTRIBUTE, DOWN
from orch.model.run_data.data_refs import stored_paths, tasks_of
from orch.model.run_data.stored import USAGE
from orch.model.runs.kinds import array_outputs, has_calls, has_result, is_array
from orch.model.util.sized_cache import SizedCache

MAX_EVALS: Final = 20
SAVED_LOGS_BYTES: Final = 32 << 20
SAVED_LOG_BYTES: Final = 200
"""The estimated memory of one piece, or of one ID in a set."""
SAVED_LOGS_FROM: Final = 16
"""A row with fewer pieces and IDs is read again. An entry would keep each small job's row in memory after its purge."""


def update_history(command: HistoryUpdate, view: Snapshot, *, into: Tables) -> None:
    """Apply the changes. An addition for a job that was purged meanwhile is ignored."""
    table = into.job_history
    for new in command.added:
        known = table.rows.get(new.key)
        if is_in_state(view, new.key) if known is None else not known.is_purged:
            merged = _merged(known, new)
            table.put(_without_old_replicas(merged, new.record, view) if new.record and new.record.allocs else merged)
    for key, names in command.archived:
        if (row := table.rows.get(key)) is not None:
            table.put(_with_pieces(row, partial(_archived, names)))
    for key, node_id, names in command.kept:
        if (row := table.rows.get(key)) is not None:
            row = _with_pieces(row, partial(_kept, node_id, names))
            table.put(replace(row, outputs_kept_on=node_id) if OUTPUT_PREFIX in names else row)
    command = _without_kept(command, table.rows)
    lost = dict(command.lost)
    _tell_owners(command, view, into=into)
    for row in filter(None, map(table.rows.get, command.evicted_outputs)):
        table.put(replace(row, output_bytes=0, checkpoint_bytes=0))
    for row in filter(None, map(table.rows.get, command.evicted_checkpoints)):
        table.put(replace(row, is_checkpoint_evicted=True))
    for row in filter(None, map(table.rows.get, command.dropped_checkpoints)):
        table.put(replace(row, output_bytes=max(row.output_bytes - row.checkpoint_bytes, 0), checkpoint_bytes=0))
    for row in filter(None, map(table.rows.get, command.evicted)):
        table.put(_with_pieces(row, partial(_evicted, is_lost=row.key in lost)))
    _purge(command.purged, into=into)
    for key, loss in lost.items():
        if (row := table.rows.get(key)) is not None or is_in_state(view, key):
            row = row or JobHistory(namespace=key[0], job_id=key[1], job_index=key[2], updated_at=loss.time)
            table.put(replace(row, loss=loss))
    for key in command.deleted:
        table.delete(key)
    table.touch()


def _without_kept(command: HistoryUpdate, rows: Mapping[HistoryKey, JobHistory]) -> HistoryUpdate:
    """A job may have been kept since the leader chose the job."""
    named = (*command.evicted_outputs, *command.evicted_checkpoints, *command.evicted, *command.purged)
    kept = {key for key in (*named, *dict(command.expiring)) if key in rows and rows[key].is_kept}
    if not kept:
        return command
    return replace(
        command,
        evicted_outputs=tuple(key for key in command.evicted_outputs if key not in kept),
        evicted_checkpoints=tuple(key for key in command.evicted_checkpoints if key not in kept),
        evicted=tuple(key for key in command.evicted if key not in kept),
        purged=tuple(key for key in command.purged if key not in kept),
        lost=tuple(pair for pair in command.lost if pair[0] not in kept),
        reasons=tuple(pair for pair in command.reasons if pair[0] not in kept),
        expiring=tuple(pair for pair in command.expiring if pair[0] not in kept),
    )


def _tell_owners(command: HistoryUpdate, view: Snapshot, *, into: Tables) -> None:
    for key, time in command.expiring:
        if (row := into.job_history.rows.get(key)) is not None:
            into.job_history.put(replace(row, expires_at=time))
            notify_of_expiry(row, time, command.time, view, into=into)
    for key, eviction in command.reasons:
        if (row := into.job_history.rows.get(key)) is not None:
            view.rule(record_eviction)(row, eviction, view, into=into)


def record_eviction(row: JobHistory, eviction: HistoryLoss, view: Snapshot, *, into: Tables) -> None:
    """Note why the job's result is gone."""
    into.job_history.put(replace(row, eviction=eviction))


def keep_result(command: ResultKeep, view: Snapshot, *, into: Tables) -> None:
    """A job that is no longer kept gets a new notice before its expiry. Raises: NotFound."""
    namespace, job_id, job_index = command.key
    row = into.job_history.rows.get(command.key)
    if row is None and is_in_state(view, command.key):
        row = JobHistory(namespace=namespace, job_id=job_id, job_index=job_index, updated_at=command.time)
    if row is None or row.is_purged:
        raise NotFound("job not found")
    into.job_history.put(replace(row, is_kept=command.is_kept, expires_at=0))


def _with_pieces(row: JobHistory, change: Callable[[HistoryPiece], HistoryPiece]) -> JobHistory:
    return replace(row, logs=tuple(map(change, row.logs)), record=row.record and change(row.record))


def _archived(names: tuple[str, ...], piece: HistoryPiece) -> HistoryPiece:
    return replace(piece, awaits_archive=False, is_archived=True, kept_on="") if piece.name in names else piece


def _kept(node_id: str, names: tuple[str, ...], piece: HistoryPiece) -> HistoryPiece:
    return replace(piece, kept_on=node_id) if piece.awaits_archive and piece.name in names else piece


def _evicted(piece: HistoryPiece, *, is_lost: bool) -> HistoryPiece:
    if piece.awaits_archive and not piece.kept_on:
        return replace(piece, size=0, awaits_archive=False) if is_lost else piece
    return replace(piece, size=0)


def _merged(known: JobHistory | None, new: JobHistory) -> JobHistory:
    """A partial piece is dropped once newer pieces have all of its allocations. Only its own node has those."""
    if known is None:
        return new
    newer: set[str] = set()
    logs: list[HistoryPiece] = []
    pieces = (*known.logs, *new.logs)
    first = next((at for at, one in enumerate(pieces) if one.is_partial), len(pieces))
    node_ids = {piece.node_id for piece in new.logs}
    for piece in reversed(pieces[first:]):
        if piece.node_id not in node_ids:
            logs.append(piece)
            continue
        allocs = piece.allocs.split()
        if not piece.is_partial or not newer.issuperset(allocs):
            logs.append(piece)
        newer.update(allocs)
    base = replace(known, output_bytes=known.output_bytes or new.output_bytes) if new.record is None else new
    base = replace(base, updated_at=new.updated_at, loss=known.loss, is_kept=known.is_kept)
    return replace(base, logs=(*pieces[:first], *reversed(logs)))


def _without_old_replicas(row: JobHistory, record: HistoryPiece, view: Snapshot) -> JobHistory:
    """The logs of an allocation in the state stay, because the leader would fetch those logs again."""
    staying = {alloc.id[:SHORT_ID] for alloc in view.allocs_by_job(row.namespace, row.job_id, False)}
    staying.update(record.allocs.split())
    return replace(row, logs=tuple(piece for piece in row.logs if not staying.isdisjoint(piece.allocs.split())))


def follow_purges(command: Command, *, into: Tables) -> None:
    """A user's purge and the deletion of a namespace end history. Garbage collection does not."""
    if isinstance(command, JobDeregister) and command.purge:
        _purge([one.key for one in into.history_by_job.find((command.namespace, command.job_id))], into=into)
    elif isinstance(command, NamespaceDelete):
        _purge([key for key in into.job_history.rows if key[0] in command.namespaces], into=into)


def _purge(keys: Iterable[HistoryKey], *, into: Tables) -> None:
    for key in keys:
        if key in into.job_history.rows:
            into.job_history.put(JobHistory(namespace=key[0], job_id=key[1], job_index=key[2], is_purged=True))


# --- queries ---------------------------------------------------------------------------------------------------------


def histories(state: Snapshot) -> Mapping[HistoryKey, JobHistory]:
    """The whole index, oldest first."""
    return state.rows(HISTORY)


def key_of(alloc: Allocation) -> HistoryKey:
    """The key of the allocation's job."""
    return alloc.namespace, alloc.job_id, alloc.job_create_index


def is_in_state(state: Snapshot, key: HistoryKey) -> bool:
    """Whether the job is neither collected nor purged."""
    return (job := state.job(key[0], key[1])) is not None and job.create_index == key[2]


def has_history(job: Job | None) -> bool:
    """Whether the servers keep the history of this kind of job."""
    return job is not None and (job.type in (BATCH, SYSBATCH) or job.endpoint is not None) and not job.is_template


def has_checkpoint(job: Job) -> bool:
    """Whether a task of the job names a checkpoint."""
    return any(task.orch and task.orch.checkpoint for group in job.task_groups for task in group.tasks)


def has_generations(job: Job) -> bool:
    """Whether a task of the job names a checkpoint, outputs or a path to publish."""
    return any(map(stored_paths, tasks_of(job)))


def has_unrecorded_result(state: Snapshot, job: Job) -> bool:
    """Whether collecting the job now would delete a part of its result that history has yet to store."""
    if not (has_history(job) and state.table_index(HISTORY)):
        return False
    key = job.namespace, job.id, job.create_index
    row = histories(state).get(key)
    if row is not None and row.is_purged:
        return False
    if awaits_logs(state, job):
        return row is None or not is_recorded(state, job, row) or bool(awaited_allocs(state, job))
    has_outputs = (has_generations(job) or array_outputs(job)) and state.data_records(key)
    return bool(has_outputs) and not (row is not None and (row.output_bytes or row.record))


def awaits_logs(state: Snapshot, job: Job) -> bool:
    """Whether the job's garbage collection waits for its logs: it is a run, or has a long log."""
    return has_result(job) or bool(_last_segment(state, job))


def is_recorded(state: Snapshot, job: Job, row: JobHistory) -> bool:
    """Whether the row has a finished job's last state, and the outcomes of its calls unless those are lost."""
    if row.record_index < last_change(state, job):
        return False
    return not stores_outcomes(state, job) or row.loss is not None or bool(outcome_records(state, row.key))


def stores_outcomes(state: Snapshot, job: Job) -> bool:
    """Whether history keeps the job's outcomes in pages. An array keeps its call log, which has the items' files."""
    return has_calls(job) and not is_array(job) and state.level >= WHOLE_RESULTS_LEVEL


def awaited_allocs(state: Snapshot, job: Job) -> frozenset[str]:
    """The IDs of the job's allocations whose garbage collection waits, because only their nodes have their logs."""
    if not (state.table_index(HISTORY) and awaits_logs(state, job)):
        return frozenset()
    row = histories(state).get((job.namespace, job.id, job.create_index))
    if row is not None and (row.is_purged or row.loss is not None):  # such a row may lack logs for good
        return frozenset()
    saved = saved_allocs(row)
    allocs = state.allocs_by_job(job.namespace, job.id, False)
    return frozenset(alloc.id for alloc in allocs if alloc.id[:SHORT_ID] not in saved and has_logs(state, alloc))


def _last_segment(state: Snapshot, job: Job) -> int:
    """The index at which the newest segment of the job's logs was stored; 0 without one."""
    records = state.data_records((job.namespace, job.id, job.create_index))
    return max((record.index for record in records if record.name.startswith(SEGMENT_PREFIX)), default=0)


def has_logs(state: Snapshot, alloc: Allocation) -> bool:
    """Whether the allocation has logs to fetch. A node that is down reports its allocations again when it returns."""
    node = state.node(alloc.node_id)
    if (
        node is None
        or node.status == DOWN
        or AGENT_ATTRIBUTE not in node.attributes
        or FAKE_ATTRIBUTE in node.attributes
    ):
        return False
    return has_started(alloc) and has_history(state.job_of(alloc)) and is_in_state(state, key_of(alloc))


def has_started(alloc: Allocation) -> bool:
    return any(one.started_at for one in alloc.task_states.values())


def collected_job(state: Snapshot, namespace: str, job_id: str) -> JobHistory | None:
    """The history of the newest job with this ID, if the state has no such job."""
    if state.job(namespace, job_id) is not None:
        return None
    found = (row for row in state.job_histories(namespace, job_id) if not row.is_purged)
    return max(found, key=lambda row: row.job_index, default=None)


def history_of_job(state: Snapshot, namespace: str, job_id: str) -> JobHistory | None:
    """The history of the job with this ID, before or after its garbage collection."""
    if (job := state.job(namespace, job_id)) is None:
        return collected_job(state, namespace, job_id)
    return histories(state).get((namespace, job_id, job.create_index))


def result_bytes(state: Snapshot, namespace: str) -> int:
    """About what the results of a namespace's collected jobs add to its other run data."""
    return min(state.output_bytes(namespace), history_bytes(state, namespace))


def kept_bytes(state: Snapshot, namespace: str) -> int:
    """The part of `result_bytes` that belongs to kept jobs."""
    rows = state.kept_histories(namespace)
    return min(
        sum(row.output_bytes for row in rows if not is_in_state(state, row.key)), history_bytes(state, namespace)
    )


def history_bytes(state: Snapshot, namespace: str) -> int:
    """What history adds to a namespace's other run data."""
    usage = state.rows(USAGE).get(namespace)
    return 0 if usage is None else int(usage.total - usage.live)


def history_of_alloc(state: Snapshot, prefix: str) -> JobHistory | None:
    """The newest history with the logs of an allocation whose ID has this prefix."""
    if (alloc := state.alloc(prefix)) is not None:
        return histories(state).get(key_of(alloc))
    rows = reversed(list(histories(state).values()))
    return next((row for row in rows if any(holds(piece, prefix) for piece in row.logs)), None)


def holds(piece: HistoryPiece, prefix: str) -> bool:
    """Whether the piece has an allocation whose ID has this prefix."""
    short = prefix[:SHORT_ID]
    return piece.allocs.startswith(short) or f" {short}" in piece.allocs


def saved_allocs(row: JobHistory | None, *, with_archive: bool = False, node_id: str | None = None) -> set[str]:
    """The short IDs of the allocations whose final logs are stored, of one node or of all."""
    pieces = (one for one in (row.logs if row else ()) if node_id in (None, one.node_id) and not one.is_partial)
    return {short for one in pieces if not (with_archive and one.awaits_archive) for short in one.allocs.split()}


def awaits_history(state: Snapshot, node_id: str, now: int) -> bool:
    """Whether the node has the only copy of logs that the servers are about to store."""
    if not state.table_index(HISTORY):
        return False
    recent = [one for one in state.allocs_by_node(node_id) if one.is_client_terminal and one.modify_time > now - HOLD]
    rows = histories(state)
    saved = {key: saved_allocs(rows.get(key), with_archive=True, node_id=node_id) for key in set(map(key_of, recent))}
    return any(one.id[:SHORT_ID] not in saved[key_of(one)] and has_logs(state, one) for one in recent)


@final
class SavedLogs:
    """Remembers which allocations a history has, because every node of a large job asks about the same row."""

    def __init__(self) -> None:
        self._known: SizedCache[HistoryKey, tuple[JobHistory, set[str], set[str]]] = SizedCache(SAVED_LOGS_BYTES)

    def of(self, row: JobHistory | None) -> tuple[set[str], set[str]]:
        """The short IDs of the allocations whose final logs are stored, and of those that the archive lacks whole."""
        if row is None:
            return set(), set()
        known = self._known.get(row.key)
        if known is None or known[0] is not row:
            waiting = (one for one in row.logs if one.awaits_archive and one.is_cut and not one.is_partial)
            known = row, saved_allocs(row), {short for one in waiting for short in one.allocs.split()}
            parts = len(row.logs) + len(known[1])
            if parts >= SAVED_LOGS_FROM:
                self._known.put(row.key, known, parts * SAVED_LOG_BYTES)
        return known[1:]


def needed_entries(
    state: Snapshot, entries: Iterable[SpoolEntry], logs: SavedLogs, *, has_archive: bool
) -> frozenset[int]:
    """The positions of the entries of a node's spool that have the only copy of something."""
    rows = histories(state)

    def is_needed(entry: SpoolEntry) -> bool:
        if not entry.alloc_id:
            return has_archive and entry.key in rows and rows[entry.key].awaits_archive
        saved, waiting = logs.of(rows.get(entry.key))
        short, alloc = entry.alloc_id[:SHORT_ID], state.alloc(entry.alloc_id)
        if short in saved:
            return has_archive and short in waiting
        return alloc is not None and is_in_state(state, entry.key) and has_started(alloc)

    return frozenset(at for at, entry in enumerate(entries) if is_needed(entry))


def archive_awaits_node(state: Snapshot, node_id: str) -> bool:
    """Whether the node has the only copy of something that the archive has yet to receive."""
    for row in histories(state).values():
        if row.outputs_await_archive and row.outputs_kept_on == node_id and not row.output_bytes:
            return True
        for piece in (one for one in row.pieces if one.awaits_archive):
            if piece.kept_on == node_id or (piece.node_id == node_id and piece.is_cut and not piece.is_partial):
                return True
    return False


def pieces_to_upload(state: Snapshot, row: JobHistory) -> list[HistoryPiece]:
    """The pieces to upload. The partial logs of a job that still runs will be replaced soon."""
    job = state.job(row.namespace, row.job_id)
    is_running = job is not None and job.create_index == row.job_index and job.status != DEAD
    return [one for one in row.pieces if one.awaits_archive and not (is_running and one.is_partial)]


def recent_losses(state: Snapshot, now: int) -> list[tuple[JobHistory, HistoryLoss]]:
    """The jobs that have lost history within `LOSS_SHOWN`, newest first."""
    found = ((row, row.loss) for row in state.lost_histories() if row.loss and row.loss.time > now - LOSS_SHOWN)
    return sorted(found, key=lambda one: -one[1].time)


def last_change(state: Snapshot, job: Job) -> int:
    """Grows when the job, an allocation or a long log changes, but not when allocations are garbage-collected."""
    allocs = state.allocs_by_job(job.namespace, job.id, False)
    return max((job.modify_index, _last_segment(state, job), *(alloc.modify_index for alloc in allocs)))


def final_record(state: Snapshot, job: Job) -> FinalRecord:
    """The job's rows as they are now."""
    key = (job.namespace, job.id)
    submission: StoredSubmission | None = state.rows("job_submission").get((*key, job.version))
    tokens = (state.acl_token(one.nomad_token_id) for one in (job, *state.job_versions(*key)))
    return FinalRecord(
        index=state.index,
        versions=(job, *(one for one in state.job_versions(*key) if one.version != job.version)),
        kept_versions=state.kept_versions(*key),
        allocs=state.allocs_by_job(*key, False),
        evals=tuple(sorted(state.evals_by_job(*key), key=lambda one: one.create_index)[-MAX_EVALS:]),
        summary=state.job_summary(*key),
        hold=state.job_hold(*key),
        submission=submission,
        token_names={one.accessor_id: one.name for one in tokens if one is not None},
        command=command_of(state, job),
    )
