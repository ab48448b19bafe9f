"""The Raft core's types: entries, persistent state, messages, and the work that the core passes to its shell.

All types are frozen and are encoded as msgpack arrays. A later version may only append fields that have defaults: older
servers ignore those fields, and newer servers fill them in.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final

import msgspec

NOBODY: Final = 0
"""No server: no known leader, or no vote cast. Server IDs are greater than 0."""


class EntryKind(IntEnum):
    """The type of an entry's data. Only NORMAL entries belong to the application."""

    NORMAL = 0
    CONF_CHANGE = 1
    """One server added, removed or demoted."""
    CONF_CHANGE_V2 = 2
    """Any number of changes, possibly through a joint configuration. An empty change leaves that configuration."""


class Entry(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """One log entry, uniquely and permanently identified by (term, index)."""

    term: int
    index: int
    kind: EntryKind = EntryKind.NORMAL
    data: bytes = b""


class HardState(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The state that must be on disk before a server replies. It is written atomically, as one record."""

    term: int = 0
    vote: int = NOBODY
    commit: int = 0


class ConfState(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The peer set, with IDs in ascending order. `voters_outgoing` is empty except in a joint configuration."""

    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    voters_outgoing: tuple[int, ...] = ()
    learners_next: tuple[int, ...] = ()
    """Outgoing voters that become learners when the joint configuration is left."""
    auto_leave: bool = False


class SnapshotMeta(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The last entry that a snapshot covers, and the membership at that entry."""

    index: int = 0
    term: int = 0
    conf: ConfState = ConfState()


class Snapshot(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The state up to `meta.index`. `data` is opaque to Raft: the state itself, or a reference to its file."""

    meta: SnapshotMeta
    data: bytes = b""


class ChangeKind(IntEnum):
    """What happens to one server in a membership change."""

    ADD_VOTER = 0
    REMOVE = 1
    UPDATE = 2
    """No effect on the membership; carries `context` to the application."""
    ADD_LEARNER = 3


class Transition(IntEnum):
    """How a change of several voters is made."""

    AUTO = 0
    """Simple if at most one voter changes; otherwise joint, with auto-leave."""
    JOINT_IMPLICIT = 1
    """Always joint, with auto-leave."""
    JOINT_EXPLICIT = 2
    """Always joint, until an empty change is proposed."""


class Change(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """One step of a membership change."""

    kind: ChangeKind
    server: int


class ConfChange(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """A membership change. With AUTO and no `changes`, it leaves the joint configuration."""

    changes: tuple[Change, ...] = ()
    transition: Transition = Transition.AUTO
    context: bytes = b""


class MessageKind(IntEnum):
    """The type of a message. The numbers are part of the wire format: append, never renumber."""

    APPEND = 1
    APPEND_REPLY = 2
    VOTE = 3
    VOTE_REPLY = 4
    PRE_VOTE = 5
    PRE_VOTE_REPLY = 6
    HEARTBEAT = 7
    HEARTBEAT_REPLY = 8
    INSTALL_SNAPSHOT = 9
    PROPOSE = 10
    """A follower forwards a proposal to the leader."""
    READ_INDEX = 11
    READ_INDEX_REPLY = 12
    TRANSFER_LEADER = 13
    """Request a leadership transfer to `sender`."""
    TIMEOUT_NOW = 14
    """The leader instructs the transfer target to campaign at once."""
    # Never sent between servers:
    SNAPSHOT_STATUS = 20
    """The shell reports the outcome of a snapshot transfer to `sender` (`reject`: the transfer failed)."""
    UNREACHABLE = 21
    """The shell reports that a message to `sender` was lost."""


LOCAL_KINDS: Final = frozenset(kind for kind in MessageKind if kind >= MessageKind.SNAPSHOT_STATUS)
"""Kinds that a transport must reject when they come from another server."""


PROMISES: Final = (MessageKind.APPEND_REPLY, MessageKind.VOTE_REPLY, MessageKind.PRE_VOTE_REPLY)
"""Kinds that acknowledge persisted state.

Other kinds, such as a leader's appends, may be sent before the write completes, so that the leader and its followers
write to disk in parallel.
"""


class Message(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """One message of any kind; fields that a kind does not use stay at their defaults."""

    kind: MessageKind
    to: int
    sender: int = NOBODY
    term: int = 0
    log_term: int = 0
    """Term of the entry at `index`."""
    index: int = 0
    """APPEND: the entry before `entries`. APPEND_REPLY: the last matching entry, or the rejected entry."""
    commit: int = 0
    entries: tuple[Entry, ...] = ()
    reject: bool = False
    reject_hint: int = 0
    """In a rejection, the index at which the two logs may match."""
    context: bytes = b""
    """The ID of a read request, or the marker of an election forced by a leadership transfer."""
    snapshot: Snapshot | None = None


class Role(IntEnum):
    """A server's current Raft role."""

    FOLLOWER = 0
    CANDIDATE = 1
    LEADER = 2
    PRE_CANDIDATE = 3


class SoftState(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The known leader and this server's role. Not persisted."""

    leader: int = NOBODY
    role: Role = Role.FOLLOWER


class ReadState(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """The read identified by `context` is linearizable once the state machine has applied `index`."""

    index: int
    context: bytes


class Ready(msgspec.Struct, frozen=True, gc=False):
    """Work for the shell, in this order: persist, send, apply, then `advance`.

    Persist the snapshot first, then the entries, then the hard state: the commit index must never be on disk without
    the entries that it covers.
    """

    hard_state: HardState | None = None
    """None: unchanged."""
    entries: tuple[Entry, ...] = ()
    """Must be on disk before the `messages` that are `PROMISES` are sent.

    These entries replace all persisted entries from their first index on.
    """
    messages: tuple[Message, ...] = ()
    committed: tuple[Entry, ...] = ()
    """Entries to apply in order, including membership changes. Each entry is delivered once."""
    snapshot: Snapshot | None = None
    """A snapshot from the leader, which replaces the state and the log up to its index, and is always synced.

    This server then sends that snapshot to others until `compact` supplies a newer snapshot.
    """
    read_states: tuple[ReadState, ...] = ()
    soft_state: SoftState | None = None
    """None: unchanged."""
    must_sync: bool = False
    """Whether the write must be synced before continuing. Otherwise it may wait for the next synced write."""


class RejectionReason(IntEnum):
    """Why the core rejected a request."""

    NO_LEADER = 1
    NOT_LEADER = 2
    NOT_A_MEMBER = 3
    TRANSFERRING = 4
    TOO_LARGE = 5
    QUEUE_FULL = 6
    MEMBERSHIP = 7


class Rejection(msgspec.Struct, frozen=True, gc=False):
    """A rejected request, which changed nothing. `reason` determines whether and where to retry."""

    reason: RejectionReason
    message: str
    leader: int = NOBODY
    """The leader to retry with, if known."""


class Accepted(msgspec.Struct, frozen=True, gc=False):
    """A proposal in the leader's log. It is committed if the entry (term, index) is ever applied.

    `index` is the index of its last entry, or 0 if the proposal was forwarded to the leader.
    """

    term: int
    index: int


_encoder = msgspec.msgpack.Encoder()
_message_decoder = msgspec.msgpack.Decoder(Message)
_change_decoder = msgspec.msgpack.Decoder(ConfChange)


def encode_message(message: Message) -> bytes:
    """The message in its wire format."""
    return _encoder.encode(message)


def decode_message(data: bytes) -> Message:
    """Decode one message. Raises `msgspec.DecodeError` for invalid bytes."""
    return _message_decoder.decode(data)


def encode_conf_change(change: ConfChange) -> bytes:
    """Encode the data of a CONF_CHANGE or CONF_CHANGE_V2 entry."""
    return b"" if change == ConfChange() else _encoder.encode(change)


def decode_conf_change(data: bytes) -> ConfChange:
    """Decode a membership entry. Empty data means: leave the joint configuration."""
    return _change_decoder.decode(data) if data else ConfChange()
