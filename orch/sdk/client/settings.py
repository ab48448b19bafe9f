"""Resolves the client settings of the CLI and the SDK: arguments, then variables, then the current context.

In a task that has its workload identity in `NOMAD_TOKEN`, as every run does, the Task API takes the context's place.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from orch.common.platform import WINDOWS
from orch.model.errors import Forbidden
from orch.sdk.client.base import DEFAULT_ADDRESS, TLS, Caller, tls_of
from orch.sdk.client.contexts import Contexts
from orch.sdk.client.environment import variable
from orch.sdk.client.sync_client import Client


@dataclass(frozen=True, kw_only=True)
class Settings:
    """What a client connects with. Empty fields are unset."""

    address: str = ""
    token: str = field(default="", repr=False)
    namespace: str = ""
    region: str = ""
    tls: TLS | None = None
    context: str = ""
    """The name of the context that filled in the unset fields."""
    bypassed_context: str = ""
    """The name of the current context, if the context is unused because another address was named."""

    def client(self) -> Client:
        return Client(self.address or DEFAULT_ADDRESS, self.token, self.namespace, self.region, tls=self.tls)


def resolve(given: Settings, environment: Mapping[str, str]) -> Settings:
    """Fill in what is not given. A context applies only to its own address, so its credentials go nowhere else.

    Raises: UserError if the current context is missing, damaged or expired.
    """
    tls = given.tls or tls_of(environment)
    named = Settings(
        address=given.address or variable(environment, "ADDR"),
        token=given.token or variable(environment, "TOKEN"),
        namespace=given.namespace or variable(environment, "NAMESPACE"),
        region=given.region or variable(environment, "REGION"),
        tls=tls,
    )
    task_api = environment.get("NOMAD_UNIX_ADDR", "")
    if task_api and not (named.address or environment.get("ORCH_CONTEXT") or WINDOWS):
        return replace(named, address=task_api)  # a task without isolation may see its host user's contexts
    contexts = Contexts(environment)
    name = contexts.current()
    if not name:
        return named
    context = contexts.load(name)
    if named.address and not is_same_address(named.address, context.address):
        return replace(named, bypassed_context=name)
    if not named.token and context.has_expired(time.time()):
        raise Forbidden(
            f'the context "{name}" expired on {context.expiry}: ask for a new invitation, and run `orch context add`'
        )
    if not (tls.ca or tls.ca_folder):
        tls = replace(tls, ca=contexts.path(name, "ca"))
    if not tls.cert:
        tls = replace(tls, cert=contexts.path(name, "cert"), key=tls.key or contexts.path(name, "key"))
    return Settings(
        address=context.address,
        token=named.token or context.token,
        namespace=named.namespace or context.namespace,
        region=named.region or context.region,
        tls=replace(tls, server_name=tls.server_name or context.server_name),
        context=name,
    )


def is_same_address(first: str, second: str) -> bool:
    """Whether two addresses have the same scheme, host, port and path. Raises: BadRequest."""
    callers = map(Caller, (first, second))
    return len({(caller.url.scheme, caller.url.hostname, caller.port, caller.url.path) for caller in callers}) == 1
