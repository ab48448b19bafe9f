"""Creating, changing and deleting webhooks."""

from __future__ import annotations

import base64
from typing import Final
from urllib.parse import urlsplit

from orch.core.operations.base import Decision, Operation, operation, write
from orch.core.operations.context import Context
from orch.core.state.snapshot import Snapshot
from orch.model.command import WebhookDelete, WebhookUpsert
from orch.model.errors import BadRequest
from orch.model.jobs.job import Job
from orch.model.jobs.webhook import FORMATS, NAME, WEBHOOKS, Webhook, subscriptions
from orch.model.levels import FINALIZE, MEMBER_WEBHOOKS_LEVEL
from orch.model.responses.write_responses import WebhookResponse, WriteResponse

MAX_URL: Final = 2048
MAX_WEBHOOKS: Final = 100
"""In one namespace."""


@operation("webhook.upsert", lock="webhook")
class UpsertWebhook(Operation[WebhookResponse]):
    """Create or change a webhook. An empty field keeps its value; a new webhook without `secret` gets `new_secret`."""

    namespace: str
    name: str
    new_secret: str
    url: str = ""
    format: str = ""
    secret: str = ""
    is_of_member: bool = False

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WebhookResponse]:
        namespace, name = self.namespace, self.name
        if self.is_of_member and snapshot.level < MEMBER_WEBHOOKS_LEVEL:
            raise BadRequest(f"a member's webhook needs feature level {MEMBER_WEBHOOKS_LEVEL}: see `{FINALIZE}`")
        if not self.is_of_member and not NAME.fullmatch(name):
            raise BadRequest("a webhook's name has up to 64 letters, digits, dashes and underscores")
        if snapshot.namespace(namespace) is None:
            raise BadRequest(f'namespace "{namespace}" not found: see `orch namespace list`')
        known = snapshot.rows(WEBHOOKS).get((namespace, name))
        if known is None and not self.is_of_member and len(_names(snapshot, namespace)) >= MAX_WEBHOOKS:
            raise BadRequest(f'namespace "{namespace}" has {MAX_WEBHOOKS} webhooks, which is the limit')
        base = known or Webhook(namespace=namespace, name=name, secret=self.new_secret)
        hook = Webhook(
            namespace=namespace,
            name=name,
            url=self.url or base.url,
            format=self.format or base.format,
            secret=self.secret or base.secret,
        )
        _check(hook)
        commands = (WebhookUpsert(webhook=hook),)
        if known is None and not self.secret:
            return Decision(commands, lambda index: {"Index": index, "Secret": hook.secret})
        return Decision(commands, lambda index: {"Index": index})


def _check(hook: Webhook) -> None:
    """No message quotes the address or the secret."""
    try:
        parts = urlsplit(hook.url)
        is_valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0 and "@" not in parts.netloc
    except ValueError:
        is_valid = False
    if not is_valid or len(hook.url) > MAX_URL or not all("!" <= one <= "~" for one in hook.url):
        raise BadRequest(
            f"a webhook needs a URL that starts with https:// or http://, with up to {MAX_URL} ASCII characters and "
            "no user name"
        )
    if hook.format not in FORMATS:
        raise BadRequest(f"a webhook's format is {' or '.join(FORMATS)}, not {hook.format!r:.40}")
    try:
        size = len(base64.b64decode(hook.secret.removeprefix("whsec_"), validate=True))
    except ValueError:
        size = 0
    if not hook.secret.startswith("whsec_") or not 24 <= size <= 64:
        raise BadRequest("a webhook's secret is whsec_ and then 24 to 64 bytes in base64")


@operation("webhook.delete", lock="webhook")
class DeleteWebhook(Operation[WriteResponse]):
    """Delete a webhook."""

    namespace: str
    name: str

    def decide(self, snapshot: Snapshot, context: Context) -> Decision[WriteResponse]:
        namespace, name = self.namespace, self.name
        if (namespace, name) not in snapshot.rows(WEBHOOKS):
            raise BadRequest(f'namespace "{namespace}" has no webhook "{name}": see `orch webhook list`')
        return write(WebhookDelete(namespace=namespace, name=name))


def check_webhooks(snapshot: Snapshot, job: Job) -> None:
    """Raises: BadRequest if the job names a webhook that its namespace does not have."""
    for name, _ in subscriptions(job):
        if (job.namespace, name) not in snapshot.rows(WEBHOOKS):
            raise BadRequest(
                f'notify: namespace "{job.namespace}" has no webhook "{name}". `orch webhook list` shows its '
                "webhooks, and an operator adds one with `orch webhook apply`"
            )


def _names(snapshot: Snapshot, namespace: str) -> list[str]:
    """Without the members' own webhooks, of which each member has one."""
    return [name for space, name in snapshot.rows(WEBHOOKS) if space == namespace and NAME.fullmatch(name)]
