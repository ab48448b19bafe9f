"""Webhooks. No response has a webhook's address, and only the response that creates a secret has the secret."""

from __future__ import annotations

import base64
import secrets
from collections import Counter
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec
from msgspec.structs import asdict

from orch.core.operations.webhooks import DeleteWebhook, UpsertWebhook
from orch.model.jobs.webhook import NOTIFICATIONS, WEBHOOKS
from orch.model.record import Record
from orch.model.responses.write_responses import WebhookResponse, WriteResponse
from orch.server.api.http.permissions import LIST_WEBHOOKS, OPERATOR_WRITE
from orch.server.api.http.query import Query
from orch.server.api.http.routes import ask, call
from orch.server.server import Server

SECRET_BYTES: Final = 32


class WebhookRequest(Record):
    """A webhook's settings. An empty field keeps its value; a new webhook then gets `json` and a random secret."""

    url: str = msgspec.field(default="", name="URL")
    format: str = ""
    secret: str = ""


class WebhookStatus(Record):
    """A webhook, with the counts of its notifications."""

    name: str
    namespace: str
    host: str
    format: str
    pending: int
    delivered: int
    dropped: int
    last_error: str


@call("/v1/webhooks", methods=("GET",), needs=LIST_WEBHOOKS, gives=list[WebhookStatus])
async def list_webhooks(server: Server, query: Query) -> Any:
    """The webhooks that the jobs of a namespace may name."""
    await server.replica.read_barrier()
    state, acl = server.state(), query.principal.acl
    pending = Counter((one.namespace, one.webhook) for one in state.rows(NOTIFICATIONS).values())
    found = [
        WebhookStatus(
            name=hook.name,
            namespace=hook.namespace,
            host=urlsplit(hook.url).hostname or "",
            format=hook.format,
            pending=pending[key],
            delivered=hook.delivered,
            dropped=hook.dropped,
            last_error=hook.last_error,
        )
        for key, hook in sorted(state.rows(WEBHOOKS).items())
        if query.namespaces in (None, hook.namespace)
        and (acl.allows(hook.namespace, "list-jobs") or acl.allows_level("operator", "read"))
    ]
    return msgspec.to_builtins(found)


@call("/v1/webhook/{name}", needs=OPERATOR_WRITE, takes=WebhookRequest)
async def apply_webhook(server: Server, query: Query) -> WebhookResponse:
    """Create or change a webhook. The response has `Secret` if the server generated the secret."""
    wanted = query.read(WebhookRequest)
    return await ask(server, UpsertWebhook(query.namespace, query.path["name"], new_secret(), **asdict(wanted)))


def new_secret() -> str:
    return "whsec_" + base64.b64encode(secrets.token_bytes(SECRET_BYTES)).decode()


@call("/v1/webhook/{name}", methods=("DELETE",), needs=OPERATOR_WRITE)
async def delete_webhook(server: Server, query: Query) -> WriteResponse:
    """Delete a webhook, with the notifications that wait for it."""
    return await ask(server, DeleteWebhook(query.namespace, query.path["name"]))
