"""The messages between regions, and how operations and conversations use them."""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import Final, NamedTuple, TypeAlias, TypeVar

from msgspec.structs import replace

from orch.core.acl.acl import ACL, MANAGEMENT
from orch.core.acl.principals import ANONYMOUS, OWNER, Expired, principal_of_secret
from orch.core.operations.base import Decision, JobOperation, operation
from orch.core.operations.context import Context
from orch.core.state.snapshot import Snapshot
from orch.model.command_base import Command
from orch.model.encoding.codec import pack, unpack
from orch.model.errors import Forbidden, OrchError
from orch.model.regions.multiregion import Message, Report, Stamp

T = TypeVar("T")

UNKNOWN_REGION: Final = "unknown region"
UNREACHABLE: Final = "unreachable"
"""The states of a report that stands for a call without a response. After `UNREACHABLE` the outcome is unknown."""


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


class RegionOperation(JobOperation[Report]):
    """A message as an operation of this region. Naming the job serializes it with the job's other writes."""

    message: Message

    @classmethod
    def pack_response(cls, response: Report) -> bytes:
        return pack(pack(response))

    @classmethod
    def unpack_response(cls, data: bytes) -> Report:
        return unpack(unpack(data, bytes), Report)


_HANDLED: Final[dict[str, type[RegionOperation]]] = {}


def handles(name: str) -> Callable[[Handler], Handler]:
    """Register the handler of the messages that regions send under this name."""

    def register(handler: Handler) -> Handler:
        class Handled(RegionOperation):
            def decide(self, snapshot: Snapshot, context: Context) -> Decision[Report]:
                report, commands, is_written = handler(snapshot, self.message, context)
                return Decision(
                    commands, lambda index: replace(report, job_modify_index=index) if is_written else report
                )

        _HANDLED[name] = operation(name)(Handled)
        return handler

    return register


def region_operation(name: str, message: Message) -> RegionOperation:
    """The operation that handles a message."""
    return _HANDLED[name](message, namespace=message.namespace, job_id=message.job_id)


def attempt(call: Call) -> Conversation[Report]:
    """Make a call; a failure becomes a report with the state `UNREACHABLE`."""
    try:
        return (yield call)
    except OrchError as error:
        return Report(state=UNREACHABLE, description=str(error))


def next_stamp(context: Context, *seen: Stamp) -> Stamp:
    """A stamp of this region that is newer than all `seen`, even if the clock is behind."""
    return max([context.now, *(number + 1 for number, _ in seen)]), context.settings.region


def acl_of(snapshot: Snapshot, origin: str, accessor: str, context: Context) -> ACL:
    """The privileges in this region of a token that the region `origin` authenticated.

    No secret is stored with a submission, so the token is named by its accessor ID. Only a global token counts: another
    region cannot authenticate a local token. The origin's own API has checked the request already. Raises: Forbidden.
    """
    if origin == context.settings.region or not context.settings.has_acl:
        return MANAGEMENT
    if accessor == OWNER.accessor_id:  # the owner of a member region can read every global token anyway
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
