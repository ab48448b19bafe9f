"""`ui`: open the web UI."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from urllib.parse import parse_qs, quote

from orch.cli.advice import is_owner
from orch.cli.command import Call, command, switch
from orch.cli.failure import Failure
from orch.cli.lookup import find_alloc, is_name
from orch.sdk.client import api


@command(
    "[options] <identifier>",
    switch("authenticate", "Sign the browser in with a one-time token derived from the current ACL token."),
    switch("proxy", "Serve the UI on loopback with this command's certificate and token, until Ctrl-C."),
    switch("show-url", "Print the URL instead of opening a browser."),
    takes=(0, 1),
)
def ui(call: Call) -> None:
    """Open the web UI in a browser.

    With an ID prefix, opens the page of that job, node, allocation or evaluation; a path such as /ui/queue opens that
    page. In a terminal, -proxy is the default for a context or the cluster's owner, unless -authenticate or -show-url
    is set.
    """
    if _uses_proxy(call):
        _through_proxy(call)
        return
    address = call.client.base_url
    if (page := _target(call)) or call.args:
        address += f"/ui/{page}"
    if call.on("authenticate"):
        with call.trying("Error: cannot create a one-time token"):
            secret = call.send(api.put_acl_token_onetime())["OneTimeToken"]["OneTimeSecretID"]
        address += f"{'&' if '?' in page else '?'}ott={secret}"
    if call.on("show-url"):
        call.say(f"URL for web UI: {address}")
        return
    import webbrowser

    call.say(f'Opening URL "{address}"')
    if not webbrowser.open(address):
        raise Failure(f"Could not start a browser: open {address} manually")


def _uses_proxy(call: Call) -> bool:
    """The proxy does not exit, so a script gets the proxy only on request."""
    if call.has("proxy"):
        return call.on("proxy")
    if not call.is_terminal or call.on("authenticate") or call.on("show-url"):
        return False
    return bool(call.settings.context or (not call.client.token and is_owner(call)))


def _through_proxy(call: Call) -> None:
    import asyncio

    from orch.cli.ui_proxy import serve

    with call.trying("Error: cannot open the web UI"):
        call.client.get("/v1/ui/session")
    page = _target(call)

    async def run() -> None:
        async with serve(call.client) as proxy:
            link = proxy.link(page)
            call.say(f"URL for web UI: {link}")
            call.warn(
                f"Forwarding to {call.client.address} until Ctrl-C. Keep the URL secret: it acts with your token."
            )
            with nullcontext() if call.on("show-url") else opened(call, link):
                await asyncio.Event().wait()

    with suppress(KeyboardInterrupt):
        asyncio.run(run())


@contextmanager
def opened(call: Call, link: str) -> Iterator[None]:
    """Other users can read a browser's arguments, so the browser gets a private file that redirects to the link."""
    import html
    import tempfile
    import threading
    import webbrowser
    from pathlib import Path

    def start(url: str) -> None:
        if not webbrowser.open(url):
            call.warn("Could not start a browser: open the URL manually")

    with tempfile.TemporaryDirectory(prefix="orch-ui-") as directory:
        file = Path(directory, "open.html")
        file.write_text(f'<!doctype html><meta http-equiv="refresh" content="0;url={html.escape(link)}">', "utf-8")
        threading.Thread(target=start, args=(file.as_uri(),), daemon=True).start()  # some browsers do not return
        yield


def _target(call: Call) -> str:
    """The argument's path below /ui/ with its query, in the command's namespace and region."""
    path, _, query = (_page(call, call.args[0]) if call.args else "").partition("?")
    parts = path.split("/")
    names_job = parts[0] == "jobs" and len(parts) > 1 and parts[1] and call.args[0] != "/ui/jobs/run"
    if names_job and "@" not in parts[1] and call.namespace not in ("", "*", "default"):
        parts[1] += f"@{call.namespace}"
    if call.client.region and "region" not in parse_qs(query):
        query += f"{'&' if query else ''}region={quote(call.client.region, safe='')}"
    return "/".join(parts) + (f"?{query}" if query else "")


def _page(call: Call, wanted: str) -> str:
    """The UI path of the only object with this ID prefix, or of the allocation with this name."""
    if wanted.startswith("/ui/"):
        return wanted.removeprefix("/ui/")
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
