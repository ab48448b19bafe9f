"""Runs up to feature level 6, which keys of the job's `meta` describe instead of a `run` block.

In memory a run always has its block. A run in the *old form* also has the keys that say the same. Such a run is encoded
without the block, because a server of release 0.6.0 stops at an unknown field, and its nodes read the keys.

An encoded job describes itself, so decoding needs no level. A job that is encoded with a `run` block has no keys of
orch's, whatever its `meta` has. A job that is no run, but whose own `meta` looks like a run's, has an empty block.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, assert_never

import msgspec

from orch.model.jobs.job import BATCH, SERVICE, Job
from orch.model.jobs.options import JobOptions
from orch.model.jobs.run import (
    ArrayRun,
    EndpointRun,
    FunctionRun,
    KeptWorkerRun,
    Kind,
    Run,
    RunWithCalls,
    ScriptRun,
    ShellRun,
)
from orch.model.run_data.data_refs import tasks_of
from orch.model.run_data.stored import RELEASE
from orch.model.runs.holding import keep_on_failure
from orch.model.runs.kinds import starts_run_program
from orch.model.values import MILLISECOND, NIL_MAP, FrozenMap

BLOCK_LEVEL: Final = 7
"""The first feature level that stores the block."""

_INPUT: Final = "orch_input"
_SHELL: Final = "orch_shell"
_CALLS: Final = "orch_calls"
_ROUND: Final = "orch_round"
_ARRAY: Final = "orch_array"
_ITEM_OUTPUTS: Final = "orch_item_outputs"
_ITEM_DIRECTORIES: Final = "orch_item_directories"
_KEEP_WARM: Final = "orch_keep_warm"
_COMMIT: Final = "orch_commit"
_DIRECTORY: Final = "orch_directory"
_SECRETS: Final = "orch_secrets"
_WHOLE_OUTPUT: Final = "orch_whole_output"
_RERUN: Final = "orch_run"
"""Only made a version differ from the version before. Any job can have this key, so the key makes no job a run."""

_TRUE: Final = "true"
_MANIFEST: Final = "manifest"
"""The value of `_INPUT` in a batch job."""
_ZIP_RUNNER: Final = "local/orch_runner.py"
"""The template by which a run of release 0.2.0 or 0.3.0 fetches its upload."""
_NO_OPTIONS: Final = JobOptions.trusted({})
_NO_RUN: Final = Run.trusted({})


# --- the codec's hooks ------------------------------------------------------------------------------------------------


def decoded(job: Job) -> Job:
    """A job as it is in memory; the inverse of `encodable`."""
    if job.run is not None:
        return _with_options(job, run=None) if job.run.kind is None else job
    run = run_in(job.meta, job.type)
    return job if run is None else _with_options(job, run=run)


def encodable(job: Job) -> Job:
    """A job as it is encoded."""
    described = run_in(job.meta, job.type)
    if described is None:
        return job
    if described == job.run:
        return _with_options(job, run=None)
    return _with_options(job, run=job.run or _NO_RUN)


# --- from one level to another ----------------------------------------------------------------------------------------


def at_level(job: Job, level: int) -> Job:
    """A submitted job, in the form that a cluster at this level stores. Below `BLOCK_LEVEL`, the keys make a run."""
    if level >= BLOCK_LEVEL:
        return _without_keys(job)
    if job.run is not None and len(job.run.given_kinds) != 1:
        return job  # for validation to reject
    if keep_on_failure(job):
        return job  # no key says that, so the level gate rejects the job
    meta = _with_keys(job.meta, job.orch or _NO_OPTIONS)
    described = run_in(meta, job.type)
    if job.run is not None and described is None:
        return job  # for validation or the level gate to reject
    return _with_options(job.changed(meta=FrozenMap(meta) or job.meta), run=described, rerun="")


def converted(job: Job) -> Job:
    """A stored job without the old form. If no task starts a run's program, the keys are the user's own."""
    if _has_old_form(job) and not (any(map(starts_run_program, tasks_of(job))) or _has_zip_runner(job)):
        return _with_options(job, run=None)
    return _without_keys(job)


def _has_old_form(job: Job) -> bool:
    return job.run is not None and job.run == run_in(job.meta, job.type)


def _without_keys(job: Job) -> Job:
    if job.run is None or not _has_old_form(job):
        return job
    keys = _keys_of(job.run)
    meta = {key: value for key, value in job.meta.items() if key not in keys}
    rerun = meta.pop(_RERUN, "")
    job = job.changed(meta=FrozenMap(meta) or NIL_MAP)
    return _with_options(job, rerun=rerun) if rerun and job.orch and not job.orch.rerun else job


def migrated(job: Job) -> Job:
    """A job that was stored below `BLOCK_LEVEL`, as that level stores it."""
    if job.run is None and job.type == BATCH and _has_zip_runner(job):
        return _with_options(job, run=Run.trusted({"Script": {}, "FetchesUpload": True}))
    return converted(job)


def _has_zip_runner(job: Job) -> bool:
    tasks = (task for task in tasks_of(job) if task.may_contain(_ZIP_RUNNER))
    return any(template.dest_path == _ZIP_RUNNER for task in tasks for template in task.templates)


# --- what stored data still needs of the keys -------------------------------------------------------------------------


def hashed_meta(job: Job) -> dict[str, str]:
    """The metadata in the hash of a task's work. Stored checkpoints have that hash, so it is equal in both forms."""
    options = job.orch or _NO_OPTIONS
    return {**job.meta, **_keys_in(options)}


