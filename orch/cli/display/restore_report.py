"""What a restore would stop, lack and set aside."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from orch.cli.command import Call
from orch.cli.display.render import go_duration, size
from orch.core.run_data.protocol import LostRecord, RestorePreview
from orch.core.run_data.rules import lost_records
from orch.model.run_data.owners import VersionOwner, owner_in
from orch.model.run_data.stored import CHUNKS, RECORDS
from orch.sdk.client import api

Rows = Mapping[str, list[Any]]
"""The tables of a snapshot."""

KINDS: Final = {
    "input": "upload",
    "generation": "checkpoint or outputs",
    "resume": "starting checkpoint",
    "blob": "arguments, results or other blobs",
    "history": "logs and final records",
}


def preview(call: Call, snapshot: bytes) -> RestorePreview:
    """Raises: OrchError."""
    return msgspec.convert(call.client.put("/v1/operator/snapshot/preview", snapshot).data, RestorePreview)


def warn_of_stops(call: Call, tables: Rows) -> None:
    known = {alloc.id for alloc in tables.get("allocs", ())}
    for alloc in call.send(api.get_allocations(namespace="*", filter='ClientStatus == "running"')) or ():
        if alloc["ID"] not in known:
            call.warn(f"{alloc['Name']} ({alloc['ID'][:8]}) is not in the snapshot and will stop")


def losses_in(tables: Rows, plan: RestorePreview) -> list[LostRecord]:
    """What a restore of the snapshot alone would lack."""
    missing = set(plan.missing)
    rows = [row for row in tables.get(CHUNKS, ()) if row.key in missing]
    return [*lost_records(tables.get(RECORDS, ()), rows), *plan.losses]


def warn_of_missing(call: Call, losses: Iterable[LostRecord]) -> None:
    """Name each job once."""
    kinds: defaultdict[str, set[str]] = defaultdict(set)
    for loss in losses:
        kinds[_job(loss.namespace, loss.job_id)].add(
            "its files" if isinstance(owner_in(loss.job_id), VersionOwner) else KINDS[loss.kind]
        )
    for job in sorted(kinds):
        call.warn(f"Run data is missing for {job}: {'; '.join(sorted(kinds[job]))}")


def warn_of_newer(call: Call, plan: RestorePreview) -> None:
    for owner in plan.rewound:
        call.warn(f"The newer run data of {_job(*owner[:2])} is lost, so the job returns to its data in the snapshot")
    for owner, amount in plan.set_aside:
        call.warn(f"{size(amount)} of run data of {_job(*owner[:2])} is not in the snapshot and will be set aside")
    if plan.set_aside:
        call.warn(
            f"Data that is set aside stays for {go_duration(plan.kept_for)} (run_data.deletion_delay). Until then, "
            "a snapshot that was saved before this restore brings the data back."
        )


def warn_of_regions(call: Call, plan: RestorePreview) -> None:
    for line in plan.federation:
        call.warn(line)


def warn_of_store(call: Call, plan: RestorePreview) -> None:
    if plan.store_problem:
        call.warn(f"Warning: {plan.store_problem}")


def _job(namespace: str, job_id: str) -> str:
    if isinstance(owner := owner_in(job_id), VersionOwner):
        return f"data {owner.label} in namespace {namespace!r}"
    name = f"job {job_id!r}" if job_id else "job history"
    return f"{name} in namespace {namespace!r}"
