"""Submits a release of an endpoint, and follows its rollout."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from typing import Any, Final, Unpack

from orch.model import responses
from orch.model.allocs.stopping import DEFAULT_STOP_LIMITS
from orch.model.errors import BadRequest, Conflict, NotFound, OrchError
from orch.model.runs.run_json import run_of
from orch.model.spec.files.durations import format_duration
from orch.model.spec.python.serve_settings import ServeSettings
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.cluster import current
from orch.sdk.endpoint.endpoints import EndpointHandle
from orch.sdk.jobs.handle import POLL_SECONDS, JobHandle
from orch.sdk.jobs.job_text import state_text
from orch.sdk.jobs.logs import log_tail
from orch.sdk.jobs.progress import OVER, Progress, failure_of, last_error
from orch.sdk.launch.retries import patiently
from orch.sdk.launch.settings.serve_options import ServeOptions
from orch.sdk.runs import script_words, submit_run
from orch.task.pasting import shell_command
from orch.task.plan import Plan

log: Final = logging.getLogger("orch.sdk")

REMINDER_SECONDS: Final = 15.0
NO_ROOM: Final = (
    "no further replica fits, so an old replica first finishes its requests and stops; new requests may wait"
)
NO_BRIDGE: Final = (
    "no node can give a replica a network of its own, which needs root and iptables on Linux. To serve anyway, pass "
    '-network host, or network="host" in Python: the program\'s own port is then open to callers without a token, '
    "and on 127.0.0.1 to every account of its host"
)


def serve(program: str | Path, *args: str, wait: bool = True, **settings: Unpack[ServeSettings]) -> EndpointHandle:
    """Serve a script or a command that listens for HTTP. Another call with the same `name` rolls out a new release.

    Uploads the working directory as `run_script` does, and waits until the release takes the requests.
    Raises: OrchError with the end of the log if the release does not become ready.
    """
    endpoint, release = submit_release(settings, str(program), args)
    if wait:
        follow_release(endpoint, release, log.info)
    return endpoint


def submit_release(settings: ServeSettings, program: str, args: Sequence[str]) -> tuple[EndpointHandle, str]:
    """Also returns the release's ID. Raises: TypeError, OrchError."""
    options = ServeOptions(settings)
    is_script = program.lower().endswith(".py")
    plan: Plan = {"script": script_words(options.root, program, args)} if is_script else {"command": [program, *args]}
    client = (settings.get("cluster") or current()).client
    namespace = settings.get("namespace") or client.namespace or "default"
    offers = api.get_ingress(namespace=namespace).send(client)
    if not settings.get("network") and not offers["HasBridge"]:
        if offers["NeedsToken"]:
            raise BadRequest(NO_BRIDGE)
        options.settings["network"] = "host"  # an open cluster has no token that the program's port could bypass
    existing = _existing(client, namespace, options.name)
    needed = (Path(program).resolve(),) * is_script
    run = options.prepare(Path(program).stem, plan, {}, needed, shown_as="", connect=lambda: client)
    run.job.checked()
    if existing is not None and not existing["Stop"]:
        _warn_of_pause(client, existing, run.document)
    return EndpointHandle(submit_run(run)), options.release


def _existing(client: Client, namespace: str, name: str) -> responses.Job | None:
    """Raises: Conflict for a job that is no endpoint."""
    try:
        job = api.get_job(name, namespace=namespace).send(client)
    except NotFound:
        return None
    if not _block(job):
        raise Conflict(
            f"job {name!r} is no endpoint: choose another name, or run `{shell_command('orch job stop -purge', name)}`"
        )
    return job


def _warn_of_pause(client: Client, existing: responses.Job, document: Any) -> None:
    """Before a release: say how long requests can wait, if the release has no room beside the running replicas."""
    name, namespace, group = existing["ID"], existing["Namespace"], (existing["TaskGroups"] or [])[0]
    if not group["Count"]:
        return
    with suppress(OrchError):  # the registration reports its own errors
        plan = api.put_job_plan(name, {"Job": document}, namespace=namespace).send(client)
        annotations: Any = plan["Annotations"] or {}
        updates = (annotations.get("DesiredTGUpdates") or {}).values()
        if plan["FailedTGAllocs"] and any(update["Canary"] for update in updates):
            log.warning(pause_warning(document))


def pause_warning(document: Any) -> str:
    """How long requests can wait during a release without a canary."""
    drain = document["TaskGroups"][0].get("ShutdownDelay")
    drain = DEFAULT_STOP_LIMITS.ordinary if drain is None else drain
    limit = drain if isinstance(drain, str) else format_duration(drain)  # a flag's value is still text
    return (
        f"no further replica fits, so an old replica may have to stop first. If no other replica serves, requests wait "
        f"up to {limit} for its open requests (-drain-timeout), and then for the new replica"
    )