def task_meta(job: Job) -> dict[str, str]:
    """The keys that a task's program may read. An upload has the program of the release that submitted the run."""
    run = job.run
    if run is not None and run.endpoint:
        return {_INPUT: run.endpoint.release}
    return _keys_of(run) if run is not None and run.fetches_upload else {}


# --- the keys ---------------------------------------------------------------------------------------------------------


def _with_options(job: Job, **fields: object) -> Job:
    options = (job.orch or _NO_OPTIONS).changed(**fields)
    return job.changed(orch=None if options == _NO_OPTIONS else options)


def _with_keys(meta: Mapping[str, str], options: JobOptions) -> dict[str, str]:
    """A client that has read a job sends both forms back, and has raised the round in the form that it knows."""
    merged = {**meta, **_keys_in(options)}
    if _number(meta, _ROUND) > _number(merged, _ROUND):
        merged[_ROUND] = meta[_ROUND]
    return merged


def _keys_in(options: JobOptions) -> dict[str, str]:
    keys = {} if options.run is None else _keys_of(options.run)
    return {**keys, _RERUN: options.rerun} if options.rerun else keys


def _keys_of(run: Run) -> dict[str, str]:
    kind = run.kind
    assert kind is not None, "only an encoded job has a block without a kind"
    keys = {
        _INPUT: "" if run.fetches_upload else _MANIFEST,
        _COMMIT: run.commit,
        _DIRECTORY: run.directory,
        _SECRETS: _flag(run.owns_secrets),
        _WHOLE_OUTPUT: _flag(run.whole_output),
        _ROUND: str(kind.round) if isinstance(kind, RunWithCalls) and kind.round else "",
        **_keys_of_kind(kind),
    }
    return {key: value for key, value in keys.items() if value}


def _keys_of_kind(kind: Kind) -> dict[str, str]:
    match kind:
        case ScriptRun():
            return {}
        case ShellRun():
            return {_SHELL: _TRUE}
        case FunctionRun():
            return {_CALLS: str(kind.calls)}
        case ArrayRun():
            return {
                _ARRAY: _TRUE,
                _CALLS: str(kind.items),
                _ITEM_OUTPUTS: json.dumps(kind.outputs) if kind.outputs else "",
                _ITEM_DIRECTORIES: _flag(kind.item_directories),
            }
        case KeptWorkerRun():
            return {_CALLS: "0", _KEEP_WARM: str(kind.keep_warm // MILLISECOND)}
        case EndpointRun():
            return {_INPUT: kind.release}
        case _:
            assert_never(kind)


def run_in(meta: Mapping[str, str], job_type: str) -> Run | None:
    """The block that the keys describe. Keys with values that no SDK has written are the user's own metadata."""
    if _INPUT not in meta and _CALLS not in meta and _SECRETS not in meta:
        return None
    if job_type == SERVICE and RELEASE.fullmatch(meta.get(_INPUT, "")):
        kind = {"Endpoint": {"Release": meta[_INPUT]}}
    elif job_type == BATCH and meta.get(_INPUT, _MANIFEST) == _MANIFEST:
        kind = _batch_kind_in(meta)
    else:
        return None
    shared = {
        "Commit": meta.get(_COMMIT),
        "Directory": meta.get(_DIRECTORY),
        "OwnsSecrets": meta.get(_SECRETS) == _TRUE,
        "WholeOutput": meta.get(_WHOLE_OUTPUT) == _TRUE,
        "FetchesUpload": _INPUT not in meta,
    }
    run = Run.trusted({**kind, **shared})
    keys = _keys_of(run)
    return run if keys and keys.items() <= meta.items() else None


def _batch_kind_in(meta: Mapping[str, str]) -> dict[str, Any]:
    if _CALLS not in meta:
        return {"Shell": {}} if meta.get(_SHELL) == _TRUE else {"Script": {}}
    retried = {"Round": _number(meta, _ROUND)}
    if _KEEP_WARM in meta:
        return {"KeptWorker": {**retried, "KeepWarm": _number(meta, _KEEP_WARM) * MILLISECOND}}
    if _ARRAY not in meta:
        return {"Function": {**retried, "Calls": _number(meta, _CALLS)}}
    array = {"Items": _number(meta, _CALLS), "ItemDirectories": meta.get(_ITEM_DIRECTORIES) == _TRUE}
    return {"Array": {**retried, **array, "Outputs": _outputs_in(meta) or None}}


def _outputs_in(meta: Mapping[str, str]) -> list[str]:
    with suppress(ValueError, RecursionError, msgspec.ValidationError):
        return msgspec.convert(json.loads(meta.get(_ITEM_OUTPUTS, "[]")), list[str])
    return []


def _number(meta: Mapping[str, str], key: str) -> int:
    text = meta.get(key, "")
    return int(text) if text.isdecimal() and len(text) < 10 else 0


def _flag(is_set: bool) -> str:
    return _TRUE if is_set else ""
