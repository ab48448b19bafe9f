"""Records as Nomad's API shows them: every field present, in Go's formats.

The model's records omit default values; clients expect every field, and null for an empty list or map. The tables below
list the exceptions by type: fields omitted when empty, empty maps that stay maps, and times that are strings.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable, Mapping
from functools import cache
from operator import attrgetter
from typing import Any, Final, NamedTuple

import msgspec

from orch.core.acl.redaction import REDACTED, redacted_mount_options
from orch.model.allocs.alloc import (
    Allocation,
    AllocDeploymentStatus,
    AllocMetric,
    DesiredTransition,
    TaskEvent,
    TaskState,
)
from orch.model.allocs.packed_metric import PackedMetric
from orch.model.document import Document
from orch.model.jobs.resources import AllocatedDevice, AllocatedNetwork, AllocatedPort, PortMapping, Resources
from orch.model.jobs.service import ServiceRegistration
from orch.model.nodes.node import (
    DeviceInstance,
    DrainMetadata,
    DrainStrategy,
    DriverInfo,
    Node,
    NodeEvent,
    NodeFault,
    NodeReserved,
)
from orch.model.scheduling.deployment import Deployment, GroupDeployment
from orch.model.scheduling.evaluation import Evaluation, PlanAnnotations
from orch.model.tenants.security import NamespaceCapabilities
from orch.model.values import SECOND
from orch.model.volumes.volume import CSIInfo, CSIVolume
from orch.server.api.encoding.large import unless_large

ZERO_TIME: Final = "0001-01-01T00:00:00Z"

Form = Callable[[Any], Any]


def rfc3339(time: int) -> str:
    """Format ns since the epoch like Go's RFC3339Nano: up to nine fractional digits, without trailing zeros."""
    if time == 0:
        return ZERO_TIME
    seconds, rest = divmod(time, SECOND)
    moment = datetime.datetime.fromtimestamp(seconds, datetime.UTC).isoformat()[:19]
    fraction = f".{rest:09d}".rstrip("0") if rest else ""
    return f"{moment}{fraction}Z"


def time_or_null(time: int) -> str | None:
    """Like `rfc3339`, but null for 0; for times that are pointers in Go."""
    return rfc3339(time) if time else None


OMITTED: Final[Mapping[type, frozenset[str]]] = {
    Allocation: frozenset(
        {"DeploymentID", "DeploymentStatus", "DesiredDescription", "FollowupEvalID", "NextAllocation",
         "PreviousAllocation", "RescheduleTracker", "PreemptedAllocations", "PreemptedByAllocation", "AllocStates",
         "Gang", "Checks", "AwaitsQuota", "Requeues", "HeldFor"}
    ),
    Deployment: frozenset({"LacksCapacity"}),
    Evaluation: frozenset(
        {"BlockedEval", "ClassEligibility", "DeploymentID", "FailedTGAllocs", "JobModifyIndex", "NextEval", "NodeID",
         "NodeModifyIndex", "PlanAnnotations", "PreviousEval", "QueuedAllocations", "RelatedEvals", "SnapshotIndex",
         "StatusDescription", "WaitUntil", "Wait", "QuotaLimitReached", "EscapedComputedClass", "AnnotatePlan",
         "LeaderACL", "MissingNonNodeResources", "CreateIndex", "ModifyIndex"}
    ),
    DesiredTransition: frozenset(),
    AllocatedDevice: frozenset({"MemoryMB"}),
    Node: frozenset({"Quarantine", "FailingChecks"}),
    NodeReserved: frozenset({"Ray"}),
    ServiceRegistration: frozenset({"Health"}),
    AllocatedNetwork: frozenset(
        {"Mode", "Device", "CIDR", "IP", "Hostname", "MBits", "ReservedPorts", "DynamicPorts"}
    ),
    AllocatedPort: frozenset({"Label", "Value", "To", "IgnoreCollision"}),
    PortMapping: frozenset({"Label", "Value", "To", "HostIP", "IgnoreCollision"}),
}  # fmt: skip
"""Fields that are omitted when empty."""

HIDDEN: Final[Mapping[type, frozenset[str]]] = {
    Allocation: frozenset({"JobVersion", "JobCreateIndex", "TerminationReason"}),
    GroupDeployment: frozenset({"Verdict"}),
    DesiredTransition: frozenset(
        {"Reason", "Cause", "Dismissed", "CompletesJob", "JobFailure", "JobExitCode", "Hold", "TimeLimit", "HoldTime"}
    ),
    DeviceInstance: frozenset({"IsUnreadable", "IsQuarantined"}),
    Evaluation: frozenset({"Waiting", "WantedWorkers"}),
    Node: frozenset({"IsRestored"}),
    NodeEvent: frozenset({"SetsEligibility"}),
    TaskState: frozenset({"TaskHandle", "Peak", "History", "Exception", "HeldSince"}),
    CSIVolume: frozenset({"PastClaims"}),
}
"""Fields that exist only in orch, and are left out of the JSON."""

