"""The records from which a run can start again, and how long history keeps them."""

from __future__ import annotations

from typing import Final

from orch.core.state.run_data import stored
from orch.core.state.snapshot import Snapshot
from orch.model.jobs.job import Job
from orch.model.jobs.run import ArrayRun, FunctionRun, ScriptRun
from orch.model.run_data.stored import INPUT_NAME, RESUME_AFTER, DataRecord, Owner
from orch.model.runs.kinds import kind_of

MAX_LASTING_BYTES: Final = 100 << 20
"""History counts against a namespace's limit and does not make way. So it keeps code, but no uploaded data set."""


def starting_records(state: Snapshot, owner: Owner) -> list[DataRecord]:
    """A run's upload, and the checkpoint that it has resumed from; none if the upload is gone."""
    records = [
        record
        for record in state.data_records(owner)
        if record.name in (INPUT_NAME, RESUME_AFTER) or record.kind == "resume"
    ]
    return records if any(record.name == INPUT_NAME for record in records) else []


def lasting_start(state: Snapshot, job: Job) -> list[DataRecord]:
    """The `starting_records` that outlast the job's garbage collection: all or none."""
    if not isinstance(kind_of(job), ScriptRun | FunctionRun | ArrayRun):
        return []
    records = starting_records(state, (job.namespace, job.id, job.create_index))
    return records if stored.size_of(state, records) <= MAX_LASTING_BYTES else []
