"""`operator api` and `operator metrics`."""

from __future__ import annotations

import codecs
import json
import os
import stat
import sys
from http.client import HTTPConnection, HTTPException

from orch.cli.advice import is_owner
from orch.cli.command import JSON, TEMPLATE, Call, command, option, switch
from orch.cli.display.render import as_json
from orch.cli.failure import Failure
from orch.sdk.client.api import get_metrics


@command(
    "[options] <path>",
    option("X", "HTTP method. Default: GET, or POST if input is piped.", value="method"),
    option("H", "Request header to add. Repeatable.", (), "name: value"),
    option("filter", "Filter expression to add to the query string.", value="expression"),
    switch("dryrun", "Print an equivalent curl command instead of sending the request."),
    switch("verbose", "Print the request and response headers to standard error."),
    takes=(1, 1),
)
def api(call: Call) -> None:
    """Send a request to the HTTP API.

    Uses the address, token and TLS settings of the other commands. Piped input becomes the request body.
    """
    body = None if _is_device() else sys.stdin.buffer.read()
    method = call.text("X") or ("GET" if body is None else "POST")
    where = call.args[0].removeprefix(call.client.address)
    target = call.client.target(where, {"filter": call.text("filter")} if call.text("filter") else {})
    if call.on("dryrun"):
        call.say(_as_curl(call, method, target, has_body=body is not None))
        return
    headers = {**call.client.headers(), **dict(_header(one) for one in call.texts("H"))}
    connection = call.client.connect(call.client.timeout)
    try:
        _ask(call, connection, method, target, body, headers)
    except (OSError, HTTPException) as error:
        raise Failure(f"Error: the request failed: {call.client.broken(error)}") from None
    finally:
        connection.close()


def _is_device() -> bool:
    """Whether stdin is a terminal, /dev/null or closed, so that nothing is piped in."""
    try:
        return stat.S_ISCHR(os.fstat(0).st_mode)
    except OSError:
        return True


def _ask(
    call: Call, connection: HTTPConnection, method: str, target: str, body: bytes | None, headers: dict[str, str]
) -> None:
    if call.on("verbose"):
        call.warn(f"> {method} {call.client.origin}{target}")
        call.warn("".join(f"> {name}: {value}\n" for name, value in headers.items()).rstrip("\n"))
    connection.request(method, target, body, headers)
    response = connection.getresponse()
    if call.on("verbose"):
        call.warn(f"< HTTP/1.1 {response.status} {response.reason}")
        call.warn("".join(f"< {name}: {value}\n" for name, value in response.getheaders()).rstrip("\n"))
    decoder = codecs.getincrementaldecoder("utf-8")("backslashreplace")
    while part := response.read1(65536):
        if call.is_terminal:
            call.stdout.write_exact(decoder.decode(part))
        else:
            call.stdout.write_raw(part)


def _header(text: str) -> tuple[str, str]:
    name, colon, value = text.partition(":")
    if not colon:
        raise Failure(f"Invalid -H {text!r}: expected 'Name: value'")
    return name, value.strip()


def _as_curl(call: Call, method: str, target: str, *, has_body: bool) -> str:
    """The request as a curl command. A token from the environment or a context is referenced, not printed."""
    parts = ["curl"]
    parts += ["--verbose"] if call.on("verbose") else []
    parts += [f"-X {method}"] if method != "GET" else []
    parts += ["--data-binary @-"] if has_body else []
    parts += [f'--unix-socket "{call.client.socket_path}"'] if call.client.socket_path else []
    tls = call.client.tls
    files = {"cacert": tls.ca, "capath": tls.ca_folder, "cert": tls.cert, "key": tls.key}
    parts += [f'--{name} "{path}"' for name, path in files.items() if path]
    parts += [f"-H '{one}'" for one in call.texts("H")]
    if call.text("token"):
        parts.append(f"-H 'X-Nomad-Token: {call.text('token')}'")
    elif call.client.token or is_owner(call):
        parts.append('-H "X-Nomad-Token: ${NOMAD_TOKEN}"')
    return " \\\n  ".join([*parts, call.client.origin + target])


@command(
    "[options]",
    option("format", "Output format: prometheus. Default: JSON.", value="name"),
    switch("pretty", "Indent the JSON. This is the default."),
    JSON,
    TEMPLATE,
)
def metrics(call: Call) -> None:
    """Print the agent's metrics."""
    with call.trying("Error: cannot get the metrics"):
        found: object = call.send(get_metrics(format=call.text("format") or None))
    if call.text("t") and call.prints_data(found):
        return
    if isinstance(found, str):
        call.say(found.rstrip("\n"))
    else:
        call.say(json.dumps(found) if call.has("pretty") and not call.on("pretty") else as_json(found))
