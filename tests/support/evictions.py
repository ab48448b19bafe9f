"""Finished jobs in history, and the decision on their eviction."""

from __future__ import annotations

from orch.core.state.store import StateStore
from orch.core.watchers.history import trim
from orch.core.watchers.results import HistoryPolicy
from orch.model.jobs.job_history import HISTORY, HistoryPiece, JobHistory
from orch.model.values import DAY

MIB = 1 << 20


def job(namespace, number, outputs=0, checkpoint=0, **piece):
    return JobHistory(
        namespace=namespace,
        job_id=f"job-{number}",
        job_index=number,
        updated_at=number,
        record=HistoryPiece(name=f"history-{number}", size=2000, **piece),
        output_bytes=outputs + checkpoint,
        checkpoint_bytes=checkpoint,
    )


def decide(rows, *, days=1, is_low=False, **policy):
    state = StateStore.restore(100, {HISTORY: 100}, {HISTORY: rows}).snapshot()
    return trim(state, HistoryPolicy(**policy), now=days * DAY, is_low=is_low)
