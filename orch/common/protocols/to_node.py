"""The messages that a node agent serves.

Most requests are typed dictionaries instead of records, because their keys travel in snake case.
"""

from collections.abc import Mapping
from typing import Any, Final, Literal, NotRequired, TypeAlias, TypedDict

from orch.common.logs.recent_log import LogLine, ReadLog
from orch.common.protocols.messages import LeaveHost, StreamTicket
from orch.common.rpc.streams import Parts
from orch.model.jobs.job_history import HistoryKey, LogTail
from orch.model.method import Method
from orch.model.run_data.stored import Content
from orch.model.runs.stacks import AllocStacks
from orch.model.runs.usage import LiveUsage

Json: TypeAlias = Mapping[str, Any]
"""An object in the form of the HTTP API."""


class OfHost(TypedDict):
    """A request without arguments."""


class OfAlloc(TypedDict):
    alloc_id: str


# --- the agent -------------------------------------------------------------------------------------------------------

LEAVE: Final = Method("node.leave", LeaveHost, int)
"""Drain the host. Returns the number of remaining allocations; at 0, the agent has stopped."""
EVACUATE: Final = Method("node.evacuate", int, None, omits_none=True)
"""Ray drains the host, with this deadline in ns, or 0 for none. The agent exits once the host is empty."""
STOP_TASKS: Final = Method("node.stop_tasks", None, None, omits_none=True)
CLOSE_LEDGER: Final = Method("node.close_ledger", None, None, omits_none=True)
RELEASE_API_PORT: Final = Method("api.give_up", None, bool)
"""Returns whether the agent held the port."""
READ_LOG: Final = Method("host.log", ReadLog, tuple[LogLine, ...])

# --- the host --------------------------------------------------------------------------------------------------------


class ChangeMetadata(TypedDict):
    """A request to change a node's dynamic metadata. None removes a key."""

    meta: Mapping[str, str | None]


HOST_STATS: Final = Method("host.stats", OfHost, Json)
HOST_HISTORY: Final = Method("host.history", OfHost, list[Json])
METRICS: Final = Method("host.measure", OfHost, Json)
IDLE_GPUS: Final = Method("host.idle_gpus", OfHost, list[str])
RAY_HOLDERS: Final = Method("node.ray_holders", OfHost, list[Json])
METADATA: Final = Method("host.metadata", OfHost, Json)
CHANGE_METADATA: Final = Method("host.change_metadata", ChangeMetadata, Json)

# --- allocations -----------------------------------------------------------------------------------------------------


class Signal(OfAlloc):
    task: str
    signal: str


class Restart(OfAlloc):
    task: str
    all_tasks: bool


class OfTask(OfAlloc):
    """An empty `task` means all running tasks."""

    task: str


class EndStalled(OfAlloc):
    """A request to stop a stalled allocation. `message` is for the task event, and `stacks` for the task's stderr."""

    message: str
    stacks: str


class Collect(TypedDict):
    """Garbage-collect one terminal allocation, or all."""

    alloc_id: NotRequired[str]


class OfFile(OfAlloc):
    path: str


ALLOC_STATS: Final = Method("host.usage", OfAlloc, Json)
ALLOC_HISTORY: Final = Method("host.alloc_history", OfAlloc, list[Json])
RUN_USAGE: Final = Method("host.run_usage", OfAlloc, LiveUsage)
CHECKS: Final = Method("host.checks", OfAlloc, Json)
SIGNAL: Final = Method("host.signal", Signal, None)
RESTART: Final = Method("host.restart", Restart, None)
STACKS: Final = Method("host.stacks", OfTask, AllocStacks)
END_STALLED: Final = Method("host.end_stalled", EndStalled, bool)
"""Returns False, and does nothing, unless the allocation is still quiet."""
COLLECT: Final = Method("host.collect", Collect, None)
LIST_FILES: Final = Method("host.ls", OfFile, list[Json])
STAT_FILE: Final = Method("host.stat", OfFile, Json)

# --- streams ---------------------------------------------------------------------------------------------------------

CONNECTED: Final = ""


class OpenStream(OfAlloc):
    """The response is `CONNECTED` if the node has used the ticket, and else the stream's ID for further messages."""

    ticket: NotRequired[StreamTicket]


class LogsRequest(OpenStream):
    """The log `kind` of a task. `plain`: without frames. `with_spool`: also from the files kept for history.

    `binary`: the bytes follow each frame, without base64.
    """

    task: str
    kind: str
    offset: int
    origin: str
    follow: bool
    plain: bool
    with_spool: NotRequired[bool]
    binary: NotRequired[bool]


