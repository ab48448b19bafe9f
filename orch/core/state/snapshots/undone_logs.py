"""The long logs of allocations that a snapshot restore brings back as running.

A node that has removed such an allocation runs it again, under the same ID. The stored segments of the first execution
would then pass for the start of the new log. Without those segments, history fetches the log that the node has.
"""

from __future__ import annotations

from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job_history import SEGMENT_PREFIX
from orch.model.nodes.node import DOWN
from orch.model.run_data.stored import DataRecord
from orch.model.runs.kinds import has_result


def undone_logs(before: Snapshot, restored: Snapshot) -> list[DataRecord]:
    """The segments that the restored state must not have."""
    if before.cluster_id != restored.cluster_id:
        return []
    records = stored.records(restored).values()
    return [record for record in records if _is_fetched_again(_alloc_of(record), before, restored)]


def _alloc_of(record: DataRecord) -> str:
    """The ID of the allocation of whose log the record is a segment; empty for any other record."""
    if not record.name.startswith(SEGMENT_PREFIX):
        return ""
    return record.name.removeprefix(SEGMENT_PREFIX).partition(".")[0]


def _is_fetched_again(alloc_id: str, before: Snapshot, restored: Snapshot) -> bool:
    revived = restored.alloc(alloc_id)
    if revived is None or revived.is_terminal:
        return False
    node = before.node(revived.node_id)
    if node is None or node.status == DOWN:
        return False
    present = before.alloc(alloc_id)
    if present is None:
        return True
    # The node may still have an ended allocation. It then has a run's whole log, but a job file's log rotates.
    job = restored.job(revived.namespace, revived.job_id)
    return present.is_client_terminal and job is not None and has_result(job)
