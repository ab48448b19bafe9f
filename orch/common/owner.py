"""The owner's secret: a management token that is derived from Ray's token, and that is in no server's state.

Whoever holds Ray's token controls all hosts anyway. The derivation is one-way, so the secret gives no access to Ray.
"""

from __future__ import annotations

import hmac
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

AGENT_TOKEN_FILE: Final = "/etc/orch/ray-token"
"""Where `orch agent` reads Ray's token by default."""
SECRET_FILE_VARIABLE: Final = "ORCH_OWNER_SECRET_FILE"
"""Set by `orch dev`, whose Ray has a new token at each start. The file has the secret, and stays with the data."""
PROOF_PATH: Final = "/.well-known/orch-owner"
"""A server responds here with `proof_of` its secret, for the parameter `nonce`."""


def ray_token_file(environment: Mapping[str, str]) -> Path:
    """The file that Ray reads unless RAY_AUTH_TOKEN is set."""
    return Path(environment.get("RAY_AUTH_TOKEN_PATH") or os.path.expanduser("~/.ray/auth_token"))  # noqa: PTH111


def ray_token(environment: Mapping[str, str]) -> str:
    """The token from the places where Ray looks, in Ray's order; empty if there is none. Raises: OSError."""
    if token := environment.get("RAY_AUTH_TOKEN", "").strip():
        return token
    try:
        return read_token(ray_token_file(environment))
    except FileNotFoundError:
        return ""


def read_token(path: Path) -> str:
    """Raises: OSError."""
    return os.fsdecode(path.read_bytes()).strip()


def owner_secret(token: str) -> str:
    """The secret for this token of Ray; empty without a token. Nomad's clients expect the shape of a UUID."""
    if not token:
        return ""
    digits = hmac.digest(os.fsencode(token), b"orch owner secret", "sha256").hex()
    return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:32]))


def server_secret(environment: Mapping[str, str]) -> str:
    """The secret that a server with this environment accepts. Raises: OSError."""
    if path := environment.get(SECRET_FILE_VARIABLE):
        return read_token(Path(path))
    return owner_secret(ray_token(environment))


def proof_of(secret: str, nonce: str) -> str:
    """Shows knowledge of the secret, without revealing the secret."""
    return hmac.digest(secret.encode(), b"orch owner proof " + nonce.encode(errors="replace"), "sha256").hex()
