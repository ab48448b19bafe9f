"""The names of blobs, and who may write and read a blob of each name."""

from __future__ import annotations

import hashlib
import re
from enum import Enum, auto
from typing import Final

from orch.model.errors import BadRequest
from orch.model.run_data.names import ARGUMENTS_PREFIX, PRIVATE_PREFIX, STDIN_PREFIX
from orch.model.runs.calls import LOG_PREFIX

NAME: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,79}")
PART: Final = re.compile(r"part-([0-9a-f]{64})")
"""The name of a blob that is addressed by its SHA-256 digest."""


class Writer(Enum):
    """Who may write a blob through the API."""

    NOBODY = auto()
    """The call log, which the servers write."""
    TASKS = auto()
    """The job's own tasks. Among these blobs are the results, which the caller will unpickle."""
    SUBMITTER = auto()
    """The token that has registered the job: this input acts with the submitter's uid and secrets."""
    TEAM = auto()
    """The job's tasks, and whoever may submit jobs. The name fixes the content."""


def writer_of(name: str) -> Writer:
    if name.startswith(LOG_PREFIX):
        return Writer.NOBODY
    if name.startswith((STDIN_PREFIX, ARGUMENTS_PREFIX)):
        return Writer.SUBMITTER
    return Writer.TEAM if name.startswith("part-") else Writer.TASKS


def is_private(name: str) -> bool:
    """Whether only the job's own tasks may read the blob."""
    return name.startswith(PRIVATE_PREFIX)


def check_name(name: str) -> None:
    """Raises: BadRequest."""
    if not NAME.fullmatch(name):
        raise BadRequest(f"{name!r:.100} is not a blob name: use up to 80 lower-case letters, digits and dashes")


def fits_name(name: str, data: bytes) -> bool:
    """Whether a blob of this name may have this content."""
    part = PART.fullmatch(name)
    return part is None or part[1] == hashlib.sha256(data).hexdigest()
