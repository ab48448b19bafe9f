"""The messages that a server serves. Any server accepts each message, and forwards those that are `for_leader`.

A server also serves the messages of its run data store. Lower layers send those, so `core/run_data/protocol.py`
declares them.
"""

from typing import Any, Final

from orch.common.logs.recent_log import LogLine, ReadLog
from orch.common.protocols import messages
from orch.common.protocols.ledger_messages import RayReading, WatchRay
from orch.common.protocols.status import GroupHealth, LeaderFacts, ServerFacts
from orch.common.protocols.watch_messages import (
    CatalogChanges,
    CatalogResult,
    HeardNodes,
    NodeChanges,
    ReadCatalog,
    WatchCatalog,
    WatchNodes,
)
from orch.common.rpc.streams import Parts
from orch.common.telemetry import Measure
from orch.model.jobs.job_history import ArchiveFailure, SpoolReport, SpoolVerdict
from orch.model.jobs.service import ServiceRegistration
from orch.model.levels import UpgradeStatus
from orch.model.method import Method, Packed
from orch.model.regions.multiregion import Message, Report
from orch.model.run_data.names import CacheOrders, CacheSum
from orch.model.runs.calls import Grant, OutcomePage
from orch.model.serving.endpoint_load import EndpointQuery, EndpointStatus, LoadReport
from orch.model.tenants.security import StoredVariable
from orch.model.volumes.csi import VolumeGrant
from orch.model.work import WorkClass

# --- from schedulers -------------------------------------------------------------------------------------------------

DEQUEUE: Final = Method("eval.dequeue", messages.Dequeue, messages.Work, for_leader=True, work=WorkClass.WAITING)
REFRESH: Final = Method("eval.refresh", messages.Refresh, messages.Work, for_leader=True)
LOAD_VIEW: Final = Method("eval.view", messages.LoadView, messages.Work, for_leader=True)
UPDATE_EVALS: Final = Method("eval.update", messages.UpdateEvals, None, for_leader=True)
END_DELIVERY: Final = Method("eval.end", messages.EndDelivery, None, for_leader=True)
SUBMIT_PLANS: Final = Method("plan.submit", messages.SubmitPlans, tuple[messages.PlanResponse, ...], for_leader=True)
WATCH_LEADER: Final = Method("leader.watch", int, int, work=WorkClass.LIVENESS)
"""Takes the leader's ID as the caller knows it. Returns the server's own view when that differs, or after a wait."""

# --- from node agents ------------------------------------------------------------------------------------------------

REGISTER_NODE: Final = Method("node.register", messages.RegisterNode, messages.NodeResponse, for_leader=True)
POLL_NODE: Final = Method("node.poll", messages.PollNode, messages.NodeWork, for_leader=True, work=WorkClass.LIVENESS)
REPORT_ALLOCS: Final = Method("node.report", messages.ReportAllocs, messages.NodeResponse, for_leader=True)
REPORT_CACHES: Final = Method("node.caches", messages.ReportCaches, CacheOrders, for_leader=True)
LEAVE_NODE: Final = Method("node.leave", messages.LeaveNode, bool, for_leader=True)
SYNC_FAKE_NODES: Final = Method(
    "fleet.sync", messages.FakeNodeCall, messages.FakeNodeWork, for_leader=True, work=WorkClass.LIVENESS
)
WATCH_RAY: Final = Method("ledger.watch", WatchRay, RayReading | None, work=WorkClass.WAITING)
"""Returns None if Ray's head does not respond, or does not list the node."""
REPORT_SPOOL: Final = Method("history.spool", SpoolReport, SpoolVerdict)
FLUSH_HISTORY: Final = Method("history.flush", str, bool, work=WorkClass.WAITING)
"""Takes a node's ID, or "" for all finished jobs. Returns whether some of that history is still to be stored."""

# --- from followers, for the nodes whose polls they hold -------------------------------------------------------------

RELAY_HEARTBEATS: Final = Method(
    "relay.hear", tuple[messages.PollNode, ...], HeardNodes, for_leader=True, work=WorkClass.LIVENESS
)
ECHO: Final = Method("leader.echo", None, None, for_leader=True, omits_none=True, work=WorkClass.LIVENESS)
"""Does nothing. The leader sends this message along the way of heartbeats, and measures the time."""
WATCH_NODES: Final = Method("relay.watch", WatchNodes, NodeChanges, for_leader=True, work=WorkClass.LIVENESS)

# --- from node agents, for their tasks -------------------------------------------------------------------------------

FIND_SERVICES: Final = Method("catalog.services", messages.FindServices, tuple[ServiceRegistration, ...])
READ_CATALOG: Final = Method("catalog.read", ReadCatalog, tuple[CatalogResult | None, ...], is_secret=True)
WATCH_CATALOG: Final = Method("catalog.watch", WatchCatalog, CatalogChanges, work=WorkClass.WAITING)
FIND_ALLOC: Final = Method("catalog.alloc", messages.FindAlloc, messages.AllocPlace)
SIGN_IDENTITY: Final = Method("identity.sign", messages.SignIdentity, str, is_secret=True)
CLAIM_VOLUME: Final = Method(
    "volume.claim", messages.ClaimVolume, VolumeGrant, for_leader=True, is_secret=True, work=WorkClass.WAITING
)
READ_VARIABLES: Final = Method(
    "variable.read", messages.ReadVariables, dict[str, str] | StoredVariable | list[str] | None, is_secret=True
)
VARIABLE_ITEMS: Final = READ_VARIABLES.narrowed(dict[str, str] | None)
VARIABLE_METADATA: Final = READ_VARIABLES.narrowed(StoredVariable | None)
VARIABLE_PATHS: Final = READ_VARIABLES.narrowed(list[str])

