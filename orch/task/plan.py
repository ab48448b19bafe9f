"""`plan.json` of a run's input: what the submitting program asks the task to do."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypedDict

from .items.item_plan import ArrayPlan
from .packages.pins import Pins
from .slurm.job import SlurmPlan


class UploadRules(TypedDict):
    """How the submitter has chosen the working directory's files. Paths and patterns start at its top."""

    root: str
    """A digest of that directory's path."""
    whole: bool
    needed: list[str]
    include: list[str]
    exclude: list[str]
    written: list[str]
    env_files: list[str]


class Plan(TypedDict, total=False):
    """A plan has `script` (arguments of the interpreter), `command`, or else `calls` of a function."""

    script: list[str]
    command: list[str]
    directory: str
    """The subdirectory of the upload in which the script or the command starts."""
    shell: bool
    """The command is a shell, which runs only on a gang's first node. `sh` stands in for a missing `bash`."""
    array: ArrayPlan
    """The script or the command runs once for each item."""
    slurm: SlurmPlan
    """The script or the command is a batch script of Slurm."""
    saving: str
    """The directory with a module `orch` that can only declare a save, and with the run's `sitecustomize`."""
    calls: int
    workers: int
    paths: Sequence[str]
    timeout: float | None
    stop: tuple[str, float]
    """The signal for an item that has timed out or is cancelled, and the seconds until the item is killed."""
    reuse: bool
    keep_warm: bool
    """The run starts with 0 `calls`, and its worker waits for the calls that the caller adds."""
    retries: int
    python: str
    pip: Sequence[str]
    requirements: Sequence[str]
    project: str
    pins: Pins
    secrets: list[str]
    """The names of the variables whose values the task redacts from its outcomes and its own messages."""
    writable: list[str]
    scratch: list[str]
    """The paths whose files are no results, from the task directory."""
    upload: UploadRules
    nodes: int
    ray: bool
