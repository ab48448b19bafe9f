"""Submits a release of an endpoint, and follows its rollout."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, Unpack

from orch.model import responses
from orch.model.allocs.stopping import DEFAULT_STOP_LIMITS
from orch.model.errors import BadRequest, Conflict, NotFound, OrchError
from orch.model.jobs.state import Verdict
from orch.model.spec.files.durations import format_duration
from orch.model.spec.python.serve_settings import ServeSettings
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.sdk.cluster import current
from orch.sdk.endpoint.endpoints import EndpointHandle
from orch.sdk.jobs.handle import POLL_SECONDS, JobHandle
from orch.sdk.jobs.job_text import state_text
from orch.sdk.jobs.logs import log_tail
from orch.sdk.launch.project.defaults import with_defaults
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
    endpoint = submit_release(with_defaults(settings, "endpoint", str(program)), str(program), args)
    if wait:
        follow_release(endpoint, log.info)
    return endpoint


def submit_release(settings: ServeSettings, program: str, args: Sequence[str]) -> EndpointHandle:
    """`serve`, without the wait. Raises: TypeError, OrchError."""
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
    needed = (Path(program).resolve(),) if is_script else ()
    run = options.prepare(Path(program).stem, plan, {}, needed, shown_as="", connect=lambda: client)
    run.job.checked()
    if existing is not None and not existing["Stop"]:
        _warn_of_pause(client, existing, run.document)
    return EndpointHandle(submit_run(run))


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


def follow_release(endpoint: EndpointHandle, tell: Callable[[str], None]) -> None:
    """Return once the submitted release takes the requests. Raises: OrchError if the release fails or is replaced."""
    job, index, has_warned = endpoint.job, 0, False
    told, told_at = "", time.monotonic()
    while True:
        state, index = patiently(partial(job._state, index, POLL_SECONDS))
        release = state["Release"]
        if release is None:
            raise OrchError(f"the release of endpoint {job.id!r} did not become ready: another job has replaced it")
        if release["LacksCanary"] and not has_warned:
            log.warning(NO_ROOM)
            has_warned = True
        if release["Verdict"] == Verdict.READY:
            endpoint._status(sync=True)
            return
        if release["Verdict"] != Verdict.PENDING:
            raise OrchError(_failure(job, release))
        if time.monotonic() - told_at > (REMINDER_SECONDS if told else REMINDER_SECONDS / 5):
            before, told, told_at = told, _waiting_for(job, state, release), time.monotonic()
            if told != before:
                (log.warning if state["IsWaiting"] else tell)(told)


def _block(job: responses.Job) -> Any:
    return (job.get("Orch") or {}).get("Endpoint")


def _waiting_for(job: JobHandle, state: responses.JobState, release: responses.ReleaseState) -> str:
    if not release["Cause"]:
        return f"Waiting for the rollout: {state_text(job, state)}"
    if release["AllocID"]:
        for kind in ("stderr", "stdout"):
            if tail := log_tail(job.client, (release["AllocID"], "main"), kind):
                return f"{release['Cause']}; its log ends with: {tail.splitlines()[-1]}"
    return release["Cause"]


def _failure(job: JobHandle, release: responses.ReleaseState) -> str:
    lines = [f"the release of endpoint {job.id!r} did not become ready: {release['Cause']}"]
    if culprit := release["AllocID"]:
        lines.append(f"replica {culprit[:8]}: {release['ReplicaCause']}")
        for kind in ("stdout", "stderr"):
            if tail := log_tail(job.client, (culprit, "main"), kind):
                lines += [f"the end of its {kind}:", tail]
    if release["IsInForce"]:
        stopping = shell_command("orch job stop", job.id)
        lines.append(f"The job keeps trying until the next release, or until `{stopping}`")
    return "\n".join(lines)
