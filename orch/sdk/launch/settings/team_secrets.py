"""Reads the secrets that a team has stored once, each as the only item of the variable `secrets/NAME`."""

from __future__ import annotations

import re

from orch.model.errors import BadRequest, Forbidden, NotFound
from orch.sdk.client import api
from orch.sdk.client.sync_client import Client
from orch.task.pasting import shell_word


def team_secret(client: Client, namespace: str, name: str) -> str:
    """The value for a secret that neither the shell nor an env file has. Raises: BadRequest, SystemFailure."""
    path = f"secrets/{name}"
    missing = f"{name} is not set here: export {name}, or add it to an env file, and try again"
    if not re.fullmatch(r"[A-Za-z0-9_-]{1,120}", name):  # no variable has such a path
        raise BadRequest(missing)
    storing = f"`orch var put {shell_word(path)} value=-` stores it for the team, from the standard input"
    try:
        items = api.get_var(path, namespace=namespace).send(client)["Items"] or {}
    except NotFound:
        raise BadRequest(f"{missing}. {storing}") from None
    except Forbidden:
        raise BadRequest(f'{missing}. This token may not read the variable "{path}" in namespace {namespace}') from None
    if len(items) != 1 or not all(items.values()):
        raise BadRequest(f'the variable "{path}" in namespace {namespace} needs one item with a value: {storing}')
    (value,) = items.values()
    return value.removesuffix("\n").removesuffix("\r")  # as `$(...)` drops the end of a typed or piped line
