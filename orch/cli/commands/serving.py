"""`orch serve` and `orch endpoint ...`."""

from __future__ import annotations

from contextlib import nullcontext, suppress
from secrets import token_hex
from typing import TYPE_CHECKING, Final, cast

from orch.cli.command import JSON, TEMPLATE, Call, command, switch
from orch.cli.display.render import moment, pairs, table
from orch.cli.display.terminal import one_line
from orch.cli.failure import Failure
from orch.cli.flags import from_first
from orch.cli.late_flags import reject_late_flags
from orch.cli.runs.run_flags import RDMA, flags_of, settings_of
from orch.model import responses
from orch.model.errors import OrchError
from orch.model.spec.python.serve_settings import ServeSettings
from orch.sdk.client import api
from orch.task.pasting import shell_word

if TYPE_CHECKING:
    from orch.cli.endpoint_proxy import Upstream
    from orch.sdk.endpoint.endpoints import EndpointHandle

INTERRUPTED: Final = 130
_SETTINGS: Final = flags_of(ServeSettings, "endpoint")


@command(
    "-name <name> [options] <program> [<args>]",
    *(flag for flag, _ in _SETTINGS.values()),
    RDMA,
    switch("detach", "Print the URL without waiting until the release is ready."),
    takes=(1, 10_000),
    forwards=from_first,
)
def serve(call: Call) -> int:
    """Serve a program that listens for HTTP, and print its lasting URL.

    The current directory is uploaded, as for `run`. Repeating the command rolls out a new release. If the release does
    not become ready, the job returns to the previous release, and the command fails with the end of the log.

    All words after the program are the program's, as for `run`.

    Example:
      $ orch serve -name chat -gpus 1 -pip vllm -port 8000 -check /health -input model:weights -- vllm serve weights
    """
    from orch.sdk.endpoint.serving import follow_release, submit_release
    from orch.sdk.launch.project.defaults import with_defaults

    reject_late_flags(call, serve.flags)
    program, *args = call.args
    settings = with_defaults(cast(ServeSettings, settings_of(call, _SETTINGS)), "endpoint", program)
    if not settings.get("name"):
        raise call.usage_error("Name the endpoint with -name, before the program")
    try:
        endpoint = submit_release(settings, program, args)
    except TypeError as error:
        raise Failure(f"Error: {error}") from None
    name = endpoint.job.id
    try:
        if not call.on("detach"):
            follow_release(endpoint, call.warn)
    except KeyboardInterrupt:
        call.warn(f"The rollout continues: see `{call.command_for('job status', name)}`")
        return INTERRUPTED
    call.say(endpoint.url)
    found = cast(responses.EndpointStatus, endpoint.status())
    for problem in () if call.on("detach") else found["Problems"] or ():
        call.warn(f"Warning: {problem}")
    if found["NeedsToken"]:
        new_token = f"$({call.command_for('endpoint token', name)})"
        call.warn(f"Callers need a token. This call creates one:\n  {_curl(call, found, new_token)}")
    return 0


def _curl(call: Call, found: responses.EndpointStatus, token: str = "$TOKEN") -> str:
    url = next(iter(found["URLs"] or ()), "URL")
    tls = call.settings.tls
    words = ["curl"]
    if tls and tls.ca and found["HasClusterCertificate"]:
        words += ["--cacert", shell_word(tls.ca)]
    if found["NeedsToken"]:
        words += ["-H", f'"Authorization: Bearer {token}"']
    elif tls and tls.cert:
        words += ["--cert", shell_word(tls.cert), "--key", shell_word(tls.key or tls.cert)]
    return " ".join((*words, shell_word(url + (found["Check"] or "/"))))


def _handle(call: Call) -> EndpointHandle:
    from orch.sdk.endpoint.endpoints import EndpointHandle
    from orch.sdk.jobs.handle import JobHandle

    return EndpointHandle(JobHandle(call.client, call.args[0]))


def _replicas(found: responses.EndpointStatus) -> str:
    return f"{found['Healthy']} of {found['Count']} ({found['MinReplicas']}..{found['MaxReplicas']})"


def _served(release: responses.ServedRelease) -> str:
    inputs = "".join(f", {one}" for one in release["Inputs"] or ())
    return f"job version {release['JobVersion']}{inputs} ({release['Replicas']} replica(s))"


