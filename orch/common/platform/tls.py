"""The TLS context of outbound connections."""

from __future__ import annotations

import ssl
from contextlib import suppress
from pathlib import Path


def client_context(*, ca_file: str = "", ca_path: str = "", ca_text: str = "", verifies: bool = True) -> ssl.SSLContext:
    """A context that trusts the given CAs, or else the host's. Raises: OSError for invalid certificates."""
    context = ssl.create_default_context(cafile=ca_file or None, capath=ca_path or None, cadata=ca_text or None)
    for file in filter(Path.is_file, Path(ca_path).rglob("*")) if ca_path else ():  # OpenSSL finds only hashed names
        with suppress(OSError):  # the directory may also hold keys and other files
            context.load_verify_locations(file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the default rejects CAs that other clients accept
    if not verifies:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context