def follow_release(endpoint: EndpointHandle, release: str, tell: Callable[[str], None]) -> None:
    """Return once the release takes the requests. Raises: OrchError if the release fails or is replaced."""
    job, index, told, told_at = endpoint.job, 0, "", time.monotonic()
    has_warned, rollout_index = False, 0

    def read() -> tuple[Progress, int, list[responses.Deployment]]:
        return *job._progress(index, POLL_SECONDS, rollout_index), job._read(api.get_job_deployments)

    while True:
        progress, index, deployments = patiently(read)
        rollout_index = progress.rollout_index
        own = [one for one in deployments if one["CreateIndex"] > job.submitted_index]
        replicas = _release_replicas(job, progress)
        groups = [group for one in own for group in (one["TaskGroups"] or {}).values()]
        if not has_warned and any(group["Promoted"] and not group["PlacedCanaries"] for group in groups):
            log.warning(NO_ROOM)
            has_warned = True
        is_current = run_of(progress.job).get("Endpoint") == {"Release": release}
        if is_current and (any(one["Status"] == "successful" for one in own) or _lacks_only_room(progress, replicas)):
            endpoint._status(sync=True)
            return
        if failed := next((one for one in own if one["Status"] == "failed"), None):
            raise OrchError(_failure(job, failed))
        if not is_current or progress.job["Stop"] or progress.job["Status"] == "dead":
            reason = progress.description or (
                "the job was stopped" if is_current else "another version has replaced it"
            )
            raise OrchError(f"the release of endpoint {job.id!r} did not become ready: {reason}")
        if time.monotonic() - told_at > (REMINDER_SECONDS if told else REMINDER_SECONDS / 5):
            pauses = (one["StatusDescription"] for one in own if one["Status"] == "paused")
            before, told, told_at = told, next(pauses, "") or _waiting_for(job, progress, replicas), time.monotonic()
            if told != before:
                (log.warning if progress.is_waiting else tell)(told)


def _release_replicas(job: JobHandle, progress: Progress) -> list[responses.AllocationListStub]:
    """The allocations that the release has started. Replicas of the stable release may start meanwhile."""
    submitted = job._submitted(progress.job)
    first_version = submitted["Version"] if submitted else 0
    later = [alloc for alloc in progress.allocs if alloc["CreateIndex"] > job.submitted_index]
    return [alloc for alloc in later if alloc["JobVersion"] >= first_version]


def _health(alloc: responses.AllocationListStub) -> bool | None:
    status = alloc.get("DeploymentStatus")
    return None if status is None else status["Healthy"]


def _lacks_only_room(progress: Progress, replicas: Sequence[responses.AllocationListStub]) -> bool:
    """Whether the release runs alone and is healthy, although the load asks for more replicas than fit."""
    live = [one for one in progress.allocs if one["DesiredStatus"] == "run" and one["ClientStatus"] not in OVER]
    has_enough = len(live) >= max(_block(progress.job)["MinReplicas"], 1)
    is_blocked = any(one["Status"] == "blocked" for one in progress.evals)
    return is_blocked and has_enough and all(one in replicas and _health(one) for one in live)


def _block(job: responses.Job) -> Any:
    return (job.get("Orch") or {}).get("Endpoint")


def _readiness(job: responses.Job) -> str:
    block = _block(job)
    action = f"pass the check {block['Check']}" if block["Check"] else "respond to / without a server error"
    return f"{action} on port {block['Port'] or '$PORT'}"


def _waiting_for(job: JobHandle, progress: Progress, replicas: Sequence[responses.AllocationListStub]) -> str:
    starting = next((one for one in replicas if _health(one) is None and one["ClientStatus"] not in OVER), None)
    if starting is None:
        return f"Waiting for the rollout: {state_text(job, progress)}"
    is_draining = any(one["DesiredStatus"] != "run" and one["ClientStatus"] == "running" for one in progress.allocs)
    if is_draining and not any(state["Events"] for state in (starting["TaskStates"] or {}).values()):
        return "Waiting for an old replica to finish its open requests, for at most -drain-timeout"
    if starting["ClientStatus"] != "running":
        events = [event for state in (starting["TaskStates"] or {}).values() for event in state["Events"] or ()]
        last = "".join(f": {event['DisplayMessage']}" for event in events[-1:])
        return f"Waiting for replica {starting['ID'][:8]} to start{last}"
    tails = (log_tail(job.client, (starting["ID"], "main"), kind) for kind in ("stderr", "stdout"))
    last = "".join(f"; its log ends with: {line}" for line in next(filter(None, tails), "").splitlines()[-1:])
    return f"Waiting for replica {starting['ID'][:8]} to {_readiness(progress.job)}{last}"


def _why_unhealthy(replica: responses.AllocationListStub, job: responses.Job) -> str:
    """The cause to report for a replica that has failed its release."""
    if error := last_error(replica):
        return error
    if replica["ClientStatus"] in ("failed", "lost"):  # a `complete` replica may only have been stopped by the revert
        return failure_of(replica)
    state = (replica["TaskStates"] or {}).get("main")
    if state and state["StartedAt"]:
        return f"did not {_readiness(job)} within start_timeout"
    events = (state["Events"] or ()) if state else ()
    steps = list(takewhile(lambda event: event["Type"] != "Alloc Unhealthy", events))  # later events are of the stop
    return "did not start within start_timeout" + "".join(f": {event['DisplayMessage']}" for event in steps[-1:])


def _failure(job: JobHandle, deployment: responses.Deployment) -> str:
    lines = [f"the release of endpoint {job.id!r} did not become ready: {deployment['StatusDescription']}"]
    allocs = api.get_deployment_allocations(deployment["ID"], namespace=job.namespace).send(job.client)
    current = job._get()
    if culprit := next((one for one in allocs if _health(one) is False), None):
        lines.append(f"replica {culprit['ID'][:8]}: {_why_unhealthy(culprit, job._submitted(current) or current)}")
        for kind in ("stdout", "stderr"):
            if tail := log_tail(job.client, (culprit["ID"], "main"), kind):
                lines += [f"the end of its {kind}:", tail]
    if current["Version"] == deployment["JobVersion"]:
        lines.append(
            f"The job keeps trying until the next release, or until `{shell_command('orch job stop', job.id)}`"
        )
    return "\n".join(lines)