OPEN_TICKETED_TUNNEL: Final = Method(
    "tunnel.open_with_ticket", messages.OpenNodeTunnel, messages.TicketedTunnel, work=WorkClass.WAITING
)
OPEN_NODE_TUNNEL: Final = Method(
    "tunnel.open_for_node", messages.OpenNodeTunnel, messages.OpenedTunnel, work=WorkClass.WAITING
)
"""For nodes and servers of 0.6.0, which have no tickets."""
READ_TUNNEL: Final = Method("tunnel.read", messages.TunnelData, Parts, work=WorkClass.WAITING)
WRITE_TUNNEL: Final = Method("tunnel.write", messages.TunnelData, None, omits_none=True, work=WorkClass.WAITING)
CLOSE_TUNNEL: Final = Method("tunnel.close", messages.TunnelData, None, omits_none=True, work=WorkClass.WAITING)

# --- from servers, for their HTTP API --------------------------------------------------------------------------------

EXECUTE: Final = Method("ask", messages.Ask, Packed, for_leader=True, work=WorkClass.WRITE)
"""A write. Its operation (`core/operations/base.py`) declares the type of the response."""
OPERATE: Final = Method(
    "leader.operate",
    messages.LeaderOperation,
    LeaderFacts | tuple[Measure, ...] | None,
    for_leader=True,
    work=WorkClass.OPERATOR,
)
LEADER_FACTS: Final = OPERATE.narrowed(LeaderFacts | None)
LEADER_METRICS: Final = OPERATE.narrowed(tuple[Measure, ...])
CALLS: Final = Method("calls", messages.CallRequest, Grant | OutcomePage, work=WorkClass.WAITING)
"""Only the leader serves the calls of function runs, and the sender finds the leader."""
EXCHANGE_CALLS: Final = CALLS.narrowed(Grant)
READ_OUTCOMES: Final = CALLS.narrowed(OutcomePage)
STORE_OUTCOMES: Final = Method("calls.store", messages.CallRequest, None, work=WorkClass.WAITING)
"""The leader's history has its own server store the outcomes of a finished function run."""
CHANGE_GROUP: Final = Method("group.change", messages.MembershipChange, int, for_leader=True, work=WorkClass.WAITING)
"""Returns the ID of the affected server."""
GROUP_HEALTH: Final = Method("group.health", messages.Nothing, GroupHealth, for_leader=True, work=WorkClass.OPERATOR)
UPGRADE_STATUS: Final = Method("upgrade.status", None, UpgradeStatus, for_leader=True, work=WorkClass.OPERATOR)
EXPECT_RESTART: Final = Method("upgrade.restart", str, None, for_leader=True, work=WorkClass.OPERATOR)
"""Takes the ID of a node whose agent is about to restart."""
FINALIZE_UPGRADE: Final = Method("upgrade.finalize", None, int, for_leader=True, work=WorkClass.OPERATOR)
"""Returns the active feature level."""
CACHED_BYTES: Final = Method("caches.usage", CacheSum, dict[str, int], for_leader=True)
"""Returns what the nodes cache for each namespace."""
MEASURE_OVERFLOW: Final = Method("overflow.measure", Message, Report, for_leader=True, work=WorkClass.WRITE)
VALIDATE_JOB: Final = Method("job.validate", Any, Packed, work=WorkClass.WRITE)
"""Takes a job document. Returns the result of `job_intake.validate`."""
FACTS: Final = Method("server.facts", None, ServerFacts, work=WorkClass.LIVENESS)
READ_LOG: Final = Method("server.log", ReadLog, tuple[LogLine, ...], work=WorkClass.WAITING)
FEDERATION_STATUS: Final = Method("regions.status", None, messages.LeaderStatus, work=WorkClass.OPERATOR)
ENDPOINTS: Final = Method("endpoints.status", EndpointQuery, list[EndpointStatus], for_leader=True)
REPORT_LOAD: Final = Method("ingress.report", LoadReport, None)
SYNC_INGRESS: Final = Method("ingress.sync", int, None, work=WorkClass.WAITING)
"""Returns once the server's ingress has the routes of this index."""
STOP_INGRESS: Final = Method("ingress.stop", None, None, work=WorkClass.OPERATOR)
ARCHIVE_FAILURE: Final = Method("history.archive", None, ArchiveFailure)

# --- from servers, for Raft ------------------------------------------------------------------------------------------

RAFT: Final = Method("raft", list[bytes], list[bytes] | None, omits_none=True, work=WorkClass.LIVENESS)
"""Encoded Raft messages in both directions: the response has the acknowledgements and votes."""
PULL_RAFT: Final = Method("raft.pull", int, list[bytes], work=WorkClass.LIVENESS)
"""Takes a follower's ID. Returns the next Raft messages for that follower, or none after a short wait."""
SEND_SNAPSHOT: Final = Method("raft.snapshot", messages.SnapshotChunk, int, work=WorkClass.LIVENESS)

# --- envelopes of other messages -------------------------------------------------------------------------------------

FORWARD: Final = Method("forward", messages.Forwarded, Packed)
ENCRYPTED: Final = Method("encrypted", messages.EncryptedCall, messages.EncryptedReply)
