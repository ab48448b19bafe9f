"""Prepares a job from the result for a similar job: one that differs only in its ID, name and plain values.

Plain values are the non-empty strings without a NUL character in `meta`, `env` and the driver's `args`. No default,
error or warning depends on such a value; a check that starts to read one must exclude the value in `_is_plain`.
"""

from __future__ import annotations

from dataclasses import replace
from functools import lru_cache
from typing import Any, Final

import msgspec

from orch.model.jobs.holds import dependencies_of
from orch.model.jobs.job import Job, Task, TaskGroup
from orch.model.levels import FORMAT_VERSION
from orch.model.runs.run_json import RUN_PROGRAM
from orch.model.spec.faults import Faults
from orch.model.spec.intake.prepare import PreparedJob, prepare
from orch.model.spec.intake.settings import ServerSettings
from orch.model.spec.validate.job import check_names
from orch.model.values import FrozenMap, freeze

Json = dict[str, Any]

MAX_BYTES: Final = 16 << 10
"""The size of the largest job that shares its preparation, far below the limit of a job's size."""
_ANY_VALUE: Final = msgspec.msgpack.Ext(0, b"")


class _NotShared(Exception):
    """The document has parts that derive from its ID, or an unusual form."""


def prepare_shared(document: Any, settings: ServerSettings) -> PreparedJob:
    """The result of `prepare`, sooner if a similar job was accepted recently."""
    shape = _shape_of(document)
    if shape is None or settings.level < FORMAT_VERSION:  # at an earlier level, intake may read or write `meta`
        return prepare(document, settings)
    cell = _accepted_with(shape, settings)
    if cell:
        job = _with_values(cell[0].job, document)
        faults = Faults()
        check_names(job, into=faults)
        if not faults.freeze() and job.id not in dependencies_of(job):
            return replace(cell[0], job=job)
    prepared = prepare(document, settings)
    if not cell and prepared.is_accepted and len(prepared.job.meta) == len(document.get("Meta") or ()):
        cell.append(prepared)
    return prepared


@lru_cache(maxsize=64)
def _accepted_with(shape: bytes, settings: ServerSettings) -> list[PreparedJob]:
    """A cell for the first accepted job of this shape; empty at first."""
    return []


# --- what similar jobs have in common -------------------------------------------------------------------------------


def _shape_of(document: Any) -> bytes | None:
    """The encoded document without its ID, name and plain values; None if the document shares nothing."""
    try:
        if len(msgspec.msgpack.encode(document)) > MAX_BYTES:
            return None
        shape = _masked_block(document)
        shape["TaskGroups"] = [_masked_group(group) for group in _blocks(shape, "TaskGroups")]
        for key in ("ID", "Name"):
            if type(shape.get(key)) is str:
                shape[key] = _ANY_VALUE
        return msgspec.msgpack.encode(shape)
    except _NotShared, TypeError, ValueError, OverflowError, RecursionError:  # `prepare` explains bad input
        return None


def _masked_group(group: Any) -> Json:
    shape = _masked_block(group)
    shape["Tasks"] = [_masked_task(task) for task in _blocks(shape, "Tasks")]
    return shape


def _masked_task(task: Any) -> Json:
    shape = _masked_block(task)
    if shape.get("Env"):
        shape["Env"] = _masked_map(shape["Env"])
    config = shape.get("Config")
    if type(config) is dict and type(config.get("args")) is list:
        shape["Config"] = config | {"args": [_ANY_VALUE if _is_plain(arg) else arg for arg in config["args"]]}
    return shape


def _masked_block(block: Any) -> Json:
    """A copy of a job, group or task, with its `Meta` masked."""
    if type(block) is not dict or block.get("Services") or block.get("Scaling") or block.get("ScalingPolicies"):
        raise _NotShared
    if not all(map(_is_usual_key, block)):
        raise _NotShared
    return block | {"Meta": _masked_map(block["Meta"])} if block.get("Meta") else block.copy()


_KEYS: Final = ("ID", "Name", "Meta", "Env", "Config", "TaskGroups", "Tasks", "Services", "Scaling", "ScalingPolicies")
_SPELLINGS: Final = {key.lower(): key for key in _KEYS}


@lru_cache(maxsize=256)
def _is_usual_key(key: object) -> bool:
    """The API accepts keys in any case, and this module reads only the usual spellings."""
    return type(key) is str and _SPELLINGS.get(key.lower(), key) == key


def _blocks(block: Json, key: str) -> list[Any]:
    blocks = block.get(key)
    if type(blocks) is not list:
        raise _NotShared
    return blocks


def _masked_map(values: Any) -> Json:
    if type(values) is not dict or any(type(key) is not str or type(value) is not str for key, value in values.items()):
        raise _NotShared
    return {key: _ANY_VALUE if _is_plain(value) else value for key, value in values.items()}


def _is_plain(value: object) -> bool:
    return type(value) is str and value != "" and "\0" not in value and value != RUN_PROGRAM


# --- what each job has of its own -----------------------------------------------------------------------------------


def _with_values(job: Job, document: Json) -> Job:
    """The prepared job with the ID, name and plain values of a similar document."""
    groups = tuple(map(_group_with_values, job.task_groups, document["TaskGroups"], strict=True))
    name = document["ID"] if document.get("Name") is None else document["Name"]
    return job.changed(id=document["ID"], name=name, task_groups=groups, **_maps(document, meta="Meta"))


def _group_with_values(group: TaskGroup, document: Json) -> TaskGroup:
    tasks = tuple(map(_task_with_values, group.tasks, document["Tasks"], strict=True))
    return group.changed(tasks=tasks, **_maps(document, meta="Meta"))


def _task_with_values(task: Task, document: Json) -> Task:
    fields = _maps(document, meta="Meta", env="Env")
    args = (document.get("Config") or {}).get("args")
    if type(args) is list:
        own = [arg if _is_plain(arg) else shared for arg, shared in zip(args, task.config["args"], strict=True)]
        fields["config"] = FrozenMap({**task.config, "args": tuple(own)})
    return task.changed(**fields)


def _maps(document: Json, **keys: str) -> Json:
    """The block's non-empty maps, by attribute name."""
    return {name: freeze(document[key]) for name, key in keys.items() if document.get(key)}
