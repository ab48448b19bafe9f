"""The requests and responses of `common/protocols/`, other than the model's records."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from orch.model.allocs.alloc import Allocation
from orch.model.allocs.blocks import AllocBlock
from orch.model.jobs.service import ServiceRegistration
from orch.model.nodes.node import Node
from orch.model.record import Record
from orch.model.run_data.names import NodeCache
from orch.model.run_data.stored import JobKey
from orch.model.runs.calls import CancelledItems, Exchange, Submission
from orch.model.scheduling.bundle import EvalBundle, NodeAllocs, ViewDelta
from orch.model.scheduling.evaluation import Evaluation, Plan, PlanResult
from orch.model.tenants.shares import Owner


class Forwarded(Record):
    """A request that another server forwards to the leader. `hops` breaks loops between servers with stale leaders."""

    method: str
    payload: bytes
    hops: int = 1


class Dequeue(Record):
    """A scheduler requests work of these types, and the changes since `view_index`. Blocks for up to `wait` ms."""

    scheduler: str
    types: tuple[str, ...]
    view_index: int = 0
    limit: int = 1
    wait_ms: int = 0
    run: str = ""
    """Identifies this run of the scheduler's process. Its evaluations are released when the run exits."""
    open: tuple[str, ...] = ()
    """Tokens of the evaluations in progress. Any other evaluation sent to this run was lost in transit."""
    takes_scope: bool = False
    """The scheduler's release knows `EvalBundle.scope`."""


class LivenessCall(Record):
    """A call that a scheduler completes when this run exits, and periodically to show that it is alive."""

    run: str


class ViewChanges(Record):
    """A view delta, with its allocations as columns."""

    delta: ViewDelta
    allocs: tuple[AllocBlock, ...] = ()


class Work(Record):
    """Evaluations to process, and the encoded `ViewChanges` that update the scheduler's view, in order.

    `changes` is None when the changes are no longer known, so the view must be reloaded.
    """

    bundles: tuple[EvalBundle, ...] = ()
    changes: tuple[bytes, ...] | None = None
    time: int = 0
    """The leader's time in ns. The leader fires the deadlines that a scheduler sets, so both use one clock."""


class LoadView(Record):
    """A scheduler run requests one part of the cluster view, as `Work` without bundles. Parts are numbered from 0.

    The last part has an index, and any later part is empty.
    """

    run: str
    number: int


class Proposal(Record):
    """A plan. `finish` is its evaluation's final form, written with the plan if the whole plan is accepted.

    `placed` is the plan's `node_allocation` as columns.
    """

    plan: Plan
    placed: tuple[AllocBlock, ...] = ()
    finish: Evaluation | None = None


class SubmitPlans(Record):
    """A scheduler's plans for evaluations that it has dequeued."""

    proposals: tuple[Proposal, ...]


class PlanResponse(Record):
    """The result of a proposal. `is_whole`: the whole plan was accepted, and `result` is omitted.

    `refusal` is why the plan was not considered, for example because another scheduler now holds the evaluation.
    """

    is_whole: bool = False
    alloc_index: int = 0
    result: PlanResult | None = None
    refusal: str = ""
    is_held: bool = True


class UpdateEvals(Record):
    """A scheduler writes the evaluation that it holds, and its follow-up evaluations.

    `is_last`: the scheduler has finished the evaluation that it holds.
    """

    eval_id: str
    token: str
    evals: tuple[Evaluation, ...] = ()
    reblock: bool = False
    is_last: bool = False


class EndDelivery(Record):
    """A scheduler acks (`ok`) or nacks an evaluation."""

    eval_id: str
    token: str
    ok: bool = True


class Refresh(Record):
    """A scheduler requests the state of its evaluation's job, at `index` or later."""

    eval_id: str
    token: str
    index: int = 0
    view_index: int = 0


class Stamp(Record):
    """Orders the writes of one node agent (`common/rpc/ordering.py`)."""

    leader: str
    """The epoch of the leader that the agent knows."""
    number: int
    concurrent: frozenset[int]
    """The numbers of the writes that were open when this write began."""


class RegisterNode(Record):
    """A node's registration. `epoch` grows with each restart of its agent."""

    node: Node
    epoch: int = 0
    is_back: bool = False
    """The host had left gracefully, and may be made eligible again."""
    stamp: Stamp | None = None


