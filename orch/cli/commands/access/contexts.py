"""`context ...`: the stored addresses and credentials of this user."""

from __future__ import annotations

import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from orch.cli.command import DRY_RUN, Call, command, option, switch
from orch.cli.display.render import table
from orch.cli.failure import Failure
from orch.cli.teams.invitation import MAX_BYTES, read_invitation
from orch.model.errors import BadRequest, Forbidden, NotFound, OrchError
from orch.sdk.client import api
from orch.sdk.client.contexts import NONE, Context, Contexts, check_name
from orch.sdk.client.settings import Settings, is_same_address, resolve
from orch.task.pasting import shell_command, shell_word

CHECK_SECONDS: Final = 10
OVERRIDES: Final = ("ADDR", "TOKEN", "NAMESPACE", "REGION", "CACERT", "CAPATH", "CLIENT_CERT", "TLS_SERVER_NAME")


@command(
    "[options] <invitation>",
    option("name", "Name of the context. Default: the team's name.", value="name"),
    DRY_RUN,
    takes=(1, 1),
    is_remote=False,
)
def add(call: Call) -> None:
    """Store an invitation as a context, and make that context current.

    Commands and Python programs then use its address, credentials and namespace, unless flags or variables override
    them. The invitation is a file from `orch team invite`, or - for standard input.

    Example:
      $ orch context add invite.orch
    """
    source = "<stdin>" if call.args[0] == "-" else call.args[0]
    context = read_invitation(_read(call.args[0]), source, now=time.time())
    contexts = Contexts(call.environment)
    name = call.text("name") or context.namespace
    check_name(name)
    if name in contexts.names() and not _may_replace(contexts.load(name), context):
        raise Failure(f'The context "{name}" is for another cluster or team: choose another name with -name')
    _check_with_cluster(call, context, source)
    summary = f'the context "{name}": namespace {context.namespace} at {context.address}. Expires: {context.expiry}.'
    if call.on("dry-run"):
        call.say(f"Would store and use {summary}")
        return
    previous = contexts.current()
    contexts.save(name, context)
    contexts.use(name)
    call.say(f"Now using {summary}")
    if previous not in ("", name):
        call.say(f"`{shell_command(f'{call.program} context use', previous)}` switches back.")
    warn_of_overrides(call)


@command("[options]")
def env(call: Call) -> None:
    """Print the shell commands that give curl, nomad and Terraform the address and the credentials of this command.

    The output has a secret: the token of the current context, or else the owner's token.

    Example:
      $ eval "$(orch context env)"
      $ curl -H "X-Nomad-Token: $NOMAD_TOKEN" $NOMAD_ADDR/v1/jobs
    """
    client = call.client
    with call.trying("Error: cannot find a token"):
        token = client.current_token()
        if token and token == call.environment.get("NOMAD_TOKEN") and _is_rejected(call):
            client.token = ""  # this command may have exported the token before `orch dev` restarted
            token = client.current_token() or token
        if not token and not _is_open(call):
            raise Failure(
                f"Error: this account has no token for {client.address}. Run this command on a host of the cluster, as "
                f"the account that has Ray's token, or store an invitation with `{call.program} context add`"
            )
    values = {
        "ADDR": client.address if client.socket_path else client.base_url,
        "TOKEN": token,
        "NAMESPACE": client.namespace,
        "REGION": client.region,
        "CACERT": client.tls.ca,
        "CAPATH": client.tls.ca_folder,
        "CLIENT_CERT": client.tls.cert,
        "CLIENT_KEY": client.tls.key,
        "TLS_SERVER_NAME": client.tls.server_name,
    }
    for name, value in values.items():  # a value that is left from another cluster must not apply to this one
        call.say(f"export NOMAD_{name}={shell_word(value)}" if value or name == "TOKEN" else f"unset NOMAD_{name}")


def _is_rejected(call: Call) -> bool:
    """Whether the cluster has responded that the token is unknown or has expired."""
    try:
        call.client.get("/v1/acl/token/self")
    except OrchError as error:
        return isinstance(error, Forbidden)
    return False


def _is_open(call: Call) -> bool:
    """Whether the cluster lets a caller without a token do everything."""
    return bool(call.client.get("/v1/ui/session").data["Management"])