class FollowFile(OpenStream):
    path: str
    offset: int
    origin: Literal["start", "end"]
    follow: bool


class FileRange(OpenStream):
    path: str
    offset: int
    limit: int | None


class Exec(OpenStream):
    task: str
    tty: bool
    command: list[str]


class OfStream(TypedDict):
    flow: str


class ReadStream(OfStream):
    """Wait up to `wait` seconds for data."""

    wait: float


class WriteStream(OfStream):
    """One WebSocket message of an exec session."""

    text: str


OPEN_LOGS: Final = Method("host.logs", LogsRequest, str)
OPEN_FILE: Final = Method("host.file", FollowFile, str)
OPEN_CONTENT: Final = Method("host.content", FileRange, str)
OPEN_SNAPSHOT: Final = Method("host.snapshot", OpenStream, str)
OPEN_EXEC: Final = Method("host.exec", Exec, str)
READ_STREAM: Final = Method("host.read", ReadStream, Parts, is_bulk=True)
WRITE_STREAM: Final = Method("host.write", WriteStream, None)
CLOSE_STREAM: Final = Method("host.close", OfStream, None)

# --- forwarded connections: None or False means that the task was not ready in time ----------------------------------


class OfPort(OpenStream):
    label: str


class OfForward(TypedDict):
    key: str


class WriteForward(OfForward):
    data: bytes


OPEN_FORWARD: Final = Method("forward.open", OfPort, str)
READ_FORWARD: Final = Method("forward.read", OfForward, bytes | None)
"""Returns b"" at the end of the stream."""
WRITE_FORWARD: Final = Method("forward.write", WriteForward, bool | None)
"""Returns when the task has taken most of the data."""
HALF_CLOSE_FORWARD: Final = Method("forward.eof", OfForward, bool | None)
KEEP_FORWARD: Final = Method("forward.keep", OfForward, bool)
CLOSE_FORWARD: Final = Method("forward.close", OfForward, None)

# --- volumes ---------------------------------------------------------------------------------------------------------


class OfVolume(TypedDict):
    volume_id: str


class CreateVolume(OfVolume):
    name: str
    plugin: str
    parameters: NotRequired[Mapping[str, str]]
    namespace: NotRequired[str]
    node_pool: NotRequired[str]
    capacity_min: NotRequired[int]
    capacity_max: NotRequired[int]


class RegisterVolume(OfVolume):
    name: str
    path: str


class PluginCall(TypedDict):
    """A call of the CSI specification."""

    plugin: str
    method: str
    request: Mapping[str, Any]


class OfClaim(OfAlloc):
    namespace: str
    volume_id: str


class ExpandVolume(OfClaim):
    """A request to expand a claimed volume on the node. `least` is the new capacity in bytes."""

    least: int


CREATE_VOLUME: Final = Method("host.create_volume", CreateVolume, str)
"""Returns the host volume's path."""
REGISTER_VOLUME: Final = Method("host.register_volume", RegisterVolume, None)
DELETE_VOLUME: Final = Method("host.delete_volume", OfVolume, None)
CALL_PLUGIN: Final = Method("host.csi", PluginCall, dict[str, Any])
RELEASE_VOLUME: Final = Method("host.release_volume", OfClaim, None)
EXPAND_VOLUME: Final = Method("host.expand_volume", ExpandVolume, None)

# --- job history -----------------------------------------------------------------------------------------------------


class LogTails(TypedDict):
    """The last `limit` bytes of each log. The work counts for the share of `namespace`.

    `with_files`: also the files of each longer log, which the servers then store in segments.
    """

    alloc_ids: list[str]
    limit: int
    namespace: NotRequired[str]
    with_files: NotRequired[bool]


class SendLog(OfAlloc):
    """Send a whole log to a space of the run data store."""

    space: str
    task: str
    kind: str


class SendLogSegment(SendLog):
    """Send the bytes `start` to `end` of the log's file with this number."""

    file: int
    start: int
    end: int


class OfJob(TypedDict):
    key: HistoryKey


class OfBlob(OfJob):
    name: str


LOG_TAILS: Final = Method("host.tails", LogTails, dict[str, list[LogTail]], is_bulk=True)
SEND_LOG: Final = Method("host.send_log", SendLog, Content)
SEND_LOG_SEGMENT: Final = Method("host.send_log_segment", SendLogSegment, Content)
LIST_BLOBS: Final = Method("host.blob_names", OfJob, list[str])
READ_BLOB: Final = Method("host.blob", OfBlob, bytes, is_bulk=True)
