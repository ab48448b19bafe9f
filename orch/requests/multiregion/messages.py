"""The messages between regions, and how operations and conversations use them."""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

from msgspec.structs import replace

from orch.acl.acl import ACL, MANAGEMENT
from orch.acl.principals import ANONYMOUS, Expired, is_on, principal_of_secret
from orch.model.codec import pack, unpack
from orch.model.command import Command
from orch.model.errors import Forbidden, OrchError
from orch.model.multiregion import Overflow, Stamp, StopOptions
from orch.model.record import Record
from orch.model.values import DEFAULT_REGION
from orch.requests.base import Context, Decision, operation
from orch.state.snapshot import Snapshot

T = TypeVar("T")

UNKNOWN_REGION: Final = "unknown region"
UNREACHABLE: Final = "unreachable"
"""The states of a report that stands for a call without a response. After `UNREACHABLE` the outcome is unknown."""


class Report(Record):
    """The response to a message. Each operation fills in its own fields."""

    state: str = ""
    description: str = ""
    stamp: Stamp = (0, "")
    """The newest stamp that the region has seen for the job."""
    version: int = 0
    fit: int = 0
    eval_id: str = ""
    job_status: str = ""
    job_modify_index: int = 0
    details: Mapping[str, Any] = {}


class Message(Record):
    """A request about one job from the region `origin`. Each operation reads its own fields."""

    namespace: str = ""
    job_id: str = ""
    origin: str = ""
    stamp: Stamp = (0, "")
    request: bytes = b""
    stop: StopOptions | None = None
    submitter: str = ""
    goal: str = ""
    regions: tuple[str, ...] = ()
    version: int = 0
    need: int = 0
    report: Report = Report()
    overflow: Overflow | None = None


class Call(NamedTuple):
    """Have the leader of a region, which may be the caller's region, execute an operation."""

    region: str
    operation: str
    message: Message
    seconds: float = 10.0
    """The deadline of a call to another region."""


Conversation: TypeAlias = Generator[Call, Report, T]
"""Yields calls, and receives their reports. A call that fails raises its `OrchError` inside the generator."""


class Outcome(NamedTuple):
    """The result of an operation: a report, and the commands that must be committed before it is sent."""

    report: Report
    commands: tuple[Command, ...] = ()
    is_job_written: bool = False
    """Whether the report's `job_modify_index` is the index of this write."""


Handler: TypeAlias = Callable[[Snapshot, Message, Context], Outcome]


def handles(name: str) -> Callable[[Handler], Handler]:
    """Register an operation that takes `arguments_of(message)`, and responds with a packed `Report`."""

    def register(handler: Handler) -> Handler:
        def decide(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
            report, commands, is_written = handler(snapshot, unpack(arguments["Message"], Message), context)
            return Decision(
                commands, lambda index, _: pack(replace(report, job_modify_index=index) if is_written else report)
            )

        operation(name)(decide)
        return handler

    return register


def arguments_of(message: Message) -> dict[str, Any]:
    """The message as arguments. Naming the job serializes the operation with the job's other writes."""
    return {"Namespace": message.namespace, "JobID": message.job_id, "Message": pack(message)}


def attempt(call: Call) -> Conversation[Report]:
    """Make a call; a failure becomes a report with the state `UNREACHABLE`."""
    try:
        return (yield call)
    except OrchError as error:
        return Report(state=UNREACHABLE, description=str(error))


def own_region(context: Context) -> str:
    """The name of the region that executes the operation."""
    return str(context.settings.get("region", DEFAULT_REGION))


def next_stamp(context: Context, *seen: Stamp) -> Stamp:
    """A stamp of this region that is newer than all `seen`, even if the clock is behind."""
    return max([context.now, *(number + 1 for number, _ in seen)]), own_region(context)


def acl_of(snapshot: Snapshot, origin: str, accessor: str, context: Context) -> ACL:
    """The privileges in this region of a token that the region `origin` authenticated.

    No secret is stored with a submission, so the token is named by its accessor ID. Only a global token counts: another
    region cannot authenticate a local token. The origin's own API has checked the request already. Raises: Forbidden.
    """
    if origin == own_region(context) or not is_on(context.settings):
        return MANAGEMENT
    if accessor in ("", ANONYMOUS.accessor_id):
        return principal_of_secret(snapshot, "", context.now).acl
    token = snapshot.acl_token(accessor)
    if token is None or not token.is_global:
        raise Forbidden("Permission denied: the token is not valid in this region; use a global token")
    try:
        return principal_of_secret(snapshot, token.secret_id, context.now).acl
    except Expired as error:
        raise Forbidden("Permission denied: the token has expired") from error
