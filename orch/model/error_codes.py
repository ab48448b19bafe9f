"""The code of each kind of error, and the one rule for retries."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Final

CODE_HEADER: Final = "X-Orch-Error-Code"


class ErrorCode(StrEnum):
    """The kind of an error, for programs. The values are part of the API."""

    INVALID = "invalid"
    UNAUTHORIZED = "unauthorized"
    FORBIDDEN = "forbidden"
    ACL_DISABLED = "acl_disabled"
    NOT_FOUND = "not_found"
    CONFLICT = "conflict"
    JOB_MODIFIED = "job_modified"
    COPIES_PENDING = "copies_pending"
    CHUNKS_MISSING = "chunks_missing"
    DATA_LOST = "data_lost"
    UNSUPPORTED = "unsupported"
    FAILED = "failed"
    NO_LEADER = "no_leader"
    BUSY = "busy"
    UNAVAILABLE = "unavailable"
    TIMEOUT = "timeout"
    DISK_FULL = "disk_full"
    NO_SERVER = "no_server"
    CONNECTION_FAILED = "connection_failed"


TEMPORARY: Final = frozenset(
    {
        ErrorCode.NO_LEADER,
        ErrorCode.BUSY,
        ErrorCode.UNAVAILABLE,
        ErrorCode.TIMEOUT,
        ErrorCode.DISK_FULL,
        ErrorCode.NO_SERVER,
        ErrorCode.CONNECTION_FAILED,
    }
)
"""The same request may succeed later. A client raises a `SystemFailure` for exactly these codes."""

_BY_STATUS: Final[Mapping[int, ErrorCode]] = {
    401: ErrorCode.UNAUTHORIZED,
    403: ErrorCode.FORBIDDEN,
    404: ErrorCode.NOT_FOUND,
    409: ErrorCode.CONFLICT,
    410: ErrorCode.DATA_LOST,
    423: ErrorCode.COPIES_PENDING,
    424: ErrorCode.CHUNKS_MISSING,
    429: ErrorCode.BUSY,
    501: ErrorCode.UNSUPPORTED,
    502: ErrorCode.UNAVAILABLE,
    503: ErrorCode.UNAVAILABLE,
    504: ErrorCode.TIMEOUT,
    507: ErrorCode.DISK_FULL,
}


def code_of_status(status: int) -> ErrorCode:
    """The code of an error that has no more specific code."""
    return _BY_STATUS.get(status, ErrorCode.INVALID if status < 500 else ErrorCode.FAILED)


def code_of_response(status: int, header: str | None, text: str) -> ErrorCode:
    """The code of an error response. Nomad and proxies send no header, so their text decides."""
    if header:
        return next((code for code in ErrorCode if code == header), code_of_status(status))
    if text == "No cluster leader":
        return ErrorCode.NO_LEADER
    if "ACL support disabled" in text:
        return ErrorCode.ACL_DISABLED
    if "Enforcing job modify index" in text:
        return ErrorCode.JOB_MODIFIED
    return code_of_status(status)
