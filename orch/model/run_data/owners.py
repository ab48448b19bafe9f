"""Who owns records of run data, and how the replicated state spells each owner.

The state has one string for an owner, in the place of a job's ID. That string is a stored format, so only `key_of` and
`owner_in` know it. No job's ID has a space or a null character.
"""

from __future__ import annotations

import re
from typing import Final, TypeAlias, assert_never

from orch.model.record import Record

_VERSION_KEY: Final = re.compile(r"data (.+)@([1-9][0-9]{0,18})")
_UPLOAD_PREFIX: Final = "upload "
_HISTORY_KEY: Final = "\x00history"


class JobOwner(Record):
    """A job, which may be registered later, or may be left only in history."""

    job_id: str


class VersionOwner(Record):
    """A version of named data."""

    name: str
    number: int

    @property
    def label(self) -> str:
        return f"{self.name}@{self.number}"


class UploadOwner(Record):
    """Files that a client has committed, and that are not a version yet. The client chooses the ID."""

    upload_id: str


class HistoryOwner(Record):
    """The job history of a namespace, which owns the pieces with the final records and the logs."""


DataOwner: TypeAlias = JobOwner | VersionOwner | UploadOwner | HistoryOwner
HISTORY_OWNER: Final = HistoryOwner()


def key_of(owner: DataOwner) -> str:
    """The owner as the state's keys and the store's messages have it."""
    match owner:
        case JobOwner():
            return owner.job_id
        case VersionOwner():
            return f"data {owner.label}"
        case UploadOwner():
            return _UPLOAD_PREFIX + owner.upload_id
        case HistoryOwner():
            return _HISTORY_KEY
        case _:
            assert_never(owner)


def owner_in(key: str) -> DataOwner:
    """The inverse of `key_of`."""
    if key == _HISTORY_KEY:
        return HISTORY_OWNER
    if key.startswith(_UPLOAD_PREFIX):
        return UploadOwner(upload_id=key.removeprefix(_UPLOAD_PREFIX))
    if version := _VERSION_KEY.fullmatch(key):
        return VersionOwner(name=version[1], number=int(version[2]))
    return JobOwner(job_id=key)
