"""Records kept alongside jobs (summaries, launches, scaling events, submissions) and cluster metadata."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from orch.model.levels import FIRST_LEVEL
from orch.model.record import Record
from orch.model.values import MILLISECOND, SECOND


class GroupSummary(Record, gc=False):
    """A task group's allocation counts by client status."""

    queued: int = 0
    complete: int = 0
    failed: int = 0
    running: int = 0
    starting: int = 0
    lost: int = 0
    unknown: int = 0


class ChildrenSummary(Record, gc=False):
    """The child jobs of a periodic or parameterized job, counted by status."""

    pending: int = 0
    running: int = 0
    dead: int = 0


class JobSummary(Record):
    """A job's allocation and child counts."""

    job_id: str = ""
    namespace: str = ""
    summary: Mapping[str, GroupSummary] = {}
    children: ChildrenSummary = ChildrenSummary()
    create_index: int = 0
    modify_index: int = 0


class JobSubmission(Record):
    """The source of a job file with its variables. Format: hcl2 or json."""

    source: str = ""
    format: str = ""
    variable_flags: Mapping[str, str] = {}
    variables: str = ""


class StoredSubmission(Record):
    """The submission that one version of a job came from."""

    namespace: str
    job_id: str
    version: int
    submission: JobSubmission
    job_modify_index: int = 0


class ScalingEvent(Record):
    """A change to a group's count, or an autoscaler's report about the group."""

    time: int = 0
    count: int | None = None
    previous_count: int = 0
    message: str = ""
    error: bool = False
    meta: Mapping[str, Any] = {}
    eval_id: str | None = None
    create_index: int = 0


class ScalingHistory(Record):
    """The newest scaling events of a job, by group, newest first."""

    namespace: str
    job_id: str
    scaling_events: Mapping[str, tuple[ScalingEvent, ...]] = {}
    modify_index: int = 0


class LaunchRecord(Record, gc=False):
    """When a periodic job was last launched, or first seen if it was never launched (ns)."""

    id: str
    namespace: str
    launch: int = 0
    create_index: int = 0
    modify_index: int = 0


class ClusterIdentity(Record, gc=False):
    """The cluster's ID, set at bootstrap, and its active feature level."""

    cluster_id: str = ""
    create_time: int = 0
    level: int = FIRST_LEVEL
    tls_index: int = 0
    """The index at which an older cluster reached `TLS_LEVEL`."""


class RestorePart(Record, gc=False):
    """A chunk of a snapshot that is being restored. All servers keep the chunks until the last arrives."""

    upload_id: str
    number: int
    data: bytes


class AutopilotConfig(Record, gc=False):
    """The autopilot configuration; durations are in ns."""

    cleanup_dead_servers: bool = True
    last_contact_threshold: int = 200 * MILLISECOND
    max_trailing_logs: int = 250
    min_quorum: int = 0
    server_stabilization_time: int = 10 * SECOND
    enable_redundancy_zones: bool = False
    disable_upgrade_migration: bool = False
    enable_custom_upgrades: bool = False
    create_index: int = 0
    modify_index: int = 0
