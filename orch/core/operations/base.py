"""The types and the registry of operations."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache
from importlib import import_module
from typing import Any, ClassVar, Final, NamedTuple, TypeVar, cast

from msgspec.structs import replace

from orch.core.operations import preconditions
from orch.core.operations.context import Context
from orch.core.operations.preconditions import Precondition
from orch.core.state.snapshot import Snapshot
from orch.model.command_base import Command
from orch.model.encoding.codec import from_json, pack, unpack
from orch.model.errors import NotFound
from orch.model.record import Record
from orch.model.responses.write_responses import WriteResponse
from orch.model.values import DEFAULT_NAMESPACE

R = TypeVar("R")


class Decision[R](NamedTuple):
    """Commands to apply atomically in this order, and the response, built from their index.

    The response is computed before the commands are written, and is stored with them in the log. A response that
    depends on the state therefore needs a lock (`Operation.subject`), or the command's result
    (`core/state/results.py`).
    """

    commands: tuple[Command, ...]
    respond: Callable[[int], R]


def write(*commands: Command) -> Decision[WriteResponse]:
    """Write the commands, and respond with their index."""
    return Decision(commands, lambda index: {"Index": index})


class Subject(NamedTuple):
    """The locks of a request: `alone` is exclusive, and `beside` is shared."""

    alone: str = ""
    beside: str = ""


class Operation[R](Record, kw_only=True):
    """A request to the leader, with a response of type `R`."""

    NAME: ClassVar[str]
    """The name in messages between servers, and a part of every idempotency key."""
    LOCK: ClassVar[str]

    if_match: Precondition | None = None

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[R]:
        """The commands and the response. Raises: UserError if the request is invalid."""
        raise NotImplementedError

    def subject(self) -> Subject:
        """The locks that the request needs.

        Requests for the same object are serialized, each on the state that the previous request left, so an operation's
        checks still hold when its commands are written.
        """
        return Subject(self.LOCK)

    def guarded_object(self) -> tuple[str, str] | None:
        """The kind and ID of the object whose version the request checks."""
        return None if self.if_match is None else (self.if_match.kind, self.if_match.id)

    def execute(self, snapshot: Snapshot, context: Context) -> Decision[R]:
        """Check the precondition, and decide. Raises: PreconditionFailed, UserError."""
        if self.if_match is not None:
            preconditions.check(snapshot, self.if_match)
        return self.decide(snapshot, context)

    @classmethod
    def pack_response(cls, response: R) -> bytes:
        """The response as idempotency records store it. Later releases must be able to read this format."""
        return pack(response)

    @classmethod
    def unpack_response(cls, data: bytes) -> R:
        """The inverse of `pack_response`. Plain data is not validated: a retry gets what an earlier release stored."""
        return cast(R, unpack(data, Any))


class JobOperation(Operation[R], kw_only=True):
    """An operation on one job. `submitter` is the caller's accessor ID, and `is_manager` its management privilege."""

    namespace: str = DEFAULT_NAMESPACE
    job_id: str = ""
    submitter: str = ""
    is_manager: bool = False

    def subject(self) -> Subject:
        return Subject(f"job {self.namespace} {self.job_id}" if self.job_id else "")


_OPERATIONS: Final[dict[str, type[Operation[Any]]]] = {}
_MODULES: Final = (
    "jobs", "versions", "children", "scaling", "deployments", "evals", "nodes", "namespaces", "system", "variables",
    "volumes", "csi", "quotas", "acl", "auth_methods", "federation", "webhooks", "named_data", "results", "endpoints",
    "extension",
)  # fmt: skip
"""Modules of this package that hold operations."""


def operation[K: type[Operation[Any]]](name: str, *, lock: str = "") -> Callable[[K], K]:
    """Register an operation. Rare operations whose checks and responses depend on the state share a `lock`."""

    def register(into: K) -> K:
        assert name not in _OPERATIONS, f"two operations are named {name}"
        into.NAME, into.LOCK = name, lock
        _OPERATIONS[name] = into
        return into

    return register


@cache
def operation_type(name: str) -> type[Operation[Any]]:
    """The operation with this name. Raises: NotFound."""
    for module in _MODULES:
        import_module(f"orch.core.operations.{module}")
    if name not in _OPERATIONS:
        raise NotFound(f"unknown operation {name!r}")
    return _OPERATIONS[name]


def from_arguments[Op: Operation[Any]](kind: type[Op], arguments: Mapping[str, object]) -> Op:
    """An operation from plain data with Nomad's field names. Null means absent, except inside a job's document."""
    plain = dict(arguments)
    job = plain.pop("Job", None)
    return from_json(plain, kind) if job is None else replace(from_json(plain, kind), job=job)


def execute(name: str, snapshot: Snapshot, arguments: Mapping[str, object], context: Context) -> Decision[Any]:
    """`Operation.execute` for a request that is given as a name and plain data."""
    return from_arguments(operation_type(name), arguments).execute(snapshot, context)


@operation("precondition.check")
class CheckPrecondition(Operation[WriteResponse]):
    """Write nothing: the request only has its precondition checked."""

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        return write()