class LeaveHost(Record):
    """An operator removes a host gracefully. The fields are as in `DrainStrategy`."""

    deadline: int = 0
    ignore_system_jobs: bool = False


class LeaveNode(Record):
    """A node requests its own drain. The response is whether the node was eligible until now."""

    node_id: str
    secret_id: str
    epoch: int
    how: LeaveHost


class NodeResponse(Record):
    """The leader's response to a node: `ttl_ms` until the next heartbeat is due."""

    index: int = 0
    ttl_ms: int = 10_000
    rejected_by: str = ""
    """The leader's epoch, if nothing was written because the request's stamp is out of date."""


class PollNode(Record):
    """A node's heartbeat, and a blocking query for its allocations newer than `index`."""

    node_id: str
    secret_id: str
    epoch: int = 0
    index: int = 0
    wait_ms: int = 0
    stopping: frozenset[str] = frozenset()
    """The allocations that the servers have deleted, and whose tasks have not exited."""
    age_ms: int = 0
    """How long a follower has held the poll."""


class NodeWork(Record):
    """The response to a heartbeat. `allocs` is None when nothing changed."""

    ttl_ms: int = 10_000
    allocs: NodeAllocs | None = None
    is_restored: bool = False
    """The servers restored a snapshot since the node's last poll, so the node must report all its allocations again."""
    servers: tuple[int, ...] = ()
    """The Raft peer set."""
    relays: tuple[int, ...] = ()
    """The followers that hold polls, over which the nodes spread; none in a small fleet."""
    leader_epoch: str = ""
    """For the stamps of the node's writes."""
    nodes: int = 0
    """The size of the fleet, by which a node spreads its retries."""


class ReportAllocs(Record):
    """A batch of a node's allocation updates, service registrations and deregistrations."""

    node_id: str
    secret_id: str
    epoch: int = 0
    allocs: tuple[Allocation, ...] = ()
    services: tuple[ServiceRegistration, ...] = ()
    services_gone: tuple[tuple[str, str], ...] = ()
    """(namespace, id) of each deregistered service instance."""
    after_restore: bool = False
    stamp: Stamp | None = None


class ReportCaches(Record):
    """All caches of a node. The response names those that the node must retire."""

    node_id: str
    secret_id: str
    epoch: int = 0
    caches: tuple[NodeCache, ...] = ()


class FakeNodeCall(Record):
    """The combined messages of one agent's fake nodes.

    The leader responds at once if the call has messages or there are changes, and otherwise within `wait_ms`. `index`
    belongs to the newest response that the agent has applied, and `epoch` identifies the leader that sent it.
    """

    agent: str
    epoch: str = ""
    index: int = 0
    nodes: tuple[RegisterNode, ...] = ()
    polls: tuple[PollNode, ...] = ()
    reports: tuple[ReportAllocs, ...] = ()
    wait_ms: int = 0


class FakeNodeWork(Record):
    """The response to a `FakeNodeCall`: its nodes' allocations that are new or changed since the call's `index`.

    `ttl_ms` is the time until the next heartbeat of each node in the call. `refused` has the errors by node. `is_new`:
    this leader does not know the agent yet, and needs a heartbeat from all its nodes.
    """

    epoch: str = ""
    ttl_ms: Mapping[str, int] = {}
    refused: Mapping[str, str] = {}
    is_new: bool = False
    work: NodeAllocs | None = None
    allocs: tuple[AllocBlock, ...] = ()
    """The allocations of `work`, as columns."""


class FindServices(Record):
    """A query for the current instances of a service. The name "" selects all services of the namespace."""

    namespace: str
    name: str


class FindAlloc(Record):
    """A query for an allocation's location."""

    alloc_id: str


class AllocPlace(Record):
    """The agent of an allocation's host ("" if unknown), and whether the allocation is terminal there."""

    agent: str = ""
    has_ended: bool = True


class Ask(Record):
    """A user's request to the leader: the name of an operation of `core/operations/`, and the packed operation."""

    operation: str
    arguments: bytes = b""
    request_id: str = ""
    validated: bytes = b""
    """The operation's job, if a follower has validated it (`server/job_intake.py`)."""


class Nothing(Record):
    """A request without arguments."""


