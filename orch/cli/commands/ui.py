"""`ui`: open the web UI."""

from __future__ import annotations

from urllib.parse import quote

from orch.cli.command import Call, command, switch
from orch.cli.failure import Failure
from orch.cli.lookup import find_alloc, is_name
from orch.client import api


@command(
    "[options] <identifier>",
    switch("authenticate", "Sign the browser in with a one-time token derived from the current ACL token."),
    switch("show-url", "Print the URL instead of opening a browser."),
    takes=(0, 1),
)
def ui(call: Call) -> None:
    """Open the web UI in a browser.

    With an ID prefix, opens the page of that job, node, allocation or evaluation.
    """
    address = call.client.address
    if call.args:
        address += f"/ui/{_page(call, call.args[0])}"
    if call.on("authenticate"):
        with call.trying("Error: cannot create a one-time token"):
            secret = call.send(api.put_acl_token_onetime())["OneTimeToken"]["OneTimeSecretID"]
        address += f"?ott={secret}"
    if call.on("show-url"):
        call.say(f"URL for web UI: {address}")
        return
    import webbrowser

    call.say(f'Opening URL "{address}"')
    if not webbrowser.open(address):
        raise Failure(f"Could not start a browser: open {address} manually")


def _page(call: Call, wanted: str) -> str:
    """The UI path of the only object with this ID prefix, or of the allocation with this name."""
    if is_name(wanted):
        return f"allocations/{find_alloc(call, wanted)['ID']}"
    with call.trying(f"Error: cannot search for {wanted!r}"):
        found = call.send(api.put_search({"Prefix": wanted, "Context": "all"}))["Matches"] or {}
    pages = {"jobs": "jobs", "nodes": "clients", "allocs": "allocations", "evals": "evaluations?currentEval="}
    hits = [(kind, id) for kind, ids in found.items() if kind in pages for id in ids or ()]
    exact = [hit for hit in hits if hit[1] == wanted] or hits
    if len(exact) != 1:
        raise Failure(f'{"No matches" if not hits else "Multiple matches"} found for id "{wanted}"')
    kind, id = exact[0]
    return pages[kind] + ("" if kind == "evals" else "/") + quote(id, safe="")
