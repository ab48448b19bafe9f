"""Chooses the TLS variables with which this host starts or joins a Ray that the operator runs.

Ray cannot mix TLS with plain text, and retries a mismatch for minutes. So the head is asked which of the two it speaks.
That response proves nothing, so a host that has certificates for the token never turns to plain text unasked.
"""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from orch.common.owner import ray_token
from orch.common.platform import derived_certificates as derived
from orch.common.platform.tls import client_context
from orch.model.errors import UserError
from orch.task.pasting import shell_word

HTTP2_PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"
PROBE_SECONDS = 5.0
_SETTINGS_FRAME: Final = b"\4"
_WRONG_NAME: Final = (62, 64)
"""OpenSSL's codes for a certificate that lacks the host name or the IP address."""

Address = tuple[str, int]


def start_variables(names: Sequence[str], *, head: Address | None, last_head: Address | None) -> dict[str, str]:
    """The variables for `ray start`; none for plain text or the operator's own choice.

    `head` is to be joined, and `last_head` is the head that this host joined last. Raises: UserError.
    """
    token = _token()
    if not token:
        raise UserError(
            "this host has no Ray token, from which its certificates are derived: run `ray get-auth-token --generate` "
            "on one host and copy ~/.ray/auth_token to the others, or set RAY_AUTH_TOKEN_PATH"
        )
    if derived.is_operators_choice(os.environ):
        return {variable: os.environ[variable] for variable in derived.VARIABLES if variable in os.environ}
    if head is not None:
        is_plain = speaks_plain_text(head)
        if is_plain is None:
            raise UserError(f"no Ray head responds at {head[0]}:{head[1]}: start the head first, or omit -address")
        if is_plain:
            return {derived.SWITCH: "0"}
        _check_certificate(head, client_context(ca_text=derived.ca_certificate(token)))
    elif last_head is not None and not derived.has_certificates(token, _home()) and speaks_plain_text(last_head):
        return {}
    own = (socket.gethostname(), socket.gethostname().partition(".")[0], socket.getfqdn())
    return _issue(token, (*(name for name in own if name and name.isascii()), *names))


def join_variables(head: Address) -> dict[str, str]:
    """What a driver has to add to its environment. Raises: UserError if it cannot join that head."""
    is_plain, token = speaks_plain_text(head), _token()
    is_chosen = derived.SWITCH in os.environ
    is_on = derived.is_on(os.environ) if is_chosen else derived.has_certificates(token, _home())
    if is_plain and is_on:
        raise UserError(
            f"Ray at {head[0]}:{head[1]} runs without TLS, but this host is set up for TLS. If that is right, set "
            'RAY_USE_TLS=0; to turn TLS on, stop Ray on all hosts, and start it after `eval "$(orch ray-env)"`'
        )
    if is_plain is False and not is_on and (is_chosen or not token):
        advice = "unset RAY_USE_TLS" if is_chosen else "copy the head's token to ~/.ray/auth_token: no token was found"
        raise UserError(f"Ray at {head[0]}:{head[1]} uses TLS: {advice}")
    if not is_on and is_plain is not False:
        return {}
    if derived.CA_FILE in os.environ:
        with suppress(OSError):  # Ray reports a file that it cannot use
            _check_certificate(head, client_context(ca_file=os.environ[derived.CA_FILE]))
        return {derived.SWITCH: "1"}
    is_proven = _check_certificate(head, client_context(ca_text=derived.ca_certificate(token)))
    return _issue(token, head[:1]) if is_proven or is_on else {}  # on its host, the head may have a loopback alias


def speaks_plain_text(head: Address) -> bool | None:
    """Whether a gRPC server has no TLS; None if it does not respond."""
    try:
        with socket.create_connection(head, PROBE_SECONDS) as connection, connection.makefile("rb") as incoming:
            connection.sendall(HTTP2_PREFACE)
            return incoming.read(4)[3:] == _SETTINGS_FRAME
    except ConnectionResetError:  # a server with TLS rejects the preface
        return False
    except OSError:
        return None


def _check_certificate(head: Address, context: ssl.SSLContext) -> bool:
    """Whether the head has shown a valid certificate. Raises: UserError if it has shown another."""
    context.set_alpn_protocols(["h2"])
    try:
        with socket.create_connection(head, PROBE_SECONDS) as connection:
            context.wrap_socket(connection, server_hostname=head[0]).close()
    except ssl.SSLCertVerificationError as error:
        where = f"Ray at {head[0]}:{head[1]}"
        if error.verify_code in _WRONG_NAME:
            raise UserError(
                f"the certificate of {where} does not name {head[0]}: use the head's IP address, or restart the head "
                f'after `eval "$(orch ray-env -name {shell_word(head[0])})"`'
            ) from None
        raise UserError(
            f"{where} has another token or other certificates ({error.verify_message}): copy the head's token to "
            '~/.ray/auth_token and run `eval "$(orch ray-env)"`, or set the RAY_TLS_ variables that the head has'
        ) from None
    except OSError:
        return False
    return True


def _home() -> Path:
    return Path.home() / ".ray"


def _token() -> bytes:
    try:
        return os.fsencode(ray_token(os.environ))
    except OSError as error:
        raise UserError(f"cannot read Ray's token: {error}") from None


def _issue(token: bytes, names: Sequence[str]) -> dict[str, str]:
    try:
        return derived.tls_variables(token, _home(), names)
    except OSError as error:
        raise UserError(f"cannot write Ray's certificates to {_home()}: {error.strerror}. Check HOME") from None
