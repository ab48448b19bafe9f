"""A member's own webhook, which is told of the end of that member's runs.

The leader sends the requests from inside the cluster's network, so an operator limits a member's addresses.
"""

from __future__ import annotations

from urllib.parse import unquote

from msgspec.structs import asdict

from orch.core.operations.jobs import owner_of
from orch.core.operations.webhooks import DeleteWebhook, UpsertWebhook
from orch.model.errors import BadRequest
from orch.model.jobs.webhook import member_webhook
from orch.model.options.server import MEMBER_WEBHOOK_URLS
from orch.model.responses.write_responses import WebhookResponse, WriteResponse
from orch.server.api.http.permissions import OWN_WEBHOOK
from orch.server.api.http.query import Query
from orch.server.api.http.routes import ask, call
from orch.server.api.routes.webhooks import WebhookRequest, new_secret
from orch.server.server import Server


@call("/v1/own-webhook", needs=OWN_WEBHOOK, takes=WebhookRequest)
async def apply_own_webhook(server: Server, query: Query) -> WebhookResponse:
    """Create or change the calling member's webhook. The response has `Secret` if the server generated the secret."""
    name, wanted = _own_name(server, query), query.read(WebhookRequest)
    prefixes = [prefix.removesuffix("/") + "/" for prefix in MEMBER_WEBHOOK_URLS.of(server.settings)]
    if wanted.url and (not wanted.url.startswith(tuple(prefixes)) or ".." in unquote(wanted.url)):
        raise BadRequest(
            f"a member's webhook needs a URL below one of these: {', '.join(prefixes) or 'none'}. An operator adds "
            f"others with the server option {MEMBER_WEBHOOK_URLS.name}"
        )
    return await ask(server, UpsertWebhook(query.namespace, name, new_secret(), is_of_member=True, **asdict(wanted)))


@call("/v1/own-webhook", methods=("DELETE",), needs=OWN_WEBHOOK)
async def delete_own_webhook(server: Server, query: Query) -> WriteResponse:
    """Delete the calling member's webhook."""
    return await ask(server, DeleteWebhook(query.namespace, _own_name(server, query)))


def _own_name(server: Server, query: Query) -> str:
    """Raises: BadRequest."""
    if owner := owner_of(server.state(), query.namespace, query.principal.accessor):
        return member_webhook(owner)
    raise BadRequest(
        f"this token is not that of a member of team {query.namespace}: create a webhook with a name, and pass "
        "-notify NAME to a run"
    )
