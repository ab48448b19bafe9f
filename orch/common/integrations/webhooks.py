"""Sends one notification, signed as the Standard Webhooks specification describes."""

from __future__ import annotations

import base64
import hmac
import json
import time
from datetime import UTC, datetime
from html import escape
from typing import Final, NamedTuple

import aiohttp

from orch.common.integrations.host_proxy import InvalidProxy
from orch.model.errors import SystemFailure
from orch.model.jobs.state import State
from orch.model.jobs.webhook import Notification, Webhook
from orch.model.values import SECOND

SEND_SECONDS = 15.0
VERBS: Final = {
    "failed": "failed",
    "complete": "is complete",
    "preempted": "was preempted",
    "degraded": "is degraded",
    "expiring": "has a result that expires",
}


class Shown(NamedTuple):
    """A job's state and its cause."""

    state: State
    cause: str = ""


class Refused(SystemFailure):
    """The receiver rejects this message, and would reject it again."""


def signature(secret: str, message_id: str, timestamp: int, body: bytes) -> str:
    """The value of the header `webhook-signature`."""
    key = base64.b64decode(secret.removeprefix("whsec_"))
    return "v1," + base64.b64encode(hmac.digest(key, f"{message_id}.{timestamp}.".encode() + body, "sha256")).decode()


def body_of(notice: Notification, form: str, link: str, region: str, shown: Shown | None = None) -> bytes:
    """The message in a webhook's format. An event about a collected job's result has no state to be `shown`."""
    if form == "slack":  # escaped, so that a job's text can neither mention a channel nor make a link
        why = shown.cause if shown and notice.event == "failed" else f"{notice.reason}: {notice.message}"
        job, text = escape(notice.job_id, quote=False), escape(why, quote=False)
        line = f"Job <{link}|{job}> in namespace {notice.namespace} {VERBS.get(notice.event, notice.event)}\n{text}"
        return json.dumps({"text": line}).encode()
    data = {
        "region": region,
        "namespace": notice.namespace,
        "job": notice.job_id,
        **(shown._asdict() if shown else {}),
        "reason": notice.reason,
        "message": notice.message,
        "url": link,
        **({"exit_code": notice.exit_code} if notice.event in ("failed", "complete") else {}),
    }
    moment = datetime.fromtimestamp(notice.time // SECOND, UTC).isoformat()
    return json.dumps({"type": f"job.{notice.event}", "timestamp": moment, "data": data}).encode()


async def send(session: aiohttp.ClientSession, hook: Webhook, message_id: str, body: bytes) -> None:
    """Raises: SystemFailure unless the status is 2xx. No error quotes the address or the response."""
    now = int(time.time())
    headers = {
        "Content-Type": "application/json",
        "webhook-id": message_id,
        "webhook-timestamp": str(now),
        "webhook-signature": signature(hook.secret, message_id, now, body),
    }
    timeout = aiohttp.ClientTimeout(total=SEND_SECONDS)
    try:
        async with session.post(hook.url, data=body, headers=headers, allow_redirects=False, timeout=timeout) as reply:
            status = reply.status
    except TimeoutError:
        raise SystemFailure(f"no response within {SEND_SECONDS:g} s") from None
    except aiohttp.ClientSSLError:
        raise SystemFailure("the TLS handshake or the check of the certificate failed") from None
    except InvalidProxy as error:
        raise SystemFailure(str(error)) from None
    except aiohttp.ClientProxyConnectionError:
        raise SystemFailure("cannot connect to the host's proxy") from None
    except aiohttp.ClientHttpProxyError as error:
        raise SystemFailure(f"the host's proxy responded with status {error.status}") from None
    except (aiohttp.ClientError, OSError, ValueError) as error:
        is_connect = isinstance(error, aiohttp.ClientConnectorError)
        raise SystemFailure("cannot connect" if is_connect else "the connection failed") from None
    if 300 <= status < 400:
        raise SystemFailure(f"status {status}: redirects are not followed, so set the final URL")
    if not 200 <= status < 300:
        raise (Refused if status in (400, 413, 422) else SystemFailure)(f"status {status}")
