"""Endpoints: service jobs that the ingress serves at `/NAMESPACE/JOB/`, and whose count follows their requests."""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Mapping
from typing import Final

from orch.model.command_base import Command
from orch.model.record import Record

TOKENS: Final = "endpoint_tokens"
RELAY_PORT: Final = "orch_relay"
"""The label of the host port at which a replica's relay takes the connections of ingresses."""
PROGRAM_PORT: Final = "endpoint"
"""The label of the program's port in the host's network."""
DEFAULT_PORT: Final = 8000
"""The program's port in a network of its own."""
HEALTH_PATH: Final = "/healthz"
"""Where an ingress answers a load balancer's check. An endpoint's prefix has two parts, so none has this path."""
AT_ROOT_HEADER: Final = "X-Orch-At-Root"
"""Tells the ingress that a proxy shows the program at `/`, so that the program's links need no prefix."""


class EndpointToken(Record):
    """A bearer token that can only call one endpoint. The servers never see the secret, but only its digest."""

    namespace: str
    job_id: str
    name: str
    digest: str
    owner: str = ""
    create_time: int = 0


class EndpointTokenCreate(Command):
    """Store a token of an existing job."""

    token: EndpointToken


class EndpointTokenDelete(Command):
    """Revoke a token."""

    namespace: str
    job_id: str
    name: str


ENDPOINT_CODES: Final[Mapping[int, type[Command]]] = {245: EndpointTokenCreate, 246: EndpointTokenDelete}


def endpoint_path(namespace: str, job_id: str) -> str:
    """The endpoint's prefix in a URL, which is also its key in routes and reports."""
    return f"/{namespace}/{job_id}"


def token_digest(secret: str) -> str:
    """A secret is random, so a fast hash suffices."""
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()


def relay_key(node_secret: str, alloc_id: str) -> bytes:
    """The key of one replica's relay, which only the servers and the replica's node can compute."""
    return hmac.digest(node_secret.encode(), f"relay {alloc_id}".encode(), "sha256")
