"""A run's job as JSON, for clients: importing the job model takes longer than a small run."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from orch.task.entry import PACKAGE

if TYPE_CHECKING:
    from orch.model import responses
    from orch.model.responses import job_blocks

RUN_PROGRAM: Final = f"${{NOMAD_TASK_DIR}}/lib/{PACKAGE}/entry.py"
"""What the task of each run starts. The program is part of the upload."""


def run_of(job: responses.Job) -> job_blocks.Run:
    """The `run` block; empty for a job that is no run."""
    return (job.get("Orch") or {}).get("Run") or {}


def calls_of(job: responses.Job) -> int | None:
    """The calls or items with which the job starts; None for a job whose tasks claim no calls."""
    run = run_of(job)
    if function := run.get("Function"):
        return function["Calls"]
    if array := run.get("Array"):
        return array["Items"]
    return 0 if run.get("KeptWorker") else None


def in_next_round(job: responses.Job) -> dict[str, object]:
    """The `run` block of the version that retries the job's failed calls."""
    run = run_of(job)
    return {
        name: {**block, "Round": block.get("Round", 0) + 1} if isinstance(block, dict) else block
        for name, block in run.items()
    }
