"""An invitation: a context as a block of base64 with a checksum, which survives mail, chat and editors."""

from __future__ import annotations

import base64
import hashlib
import json
import re
from dataclasses import asdict, replace
from typing import Final

from orch.model.errors import BadRequest
from orch.sdk.client.contexts import INVITATION_BEGIN, Context, context_of

END: Final = "-----END ORCH INVITATION-----"
VERSION: Final = 1
CHECKSUM_BYTES: Final = 8
MAX_BYTES: Final = 4 << 20


def write_invitation(context: Context) -> str:
    """The text of the file. The CA's key is never part of an invitation."""
    payload = json.dumps({"version": VERSION, **asdict(replace(context, ca_key=""))}).encode()
    block = base64.encodebytes(_checksum(payload) + payload).decode()
    return (
        f"Invitation to the team {context.namespace} at {context.address}. Expires: {context.expiry}.\n"
        "Keep this file secret. Run `orch context add FILE`, then delete the file.\n"
        f"{INVITATION_BEGIN}\n{block}{END}\n"
    )


def read_invitation(data: bytes, source: str, *, now: float) -> Context:
    """The context in the file named `source`. Text around the block is ignored. Raises: BadRequest."""
    from orch.task.user_text import NotText, decode_text

    try:
        text = _compact(decode_text(data, source)) if len(data) <= MAX_BYTES else ""
    except NotText as error:
        raise BadRequest(str(error)) from None
    blocks = text.split(_compact(INVITATION_BEGIN))[1:]
    if not blocks:
        raise BadRequest(f"{source} is not an invitation: pass the whole output of `orch team invite`")
    if len(blocks) > 1:
        raise BadRequest(f"{source} has {len(blocks)} invitations: save each in a file of its own")
    try:
        document = _document(blocks[0])
        if isinstance(document, dict) and document.get("version") != VERSION:
            raise BadRequest(f"the invitation {source} is from a later release: install the cluster's release of orch")
        context = context_of(document)
    except (ValueError, RecursionError) as error:
        raise BadRequest(f"the invitation {source} is damaged: {error}. Ask for a new copy") from None
    if context.has_expired(now):
        raise BadRequest(f"the invitation {source} expired on {context.expiry}: ask for a new invitation")
    return replace(context, ca_key="")


def _compact(text: str) -> str:
    """The text without line breaks, spaces, invisible characters and the quoting marks of mail."""
    return re.sub(r"[^!-=?-~]", "", text)


def _document(block: str) -> object:
    encoded, end, _ = block.partition(_compact(END))
    if not end:
        raise ValueError("its end is missing")
    try:
        decoded = base64.b64decode(encoded, validate=True)
    except ValueError:
        decoded = b""
    payload = decoded[CHECKSUM_BYTES:]
    if decoded[:CHECKSUM_BYTES] != _checksum(payload):
        raise ValueError("characters are changed or missing")
    return json.loads(payload)


def _checksum(payload: bytes) -> bytes:
    return hashlib.sha256(payload).digest()[:CHECKSUM_BYTES]
