"""The files of orch and Ray on a host that isolated tasks must not see."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from orch.agent.config.loader import HOST_DIRECTORY, host_paths

_OPTIONS: Final = ("keyring_file", ".key_file", ".token_file", "audit.path", ".auth.config", ".tls.key")
"""How the names of the options end that name such a file."""
_VARIABLES: Final = ("RAY_AUTH_TOKEN_PATH", "RAY_TLS_SERVER_KEY")


def named_by(options: Mapping[str, str]) -> tuple[str, ...]:
    """The keys, tokens and audit log that server or node options name."""
    return tuple(sorted(path for name, path in options.items() if path and name.endswith(_OPTIONS)))


def of_this_host() -> tuple[str, ...]:
    """The host's configuration files and Ray's secrets."""
    ray = (os.path.expanduser("~/.ray"), *(os.environ.get(name, "") for name in _VARIABLES))  # noqa: PTH111
    return tuple(str(Path(path).absolute()) for path in (HOST_DIRECTORY, *host_paths(), *ray) if path)
