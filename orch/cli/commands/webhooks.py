"""`webhook ...`."""

from __future__ import annotations

from typing import Final, Literal

from orch.cli.command import JSON, TEMPLATE, Call, command, option, switch
from orch.cli.display.render import table
from orch.cli.failure import Failure
from orch.cli.files.hcl_file import read_text
from orch.sdk.client import api

MINE: Final = switch("mine", "In place of a name: your own webhook, which is told when one of your runs ends.")


def _name(call: Call) -> str:
    """Empty for the member's own webhook. Raises: Failure."""
    name = call.args[0] if call.args else ""
    if bool(name) == call.on("mine"):
        raise call.usage_error("Pass either the webhook's name or -mine")
    return name


@command(
    "[options] <name> | -mine",
    MINE,
    option("url", "Address that receives the notifications. Required for a new webhook.", value="url"),
    option("format", "json, which is the default, or slack.", value="format"),
    option("secret-file", "File with the signing secret. Default: generate a secret for a new webhook.", value="path"),
    takes=(0, 1),
)
def apply(call: Call) -> None:
    """Create or change a webhook of a namespace.

    Jobs name the webhook in `notify`. Options that are left out keep their values.
    """
    name, file = _name(call), call.text("secret-file")
    secret = read_text(file).strip() if file else ""
    if file and not secret:
        raise Failure(f"Error: {file} is empty")
    with call.trying("Error: cannot apply the webhook"):
        settings = {"URL": call.text("url"), "Format": call.text("format"), "Secret": secret}
        response = call.send(api.put_webhook(name, settings) if name else api.put_own_webhook(settings))
    call.say(f'Applied webhook "{name}"' if name else "Applied your webhook, which is told when a run of yours ends")
    if "Secret" in response:
        call.say(f"Signing secret, shown only now: {response['Secret']}")


@command("[options]", JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the webhooks of a namespace, with the counts of their notifications."""
    with call.trying("Error: cannot list the webhooks"):
        found = call.send(api.get_webhooks())
    if call.prints_data(lambda: found):
        return
    names: list[Literal["Name", "Namespace", "Host", "Pending", "Delivered", "Dropped"]]
    names = ["Name", "Namespace", "Host", "Pending", "Delivered", "Dropped"]
    columns = [name for name in names if name != "Namespace" or call.namespace == "*"]
    call.say(table((columns, *([one[name] for name in columns] for one in found))) if found else "No webhooks")
    for one in found:
        if one["LastError"]:
            call.say(f'\nThe last delivery to "{one["Name"]}" failed: {one["LastError"]}')


@command("[options] <name> | -mine", MINE, takes=(0, 1))
def delete(call: Call) -> None:
    """Delete a webhook, with the notifications that wait for it."""
    name = _name(call)
    with call.trying("Error: cannot delete the webhook"):
        call.send(api.delete_webhook(name) if name else api.delete_own_webhook())
    call.say(f'Deleted webhook "{name}"' if name else "Deleted your webhook")
