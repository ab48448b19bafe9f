"""Cluster-wide operations: scheduler and autopilot configuration, snapshot restore, job summaries."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from orch.model.codec import from_json, to_json
from orch.model.command import ReconcileJobSummaries, SchedulerConfigUpdate, ServiceRegistrationDeleteByID
from orch.model.command_access import AutopilotConfigUpdate
from orch.model.command_restore import RestorePartUpload, StateRestore
from orch.model.errors import BadRequest, NotFound
from orch.model.evaluation import ALGORITHMS, SchedulerConfig
from orch.model.history import AutopilotConfig
from orch.requests.base import Context, Decision, operation
from orch.state.snapshot import Snapshot


@operation("scheduler.configure")
def configure_schedulers(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Set the scheduler configuration. Arguments: `Config`, `CAS` (None, or the expected modify index)."""
    config = from_json(arguments["Config"], SchedulerConfig)
    if config.scheduler_algorithm not in ("", *ALGORITHMS):
        raise BadRequest(f'the scheduler algorithm is "binpack" or "spread", not "{config.scheduler_algorithm}"')
    config = from_json(
        {**to_json(config), "SchedulerAlgorithm": config.scheduler_algorithm or ALGORITHMS[0]}, SchedulerConfig
    )
    known = snapshot.scheduler_config()
    if arguments["CAS"] is not None and arguments["CAS"] != (known.modify_index if known else 0):
        return Decision((), lambda index, _: {"Updated": False, "Index": index})
    return Decision((SchedulerConfigUpdate(config=config),), lambda index, _: {"Updated": True, "Index": index})


@operation("autopilot.configure")
def configure_autopilot(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Update the autopilot configuration; the response is whether it was applied. Arguments: `Config`, `CAS`."""
    config = from_json(arguments["Config"], AutopilotConfig)
    known = snapshot.autopilot_config()
    if arguments["CAS"] is not None and arguments["CAS"] != (known.modify_index if known else 0):
        return Decision((), lambda index, _: False)
    return Decision((AutopilotConfigUpdate(config=config),), lambda index, _: True)


@operation("snapshot.upload")
def upload_part(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Replicate one chunk of a snapshot to all servers. Arguments: `UploadID`, `Number` (from 0), `Data` (bytes)."""
    upload, number, data = arguments["UploadID"], arguments["Number"], arguments["Data"]
    return Decision((RestorePartUpload(upload_id=upload, number=number, data=data),))


@operation("snapshot.restore")
def restore_state(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Replace the state with the uploaded snapshot. Arguments: `UploadID`, `Parts` (0: discard the upload)."""
    return Decision((StateRestore(upload_id=arguments["UploadID"], parts=arguments["Parts"]),))


@operation("system.reconcile_summaries")
def reconcile_summaries(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Recompute the summaries of all jobs."""
    return Decision((ReconcileJobSummaries(),))


@operation("service.delete")
def delete_service(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Delete a service registration. Arguments: `Namespace`, `ID`."""
    if snapshot.service(arguments["Namespace"], arguments["ID"]) is None:
        raise NotFound("service registration not found: see `orch service info`")
    return Decision((ServiceRegistrationDeleteByID(namespace=arguments["Namespace"], id=arguments["ID"]),))
