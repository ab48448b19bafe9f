"""Finds the owner's secret for a client that has no token.

The secret goes only over a connection that stays on this host, to a listener of a trusted account that has proved
that it knows the secret. So neither another cluster gets it, nor an account that takes the port while orch is down.
"""

from __future__ import annotations

import hmac
import http.client
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from orch.common import owner
from orch.common.platform import LINUX
from orch.common.platform.tcp_listeners import covering, listeners_on
from orch.sdk.client.base import TOO_MANY_REQUESTS, error_of
from orch.sdk.client.contexts import Contexts

PROOF_BYTES: Final = 4096
_BUSY: Final = (TOO_MANY_REQUESTS, 503)


class Candidate(NamedTuple):
    """A secret that this user can derive. `holder` is the account that owns its file, and so knows it already."""

    secret: str
    holder: int = 0


def dev_file(environment: Mapping[str, str], port: int) -> Path:
    """The file with the secret of the `orch dev` on this port. Isolated tasks cannot see its directory."""
    return Contexts(environment).directory / f"dev-{port}.token"


def candidates(environment: Mapping[str, str], port: int) -> list[Candidate]:
    """The secrets of `orch dev`, of this user's Ray and of `orch agent`. Files of other accounts are unreadable."""
    found = [Candidate(owner.owner_secret(environment.get("RAY_AUTH_TOKEN", "").strip()))]
    with suppress(OSError):
        found.append(Candidate(owner.read_token(dev_file(environment, port))))
    for path in (owner.ray_token_file(environment), Path(owner.AGENT_TOKEN_FILE)):
        with suppress(OSError):
            found.append(Candidate(owner.owner_secret(owner.read_token(path)), path.stat().st_uid))
    return [one for one in found if one.secret]


def proven_secret(connection: http.client.HTTPConnection, prefix: str) -> str:
    """The secret that may be sent on this new connection, until it closes; empty if there is none.

    Raises: OSError, HTTPException, and Unavailable if the server is too busy for the proof.
    """
    if not (found := candidates(os.environ, connection.port)):
        return ""
    connection.connect()
    address, own_address = connection.sock.getpeername()[0], connection.sock.getsockname()[0]
    if address != own_address and not address.startswith("127."):
        return ""
    nonce = os.urandom(16).hex()
    connection.request("GET", f"{prefix}{owner.PROOF_PATH}?nonce={nonce}")
    with connection.getresponse() as response:
        proof = response.read(PROOF_BYTES)
        is_reusable = response.isclosed() and not response.will_close
    if not is_reusable:
        connection.close()
    if response.status in _BUSY:
        raise error_of(response.status, proof, response.headers)
    for one in found if is_reusable else ():
        if hmac.compare_digest(proof, owner.proof_of(one.secret, nonce).encode()):
            return one.secret if _is_trusted(address, connection.port, one.holder) else ""
    return ""


def _is_trusted(address: str, port: int, holder: int) -> bool:
    """Another account's listener could pass on the proof of a real server. Only Linux names a listener's account."""
    if sys.platform != "linux" or not LINUX:
        return ":" not in address  # `localhost` may resolve to ::1 first, where orch leaves the port free
    accounts = set(listening_accounts(address, port))
    return bool(accounts) and accounts <= {0, os.geteuid(), holder}


def listening_accounts(address: str, port: int) -> Iterator[int]:
    """The user IDs of the sockets that accept TCP connections to this address. Linux only. Raises: OSError."""
    bound = covering(address.partition("%")[0].removeprefix("::ffff:"))
    return (listener.uid for listener in listeners_on(port) if listener.address in bound)
