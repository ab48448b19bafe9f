"""Operations on job versions: revert, stability and tags."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from orch.model import evaluation as words
from orch.model.command import Command, EvalUpdate, JobStability, JobVersionTagUpdate
from orch.model.errors import Conflict, NotFound, UserError
from orch.model.job import Job, JobVersionTag
from orch.requests.base import Context, Decision, operation
from orch.requests.jobs import CheckedJob, check_registration_open, server_settings, store_job
from orch.requests.replies import ASKED, evaluation_of, job_reply
from orch.spec.prepare import prepare_job
from orch.spec.settings import ServerSettings
from orch.state.snapshot import Snapshot


def _version(snapshot: Snapshot, namespace: str, job_id: str, version: int) -> Job:
    found = snapshot.job_version(namespace, job_id, version)
    if found is None:
        raise NotFound(f'job "{job_id}" in namespace "{namespace}" has no version {version}: see `orch job history`')
    return found


def check_version(old: Job, settings: ServerSettings) -> CheckedJob:
    """Validate a stored version as the job's next version."""
    return CheckedJob(old, settings, prepare_job(old.changed(stable=False, version_tag=None, version=0), settings))


@operation("job.revert")
def revert(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Register an older version again (R-790).

    Arguments: `Namespace`, `JobID`, `JobVersion`, `EnforcePriorVersion` (the version that must be current; or None),
    and optionally `Checked`, the result of `check_version`, with its `Comparison`.
    """
    namespace, job_id = arguments["Namespace"], arguments["JobID"]
    check_registration_open(snapshot, arguments)
    version, prior = arguments.get("JobVersion") or 0, arguments.get("EnforcePriorVersion")
    current = snapshot.job(namespace, job_id)
    if current is None:
        raise NotFound(f'job "{job_id}" not found')
    old = _version(snapshot, namespace, job_id, version)
    if version == current.version and current.version_tag is None:
        raise UserError("the job is already at this version: choose an earlier version")
    if prior is not None and prior != current.version:
        raise Conflict(f"the job is at version {current.version}, but the request is enforcing version {prior}")
    if version == current.version and current.version_tag is not None:
        return _untag(current, current.version_tag.name, context)
    checked, settings = arguments.get("Checked"), server_settings(snapshot, context)
    if not isinstance(checked, CheckedJob) or checked.document is not old or checked.settings != settings:
        checked = check_version(old, settings)
    prepared = checked.prepared
    if not prepared.is_accepted:
        raise prepared.rejection()
    submission = snapshot.job_submission(namespace, job_id, version)
    sent = None
    if submission is not None:
        sent = {
            "Source": submission.source,
            "Format": submission.format,
            "VariableFlags": submission.variable_flags,
            "Variables": submission.variables,
        }
    options = {"Submission": sent, "Submitter": arguments.get("Submitter"), "Comparison": arguments.get("Comparison")}
    return store_job(snapshot, prepared.job, context, warnings=prepared.warnings, options=options)


def _untag(job: Job, tag: str, context: Context) -> Decision:
    """Reverting to the current version removes its tag: a reverted version never has a tag."""
    evaluation = None if job.is_template else evaluation_of(job, words.JOB_REGISTER, context)
    untag = JobVersionTagUpdate(namespace=job.namespace, job_id=job.id, name=tag)
    commands: tuple[Command, ...] = (untag, *([EvalUpdate(evals=(evaluation,))] if evaluation else ()))
    return Decision(commands, lambda index, _: job_reply(index, evaluation, job_index=job.modify_index))


@operation("job.stable")
def stable(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Mark a job version as stable or unstable. Arguments: `Namespace`, `JobID`, `JobVersion`, `Stable`."""
    namespace, job_id, version = arguments["Namespace"], arguments["JobID"], arguments.get("JobVersion") or 0
    _version(snapshot, namespace, job_id, version)
    marked = JobStability(namespace=namespace, job_id=job_id, job_version=version, stable=bool(arguments.get("Stable")))
    return Decision((marked,))


@operation("job.tag")
def tag(snapshot: Snapshot, arguments: Mapping[str, Any], context: Context) -> Decision:
    """Tag a job version, or with `IsRemoved` remove the tag.

    Arguments: `Namespace`, `JobID`, `Name`, `Version` (None: the current version), `Description`, `IsRemoved`.
    """
    namespace, job_id, name = arguments["Namespace"], arguments["JobID"], arguments["Name"]
    job = snapshot.job(namespace, job_id)
    if job is None:
        what = f'no version of job "{job_id}" has the tag "{name}"' if arguments.get("IsRemoved") else None
        raise NotFound(what or f'job "{job_id}" version {arguments.get("Version") or 0} not found')
    version = arguments.get("Version")
    made = None
    if not arguments.get("IsRemoved"):
        description = arguments.get("Description") or ""
        made = JobVersionTag(name=name, description=description, tagged_time=context.now)
    command = JobVersionTagUpdate(
        namespace=namespace, job_id=job_id, name=name, tag=made, version=job.version if version is None else version
    )
    shown = made or JobVersionTag()
    return Decision(
        (command,),
        lambda index, _: {
            "Name": shown.name,
            "Description": shown.description,
            "TaggedTime": shown.tagged_time,
            "Index": index,
            **ASKED,
        },
    )