KEPT_MAPS: Final = frozenset(
    {(TaskEvent, "Details"), (Node, "CSIControllerPlugins"), (Node, "CSINodePlugins"), (Node, "Links"),
     (AllocMetric, "NodesAvailable"), (PlanAnnotations, "DesiredTGUpdates"), (Node, "Meta"), (Node, "Attributes"),
     (Node, "HostVolumes")}
)  # fmt: skip
"""Maps that are `{}` when they are empty, not null."""

NO_RESOURCES: Final[Mapping[str, Any]] = Resources().to_json()

FORMS: Final[Mapping[tuple[type, str], Form]] = {
    (CSIVolume, "Secrets"): lambda value: dict.fromkeys(value, REDACTED) or None,
    (CSIVolume, "MountOptions"): redacted_mount_options,
    (CSIVolume, "ReadAllocs"): lambda value: dict.fromkeys(value) or None,
    (CSIVolume, "WriteAllocs"): lambda value: dict.fromkeys(value) or None,
    (CSIVolume, "ResourceExhausted"): rfc3339,
    (CSIInfo, "UpdateTime"): rfc3339,
    (AllocMetric, "ResourcesExhausted"): lambda value: (
        {name: {**NO_RESOURCES, **one} for name, one in value.items()} or None
    ),
    (TaskState, "StartedAt"): time_or_null,
    (TaskState, "FinishedAt"): time_or_null,
    (TaskState, "LastRestart"): time_or_null,
    (AllocDeploymentStatus, "Timestamp"): time_or_null,
    (GroupDeployment, "RequireProgressBy"): rfc3339,
    (Evaluation, "WaitUntil"): time_or_null,
    (DriverInfo, "UpdateTime"): rfc3339,
    (NodeEvent, "Timestamp"): rfc3339,
    (NodeFault, "Time"): rfc3339,
    (DrainStrategy, "ForceDeadline"): rfc3339,
    (DrainStrategy, "StartedAt"): rfc3339,
    (DrainMetadata, "StartedAt"): rfc3339,
    (DrainMetadata, "UpdatedAt"): rfc3339,
    **{
        (NamespaceCapabilities, f"{word}{what}"): lambda value: None if value is None else list(value)
        for word in ("Enabled", "Disabled")
        for what in ("TaskDrivers", "NetworkModes")
    },
}
"""Fields with a custom JSON encoding."""


class _Field(NamedTuple):
    name: str
    form: Form | None
    is_omitted: bool
    is_kept: bool


class _Plan(NamedTuple):
    """How to show the records of one type. All fields but the `special` ones are shown as they are."""

    names: tuple[str, ...]
    values_of: Callable[[Any], tuple[Any, ...]]
    special: tuple[_Field, ...]


_PLAIN: Final = frozenset((str, int, float, bool, type(None)))


def full(value: Any) -> Any:
    """Convert a record, a document or a collection of them to complete plain JSON data that the caller owns."""
    kind = type(value)
    if kind in _PLAIN:
        return value
    if kind is tuple or kind is list:
        return [full(item) for item in value]
    if kind is dict:
        return {key: full(item) for key, item in value.items()}
    if isinstance(value, msgspec.Struct):
        return _record(value)
    if isinstance(value, Document):
        return value.to_json()
    if isinstance(value, Mapping):
        return {key: full(item) for key, item in value.items()}
    return value


def full_unless_large(value: Any) -> Any:
    """`full` as the body or a list item of a read, for records that grow with their job."""
    return unless_large(value, lambda: full(value))


def shallow(record: msgspec.Struct, part: Callable[[str, Any], Any]) -> dict[str, Any]:
    """Like `full` for one record, but `part(name, value)` converts its nested records and collections."""
    return _record(record, part)


def _record(record: msgspec.Struct, part: Callable[[str, Any], Any] | None = None) -> dict[str, Any]:
    names, values_of, special = _plan(type(record))
    shown = dict(zip(names, values_of(record), strict=False))
    for name, form, is_omitted, is_kept in special:
        value = shown[name]
        if form is not None:
            value = form(value)
        elif type(value) not in _PLAIN:
            if type(value) is PackedMetric:
                value = value.unpacked()
            if value or not isinstance(value, (dict, tuple, Mapping)):
                value = full(value) if part is None else part(name, value)
            else:
                value = {} if is_kept else None
        if value or not is_omitted:
            shown[name] = value
        else:
            del shown[name]
    return shown


@cache
def _plan(kind: type) -> _Plan:
    omitted, hidden = OMITTED.get(kind, frozenset()), HIDDEN.get(kind, frozenset())
    fields = {field.encode_name: field for field in msgspec.structs.fields(kind) if field.encode_name not in hidden}
    special = tuple(
        _Field(name, FORMS.get((kind, name)), name in omitted, (kind, name) in KEPT_MAPS)
        for name, field in fields.items()
        if field.type not in (str, int, float, bool) or name in omitted or (kind, name) in FORMS
    )
    # With fewer than two names, `attrgetter` would give no tuple. The values beyond the names are ignored.
    attributes = (*(field.name for field in fields.values()), "__class__", "__class__")
    return _Plan(tuple(fields), attrgetter(*attributes), special)
