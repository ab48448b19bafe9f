"""The exception hierarchy.

    OrchError          an error that a user or operator can act on; its text is one or more sentences
    ├── UserError      the request or a file is invalid; a retry will not help
    │   ├── BadRequest     the request is malformed, whatever the state is
    │   ├── JobFileError   a job file is invalid; `problems` lists every error
    │   ├── NotFound       the named object does not exist
    │   ├── Conflict       the current state conflicts with the request
    │   └── Forbidden      the ACL token lacks the permission
    └── SystemFailure  orch or its host failed; a retry may succeed
        ├── NoLeader       the cluster has no leader
        ├── Unavailable    the server is at a limit, or cannot reach the region or node that the request needs
        ├── Timeout        no response before the deadline; the outcome is unknown
        ├── StorageError   a disk write failed, or stored data is corrupt
        │   └── DiskFull       nothing was written; retry when there is space
        └── DriverError    a task driver failed; `recoverable` says whether a retry may succeed

Inside a pure core, a rejection is a return value and a broken invariant is an `assert`.
"""

from __future__ import annotations

from dataclasses import dataclass

from orch.model.error_codes import TEMPORARY, ErrorCode, code_of_status


class OrchError(Exception):
    """An error that a user or operator can act on."""

    status = 500
    """The HTTP status of the API's response."""
    _error_code: ErrorCode | None = None

    @property
    def error_code(self) -> ErrorCode:
        """The kind of error, as a string that stays the same when the text is reworded."""
        return self._error_code or code_of_status(self.status)

    @error_code.setter
    def error_code(self, code: ErrorCode) -> None:
        self._error_code = code

    @property
    def is_temporary(self) -> bool:
        """Whether the same request may succeed later."""
        return self.error_code in TEMPORARY


class UserError(OrchError):
    """A request or a file is invalid."""

    status = 400
    events: tuple[object, ...] = ()
    """The changes that a rejected command made anyway (`model.command.Event`); almost always none."""


class BadRequest(UserError):
    """The request is malformed, regardless of the cluster's state."""


class ACLDisabled(BadRequest):
    """The request is about ACLs, which the cluster has not enabled."""

    _error_code = ErrorCode.ACL_DISABLED


@dataclass(frozen=True, slots=True)
class Problem:
    """One error or warning in a job, with its position and a hint.

    `line` and `column` count characters from 1; `width` is the number of characters to underline.
    """

    message: str
    path: str = ""
    file: str = ""
    line: int = 0
    column: int = 0
    width: int = 1
    source_line: str = ""
    hint: str = ""
    is_warning: bool = False

    def __str__(self) -> str:
        return "\n".join((f"{self.place}{self.message}", *self.excerpt, *([f"  {self.hint}"] if self.hint else ())))

    @property
    def place(self) -> str:
        """The position, such as `shop.hcl:4:5: `; the job's field path if the line is unknown."""
        if self.line:
            return f"{self.file}:{self.line}:{self.column}: "
        field = self.path if self.path not in self.message else ""
        return "".join(f"{part}: " for part in (self.file, field) if part)

    @property
    def excerpt(self) -> tuple[str, ...]:
        """The source line, and a line of carets under the error; empty if the line is unknown."""
        if not self.source_line:
            return ()
        number = str(self.line)
        return (
            f"  {number} | {self.source_line}",
            f"  {' ' * len(number)} | {' ' * (self.column - 1)}{'^' * self.width}",
        )


class JobFileError(UserError):
    """A job file is invalid; `problems` lists every error."""

    def __init__(self, problems: tuple[Problem, ...]) -> None:
        self.problems = problems
        super().__init__("\n".join(str(problem) for problem in problems))


class NotFound(UserError):
    """The named object does not exist."""

    status = 404


class Conflict(UserError):
    """The current state conflicts with the request; `current` is the conflicting object, where useful."""

    status = 409

    def __init__(self, message: str = "", *, current: object = None) -> None:
        self.current = current
        super().__init__(message)


class PreconditionFailed(Conflict):
    """A check-and-set write found that its object has changed."""


class JobModified(Conflict):
    """A registration was made for another modify index of the job."""

    _error_code = ErrorCode.JOB_MODIFIED


class CopiesPending(Conflict):
    """A membership change must wait until run data has been copied. The copying continues meanwhile."""

    status = 423


class NotHeld(Conflict):
    """The evaluation was redelivered to another scheduler, so the caller's token is stale."""


class Unauthorized(UserError):
    """The request needs an ACL token."""

    status = 401


class Forbidden(UserError):
    """The ACL token does not permit the request."""

    status = 403
    missing = ""
    """The permission that the request needs, in words; empty if the server named none."""


class SystemFailure(OrchError):
    """orch or its host failed; a retry may succeed."""


class NoLeader(SystemFailure):
    """The cluster has no leader."""

    _error_code = ErrorCode.NO_LEADER

    def __init__(self, message: str = "No cluster leader") -> None:
        super().__init__(message)


class Unavailable(SystemFailure):
    """A server responded that it is at a limit, or cannot reach the region or node that the request needs."""

    status = 502


class Overloaded(SystemFailure):
    """A server could not start a request in time, so the request had no effect. Clients get `Unavailable`."""

    status = 429
    work = ""
    """The request's class."""


class Timeout(SystemFailure):
    """No response before the deadline. Whether the request was executed is unknown."""

    status = 504


class StorageError(SystemFailure):
    """A disk write failed, or stored data is corrupt."""


class DiskFull(StorageError):
    """A disk is full. Nothing was written, and the request can be retried when there is space."""

    status = 507


class DataLost(OrchError):
    """Run data was committed, and every place that should have it says that it is missing or damaged."""

    status = 410


class ChunksMissing(UserError):
    """A commit of run data names chunks that the store lacks. Sending the data again helps."""

    status = 424


class DriverError(SystemFailure):
    """A task driver failed."""

    def __init__(self, message: str, *, recoverable: bool = False) -> None:
        self.recoverable = recoverable
        super().__init__(message)


def error_named(name: str, text: str) -> OrchError:
    """Rebuild an error from another process by its class name. An unknown name gives an OrchError."""
    kinds = [OrchError]
    while kinds:
        kind = kinds.pop()
        if kind.__name__ == name:
            return kind(text)
        kinds.extend(kind.__subclasses__())
    return OrchError(text)


def short_list(names: list[str], limit: int = 20) -> str:
    """Sorted names for a message. Names beyond the limit are only counted."""
    text = ", ".join(sorted(names)[:limit])
    return text if len(names) <= limit else f"{text} and {len(names) - limit} more"
