"""`deployment ...`: inspect and control rolling updates."""

from __future__ import annotations

import time
from collections.abc import Callable
from urllib.parse import quote

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, ignored, option, switch
from orch.cli.display.monitor import follow_deployment, monitor
from orch.cli.display.render import moment, short
from orch.cli.display.tables import deployment_list, deployment_text
from orch.cli.failure import Failure
from orch.cli.lookup import find_deployment
from orch.model import responses
from orch.sdk.client import api
from orch.sdk.client.request import Request

DETACH = switch("detach", "Print the evaluation ID and exit, instead of following the evaluation.")


@command(
    "[options] <deployment id>",
    JSON,
    TEMPLATE,
    VERBOSE,
    switch("monitor", "Follow the deployment until it finishes."),
    ignored("wait", "-monitor prints each change as it happens.", ""),
    takes=(0, 1),
)
def status(call: Call) -> None:
    """Show a deployment's progress by task group."""
    if not call.args:
        return _list(call)
    deployment = find_deployment(call, call.args[0])
    if call.prints_data(deployment):
        return None
    if call.on("monitor"):
        name = short(deployment["ID"], call.on("verbose"))
        call.say(f'{moment(time.time_ns())}: Following deployment "{name}"')
        follow_deployment(call, deployment["ID"], verbose=call.on("verbose"))
    else:
        call.say(deployment_text(deployment, call.bold, verbose=call.on("verbose")))
    call.hint("This job's deployments in the web UI", f"jobs/{quote(deployment['JobID'], safe='')}/deployments")
    return None


@command(
    "[options]",
    JSON,
    TEMPLATE,
    VERBOSE,
    option("filter", "List only the deployments that match this filter expression."),
)
def list_all(call: Call) -> None:
    """List the deployments of every job."""
    _list(call)


def _list(call: Call) -> None:
    with call.trying("Error: cannot list the deployments"):
        found = call.read(api.get_deployments(filter=call.parsed.flags.get("filter") or None))
    if not call.prints_data(found):
        call.say(deployment_list(found, verbose=call.on("verbose")))


def _update(
    call: Call,
    request: Callable[[str, object], Request[responses.DeploymentUpdateResponse]],
    action: str,
    **body: object,
) -> tuple[str, responses.DeploymentUpdateResponse]:
    """Apply an operation to a deployment. Returns the deployment's ID and the response."""
    id = find_deployment(call, call.args[0])["ID"]
    with call.trying(f"Error: cannot {action} the deployment"):
        return id, call.read(request(id, {"DeploymentID": id, **body}))


def _follow(call: Call, response: responses.DeploymentUpdateResponse) -> int:
    if not response["EvalID"]:
        return 0
    if call.on("detach"):
        call.say(f"Evaluation ID: {response['EvalID']}")
        return 0
    call.say()
    return monitor(call, response["EvalID"], verbose=call.on("verbose"))


@command("[options] <deployment id>", DETACH, VERBOSE, takes=(1, 1))
def fail(call: Call) -> int:
    """Abort a deployment.

    If the job sets auto_revert, it rolls back to its last stable version.
    """
    id, response = _update(call, api.put_deployment_fail, "fail")
    call.say(f'Deployment "{short(id, call.on("verbose"))}" failed')
    if response["RevertedJobVersion"] is not None:
        call.say(f"\nThe job is back at version {response['RevertedJobVersion']}")
    return _follow(call, response)


@command("[options] <deployment id>", VERBOSE, takes=(1, 1))
def pause(call: Call) -> None:
    """Suspend a deployment's placements."""
    id, _ = _update(call, api.put_deployment_pause, "pause", Pause=True)
    call.say(f'Deployment "{short(id, call.on("verbose"))}" paused')


@command("[options] <deployment id>", DETACH, VERBOSE, takes=(1, 1))
def resume(call: Call) -> int:
    """Continue a paused deployment."""
    id, response = _update(call, api.put_deployment_pause, "resume", Pause=False)
    call.say(f'Deployment "{short(id, call.on("verbose"))}" resumed')
    return _follow(call, response)


@command(
    "[options] <deployment id>",
    DETACH,
    VERBOSE,
    option("group", "Promote only this task group's canaries. Repeatable.", (), "name"),
    takes=(1, 1),
)
def promote(call: Call) -> int:
    """Accept a deployment's canaries and continue the rollout."""
    groups = call.texts("group")
    _, response = _update(call, api.put_deployment_promote, "promote", All=not groups, Groups=list(groups) or None)
    return _follow(call, response)


@command(
    "[options] <deployment id>", ignored("detach", "unblocking creates no evaluation to follow."), VERBOSE, takes=(1, 1)
)
def unblock(call: Call) -> None:
    """Mark a blocked multi-region deployment successful.

    A deployment is blocked while it waits for other regions. Use this command when another region has failed or is
    lost. It affects one region: select that region with -region.
    """
    id, response = _update(call, api.put_deployment_unblock, "unblock")
    name = short(id, call.on("verbose"))
    if not response["DeploymentModifyIndex"]:
        raise Failure(f'Deployment "{name}" is not blocked; see `{call.command_for("deployment status", name)}`')
    call.say(f'Deployment "{name}" unblocked')
