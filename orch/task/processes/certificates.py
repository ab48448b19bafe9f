"""The certificates with which the members of a gang verify each other.

The standard library cannot issue a certificate, so the servers derive one from a token that only the members know.
"""

from __future__ import annotations

import json
import os
import tempfile
from typing import TypedDict

from ..node_api import request_if_present


class CertificateFiles(TypedDict):
    """Paths in the task's secrets directory."""

    ca: str
    certificate: str
    key: str


def fetch_certificate(token: str, address: str) -> CertificateFiles | None:
    """None until the upgrade from servers that issue no certificates is finalized. Raises: Rejected."""
    body = json.dumps({"Token": token, "Address": address}).encode()
    response = request_if_present("PUT", "/v1/runs/certificate", body)
    if response is None:
        return None
    issued = json.loads(response)
    return {
        "ca": _written(issued["CA"]),
        "certificate": _written(issued["Certificate"]),
        "key": _written(issued["Key"]),
    }


def _written(text: str) -> str:
    descriptor, path = tempfile.mkstemp(".pem", "gang-", os.environ["NOMAD_SECRETS_DIR"])
    with open(descriptor, "w") as file:
        file.write(text)
    return path