@command(is_remote=False)
def list_contexts(call: Call) -> None:
    """List the stored contexts, without their secrets. A star marks the current context."""
    contexts = Contexts(call.environment)
    rows: list[tuple[object, ...]] = [("Name", "Address", "Namespace", "Expires")]
    for name in contexts.names():
        try:
            context = contexts.load(name)
        except BadRequest as error:
            call.warn(f"Warning: {error}")
            continue
        shown = f"{name} *" if name == contexts.current() else name
        rows.append((shown, context.address, context.namespace or "default", context.expiry))
    call.say(table(rows) if rows[1:] else f"No contexts: `{call.program} context add` stores an invitation")


@command("[options] <name>", DRY_RUN, takes=(1, 1), is_remote=False)
def use(call: Call) -> None:
    """Make a context current; the name `none` selects no context.

    ORCH_CONTEXT overrides this choice.
    """
    name = call.args[0]
    contexts = Contexts(call.environment)
    summary = "no context" if name == NONE else f'the context "{name}" at {contexts.load(name).address}'
    if call.on("dry-run"):
        call.say(f"Would use {summary}")
        return
    contexts.use(name)
    call.say(f"Now using {summary}")
    if name != NONE:
        warn_of_overrides(call)


@command(
    "[options] <name>",
    switch("force", "Remove the context even if it has the key of a cluster's CA."),
    DRY_RUN,
    takes=(1, 1),
    is_remote=False,
)
def remove(call: Call) -> None:
    """Delete a context from this machine. Its token stays valid until `orch team revoke`."""
    name = call.args[0]
    contexts = Contexts(call.environment)
    if name not in contexts.names():
        call.warn(f'Nothing was removed: there is no context "{name}". See `{call.program} context list`')
    elif contexts.path(name, "ca_key") and not call.on("force"):
        raise Failure(
            f'The context "{name}" has the key of its cluster\'s CA, without which nobody can be invited: '
            f"back up {contexts.directory / name}, then add -force"
        )
    elif call.on("dry-run"):
        call.say(f'Would remove the context "{name}"')
    else:
        contexts.remove(name)
        call.say(f'Removed the context "{name}"')


def warn_of_overrides(call: Call) -> None:
    """Name the variables that take precedence over the context that was just chosen."""
    names = ["ORCH_CONTEXT", *(f"{prefix}_{name}" for prefix in ("ORCH", "NOMAD") for name in OVERRIDES)]
    if overriding := " ".join(filter(call.environment.get, names)):
        call.warn(f"Warning: variables override the context. To use the context as it is, run `unset {overriding}`.")


def _read(path: str) -> bytes:
    try:
        if path == "-":
            return sys.stdin.buffer.read(MAX_BYTES + 1)
        with Path(path).open("rb") as file:
            return file.read(MAX_BYTES + 1)
    except OSError as error:
        raise Failure(f"Error: cannot read {path}: {(error.strerror or '').lower()}") from None


def _may_replace(old: Context, new: Context) -> bool:
    """Only a renewal replaces a context. The CA is public, so an equal CA does not prove an equal cluster."""
    return not old.ca_key and old.namespace == new.namespace and is_same_address(old.address, new.address)


def _check_with_cluster(call: Call, context: Context, source: str) -> None:
    """Try the context in a temporary store, so that a revoked invitation replaces nothing. Raises: Failure."""
    with tempfile.TemporaryDirectory() as directory:
        environment = {"XDG_CONFIG_HOME": directory, "ORCH_CONTEXT": "invitation"}
        Contexts(environment).save("invitation", context)
        try:
            client = resolve(Settings(), environment).client()
            client.tls.context()
        except BadRequest:
            problem = "its address or its certificates are invalid"
            raise Failure(f"Error: the invitation {source} is damaged: {problem}. Ask for a new copy") from None
        client.timeout = CHECK_SECONDS
        try:
            api.get_acl_token_self().send(client)
        except Forbidden, NotFound:
            raise Failure(f"Error: the invitation {source} was revoked: ask for a new invitation") from None
        except OrchError as error:
            call.warn(f"Warning: cannot check the invitation with its cluster: {error}")