class LeaderOperation(Record):
    """A leader operation that is not a write: `gc`, the leader's `facts`, or to `renew` a lock."""

    what: str
    lock: tuple[str, str, str] = ("", "", "")
    """The variable's namespace and path, and the lock ID."""


class MembershipChange(Record):
    """An operator's membership change: `add` a server on a host, `remove` or `promote` a server, or `transfer`
    leadership.

    `is_reader`: the new server is a non-voter, which replicates the log and serves reads.
    `accepts_loss`: remove the server even if it is unreachable and may have the only copy of run data.
    """

    what: str
    server: int = 0
    host: str = ""
    is_reader: bool = False
    accepts_loss: bool = False


class ReadVariables(Record):
    """A node's read on behalf of a task: one variable by `path`, or the paths below `prefix`."""

    node_id: str
    secret_id: str
    alloc_id: str
    task: str
    namespace: str
    path: str = ""
    prefix: str = ""
    only_metadata: bool = False
    """With `path`: the variable's indexes and times in place of its items."""


class ClaimVolume(Record):
    """A node claims a CSI volume, called `name` in the allocation's group. The response is a `VolumeGrant`."""

    node_id: str
    secret_id: str
    alloc_id: str
    name: str


class SignIdentity(Record):
    """A node requests a workload identity token for a task."""

    node_id: str
    secret_id: str
    alloc_id: str
    task: str
    name: str


class SnapshotChunk(Record):
    """A chunk of a snapshot file, which `total` and `checksum` identify.

    The last chunk also carries the Raft message that offers the snapshot. The response is the offset at which the
    receiver wants to continue.
    """

    sender: int
    total: int
    checksum: int
    offset: int
    data: bytes
    message: bytes = b""


class CallRequest(Record):
    """A worker's exchange, a submission, the end of submissions (`closes`), or else a read.

    A read asks for the outcomes after `cursor`, or for that of one `call`, and waits up to `wait` seconds for some.
    """

    job: JobKey = ("", "")
    exchange: Exchange | None = None
    cursor: str = ""
    wait: float = 0.0
    counts_only: bool = False
    submission: Submission | None = None
    call: int | None = None
    closes: bool = False
    cancels: tuple[CancelledItems, ...] = ()
    """A request to fail these items of an array, unless they have finished."""
    withdraws: tuple[int, ...] = ()
    """A request to cancel those of these calls of a pool that no worker has claimed."""
    takes_ranges: bool = False
    """The reader wants cancelled items as ranges."""
    takes_later: bool = False
    """The outcome of `call` may be followed by the results of later calls that were reported with it."""


class LeaderStatus(Record):
    """The part of the federation's status that only the leader knows."""

    error: str = ""
    conflicts: tuple[str, ...] = ()
    retained: tuple[str, ...] = ()
    pending_joins: tuple[tuple[str, str], ...] = ()


class EncryptedCall(Record):
    """A call whose response the server encrypts for the holder of the private key of `public_key`."""

    method: str
    payload: bytes
    public_key: bytes


class EncryptedReply(Record):
    """The server's ephemeral public key, and the encrypted response."""

    public_key: bytes
    ciphertext: bytes


class StreamTicket(Record):
    """Admits one connection to a server's chunk port. `key` is the server's public key (`rpc/stream_tickets.py`)."""

    host: str
    port: int
    name: bytes
    secret: bytes
    key: bytes


class OpenTunnel(NamedTuple):
    """A node connects to an entry point of a server's HTTP API."""

    entry_point: str
    public_key: bytes
    owner: Owner = Owner()


class OpenNodeTunnel(NamedTuple):
    """`OpenTunnel` with the node that opens the tunnel, which is "this node" for the tunnel's requests."""

    tunnel: OpenTunnel
    node_id: str


class OpenedTunnel(NamedTuple):
    """The response to opening a tunnel. `server` is the actor that takes the tunnel's other calls."""

    server: str
    tunnel_id: str
    public_key: bytes


class TicketedTunnel(NamedTuple):
    """`OpenedTunnel`, with a ticket for a connection that carries the tunnel in place of messages."""

    tunnel: OpenedTunnel
    ticket: StreamTicket


class TunnelData(NamedTuple):
    """Names a tunnel. Only a write has `data`, which is encrypted."""

    tunnel_id: str
    data: bytes = b""
