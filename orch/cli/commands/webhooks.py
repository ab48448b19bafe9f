"""`webhook ...`."""

from __future__ import annotations

from typing import Literal

from orch.cli.command import JSON, TEMPLATE, Call, command, option
from orch.cli.display.render import table
from orch.cli.failure import Failure
from orch.cli.files.hcl_file import read_text
from orch.sdk.client import api


@command(
    "[options] <name>",
    option("url", "Address that receives the notifications. Required for a new webhook.", value="url"),
    option("format", "json, which is the default, or slack.", value="format"),
    option("secret-file", "File with the signing secret. Default: generate a secret for a new webhook.", value="path"),
    takes=(1, 1),
)
def apply(call: Call) -> None:
    """Create or change a webhook of a namespace.

    Jobs name the webhook in `notify`. Options that are left out keep their values.
    """
    name, file = call.args[0], call.text("secret-file")
    secret = read_text(file).strip() if file else ""
    if file and not secret:
        raise Failure(f"Error: {file} is empty")
    with call.trying("Error: cannot apply the webhook"):
        settings = {"URL": call.text("url"), "Format": call.text("format"), "Secret": secret}
        response = call.send(api.put_webhook(name, settings))
    call.say(f'Applied webhook "{name}"')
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


@command("[options] <name>", takes=(1, 1))
def delete(call: Call) -> None:
    """Delete a webhook, with the notifications that wait for it."""
    with call.trying("Error: cannot delete the webhook"):
        call.send(api.delete_webhook(call.args[0]))
    call.say(f'Deleted webhook "{call.args[0]}"')
