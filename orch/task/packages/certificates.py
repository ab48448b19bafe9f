"""Which certificate authorities uv trusts in a task."""

from __future__ import annotations

import sys
from pathlib import Path

PATTERNS = ("ssl/certs/*", "ssl/*.pem", "pki/tls/certs/*", "pki/ca-trust/extracted/pem/*")
"""Below `/etc`: where Linux distributions keep their CAs."""


def uv_variables() -> dict[str, str]:
    """The system's CAs may include that of a private index. In an image without any, uv uses its built-in CAs."""
    has_some = sys.platform != "linux" or any(any(Path("/etc").glob(pattern)) for pattern in PATTERNS)
    return {"UV_SYSTEM_CERTS": "1"} if has_some else {}
