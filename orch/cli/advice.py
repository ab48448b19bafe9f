"""What to do about a rejected token, a missing cluster or a missing job. `nomad` gives no advice."""

from __future__ import annotations

from orch.cli.command import Call
from orch.cli.flags import nearest
from orch.model.error_codes import ErrorCode
from orch.model.errors import Forbidden, NotFound, OrchError, SystemFailure
from orch.sdk.client import api
from orch.sdk.client.base import NEEDS_TLS
from orch.task.pasting import shell_word


def for_error(call: Call, error: OrchError) -> str:
    """A line to print after the error; empty if there is no advice."""
    cause = error.__cause__ if isinstance(error.__cause__, OrchError) else error
    if call.program == "nomad" or "client" not in vars(call):
        return ""
    if isinstance(cause, Forbidden) and call.name != "login":
        return _for_token(call, cause.missing) + _for_bypassed_context(call)
    if cause.error_code is ErrorCode.NO_SERVER and call.settings.context:
        return f'The address is that of the context "{call.settings.context}": see `{call.program} context list`.'
    if cause.error_code is ErrorCode.NO_SERVER:
        return f"`{call.program} dev` starts a cluster on this machine. For another cluster, set ORCH_ADDR."
    return _for_bypassed_context(call).lstrip() if type(cause) is SystemFailure or cause.status == NEEDS_TLS else ""


def _for_bypassed_context(call: Call) -> str:
    name = call.settings.bypassed_context
    return f'\nThe context "{name}" was not used, because a flag or a variable names another address.' if name else ""


def _for_token(call: Call, missing: str) -> str:
    suggestion = (
        f"Set ORCH_TOKEN to the secret ID of a token, store an invitation with `{call.program} context add`, "
        f"or get a token with `{call.program} login`."
    )
    if not call.client.token and not is_owner(call):
        return f"No ACL token was sent. {suggestion}"
    if call.client.socket_path and call.client.token.count(".") == 2:  # a workload identity
        needs = f" The request needs {missing}." if missing else ""
        return f"A run has its owner's rights only to start jobs, and to read and stop those jobs.{needs}"
    try:
        token = call.send(api.get_acl_token_self())
    except Forbidden, NotFound:
        if call.settings.context and not (call.text("token") or call.variable("TOKEN")):
            return f'The token of the context "{call.settings.context}" was revoked: ask for a new invitation.'
        return f"The ACL token is unknown or has expired. {suggestion}"
    except OrchError as error:
        return f"The ACL token has expired. {suggestion}" if "token expired" in str(error) else ""
    if token.get("Type") != "client":
        return ""
    denied = f"The ACL token is valid, but does not permit this. `{call.program} acl token self` lists its policies."
    if missing:
        denied += f"\nThe request needs {missing}."
    return denied + _for_namespace(call)


def is_owner(call: Call) -> bool:
    """Whether a command that was given no token acts as the cluster's owner."""
    try:
        return bool(call.client.current_token())
    except OrchError:
        return False


def _for_namespace(call: Call) -> str:
    """A line break and the token's namespaces, if the command's namespace is not among them."""
    try:
        names = [namespace["Name"] for namespace in call.send(api.get_namespaces())]
    except OrchError:
        return ""
    used = call.client.namespace or "default"
    if not names or used in (*names, "*"):
        return ""
    return f'\nThe token has no access to the namespace "{used}": add -namespace {" or ".join(names[:5])}'


def for_missing_job(call: Call, name: str) -> str:
    """A line break and the job's namespace or the nearest job name; empty if there is no advice."""
    if not name or call.program == "nomad":
        return ""
    try:
        if elsewhere := call.send(api.get_jobs(prefix=name, namespace="*", per_page=1)):
            job, namespace = elsewhere[0]["ID"], elsewhere[0]["Namespace"]
            return f'\nJob "{job}" is in another namespace: add -namespace {shell_word(namespace)}'
        near = nearest(name, [job["ID"] for job in call.send(api.get_jobs(per_page=1000))])
    except OrchError:
        return ""
    return f'\nDid you mean "{near}"?' if near else ""