@command("[options]", JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the endpoints of a namespace, with their URLs."""
    with call.trying("Error: cannot list the endpoints"):
        found = call.send(api.get_endpoints())
    if not call.prints_data(found):
        rows = [(one["Name"], one["JobState"], _replicas(one), next(iter(one["URLs"] or ()), "")) for one in found]
        call.say(table([("Name", "State", "Replicas", "URL"), *rows]) if rows else "No endpoints")


@command("[options] <endpoint>", JSON, TEMPLATE, takes=(1, 1))
def status(call: Call) -> None:
    """Show an endpoint's URLs, replicas, requests and tokens."""
    with call.trying("Error: cannot read the endpoint"):
        found = call.send(api.get_endpoint(call.args[0]))
        tokens = call.send(api.get_endpoint_tokens(call.args[0]))
    if call.prints_data({**found, "Tokens": tokens}):
        return
    points = found["Points"] or ()
    cause = one_line(found["Cause"])
    rows = [
        ("Name", found["Name"]),
        ("State", found["JobState"]),
        *([("Cause", cause)] if cause else []),
        *(("URL", url) for url in found["URLs"] or ()),
        ("Replicas", _replicas(found)),
        *(("Serving", _served(one)) for one in found.get("Serving") or ()),
        ("Requests", f"{found['Open']} open, {found['Waiting']} waiting"),
        *(("Waiting Because", reason) for reason in filter(None, [found.get("WaitReason")])),
        (
            "Last Hour",
            f"{sum(one['Requests'] for one in points)} request(s), {sum(one['Errors'] for one in points)} error(s)",
        ),
        *(("Problem", problem) for problem in found["Problems"] or ()),
    ]
    call.say(f"{pairs(rows)}\n\n{_curl(call, found)}")
    if tokens:
        call.title("Tokens")
        call.say(
            table(
                [
                    ("Name", "Owner", "Created"),
                    *((one["Name"], one["Owner"], moment(one["CreateTime"])) for one in tokens),
                ]
            )
        )


@command("[options] <endpoint> [<token name>]", takes=(1, 2))
def token(call: Call) -> None:
    """Print a new bearer token that can only call this endpoint. The token is shown only now."""
    name = call.args[1] if len(call.args) > 1 else token_hex(4)
    with call.trying("Error: cannot create the token"):
        call.say(_handle(call).create_token(name))
    call.warn(f"`{call.command_for('endpoint revoke', call.args[0], name)}` revokes the token")


@command("[options] <endpoint> <token name>", takes=(2, 2))
def revoke(call: Call) -> None:
    """Delete a token of an endpoint, and end the token's open requests."""
    with call.trying("Error: cannot revoke the token"):
        _handle(call).revoke_token(call.args[1])
    call.say(f'Revoked token "{call.args[1]}"')


@command("[options] <endpoint> <range>", takes=(2, 2))
def scale(call: Call) -> None:
    """Change the number of replicas, or their range. The running replicas stay, and nothing is uploaded.

    Example:
      $ orch endpoint scale chat 1..4
    """
    try:
        with call.trying("Error: cannot scale the endpoint"):
            _handle(call).scale(call.args[1])
    except TypeError as error:
        raise call.usage_error(str(error)) from None
    call.say(f'Endpoint "{call.args[0]}" now has {call.args[1]} replica(s)')


@command("[options] <endpoint>", switch("show-url", "Print the URL instead of opening a browser."), takes=(1, 1))
def open_page(call: Call) -> None:
    """Show an endpoint's program in a browser, at the root of a loopback address, until Ctrl-C.

    With ACLs, the command creates a token of the endpoint, and revokes that token at its end.
    """
    import signal

    endpoint, token_name = _handle(call), f"open-{token_hex(4)}"
    with call.trying("Error: cannot open the endpoint"):
        url, found = endpoint.url, endpoint.status()
        secret = endpoint.create_token(token_name) if found["NeedsToken"] else ""
    for name in ("SIGTERM", "SIGHUP"):  # a closed terminal must not leave the token behind
        if hasattr(signal, name):
            signal.signal(getattr(signal, name), lambda *_: signal.raise_signal(signal.SIGINT))
    signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with suppress(KeyboardInterrupt):
            _show(call, _upstream(call, url, secret, has_cluster_certificate=found["HasClusterCertificate"]))
    finally:
        try:
            if secret:
                endpoint.revoke_token(token_name)
        except OrchError as error:
            call.warn(f'Warning: cannot revoke the token "{token_name}": {error}')


def _upstream(call: Call, url: str, secret: str, *, has_cluster_certificate: bool) -> Upstream:
    from yarl import URL

    from orch.cli.endpoint_proxy import Upstream

    if not url.startswith("https:"):
        return Upstream(URL(url), secret)
    context = call.client.tls.context()
    if has_cluster_certificate:
        return Upstream(URL(url), secret, context, call.client.tls.server_name)
    context.load_default_certs()
    return Upstream(URL(url), secret, context)


def _show(call: Call, upstream: Upstream) -> None:
    import asyncio

    from orch.cli import endpoint_proxy
    from orch.cli.commands.ui import opened

    async def run() -> None:
        async with endpoint_proxy.serve(upstream) as proxy:
            call.say(proxy.link)
            call.warn(f"Forwarding to {upstream.url} until Ctrl-C. Keep the URL secret: it calls the endpoint.")
            with nullcontext() if call.on("show-url") else opened(call, proxy.link):
                await asyncio.Event().wait()

    asyncio.run(run())
