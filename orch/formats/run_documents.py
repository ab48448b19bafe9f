"""Submitted jobs, as JSON, on their way to or from a cluster at feature level 6. `run_meta.py` has the old form."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from orch.formats.run_meta import BLOCK_LEVEL, at_level, run_in
from orch.model.errors import UserError
from orch.model.runs.run_json import RUN_PROGRAM
from orch.model.spec.canonicalize import canonicalize
from orch.model.spec.faults import Faults, describe
from orch.model.spec.intake.server import to_job
from orch.model.spec.read_json import read_job
from orch.model.spec.validate.run import NEEDS_RELEASE, check_run

Json = dict[str, Any]

_NEW_FIELDS: Final = ("run", "rerun")
"""Of the `orch` block, in lower case: the API accepts keys in any case."""


def has_new_fields(document: Mapping[str, Any]) -> bool:
    """Whether a server of release 0.6.0 would reject the document for its `orch` block."""
    blocks = (block for key, block in document.items() if key.lower() == "orch" and block)
    return any(name.lower() in _NEW_FIELDS for block in blocks for name in block)


def with_keys(document: Json) -> Json:
    """The document in the old form. Raises: UserError for an invalid block, which the old form would hide."""
    found = Faults()
    job = to_job(canonicalize(read_job(document, into=found)))
    check_run(job, into=found)
    if job.is_periodic and job.run is not None and job.run.release:  # the old form has no release
        found.add(NEEDS_RELEASE, "Orch.Run")
    if faults := found.freeze():
        raise UserError(describe(faults))
    older = {key: value for key, value in document.items() if key.lower() != "meta"}
    for key, block in older.items():
        if key.lower() == "orch" and block:
            older[key] = {name: value for name, value in block.items() if name.lower() not in _NEW_FIELDS}
    return {**older, "Meta": dict(at_level(job, BLOCK_LEVEL - 1).meta) or None}


def with_block(document: Json) -> Json:
    """The complete document of a job for several regions, which a region at level 6 may have stored or sent.

    The document does not say which level has written it, so only a job that starts a run's program counts as a run.
    """
    options = document.get("Orch") or {}
    tasks = (task for group in document["TaskGroups"] or () if group for task in group["Tasks"] or () if task)
    arguments = ((task["Config"] or {}).get("args") for task in tasks)
    if options.get("Run") or not any(isinstance(words, list) and RUN_PROGRAM in words for words in arguments):
        return document
    run = run_in(document["Meta"] or {}, document["Type"])
    return document if run is None else {**document, "Orch": {**options, "Run": run.to_json()}}
