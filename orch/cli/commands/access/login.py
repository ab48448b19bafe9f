"""`login`: exchange an OIDC or JWT identity for an ACL token."""

from __future__ import annotations

import secrets
import threading
import time
import webbrowser
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any, Final
from urllib.parse import parse_qs, urlsplit

from orch.cli.command import JSON, TEMPLATE, Call, command, option
from orch.cli.commands.access.acl_tokens import token_text
from orch.cli.failure import Failure
from orch.cli.files.hcl_file import read_text
from orch.model import responses
from orch.sdk.client import api

CALLBACK: Final = "/oidc/callback"
BROWSER_SECONDS: Final = 600.0
"""Timeout of the browser login; the server keeps the OIDC state for the same time."""


@command(
    "[options]",
    option("method", "Name of the auth method. Default: the cluster's default auth method.", value="name"),
    option("type", "Use the auth method of this type, JWT or OIDC, if -method is not given.", value="type"),
    option(
        "oidc-callback-addr",
        "Local address for the OIDC redirect. The auth method must allow http://<address>/oidc/callback.",
        value="host:port",
        default="localhost:4649",
    ),
    option("login-token", "JWT from the identity provider; - reads the JWT from standard input.", value="jwt"),
    JSON,
    TEMPLATE,
)
def login(call: Call) -> None:
    """Get an ACL token from an OIDC or JWT auth method."""
    with call.trying("Error: cannot list the ACL auth methods"):
        methods = call.send(api.get_acl_auth_methods()) or []
    method = _chosen(methods, call.text("method"), call.text("type").upper())
    token = _by_browser(call, method["Name"]) if method["Type"] == "OIDC" else _by_token(call, method["Name"])
    if not call.prints_data(token):
        call.say(f"Logged in with the {method['Type']} auth method {method['Name']}\n\n{token_text(token)}")


def _chosen(methods: list[responses.ACLAuthMethodListStub], name: str, kind: str) -> responses.ACLAuthMethodListStub:
    if name:
        found = [one for one in methods if one["Name"] == name]
        if not found:
            raise Failure(f'Error: auth method "{name}" not found')
        if kind and found[0]["Type"] != kind:
            raise Failure(f'The auth method "{name}" has the type {found[0]["Type"]}, not {kind}')
        return found[0]
    fitting = [one for one in methods if kind in ("", one["Type"])]
    usual = [one for one in fitting if one["Default"]] or (fitting if kind else [])
    if len(usual) != 1:
        names = ", ".join(one["Name"] for one in fitting) or "none"
        raise Failure(f"There is no default auth method: choose with -method (available: {names})")
    return usual[0]


def _by_token(call: Call, method: str) -> responses.ACLToken:
    secret = call.text("login-token")
    if not secret:
        raise Failure("A JWT auth method needs -login-token=<jwt>, or -login-token=- for standard input")
    secret = read_text("-").strip() if secret == "-" else secret
    with call.trying("Error: cannot log in"):
        return call.send(api.put_acl_login({"AuthMethodName": method, "LoginToken": secret}))


# --- browser login ---------------------------------------------------------------------------------------------------


def _by_browser(call: Call, method: str) -> responses.ACLToken:
    address = call.text("oidc-callback-addr")
    begun = {
        "AuthMethodName": method,
        "RedirectURI": f"http://{address}{CALLBACK}",
        "ClientNonce": secrets.token_urlsafe(24),
    }
    with _listening(address) as server:
        with call.trying("Error: cannot request the OIDC login URL"):
            place = call.send(api.put_acl_oidc_auth_url(begun))["AuthURL"]
        call.warn(f"Log in with your browser. If it does not open by itself, go to:\n\n{place}\n")
        threading.Thread(target=webbrowser.open, args=(place,), daemon=True).start()  # may block until it closes
        back = _wait(server, parse_qs(urlsplit(place).query)["state"][0])
    if "code" not in back:
        reason = " ".join(back.get(name, "")[:200] for name in ("error", "error_description")).strip()
        raise Failure(f"The identity provider did not log you in: {reason or 'it gave no reason'}")
    response = {"State": back["state"], "Code": back["code"], "Iss": back.get("iss", "")}
    with call.trying("Error: cannot log in"):
        return call.send(api.put_acl_oidc_complete_auth({**begun, **response}))


class _CallbackServer(ThreadingTCPServer):
    """Receives the OIDC redirect into `came`. Threaded, because browsers open connections that stay idle."""

    timeout = 0.2
    allow_reuse_address = True
    daemon_threads = True
    came: Mapping[str, str] = {}
    state = ""


class _CallbackHandler(BaseHTTPRequestHandler):
    """Handles one request. Any web page can make the browser send requests here, so `state` is checked."""

    timeout = 5.0
    server: _CallbackServer

    def do_GET(self) -> None:
        place = urlsplit(self.path)
        back = {name: values[0] for name, values in parse_qs(place.query).items()}
        is_ours = place.path == CALLBACK and back.get("state") == self.server.state
        text = "You can close this page, and go back to your terminal." if is_ours else "This is not your login."
        self.send_response(200 if is_ours else 400)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(text.encode())
        if is_ours:
            self.server.came = back

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing, because the URL contains the authorization code."""


def _listening(address: str) -> _CallbackServer:
    host, _, port = address.rpartition(":")
    try:
        return _CallbackServer((host.strip("[]"), int(port)), _CallbackHandler)
    except (OSError, ValueError, OverflowError) as error:
        raise Failure(
            f"Cannot listen for the OIDC callback on {address!r}: {error}. Change -oidc-callback-addr"
        ) from None


def _wait(server: _CallbackServer, state: str) -> Mapping[str, str]:
    server.state, end = state, time.monotonic() + BROWSER_SECONDS
    while not server.came:
        if time.monotonic() > end:
            raise Failure(f"The OIDC callback did not arrive within {BROWSER_SECONDS / 60:.0f} minutes")
        server.handle_request()
    return server.came
