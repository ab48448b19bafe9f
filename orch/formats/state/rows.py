"""Converts the rows of old snapshots.

Releases up to 0.3.0 stored a sentence where later releases store a code. The sentences here are those that the releases
stored, so they never change with today's wording.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from msgspec.structs import replace

from orch.model.nodes.node import DeviceInstance, Node, NodeEvent
from orch.model.run_data.stored import RECORDS, DataRecord, Origin, Part
from orch.model.scheduling.evaluation import Evaluation

LAST_UNCONVERTED: Final = 6
"""A server of release 0.6.0 writes old rows into its snapshots as it has read them."""


def has_fingerprint(version: int) -> bool:
    """Whether a snapshot or a log entry of this format version names the schema of its writer."""
    return version >= 4


def upgraded_rows(table: str, rows: Iterable[Any], version: int) -> Iterable[Any]:
    """The rows of a table in a snapshot that has this format version."""
    convert = _CONVERSIONS.get(table)
    return rows if convert is None or version > LAST_UNCONVERTED else map(convert, rows)


def upgraded_node(node: Node) -> Node:
    """A node of a snapshot. A replayed log needs no mapping, since the store sets these fields."""
    resources = node.node_resources
    groups = tuple(replace(group, instances=tuple(map(_device, group.instances))) for group in resources.devices)
    was_restored = node.status_description == "restored from a snapshot; waiting for a heartbeat"
    return replace(
        node,
        is_restored=node.is_restored or was_restored,
        events=tuple(map(_event, node.events)),
        node_resources=replace(resources, devices=groups) if groups else resources,  # a default is encoded as absent
    )


def _device(device: DeviceInstance) -> DeviceInstance:
    return replace(device, is_quarantined=True) if device.health_description.startswith("quarantined: ") else device


def _event(event: NodeEvent) -> NodeEvent:
    return replace(event, sets_eligibility=True) if event.message.startswith("Node marked as") else event


def upgraded_evaluation(evaluation: Evaluation) -> Evaluation:
    """An evaluation of a snapshot or of the log."""
    waiting = evaluation.waiting
    if waiting is None or waiting.message != "waiting for free capacity":
        return evaluation
    return replace(evaluation, waiting=replace(waiting, lacks_only_capacity=True))


def upgraded_record(record: DataRecord) -> DataRecord:
    """A record of run data, of a snapshot or of the log. Below level 5, a part has no origin."""
    if record.part is None or record.part.origin:
        return record
    return replace(record, part=replace(record.part, origin=_origin(record.part)))


def _origin(part: Part) -> Origin:
    """Release 0.4.0 recorded a failure only if it had cut off a save."""
    if part.is_torn:
        return "failure"
    return "exit" if part.is_final else "running"


_CONVERSIONS: Final[Mapping[str, Callable[[Any], Any]]] = {
    "nodes": upgraded_node,
    "evals": upgraded_evaluation,
    RECORDS: upgraded_record,
}
